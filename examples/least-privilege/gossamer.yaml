# One node with a sample service.
node: a1
state_dir: /tmp/gossamer-least-privilege # delete it to start afresh
gossip: { bind: 127.0.0.1:4190 }         # a mesh of one node, closed to other machines
proxy: { outbound: 127.0.0.1:4140, inbound: 127.0.0.1:4143 }
admin: { listen: 127.0.0.1:4191 }
log: { level: error }
services:
- name: billing
  instances: [{ address: 127.0.0.1:8080 }]
