# Verifies the tokens of requests to `web`. Alone, it lets requests without a token pass.
apiVersion: security.istio.io/v1
kind: RequestAuthentication
metadata: { name: web-login }
spec:
  targetRefs: [{ kind: Service, name: web }]
  jwtRules:
  - issuer: https://login.example.org
    audiences: [web]
    outputClaimToHeaders: [{ header: x-user, claim: sub }]
---
# Every user may read. Only members of the group `editors` may do more.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: { name: web-users }
spec:
  targetRefs: [{ kind: Service, name: web }]
  rules:
  - from: [{ source: { requestPrincipals: ["https://login.example.org/*"] } }]
    to: [{ operation: { methods: [GET, HEAD] } }]
  - when: [{ key: "request.auth.claims[groups]", values: [editors] }]
