"""A week of a team that runs the tutorial's agents, in a meshed namespace and in one without the mesh.

Both namespaces go through the same changes at the same time, while a customer asks questions in each. Only the
meshed one has policy. The developer has the role `admin` and the role for viewing, and an administrator drains the Node.
"""

import collections
import contextlib
import json
import math
import os
import pathlib
import re
import subprocess

import counterparts
from kube import lab
from kube.lab import expect, kubectl, report
from kube.viewer import Developer

AGENTS = lab.ROOT / "examples" / "agents"
CUSTOMER = lab.HERE / "customer.py"
PROMPTS = {"v1": "Use your tools.", "v2": "Use your tools, and thank the customer.", "v3": "Answer from memory."}
ROLLOUT = "rollout.gossamer.dev/billing"
PATIENCE_S = 400  # an agent needs several seconds of CPU to start


def python():
    return pathlib.Path(counterparts.python((AGENTS / "requirements.txt").read_text().split()))


# ---- the files in git ----


def workload(name, *args, version="v1", node=None, prompt=None):
    """A Deployment with one pod on that Node, or else with two anywhere."""
    env = {"LISTEN": "0.0.0.0", "DRAIN_SECONDS": "3", **({"PROMPT": prompt} if prompt else {})}
    spec = {"serviceAccountName": name, "terminationGracePeriodSeconds": 20}
    template = lab.pod(
        f"{name}-{version}",
        node,
        name,
        {"version": version},
        command=[str(python()), *map(str, args), "8080"],
        folders=(python().parents[1], AGENTS, lab.HERE),
        spec=spec,
        workingDir=str(AGENTS),
        env=[{"name": k, "value": v} for k, v in env.items()],
        readinessProbe=lab.probe(tcpSocket={"port": 8080}),
    )
    deployment = lab.controller("Deployment", template, replicas=1 if node else 2)
    deployment["metadata"]["labels"] = {"role": "backend" if node else "agent"}
    return deployment


def billing(version):
    return workload("billing", "billing.py", version=version, prompt=PROMPTS[version])


def system():
    """The model and the tools stay on n1, so that their logs and sessions outlast the drain."""
    names = "llm", "tools", "billing", "shipping", "triage"
    customer = lab.client(
        "customer", 1, folders=(python().parents[1], AGENTS, lab.HERE), spec={"serviceAccountName": "customer"}
    )
    return [
        *({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}} for name in (*names, "customer")),
        *map(lab.service, names),
        workload("llm", CUSTOMER, "model", node=1),
        workload("tools", "tools.py", node=1),
        billing("v1"),
        workload("shipping", "shipping.py"),
        workload("triage", "triage.py"),
        lab.controller("Deployment", customer),
    ]


def policy(stable, canary):
    """As in the article, a release changes only the labels of the two subsets."""
    subsets = [{"name": name, "labels": {"version": v}} for name, v in (("stable", stable), ("canary", canary))]
    route = [
        {"destination": {"host": "billing", "subset": s}, "weight": w} for s, w in (("stable", 90), ("canary", 10))
    ]
    return [
        lab.policy("DestinationRule", "billing", host="billing", subsets=subsets),
        lab.policy("VirtualService", "billing", hosts=["billing"], http=[{"route": route}]),
        {
            "apiVersion": "gossamer.dev/v1",
            "kind": "Rollout",
            "metadata": {"name": "billing"},
            "spec": {"host": "billing", "to": "canary", "steps": [50], "stepTime": "10m"},
        },
    ]


# ---- one namespace ----


class Team:
    def __init__(self, name, labels=None):
        self.ns = lab.namespace(f"{name}-{os.getpid()}", labels)  # the bill outlives a namespace
        self.developer, self.customer = Developer(self.ns), None
        self.ended = collections.Counter()  # the counts of the customers that have ended

    def kubectl(self, *args, **kw):
        status, output = self.developer.kubectl(*args, seconds=PATIENCE_S + 10, **kw)
        assert status == 0, f"kubectl {args} in {self.ns}:\n{output}"
        return output

    def apply(self, *objects):
        self.kubectl("apply", "-f", "-", data=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def wait_for_pods(self):
        self.kubectl("rollout", "status", "deployments", f"--timeout={PATIENCE_S}s")
        lab.wait("the end of old pods", lambda: "Terminating" not in self.kubectl("get", "pods"), PATIENCE_S)

    def start_asking(self):
        (pod,) = lab.pods(self.ns, "-l", "app=customer")
        command = [*pod.enter(), f"--wdns={AGENTS}", python(), "-B", CUSTOMER, "ask"]
        self.customer = subprocess.Popen(command, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def stop_asking(self):
        if self.customer:
            self.ended.update(json.loads(self.customer.communicate(timeout=lab.DEADLINE_S)[0]))
        self.customer = None

    def counts(self):
        print(file=self.customer.stdin, flush=True)
        return self.ended + collections.Counter(json.loads(self.customer.stdout.readline()))

    def phase(self):
        return self.kubectl("get", ROLLOUT, "-o", "jsonpath={.status.phase}")

    def view(self, *command):
        return json.loads(self.developer.gossamer(*command, "-o", "json"))


@contextlib.contextmanager
def step(what, teams):
    """Compares the failures of both namespaces, from here until ten questions after the step. If chance alone decided
    where each failure happens, their difference would have a standard deviation of the square root of their sum."""
    before = [team.counts() for team in teams]
    yield
    for team in teams:
        team.wait_for_pods()
    for team, asked in [(team, team.counts()["asked"]) for team in teams]:
        lab.wait("ten further questions", lambda: team.counts()["asked"] >= asked + 10, PATIENCE_S)
    meshed, plain = (team.counts() - counts for team, counts in zip(teams, before))
    report(
        what,
        meshed["failed"] - plain["failed"] <= 1.5 * math.sqrt(meshed["failed"] + plain["failed"]),
        f"{meshed['failed']} of {meshed['asked']} questions failed with the mesh, {plain['failed']} of {plain['asked']} without",
    )


# ---- the week ----


def restart_agents(teams):
    for team in teams:
        team.kubectl("rollout", "restart", "deployments", "-l", "role=agent")


def roll_out(team, version):
    """Without a mesh, a release is a rolling update. A second Deployment would get no calls, because the agents keep
    their connections."""
    team.apply(workload("billing", "billing.py", prompt=PROMPTS[version]))


def release(teams, stable, canary):
    meshed, plain = teams
    meshed.apply(*policy(stable, canary), billing(canary))
    roll_out(plain, canary)
    expect(f"the rollout to {canary} starts", meshed.phase, "Running", PATIENCE_S)


def good_release(teams):
    meshed = teams[0]
    release(teams, "v1", "v2")
    lab.wait("an answer of v2", lambda: meshed.counts()["thanked"], PATIENCE_S)
    run = meshed.kubectl("get", ROLLOUT, "-o", "jsonpath={.status.run}")
    meshed.kubectl("annotate", ROLLOUT, f"gossamer.dev/promote={run}")
    expect("the developer promotes v2", meshed.phase, "Promoted", 60)
    meshed.kubectl("delete", "deployment", "billing-v1")


def bad_release(teams):
    """The team without a mesh is lucky, and reverts its commit the moment that the update is complete."""
    meshed, plain = teams
    release(teams, "v2", "v3")
    plain.wait_for_pods()
    roll_out(plain, "v2")
    expect("the nodes roll v3 back", meshed.phase, "RolledBack", PATIENCE_S)
    meshed.kubectl("delete", "deployment", "billing-v3")


def least_privilege(teams):
    meshed = teams[0]
    file = lab.HOME / "suggested.yaml"
    file.write_text(re.sub(r'(dry-run"?): "true"', r'\1: "false"', meshed.view("authz", "suggest")["suggestion"]))
    preview = meshed.view("apply", "--dry-run", "-f", file)["preview"]
    report("the suggested policy would deny no past call", preview["denied"]["calls"] == 0, preview["result"])
    meshed.kubectl("apply", "-f", file)
    (customer,) = lab.pods(meshed.ns, "-l", "app=customer")
    expect("the customer may no longer call billing", lambda: customer.count("http://billing/healthz"), {403: 1})
    restart_agents(teams)
    for team in teams:  # a client reads an agent's card only when it starts
        team.stop_asking()
        team.start_asking()


def compare_figures(team):
    def edge():
        return sum(
            e["requests"]
            for e in team.view("edges", "--since", "2h")["edges"]
            if e["service"] == "triage" and e["caller"] == f"{team.ns}/customer"
        )

    def billed():
        rows = [row for row in team.view("cost")["cost"] if row["caller"].startswith(f"{team.ns}/")]
        return sum(row["calls"] for row in rows), sum(row["input_tokens"] + row["output_tokens"] for row in rows)

    tokens = [int(n) for n in re.findall(r"tokens (\d+)", team.kubectl("logs", "deploy/llm-v1"))]
    expect(f"edges has the customer's {team.ended['requests']} requests", edge, team.ended["requests"], 30)
    expect(f"cost has the model's {len(tokens)} calls and {sum(tokens)} tokens", billed, (len(tokens), sum(tokens)), 30)


def week():
    """the tutorial's agents with and without the mesh: deployments, a drain, a removed Node, releases, least privilege"""
    teams, last = (Team("week"), Team("week-plain", {})), lab.nodes()[-1]
    with contextlib.ExitStack() as stack:
        for team in teams:
            team.apply(*system())
        for team in teams:
            team.wait_for_pods()
            team.start_asking()
            stack.callback(team.stop_asking)
        with step("a quiet day", teams):
            pass
        with step("a deployment of all agents", teams):
            restart_agents(teams)
        stack.callback(kubectl, "uncordon", f"n{last}")
        with step("a drain", teams):
            kubectl("drain", f"n{last}", "--ignore-daemonsets", "--delete-emptydir-data", "--force")
        with step("a removed Node", teams):
            lab.cluster("crash", last)
            stack.callback(lab.wait_for_mesh)
            stack.callback(lab.wait, "the node", lambda: last in lab.daemons() and lab.daemons()[last].processes(), 180)
            stack.callback(lab.cluster, "boot", last)
            kubectl("delete", "node", f"n{last}")
        for what, change in (
            ("a good release", good_release),
            ("a bad release", bad_release),
            ("least privilege", least_privilege),
        ):
            with step(what, teams):
                change(teams)
        for team in teams:
            team.stop_asking()
        compare_figures(teams[0])
