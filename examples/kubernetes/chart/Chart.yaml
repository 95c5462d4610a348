apiVersion: v2
name: gossamer
description: A service mesh with one pod on each node, no sidecar and no control plane
version: 0.6.0
appVersion: dev
kubeVersion: ">=1.30.0-0" # for appArmorProfile
