# One node with two versions of the gRPC service "greeter".
node: a1
state_dir: /tmp/gossamer-grpc         # delete it to start afresh
gossip: { bind: 127.0.0.1:4190 }      # a mesh of one node, closed to other machines
proxy: { outbound: 127.0.0.1:4140, inbound: 127.0.0.1:4143 }
admin: { listen: 127.0.0.1:4191 }
services:
- name: greeter
  port: 50051                         # the port that callers use
  protocol: grpc
  instances:
  - address: 127.0.0.1:9001
    labels: { version: v1 }
    health: { grpc: true }            # grpc.health.v1, for the whole server
  - address: 127.0.0.1:9002
    labels: { version: v2 }
    health: { grpc: demo.Greeter }    # the same, for one gRPC service
# A GRPCRoute chooses between services, not between subsets. So each version is also a service.
- name: greeter-v1
  port: 50051
  protocol: grpc
  instances: [{ address: 127.0.0.1:9001, health: { grpc: true } }]
- name: greeter-v2
  port: 50051
  protocol: grpc
  instances: [{ address: 127.0.0.1:9002, health: { grpc: demo.Greeter } }]
