apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: { name: greeter }
spec:
  host: greeter
  subsets:
  - { name: v1, labels: { version: v1 } }
  - { name: v2, labels: { version: v2 } }
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: greeter }
spec:
  hosts: [greeter]
  http:                               # gRPC calls are HTTP/2 requests
  - route:
    - { destination: { host: greeter, subset: v1 }, weight: 90 }
    - { destination: { host: greeter, subset: v2 }, weight: 10 }
    retries: { attempts: 2, retryOn: "unavailable,connect-failure,refused-stream" }
