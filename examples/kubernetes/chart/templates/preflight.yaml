{{- /* Only the script `preflight` uses this release name, so an installation does not get these pods. */ -}}
{{- if eq .Release.Name "gossamer-preflight" }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gossamer-preflight
  namespace: {{ .Release.Namespace }}
  annotations:
    gossamer.dev/check-options: --cni-conf-dir={{ .Values.cni.confDir }} --cni-bin-dir={{ .Values.cni.binDir }}{{ if .Values.cni.trustBinDir }} --trust-cni-bin-dir{{ end }}
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: gossamer-preflight }
  template:
    metadata:
      labels: { app.kubernetes.io/name: gossamer-preflight }
    spec:
      hostNetwork: true
      hostPID: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      {{- pick .Values "nodeSelector" "tolerations" "imagePullSecrets" | toYaml | nindent 6 }}
      containers:
        - name: preflight
          {{- include "gossamer.image" . | nindent 10 }}
          args: [pods, check, --respond]
          # These are the privileges with which gossamer captures pods, and SYS_CHROOT to look at the Node's files.
          securityContext:
            runAsUser: 0
            readOnlyRootFilesystem: true
            appArmorProfile: { type: Unconfined }
            {{- if .Values.privileged }}
            privileged: true
            {{- else }}
            seccompProfile: { type: RuntimeDefault }
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, SYS_ADMIN, SYS_PTRACE, NET_BIND_SERVICE, DAC_OVERRIDE, SYS_CHROOT]
            {{- end }}
{{- end }}
