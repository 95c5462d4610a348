# Denies requests for /admin to all services of the namespace.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata:
  name: no-admin
spec:
  action: DENY
  rules:
  - to:
    - operation:
        paths: ["/admin*"]
