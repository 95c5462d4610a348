# One node with three llama.cpp servers. On several machines, give each node its own instances.
node: gpu1
state_dir: /tmp/gossamer-models       # delete it to start afresh
gossip: { bind: 127.0.0.1:4190 }      # a mesh of one node, closed to other machines
proxy: { outbound: 127.0.0.1:4140, inbound: 127.0.0.1:4143 }
admin: { listen: 127.0.0.1:4191 }
log: { level: error }
services:
- name: llm
  instances:
  - { address: 127.0.0.1:8081, models: auto, slots: 1, health: { http: /health } }
  - { address: 127.0.0.1:8082, models: auto, slots: 1, health: { http: /health } }
  - { address: 127.0.0.1:8083, models: auto, slots: 1, health: { http: /health } }
