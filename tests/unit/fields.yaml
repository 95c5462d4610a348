# The cases of test_fields.c. Services: web (v1, v2, v3) and other/api. The node is n1 in zone z.
---
apiVersion: networking.istio.io/v1
kind: VirtualServiceList
items:
- metadata: { name: base }
  spec:
    hosts: [b.example]
    http:
    - { match: [{ uri: { prefix: /a } }], route: [{ destination: { host: web, subset: v1 } }] }
    - { route: [{ destination: { host: web, subset: v1 } }] }
- metadata: { name: plain }
  spec:
    hosts: [web]
    exportTo: ['.']
    http:
    - route: &web [{ destination: { host: web } }]
      name: a
      timeout: 1s
      retries: { attempts: 2 }
- metadata: { name: gateway }
  spec:
    hosts: [web]
    gateways: [edge]
    http:
    - route: *web
- metadata: { name: elsewhere, namespace: other }
  spec:
    hosts: [web]
    http:
    - route: *web
- metadata: { name: split }
  spec:
    hosts: [web]
    http:
    - route:
      - { destination: { host: web, subset: v1 }, weight: 1, headers: { request: { set: { a: b } } } }
      - { destination: { host: web, port: { number: 81 } }, weight: 2 }
- metadata: { name: retries }
  spec:
    hosts: [web]
    http:
    - route: *web
      retries: { attempts: 2, perTryTimeout: 1s, retryOn: 5xx, backoff: 1s,
                 retryIgnorePreviousHosts: false, retryRemoteLocalities: true }
- metadata: { name: matches }
  spec:
    hosts: [web]
    http:
    - route: *web
      match:
      - { name: a, uri: { prefix: /a }, ignoreUriCase: true }
      - { statPrefix: a, scheme: { exact: https } }
      - method: { regex: P.T }
      - authority: { exact: a }
      - headers: { z: {} }
      - withoutHeaders: { origin: {} }
        uri: { exact: / }
      - queryParams: { z: {} }
      - port: 81
      - gateways: [edge]
      - sourceLabels: { a: b }
      - sourceNamespace: nobody
- metadata: { name: redirect }
  spec:
    hosts: [web]
    http:
    - redirect: { uri: /b, authority: b, scheme: https, port: 81, redirectCode: 307 }
- metadata: { name: redirect-prefix }
  spec:
    hosts: [web]
    http:
    - redirect: { prefixRewrite: /b/, scheme: https, derivePort: FROM_REQUEST_PORT }
- metadata: { name: string }
  spec:
    hosts: [web]
    http:
    - directResponse: { status: 200, body: { string: a } }
- metadata: { name: bytes }
  spec:
    hosts: [web]
    http:
    - directResponse: { status: 200, body: { bytes: YQ== } }
- metadata: { name: rewrite }
  spec:
    hosts: [web]
    http:
    - route: *web
      rewrite: { uri: /b, authority: b }
      headers: { request: { remove: [h] }, response: { add: { a: b } } }
      mirror: { host: web }
      mirrorPercentage: { value: 5 }
- metadata: { name: regex }
  spec:
    hosts: [web]
    http:
    - route: *web
      rewrite: { uriRegexRewrite: { match: a, rewrite: b }, authority: b }
      mirrors: [{ destination: { host: web }, percentage: { value: 5 } }]
- metadata: { name: fault }
  spec:
    hosts: [web]
    http:
    - route: *web
      fault: { delay: { fixedDelay: 1s, percent: 5 }, abort: { httpStatus: 500, percentage: { value: 5 } } }
      mirror: { host: web }
      mirrorPercent: 5
- metadata: { name: grpc }
  spec:
    hosts: [web]
    http:
    - route: *web
      fault: { delay: { fixedDelay: 1s, percentage: { value: 5 } }, abort: { grpcStatus: INTERNAL } }
      mirror: { host: web }
      mirror_percent: 5
- metadata: { name: cors }
  spec:
    hosts: [web]
    http:
    - route: *web
      corsPolicy: { allowOrigins: [{ exact: 'http://a' }], allowMethods: [PUT], allowHeaders: [a], exposeHeaders: [a],
                    maxAge: 1s, allowCredentials: true, unmatchedPreflights: IGNORE }
- metadata: { name: old-cors }
  spec:
    hosts: [web]
    http:
    - route: *web
      corsPolicy: { allowOrigin: ['http://a'] }
- metadata: { name: connections }
  spec:
    hosts: [web]
    tls:
    - { route: *web, match: [{ sniHosts: [web], destinationSubnets: [10.0.0.0/8] }] }
    - { route: *web, match: [{ sniHosts: [web], port: 81 }] }
    - { route: *web, match: [{ sniHosts: [web], sourceLabels: { a: b } }] }
    - { route: *web, match: [{ sniHosts: [web], gateways: [edge] }] }
    - { route: *web, match: [{ sniHosts: [web], sourceNamespace: nobody }] }
    tcp:
    - { route: *web, match: [{ destinationSubnets: [10.0.0.0/8], sourceSubnet: 10.0.0.0/8 }] }
    - { route: *web, match: [{ port: 81 }] }
    - { route: *web, match: [{ sourceLabels: { a: b } }] }
    - { route: *web, match: [{ gateways: [edge] }] }
    - { route: *web, match: [{ sourceNamespace: nobody }] }
    - route: [{ destination: { host: web }, weight: 1 }, { destination: { host: web, subset: v1 }, weight: 2 }]
---
apiVersion: networking.istio.io/v1
kind: DestinationRuleList
items:
- metadata: { name: base }
  spec:
    host: web
    subsets: [{ name: v1, labels: { version: v1 }, trafficPolicy: { loadBalancer: { simple: RANDOM } } },
              { name: v2, labels: { version: v2 } }]
- metadata: { name: base-of-entries }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      loadBalancer: { localityLbSetting: { failoverPriority: [tier=gold], failover: [{ from: z, to: west }] } }
      tls: { mode: SIMPLE }
- metadata: { name: hidden }
  spec:
    host: web
    exportTo: [other]
    subsets: [{ name: v1 }, { name: v2 }]
- metadata: { name: selective }
  spec:
    host: web
    workloadSelector: { matchLabels: { a: b } }
    trafficPolicy: { loadBalancer: { simple: RANDOM } }
- metadata: { name: sections }
  spec:
    host: web
    trafficPolicy:
      loadBalancer: { simple: RANDOM, warmup: { duration: 1s, minimumPercent: 5, aggression: 2 } }
      retryBudget: { percent: 5, minRetryConcurrency: 7 }
      outlierDetection: { consecutive5xxErrors: 2, consecutiveGatewayErrors: 1, interval: 1s, baseEjectionTime: 1s,
                          maxEjectionPercent: 5, minHealthPercent: 5, splitExternalLocalOriginErrors: true,
                          outlierDetectionHttpErrorCodes: [500] }
- metadata: { name: pool }
  spec:
    host: web
    trafficPolicy:
      outlierDetection: { splitExternalLocalOriginErrors: true, consecutiveLocalOriginFailures: 2 }
      connectionPool:
        tcp: { maxConnections: 1, connectTimeout: 2s, maxConnectionDuration: 1s,
               tcpKeepalive: { probes: 1, time: 1s, interval: 1s } }
        http: { http1MaxPendingRequests: 1, http2MaxRequests: 1, maxRequestsPerConnection: 1, maxRetries: 1,
                idleTimeout: 1s, h2UpgradePolicy: DO_NOT_UPGRADE, useClientProtocol: true, maxConcurrentStreams: 1 }
- metadata: { name: upgrade }
  spec:
    host: web
    trafficPolicy: { connectionPool: { http: { h2UpgradePolicy: UPGRADE } } }
- metadata: { name: port }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      portLevelSettings:
      - port: { number: 80 }
        outlierDetection: { consecutiveErrors: 2 }
        loadBalancer: { simple: ROUND_ROBIN, warmupDurationSecs: 1s }
        connectionPool: { tcp: { idleTimeout: 1s } }
        tls: { mode: SIMPLE, insecureSkipVerify: true }
- metadata: { name: tls }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      tls: { mode: MUTUAL, clientCertificate: /a, privateKey: /b, caCertificates: /c, caCrl: /d, sni: a,
             subjectAltNames: [b] }
- metadata: { name: header }
  spec:
    host: web
    trafficPolicy:
      loadBalancer: { consistentHash: { httpHeaderName: h, ringHash: { minimumRingSize: 9 } } }
- metadata: { name: query }
  spec:
    host: web
    trafficPolicy:
      loadBalancer: { consistentHash: { httpQueryParameterName: q, maglev: { tableSize: 7 } } }
- metadata: { name: source }
  spec:
    host: web
    trafficPolicy:
      loadBalancer: { consistentHash: { useSourceIp: true, minimumRingSize: 9 } }
- metadata: { name: cookie }
  spec:
    host: web
    trafficPolicy:
      loadBalancer: { consistentHash: { httpCookie: { name: c, path: /a, ttl: 1s, attributes: [{ name: a, value: b }] } } }
- metadata: { name: distribute }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      loadBalancer: { localityLbSetting: { distribute: [{ from: z, to: { z: 10, east: 90 } }] } }
- metadata: { name: failover }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      loadBalancer: { localityLbSetting: { failover: [{ from: z, to: west }] } }
- metadata: { name: priority }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      loadBalancer: { localityLbSetting: { failoverPriority: [tier=gold] } }
- metadata: { name: no-locality }
  spec:
    host: a.example
    trafficPolicy:
      outlierDetection: {}
      loadBalancer: { localityLbSetting: { enabled: false } }
---
apiVersion: networking.istio.io/v1
kind: ServiceEntryList
items:
- metadata: { name: base }
  spec:
    hosts: [a.example]
    addresses: [192.0.2.9]
    exportTo: ['.']
    location: MESH_INTERNAL
    resolution: STATIC
    subjectAltNames: [a]
    ports: [{ number: 80, name: web, protocol: HTTP, targetPort: 81 }]
    endpoints:
    - { address: 192.0.2.1, locality: z, weight: 3, ports: { web: 82 } }
    - { address: 192.0.2.2, locality: east, labels: { tier: gold } }
    - { address: 192.0.2.3, locality: west }
- metadata: { name: selecting }
  spec:
    hosts: [a.example]
    ports: [{ number: 80, name: web, protocol: HTTP }]
    workloadSelector: { labels: { version: v1 } }
- metadata: { name: empty }
  spec:
    hosts: [a.example]
    addresses: [192.0.2.9]
    resolution: STATIC
    ports: [{ number: 80, name: web, protocol: HTTP }]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRouteList
items:
- metadata: { name: matches }
  spec:
    parentRefs: &parent [{ kind: Service, name: web, port: 80, sectionName: http }]
    hostnames: [a]
    rules:
    - name: a
      timeouts: { request: 2s }
      matches:
      - { path: { type: Exact, value: /a }, method: PUT, queryParams: [{ name: q, value: a }] }
      - headers: [{ type: RegularExpression, name: h, value: . }]
- metadata: { name: parents }
  spec:
    parentRefs:
    - { kind: Service, name: web, group: other }
    - { kind: Service, name: web, namespace: other }
    - { kind: Service, name: web, port: 81 }
    rules: [{}]
- metadata: { name: gateway }
  spec:
    rules: [{ filters: [{ type: ExtensionRef, extensionRef: { group: a, kind: B, name: c } }] }]
- metadata: { name: backends }
  spec:
    parentRefs: *parent
    rules:
    - timeouts: { backendRequest: 1s }
      retry: { codes: [502], attempts: 3, backoff: 1s }
      backendRefs:
      - name: api
        namespace: other
        port: 80
        weight: 2
        filters: [{ type: ResponseHeaderModifier, responseHeaderModifier: { add: [{ name: a, value: b }] } }]
      - &hostname { group: networking.istio.io, kind: Hostname, name: a.example }
      - &no-port { group: core, name: web, port: 81 }
- metadata: { name: filters }
  spec:
    parentRefs: *parent
    rules:
    - filters:
      - { type: RequestHeaderModifier, requestHeaderModifier: { set: [{ name: a, value: b }], remove: [h] } }
      - { type: URLRewrite, urlRewrite: { hostname: b, path: { type: ReplaceFullPath, replaceFullPath: /b } } }
      - { type: RequestMirror, requestMirror: { backendRef: { name: api, namespace: other, port: 80 } } }
      - { type: RequestMirror, requestMirror: { backendRef: *no-port, percent: 5 } }
      - { type: RequestMirror, requestMirror: { backendRef: *hostname, fraction: { numerator: 1, denominator: 3 } } }
      - type: CORS
        cors: { allowOrigins: ['*'], allowMethods: [PUT], allowHeaders: [a], exposeHeaders: [a],
                allowCredentials: true, maxAge: 1 }
- metadata: { name: redirect }
  spec:
    parentRefs: *parent
    rules:
    - filters:
      - type: RequestRedirect
        requestRedirect: { scheme: https, hostname: b, port: 81, statusCode: 301,
                           path: { type: ReplacePrefixMatch, replacePrefixMatch: /b } }
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRouteList
items:
- metadata: { name: calls }
  spec:
    parentRefs: [{ kind: Service, name: web }]
    hostnames: [a]
    rules:
    - name: a
      matches: [{ method: { type: RegularExpression, service: a, method: b }, headers: [{ name: h, value: '1' }] }]
      filters:
      - { type: RequestHeaderModifier, requestHeaderModifier: { remove: [h] } }
      - { type: RequestMirror, requestMirror: { backendRef: { name: web, port: 80 } } }
      backendRefs:
      - name: api
        namespace: other
        port: 80
        weight: 2
        filters: [{ type: ResponseHeaderModifier, responseHeaderModifier: { remove: [a] } }]
      - { group: networking.istio.io, kind: Hostname, name: a.example }
      - { group: core, name: web, port: 81 }
- metadata: { name: gateway }
  spec:
    rules: [{ filters: [{ type: ExtensionRef, extensionRef: { group: a, kind: B, name: c } }] }]
---
apiVersion: gossamer.dev/v1
kind: RateLimitList
items:
- metadata: { name: limits }
  spec:
    host: web
    scope: node
    limits:
    - { name: a, requests: 1, period: 2s, burst: 3, per: { caller: true, header: h }, route: a }
    - { name: by-user, requests: 1, per: { baggage: user.id } }
    - { name: by-run, requests: 1, per: { run: true } }
    - { requests: 1, caller: a, match: [{ method: { exact: GET } }] }
- metadata: { name: port }
  spec:
    host: web
    port: 81
    limits: [{ requests: 1 }]
- metadata: { name: budget }
  spec:
    host: web
    scope: mesh
    limits: [{ name: a, tokens: 5000000000, reset: daily, allowUncounted: [batches] }, { name: b, cost: 0.5, reset: daily }]
---
apiVersion: gossamer.dev/v1
kind: Pricing
metadata: { name: prices }
spec:
  currency: USD
  models:
  - { names: [m], target: other, input: 9, output: 9 }
  - names: [m]
    input: 1
    cachedInput: 2
    cacheWrite: 3
    output: 4
    longContext: { above: 10, input: 5, cachedInput: 6, cacheWrite: 7, output: 8 }
    audio: { input: 9, cachedInput: 10, output: 11 }
    images: { input: 12, cachedInput: 13, output: 14 }
    tools: { webSearch: 15, fileSearch: 16, codeExecution: 17, imageGeneration: 18 }
    tiers:
    - name: priority
      input: 21
      cachedInput: 22
      cacheWrite: 23
      output: 24
      longContext: { above: 20, input: 25, output: 28 }
      audio: { input: 29 }
      images: { output: 30 }
---
apiVersion: gossamer.dev/v1
kind: MaintenanceList
items:
- metadata: { name: instance }
  spec:
    { node: n1, service: { name: web }, instance: '127.0.0.1:9001', drain: true, reason: a, by: b }
- metadata: { name: weight }
  spec:
    { node: n1, service: { name: web }, instance: '127.0.0.1:9001', drain: true, weight: 5 }
- metadata: { name: node }
  spec:
    { node: n2, service: { name: web }, drain: true }
- metadata: { name: namespace }
  spec:
    { node: n1, service: { name: web, namespace: other }, drain: true }
- metadata: { name: port }
  spec:
    { service: { name: web, port: 81 }, drain: true }
---
apiVersion: gossamer.dev/v1
kind: WeightOverrideList
items:
- metadata: { name: base }
  spec: # the basis is part of the record format, so this also fixes its hash
    rules: [{ basis: hb903aab314281b70, weights: { v1: 7, v2: 3 } }]
- metadata: { name: fits }
  spec:
    splits:
    - exceptMatches: true
      destinations:
      - { host: web.default, subset: v1, ownWeight: 100, weight: 6 }
      - &added { host: web.default, subset: v2, weight: 4 }
- metadata: { name: other-labels }
  spec:
    splits:
    - destinations:
      - { host: web.default, subset: v1, labels: { version: v0 }, ownWeight: 100 }
      - *added
- metadata: { name: selector } # without a cluster it is unknown, so the split fits
  spec:
    splits: [{ destinations: [{ host: web.default, selector: h1, ownWeight: 100, weight: 1 }] }]
- metadata: { name: other-port }
  spec:
    splits:
    - destinations: [{ host: web.default, port: 81, subset: v1, ownWeight: 100 }, *added]
---
apiVersion: gossamer.dev/v1
kind: NoteList
items:
- metadata: { name: note, labels: { a: b }, annotations: { a: b } }
  spec:
    text: a
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicyList
items:
- metadata: { name: selected }
  spec: { selector: { matchLabels: { version: v1 } }, action: DENY, rules: [{}] }
- metadata: { name: target }
  spec: { targetRef: { group: core, kind: Service, name: db, namespace: default } }
- metadata: { name: targets }
  spec: { targetRefs: [{ kind: Service, name: db }] }
- metadata: { name: all }
  spec: { rules: [{}] }
- metadata: { name: conditions } # in each line, only one field keeps the request from matching
  spec:
    rules:
    - from:
      - source: { principals: [td/ns/a/sa/a], notPrincipals: [td/ns/a/sa/a] }
      - source: { principals: [x/y], notPrincipals: [x/y] }
      - source: { namespaces: [a], notNamespaces: [a] }
      - source: { namespaces: [x], notNamespaces: [x] }
      - source: { serviceAccounts: [a/a], notServiceAccounts: [a/a] }
      - source: { serviceAccounts: [x], notServiceAccounts: [x] }
      - source: { trustDomains: [td], notTrustDomains: [td] }
      - source: { trustDomains: [x], notTrustDomains: [x] }
      - source: { ipBlocks: [10.0.0.0], notIpBlocks: [10.0.0.0] }
      - source: { ipBlocks: [10.0.0.1], notIpBlocks: [10.0.0.1] }
      - source: { remoteIpBlocks: [10.0.0.0], notRemoteIpBlocks: [10.0.0.0] }
      - source: { remoteIpBlocks: [10.0.0.1], notRemoteIpBlocks: [10.0.0.1] }
      - source: { requestPrincipals: [i/s], notRequestPrincipals: [i/s] }
      - source: { requestPrincipals: [i/x], notRequestPrincipals: [i/x] }
    - to:
      - operation: { hosts: [web], notHosts: [web] }
      - operation: { hosts: [x], notHosts: [x] }
      - operation: { ports: ["9001"], notPorts: ["9001"] }
      - operation: { ports: ["1"], notPorts: ["1"] }
      - operation: { methods: [GET], notMethods: [GET] }
      - operation: { methods: [X], notMethods: [X] }
      - operation: { paths: [/A], notPaths: [/A] }
      - operation: { paths: [/x], notPaths: [/x] }
    - when: [{ key: "request.headers[h]", values: ["1"], notValues: ["1"] }]
---
apiVersion: security.istio.io/v1
kind: PeerAuthenticationList
items:
- metadata: { name: strict }
  spec: { selector: { matchLabels: { version: v1 } }, mtls: { mode: STRICT } }
- metadata: { name: port }
  spec: { selector: { matchLabels: { version: v1 } }, portLevelMtls: { 9001: { mode: STRICT } } }
---
apiVersion: security.istio.io/v1
kind: RequestAuthenticationList
items:
- metadata: { name: selector }
  spec:
    selector: { matchLabels: { version: v1 } }
    jwtRules:
    - issuer: https://i
      jwksUri: https://k
      timeout: 1s
      audiences: [a]
      fromHeaders: [{ name: h, prefix: p }]
      fromParams: [p]
      fromCookies: [c]
      outputPayloadToHeader: p
      outputClaimToHeaders: [{ header: h, claim: c }]
      forwardOriginalToken: true
      spaceDelimitedClaims: [s]
      presence: REQUIRED
- metadata: { name: target }
  spec: { targetRef: { kind: Service, name: db }, jwtRules: [{ issuer: "https://i" }] }
- metadata: { name: targets }
  spec: { targetRefs: [{ kind: Service, name: db }], jwtRules: [{ issuer: "https://i" }] }
- metadata: { name: keys }
  spec:
    jwtRules:
    - { issuer: "https://i", jwks_uri: "https://k" }
    - issuer: https://i
      jwks: '{"keys": [{"kty": "EC", "crv": "P-256", "x": "Z75vw0dQA-WO-8YBtli1RXNYHEWQuZL2xRQrx8YOEdM", "y": "rBtuEis2m4xq8u925-FKDNbmjnP6JY6K146y99zUHPg", "kid": "a"}]}'
