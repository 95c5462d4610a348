# One node with four versions of the agent, for run.sh.
node: a1
namespace: ai-agents
state_dir: /tmp/gossamer-git          # delete it to start afresh
gossip: { bind: 127.0.0.1:4190 }      # a mesh of one node, closed to other machines
proxy: { outbound: 127.0.0.1:4140, inbound: 127.0.0.1:4143 }
admin: { listen: 127.0.0.1:4191 }
services:
- name: ai-agent-svc
  port: 80
  instances:
  - { address: 127.0.0.1:9001, labels: { version: v1.0.0 } }
  - { address: 127.0.0.1:9002, labels: { version: v1.1.0 } }
  - { address: 127.0.0.1:9003, labels: { version: v1.2.0 } }
  - { address: 127.0.0.1:9004, labels: { version: v1.2.1 } }
