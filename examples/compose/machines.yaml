# Opens the node of compose.yaml to other machines. README.md explains the four variables.
services:
  gossamer:
    ports: ["4190:4190", "4190:4190/udp", "4143:4143"]
    environment:
      GOSSAMER_NODE: ${NODE:?the name of this node}
      GOSSAMER_GOSSIP_JOIN: ${JOIN:-}
      GOSSAMER_GOSSIP_KEY_FILE: /run/secrets/key
      GOSSAMER_GOSSIP_BIND: 0.0.0.0:4190
      GOSSAMER_PROXY_INBOUND: 0.0.0.0:4143
      # Other nodes cannot reach the container's own address, so the node gives them that of its machine.
      GOSSAMER_GOSSIP_ADVERTISE: ${ADDRESS:?the address of this machine}:4190
      GOSSAMER_PROXY_ADVERTISE: ${ADDRESS}:4143
    secrets: [{ source: key, uid: "61140", mode: 0400 }]
    read_only: false    # Compose copies a secret from the environment into the container's root

secrets:
  key: { environment: MESH_KEY }
