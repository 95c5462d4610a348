apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: { name: greeter }
spec:
  parentRefs: [{ group: "", kind: Service, name: greeter, port: 50051 }]
  rules:
  - matches: [{ method: { service: demo.Greeter, method: Hello } }]
    backendRefs: [{ name: greeter-v2, port: 50051 }]
  - backendRefs: [{ name: greeter, port: 50051 }]      # all other calls
