node: compose
state_dir: /var/lib/gossamer
admin: { socket: /run/gossamer/admin.sock }    # on the volume that policy and dashboard share
gossip: { bind: 127.0.0.1:4190 }      # a mesh of one node, closed to other machines
proxy: { outbound: 0.0.0.0:80, inbound: 127.0.0.1:4143 }
egress: deny                          # or a container could call http://model:8080/, past its budget

# An address such as billing:8080 stands for all containers of that Compose service.
# It also identifies them as callers.
services:
- name: triage
  instances: [{ address: triage:8080, health: { http: /healthz, interval: 1s, fall: 2 } }]
- name: billing
  instances:
  - { address: billing:8080, labels: { version: v1 }, health: { http: /healthz, interval: 1s, fall: 2 } }
- name: shipping
  instances: [{ address: shipping:8080, health: { http: /healthz, interval: 1s, fall: 2 } }]
- name: tools
  instances: [{ address: tools:8080 }]
- name: customer                      # it only calls others, so it has no instance
  identity: { host: customer }

external:
- { name: llm, targets: [http://model:8080/v1] }
