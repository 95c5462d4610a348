"""The basic promises: Istio's manifests, other protocols, encryption, STRICT and NetworkPolicy."""

import collections
import concurrent.futures
import itertools
import json
import pathlib
import subprocess
import sys
import time

import counterparts
from kube import lab
from kube.lab import apply, client, deployment, expect, namespace, pod, probe, ready, report, service, settle


def smoke():
    """a pod calls pods on both nodes"""
    ns = namespace("smoke")
    apply(ns, client("client", 1), pod("web-1", 1, "web"), pod("web-2", 2, "web"), service("web"))
    pods = ready(ns, 3)
    report("the pods are captured", all(p.is_captured() for p in pods.values()))
    settle(ns, web=2)
    expect("both pods respond", lambda: set(pods["client"].count("http://web/", "pod", 30)), {"web-1", "web-2"})
    expect("the mesh has counted the calls", lambda: lab.gossamer("edges", "-n", ns), r"default.*web")
    expect("the node is in its sandbox", lambda: lab.gossamer("check", "-o", "json"), "active: seccomp and Landlock")


def article():
    """article.yaml, unchanged: 90/10, retries and ejection"""
    ns = namespace("ai-agents")
    apply(
        ns,
        client("caller", 1),
        deployment("llm-gateway"),
        deployment("tool-service"),
        deployment("stable", app="ai-agent", labels={"version": "v1.0.0"}),
        deployment("canary", 1, app="ai-agent", labels={"version": "v1.1.0"}),
        *(service(f"{app}-svc", app) for app in ("ai-agent", "llm-gateway", "tool-service")),
    )
    lab.kubectl("apply", "-f", lab.EXAMPLE / "article.yaml")
    pods = ready(ns, 8)
    caller = pods["caller"]
    settle(ns, ai_agent_svc=3, llm_gateway_svc=2, tool_service_svc=2)
    lab.wait_for_policy(ns, "ai-agent", "llm-gateway", "tool-service")

    output = caller.run("curl", "-sS", "-m", "10", "--fail-early", *["http://ai-agent-svc/"] * 1000)
    stable, canary = output.count('"pod": "stable-'), output.count('"pod": "canary-')
    report(
        "curl gets 90/10",
        stable + canary == 1000 and 70 <= canary <= 130,
        f"{stable} stable and {canary} canary of 1000",
    )

    def with_a_bad_pod(app, status, refusals, method):
        """The balancer avoids a slow or failing pod, so this calls until the pod has refused enough, and then once more."""
        bad = next(p for name, p in pods.items() if name.startswith(f"{app}-"))
        bad.set_status(status)
        statuses = collections.Counter()

        def call():
            refused = bad.served()
            statuses.update(caller.count(f"http://{app}-svc/", count=100, method=method))
            return refused >= refusals

        lab.wait(f"{refusals} refusals", call)
        return dict(statuses), bad.served()

    # Without a policy, the mesh retries neither status.
    for status in (409, 503):
        statuses, refused = with_a_bad_pod("llm-gateway", status, 1, "POST")
        report(
            f"a {status} is retried", list(statuses) == [200], f"one pod refused {refused}, the caller got {statuses}"
        )

    statuses, refused = with_a_bad_pod("tool-service", 503, 5, "GET")
    report(
        "a pod is ejected after 5 failures",
        sorted(statuses) == [200, 503] and statuses[503] == refused == 5,
        f"the caller got {statuses}",
    )
    if lab.has_mesh:
        expect(
            "`endpoints` shows it",
            lambda: sorted(lab.states(lab.daemons()[1], ns, "tool-service-svc")),
            ["ejected", "healthy"],
        )


def database(postgres, folders):
    """A pod with PostgreSQL from that folder, and its Service `db`."""
    script = (
        f"{postgres}/bin/initdb -A trust -U postgres --no-sync /tmp/db && echo host all all all trust >>/tmp/db/pg_hba.conf"
        f" && exec {postgres}/bin/postgres -D /tmp/db -h 0.0.0.0 -k /tmp"
    )
    server = pod(
        "db",
        2,
        command=["sh", "-c", script],
        folders=folders,
        securityContext={"runAsUser": 65534},
        startupProbe=probe(exec={"command": [f"{postgres}/bin/pg_isready", "-h", "127.0.0.1"]}),
    )
    return server, service("db", ports=[{"port": 5432}])


def protocols():
    """gRPC and PostgreSQL work, and no payload crosses the network in the clear"""
    python, postgres = counterparts.python(), counterparts.conda("postgresql=17")
    folders = [pathlib.Path(python).parents[1], postgres]
    ns, plain = namespace("protocols"), namespace("protocols-plain", {})
    apply(
        ns,
        client("client", 1, folders=folders),
        pod("web", 2),
        service("web"),
        pod(
            "greeter", 2, command=[python, "/app.py", "grpc"], folders=folders, startupProbe=probe(grpc={"port": 9000})
        ),
        service("greeter", ports=[{"port": 9000, "appProtocol": "grpc"}]),
        *database(postgres, folders),
    )
    apply(plain, client("client", 1), pod("web", 2))
    pods, others = ready(ns, 4), ready(plain, 2)
    settle(ns, web=1, greeter=1, db=1)
    caller = pods["client"]

    words = ["secret-by-name", "secret-by-address", "secret-row", "grpc.health"]
    sniffer = subprocess.Popen(
        [lab.HERE / "cluster", "node", "1", sys.executable, lab.HERE / "app.py", "sniff", "no-secret", *words],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    sniffer.stdout.readline()
    for what, command, pattern in [
        ("HTTP", ["curl", "-sSm9", "http://web/?secret-by-name"], '"pod": "web"'),
        (
            "HTTP to a pod's address",
            ["curl", "-sSm9", f"http://{pods['web'].ip}:9090/?secret-by-address"],
            '"pod": "web"',
        ),
        ("gRPC, a call and a stream", [python, "/app.py", "ask-grpc", "greeter:9000"], r"SERVING\s+status: SERVING"),
        (
            "PostgreSQL",
            [f"{postgres}/bin/psql", "host=db user=postgres connect_timeout=9", "-Atc", "select 'secret-row', 6 * 7"],
            r"^secret-row\|42$",
        ),
    ]:
        expect(what, lambda: caller.run(*command), pattern, 0)
    others["client"].call(f"http://{others['web'].ip}:8080/?no-secret")
    seen = collections.Counter(json.loads(sniffer.communicate(timeout=lab.DEADLINE_S)[0]))
    report(
        "the packet capture sees unmeshed traffic", seen["no-secret"] and seen[others["web"].ip] and not seen["dropped"]
    )
    leaks = {key: seen[key] for key in [*words, *(p.ip for p in pods.values())] if seen[key]}
    report(
        "it sees no payload of meshed pods",
        not leaks and seen["port 4143"],
        leaks or f"{seen['port 4143']} bytes between the nodes",
    )


def strict():
    """STRICT refuses unmeshed pods on every way in, and probes still pass"""
    ns, plain = namespace("strict"), namespace("strict-plain", {})
    probes = {
        "readinessProbe": probe(httpGet={"port": 8080, "path": "/count"}, failureThreshold=1),
        "livenessProbe": probe(tcpSocket={"port": 8080}, failureThreshold=2),
    }
    apply(ns, client("client", 1), pod("web", 2, **probes), service("web", type="NodePort"))
    apply(plain, client("near", 2), client("far", 1))
    pods, others = ready(ns, 2), ready(plain, 2)
    settle(ns, web=1)
    web, port = pods["web"], lab.items("services", "-n", ns)[0]["spec"]["ports"][0]["nodePort"]
    urls = [
        f"http://web.{ns}/",
        f"http://{web.ip}:8080/",
        f"http://{web.ip}:9090/",
        *(f"http://10.89.255.{10 + n}:{port}/" for n in (1, 2)),
    ]
    ways = list(itertools.product(("near", "far"), urls))

    def open_ways():
        return [way for way in ways if others[way[0]].reaches(way[1], seconds=2)]

    expect(f"without STRICT, all {len(ways)} ways are open", open_ways, ways)
    apply(ns, lab.STRICT)
    expect("with STRICT, none is", open_ways, [])
    expect("a meshed pod gets through", lambda: pods["client"].count("http://web/", count=20), {200: 20}, 0)
    ports = lab.on_node(1, "ss -Hltunp | awk '/gossamer/ { print $1, $5 }' | sed 's/ .*:/ /' | sort -u")
    report(
        "the DaemonSet has no other ports",
        ports.splitlines() == ["tcp 4143", "tcp 4190", "tcp 4191", "udp 4190"],
        ", ".join(ports.splitlines()),
    )
    curl = f"curl -s -m 3 -o /dev/null -o /dev/null -w '%{{http_code}} ' --noproxy '' -x 127.0.0.1:$port http://web.{ns}.svc/ {web.ip}:8080"
    codes = lab.on_node(1, f"for port in 4140 4143 4190 4191; do {curl}; {curl} -p; done | tr -cd '0-9 '; true")
    report("none is a proxy for the node's own network", "000" in codes and "200" not in codes, codes)
    apply(ns, pod("late", 1, **probes))
    report("probes pass, also of a new pod", not any(p.restarts for p in ready(ns, 3).values()))


def ipv6():
    """in the mode dual-stack: each kind of Service keeps the client's address, and STRICT holds for IPv6"""
    if not lab.is_dual_stack():
        print("       only in the mode dual-stack")
        return
    ns = namespace("ipv6")
    families = {"four-six": ["IPv4", "IPv6"], "six-four": ["IPv6", "IPv4"], "six": ["IPv6"]}
    apply(
        ns,
        client("far", 1),
        client("near", 2),
        client("stranger", 1, labels={lab.LABEL: "disabled"}),
        pod("web", 2),
        *(
            service(name, "web", ipFamilies=f, ipFamilyPolicy="RequireDualStack" if f[1:] else "SingleStack")
            for name, f in families.items()
        ),
    )
    pods = ready(ns, 4)
    settle(ns, **dict.fromkeys(families, 1))
    ways = [(ip, 80) for s in lab.items("services", "-n", ns) for ip in s["spec"]["clusterIPs"]] + [
        *itertools.product(pods["web"].ips, (8080, 9090))
    ]

    def peers(name):
        return [
            pods[name].call(f"http://[{ip}]:{port}/" if ":" in ip else f"http://{ip}:{port}/")[0].get("peer")
            for ip, port in ways
        ]

    def own(name):
        return [pods[name].ips[":" in ip] for ip, _ in ways]

    expect(f"an unmeshed pod keeps its address on all {len(ways)} ways", lambda: peers("stranger"), own("stranger"))
    apply(ns, lab.STRICT)
    expect("STRICT closes them", lambda: peers("stranger"), [None] * len(ways))
    for name in "near", "far":
        expect(f"the meshed pod `{name}` gets through, with its address", lambda: peers(name), own(name), 0)


def network_policy():
    """NetworkPolicy, imitated by rules on the nodes, gives the same verdicts as without the mesh"""
    ns = namespace("network-policy", {})
    ports = [{"name": f"http-{port}", "port": port} for port in (8080, 9090)]
    apply(
        ns,
        client("a", 1),
        client("b", 2),
        pod("x", 1),
        pod("y", 2),
        service("x", ports=ports),
        service("y", ports=ports),
    )
    pods = ready(ns, 4)
    cases = list(itertools.product("ab", "xy", (8080, 9090), ("name", "address")))

    def enforce(denied):
        rules = "".join(f"ip saddr {pods[a].ip} ip daddr {pods[b].ip} tcp dport {port} drop\n" for a, b, port in denied)
        for node in lab.nodes():
            lab.cluster(
                "node",
                node,
                "nft",
                "-f",
                "-",
                data="table ip cni\ndelete table ip cni\ntable ip cni { chain forward {\n"
                f"type filter hook forward priority 0\nct state established accept\n{rules}}}\n}}\n",
            )

    def is_wrong(case, denied):
        caller, server, port, by = case
        return pods[caller].reaches(f"http://{server if by == 'name' else pods[server].ip}:{port}/", seconds=3) == (
            case[:3] in denied
        )

    def wrong(denied):
        with concurrent.futures.ThreadPoolExecutor(len(cases)) as pool:
            return list(itertools.compress(cases, pool.map(is_wrong, cases, itertools.repeat(denied))))

    first = [("a", "x", 8080), ("a", "y", 9090), ("b", "x", 8080), ("b", "x", 9090)]
    second = [case[:3] for case in cases if case[:3] not in first]
    try:
        enforce(first)
        expect(f"without the mesh, {len(cases)} verdicts, half of them denials", lambda: wrong(first), [])
        lab.kubectl("label", "namespace", ns, f"{lab.LABEL}=enabled")
        expect("the running pods are captured", lambda: all(p.is_captured() for p in pods.values()), True)
        settle(ns, x=2, y=2)
        expect("with the mesh, all verdicts are the same", lambda: wrong(first), [], 0)
        enforce(second)
        time.sleep(10)  # the promise
        expect("10 s after the policy is reversed, all verdicts are reversed", lambda: wrong(second), [], 0)
    finally:
        enforce([])
