# The first response sets a cookie, and all requests with that cookie go to the same instance.
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: { name: chat }
spec:
  host: chat
  trafficPolicy:
    loadBalancer:
      consistentHash:
        httpCookie: { name: chat-instance, path: /, ttl: 0s } # 0s: until the browser is closed
