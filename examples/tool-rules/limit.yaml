# Each caller may call each tool twice a minute, on each node.
apiVersion: gossamer.dev/v1
kind: RateLimit
metadata: { name: tools }
spec:
  host: tools
  limits:
  - name: each-tool
    requests: 2
    period: 1m
    match: [{ headers: { mcp-method: { exact: tools/call } } }]
    per: { caller: true, header: mcp-name }
