{{ include "gossamer.forEachKindOfNode" (dict "root" . "name" "gossamer.daemonSet") }}

{{- define "gossamer.daemonSet" -}}
{{- $secrets := include "gossamer.secrets" . | splitList " " | compact -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Name }}
  {{- include "gossamer.metadata" . | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "gossamer.labels" . | nindent 6 }}
      {{- /* The selector of ds/gossamer cannot change in an upgrade, so it also matches the holders' pods. That does no
      harm, because a DaemonSet ignores the pods of another. And the Service then lists the pods of both. */}}
      {{- if eq .Name "gossamer-holder" }}
      app.kubernetes.io/component: holder
      {{- end }}
  # The new pod takes the node over from the old one, so both must run at once.
  updateStrategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  template:
    metadata:
      labels:
        {{- include "gossamer.labels" . | nindent 8 }}
        {{- if eq .Name "gossamer-holder" }}
        app.kubernetes.io/component: holder
        {{- end }}
      annotations:
        gossamer.dev/config-sha256: {{ include "gossamer.config" . | sha256sum }}
    spec:
      serviceAccountName: gossamer
      hostNetwork: true
      hostPID: true # to find the network namespaces of running pods
      dnsPolicy: ClusterFirstWithHostNet
      enableServiceLinks: false # their GOSSAMER_* variables would be read as configuration
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- include "gossamer.placement" . | nindent 6 }}
      {{- with .Operator }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{ key: {{ $.Values.providerNodeLabel | quote }}, operator: {{ . }} }]
      {{- end }}
      securityContext:
        fsGroup: 61140 # lets the unprivileged proxy read the token and the providers' keys
      containers:
        # Do not add `ports`. The scheduler would keep the new pod of an update Pending.
        - name: gossamer
          {{- include "gossamer.image" . | nindent 10 }}
          args: [pods, run, -c, /etc/gossamer/gossamer.yaml, "--cni-conf-dir=/host{{ .Values.cni.confDir }}"{{ if .Values.cni.trustBinDir }}, --trust-cni-bin-dir{{ end }}{{ if .Values.cni.failOpen }}, --fail-open{{ end }}]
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
              value: {{ ternary "[$(HOST_IP)]:4190" "$(HOST_IP):4190" .Values.ipv6 | quote }}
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
          {{- if .Values.providers }}
          # When a Node becomes a holder or ceases to be one, its pod is deleted while that of the other DaemonSet still starts.
          # So it goes on serving until that one has taken the node over. That allows 20 s for the start, and 10 s in which the
          # last holder waits for another one.
          lifecycle:
            preStop: { sleep: { seconds: {{ min 30 (div .Values.terminationGracePeriodSeconds 2) }} } }
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            runAsUser: 0
            readOnlyRootFilesystem: true
            appArmorProfile: { type: Unconfined } # the default profile forbids entering a pod's namespace
            {{- if .Values.privileged }}
            privileged: true
            {{- else }}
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
            {{- end }}
          volumeMounts:
            - { name: config, mountPath: /etc/gossamer, readOnly: true }
            - { name: run, mountPath: /run/gossamer }
            - { name: state, mountPath: /var/lib/gossamer }
            - { name: cni-conf, mountPath: /host{{ .Values.cni.confDir }} }
            - { name: cni-bin, mountPath: /host/opt/cni/bin }
            {{- if .Values.spire.enabled }}
            - { name: spire-workload, mountPath: /run/spire/workload, readOnly: true }
            - { name: spire-admin, mountPath: /run/spire/admin } # gossamer changes the socket's group
            {{- end }}
            {{- range $i, $name := $secrets }}
            - { name: secret-{{ $i }}, mountPath: /etc/gossamer-secrets/{{ $name }}, readOnly: true }
            {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ .Name }} }
        - name: run
          hostPath: { path: /run/gossamer, type: DirectoryOrCreate }
        - name: state
          hostPath: { path: /var/lib/gossamer, type: DirectoryOrCreate }
        - name: cni-conf
          hostPath: { path: {{ .Values.cni.confDir }}, type: Directory }
        - name: cni-bin
          hostPath: { path: {{ .Values.cni.binDir }}, type: Directory }
        {{- if .Values.spire.enabled }}
        - name: spire-workload
          hostPath: { path: {{ dir .Values.spire.socket }}, type: DirectoryOrCreate }
        - name: spire-admin
          hostPath: { path: {{ dir .Values.spire.adminSocket }}, type: DirectoryOrCreate }
        {{- end }}
        {{- range $i, $name := $secrets }}
        - name: secret-{{ $i }}
          secret: { secretName: {{ $name }}, defaultMode: 288 } # 0440
        {{- end }}
{{- end }}
