"""Requests go on while the mesh, the applications and the cluster change."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import time

import counterparts
from kube import lab, meanings, traffic
from kube.lab import (
    STRICT,
    SYSTEM,
    apply,
    client,
    deployment,
    expect,
    kubectl,
    load,
    namespace,
    pod,
    ready,
    report,
    service,
    settle,
)

WEB = "http://web/"


def web_and_clients(name, *more):
    """A client and a web server on each of two nodes."""
    ns = namespace(name)
    apply(
        ns,
        *(client(f"client-{n}", n) for n in (1, 2)),
        service("web"),
        *more,
        *(pod(f"v{n}", n, "web", {"version": f"v{n}"}) for n in (1, 2)),
    )
    pods = ready(ns, 4 + sum(each["kind"] == "Pod" for each in more))
    settle(ns, web=2)
    return ns, pods, [pods["client-1"], pods["client-2"]]


def stranger():
    return client("stranger", 1, labels={lab.LABEL: "disabled"})


def update_mesh():
    """no request fails during a rolling update of the DaemonSet, and a stream of 60 s stays whole"""
    _, pods, callers = web_and_clients("update-mesh", STRICT, stranger())
    expect("STRICT is in effect", lambda: pods["stranger"].count(WEB, count=10).get(200), None)
    old = {p.uid for p in lab.daemons().values()}
    with (
        load(callers, WEB) as judge,
        lab.Load(pods["stranger"], WEB, "GET") as unmeshed,
        concurrent.futures.ThreadPoolExecutor() as pool,
    ):
        streams = [pool.submit(caller.count, f"{WEB}stream?seconds=60") for caller in callers * 2]
        began = time.monotonic()
        kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
        lab.wait("the new pods", lambda: len({p.uid for p in lab.daemons().values()} - old) == len(old))
        report(
            "all nodes were taken over during the streams",
            not any(s.done() for s in streams),
            f"after {time.monotonic() - began:.0f} s",
        )
        expect("4 streams of 60 s are whole", lambda: [s.result() for s in streams], [{200: 1}] * 4, 0)
        lab.wait_for_mesh()
        lab.ready(SYSTEM, len(old))
        judge("the rolling update")
        counts = unmeshed.count()
        report(
            "STRICT never opened", not counts["200"], f"{counts['200']} of {counts.total()} unmeshed requests passed"
        )
    expect("no container restarted", lambda: sum(p.restarts for p in lab.daemons().values()), 0, 0)


def update_pools():
    """an update of the DaemonSet resets idle connections, and the manual's pools lose no query to that"""
    python, postgres = counterparts.python(counterparts.POOL_PACKAGES), counterparts.conda("postgresql=17")
    folders = [pathlib.Path(python).parents[1], postgres]
    section = (lab.ROOT / "docs/install/upgrade.md").read_text().split("## If queries fail after an update")[1]
    small, large = re.findall(r"```python\n(.*?)```", section, re.DOTALL)[:2]
    ns = namespace("update-pools")
    apply(ns, STRICT, client("client", 1, folders=folders), *traffic.database(postgres, folders))
    command = [*ready(ns, 2)["client"].enter(), python, "/app.py", "pool", "host=db user=postgres"]
    settle(ns, db=1)
    cases = [
        (
            "with its defaults, a pool fails once on each connection",
            "pool = ConnectionPool(url, open=True)",
            {"ok": 16, "OperationalError": 4},
        ),
        ("the manual's setting avoids that", small, {"ok": 20}),
        ("so does its check for a larger pool", large, {"ok": 20}),
    ]
    with contextlib.ExitStack() as stack:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        pools = [stack.enter_context(subprocess.Popen([*command, recipe], **pipes)) for _, recipe, _ in cases]
        assert all(p.stdout.readline() for p in pools), "a pool cannot connect"
        kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
        lab.wait_for_mesh()
        ready(SYSTEM, len(lab.nodes()))  # the old pods have gone
        for p, (what, _, wanted) in zip(pools, cases):
            expect(what, lambda: json.loads(p.communicate(timeout=lab.DEADLINE_S)[0]), wanted, 0)


def update_app():
    """no request fails during rolling updates of an application that has no preStop hook"""
    ns = namespace("update-app")
    apply(
        ns,
        client("client-1", 1),
        client("client-2", 2),
        deployment("web", spec={"terminationGracePeriodSeconds": 30}),
        service("web"),
    )
    pods = ready(ns, 4)
    settle(ns, web=2)
    with load([pods["client-1"], pods["client-2"]], WEB) as judge:
        for _ in range(3):
            kubectl("-n", ns, "rollout", "restart", "deployment/web")
            kubectl("-n", ns, "rollout", "status", "deployment/web", f"--timeout={lab.DEADLINE_S}s")
            ready(ns, 4)
        judge("3 rolling updates")


def labels():
    """no request fails while a namespace is unlabelled and labelled"""
    ns, pods, callers = web_and_clients("labels")
    with load(callers, WEB) as judge:
        for what, label, wanted in [
            ("unlabelling", f"{lab.LABEL}-", False),
            ("labelling", f"{lab.LABEL}=enabled", True),
        ] * 2:
            kubectl("label", "namespace", ns, label)
            expect(f"{what} changes all pods", lambda: {p.is_captured() for p in pods.values()}, {wanted})
            if wanted:
                settle(ns, web=2)
            judge(what)


def kill(target):
    for process in target.processes():
        with contextlib.suppress(ProcessLookupError):  # it has ended with the first one
            os.kill(int(process.name), signal.SIGKILL)


def api_server():
    """without the API server, traffic, failover and `split` go on, also after a restart of gossamer"""
    ns, pods, callers = web_and_clients(
        "api-server", STRICT, meanings.SUBSETS, meanings.weighted(50, 50), service("all", "web")
    )
    lab.wait_for_policy(ns, "web")
    settle(ns, all=2)
    daemons = lab.daemons()

    def seen():
        return set().union(*(caller.count(WEB, "pod", 20) for caller in callers))

    def split(v1, v2):
        output = daemons[1].run("gossamer", "split", f"web.{ns}", f"v1={v1}", f"v2={v2}")
        report(f"split {v1}/{v2}", seen() == {"v1" if v1 else "v2"}, output)

    with load(callers, WEB) as judge:
        with lab.api_server_down():
            judge("the API server is down")
            split(0, 100)
        apply(ns, service("new", "web"))
        settle(ns, new=2)
        judge("it is back, and a new Service has reached the mesh")

    with lab.api_server_down():
        expect("check names the stale watch", lambda: daemons[1].run("gossamer", "check"), "watch.*stale", 90)
        kill(daemons[1])
        expect("gossamer restarts without the API server, and routes as before", seen, {"v2"}, 60)
        split(100, 0)
        with load(callers, "http://all/", "GET") as judge:
            kill(pods["v2"])
            judge("a pod is killed")
    lab.wait_for_mesh()


def mesh_down():
    """while gossamer is down, meshed pods stay closed, and only unmeshed pods start"""
    ns, pods, callers = web_and_clients("mesh-down", STRICT, stranger())
    plain = namespace("mesh-down-plain", {})
    expect("STRICT is in effect", pods["v1"].is_guarded, True)
    patch = ["-n", SYSTEM, "patch", "ds/gossamer", "-p"]
    kubectl(*patch, '{"spec": {"template": {"spec": {"nodeSelector": {"nowhere": "yes"}}}}}')
    try:
        ready(SYSTEM, 0)
        expect(
            "SIGTERM has not lifted the guard",
            lambda: pods["stranger"].reaches(f"http://{pods['v1'].ip}:8080/"),
            False,
            0,
        )
        apply(ns, client("late", 1))
        apply(plain, pod("late", 1))
        late = ready(plain, 1)["late"]
        expect(
            "only unmeshed pods reach an unmeshed one",
            lambda: [p.reaches(f"http://{late.ip}:8080/", seconds=2) for p in (pods["stranger"], callers[0])],
            [True, False],
            0,
        )
        expect(
            "a new meshed pod does not start",
            lambda: kubectl("-n", ns, "events", "--for", "pod/late"),
            "FailedCreatePodSandBox.*gossamer",
            60,
        )
    finally:
        kubectl(*patch, '{"spec": {"template": {"spec": {"nodeSelector": {"nowhere": null}}}}}')
        lab.wait_for_mesh()
    late = ready(ns, 6)["late"]
    expect("it starts when gossamer is back", lambda: set(late.count(WEB, "pod", 20)), {"v1", "v2"})


def power():
    """a node loses power, with and without the mesh; then it is deleted, and comes back"""
    others = [n for n in lab.nodes() if n != 2]
    sides = {}
    for ns in (namespace("power"), namespace("power-plain", {})):
        apply(
            ns,
            *(client(f"client-{n}", n) for n in others),
            *(pod(f"web-{n}", n, "web") for n in lab.nodes()),
            service("web"),
        )
        pods = ready(ns, 2 * len(others) + 1)
        sides[ns] = [pods[f"client-{n}"] for n in others]
    settle("power", web=len(lab.nodes()))
    lab.wait("kube-proxy", lambda: "web-2" in sides["power-plain"][0].count(WEB, "pod", 20))

    def is_listed():
        return any(
            e["nodeName"] == "n2" and e["conditions"]["ready"]
            for e in lab.items("endpointslices", "-n", "power-plain")[0]["endpoints"]
        )

    try:
        with load(sides["power"], WEB, "GET") as judge, lab.Load(sides["power-plain"][0], WEB, "GET") as plain:
            plain.count()
            lab.cluster("crash", 2)
            began = time.monotonic()
            while is_listed() and time.monotonic() - began < 120:
                time.sleep(1)
            seconds = time.monotonic() - began
            judge("with the mesh")
            counts = plain.count()
            report(
                "without the mesh, requests fail",
                counts["200"] < counts.total(),
                f"{counts.total() - counts['200']} of {counts.total()} GETs; the EndpointSlice changed after {seconds:.0f} s",
            )
        daemon = lab.daemons()[1]
        kubectl("delete", "node", "n2")
        expect(
            "a deleted Node leaves the mesh",
            lambda: [m["state"] for m in lab.rows(daemon, "members") if m["name"] == "n2" and m["state"] != "left"],
            [],
            30,
        )
    finally:
        lab.cluster("boot", 2)
    lab.wait("the node", lambda: 2 in lab.daemons() and lab.daemons()[2].processes(), 180)
    lab.wait_for_mesh()
    apply("power", pod("again", 2), service("again"))
    expect("it joins again", lambda: sides["power"][0].count("http://again/", "pod"), {"again": 1}, 60)
