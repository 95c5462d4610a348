# Opens the node of compose.yaml to other machines. docs/install/docker.md explains the four variables.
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
    secrets: [key]

secrets:
  # The file must belong to the node's user, 61140. Compose could also take the key from a variable,
  # but Docker then fails to give it to a user that it knows only by number.
  key: { file: "${KEY_FILE:?the file with the mesh key}" }
