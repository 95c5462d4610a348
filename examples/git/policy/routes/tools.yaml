# Defines the versions v1 and v2 of "tools", and sends all requests to v1.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata:
  name: tools
spec:
  host: tools
  subsets:
  - name: v1
    labels: { version: v1 }
  - name: v2
    labels: { version: v2 }
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: tools
spec:
  hosts: [tools]
  http:
  - timeout: 30s
    route:
    - destination: { host: tools, subset: v1 }
      weight: 100
    - destination: { host: tools, subset: v2 }
      weight: 0
