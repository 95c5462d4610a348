"""Rollouts of bad and good versions while the deciding node dies. ../rollouts.py shares the cases and `check_cases`."""

import collections
import contextlib
import json
import pathlib
import re
import subprocess

import counterparts
from kube import lab
from kube.lab import (
    apply,
    client,
    deployment,
    expect,
    kubectl,
    namespace,
    policy,
    probe,
    ready,
    report,
    service,
    settle,
)

Case = collections.namedtuple("Case", "scheme behavior state reason")
CASES = {  # by the name of the service; `behavior` is that of v2
    "bad": Case("http", "bad", "rolled-back", r"\d+ of \d+ requests to v2 failed"),
    "bad-grpc": Case("grpc", "bad", "rolled-back", "requests to v2 failed"),
    "hangs": Case("http", "hangs", "rolled-back", "requests to v2 were still open"),
    "retried": Case("http", "bad", "rolled-back", "requests to v2 failed"),
    "good": Case("http", "good", "promoted", "0 of .* requests to v2 failed"),
    "labelled": Case(
        "http", "good", "promoted", "0 of .* requests to v2 failed"
    ),  # started by the command, without any policy
}
APPLIED = [name for name in CASES if name != "labelled"]
URLS = [f"{case.scheme}://{name}/" for name, case in CASES.items()]
START = ["rollout", "start", "labelled", "--to", "v2", "--steps", "25,50", "--step-time", "2s", "--no-wait"]


def app_arguments(name, version, host, port):
    return [
        "grpc-version" if CASES[name].scheme == "grpc" else "version",
        host,
        str(port),
        CASES[name].behavior if version == "v2" else "good",
    ]


def routing(name):
    """A retry stays in its subset. So v2 of `retried` has a second, good instance, which hides the failures of the first."""
    rule = {
        "route": [{"destination": {"host": name, "subset": "v1"}}],
        "retries": {"attempts": 3, "retryOn": "503"} if name == "retried" else {"attempts": 0},
    }
    return [
        policy(
            "DestinationRule", name, host=name, subsets=[{"name": v, "labels": {"version": v}} for v in ("v1", "v2")]
        ),
        policy("VirtualService", name, hosts=[name], http=[rule]),
    ]


def rollout(name, to="v2"):
    return {
        "apiVersion": "gossamer.dev/v1",
        "kind": "Rollout",
        "metadata": {"name": name},
        "spec": {"host": name, "to": to, "steps": [25, 50], "stepTime": "2s"},
    }


@contextlib.contextmanager
def pressure(*command, **kw):
    """Runs `app.py press`. Yields a function that returns {service: {status: count}} since its last call."""
    with subprocess.Popen(
        [*command, "press", *URLS], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **kw
    ) as p:

        def outcomes():
            print(file=p.stdin, flush=True)
            return json.loads(p.stdout.readline())

        yield outcomes


def check_cases(status, kill, press):
    """The rollouts were just created. status() returns them from each live node. kill(NAME) ends a node,
    and returns whether it has started it again. press() starts the requests."""

    def seen():
        return [{r["service"]: r for r in rollouts if r["service"] in CASES} for rollouts in status()]

    def running():
        views = seen()
        names = {view.get(name, {}).get("decider") for view in views for name in CASES}
        return len(names) == 1 and names.pop()

    def states():
        return [{name: r["state"] for name, r in view.items()} for view in seen()]

    decider = lab.wait("all rollouts to run, and one decider", running)
    expect(  # in a cluster, `retried` also waits because its canary has two Deployments
        "without requests, they wait",
        lambda: {r["waiting"].split(":")[0] for name, r in seen()[0].items() if name != "retried"},
        {"not enough traffic yet"},
    )
    is_back = kill(decider)
    with press() as outcomes:
        wanted = {name: case.state for name, case in CASES.items()}
        final = lab.poll(states, lambda views: all(view == wanted for view in views), 150)
        report(
            f"the {len(final)} remaining nodes agree after {decider} was killed",
            all(view == final[0] for view in final),
        )
        during = outcomes()
        for name, r in seen()[0].items():
            by = r["decisions"][-1]["node"]
            report(
                f"{name} is {CASES[name].state}",
                r["state"] == CASES[name].state
                and re.search(CASES[name].reason, r["reason"])
                and (is_back or by != decider),
                f"by {by}: {r.get('waiting', r['reason'])}; the caller got {during.get(name)}",
            )
        report("retries had hidden every failure", list(during["retried"]) == ["200"])
        after = collections.defaultdict(collections.Counter)

        def fewest():
            for name, counts in outcomes().items():
                after[name].update(counts)
            return min(after[name].total() for name in CASES)

        lab.poll(fewest, lambda count: count >= 50, 60)
        report(
            "afterwards no request fails",
            all(list(after[name]) == ["200"] for name in CASES),
            sum(after.values(), collections.Counter()),
        )


def workload(name, app, version, node, arguments, python="python3"):
    """A Deployment, because its name is then that of the caller."""
    folders = [pathlib.Path(python).parents[1]] if "/" in python else []
    return deployment(
        name,
        1,
        app=app,
        labels={"version": version},
        command=[python, "/app.py", *arguments],
        folders=folders,
        startupProbe=probe(tcpSocket={"port": 8080}),
        spec={"nodeName": f"n{node}"},
    )


def delete_route(name, ns):
    """A route that gossamer's own command has made outlives its namespace, and `check` would fail in later parts."""
    lab.gossamer("delete", "VirtualService", name, "-n", ns)


def check_compare():
    ns = namespace("compare")
    apply(
        ns,
        client("client", 1),
        service("agent"),
        service("model"),
        workload("model", "model", "v1", 1, ["version", "", "8080", "good"]),
        *(workload(f"prompt-{n}", "agent", f"v{n}", n, ["version", "", "8080", f"asks={10 * n}"]) for n in (1, 2)),
    )
    caller = ready(ns, 4)["client"]
    settle(ns, agent=2, model=1)
    lab.gossamer("split", "agent", "v1=50", "v2=50", "-n", ns)
    caller.call("http://agent/", 200)

    def tokens():
        doc = json.loads(lab.gossamer("compare", "agent", "-n", ns, "-o", "json"))
        return {v["version"]: v["input_tokens"] for v in doc["versions"]}

    expect("compare counts a pod's calls to models for its version", tokens, {"v1": 10, "v2": 20})
    kubectl("-n", ns, "delete", "deployment", "prompt-1")
    expect("a deleted version does not look free", tokens, {"v1": None, "v2": 20}, 30)
    delete_route("agent", ns)
    lab.delete_namespaces()


def rollouts():
    """bad versions are rolled back and good ones promoted, while the deciding node loses power; compare"""
    check_compare()
    python, ns = counterparts.python(), namespace("rollouts")
    killed, folders = [], [pathlib.Path(python).parents[1]]

    def events(name):
        return "\n".join(
            f"{e['reason']}: {e['message']}"
            for e in lab.items("events", "-n", ns, f"--field-selector=involvedObject.name={name}")
        )

    def status():
        return [
            json.loads(lab.run(*daemon.enter(), "gossamer", "rollout", "status", "-n", ns, "-o", "json"))["rollouts"]
            for node, daemon in daemons.items()
            if node not in killed
        ]

    def kill(name):
        killed.append(int(name[1:]))
        lab.cluster("crash", killed[0])
        if len(daemons) == 2:  # one of two is no majority, so it could only roll back
            lab.cluster("boot", killed[0])
            return True

    # The member with the lowest id decides. The pods run on another node, so that they survive.
    daemons = lab.daemons()
    members = [m for m in lab.rows(daemons[1], "members") if m["name"] != "vm"]  # of an earlier part
    home = int(max(members, key=lambda m: m["id"])["name"][1:])
    apply(
        ns,
        client("client", home, folders=folders),
        *(o for name in APPLIED for o in routing(name)),
        *(service(name, ports=[{"name": case.scheme, "port": 80, "targetPort": 8080}]) for name, case in CASES.items()),
        *(
            workload(f"{name}-{v}", name, v, home, app_arguments(name, v, "0.0.0.0", 8080), python)
            for name in CASES
            for v in ("v1", "v2")
        ),
        workload("retried-spare", "retried", "v2", home, ["version", "", "8080", "good"]),
    )
    caller = ready(ns, 2 + 2 * len(CASES))["client"]
    settle(ns, **{**dict.fromkeys(CASES, 2), "retried": 3})
    lab.wait_for_policy(ns, *APPLIED)
    apply(ns, rollout("good", "v9"))
    expect("an Event explains why a Rollout cannot start", lambda: events("good"), "^Pending: .*v9", 30)
    apply(ns, *map(rollout, APPLIED))
    expect(
        "the command starts one",
        lambda: lab.gossamer(*START, "-n", ns),
        f"^The rollout to v2 has started.* rollout status labelled.{ns}$",
        0,
    )
    try:
        check_cases(status, kill, lambda: pressure(*caller.enter(), python, "/app.py"))
        reason = next(r["reason"] for r in status()[0] if r["service"] == "bad")
        expect(
            "an Event reports the rollback and its reason",
            lambda: events("bad"),
            rf"^RolledBack: {re.escape(reason)}\. ",
            30,
        )
        expect("an Event reports the promotion", lambda: events("good"), "^Promoted: ", 30)
        for name in ("good", "labelled"):
            expect(
                f"only v2 of {name} gets requests",
                lambda: {pod.split("-")[1] for pod in caller.count(f"http://{name}/", "pod", 30)},
                {"v2"},
                0,
            )
    finally:
        if killed and len(daemons) > 2:
            lab.cluster("boot", killed[0])
        lab.wait("the node", lambda: sum(bool(d.processes()) for d in lab.daemons().values()) == len(daemons), 180)
        lab.wait_for_mesh()
    daemons, killed = lab.daemons(), []
    expect(
        "the node that returns agrees",
        lambda: [{r["service"]: r["state"] for r in view} for view in status()],
        [{name: case.state for name, case in CASES.items()}] * len(daemons),
        30,
    )
    delete_route("labelled", ns)
