# Calls that wait for an event get no timeout. All other calls to Temporal get one.
#
# `gossamer stat temporal --by route` shows the two rules apart, so polls do not hide the latency of other calls.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: { name: temporal }
spec:
  hosts: [temporal]
  http:
  - name: polls
    match:
    - uri: { prefix: /temporal.api.workflowservice.v1.WorkflowService/Poll }
    - uri: { exact: /temporal.api.workflowservice.v1.WorkflowService/GetWorkflowExecutionHistory }
    route: [{ destination: { host: temporal } }]
  - name: calls
    timeout: 30s
    route: [{ destination: { host: temporal } }]
