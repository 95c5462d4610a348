# The node of version v1. It shares a machine with the other one, so it has its own ports.
node: a1
state_dir: /tmp/gossamer-experiment/a1
gossip: { bind: 127.0.0.1:4190, key_file: /tmp/gossamer-experiment/key }
proxy: { outbound: 127.0.0.1:4140, inbound: 127.0.0.1:4143 }
admin: { listen: 127.0.0.1:4191, socket: /tmp/gossamer-experiment/a1.sock }
external:
- { name: llm, targets: [http://127.0.0.1:9000] }
services:
- name: agent
  outbound: 127.0.0.1:9011            # calls through this port are the agent's
  instances:
  - { address: 127.0.0.1:9001, labels: { version: v1 }, health: { tcp: true, interval: 1s } }
