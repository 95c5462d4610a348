apiVersion: gossamer.dev/v1
kind: RateLimit
metadata:
  name: llm
spec:
  host: llm
  scope: mesh
  limits:
  - name: each-agent
    tokens: 2000000
    reset: daily
    per: { caller: true }
  - name: all
    requests: 50000
    reset: monthly
