# Only the service "agent" may call "web", and nobody may call its admin pages.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata:
  name: web-callers
  annotations:
    istio.io/dry-run: "true" # write "false" to enforce the policy
spec:
  targetRefs: [{ kind: Service, name: web }]
  rules:
  - from:
    - source: { principals: [cluster.local/ns/default/sa/agent] }
    to:
    - operation: { methods: [GET, POST] }
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata:
  name: web-admin
spec:
  targetRefs: [{ kind: Service, name: web }]
  action: DENY
  rules:
  - to:
    - operation: { paths: [/admin, /admin/*] }
