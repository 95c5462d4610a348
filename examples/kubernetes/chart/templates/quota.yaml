{{- if and .Values.priorityClassName (contains "-gke" .Capabilities.KubeVersion.Version) }}
# GKE admits a critical pod only in a namespace that has a quota for its class.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
spec:
  hard: { pods: "1000000" }
  scopeSelector:
    matchExpressions:
      - { scopeName: PriorityClass, operator: In, values: [{{ .Values.priorityClassName }}] }
{{- end }}
