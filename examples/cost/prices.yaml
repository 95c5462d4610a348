apiVersion: gossamer.dev/v1
kind: Pricing
metadata:
  name: own
spec:
  models: # prices for a million tokens; these are made up
  - names: ["large-*"]
    input: 2.5
    cachedInput: 0.25
    output: 10
  - names: ["*"] # any model of the service or target with this name
    target: model
    input: 0.05
    output: 0.05
