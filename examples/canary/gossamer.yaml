# One node with two versions of the service "tools". Settings that are not listed have defaults:
# `gossamer config show -c gossamer.yaml --origin` prints them all.
node: a1
state_dir: /tmp/gossamer-canary       # delete it to start afresh
gossip: { bind: 127.0.0.1:4190 }      # a mesh of one node, closed to other machines
proxy:
  outbound: 127.0.0.1:4140            # applications call the mesh here
  inbound: 127.0.0.1:4143             # other nodes would call this one here
admin: { listen: 127.0.0.1:4191 }     # /live, /ready and /metrics
services:
- name: tools
  port: 80                            # the port that callers use
  instances:
  - address: 127.0.0.1:9001
    labels: { version: v1 }
    health: { http: /healthz, interval: 1s }
  - address: 127.0.0.1:9002
    labels: { version: v2 }
    health: { http: /healthz, interval: 1s }
