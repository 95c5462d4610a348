{{- /* Creates only the CRDs that the cluster lacks. Helm 4 would apply those of a folder crds/ over existing ones.
       As hooks, they are no part of the release, so no rollback or uninstall touches them.
       `helm template` cannot look at the cluster, and so prints none. */}}
{{- if lookup "v1" "Namespace" "" "kube-system" }}
{{- range .Files.Get "crds.yaml" | splitList "\n---\n" }}
{{- $crd := fromYaml . }}
{{- if not (lookup $crd.apiVersion $crd.kind "" $crd.metadata.name) }}
{{- $_ := set $crd.metadata "annotations" (dict "helm.sh/hook" "pre-install,pre-upgrade") }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
