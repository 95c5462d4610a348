# For `gossamer apply -f` or `kubectl apply -f`. Only host and to are required.
apiVersion: gossamer.dev/v1
kind: Rollout
metadata: { name: tools }
spec:
  host: tools
  to: v2                # a subset, or a value of the label `version`
  steps: [5, 25, 50]    # percent of the requests
  stepTime: 3m          # the least time for each step
  maxLatency: 500ms     # optional: a limit on the new version's p95
