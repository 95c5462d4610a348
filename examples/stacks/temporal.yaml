# /etc/gossamer/services.d/temporal.yaml on each machine with a frontend of Temporal.
services:
- name: temporal
  port: 7233
  protocol: grpc
  instances:
  - address: 127.0.0.1:7233
    health: { grpc: temporal.api.workflowservice.v1.WorkflowService }
