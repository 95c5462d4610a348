{{- if .Values.viewer.enabled }}
{{- $namespace := .Values.viewer.namespace }}
{{- if eq $namespace .Release.Namespace }}
  {{- fail "viewer.namespace must not be gossamer's own, because viewers may enter every pod in it" }}
{{- end }}
# A Role cannot name the pods of a Deployment, so viewers may enter every pod of this namespace.
# Run nothing else in it.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $namespace }}
  labels:
    gossamer.dev/mesh: disabled
    pod-security.kubernetes.io/enforce: privileged # only for the hostPath volume
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: viewer
  namespace: {{ $namespace }}
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] } # the log has the dashboard's URL
  - { apiGroups: [""], resources: [pods/exec, pods/portforward], verbs: [get, create] }
---
# The pods need no network. `exec` and `port-forward` do not use it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: viewer
  namespace: {{ $namespace }}
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: viewer
  namespace: {{ $namespace }}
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
      {{- pick .Values "nodeSelector" "imagePullSecrets" | toYaml | nindent 6 }}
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
          {{- include "gossamer.image" . | nindent 10 }}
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
{{- end }}
