# Clients of the MCP server `tools` must log in. Put in your issuer, and the URL that clients call.
apiVersion: security.istio.io/v1
kind: RequestAuthentication
metadata: { name: tools-login }
spec:
  targetRefs: [{ kind: Service, name: tools }]
  jwtRules:
  - issuer: https://login.example.org
    audiences: [http://tools/mcp]
    presence: REQUIRED
---
# Only a token with the scope `write` may call a tool whose name begins with delete_.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: { name: tools-scopes }
spec:
  targetRefs: [{ kind: Service, name: tools }]
  action: DENY
  rules:
  - when:
    - { key: "request.headers[mcp-name]", values: ["delete_*"] }
    - { key: "request.auth.claims[scope]", notValues: [write] }
