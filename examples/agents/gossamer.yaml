# One node for the whole system. It lists no services, because `gossamer exec` registers each process.
node: a1
gossip: { bind: 127.0.0.1:4190 }      # a mesh of one node, closed to other machines
proxy: { outbound: 127.0.0.1:4140, inbound: 127.0.0.1:4143 }
admin: { listen: 127.0.0.1:4191 }
external:
- { name: llm, targets: [http://127.0.0.1:9000] }    # model.py; run.sh replaces this with $LLM_URL
