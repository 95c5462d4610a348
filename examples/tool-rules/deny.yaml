# Nobody may call a tool whose name begins with delete_.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: { name: no-deletes }
spec:
  targetRefs: [{ kind: Service, group: "", name: tools }]
  action: DENY
  rules:
  - when: [{ key: "request.headers[mcp-name]", values: ["delete_*"] }]
