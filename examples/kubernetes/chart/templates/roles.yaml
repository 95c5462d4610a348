# Kubernetes adds these rules to its roles view, edit and admin.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: gossamer-aggregate-to-view
  labels:
    {{- include "gossamer.labels" . | nindent 4 }}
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
    {{- include "gossamer.labels" . | nindent 4 }}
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
