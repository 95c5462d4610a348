"""A shared provider, whose Secret the chart gives only to the Nodes with a label."""

import json

from kube import changes, lab, meanings, operating
from kube.lab import STRICT, SYSTEM, expect, gossamer, kubectl, ready, report, service

LABEL = "node-restriction.kubernetes.io/gossamer-holder"
LLM = "http://llm/"
KEY = "Bearer only-for-holders"


def helm(verb, is_shared, **values):
    target = {"url": f"http://{meanings.OUTSIDE}", "headersSecret": {"name": "provider-keys", "key": "a"}}
    values["providers"] = [{"name": "llm", "namespace": "holders", "shared": is_shared, "targets": [target]}]
    release = ["gossamer", lab.EXAMPLE / "chart", "-n", SYSTEM, "--wait", "--timeout=120s"]
    lab.cluster("helm", verb, *release, "-f", "-", data=json.dumps(values))


def nodes_with_key():
    return [n for n, pod in sorted(lab.daemons().items()) if KEY in secrets_of(pod)]


def secrets_of(pod):
    return "".join(f.read_text() for p in pod.processes()[:1] for f in p.glob("root/etc/gossamer-secrets/*/a"))


def expect_holders(what, callers, wanted):
    def settled():
        pods = lab.pods(SYSTEM, "-l", "app.kubernetes.io/name=gossamer")
        holders = sorted(p.node for p in pods if "app.kubernetes.io/component" in p.item["metadata"]["labels"])
        return len(pods) == len(lab.nodes()) == len(lab.daemons()) and holders == wanted

    lab.wait(f"the holders {wanted}", settled)
    expect(f"{what}: the Nodes with the key are {wanted}", nodes_with_key, wanted, 0)
    for caller in callers if wanted else []:
        expect(f"{what}: {caller.name} calls llm", lambda: caller.count(LLM, "key", 20), {KEY: 20})


def holders():
    """a shared provider: only labelled Nodes get its Secret, also after upgrades and changes of the label"""
    operating.remove_manifests()
    try:
        kubectl("apply", "-f", lab.EXAMPLE / "namespace.yaml")
        kubectl("-n", SYSTEM, "create", "secret", "generic", "provider-keys", f"--from-literal=a=Authorization: {KEY}")
        helm("install", False)
        lab.wait_for_mesh()
        ns, pods, callers = changes.web_and_clients(
            "holders", STRICT, changes.stranger(), service("llm", selector=None)
        )
        report("without `shared`, every Node has the key", nodes_with_key() == list(lab.nodes()))
        with meanings.outside_servers():
            kubectl("label", "node", "n2", f"{LABEL}=")
            with lab.load(callers, changes.WEB) as judge, lab.load(callers, LLM) as judge_llm:
                helm("upgrade", True)
                expect_holders("an upgrade shares it", callers, [2])
                judge("that upgrade")
                judge_llm("the calls to llm in that upgrade")
            expect("endpoints shows the holder", lambda: gossamer("endpoints", "-n", ns), r"n2.*holder|holder.*n2")
            with lab.load(callers, LLM) as judge:
                helm("upgrade", True, config={"log": {"level": "warn"}})
                ready(SYSTEM, len(lab.nodes()))
                judge("an upgrade of both DaemonSets")
                kubectl("label", "node", "n1", f"{LABEL}=")
                expect_holders("n1 gains the label", callers, [1, 2])
                judge("a Node that gains the label")
                kubectl("label", "node", "n2", f"{LABEL}-")
                expect_holders("n2 loses it", callers, [1])
                judge("a Node that loses the label")
            kubectl("label", "node", "n1", f"{LABEL}-")
            expect_holders("n1 loses it too", callers, [])
            expect("without a holder, calls fail", lambda: callers[1].reaches(LLM), False)
        lab.cluster("helm", "uninstall", "gossamer", "-n", SYSTEM, "--wait")
        operating.expect_no_trace(ns, pods)
    finally:
        kubectl("label", "nodes", "--all", f"{LABEL}-")
        lab.attempt(lab.HERE / "cluster", "helm", "uninstall", "gossamer", "-n", SYSTEM, "--no-hooks")
        kubectl("delete", "namespace", SYSTEM, "--ignore-not-found")
        lab.install()
