node: a1                              # default: host name
zone: eu-1a
gossip: { bind: 0.0.0.0:4190, advertise: 10.0.0.1:4190, join: [10.0.0.2:4190], key_file: /etc/gossamer/gossip.key }
proxy:  { outbound: 127.0.0.1:4140, inbound: 0.0.0.0:4143, workers: auto }
admin:  { listen: 127.0.0.1:4191, socket: /run/gossamer/admin.sock }
state_dir: /var/lib/gossamer
identity: { mode: mesh, trust_domain: example.org }
timeouts: { connect: 1s, head: 10s, body_idle: 60s, response: 0, drain: 30s }   # 0 = none; body_idle: a client's body, an answer's only where it is set
namespace: default                    # of this node's services unless they say otherwise
root_namespace: istio-system          # whose policy holds for all
services:                             # instances on this node
  - name: tool-service-svc            # may hold dots; exact names win over reading it as svc.ns
    namespace: ai-agents
    port: 80                          # the port that callers use
    protocol: http                    # http | http2 | grpc | tcp | auto; left out: http until detection is built, then auto
    instances:
      - { address: 127.0.0.1:9001, labels: { version: v1.0.0 }, health: { http: /healthz, interval: 2s } }
external:                             # named services outside the mesh; order = priority
  - { name: llm-gateway-svc, port: 80, protocol: http, targets: [https://api.example.com:443, http://10.0.0.9:8000] }
capture: { range: 240.66.0.0/16, guard: false }
