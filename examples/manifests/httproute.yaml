apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: shop
spec:
  parentRefs:
  - { group: "", kind: Service, name: shop, port: 80 }
  rules:
  - backendRefs:
    - { name: shop, port: 80, weight: 9 }
    - { name: shop-canary, port: 80 }
    timeouts: { request: 5s }
  - name: cart                  # the longer prefix wins, although it comes second
    matches:
    - path: { type: PathPrefix, value: /cart }
    filters:
    - type: URLRewrite
      urlRewrite:
        path: { type: ReplacePrefixMatch, replacePrefixMatch: / }
    backendRefs:
    - { name: cart, port: 80 }
