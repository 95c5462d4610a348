# Stand-ins for Istio's CRDs, and then gossamer's own kinds. Use `kubectl create`, which never overwrites a CRD.
# To update only gossamer's own kinds: kubectl apply --server-side --force-conflicts -f crds.yaml -l gossamer.dev/own-kind
#
# The stand-ins have no schema. Gossamer's own kinds have one with types and descriptions, for `kubectl explain`.
# All of them keep unknown fields, so that a misspelled field reaches gossamer, which reports it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: virtualservices.networking.istio.io
  labels: { app.kubernetes.io/name: gossamer }
spec:
  group: networking.istio.io
  scope: Namespaced
  names: { kind: VirtualService, plural: virtualservices, shortNames: [vs] }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1beta1
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1alpha3
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: destinationrules.networking.istio.io
  labels: { app.kubernetes.io/name: gossamer }
spec:
  group: networking.istio.io
  scope: Namespaced
  names: { kind: DestinationRule, plural: destinationrules, shortNames: [dr] }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1beta1
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1alpha3
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serviceentries.networking.istio.io
  labels: { app.kubernetes.io/name: gossamer }
spec:
  group: networking.istio.io
  scope: Namespaced
  names: { kind: ServiceEntry, plural: serviceentries, shortNames: [se] }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1beta1
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1alpha3
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: authorizationpolicies.security.istio.io
  labels: { app.kubernetes.io/name: gossamer }
spec:
  group: security.istio.io
  scope: Namespaced
  names: { kind: AuthorizationPolicy, plural: authorizationpolicies, shortNames: [ap] }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1beta1
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: peerauthentications.security.istio.io
  labels: { app.kubernetes.io/name: gossamer }
spec:
  group: security.istio.io
  scope: Namespaced
  names: { kind: PeerAuthentication, plural: peerauthentications, shortNames: [pa] }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1beta1
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: requestauthentications.security.istio.io
  labels: { app.kubernetes.io/name: gossamer }
spec:
  group: security.istio.io
  scope: Namespaced
  names: { kind: RequestAuthentication, plural: requestauthentications, shortNames: [ra] }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
    - name: v1beta1
      served: true
      storage: false
      subresources: { status: {} }
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
---
# ./run reference generates the rest of this file from mesh/model/records/fields.def.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ratelimits.gossamer.dev
  labels: { app.kubernetes.io/name: gossamer, gossamer.dev/own-kind: "true" }
spec:
  group: gossamer.dev
  scope: Namespaced
  names: { kind: RateLimit, plural: ratelimits }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      additionalPrinterColumns:
        - { name: Host, type: string, jsonPath: '.spec.host' }
        - { name: Phase, type: string, jsonPath: '.status.phase' }
        - { name: Age, type: date, jsonPath: '.metadata.creationTimestamp' }
        - { name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message' }
      schema:
        openAPIV3Schema:
          description: "A RateLimit limits what callers may send to a host. It has either rates, such as 100 requests a second, or budgets, such as 2 million model tokens a day. The caller's node responds with 429 to a request over a limit."
          type: object
          x-kubernetes-preserve-unknown-fields: true
          properties:
            spec:
              description: "The settings of the RateLimit."
              type: object
              nullable: true
              x-kubernetes-preserve-unknown-fields: true
              properties:
                host:
                  description: "The host that callers ask for, such as `web` or `llm.shop`. A rate counts a request before a route sends it elsewhere. A budget also counts the calls that a route of another host sends here. Required."
                  type: string
                  nullable: true
                port:
                  description: "Count only the requests to this port of the host. Default: all ports together."
                  type: integer
                  nullable: true
                scope:
                  description: "With `node`, the limits are rates, and each calling node counts for itself. With `mesh`, they are budgets, whose usage the nodes add up by gossip. Values: `node`, `mesh`. Default: `node`."
                  type: string
                  nullable: true
                limits:
                  description: "The rates or the budgets. A request must pass every limit that counts it. Required."
                  type: array
                  nullable: true
                  items:
                    type: object
                    nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      name:
                        description: "The name that errors and `gossamer budgets` show. A budget's usage is kept under this name, so it survives a change of the allowance. Values: lower-case letters, digits and `-`. Required for a budget."
                        type: string
                        nullable: true
                      requests:
                        description: "For a rate, the requests in each `period`, at most 1,000,000. For a budget, the requests until the next `reset`. A budget has exactly one of `requests`, `tokens` and `cost`. Required for a rate."
                        type: integer
                        nullable: true
                      period:
                        description: "Only for a rate: the time in which `requests` are allowed. The allowance is refilled evenly during that time. Default: `1s`."
                        type: string
                        nullable: true
                      burst:
                        description: "Only for a rate: how many requests may come at once. Default: the value of `requests`."
                        type: integer
                        nullable: true
                      route:
                        description: "Count only the requests of the rule with this `name`, in a VirtualService, an HTTPRoute or a GRPCRoute. Default: all rules."
                        type: string
                        nullable: true
                      caller:
                        description: "Count only the requests of this service: `NAME` in the object's namespace, or `NAMESPACE/NAME`. Default: all callers."
                        type: string
                        nullable: true
                      match:
                        description: "Count only the requests that match one item of this list, as in a VirtualService. Default: all requests."
                        type: array
                        nullable: true
                        items:
                          type: object
                          nullable: true
                          x-kubernetes-preserve-unknown-fields: true
                          properties:
                            name:
                              description: "A name for this match, which `gossamer explain` shows. Default: none."
                              type: string
                              nullable: true
                            uri:
                              description: "A condition on the path, without the query. The node compares the normal form of the path, in which dot segments and repeated slashes are removed. Default: any path."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                exact:
                                  description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                  type: string
                                  nullable: true
                                prefix:
                                  description: "The value must begin with this text. Default: none."
                                  type: string
                                  nullable: true
                                regex:
                                  description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                  type: string
                                  nullable: true
                            headers:
                              description: "Conditions on headers, by name. All must hold, and `{}` requires only that the header is present. In a RateLimit, the names `mcp-method`, `mcp-name` and `x-gateway-model-name` stand for values in the request's body. Default: none."
                              type: object
                              nullable: true
                              additionalProperties:
                                type: object
                                nullable: true
                                x-kubernetes-preserve-unknown-fields: true
                                properties:
                                  exact:
                                    description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                    type: string
                                    nullable: true
                                  prefix:
                                    description: "The value must begin with this text. Default: none."
                                    type: string
                                    nullable: true
                                  regex:
                                    description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                    type: string
                                    nullable: true
                            scheme:
                              description: "A condition on the scheme. The node routes only requests that it gets without TLS, so their scheme is always `http`. Default: any scheme."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                exact:
                                  description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                  type: string
                                  nullable: true
                                prefix:
                                  description: "The value must begin with this text. Default: none."
                                  type: string
                                  nullable: true
                                regex:
                                  description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                  type: string
                                  nullable: true
                            method:
                              description: "A condition on the method, such as `{ exact: GET }`. Default: any method."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                exact:
                                  description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                  type: string
                                  nullable: true
                                prefix:
                                  description: "The value must begin with this text. Default: none."
                                  type: string
                                  nullable: true
                                regex:
                                  description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                  type: string
                                  nullable: true
                            authority:
                              description: "A condition on the Host header as the caller sent it, with its port if it has one. Default: any host."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                exact:
                                  description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                  type: string
                                  nullable: true
                                prefix:
                                  description: "The value must begin with this text. Default: none."
                                  type: string
                                  nullable: true
                                regex:
                                  description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                  type: string
                                  nullable: true
                            port:
                              description: "The port of the service that the caller has asked for. Default: any port."
                              type: integer
                              nullable: true
                            sourceLabels:
                              description: "Labels that the calling service's instance must have. Default: any caller."
                              type: object
                              nullable: true
                              additionalProperties:
                                type: string
                                nullable: true
                            gateways:
                              description: "Where this match applies. If the list lacks `mesh`, no request matches. Default: `[mesh]`."
                              type: array
                              nullable: true
                              items:
                                type: string
                                nullable: true
                            queryParams:
                              description: "Conditions on query parameters, by name. All must hold. A value matches as it was sent, or decoded. Default: none."
                              type: object
                              nullable: true
                              additionalProperties:
                                type: object
                                nullable: true
                                x-kubernetes-preserve-unknown-fields: true
                                properties:
                                  exact:
                                    description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                    type: string
                                    nullable: true
                                  prefix:
                                    description: "The value must begin with this text. Default: none."
                                    type: string
                                    nullable: true
                                  regex:
                                    description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                    type: string
                                    nullable: true
                            ignoreUriCase:
                              description: "Ignore upper and lower case in `uri`, for `exact` and `prefix`. Default: `false`."
                              type: boolean
                              nullable: true
                            withoutHeaders:
                              description: "Conditions on headers, by name, of which none may hold. With `{}`, the header must be absent. For other conditions, a missing header counts as an empty one. Default: none."
                              type: object
                              nullable: true
                              additionalProperties:
                                type: object
                                nullable: true
                                x-kubernetes-preserve-unknown-fields: true
                                properties:
                                  exact:
                                    description: "The value must equal this text. Give only one of `exact`, `prefix` and `regex`. Default: none."
                                    type: string
                                    nullable: true
                                  prefix:
                                    description: "The value must begin with this text. Default: none."
                                    type: string
                                    nullable: true
                                  regex:
                                    description: "The whole value must match this regular expression. The syntax is that of RE2, without word boundaries and Unicode classes. Default: none."
                                    type: string
                                    nullable: true
                            sourceNamespace:
                              description: "The namespace that the caller must be in. Default: any caller."
                              type: string
                              nullable: true
                            statPrefix:
                              description: "Serves as `name` if that is missing. Unlike in Istio, it adds no metrics, so you get a warning. Default: none."
                              type: string
                              nullable: true
                      per:
                        description: "Give each caller, or each value of a header, an allowance of its own. Default: one allowance for all requests."
                        type: object
                        nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          caller:
                            description: "Give each calling service its own allowance. Beside `header` or `baggage`, each pair of caller and value gets one. Default: `false`."
                            type: boolean
                            nullable: true
                          header:
                            description: "Give each value of this header its own allowance. Requests without the header share one. It excludes `baggage`. Default: none."
                            type: string
                            nullable: true
                          baggage:
                            description: "Give each value of this member of the header `baggage` its own allowance, such as `user.id`. The node trusts the value that the caller sends. Default: none."
                            type: string
                            nullable: true
                          run:
                            description: "Give each run its own allowance. A run is a trace, or else a command of `gossamer exec`. Requests without one are not limited. It excludes `header` and `baggage`. Default: `false`."
                            type: boolean
                            nullable: true
                      tokens:
                        description: "Only for a budget: the model tokens, of input and output together, until the next `reset`. Default: none."
                        type: integer
                        nullable: true
                      reset:
                        description: "Only for a budget: when its usage returns to 0. It follows the calendar in UTC, and a week begins on Monday. Values: `hourly`, `daily`, `weekly`, `monthly`. Required for a budget."
                        type: string
                        nullable: true
                      allowUncounted:
                        description: "Only for a budget of `tokens` or `cost`: the kinds of calls that pass although the node cannot count their tokens. Such calls to a provider otherwise get 403. With `other`, an agent can avoid its budget. `background` has no effect. Values: `background`, `batches`, `audio`, `embeddings`, `other`. Default: none."
                        type: array
                        nullable: true
                        items:
                          type: string
                          nullable: true
                      cost:
                        description: "Only for a budget: the money until the next `reset`, such as 20 or 0.5. It needs a Pricing object, and is in the currency of its prices. Default: none."
                        type: number
                        nullable: true
            status:
              description: "What the nodes report about the RateLimit. No node acts on it."
              type: object
              default:
                observedGeneration: -1
              properties:
                observedGeneration:
                  description: "The `metadata.generation` that this is about."
                  type: integer
                  format: "int64"
                phase:
                  description: "`Active`, `Inactive`, `NoPrices`, `Pending` or `Refused`."
                  type: string
                  maxLength: 32
                conditions:
                  description: "Exactly one is true: `Ready`, `Reconciling` while the result is open, or `Stalled` after a failure."
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    properties:
                      type:
                        description: "`Ready`, `Reconciling` or `Stalled`."
                        type: string
                        maxLength: 32
                      status:
                        description: "`True` or `False`."
                        type: string
                        maxLength: 8
                      reason:
                        description: "The phase."
                        type: string
                        maxLength: 32
                      message:
                        description: "Why the object is in that phase."
                        type: string
                        maxLength: 1024
                      observedGeneration:
                        description: "The `metadata.generation` that this is about."
                        type: integer
                        format: "int64"
                      lastTransitionTime:
                        description: "When `status` last changed."
                        type: string
                        maxLength: 40
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: pricings.gossamer.dev
  labels: { app.kubernetes.io/name: gossamer, gossamer.dev/own-kind: "true" }
spec:
  group: gossamer.dev
  scope: Namespaced
  names: { kind: Pricing, plural: pricings }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      additionalPrinterColumns:
        - { name: Phase, type: string, jsonPath: '.status.phase' }
        - { name: Age, type: date, jsonPath: '.metadata.creationTimestamp' }
        - { name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message' }
      schema:
        openAPIV3Schema:
          description: "A Pricing object has the prices of language models. The nodes use them for `gossamer cost`, and for budgets of money. Use any currency, but the same one everywhere."
          type: object
          x-kubernetes-preserve-unknown-fields: true
          properties:
            spec:
              description: "The settings of the Pricing."
              type: object
              nullable: true
              x-kubernetes-preserve-unknown-fields: true
              properties:
                models:
                  description: "The prices. Items with a `target` are tried first, and then the first item that names the model applies. Several objects are read in the order of their names. Required."
                  type: array
                  nullable: true
                  items:
                    type: object
                    nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      names:
                        description: "The models with these prices, in any case. `*` stands for any text, as in `gpt-5-mini*`. The node compares the name in the provider's response, which may end with a date. Required."
                        type: array
                        nullable: true
                        items:
                          type: string
                          nullable: true
                      target:
                        description: "Apply these prices only to the target of `external` with this `name`, or to the service with this name. Default: any provider."
                        type: string
                        nullable: true
                      input:
                        description: "The price of a million tokens of input. Write 0 if they cost nothing. A price between 0 and 0.001 is refused, because it must be that of one token. Required."
                        type: number
                        nullable: true
                      cachedInput:
                        description: "The price of a million tokens of input that the provider reads from its cache. Default: the value of `input`."
                        type: number
                        nullable: true
                      cacheWrite:
                        description: "The price of a million tokens of input that the provider writes to its cache. Default: the value of `input`."
                        type: number
                        nullable: true
                      output:
                        description: "The price of a million tokens of output, which includes reasoning. Required."
                        type: number
                        nullable: true
                      longContext:
                        description: "Other prices for calls with a long input. They apply to all tokens of such a call. Default: none."
                        type: object
                        nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          above:
                            description: "These prices apply to a call whose input has more than this many tokens. Required."
                            type: integer
                            nullable: true
                          input:
                            description: "The price of a million tokens of input in such a call. Required."
                            type: number
                            nullable: true
                          cachedInput:
                            description: "The price of a million tokens that such a call reads from the provider's cache. Default: `input` of `longContext`."
                            type: number
                            nullable: true
                          cacheWrite:
                            description: "The price of a million tokens that such a call writes to the provider's cache. Default: `input` of `longContext`."
                            type: number
                            nullable: true
                          output:
                            description: "The price of a million tokens of output in such a call. Required."
                            type: number
                            nullable: true
                      audio:
                        description: "The prices of audio tokens. Without them, `gossamer cost` takes those of text and names such calls, and a budget of money refuses them. Default: none."
                        type: object
                        nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          input:
                            description: "The price of a million such tokens of input. Default: none."
                            type: number
                            nullable: true
                          cachedInput:
                            description: "The price of a million such tokens that the provider reads from its cache. Default: `input` beside it."
                            type: number
                            nullable: true
                          output:
                            description: "The price of a million such tokens of output. Default: none."
                            type: number
                            nullable: true
                      images:
                        description: "The prices of the tokens of pictures. Pictures in a prompt otherwise cost as much as text. Without `output`, a budget of money refuses a chat that asks for pictures. Default: none."
                        type: object
                        nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          input:
                            description: "The price of a million such tokens of input. Default: none."
                            type: number
                            nullable: true
                          cachedInput:
                            description: "The price of a million such tokens that the provider reads from its cache. Default: `input` beside it."
                            type: number
                            nullable: true
                          output:
                            description: "The price of a million such tokens of output. Default: none."
                            type: number
                            nullable: true
                      tools:
                        description: "The fees for tools that the provider runs. `gossamer cost` names the calls whose fee is missing. Default: none."
                        type: object
                        nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          webSearch:
                            description: "The fee for one web search, such as 0.01. Default: none."
                            type: number
                            nullable: true
                          fileSearch:
                            description: "The fee for one search in stored files. Default: none."
                            type: number
                            nullable: true
                          codeExecution:
                            description: "The fee for a response that has run code in OpenAI's code interpreter or shell. Default: none."
                            type: number
                            nullable: true
                          imageGeneration:
                            description: "The fee for one picture from OpenAI's tool `image_generation`. Default: none."
                            type: number
                            nullable: true
                      tiers:
                        description: "The prices at other service tiers. A tier that is missing gets the standard prices, and a budget of money refuses a call that asks for it, except for `flex` and `batch`. Default: none."
                        type: array
                        nullable: true
                        items:
                          type: object
                          nullable: true
                          x-kubernetes-preserve-unknown-fields: true
                          properties:
                            name:
                              description: "The tier as the provider names it, such as `priority` or `flex`. Anthropic's fast mode is `fast`. Required."
                              type: string
                              nullable: true
                            input:
                              description: "The price of a million tokens of input. Write 0 if they cost nothing. A price between 0 and 0.001 is refused, because it must be that of one token. Required."
                              type: number
                              nullable: true
                            cachedInput:
                              description: "The price of a million tokens of input that the provider reads from its cache. Default: the value of `input`."
                              type: number
                              nullable: true
                            cacheWrite:
                              description: "The price of a million tokens of input that the provider writes to its cache. Default: the value of `input`."
                              type: number
                              nullable: true
                            output:
                              description: "The price of a million tokens of output, which includes reasoning. Required."
                              type: number
                              nullable: true
                            longContext:
                              description: "The tier's prices for calls with a long input. Default: the higher of the tier's prices and the model's `longContext`."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                above:
                                  description: "These prices apply to a call whose input has more than this many tokens. Required."
                                  type: integer
                                  nullable: true
                                input:
                                  description: "The price of a million tokens of input in such a call. Required."
                                  type: number
                                  nullable: true
                                cachedInput:
                                  description: "The price of a million tokens that such a call reads from the provider's cache. Default: `input` of `longContext`."
                                  type: number
                                  nullable: true
                                cacheWrite:
                                  description: "The price of a million tokens that such a call writes to the provider's cache. Default: `input` of `longContext`."
                                  type: number
                                  nullable: true
                                output:
                                  description: "The price of a million tokens of output in such a call. Required."
                                  type: number
                                  nullable: true
                            audio:
                              description: "The tier's prices of audio tokens. Default: the model's."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                input:
                                  description: "The price of a million such tokens of input. Default: none."
                                  type: number
                                  nullable: true
                                cachedInput:
                                  description: "The price of a million such tokens that the provider reads from its cache. Default: `input` beside it."
                                  type: number
                                  nullable: true
                                output:
                                  description: "The price of a million such tokens of output. Default: none."
                                  type: number
                                  nullable: true
                            images:
                              description: "The tier's prices of the tokens of pictures. Default: the model's."
                              type: object
                              nullable: true
                              x-kubernetes-preserve-unknown-fields: true
                              properties:
                                input:
                                  description: "The price of a million such tokens of input. Default: none."
                                  type: number
                                  nullable: true
                                cachedInput:
                                  description: "The price of a million such tokens that the provider reads from its cache. Default: `input` beside it."
                                  type: number
                                  nullable: true
                                output:
                                  description: "The price of a million such tokens of output. Default: none."
                                  type: number
                                  nullable: true
                currency:
                  description: "The code that is shown after each amount, such as `USD` or `EUR`. Nothing is converted. Default: none."
                  type: string
                  nullable: true
            status:
              description: "What the nodes report about the Pricing. No node acts on it."
              type: object
              default:
                observedGeneration: -1
              properties:
                observedGeneration:
                  description: "The `metadata.generation` that this is about."
                  type: integer
                  format: "int64"
                phase:
                  description: "`Active`, `Inactive`, `Pending` or `Refused`."
                  type: string
                  maxLength: 32
                conditions:
                  description: "Exactly one is true: `Ready`, `Reconciling` while the result is open, or `Stalled` after a failure."
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    properties:
                      type:
                        description: "`Ready`, `Reconciling` or `Stalled`."
                        type: string
                        maxLength: 32
                      status:
                        description: "`True` or `False`."
                        type: string
                        maxLength: 8
                      reason:
                        description: "The phase."
                        type: string
                        maxLength: 32
                      message:
                        description: "Why the object is in that phase."
                        type: string
                        maxLength: 1024
                      observedGeneration:
                        description: "The `metadata.generation` that this is about."
                        type: integer
                        format: "int64"
                      lastTransitionTime:
                        description: "When `status` last changed."
                        type: string
                        maxLength: 40
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: rollouts.gossamer.dev
  labels: { app.kubernetes.io/name: gossamer, gossamer.dev/own-kind: "true" }
spec:
  group: gossamer.dev
  scope: Namespaced
  names: { kind: Rollout, plural: rollouts }
  versions:
    - name: v1
      served: true
      storage: true
      subresources: { status: {} }
      additionalPrinterColumns:
        - { name: Host, type: string, jsonPath: '.spec.host' }
        - { name: Phase, type: string, jsonPath: '.status.phase' }
        - { name: Weights, type: string, jsonPath: '.status.weights' }
        - { name: Run, type: string, jsonPath: '.status.run' }
        - { name: Age, type: date, jsonPath: '.metadata.creationTimestamp' }
        - { name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message' }
      schema:
        openAPIV3Schema:
          description: "A Rollout moves the requests of a service to a new version in steps. The nodes compare the new version with the stable one, roll it back if it is clearly worse, and promote it after the last step. Each change of the `spec` starts a new run."
          type: object
          x-kubernetes-preserve-unknown-fields: true
          properties:
            spec:
              description: "The settings of the Rollout."
              type: object
              nullable: true
              x-kubernetes-preserve-unknown-fields: true
              properties:
                host:
                  description: "The service, which must be in the namespace of the Rollout. Required."
                  type: string
                  nullable: true
                to:
                  description: "The new version: a value of the instances' label `version`, a subset of a DestinationRule, or a backend of an HTTPRoute. Required."
                  type: string
                  nullable: true
                from:
                  description: "The stable version, with which the new one is compared, and to which a rollback returns. Default: the version that has the traffic."
                  type: string
                  nullable: true
                steps:
                  description: "The percentage of the requests that the new version gets at each step, in rising order. The promotion to 100 follows the last step. Values: 1 to 99. Default: `[5, 25, 50]`."
                  type: array
                  nullable: true
                  items:
                    type: integer
                    nullable: true
                stepTime:
                  description: "The shortest time of each step. A step also waits until the new version has had 100 requests, and while it seems worse. Values: `1s` to `12h`. Default: `3m`."
                  type: string
                  nullable: true
                maxLatency:
                  description: "Also roll back if more than 5 % of the new version's requests take longer than this, and that happens more often than with the stable version. Default: no limit."
                  type: string
                  nullable: true
                maxCost:
                  description: "Also roll back if a request to the new version clearly costs more than this many times as much as one to the stable version, such as 1.5. It needs a Pricing object. A change applies to the running rollout. Values: 1 to 1000. Default: no limit."
                  type: number
                  nullable: true
            status:
              description: "What the nodes report about the Rollout. No node acts on it."
              type: object
              default:
                observedGeneration: -1
              properties:
                observedGeneration:
                  description: "The `metadata.generation` that this is about."
                  type: integer
                  format: "int64"
                phase:
                  description: "`Pending`, `Running`, `Paused`, `Promoted`, `RolledBack`, `Ended`, `Refused` or `Idle`."
                  type: string
                  maxLength: 32
                run:
                  description: "The id of this run, for `gossamer.dev/promote` and `gossamer.dev/abort`."
                  type: string
                  maxLength: 16
                weights:
                  description: "The percentage of each version, such as `v1=75 v2=25`."
                  type: string
                  maxLength: 600
                canaryWeight:
                  description: "The percentage of the new version."
                  type: integer
                conditions:
                  description: "Exactly one is true: `Ready`, `Reconciling` while the result is open, or `Stalled` after a failure."
                  type: array
                  maxItems: 8
                  items:
                    type: object
                    properties:
                      type:
                        description: "`Ready`, `Reconciling` or `Stalled`."
                        type: string
                        maxLength: 32
                      status:
                        description: "`True` or `False`."
                        type: string
                        maxLength: 8
                      reason:
                        description: "The phase."
                        type: string
                        maxLength: 32
                      message:
                        description: "Why the object is in that phase."
                        type: string
                        maxLength: 1024
                      observedGeneration:
                        description: "The `metadata.generation` that this is about."
                        type: integer
                        format: "int64"
                      lastTransitionTime:
                        description: "When `status` last changed."
                        type: string
                        maxLength: 40
