apiVersion: gossamer.dev/v1
kind: RateLimit
metadata:
  name: web
spec:
  host: web
  limits:
  - name: each-caller
    requests: 200
    per: { caller: true }
  - name: search
    match:
    - uri: { prefix: /search }
    requests: 60
    period: 1m
    burst: 10
    per: { header: x-api-key }
  - name: batch
    caller: jobs/importer
    requests: 5
