# /etc/gossamer/gossamer.yaml: the same file on every machine of the mesh.
# Each node is named after its host, so host names must differ.
gossip:
  join: [10.0.0.1, 10.0.0.2, 10.0.0.3]   # your machines
  key_file: /etc/gossamer/gossip.key     # where `gossamer install --key` puts the key
services:                                # what runs on these machines
- name: web
  port: 80                               # the port that callers use
  instances:
  - address: 127.0.0.1:8080              # the port that your application listens on
    labels: { version: v1 }
    health: { http: /healthz }

# These are the defaults.
proxy: { outbound: 127.0.0.1:4140 }      # applications on this machine call the mesh here
admin: { listen: 127.0.0.1:4191 }        # /live, /ready and /metrics
