# An example of a DestinationRule and a VirtualService.
# docs/reference/compatibility.md lists all supported fields.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata:
  name: web
spec:
  host: web
  subsets:                          # versions of the service, by the labels of their instances
  - name: v1
    labels: { version: v1 }
  - name: v2
    labels: { version: v2 }
  trafficPolicy:
    outlierDetection:               # stop using an instance whose requests fail
      consecutive5xxErrors: 5       # after 5 failures in a row,
      baseEjectionTime: 30s         # for 30 seconds,
      maxEjectionPercent: 30        # but never more than 30 % of the instances
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: web
spec:
  hosts: [web]
  http:                             # the first rule that matches is used
  - name: search
    match:                          # one of these must match
    - uri: { prefix: /search }
      headers:                      # and all headers that it lists
        x-experiment: { exact: new-index }
    - uri: { regex: '/v[0-9]+/search' }
    route:
    - destination: { host: web, subset: v2, port: { number: 80 } }
    timeout: 2s                     # for the whole request, retries included
    retries: { attempts: 3, perTryTimeout: 500ms, retryOn: '5xx,reset' }
  - route:                          # no match: all other requests
    - destination: { host: web, subset: v1 }
      weight: 90
    - destination: { host: web, subset: v2 }
      weight: 10
