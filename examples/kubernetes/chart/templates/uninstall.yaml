# Removes guards, routes and the CNI entry on all nodes, while the DaemonSet still runs.
apiVersion: batch/v1
kind: Job
metadata:
  name: gossamer-uninstall
  {{- include "gossamer.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed # the log names the Nodes that it could not reach
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        gossamer.dev/mesh: disabled
    spec:
      restartPolicy: Never
      hostNetwork: true # so that it starts without the CNI plugin
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "gossamer.placement" . | nindent 6 }}
      containers:
        - name: uninstall
          {{- include "gossamer.image" . | nindent 10 }}
          args: [pods, uninstall, --all]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            runAsUser: 0
            readOnlyRootFilesystem: true
            {{- if .Values.privileged }}
            privileged: true
            {{- else }}
            capabilities: { drop: [ALL], add: [DAC_OVERRIDE] }
            {{- end }}
          volumeMounts:
            - { name: run, mountPath: /run/gossamer }
      volumes:
        - name: run
          hostPath: { path: /run/gossamer, type: Directory }
