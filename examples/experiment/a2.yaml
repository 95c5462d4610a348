# The node of version v2. It shares a machine with the other one, so it has its own ports.
node: a2
state_dir: /tmp/gossamer-experiment/a2
gossip: { bind: 127.0.0.1:5190, join: [127.0.0.1:4190], key_file: /tmp/gossamer-experiment/key }
proxy: { outbound: 127.0.0.1:5140, inbound: 127.0.0.1:5143 }
admin: { listen: 127.0.0.1:5191, socket: /tmp/gossamer-experiment/a2.sock }
external:
- { name: llm, targets: [http://127.0.0.1:9000] }
services:
- name: agent
  outbound: 127.0.0.1:9012            # calls through this port are the agent's
  instances:
  - { address: 127.0.0.1:9002, labels: { version: v2 }, health: { tcp: true, interval: 1s } }
