image:
  repository: gossamer
  tag: dev
  pullPolicy: IfNotPresent
imagePullSecrets: []

cni:
  # The folders on the nodes. The script `preflight` beside this file tests them, and suggests the right ones.
  #   k3s: confDir /var/lib/rancher/k3s/agent/etc/cni/net.d, binDir /var/lib/rancher/k3s/data/cni
  #   GKE: binDir /home/kubernetes/bin
  confDir: /etc/cni/net.d
  binDir: /opt/cni/bin
  # Gossamer refuses a binDir without any of the network's plugins, because no pod could start if the runtime did not search it.
  # Set this if the runtime searches several folders, and binDir is one of them.
  trustBinDir: false
  # While gossamer is down on a node, the connections of its meshed pods wait or are refused, and new meshed pods do not start.
  # With true, pods connect directly instead, past routes, budgets and `egress: deny`, and new pods start without any protection.
  failOpen: false
  # Register new Nodes with the taint gossamer.dev/not-ready:NoSchedule, so that no pod starts there before gossamer.
  # With true, gossamer removes that taint when it is ready. This allows its service account to patch every Node.
  removeStartupTaint: false

# Set this where SELinux forbids capture. Otherwise a few capabilities are enough.
privileged: false

# Before a pod's call crosses the mesh, gossamer checks that the CNI would let it through.
# With false, NetworkPolicy has no effect between meshed pods.
networkPolicy: true

# With deny, meshed pods reach only the cluster, the providers, and the hosts of ServiceEntries.
egress: allow

# A VirtualService, DestinationRule, ServiceEntry or RateLimit affects callers in other namespaces only for services of its own
# namespace. Objects in istio-system, and in these namespaces, may affect all callers. ["*"] trusts every namespace, as Istio does.
trustedNamespaces: []

# With true, policy comes only from the API server. Gossip then changes only weights: `gossamer split` and rollouts.
# So a stolen Node cannot change the policy of the others, and `gossamer apply` is refused.
apiPolicyOnly: false

# With true, each pod's certificate comes from the SPIRE agent of its Node. So a stolen Node can call only as its own pods.
# The agent needs `admin_socket_path` and `authorized_delegates`; see docs/security/threat-model.md.
spire:
  enabled: false
  # The agent's sockets on the nodes. Their folders are mounted.
  socket: /run/spire/sockets/agent.sock
  adminSocket: /run/spire/admin/admin.sock

# These three let a further cluster join a mesh; see docs/traffic/multi-cluster.md.
# The name of this cluster's site. Set it at installation, because policy from gossamer's own commands stays with the former site.
site: ""
# Addresses of a few nodes of the other sites, such as 10.0.0.11.
join: []
# A Secret that you have created, with the mesh key under mesh.key. If this is empty, the first node makes a new key.
existingSecret: ""

clusterDomain: cluster.local
# Set this if the first address of each node is an IPv6 address.
ipv6: false

# Named services outside the mesh, such as language-model providers. The fields are those of `external`
# in gossamer.yaml(5). `headersSecret` names a key of a Secret in gossamer's namespace, which holds
# lines such as "Authorization: Bearer KEY". Pods call a provider by a Service of the same name without a selector.
# Running pods use a changed Secret without a restart. So if you move a target to another provider,
# give it a new `key` and leave the old one unchanged, or the former provider would get the new key.
#   - name: llm
#     namespace: ai-agents
#     targets:
#       - url: https://api.provider-a.example
#         headersSecret: { name: provider-keys, key: a }
providers: []

# A provider with `shared: true`, and its Secrets, go only to the Nodes that have this label, with any value. Those run the
# DaemonSet gossamer-holder, and the other Nodes call the provider through them. A kubelet cannot give its own Node a label
# with this prefix. But cni.removeStartupTaint defeats that, because it lets gossamer's pods patch every Node.
providerNodeLabel: node-restriction.kubernetes.io/gossamer-holder

tracing:
  # A collector for OTLP over HTTP, such as http://jaeger.observability.svc.cluster.local:4318. Empty: no traces.
  endpoint: ""
  sample: 1% # of the requests that bring no sampling decision

# Further keys of gossamer.yaml(5), such as { log: { level: debug } }.
config: {}

viewer:
  # Two small pods without privileges, through which `kubectl gossamer` looks at the mesh. Nobody may use them until
  # you bind the Role `viewer`. If your image needs imagePullSecrets, create those in this namespace too.
  enabled: true
  namespace: gossamer-viewer

watch:
  # A Secret in this namespace whose key `url` has a chat's webhook. A small pod then posts the findings of
  # `gossamer check` there.
  webhookSecret: ""

metrics:
  # Each node serves /metrics, /ready and /live on port 4191 of its address, without authentication.
  annotations: true # prometheus.io/scrape, on the Service
  serviceMonitor: false # for the Prometheus Operator
  serviceMonitorLabels: {}
  istio: false # the ServiceMonitor also scrapes /metrics/istio, as Flagger needs

# Enough for about 10,000 pods in the cluster, and 2,000 requests a second to and from each Node.
# For more, see docs/operate/performance.md.
resources:
  requests: { cpu: 250m, memory: 128Mi }
  limits: { memory: 512Mi }

# After an update, the old pod has this long to finish its streams, less 10 s for its own stop.
terminationGracePeriodSeconds: 600

priorityClassName: system-node-critical
tolerations:
  - operator: Exists
# A pod on a node without gossamer is not captured, whatever its labels are.
nodeSelector:
  kubernetes.io/os: linux
