# The agents of ../agents, each in a container, with one gossamer node between them.
# See docs/install/docker.md.
name: shop

x-gossamer: &gossamer
  image: gossamer:dev
  pull_policy: never
  restart: unless-stopped    # after a restart of the engine, which ignores depends_on
  user: "61140:61140"        # the image's user gossamer, who owns the two volumes
  read_only: true
  security_opt: ["no-new-privileges:true"]
  cap_drop: [ALL]
  volumes: [socket:/run/gossamer]

x-agent: &agent
  image: shop-agents:dev
  pull_policy: never
  restart: unless-stopped
  # A container's address is its identity. Without NET_RAW, it cannot forge the address of another.
  cap_drop: [ALL]
  environment: { http_proxy: "http://gossamer:80" }
  stop_grace_period: 60s
  depends_on:
    policy: { condition: service_completed_successfully }

services:
  gossamer:
    <<: *gossamer
    build: { context: ../.., dockerfile: Containerfile }
    command: run -c /etc/gossamer/gossamer.yaml
    volumes:
    - .:/etc/gossamer:ro    # the folder, because an editor replaces a file, and its mount would keep the old one
    - state:/var/lib/gossamer
    - socket:/run/gossamer
    sysctls: { net.ipv4.ip_unprivileged_port_start: 0 }    # for port 80; Docker sets this by itself
    dns_opt: ["ndots:1"]    # optional: Docker then does not wait for the host's DNS if a container is stopped
    healthcheck: { test: [CMD, gossamer, members], interval: 2s }
    stop_grace_period: 40s
    # Each service has a network that it shares only with the node, so nothing can bypass the node.
    networks:
      default:
      customer:
      triage: { aliases: [llm] }    # with an alias, http://llm/ also works without http_proxy
      billing: { aliases: [llm] }
      shipping: { aliases: [llm] }
      tools:
      model:
      # Compose recreates a container whose networks change, which cuts its calls. So new services take these.
      spare-1: { aliases: [llm] }
      spare-2: { aliases: [llm] }
      spare-3: { aliases: [llm] }
      spare-4: { aliases: [llm] }

  policy:    # applies policy.yaml, and exits
    <<: *gossamer
    command: apply -f /etc/gossamer/policy.yaml
    volumes: [".:/etc/gossamer:ro", socket:/run/gossamer]
    network_mode: none
    restart: on-failure:5
    depends_on:
      gossamer: { condition: service_healthy, restart: true }

  dashboard:    # prints its URL
    <<: *gossamer
    command: dashboard --listen 0.0.0.0:4192
    ports: ["127.0.0.1:4192:4192"]
    depends_on:
      gossamer: { condition: service_healthy, restart: true }

  model: { <<: *agent, command: model.py 8080, networks: [model], build: { context: ../agents, dockerfile: ../compose/Containerfile } }
  tools: { <<: *agent, command: tools.py 8080, networks: [tools] }
  billing: { <<: *agent, command: billing.py 8080, networks: [billing] }
  shipping: { <<: *agent, command: shipping.py 8080, networks: [shipping] }
  triage: { <<: *agent, command: triage.py 8080, networks: [triage] }

  customer:    # docker compose run --rm --use-aliases customer "QUESTION"
    <<: *agent
    entrypoint: [python3, ask.py]
    profiles: [customer]
    restart: "no"
    networks: [customer]
    depends_on: {}

networks:
  customer: { internal: true }
  triage: { internal: true }
  billing: { internal: true }
  shipping: { internal: true }
  tools: { internal: true }
  model: { internal: true }
  spare-1: { internal: true }
  spare-2: { internal: true }
  spare-3: { internal: true }
  spare-4: { internal: true }

volumes:
  state:
  socket:
