apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: { name: greeter }
spec:
  parentRefs: [{ group: "", kind: Service, name: greeter, port: 50051 }]
  rules:
  - matches: [{ method: { service: demo.Greeter, method: Hello } }]
    backendRefs: [{ name: greeter-v2, port: 50051 }]
  - backendRefs:                      # all other calls
    - { name: greeter-v1, port: 50051, weight: 90 }
    - { name: greeter-v2, port: 50051, weight: 10 }
