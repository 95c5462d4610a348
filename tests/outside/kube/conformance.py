"""Gateway API's conformance suite, built from its Go module. Istio's echo programs replace the suite's image."""

import pathlib
import re
import shlex

import counterparts
from kube import lab

MODULE = "sigs.k8s.io/gateway-api"  # go/conformance pins 1.6.3; the tests of 1.7 have not been run yet
SUITE = f"{MODULE}/conformance"  # a module of its own
ECHO = "istio.io/istio/pkg/test/echo/cmd"
# Every feature that has a mesh test.
FEATURES = """Mesh HTTPRoute GRPCRoute HTTPRouteParentRefPort HTTPRouteResponseHeaderModification MeshClusterIPMatching MeshConsumerRoute
    MeshHTTPRouteBackendRequestHeaderModification MeshHTTPRouteNamedRouteRule MeshHTTPRouteQueryParamMatching MeshHTTPRouteRedirectPath
    MeshHTTPRouteRedirectPort MeshHTTPRouteRewritePath MeshHTTPRouteSchemeRedirect
    HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode HTTPRoute308RedirectStatusCode""".split()


def install_crds():
    lab.kubectl("apply", "--server-side", "-f", counterparts.go_source("conformance", MODULE) / "config/crd/standard")
    lab.wait("the CRDs", lambda: lab.attempt(lab.HERE / "cluster", "kubectl", "get", "httproutes,grpcroutes")[0] == 0)


def backends():
    """`split` on an HTTPRoute that Kubernetes owns; needs Go, to download the CRDs"""

    def weighted(*weights, **rule):
        return {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "web"},
            "spec": {
                "parentRefs": [{"group": "", "kind": "Service", "name": "web"}],
                "rules": [
                    {
                        "backendRefs": [
                            {"name": f"web-v{i + 1}", "port": 80, "weight": w} for i, w in enumerate(weights)
                        ],
                        **rule,
                    }
                ],
            },
        }

    def seen():
        return set(caller.count("http://web/", "pod", 30))

    install_crds()
    ns = lab.namespace("backends")
    lab.apply(
        ns,
        lab.client("client", 1),
        lab.service("web"),
        weighted(1, 0),
        *(
            o
            for v in ("v1", "v2")
            for o in (lab.pod(v, 2, "web", {"version": v}), lab.service(f"web-{v}", selector={"version": v}))
        ),
    )
    caller = lab.ready(ns, 3)["client"]
    lab.expect("the route is in effect", seen, {"v1"}, lab.DEADLINE_S)
    lab.expect("split works on it", lambda: lab.gossamer("split", f"web.{ns}", "v2=100", node=2) and seen(), {"v2"})
    lab.expect(
        "get shows the override", lambda: lab.gossamer("get", "-n", ns), r"WeightOverride web\.httproute overrides"
    )
    lab.apply(ns, weighted(1, 0, timeouts={"request": "1s"}))
    lab.expect(
        "it outlasts a change of another field",
        lambda: (caller.count("http://web/?sleep=1.5"), seen()),
        ({504: 1}, {"v2"}),
    )
    lab.kubectl(*shlex.split(re.search(rf"kubectl (-n {ns} patch httproute .*')", lab.gossamer("check"))[1]))
    lab.expect("the patch of check ends it", lambda: "WeightOverride" in lab.gossamer("get", "-n", ns), False)
    lab.expect("and keeps its weights", seen, {"v2"}, 0)


def conformance():
    """Gateway API's mesh profiles HTTP and gRPC; needs Go, and leaves conformance.yaml and .log in the build's folder `outside`"""
    suite = counterparts.go("conformance", SUITE, ("test", "-c"))
    programs = [
        f"{counterparts.go('echo', f'{ECHO}/{name}', CGO_ENABLED='0')}=/bin/{name}" for name in ("client", "server")
    ]
    source = counterparts.go_source("conformance", SUITE)
    image = re.search(r"image: (\S+)", (source / "mesh/manifests.yaml").read_text())[1]
    lab.import_image(image, *programs, f"{lab.HOME}/api.crt=/cert.crt", f"{lab.HOME}/api.key=/cert.key", "--", "server")
    install_crds()

    ns = lab.namespace("late-crds")
    lab.apply(
        ns,
        lab.service("web"),
        {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "late"},
            "spec": {"parentRefs": [{"group": "", "kind": "Service", "name": "web"}]},
        },
    )
    for daemon in lab.daemons().values():
        lab.expect(
            f"n{daemon.node} notices the new CRDs",
            lambda: daemon.run("gossamer", "get", "-n", ns),
            r"\blate\b(?!-)",
            lab.DEADLINE_S,
        )

    result = counterparts.FOLDER.resolve() / "conformance.yaml"
    version = lab.run(counterparts.BIN, "version").split()[1]
    status, output = lab.attempt(
        lab.HERE / "cluster",
        "node",
        0,
        pathlib.Path(suite).resolve(),
        "-test.v",
        "-test.run=^TestConformance$",  # the others test the suite itself
        "-conformance-profiles=MESH-HTTP,MESH-GRPC",
        f"-supported-features={','.join(FEATURES)}",
        f"-namespace-labels={lab.LABEL}=enabled",
        "-organization=gossamer",
        "-project=gossamer",
        "-url=README.md",
        f"-version={version}",
        "-contact=README.md",
        f"-report-output={result}",
        seconds=1800,
    )
    result.with_suffix(".log").write_text(output)
    outcomes = re.findall(r"^    --- (PASS|FAIL): TestConformance/(\w+) ", output, re.MULTILINE)
    for outcome, name in outcomes:
        lab.report(name, outcome == "PASS")
    total = sum(path.read_text().count("ShortName:") for path in (source / "tests/mesh").glob("*.go"))
    lab.report(
        "the suite passes",
        status == 0 and len(outcomes) == total,
        f"{len(outcomes)} of its {total} mesh tests ran; see {result}",
    )
