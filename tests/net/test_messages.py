"""A newcomer's mistakes and first failures: each message fits the situation, and leads to the next step."""

import json

import pytest

from lib.addresses import new_address
from lib.gossamer import cli, manifest, service
from lib.wait import wait_for


@pytest.fixture(scope="module")
def node(shared):
    """It has the service tools, and the provider llm, whose targets have names instead of IP addresses."""
    return shared.node(
        [service("tools", v1=shared.app("v1"))],
        external=[{"name": "llm", "targets": ["http://localhost:1", "http://localhost:2"]}],
    )


def test_without_capture_the_proxy_port_is_named(mesh):
    n = mesh.node()
    setting = "http_proxy=http://%s:%d" % n.outbound
    assert setting in n.cli("check", "--all", "--timeout", "60s")[0] and setting in n.cli("capture", "show")[0]


def test_a_denial_mentions_the_path_only_if_its_readings_matter(shared, node):
    def denial(rule, target):
        shared.apply(node, manifest("AuthorizationPolicy", "p", {"rules": [rule]}))
        response = node.ask(target=target)
        assert response.status == 403
        return response.body.decode()

    by_method, by_path = ({"to": [{"operation": operation}]} for operation in ({"methods": ["PUT"]}, {"paths": ["/a"]}))
    assert "path" not in denial(by_method, "/x/../a")
    assert "path" not in denial(by_path, "/.well-known/agent-card.json")
    assert "the path is ambiguous" in denial(by_path, "/x/../a")
    node.cli("delete", "ap", "p")


def test_endpoints_shows_why_an_instance_of_another_node_was_never_healthy(shared, node):
    def reasons():
        return [row.get("why", "") for row in node.json("endpoints")["endpoints"] if row["service"] == "new"]

    other = shared.node()
    other.cli("register", "new", f"{new_address()}:1", "--no-wait")
    wait_for("the reason", lambda: "connection refused" in "".join(reasons()))
    assert "pending: connect: connection refused" in node.cli("endpoints", "new")[0]
    assert "(gossamer endpoints shows why)" in node.cli("explain", "GET", "http://new/")[0]
    other.cli("node", "leave")
    other.wait()
    shared.wait_members(**{other.name: "left"})


def test_linkerds_annotations_are_not_ignored_silently(tmp_path):
    annotations = {"retry.linkerd.io/http": "5xx", "timeout.linkerd.io/request": "5s", "example.com/owner": "me"}
    (tmp_path / "route.yaml").write_text(
        json.dumps(
            {
                "apiVersion": "gateway.networking.k8s.io/v1",
                "kind": "HTTPRoute",
                "metadata": {"name": "books", "annotations": annotations},
                "spec": {
                    "parentRefs": [{"group": "", "kind": "Service", "name": "books"}],
                    "rules": [{"backendRefs": [{"name": "books", "port": 80}]}],
                },
            }
        )
    )
    text = "".join(cli("analyze", str(tmp_path / "route.yaml")))
    assert (
        "metadata.annotations.retry.linkerd.io/http" in text
        and "set timeouts in the route's rules" in text
        and " 2 warnings" in text
    )


def test_a_request_for_the_proxy_port_itself(node):
    assert b"name a service in the Host header" in node.ask(host="%s:%d" % node.outbound).body


def test_a_url_is_no_address(node, tmp_path):
    assert (
        "external: [{ name: gpt, targets: [URL] }]"
        in node.cli("register", "gpt", "https://api.example.com/v1", code=2)[1]
    )
    (tmp_path / "node.yaml").write_text("services: [{ name: web, instances: [{ address: 'http://127.0.0.1:8080' }] }]")
    assert "this is a URL" in cli("config", "show", "-c", str(tmp_path / "node.yaml"), code=1)[1]


@pytest.mark.parametrize(
    "kind, spec, advice",
    [
        ("RateLimit", {"host": "web", "limits": [{"name": "a", "requests": "100/m"}]}, "period: 1m"),
        ("RateLimit", {"host": "web", "limits": [{"name": "a", "tokens": "2M"}]}, "2000000 for 2M"),
        ("RateLimit", {"host": "web", "limits": [{"name": "a", "requests": 0.5}]}, "is a number with a fraction"),
        ("RateLimit", {"host": ["web", "api"]}, "write one value"),
        ("HTTPRoute", {"rules": [{"timeouts": {"request": 10}}]}, "10s or 10ms"),
        ("HTTPRoute", {"rules": [{"filters": [{"type": "CORS", "cors": {"maxAge": "1h"}}]}]}, "number of seconds"),
        ("VirtualService", {"http": [{"fault": {"abort": {"grpcStatus": 14}}}]}, "such as UNAVAILABLE"),
    ],
)
def test_a_hint_leads_to_the_value_that_was_meant(tmp_path, kind, spec, advice):
    group = {"apiVersion": "gateway.networking.k8s.io/v1"} if kind == "HTTPRoute" else {}
    (tmp_path / "a.json").write_text(json.dumps(manifest(kind, "a", spec) | group))
    assert advice in "".join(cli("analyze", str(tmp_path / "a.json"), code=1))


def test_a_list_in_a_flag_may_have_brackets():
    def shown(text):
        return cli("config", "show", "--set", f"gossip.join={text}")[0]

    assert '["a.example", "10.0.0.1:4190"]' in shown("[a.example, 10.0.0.1:4190]")
    assert '["[::1]", "[::2]"]' in shown("[::1],[::2]") and '["[::1]"]' in shown("[[::1]]")


def test_deregister_of_an_unknown_service(node):
    assert "gossamer services" in node.cli("deregister", "tols", "127.0.0.1:1")[1]


def test_an_error_has_no_empty_hint(node):
    assert node.api("GET", "history?by=colour", status=400)["errors"][0].get("hint") != ""


def test_the_api_names_what_a_request_lacks(mesh):
    n = mesh.node(args=["--allow-faults"])
    assert n.api("GET", "traffic/top", status=400)["errors"][0]["hint"] == "ask for stat, edges or history"
    assert n.api("POST", "debug/block", status=400)["errors"][0]["message"] == "no node is named"


def test_a_key_has_one_default():
    keys = cli("config", "--help")[0]
    assert "\n    default: standard error;" in keys and "; default: " not in keys


def test_a_command_of_another_tool():
    assert "gossamer events" in cli("logs", code=2)[1]


def test_an_event_names_the_target_of_a_provider(node):
    wait_for("the ejection", lambda: node.ask(host="llm") and node.logged("endpoint.ejected"))
    wait_for("the event", lambda: "localhost:1 of default/llm was ejected" in node.cli("events")[0])
