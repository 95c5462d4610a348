# /etc/gossamer/gossamer.yaml: the same file on every machine of the mesh.
# Each node is named after its host, so host names must differ.
gossip:
  join: [10.0.0.1:4190, 10.0.0.2:4190, 10.0.0.3:4190]   # your machines
  key_file: /etc/gossamer/gossip.key     # the same key everywhere, readable by the user gossamer
services:                                # what runs on these machines
- name: web
  port: 80                               # the port that callers use
  instances:
  - address: 127.0.0.1:8080              # the port that your application listens on
    labels: { version: v1 }
    health: { http: /healthz }

proxy: { outbound: 127.0.0.1:4140 }      # applications on this machine call the mesh here
admin:
  listen: 127.0.0.1:4191                 # /live, /ready and /metrics
  socket: /run/gossamer/admin.sock       # the command line finds the node here
state_dir: /var/lib/gossamer
timeouts: { drain: 30s }                 # must be shorter than TimeoutStopSec in gossamer.service
