# Only the service `agent` may connect to the database.
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: { name: db }
spec:
  targetRefs: [{ kind: Service, name: db }]
  rules:
  - from:
    - source: { serviceAccounts: [agent] }
---
# Each node opens at most 100 connections to it, and closes those that are idle for an hour.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: { name: db }
spec:
  host: db
  trafficPolicy:
    connectionPool:
      tcp: { maxConnections: 100, idleTimeout: 1h }
