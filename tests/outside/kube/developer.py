"""What a developer does with kubectl and the rights of one namespace, as in docs/operate/gitops.md."""

import json
import os
import re

from kube import lab
from kube.lab import SYSTEM, apply, client, expect, kubectl, namespace, pod, ready, report, service, settle
from kube.releases import rollout, routing

NS = f"developer-{os.getpid()}"  # the usage of a budget outlives its namespace
ROLLOUT = "rollout.gossamer.dev/web"
PRICES = {"models": [{"names": ["*"], "input": 1, "output": 2}]}


def own(kind, name, **spec):
    return {"apiVersion": "gossamer.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def as_user(user, *args, data=None):
    """The exit status and output of kubectl. The users `view`, `edit` and `admin` have those roles in the namespace."""
    return lab.attempt(lab.HERE / "cluster", "kubectl", "-n", NS, "--as", user, *args, data=data)


def patch_as_node(patch):
    """kubectl would read the status first, which a Node may not."""
    token = kubectl("-n", SYSTEM, "create", "token", "gossamer").strip()
    return lab.on_node(
        0,
        f"curl -sk -X PATCH -H 'Authorization: Bearer {token}' -H 'Content-Type: application/merge-patch+json' "
        f"-d '{json.dumps(patch)}' https://127.0.0.1:6443/apis/gossamer.dev/v1/namespaces/{NS}/rollouts/web/status",
    )


def table(kind):
    return lambda: as_user("view", "get", kind)[1]


def events():
    return as_user("view", "events")[1]


def in_lua(value):
    if isinstance(value, dict):
        return "{" + ",".join(f"[{json.dumps(k)}]={in_lua(v)}" for k, v in value.items()) + "}"
    return "{" + ",".join(map(in_lua, value)) + "}" if isinstance(value, list) else json.dumps(value)


def expect_health(wanted):
    """Runs the manual's script for Argo CD on the Rollout, with the version of Lua that Argo CD implements."""
    script = re.search(r"(?s)health\.lua: \|\n(.*?)```", (lab.ROOT / "docs/operate/gitops.md").read_text())[1]
    obj = in_lua(json.loads(kubectl("-n", NS, "get", ROLLOUT, "-o", "json")))
    program = f"obj = {obj}\nlocal function health() {script} end\nprint(health().status)"
    expect(f"Argo CD would show {wanted}", lambda: lab.run("lua5.1", "-", data=program), f"^{wanted}$", 0)


def check_roles():
    def allowed(user, verb, *more):
        return {kind for kind in kinds if as_user(user, "auth", "can-i", verb, kind, *more)[0] == 0}

    kinds = set(
        kubectl("get", "crd", "-l", "app.kubernetes.io/name=gossamer", "-o", "jsonpath={..names.plural}").split()
    )
    risky = {"ratelimits", "serviceentries", "requestauthentications"}
    expect("view lists each kind that the chart installs", lambda: allowed("view", "list"), kinds)
    expect("view changes none", lambda: allowed("view", "patch"), set(), 0)
    for user in ("edit", "admin"):
        expect(f"{user} creates all but the risky ones", lambda: allowed(user, "create"), kinds - risky)
    expect("admin writes no status", lambda: allowed("admin", "patch", "--subresource=status"), set(), 0)


def check_rollout(caller):
    def annotate(text, user="admin"):
        return as_user(user, "annotate", "--overwrite", ROLLOUT, f"gossamer.dev/{text}")

    def run():
        return as_user("view", "get", ROLLOUT, "-o", "jsonpath={.status.run}")[1]

    def waits_for(condition, seconds=30):
        return as_user("view", "wait", f"--for=condition={condition}", ROLLOUT, f"--timeout={seconds}s")[0] == 0

    for o in [*routing("web"), rollout("web")]:
        status, output = as_user("admin", "apply", "-f", "-", data=json.dumps(o))
        report(f"admin applies a {o['kind']}", status == 0, output if status else "")
    expect("kubectl get shows the phase and the weights", table(ROLLOUT), r"Running +v1=75 v2=25 .* step 1 of 2", 30)
    expect_health("Progressing")
    report("view may not steer it", "Forbidden" in annotate("paused=true", "view")[1])
    annotate("paused=true")
    expect("an annotation pauses it", table(ROLLOUT), "Paused")
    expect_health("Suspended")
    annotate(f"abort={run()}")
    report("an annotation aborts it", waits_for("Reconciling=false") and not waits_for("Ready", 0))
    expect("the table has the reason", table(ROLLOUT), "RolledBack +v1=100 v2=0 .* an operator has aborted it", 0)
    expect_health("Degraded")

    forged = {"metadata": {"annotations": {"gossamer.dev/run": "forged"}}, "status": {"phase": "Promoted"}}
    expect("a Node can forge the status", lambda: patch_as_node(forged), '"phase": "Promoted"', 0)
    report("but it changes no annotation", "forged" not in kubectl("-n", NS, "get", ROLLOUT, "-o", "yaml"))
    expect("and the writer corrects it", table(ROLLOUT), "RolledBack", 30)

    annotate("run=2")
    report("an annotation runs it again", waits_for("Reconciling"))
    expect("the former abort does not end that run", table(ROLLOUT), "Paused +v1=75", 30)
    annotate("paused-")
    expect("it resumes", table(ROLLOUT), "Running")
    annotate(f"promote={run()}")
    report("kubectl wait ends on the promotion", waits_for("Ready"))
    expect_health("Healthy")
    expect("only v2 gets requests", lambda: set(caller.count("http://web/", "pod", 30)), {"web-v2"})


def check_prices_and_budgets(caller):
    apply(NS, own("Pricing", "prices", **PRICES))
    expect("a tenant's prices are inactive", table("pricings"), f"Inactive .* namespace {SYSTEM}")
    expect("an Event reports that", events, f"(?i)Inactive +pricing/prices .* namespace {SYSTEM}")
    try:
        apply(SYSTEM, own("Pricing", "prices", **PRICES))
        expect(
            "prices count in gossamer's namespace", lambda: kubectl("-n", SYSTEM, "get", "pricings"), "prices +Active"
        )
    finally:
        kubectl("-n", SYSTEM, "delete", "pricing", "prices")
    apply(
        NS, own("RateLimit", "web", host="web", scope="mesh", limits=[{"name": "all", "requests": 3, "reset": "daily"}])
    )
    expect("a RateLimit is active", table("ratelimits"), "web +web +Active")
    expect("its budget is used up", lambda: 429 in caller.count("http://web/", count=5), True)
    expect("an Event reports that", events, "(?i)BudgetUsedUp +ratelimit/web +the budget all", 30)


def developer():
    """roles, statuses, Events, and a Rollout that is steered with kubectl alone"""
    namespace(NS)
    for role in ("view", "edit", "admin"):
        kubectl("-n", NS, "create", "rolebinding", role, f"--clusterrole={role}", f"--user={role}")
    apply(
        NS,
        client("client", 1),
        service("web"),
        *(pod(f"web-{v}", 2, app="web", labels={"version": v}) for v in ("v1", "v2")),
        lab.policy("AuthorizationPolicy", "typo", selector={"matchLabels": {"app": "wbe"}}),
    )
    caller = ready(NS, 3)["client"]
    settle(NS, web=2)
    check_roles()
    check_rollout(caller)
    check_prices_and_budgets(caller)
    expect("a policy that selects nothing gets an Event", events, "(?i)Inactive +authorizationpolicy/typo", 45)
