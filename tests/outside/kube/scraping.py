"""A real Prometheus discovers the nodes through the API server, and scrapes them during an update."""

import concurrent.futures
import json
import re
import time

import counterparts
import yaml
from kube import changes, lab
from kube.lab import SYSTEM, expect, kubectl, report

SCRAPE_S = 0.5
CALLS = 'gossamer_requests_total{direction="outbound",service="web",namespace="prometheus",job="%s"}'


def annotated_pods():
    """The usual job for pods with annotations. It must find nothing, because it would label each pod."""
    scrape = "__meta_kubernetes_pod_annotation_prometheus_io_scrape"
    return {
        "job_name": "pods",
        "kubernetes_sd_configs": [{"role": "pod"}],
        "relabel_configs": [{"source_labels": [scrape], "regex": "true", "action": "keep"}],
    }


def from_the_manual():
    section = (lab.ROOT / "docs/operate/monitoring.md").read_text().split("### On Kubernetes")[1]
    return yaml.safe_load(re.search(r"```yaml\n(.*?)```", section, re.DOTALL)[1])[0]


def from_the_service_monitor():
    """The Prometheus Operator adds the labels of the pod, and then applies the ServiceMonitor's rules."""
    options = ["-n", SYSTEM, "--set", "metrics.serviceMonitor=true", "--show-only", "templates/service.yaml"]
    _, monitor = yaml.safe_load_all(lab.cluster("helm", "template", "gossamer", lab.EXAMPLE / "chart", *options))
    (endpoint,) = monitor["spec"]["endpoints"]
    names = {"sourceLabels": "source_labels", "targetLabel": "target_label"}
    return {
        "job_name": "operator",
        "honor_labels": endpoint["honorLabels"],
        "kubernetes_sd_configs": [{"role": "endpoints"}],
        "relabel_configs": [
            {"source_labels": ["__meta_kubernetes_endpoint_port_name"], "regex": endpoint["port"], "action": "keep"},
            {"source_labels": ["__meta_kubernetes_pod_name"], "target_label": "pod"},
            *({names.get(k, k): v for k, v in rule.items()} for rule in endpoint.get("relabelings", [])),
        ],
    }


def query(expression):
    output = lab.on_node(0, f"curl -s localhost:9090/api/v1/query --data-urlencode 'query={expression}'")
    is_starting = output.strip() in ("", "Service Unavailable")
    return [] if is_starting else json.loads(output)["data"]["result"]


def number(expression):
    return sum(float(row["value"][1]) for row in query(expression))


def scraped_since(moment):
    """How many targets have had a successful scrape that began after that moment."""
    return number(f"count(up == 1 and timestamp(up) > {moment:.3f})")


def increase(job):
    """Like increase(), but exact: it counts from 0, and extrapolates nothing."""
    total = 0
    for series in query(CALLS % job + "[1h]"):
        values = [0, *(int(value) for _, value in series["values"])]
        total += sum(now - before if now >= before else now for before, now in zip(values, values[1:]))
    return total


def prometheus():
    """Prometheus counts each call once, also while the old and the new pod of an update share a Node"""
    program = counterparts.conda("prometheus=2.34") / "bin/prometheus"  # Debian's build cannot discover pods
    folder = lab.HOME / f"prometheus-{time.time_ns()}"
    jobs = [from_the_manual(), from_the_service_monitor(), annotated_pods()]
    for job in jobs:
        job["kubernetes_sd_configs"][0]["kubeconfig_file"] = str(lab.HOME / "kubeconfig")
    folder.mkdir()
    (folder / "config").write_text(
        json.dumps({"global": {"scrape_interval": f"{SCRAPE_S * 1000:.0f}ms"}, "scrape_configs": jobs})
    )
    _, _, callers = changes.web_and_clients("prometheus")
    with lab.beside(program, f"--config.file={folder}/config", f"--storage.tsdb.path={folder}/data"):
        expect("two jobs find each Node", lambda: number("sum(up)"), 2 * len(lab.nodes()), 60)
        earlier = {job: increase(job) for job in ("gossamer", "operator")}  # with --keep, of the last run
        old = {p.uid for p in lab.daemons().values()}
        # The stream keeps an old pod for some time.
        with lab.Load(callers[0], changes.WEB, "GET") as load, concurrent.futures.ThreadPoolExecutor() as pool:
            stream = pool.submit(callers[0].count, f"{changes.WEB}stream?seconds=60")
            kubectl("-n", SYSTEM, "rollout", "restart", "ds/gossamer")
            lab.wait("the new pods", lambda: len({p.uid for p in lab.daemons().values()} - old) == len(old))
            assert not stream.done(), "the update has taken longer than the stream"
            stream.result()
            lab.ready(SYSTEM, len(lab.nodes()))
            sent = load.count().total()
        ended = time.time()
        expect("both jobs scrape each Node after the last call", lambda: scraped_since(ended), 2 * len(lab.nodes()))
        expect("no pod is a target of its own", lambda: query('count_over_time(up{job="pods"}[1h])'), [], 0)
        for job in earlier:
            most, counted = number(f'max_over_time(count(up{{job="{job}"}})[10m:1s])'), increase(job) - earlier[job]
            report(f"the job {job} has one target for each Node", most == len(lab.nodes()), f"at most {most:.0f}")
            # The old process's last half second is not scraped.
            report("its sum is what the client has sent", abs(counted - sent) <= 0.03 * sent, f"{counted} of {sent}")
