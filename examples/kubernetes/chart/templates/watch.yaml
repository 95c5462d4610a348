{{- with .Values.watch.webhookSecret }}
# It is not in the viewers' namespace, because viewers could read the URL there.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gossamer-watch
  namespace: {{ $.Release.Namespace }}
spec:
  replicas: 1
  strategy: { type: Recreate } # two would post everything twice
  selector:
    matchLabels:
      app.kubernetes.io/name: gossamer-watch
  template:
    metadata:
      labels:
        app.kubernetes.io/name: gossamer-watch
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- pick $.Values "nodeSelector" "imagePullSecrets" | toYaml | nindent 6 }}
      # The loss of its own Node is news too, so it should not wait the usual five minutes.
      tolerations:
        - { key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
        - { key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 10 }
      securityContext:
        runAsNonRoot: true
        runAsUser: 61141
        runAsGroup: 61140 # may enter the folder of the socket
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: watch
          {{- include "gossamer.image" $ | nindent 10 }}
          args: [check, --watch, --webhook-file, /etc/gossamer/webhook/url]
          env:
            - { name: GOSSAMER_SOCKET, value: /run/gossamer/viewer/admin.sock }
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
            - { name: webhook, mountPath: /etc/gossamer/webhook, readOnly: true }
      volumes:
        - name: socket
          hostPath: { path: /run/gossamer/viewer, type: DirectoryOrCreate }
        - name: webhook
          secret: { secretName: {{ . | quote }} }
{{- end }}
