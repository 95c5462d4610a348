# The nodes find each other by this name, also before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
  {{- if .Values.metrics.annotations }}
  # These are not on the pods. During an update, two pods share a Node's port, so Prometheus would count its calls twice.
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "4191"
  {{- end }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "gossamer.labels" . | nindent 4 }}
  ports:
    - { name: http-metrics, port: 4191 }
{{- if .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
    {{- with .Values.metrics.serviceMonitorLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "gossamer.labels" . | nindent 6 }}
  endpoints:
    {{- range ternary (list "/metrics" "/metrics/istio") (list "/metrics") .Values.metrics.istio }}
    - port: http-metrics
      path: {{ . }}
      honorLabels: true
      # During an update, two pods share a Node's port. Without these labels they are one target, whose calls count once.
      relabelings:
        - { action: labeldrop, regex: pod|container }
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node }
    {{- end }}
{{- end }}
