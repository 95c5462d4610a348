# Traefik as a meshed pod, on port 30080 of every Node, with an Ingress for ../kubernetes/app.yaml.
apiVersion: v1
kind: Namespace
metadata:
  name: gossamer-example-ingress
  labels: { gossamer.dev/mesh: enabled }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: traefik, namespace: gossamer-example-ingress }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: gossamer-example-ingress }
rules:
  - { apiGroups: [""], resources: [services, secrets, nodes], verbs: [get, list, watch] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch] }
  - { apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses], verbs: [get, list, watch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: gossamer-example-ingress }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: gossamer-example-ingress }
subjects: [{ kind: ServiceAccount, name: traefik, namespace: gossamer-example-ingress }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: traefik, namespace: gossamer-example-ingress }
spec:
  selector: { matchLabels: { app: traefik } }
  template:
    metadata: { labels: { app: traefik } }
    spec:
      serviceAccountName: traefik
      securityContext: { runAsUser: 65534 }
      containers:
        - name: traefik
          image: traefik:v3.7
          command: [traefik]
          args:
            - --entrypoints.web.address=:8000
            - --providers.kubernetesingress.namespaces=ai-agents
            - --providers.kubernetesingress.nativeLBByDefault # call ClusterIPs, so that routes apply
            - --global.checknewversion=false
          readinessProbe: { tcpSocket: { port: 8000 }, periodSeconds: 2 }
---
apiVersion: v1
kind: Service
metadata: { name: traefik, namespace: gossamer-example-ingress }
spec:
  type: NodePort
  selector: { app: traefik }
  ports: [{ name: tcp-web, port: 80, targetPort: 8000, nodePort: 30080 }] # as TCP, Traefik gets the requests unchanged
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: ai-agent, namespace: ai-agents }
spec:
  rules:
    - host: agent.example
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: ai-agent-svc, port: { number: 80 } } } }
