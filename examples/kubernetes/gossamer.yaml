# Do not edit: ./run manifests generates this file from chart/.
---
# A Role cannot name the pods of a Deployment, so viewers may enter every pod of this namespace.
# Run nothing else in it.
apiVersion: v1
kind: Namespace
metadata:
  name: gossamer-viewer
  labels:
    gossamer.dev/mesh: disabled
    pod-security.kubernetes.io/enforce: privileged # only for the hostPath volume
---
# The pods need no network. `exec` and `port-forward` do not use it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: viewer
  namespace: gossamer-viewer
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gossamer
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
---
# The first node writes the mesh key into this Secret.
apiVersion: v1
kind: Secret
metadata:
  name: gossamer-key
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: gossamer
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
data:
  gossamer.yaml: |
    admin:
      listen: 0.0.0.0:4191
      socket: /run/gossamer/admin.sock
    egress: allow
    gossip:
      join:
      - gossamer.gossamer-system.svc.cluster.local:4190
    kubernetes:
      domain: cluster.local
      enabled: true
      key_secret: gossamer-key
      network_policy: true
    state_dir: /var/lib/gossamer
    timeouts:
      takeover: 590s
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer
  labels:
    app.kubernetes.io/name: gossamer
rules:
  - apiGroups: [""]
    resources: [namespaces, nodes, pods, services]
    verbs: [list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list, watch]
  # All kinds, because gossamer also reports the objects that it does not apply.
  - apiGroups:
      - networking.istio.io
      - security.istio.io
      - telemetry.istio.io
      - extensions.istio.io
      - gateway.networking.k8s.io
      - gateway.networking.x-k8s.io
      - gossamer.dev
    resources: ["*"]
    verbs: [list, watch]
  # To report layer-7 rules, which have no effect between meshed pods.
  - apiGroups: [cilium.io]
    resources: [ciliumnetworkpolicies, ciliumclusterwidenetworkpolicies]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  - apiGroups: [gossamer.dev]
    resources: [pricings/status, ratelimits/status, rollouts/status]
    verbs: [patch]
---
# Kubernetes adds these rules to its roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer-aggregate-to-view
  labels:
    app.kubernetes.io/name: gossamer
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [gossamer.dev]
    resources: [pricings, ratelimits, rollouts]
    verbs: [get, list, watch]
  - apiGroups: [networking.istio.io]
    resources: [destinationrules, serviceentries, virtualservices]
    verbs: [get, list, watch]
  - apiGroups: [security.istio.io]
    resources: [authorizationpolicies, peerauthentications, requestauthentications]
    verbs: [get, list, watch]
---
# RateLimit, ServiceEntry and RequestAuthentication are left out, because a tenant could misuse them.
# See "Tenants" in docs/security/threat-model.md.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer-aggregate-to-edit
  labels:
    app.kubernetes.io/name: gossamer
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [gossamer.dev]
    resources: [pricings, rollouts]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [networking.istio.io]
    resources: [destinationrules, virtualservices]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [security.istio.io]
    resources: [authorizationpolicies, peerauthentications]
    verbs: [create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gossamer
  labels:
    app.kubernetes.io/name: gossamer
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: gossamer }
subjects:
  - { kind: ServiceAccount, name: gossamer, namespace: gossamer-system }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gossamer
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [gossamer-key]
    verbs: [get, list, watch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: viewer
  namespace: gossamer-viewer
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] } # the log has the dashboard's URL
  - { apiGroups: [""], resources: [pods/exec, pods/portforward], verbs: [get, create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: gossamer
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: gossamer }
subjects:
  - { kind: ServiceAccount, name: gossamer, namespace: gossamer-system }
---
# The nodes find each other by this name, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: gossamer
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
  # These are not on the pods. During an update, two pods share a Node's port, so Prometheus would count its calls twice.
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "4191"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: gossamer
  ports:
    - { name: http-metrics, port: 4191 }
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gossamer
  namespace: gossamer-system
  labels:
    app.kubernetes.io/name: gossamer
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: gossamer
  # The new pod takes the node over from the old one, so both must run at once.
  updateStrategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: gossamer
      annotations:
        gossamer.dev/config-sha256: 0f0669a90d125df929d9992c816b2de308bf100a6a197e7701d7877da527606e
    spec:
      serviceAccountName: gossamer
      hostNetwork: true
      hostPID: true # to find the network namespaces of running pods
      dnsPolicy: ClusterFirstWithHostNet
      enableServiceLinks: false # their GOSSAMER_* variables would be read as configuration
      terminationGracePeriodSeconds: 600
      nodeSelector:
        kubernetes.io/os: linux
      priorityClassName: system-node-critical
      tolerations:
      - operator: Exists
      securityContext:
        fsGroup: 61140 # lets the unprivileged proxy read the token and the providers' keys
      containers:
        # Do not add `ports`. The scheduler would keep the new pod of an update Pending.
        - name: gossamer
          image: "gossamer:dev"
          imagePullPolicy: IfNotPresent
          args: [pods, run, -c, /etc/gossamer/gossamer.yaml, "--cni-conf-dir=/host/etc/cni/net.d"]
          env:
            - name: GOSSAMER_NODE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            - name: POD_UID
              valueFrom: { fieldRef: { fieldPath: metadata.uid } }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: HOST_IP
              valueFrom: { fieldRef: { fieldPath: status.hostIP } }
            - name: GOSSAMER_GOSSIP_ADVERTISE
              value: "$(HOST_IP):4190"
          # Not by HTTP, because the old pod of an update would answer.
          startupProbe:
            exec: { command: [gossamer, pods, ready] }
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          readinessProbe:
            exec: { command: [gossamer, pods, ready] }
            timeoutSeconds: 5
          # The node ends itself if it hangs. This probe is for one that hangs while it starts again.
          livenessProbe:
            httpGet: { path: /live, port: 4191 }
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 5
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 250m
              memory: 128Mi
          securityContext:
            runAsUser: 0
            readOnlyRootFilesystem: true
            appArmorProfile: { type: Unconfined } # the default profile forbids entering a pod's namespace
            seccompProfile: { type: RuntimeDefault }
            capabilities:
              drop: [ALL]
              add:
                - NET_ADMIN # write rules in pods
                - SYS_ADMIN # enter their network namespaces
                - SYS_PTRACE # open those namespaces
                - NET_BIND_SERVICE # test NetworkPolicy from a low port
                - DAC_OVERRIDE # write to CNI folders of another user
                - CHOWN # these four start and stop the unprivileged proxy
                - SETUID
                - SETGID
                - KILL
          volumeMounts:
            - { name: config, mountPath: /etc/gossamer, readOnly: true }
            - { name: run, mountPath: /run/gossamer }
            - { name: state, mountPath: /var/lib/gossamer }
            - { name: cni-conf, mountPath: /host/etc/cni/net.d }
            - { name: cni-bin, mountPath: /host/opt/cni/bin }
      volumes:
        - name: config
          configMap: { name: gossamer }
        - name: run
          hostPath: { path: /run/gossamer, type: DirectoryOrCreate }
        - name: state
          hostPath: { path: /var/lib/gossamer, type: DirectoryOrCreate }
        - name: cni-conf
          hostPath: { path: /etc/cni/net.d, type: Directory }
        - name: cni-bin
          hostPath: { path: /opt/cni/bin, type: Directory }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: viewer
  namespace: gossamer-viewer
spec:
  replicas: 2 # the loss of a Node is when people want to look
  selector:
    matchLabels:
      app.kubernetes.io/name: gossamer-viewer
  template:
    metadata:
      labels:
        app.kubernetes.io/name: gossamer-viewer
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: []
      nodeSelector:
        kubernetes.io/os: linux
      # After a drain, both pods may be on one Node. If that is lost, they should not wait the usual five minutes.
      tolerations:
        - { key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
        - { key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: gossamer-viewer
      securityContext:
        runAsNonRoot: true
        runAsUser: 61141
        runAsGroup: 61140 # may enter the folder of the socket
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: viewer
          image: "gossamer:dev"
          imagePullPolicy: IfNotPresent
          args: [dashboard, --listen, "127.0.0.1:4192"]
          env:
            - { name: GOSSAMER_SOCKET, value: /run/gossamer/viewer/admin.sock }
          # The pod is not used while gossamer is down on its Node.
          readinessProbe:
            exec: { command: [gossamer, members] }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: { cpu: 10m, memory: 16Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: socket, mountPath: /run/gossamer/viewer, readOnly: true }
      volumes:
        # The folder, and not the socket in it, because a restarted node makes a new socket.
        - name: socket
          hostPath: { path: /run/gossamer/viewer, type: DirectoryOrCreate }
