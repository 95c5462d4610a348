# An application for article.yaml. Each server responds with its name and version.
# With a registry, replace gossamer:dev with the name of your image.
apiVersion: v1
kind: Service
metadata: { name: ai-agent-svc, namespace: ai-agents }
spec:
  selector: { app: ai-agent }
  ports: [{ name: http, port: 80, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: ai-agent-stable, namespace: ai-agents }
spec:
  selector: { matchLabels: { app: ai-agent, version: v1.0.0 } }
  template:
    metadata: { labels: { app: ai-agent, version: v1.0.0 } }
    spec:
      securityContext: { runAsUser: 65534 }
      containers:
        - name: app
          image: gossamer:dev
          args: [demo, serve, --name, ai-agent, --version, v1.0.0, --listen, "0.0.0.0:8080"]
          readinessProbe: { httpGet: { port: 8080, path: /healthz }, periodSeconds: 2 }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: ai-agent-canary, namespace: ai-agents }
spec:
  selector: { matchLabels: { app: ai-agent, version: v1.1.0 } }
  template:
    metadata: { labels: { app: ai-agent, version: v1.1.0 } }
    spec:
      securityContext: { runAsUser: 65534 }
      containers:
        - name: app
          image: gossamer:dev
          args: [demo, serve, --name, ai-agent, --version, v1.1.0, --listen, "0.0.0.0:8080"]
          readinessProbe: { httpGet: { port: 8080, path: /healthz }, periodSeconds: 2 }
---
apiVersion: v1
kind: Service
metadata: { name: llm-gateway-svc, namespace: ai-agents }
spec:
  selector: { app: llm-gateway }
  ports: [{ name: http, port: 80, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: llm-gateway, namespace: ai-agents }
spec:
  selector: { matchLabels: { app: llm-gateway, version: v1 } }
  template:
    metadata: { labels: { app: llm-gateway, version: v1 } }
    spec:
      securityContext: { runAsUser: 65534 }
      containers:
        - name: app
          image: gossamer:dev
          args: [demo, serve, --name, llm-gateway, --version, v1, --listen, "0.0.0.0:8080"]
          readinessProbe: { httpGet: { port: 8080, path: /healthz }, periodSeconds: 2 }
---
apiVersion: v1
kind: Service
metadata: { name: tool-service-svc, namespace: ai-agents }
spec:
  selector: { app: tool-service }
  ports: [{ name: http, port: 80, targetPort: 8080 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: tool-service, namespace: ai-agents }
spec:
  selector: { matchLabels: { app: tool-service, version: v1 } }
  template:
    metadata: { labels: { app: tool-service, version: v1 } }
    spec:
      securityContext: { runAsUser: 65534 }
      containers:
        - name: app
          image: gossamer:dev
          args: [demo, serve, --name, tool-service, --version, v1, --listen, "0.0.0.0:8080"]
          readinessProbe: { httpGet: { port: 8080, path: /healthz }, periodSeconds: 2 }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: caller, namespace: ai-agents }
spec:
  selector: { matchLabels: { app: caller } }
  template:
    metadata: { labels: { app: caller } }
    spec:
      securityContext: { runAsUser: 65534 }
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: busybox:1
          command: [sh, -c, "while sleep 0.1; do wget -qO- http://ai-agent-svc/; done"]
