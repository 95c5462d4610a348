apiVersion: v1
kind: ServiceAccount
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer
  labels:
    {{- include "gossamer.labels" . | nindent 4 }}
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
  {{- if .Values.cni.removeStartupTaint }}
  - apiGroups: [""]
    resources: [nodes]
    verbs: [patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: gossamer
  labels:
    {{- include "gossamer.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: gossamer }
subjects:
  - { kind: ServiceAccount, name: gossamer, namespace: {{ .Release.Namespace }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "gossamer.keySecret" . }}]
    verbs: [get, list, watch, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: gossamer
  {{- include "gossamer.metadata" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: gossamer }
subjects:
  - { kind: ServiceAccount, name: gossamer, namespace: {{ .Release.Namespace }} }
