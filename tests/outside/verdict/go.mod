module verdict

go 1.27.0

require istio.io/istio v0.0.0-20260827124520-eed52ebb66ad
