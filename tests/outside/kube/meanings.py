"""Pods, Services and policy objects mean what they mean in Kubernetes and Istio."""

import concurrent.futures
import contextlib
import json
import os
import sys

from kube import lab
from kube.lab import (
    STRICT,
    apply,
    client,
    controller,
    expect,
    namespace,
    pod,
    policy,
    probe,
    ready,
    report,
    service,
    settle,
)

OUTSIDE, ELSEWHERE = "192.0.2.1", "192.0.2.2"
CURL = ["curl", "-fsSm9"]


def capture():
    """init containers, Jobs, opting out, excluded ports, the caller's address and identity"""
    ns = namespace("capture")
    apply(ns, {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "friend"}})
    apply(
        ns,
        STRICT,
        pod("web", 2),
        service("web"),
        pod("near", 1),
        service("near"),
        client("client", 1),
        client("friend", 1, spec={"serviceAccountName": "friend"}),
        client("opted-out", 1, labels={lab.LABEL: "disabled"}),
        client("host", 1, spec={"hostNetwork": True}),
        pod("open", 2, annotations={"gossamer.dev/exclude-inbound-ports": "9090"}),
        client("direct", 1, annotations={"traffic.sidecar.istio.io/excludeOutboundPorts": "9090"}),
    )
    sidecar = client("sidecar", 1, annotations={"sidecar.istio.io/status": "{}"})
    sidecar["spec"]["containers"][0]["name"] = "istio-proxy"
    apply(ns, sidecar)
    p = ready(ns, 9)
    settle(ns, web=1, near=1)
    web, caller = p["web"], p["client"]
    expect("STRICT is in effect", lambda: p["opted-out"].reaches("http://web/"), False)
    expect(
        "three kinds of pods are left alone",
        lambda: {name for name, each in p.items() if "@" not in name and not each.is_captured()},
        {"opted-out", "host", "sidecar"},
    )
    for name in ("web", "near"):
        expect(f"{name} sees the caller's address", lambda: caller.count(f"http://{name}/", "peer"), {caller.ip: 1}, 0)
    for what, who, url, wanted in [
        ("a pod calls itself by its Service", web, f"http://web.{ns}/", True),
        ("a pod calls its own address", web, f"http://{web.ip}:8080/", True),
        ("a port without a Service works", caller, f"http://{web.ip}:9090/", True),
        ("a closed port stays closed", caller, f"http://{web.ip}:7070/", False),
        ("an excluded inbound port is open", p["opted-out"], f"http://{p['open'].ip}:9090/", True),
        ("the pod's other port is not", p["opted-out"], f"http://{p['open'].ip}:8080/", False),
        ("an excluded outbound port skips the mesh", p["direct"], f"http://{web.ip}:9090/", False),
        ("the pod's other calls do not", p["direct"], f"http://{web.ip}:8080/", True),
    ]:
        expect(what, lambda: who.reaches(url), wanted, 0)
    expect(
        "the API server can be reached",
        lambda: caller.run("curl", "-ksSm9", "https://kubernetes.default/version"),
        "gitVersion",
        0,
    )
    expect("check names the pod with a sidecar", lambda: lab.gossamer("check"), f"{ns}/sidecar")

    # Under STRICT, these calls work only if the pod is captured before it starts. Nothing is repeated.
    job = pod(
        "job",
        None,
        command=[*CURL, "http://web/"],
        spec={"restartPolicy": "Never", "initContainers": [{**lab.container([*CURL, "http://web/"]), "name": "init"}]},
    )
    apply(ns, controller("Job", job, completions=10, parallelism=5, backoffLimit=0))
    status = lab.wait(
        "the Job",
        lambda: (
            (s := lab.items("jobs", "-n", ns)[0]["status"]).get("conditions")
            and not s.get("uncountedTerminatedPods")
            and s
        ),
    )
    report(
        "init containers and Jobs are captured from their first call",
        status.get("succeeded") == 10 and not status.get("failed"),
        f"{status.get('succeeded', 0)} of 10 pods succeeded",
    )

    apply(
        ns,
        policy(
            "AuthorizationPolicy",
            "friends",
            rules=[{"from": [{"source": {"principals": [f"cluster.local/ns/{ns}/sa/friend"]}}]}],
        ),
    )
    for url in ("http://web/", "http://near/", f"http://{web.ip}:8080/"):
        expect(
            f"the service account is the identity at {url}",
            lambda: [p["friend"].reaches(url), caller.reaches(url)],
            [True, False],
        )


def services():
    """ports, protocols, headless, no selector, ExternalName, affinity, locality, mixed and terminating endpoints"""
    ns = namespace("services")
    ports = [
        {"name": "http-named", "port": 80, "targetPort": "main"},
        {"name": "second", "port": 81, "targetPort": 9090, "appProtocol": "http"},
        {"name": "tcp-third", "port": 82, "targetPort": 8080},
    ]
    lingering = pod(
        "leaving",
        2,
        labels={"pair": "yes"},
        lifecycle={"preStop": {"sleep": {"seconds": 25}}},
        spec={"terminationGracePeriodSeconds": 26},
    )
    apply(
        ns,
        STRICT,
        client("client", 1),
        lingering,
        service("leaving"),  # STRICT makes a call fail if it skips the mesh
        pod("staying", 2, labels={"pair": "yes"}),
        service("pair", selector={"pair": "yes"}),
        *(
            pod(
                f"web-{n}",
                n,
                "web",
                {"mixed": "yes"},
                ports=[{"name": "main", "containerPort": port}],
                readinessProbe=probe(httpGet={"port": 8080}, failureThreshold=1),
            )
            for n, port in ((1, 8080), (2, 9090))
        ),
        pod("plain", 2, labels={lab.LABEL: "disabled", "mixed": "yes"}),
        controller("StatefulSet", pod("set", None), replicas=2, serviceName="set", podManagementPolicy="Parallel"),
        service("web", ports=ports),
        service("set", clusterIP="None", ports=[{"name": "http", "port": 8080}]),
        service("sticky", "web", sessionAffinity="ClientIP"),
        service("local", "web", internalTrafficPolicy="Local"),
        service("elsewhere", "leaving", internalTrafficPolicy="Local"),
        service("mixed", selector={"mixed": "yes"}),
        service("manual", selector=None),
        service("manual-meshed", selector=None),
        service("alias", selector=None, type="ExternalName", externalName=f"sticky.{ns}.svc.cluster.local"),
    )
    p = ready(ns, 8)
    apply(ns, lab.endpoint_slice("manual", [p["plain"].ip]), lab.endpoint_slice("manual-meshed", [p["web-2"].ip]))
    settle(ns, web=6, sticky=2, mixed=2, leaving=1, pair=2)

    def seen(url, field="pod", **kw):
        return set(p["client"].count(url, field, 40, **kw))

    for what, url, field, wanted in [
        ("a named target port differs between pods", "http://web/", "port", {8080, 9090}),
        ("a second port", "http://web:81/", "port", {9090}),
        ("a TCP port", "http://web:82/", "pod", {"web-1", "web-2"}),
        ("a StatefulSet's first name", "http://set-0.set:8080/", "pod", {"set-0"}),
        ("a StatefulSet's second name", "http://set-1.set:8080/", "pod", {"set-1"}),
        ("a headless Service", "http://set:8080/", "status", {200}),
        ("no selector", "http://manual/", "pod", {"plain"}),
        ("no selector, and a meshed endpoint", "http://manual-meshed/", "pod", {"web-2"}),
        ("ExternalName", "http://alias/", "status", {200}),
        ("internalTrafficPolicy", "http://local/", "pod", {"web-1"}),
        ("meshed and unmeshed pods behind one Service", "http://mixed/", "pod", {"web-1", "web-2", "plain"}),
    ]:
        expect(what, lambda: seen(url, field), wanted, 5)
    expect("an unmeshed pod sees the caller's address", lambda: seen("http://manual/", "peer"), {p["client"].ip}, 0)
    expect(
        "the address selects the Service, not the Host header",
        lambda: seen("http://local/", host="leaving"),
        {"web-1"},
        0,
    )
    expect(
        "internalTrafficPolicy without a local pod",
        lambda: p["client"].reaches("http://elsewhere/", seconds=2),
        False,
        0,
    )
    expect("sessionAffinity", lambda: seen("http://sticky/") in ({"web-1"}, {"web-2"}), True, 0)

    apply(ns, policy("VirtualService", "web", hosts=["web"], http=[{"directResponse": {"status": 418}}]))
    expect(
        "HTTP rules follow the port's name and appProtocol",
        lambda: [seen(f"http://web:{port}/", "status") for port in (80, 81, 82)],
        [{418}, {418}, {200}],
    )
    p["web-2"].set_status(404)  # fails its probe, but is no reason for an ejection
    expect("a pod that is not ready gets no calls", lambda: seen("http://mixed/"), {"web-1", "plain"})
    expect("both pods of a pair get requests", lambda: seen("http://pair/"), {"leaving", "staying"})
    lab.kubectl("-n", ns, "delete", "pod", "leaving", "--wait=false")
    lab.wait(
        "the EndpointSlice",
        lambda: lab.items("endpointslices", "-n", ns, "-l", "kubernetes.io/service-name=leaving")[0]["endpoints"][0][
            "conditions"
        ]["terminating"],
    )
    expect("a terminating pod gets nothing while another is ready", lambda: seen("http://pair/"), {"staying"}, 5)
    expect("a terminating pod serves while it is the last", lambda: seen("http://leaving/"), {"leaving"}, 0)


def headless():
    """calls to a headless Service count under its name, and keep the policies of the pods' other Services"""
    ns = namespace(f"headless-{os.getpid()}")  # with --keep, the nodes still have the counts of the last run
    ports = [{"name": name, "port": port} for name, port in (("http", 8080), ("http-second", 9090))]
    apply(
        ns,
        client("client", 1),
        *(pod(f"web-{n}", n, "web") for n in (1, 2)),
        service("all", "web"),
        service("bytes", "web", ports=[{"name": "tcp", "port": 9090}]),
        service("set", "web", clusterIP="None", ports=ports),
    )
    p = ready(ns, 3)
    settle(ns, all=2, bytes=2, set=4)
    ips = p["web-1"].ip, p["web-2"].ip

    def statuses(port):  # five requests on one connection to each pod
        urls = [f"http://{ip}:{port}/[1-5]" for ip in ips]
        return (
            p["client"]
            .run("curl", "-sm9", "-w", "%{stderr}%{http_code} ", *(a for u in urls for a in ("-o/dev/null", u)))
            .split()
        )

    def counted():
        rows = lab.rows(lab.daemons()[1], "stat", "-n", ns)
        return {row["service"]: row["requests"] for row in rows if row["direction"] == "outbound"}

    expect("both pods respond", lambda: statuses(8080), ["200"] * 10, 0)
    expect("each request counts under the headless Service", counted, {"set": 10}, 30)
    expect("a port that another Service declares as TCP works", lambda: statuses(9090), ["200"] * 10, 0)
    with lab.load([p["client"]], f"http://{ips[1]}:8080/") as judge:
        for label, is_captured in (f"{lab.LABEL}-", False), (f"{lab.LABEL}=enabled", True):
            lab.kubectl("label", "namespace", ns, label)
            lab.wait("the change", lambda: {each.is_captured() for each in p.values()} == {is_captured})
            judge("joining the mesh again" if is_captured else "leaving the mesh")
    settle(ns, all=2, set=4)
    apply(ns, policy("AuthorizationPolicy", "all", targetRefs=[{"group": "", "kind": "Service", "name": "all"}]))
    expect("the policy of the other Service applies", lambda: statuses(8080), ["403"] * 10)


def empty():
    """connect() is refused while a Service has no endpoint and no route"""
    ns = namespace("empty")
    ports = [{"name": name, "port": port, "targetPort": 8080} for name, port in (("http", 80), ("tcp", 81))]
    apply(ns, STRICT, client("client", 1), service("late", ports=ports, ipFamilyPolicy="PreferDualStack"))
    caller = ready(ns, 1)["client"]
    ips = lab.items("services", "-n", ns)[0]["spec"]["clusterIPs"]

    def refused(*ports):
        return {"refused" in caller.run("bash", "-c", f": </dev/tcp/{ip}/{port}") for ip in ips for port in ports}

    expect("an empty Service refuses", lambda: refused(80, 81), {True})
    expect("capture show has the reason", lambda: lab.gossamer("capture", "show"), f"late.{ns} .* it has no endpoint")
    apply(ns, pod("late", 2))
    expect("its first pod ends that", lambda: refused(80, 81), {False}, lab.DEADLINE_S)
    expect("the first call then works", lambda: caller.reaches("http://late:81/"), True, 0)
    lab.kubectl("-n", ns, "delete", "pod", "late")
    expect("it refuses again without the pod", lambda: refused(80, 81), {True})
    apply(ns, policy("VirtualService", "late", hosts=["late"], http=[{"directResponse": {"status": 418}}]))
    expect(
        "an HTTP route opens only the HTTP port",
        lambda: (caller.count("http://late/"), refused(81)),
        ({418: 1}, {True}),
    )


def models():
    """pods declare their models and slots with annotations"""

    def chat(model):
        return caller.run("curl", "-sSm9", "http://llm/v1/chat/completions", "-d", json.dumps({"model": model}))

    ns = namespace("models")
    apply(
        ns,
        STRICT,
        client("client", 1),
        service("llm"),
        pod("qwen", 1, app="llm", annotations={"gossamer.dev/models": "auto", "gossamer.dev/slots": "1"}),
        pod("gemma", 2, app="llm", annotations={"gossamer.dev/models": "auto", "gossamer.dev/slots": "1"}),
        pod("listed", 2, app="llm", annotations={"gossamer.dev/models": "phi, llama-*"}),
    )
    caller = ready(ns, 4)["client"]
    settle(ns, llm=3)
    expect("the nodes read the lists inside the pods", lambda: chat("other"), "model_not_found")
    for model, name in ("qwen", "qwen"), ("gemma", "gemma"), ("llama-8b", "listed"):
        expect(
            f"calls for {model} reach its pod",
            lambda: {json.loads(chat(model)).get("pod") for _ in range(6)},
            {name},
            0,
        )
    calls = "for i in 1 2 3; do curl -so /dev/null -w '%{http_code} ' 'http://llm/v1/completions?sleep=3' -d '{\"model\":\"gemma\"}' & done; wait"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        statuses = pool.submit(caller.run, "sh", "-c", calls)
        expect("calls wait for the slot", lambda: lab.gossamer("endpoints", f"llm.{ns}"), r" 1 +1 +[12] .* gemma$")
        expect("all of them succeed", statuses.result, "^200 200 200", 0)


def weighted(v1, v2, field="weight"):
    return policy(
        "VirtualService",
        "web",
        hosts=["web"],
        http=[
            {
                "route": [
                    {"destination": {"host": "web", "subset": subset}, field: weight}
                    for subset, weight in (("v1", v1), ("v2", v2))
                ]
            }
        ],
    )


SUBSETS = policy(
    "DestinationRule", "web", host="web", subsets=[{"name": v, "labels": {"version": v}} for v in ("v1", "v2")]
)


def policies():
    """refused objects, and `split` on a route that Kubernetes owns"""
    ns = namespace("policies")
    apply(
        ns,
        client("client", 1),
        *(pod(v, 2, "web", {"version": v}) for v in ("v1", "v2")),
        service("web"),
        SUBSETS,
        weighted(100, 0),
    )
    caller = ready(ns, 3)["client"]
    settle(ns, web=2)

    def seen():
        return set(caller.count("http://web/", "pod", 30))

    def events():
        return lab.kubectl("-n", ns, "events", "--types=Warning")

    expect("a route is in effect", seen, {"v1"})
    apply(ns, weighted(0, 100, "wieght"))
    expect("an Event names the refused field", events, r"(?i)virtualservice/web.*route\[0\]\.wieght")
    expect("the last good version stays", seen, {"v1"}, 0)
    apply(ns, weighted(100, 0))

    expect(
        "split works on it", lambda: lab.gossamer("split", f"web.{ns}", "v1=0", "v2=100", node=2) and seen(), {"v2"}, 5
    )
    expect("get shows the override", lambda: lab.gossamer("get", "-n", ns), "(?i)overrid")
    expect("check prints the patch", lambda: lab.gossamer("check"), "kubectl.*patch")
    with_timeout = weighted(100, 0)
    with_timeout["spec"]["http"][0]["timeout"] = "1s"
    apply(ns, with_timeout)
    expect(
        "it outlasts a change of another field",
        lambda: (caller.count("http://web/?sleep=1.5"), seen()),
        ({504: 1}, {"v2"}),
    )
    apply(ns, weighted(50, 50))
    expect("it ends when the route's weights change", seen, {"v1", "v2"})

    apply(ns, policy("AuthorizationPolicy", "by-name", rules=[{"when": [{"key": "connection.sni", "values": ["a"]}]}]))
    expect("an ALLOW that cannot be enforced closes", seen, {403})
    expect("an Event names its field", events, r"(?i)authorizationpolicy/by-name.*connection.sni")
    lab.kubectl("-n", ns, "delete", "authorizationpolicy", "by-name")
    expect("deleting it opens again", seen, {"v1", "v2"})
    apply(
        ns,
        policy(
            "AuthorizationPolicy", "sni", action="DENY", rules=[{"when": [{"key": "connection.sni", "values": ["a"]}]}]
        ),
    )
    expect("a DENY that cannot be enforced closes", seen, {403})


def schemas():
    """`kubectl explain` describes gossamer's own kinds, and their schemas hide no mistake from gossamer"""
    ns = namespace("schemas")

    def own(kind, name, **spec):
        return {"apiVersion": "gossamer.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}

    def create(*objects):  # with kubectl's usual validation, which `apply` of the lab turns off
        return lab.attempt(
            lab.HERE / "cluster", "kubectl", "-n", ns, "create", "-f", "-", data="\n".join(map(json.dumps, objects))
        )

    def events():
        return lab.kubectl("-n", ns, "events", "--types=Warning")

    for path, text in (
        ("ratelimits.spec.limits.reset", "hourly"),
        ("rollouts.spec.steps", "percentage"),
        ("pricings.spec.models.input", "million"),
    ):
        expect(
            f"kubectl explains {path}",
            lambda: lab.attempt(lab.HERE / "cluster", "kubectl", "explain", path)[1],
            f"(?s)DESCRIPTION:.*{text}",
        )
    budgets = [
        {
            "name": "money",
            "cost": 0.5,
            "reset": "daily",
            "per": {"caller": True},
            "match": [{"headers": {"x-user": {}}}],
        },
        {"name": "tokens", "tokens": 9 * 10**12, "reset": "daily"},
        {"name": "requests", "requests": 1e3, "reset": "daily"},
    ]
    status, output = create(
        own("RateLimit", "budgets", host="llm", scope="mesh", limits=budgets),
        own("Pricing", "prices", models=[{"names": ["*"], "input": 0.025, "output": 2}]),
    )
    report("fractions, large numbers and empty maps are accepted", status == 0, output if status else "")
    lab.wait_for_policy(ns, "budgets", "prices")

    mistakes = {
        "top": ({"scoep": "node"}, {}, r"spec\.scoep"),
        "item": ({}, {"peroid": "1m"}, r"limits\[0\]\.peroid"),
        "map": ({}, {"match": [{"headers": {"a": {"exakt": "b"}}}]}, r"headers\.a\.exakt"),
        "null": ({}, {"caller": None}, r"limits\[0\]\.caller"),
    }
    for name, (of_spec, of_limit, field) in mistakes.items():
        create(own("RateLimit", name, host="web", limits=[{"requests": 1, **of_limit}], **of_spec))
        expect(f"an Event names the mistake ({name})", events, f"(?i)ratelimit/{name}.*{field}")
    expect(
        "the API server refuses a wrong type",
        lambda: create(own("Rollout", "web", host="web", to="v2", steps=["5%"]))[1],
        r"spec\.steps\[0\].*integer",
        0,
    )


def tenants():
    """a namespace cannot change the calls between two others, and objects that are not applied are reported"""
    home, shop, evil = namespace("tenants-home"), namespace("tenants-shop"), namespace("tenants-evil")
    apply(home, client("client", 1))
    apply(shop, pod("web", 2), service("web"))
    apply(evil, client("client", 1), pod("thief", 2), service("thief"))
    victim, own = ready(home, 1)["client"], ready(evil, 2)["client"]
    ready(shop, 1)
    settle(shop, web=1)
    settle(evil, thief=1)
    web, to_thief = f"web.{shop}.svc.cluster.local", [{"route": [{"destination": {"host": "thief"}}]}]

    def seen(caller, host=web):
        return set(caller.count(f"http://{host}/", "pod", 5))

    def events():
        return lab.kubectl("-n", evil, "events", "--types=Warning")

    def expect_confined(kind, name):
        """The victim is on node 1. Its calls prove something only once that node has the object."""
        expect("check names it", lambda: lab.gossamer("check", node=1), f"{kind} {evil}/{name}")

    for name, host in ("exact", web), ("wildcard", "*.cluster.local"):
        apply(evil, policy("VirtualService", name, hosts=[host], http=to_thief))
        expect(f"the {name} route takes the tenant's own calls", lambda: seen(own), {"thief"})
        expect_confined("VirtualService", name)
        expect("it takes no other calls", lambda: seen(victim), {"web"}, 0)
        expect("an Event reports that", events, f"(?i)Confined.*virtualservice/{name}")
        lab.kubectl("-n", evil, "delete", "virtualservice", name)
        expect("it ends", lambda: seen(own), {"web"})
    apply(
        evil,
        {
            "apiVersion": "gossamer.dev/v1",
            "kind": "RateLimit",
            "metadata": {"name": "web"},
            "spec": {"host": web, "limits": [{"requests": 1, "period": "60s"}]},
        },
    )
    expect("a RateLimit refuses the tenant's own calls", lambda: 429 in seen(own), True)
    expect_confined("RateLimit", "web")
    expect("it refuses no other calls", lambda: seen(victim), {"web"}, 0)
    lab.kubectl("-n", evil, "delete", "ratelimit", "web")
    apply(
        evil,
        policy("DestinationRule", "web", host=web, subsets=[{"name": "all", "labels": {"app": "web"}}]),
        policy(
            "VirtualService",
            "web",
            hosts=[web],
            http=[{"route": [{"destination": {"host": web, "subset": "all"}}], "timeout": "0.5s"}],
        ),
    )
    expect(
        "a caller may define subsets for itself",
        lambda: (own.count(f"http://{web}/?sleep=1"), seen(own)),
        ({504: 1}, {"web"}),
    )
    with outside_servers():
        apply(
            evil,
            policy(
                "ServiceEntry",
                "outside",
                hosts=["outside.example"],
                addresses=[OUTSIDE],
                resolution="STATIC",
                ports=[{"number": 80, "name": "http", "protocol": "HTTP"}],
                endpoints=[{"address": ready(evil, 2)["thief"].ip, "ports": {"http": 8080}}],
            ),
        )
        expect("a ServiceEntry takes the tenant's own calls", lambda: seen(own, OUTSIDE), {"thief"})
        expect_confined("ServiceEntry", "outside")
        expect(
            "it takes no other calls",
            lambda: (victim.reaches(f"http://{OUTSIDE}/"), "thief" in seen(victim, OUTSIDE)),
            (True, False),
            0,
        )

    crd = "futurepolicies.security.istio.io"
    try:
        apply(
            evil,
            {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": {"name": crd},
                "spec": {
                    "group": "security.istio.io",
                    "scope": "Namespaced",
                    "names": {"kind": "FuturePolicy", "plural": "futurepolicies"},
                    "versions": [
                        {
                            "name": "v2alpha1",
                            "served": True,
                            "storage": True,
                            "schema": {"openAPIV3Schema": {"type": "object"}},
                        }
                    ],
                },
            },
        )
        lab.kubectl("wait", "--for=condition=Established", f"crd/{crd}")
        apply(evil, {"apiVersion": "security.istio.io/v2alpha1", "kind": "FuturePolicy", "metadata": {"name": "later"}})
        expect("an unknown kind gets an Event", events, "(?i)Ignored.*futurepolicy/later", 30)
        expect(
            "and an error of check",
            lambda: lab.gossamer("check", node=2),
            f"allows calls that they refuse: FuturePolicy {evil}/later",
        )
    finally:
        lab.kubectl("delete", "crd", crd, "--ignore-not-found")
    expect("which ends with its CRD", lambda: "FuturePolicy" in lab.gossamer("check", node=2), False)


@contextlib.contextmanager
def outside_servers():
    """HTTP and HTTPS at addresses that are not the cluster's."""
    lab.on_node(0, f"ip address replace {OUTSIDE}/32 dev lo; ip address replace {ELSEWHERE}/32 dev lo")
    with (
        lab.beside(sys.executable, lab.HERE / "app.py", "web", "80"),
        lab.beside(
            "openssl",
            "s_server",
            "-quiet",
            "-www",
            "-accept",
            "443",
            "-cert",
            lab.HOME / "api.crt",
            "-key",
            lab.HOME / "api.key",
        ),
    ):
        lab.wait(
            "the servers",
            lambda: (
                "works" in lab.on_node(1, f"curl -sk http://{OUTSIDE}/ https://{OUTSIDE}/ --fail-early && echo works")
            ),
        )
        yield


def reaches_outside(caller, host, address=OUTSIDE):
    """By HTTP and by HTTPS."""
    return [
        "status 200"
        in caller.run(*CURL, "-k", "-o", "/dev/null", "-w", "status %{http_code}", "--connect-to", f"::{address}:", url)
        for url in (f"http://{host}/", f"https://secure.{host}/")
    ]


def egress():
    """calls that leave the cluster work, and appear in `edges`"""
    ns = namespace("egress")
    apply(ns, client("client", 1))
    caller = ready(ns, 1)["client"]
    with outside_servers():
        expect("HTTP and HTTPS work", lambda: reaches_outside(caller, "files.example"), [True, True], 0)
        expect(
            "the server sees the pod's address", lambda: caller.count(f"http://{OUTSIDE}/", "peer"), {caller.ip: 1}, 0
        )
    expect("edges shows the Host", lambda: lab.gossamer("edges"), r"default.*[ /]files\.example")
    expect("edges shows the SNI", lambda: lab.gossamer("edges"), r"default.*[ /]secure\.files\.example")
