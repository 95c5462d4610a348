#!/usr/bin/env python3
"""reference.py PROGRAM [--write] - generates docs/reference/ and the chart's own CRDs from the tables of
the source and from the program's help. Without --write, it fails if a file is stale."""

import collections
import difflib
import json
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
FOLDER = ROOT / "docs/reference"
PRODUCT = {
    path: path.read_text()
    for top in ("include", "mesh", "proxy")
    for path in sorted((ROOT / top).rglob("*"))
    if path.suffix in (".c", ".h", ".def")
}
HEADERS = "".join(
    line
    for path, text in PRODUCT.items()
    if path.suffix == ".h"
    for line in re.findall(r'^#define \w+ ".*\n', text, re.M)
)

# ---- reading C ----

STRING = r'"(?:\\.|[^"\\])*"'
TOKEN = re.compile(rf"{STRING}|'(?:\\.|[^'\\])'|/\*.*?\*/|\w+|\S", re.S)


def source(name):
    return PRODUCT[ROOT / name]


def arguments(text, at):
    """What follows the opening bracket before `at`: a list of tokens for each argument."""
    found, depth = [[]], 0
    for token in (match[0] for match in TOKEN.finditer(text, at)):
        depth += (token in "({[") - (token in ")}]")
        if depth < 0:
            return found
        if token == "," and depth == 0:
            found.append([])
        elif not token.startswith("/*"):
            found[-1].append(token)
    raise ValueError("a bracket is not closed")


def calls(text, start):
    """The arguments behind each match of the pattern, which ends with a bracket."""
    return [arguments(text, match.end()) for match in re.finditer(start, text, re.M)]


def literal(tokens, text=""):
    """The string that the tokens spell, or None. A name may be defined in `text`, or in a header."""
    parts = []
    for token in tokens:
        defined = (
            re.findall(rf"(?:#define {token}|\b{token}\[\] =)[\s\\]+((?:{STRING}[\s\\]*)+)", HEADERS + text)
            if token.isidentifier()
            else []
        )
        if not defined and token[0] != '"' and not token.startswith("PRI"):
            return None
        parts += re.findall(STRING, defined[-1]) if defined else ['"u"' if token[0] == "P" else token]
    return re.sub(r"\\(.)", r"\1", "".join(part[1:-1] for part in parts).replace("\\n", " "))


def number(expression):
    """The value of an expression of numbers, and of names that the headers define."""

    def value(name):
        for text in PRODUCT.values():
            if found := re.search(rf"^#define {name[0]} +(.*?)(?:/\*|$)", text, re.M):
                return str(number(found[1]))
        raise ValueError(f"{name[0]} is not defined")

    plain = re.sub(r"(?<=\d)u\b|\bUINT64_C", "", expression)
    return eval(re.sub(r"\b[A-Z]\w+", value, plain).replace("/", "//"))


# ---- writing Markdown ----


def table(headers, rows):
    lines = [" | ".join(str(cell).replace("|", "\\|").replace("<", "&lt;") for cell in row) for row in (headers, *rows)]
    return "".join(f"| {line} |\n" for line in (lines[0], " | ".join(["---"] * len(headers)), *lines[1:]))


def code(text):
    return "`" + text + "`"


# ---- commands and configuration ----


def help_of(name):
    return subprocess.run([sys.argv[1], *name.split(), "--help"], check=True, capture_output=True, text=True).stdout


def commands(group=""):
    text = help_of(group)
    if " COMMAND" not in text.partition("\n")[0]:
        return f"\n## gossamer {group}\n\n```\n{text}```\n" + (commands("budgets reset") if group == "budgets" else "")
    listed = text.partition("COMMAND --help")[0]
    names = re.findall(r"^  (\w[\w-]*) ", listed, re.M) + ([] if group else ["deregister", "undrain", "version"])
    return ("" if group else f"```\n{text}```\n") + "".join(commands(f"{group} {name}".strip()) for name in names)


def configuration():
    text = help_of("config")
    keys = re.findall(r"^([\w.\[\]]+): (.*)\n((?:    .*\n)+)", text, re.M)
    assert len(keys) == len(re.findall(r"^[a-z]\S*: ", text, re.M)) - 1, "a key has another form"  # but "usage"
    sections = collections.defaultdict(list)
    for key, kind, lines in keys:
        about, default, restarts, variable = re.fullmatch(
            r"    (.+)\n    default: ([^\n]+?)(; SIGHUP cannot change it)?\n(?:    environment: (\w+)\n)?", lines, re.S
        ).groups()
        is_list = "[]" in key or f"\n{key}[]" in text
        assert variable == (None if is_list else "GOSSAMER_" + key.upper().replace(".", "_")), (
            f"the variable of {key} has another name"
        )
        section = re.match(r"\w+", key)[0]
        sentences = [re.sub(r"^\w+(?=:)", r"`\g<0>`", line) for line in about.replace("*", "\\*").split("\n    ")]
        sections[
            code(section)
            if any(other.startswith((section + ".", section + "[")) for other, _, _ in keys)
            else "The node"
        ].append(
            (
                code(key),
                code(kind),
                default.replace("must be given", "**required**"),
                " ".join(f"{line[0].upper()}{line[1:]}." for line in sentences),
                "no" if restarts else "yes",
            )
        )
    return (
        "These are the keys of a node's configuration file, in YAML or JSON. A dot stands for a nested key, and `[]` for each item of a list.\n"
        "`gossamer config show` prints the values that a node would start with, and where each comes from.\n\n"
        "An environment variable overrides the file, and `--set KEY=VALUE` overrides both. For example, the variable for `gossip.bind` is `GOSSAMER_GOSSIP_BIND`.\n"
        "In both, a list needs no brackets: `GOSSAMER_GOSSIP_JOIN=10.0.0.1,10.0.0.2`.\n"
        "Lists of maps, such as `services`, and the keys in them have no variable.\n\n"
        '`systemctl reload gossamer` applies any change, except to `state_dir`. The signal SIGHUP applies only the keys that have "yes" in the last column.\n'
        + "".join(
            f"\n## {title}\n\n" + table(["key", "value", "default", "meaning", "SIGHUP"], rows)
            for title, rows in sections.items()
        )
    )


# ---- kinds and their fields ----

Field = collections.namedtuple(
    "Field", "name shape type most meaning values default"
)  # without a meaning: not supported
Kind = collections.namedtuple("Kind", "name api older names spec is_watched")
SCALARS = {
    "policy_text": ("text", "string"),
    "policy_int": ("integer", "integer"),
    "policy_count": ("integer", "integer"),
    "policy_number": ("number", "number"),
    "policy_bool": ("boolean", "boolean"),
    "policy_port": ("port", "integer"),
    "policy_time": ("duration", "string"),
}  # in the page, and in OpenAPI


def read_fields():
    """From fields.def: the fields of each message, and the descriptions of the messages that have one."""
    fields, about, bases = collections.defaultdict(dict), {}, {}
    for macro, row, comment in re.findall(
        r"^(MESSAGE|VARIANT|FIELD|LATER)\((.*)\)\n(?: +/\* ((?:.*\n +\* )*.*) \*/\n)?",
        source("mesh/model/records/fields.def"),
        re.M,
    ):
        message, *row = row.split(", ")
        comment = re.sub(r"\n +\*", "", comment)
        if macro in ("MESSAGE", "VARIANT"):
            about[message], bases[message] = comment, row and row[0]
            continue
        name, inherited = row[1], fields[bases.get(message) or None].get(row[1])
        if macro == "LATER":
            described = None, None, None
        elif parts := re.fullmatch(r"(.+?\.)(?: Values: (.+)\.)? (?:Default: (.+)|(Required.*))\.", comment):
            described = parts[1], parts[2], parts[3] or parts[4]
        elif inherited and inherited.meaning and not comment:
            described = inherited[4:]
        else:
            sys.exit(
                f'fields.def: {message}.{name} needs a comment with its meaning, and then "Default: ..." or "Required."'
            )
        fields[message][name] = Field(*row[1:4], row[-1], *described)
    assert sum(map(len, fields.values())) == len(
        re.findall(r"^(?:FIELD|LATER)\(", source("mesh/model/records/fields.def"), re.M)
    )
    return {message: list(rows.values()) for message, rows in fields.items()}, about


def read_kinds():
    text = source("include/gossamer/kinds.def")
    for row in calls(text, r"^KIND\("):
        older, names = ([literal(tokens) for tokens in part if tokens != ["NULL"]] for part in (row[4:6], row[6:9]))
        if not ABOUT[row[9][0]]:
            sys.exit(f"fields.def: the row of the message {row[9][0]} needs a comment that describes its kind")
        if row[0] != ["ROLLOUT_DECISION"]:  # only nodes write it
            yield Kind(literal(row[2]), literal(row[3]), older, names, row[9][0], [row[0]] in calls(text, r"^WATCH\("))


FIELDS, ABOUT = read_fields()
KINDS = list(read_kinds())

# For each kind: what it is for, the page that shows its use, and the spec of an example, which `gossamer analyze` must accept.
EXAMPLES = {
    "VirtualService": (
        "route requests by weight, path or header; timeouts and retries",
        "traffic/routing.md",
        """
  hosts: [web]
  http:
    - timeout: 10s
      route:
        - { destination: { host: web, subset: v1 }, weight: 90 }
        - { destination: { host: web, subset: v2 }, weight: 10 }""",
    ),
    "HTTPRoute": (
        "route requests with the Gateway API",
        "reference/compatibility.md",
        """
  parentRefs: [{ group: "", kind: Service, name: web }]
  rules:
    - matches: [{ path: { value: /api } }]
      backendRefs: [{ name: api, port: 80 }]
    - backendRefs: [{ name: web, port: 80 }]""",
    ),
    "GRPCRoute": (
        "route gRPC calls by service and method",
        "traffic/grpc-tcp.md",
        """
  parentRefs: [{ group: "", kind: Service, name: web }]
  rules:
    - matches: [{ method: { service: shop.v1.Cart } }]
      backendRefs: [{ name: cart, port: 80 }]""",
    ),
    "RateLimit": (
        "limit the rate of requests, or give agents a budget of model tokens or money",
        "traffic/rate-limits.md agents/budgets.md",
        """
  host: web
  limits:
    - { requests: 100, period: 1s, per: { caller: true } }""",
    ),
    "Pricing": (
        "set the prices of language models",
        "agents/cost.md",
        """
  models:
    - { names: ["my-model*"], input: 0.25, cachedInput: 0.025, output: 2 }""",
    ),
    "DestinationRule": (
        "name versions; load balancing, connection limits, circuit breaking and TLS",
        "traffic/routing.md",
        """
  host: web
  trafficPolicy:
    outlierDetection: { consecutive5xxErrors: 3, baseEjectionTime: 1m }
  subsets:
    - { name: v1, labels: { version: v1 } }
    - { name: v2, labels: { version: v2 } }""",
    ),
    "Rollout": (
        "release a version in steps, with automatic rollback",
        "traffic/rollouts.md",
        """
  host: web
  to: v2
  steps: [10, 50]
  stepTime: 5m""",
    ),
    "AuthorizationPolicy": (
        "decide who may call a service",
        "security/authorization.md",
        """
  targetRefs: [{ kind: Service, name: web }]
  rules:
    - from: [{ source: { principals: [cluster.local/ns/default/sa/agent] } }]
      to: [{ operation: { methods: [GET] } }]""",
    ),
    "PeerAuthentication": (
        "require mutual TLS",
        "security/authorization.md",
        """
  mtls: { mode: STRICT }""",
    ),
    "RequestAuthentication": (
        "verify the JWTs of end users",
        "security/jwt.md",
        """
  targetRefs: [{ kind: Service, name: web }]
  jwtRules:
    - { issuer: "https://login.example.com", audiences: [web], presence: REQUIRED }""",
    ),
    "Maintenance": (
        "drain a node, a service or an instance",
        "operate/maintenance.md",
        """
  node: a2
  drain: true
  reason: new disk""",
    ),
    "ServiceEntry": (
        "add a server outside the mesh",
        "agents/providers.md",
        """
  hosts: [api.example.com]
  resolution: DNS
  ports: [{ name: https, number: 443, protocol: TLS }]""",
    ),
    "WeightOverride": (
        "change the weights of a route without editing it",
        "install/kubernetes.md",
        """
  splits:
    - destinations:
        - { host: web.default, subset: stable, labels: { version: v1 }, ownWeight: 90, weight: 0 }
        - { host: web.default, subset: canary, labels: { version: v2 }, ownWeight: 10, weight: 100 }""",
    ),
    "Note": (
        "store a text on all nodes",
        "",
        """
  text: The database moves on Friday.""",
    ),
}


def anchor(heading):
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def value_text(field, headings):
    """Such as "list of text, at most 16"."""
    one = SCALARS[field.type][0] if field.type in SCALARS else f"[fields](#{anchor(headings[field.type])})"
    unit = " items" if field.shape != "ONE" else " bytes" if field.type == "policy_text" else ""
    most = number(field.most)
    return (
        {"ONE": "", "LIST": "list of ", "DICT": "map of "}[field.shape] + one + f", at most {most:,}{unit}" * bool(most)
    )


def field_tables(kind, message, path, headings):
    """A table for the message, and one for each message below it. headings: of the messages that the page has already."""
    below = []
    for field in FIELDS[message]:
        if field.meaning and field.type not in SCALARS and field.type not in headings:
            below.append((field.type, path + field.name + {"ONE": "", "LIST": "[]", "DICT": ".KEY"}[field.shape]))
            headings[field.type] = f"{kind} `{below[-1][1]}`"
    text = table(
        ["field", "value", "default", "meaning"],
        (
            (
                code(f.name),
                value_text(f, headings),
                re.sub("^Required", "**required**", f.default),
                f.meaning + f" Values: {f.values}." * bool(f.values),
            )
            for f in FIELDS[message]
            if f.meaning
        ),
    )
    if unsupported := [code(field.name) for field in FIELDS[message] if not field.meaning]:
        text += f"\nNot supported: {', '.join(unsupported)}.\n"
    return text + "".join(
        f"\n### {headings[inner]}\n\n" + field_tables(kind, inner, at + ".", headings) for inner, at in below
    )


def example_of(kind):
    text = f"apiVersion: {kind.api}\nkind: {kind.name}\nmetadata: {{ name: web }}\nspec:{EXAMPLES[kind.name][2]}\n"
    result = subprocess.run([sys.argv[1], "analyze", "-o", "json", "-"], input=text, capture_output=True, text=True)
    assert result.returncode == 0, f"the example of {kind.name} is not valid: {result.stdout}{result.stderr}"
    return text


def kinds():
    text = (
        "You write policy as manifests in YAML or JSON, and apply them with `gossamer apply -f FILE`, or on Kubernetes with `kubectl`.\n"
        "This page has each field that gossamer supports. A field that is misspelled or not supported is an error, so nothing is ignored silently.\n\n"
        + table(
            ["kind", "use it to", "from"],
            (
                (
                    f"[{kind.name}](#{anchor(kind.name)})",
                    EXAMPLES[kind.name][0],
                    "Istio" if "istio" in kind.api else "Gateway API" if "gateway" in kind.api else "gossamer",
                )
                for kind in KINDS
            ),
        )
        + "\nThe first table of each kind has the fields of its `spec`. If a value has fields of its own, it links to their table.\n"
        "In a heading, `[]` stands for each item of a list, and `KEY` for each key of a map. A duration is written as `500ms`, `10s` or `1h30m`.\n"
        "An *endpoint* is one instance of a service, or one server outside the mesh. The *root namespace* is `istio-system`, unless the configuration names another.\n"
        "On Kubernetes, `kubectl explain ratelimits.spec.limits` shows the same descriptions for RateLimit, Rollout and Pricing.\n"
        "\n## Metadata of all kinds\n\nThese are the fields of `metadata`. Those that a Kubernetes server adds, such as `uid`, are accepted and ignored.\n\n"
        + field_tables("", "policy_metadata", "", {})
    )
    headings = {}
    for kind in KINDS:
        pages = " and ".join(
            f"[{pathlib.Path(page).stem}]({os.path.relpath(FOLDER.parent / page, FOLDER)})"
            for page in EXAMPLES[kind.name][1].split()
        )
        text += (
            f"\n## {kind.name}\n\n{ABOUT[kind.spec]}\n\n```yaml\n{example_of(kind)}```\n\n"
            + f"How-to: {pages}. " * bool(pages)
            + f"Names in commands: {', '.join(map(code, kind.names))}."
            + f" Older API versions: {', '.join(map(code, kind.older))}." * bool(kind.older)
            + " On Kubernetes too, use `gossamer apply`, because this kind has no CRD." * (not kind.is_watched)
            + "\n\n"
            + field_tables(kind.name, kind.spec, "", headings)
        )
    return text


# ---- the CRDs of gossamer's own kinds ----

CHART = ROOT / "examples/kubernetes/chart"
GENERATED = "# ./run reference generates the rest of this file from mesh/model/records/fields.def.\n"


def schema_of(value):
    """The OpenAPI schema of a scalar or a message. The API server drops unknown fields and nulls unless a schema keeps them, and
    gossamer could then not report them. There are no enums, limits or defaults, because nodes of another version may have others."""
    if value in SCALARS:
        return {"type": SCALARS[value][1], "nullable": True}
    properties = {}
    for f in (f for f in FIELDS[value] if f.meaning):
        one = schema_of(f.type)
        default = f.default if f.default.startswith("Required") else f"Default: {f.default}"
        properties[f.name] = {
            "description": f.meaning + f" Values: {f.values}." * bool(f.values) + f" {default}.",
            **{
                "ONE": one,
                "LIST": {"type": "array", "nullable": True, "items": one},
                "DICT": {"type": "object", "nullable": True, "additionalProperties": one},
            }[f.shape],
        }
    return {"type": "object", "nullable": True, "x-kubernetes-preserve-unknown-fields": True, "properties": properties}


def as_yaml(mapping, indent):
    return "".join(
        f"{indent}{key}:\n" + as_yaml(value, indent + "  ")
        if isinstance(value, dict)
        else f"{indent}{key}: {value if key == 'type' else json.dumps(value)}\n"
        for key, value in mapping.items()
    )


def text_field(description, most):
    return {"description": description, "type": "string", "maxLength": most}


def status_of(kind):
    """The schema of what mesh/features/kubernetes/watch/status.c writes. Any Node may write it, so all sizes are limited."""
    generation = {"description": "The `metadata.generation` that this is about.", "type": "integer", "format": "int64"}
    condition = {
        "type": text_field("`Ready`, `Reconciling` or `Stalled`.", 32),
        "status": text_field("`True` or `False`.", 8),
        "reason": text_field("The phase.", 32),
        "message": text_field("Why the object is in that phase.", 1024),
        "observedGeneration": generation,
        "lastTransitionTime": text_field("When `status` last changed.", 40),
    }
    phases = "`Active`, `Inactive`, `Pending` or `Refused`."
    of_run = {}
    if kind.name == "RateLimit":
        phases = "`Active`, `Inactive`, `NoPrices`, `Pending` or `Refused`."
    if kind.name == "Rollout":
        phases = "`Pending`, `Running`, `Paused`, `Promoted`, `RolledBack`, `Ended`, `Refused` or `Idle`."
        of_run = {
            "run": text_field("The id of this run, for `gossamer.dev/promote` and `gossamer.dev/abort`.", 16),
            "weights": text_field("The percentage of each version, such as `v1=75 v2=25`.", 600),
            "canaryWeight": {"description": "The percentage of the new version.", "type": "integer"},
        }
    return {
        "description": f"What the nodes report about the {kind.name}. No node acts on it.",
        "type": "object",
        "default": {"observedGeneration": -1},  # otherwise Flux takes a new object for ready
        "properties": {
            "observedGeneration": generation,
            "phase": text_field(phases, 32),
            **of_run,
            "conditions": {
                "description": "Exactly one is true: `Ready`, `Reconciling` while the result is open, or `Stalled` after a failure.",
                "type": "array",
                "maxItems": 8,
                "items": {"type": "object", "properties": condition},
            },
        },
    }


def columns_of(kind):
    columns = {
        **({} if kind.name == "Pricing" else {"Host": ".spec.host"}),
        "Phase": ".status.phase",
        **({"Weights": ".status.weights", "Run": ".status.run"} if kind.name == "Rollout" else {}),
        "Age": ".metadata.creationTimestamp",
        "Reason": '.status.conditions[?(@.type=="Ready")].message',
    }
    return "".join(
        f"        - {{ name: {name}, type: {'date' if name == 'Age' else 'string'}, jsonPath: '{path}' }}\n"
        for name, path in columns.items()
    )


def crd_of(kind):
    schema = {
        "description": ABOUT[kind.spec],
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {
            "spec": {"description": f"The settings of the {kind.name}.", **schema_of(kind.spec)},
            "status": status_of(kind),
        },
    }
    return f"""apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {kind.names[0]}.gossamer.dev
  labels: {{ app.kubernetes.io/name: gossamer, gossamer.dev/own-kind: "true" }}
spec:
  group: gossamer.dev
  scope: Namespaced
  names: {{ kind: {kind.name}, plural: {kind.names[0]} }}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {{ status: {{}} }}
      additionalPrinterColumns:
{columns_of(kind)}      schema:
        openAPIV3Schema:
""" + as_yaml(schema, " " * 10)


def crds():
    """The chart must let the nodes watch each kind, and define gossamer's own kinds."""
    watched = [kind for kind in KINDS if kind.is_watched]
    for kind in watched:
        group = kind.api.partition("/")[0]
        if f"- {group}\n" not in (CHART / "templates/rbac.yaml").read_text():
            sys.exit(f"the chart's rbac.yaml does not let the nodes watch {group}, the group of {kind.name}")
    stand_ins, _ = (CHART / "crds.yaml").read_text().split(GENERATED)
    return stand_ins + GENERATED + "---\n".join(crd_of(kind) for kind in watched if kind.api == "gossamer.dev/v1")


# ---- metrics, routes, errors, findings and limits ----


# tests/net/test_reference.py compares the labels on the page with those of a running node.
LABEL_SETS = {
    "Service labels": (
        "A label that has no value is left out.",
        {
            "direction": "`outbound` on the caller's node, and `inbound` on the instance's node. A request counts once in each, so filter by this label. "
            "`target` counts each attempt at a target of `external`.",
            "service": "The service that was called.",
            "namespace": "The namespace of that service.",
            "port": "The port of that service.",
            "subset": "The subset that the route has chosen. For the direction `target`, the name of the target.",
            "version": "The label `version` of the instance.",
            "workload": "The workload of the instance, if its name differs from that of the service.",
            "provider": "The name of the target of `external`.",
            "remote_site": "The site of the instance, if that is not the site of this node.",
        },
    ),
    "Caller labels": (
        "Beyond 4,096 callers of a subset, `caller` is `other`.",
        {
            "caller": "The calling service, as `NAMESPACE/NAME`. A process that belongs to no service counts for its node.",
            "caller_version": "The label `version` of the calling instance, if it has one.",
        },
    ),
    "Istio labels": (
        "These have the names that Kiali and Flagger expect. Where the node has no value, it is `unknown`.",
        {
            "reporter": "`source` on the caller's node, and `destination` on the instance's node.",
            **{
                f"source_{name} destination_{name}": about
                for name, about in (
                    ("workload", "The calling workload, and the one that was called."),
                    ("workload_namespace", "Their namespaces."),
                    ("app", "The same as the workloads."),
                    ("canonical_service", "The same as the workloads."),
                    ("version", "Their labels `version`."),
                    ("canonical_revision", "The same as the versions, but `latest` if there is none."),
                    ("cluster", "A constant."),
                    ("principal", "Always `unknown`."),
                )
            },
            "destination_service": "The full host name of the service that was called.",
            "destination_service_name destination_service_namespace destination_port": "The name, the namespace and the port of that service.",
            "connection_security_policy": "`mutual_tls` or `none` on the instance's node, and `unknown` on the caller's node.",
            "request_protocol": "`http`, `grpc` or `tcp`.",
            "gossamer_subset gossamer_provider gossamer_remote_site": "Like `subset`, `provider` and `remote_site` above. They are left out if they have no value.",
        },
    ),
}
TRAFFIC, RETRY_CAUSE = "[Service labels] [Caller labels] ", "cause(connect,refused,reset,timeout,unhealthy,status)"
LABELS = {  # The first pattern that matches a whole name applies. The values of a label are in brackets, if they are few.
    "gossamer_requests_total": "[Service labels]",
    "gossamer_responses_total": TRAFFIC + "status_code",
    "gossamer_request_errors_total": TRAFFIC + "reason flag",
    "gossamer_service_retries_total": TRAFFIC + RETRY_CAUSE,
    "gossamer_(requests_(failed|cancelled|refused|challenged)|service_retries_denied|tcp_(connection|received|sent).*)_total": TRAFFIC,
    "gossamer_re(quest|sponse)_duration_seconds": TRAFFIC,
    "gossamer_response_score.*": TRAFFIC,
    "gossamer_llm_tokens_total": TRAFFIC + "model type(input,output,cached)",
    "gossamer_llm_relayed_tokens_total": TRAFFIC + "model type(relayed)",
    "gossamer_llm_uncounted_responses_total": TRAFFIC + "model type(unknown,partial)",
    "gossamer_llm_estimated_tokens_total": TRAFFIC + "model type(input,output)",
    "gossamer_llm_cost_total": TRAFFIC + "model type(counted,estimated)",
    "gossamer_llm_unpriced_tokens_total": TRAFFIC + "model type(unpriced)",
    "gossamer_llm_.*_seconds": TRAFFIC + "model",
    "gossamer_authz_total": "namespace service port policy rule client result(allowed,denied,audited,would_allow,would_deny,"
    "plaintext,plaintext_refused,token_accepted,token_refused)",
    "gossamer_budget_(used|allowed)": "namespace service policy limit caller unit(cost,tokens,requests)",
    "gossamer_build_info": "version commit",
    "gossamer_config_reloads_total": "result(applied,unchanged,rejected)",
    "gossamer_endpoint_ejections_total": "cause(5xx,gateway,local)",
    "gossamer_gossip_(bytes|packets)_total": "direction(sent,received) via(datagram,stream)",
    "gossamer_gossip_denied_total": "kind(policy,record,grant,nodes,expired)",
    "gossamer_gossip_dropped_total": "what(packet,datagram,stream,notice)",
    "gossamer_gossip_hints_total": "result(checked,dropped)",
    "gossamer_gossip_members": "state(unknown,alive,suspect,dead,left)",
    "gossamer_gossip_merges_total": "outcome(news,stale,conflict,refused,malformed,too_old)",
    "gossamer_gossip_records": "kind(present,deleted)",
    "gossamer_gossip_refused_packets_total": "reason(junk,key,forged,replayed,unknown,malformed,own,mesh,sender)",
    "gossamer_identity_expiry_timestamp_seconds": "certificate(svid,root)",
    "gossamer_issuer_fetched_timestamp_seconds": "url id",
    "gossamer_issuer_fetches_total": "url id result(ok,failed)",
    "gossamer_connections_truncated_total": "cause(memory,unread,descriptors)",
    "gossamer_loop_lag_seconds": "thread(worker,control,gossip)",
    "gossamer_requests_unrouted_total": "reason",
    "gossamer_retries_total": RETRY_CAUSE,
    "gossamer_rollout_changed_timestamp_seconds": "rollout namespace service version "
    "state(pending,running,paused,refused,ended,promoted,rolled-back)",
    "gossamer_service_endpoints_usable": "service namespace port",
    "gossamer_instance_(waiting_requests|active_requests|slots)": "service namespace port endpoint",
    "istio_requests_total": "[Istio labels] response_code response_flags grpc_response_status",
    "istio_tcp_.*": "[Istio labels] response_flags",
    "istio_.*": "[Istio labels]",
}


# The metrics that docs/install/upgrade.md promises: those that an operator needs for alerts,
# dashboards and scaling. Any other metric is internal, and so a new one is until it is added here.
STABLE_METRICS = re.compile(
    r"""process_.* | istio_.* | gossamer_(
    requests?_.* | responses?_.* | tcp_.* | retries_.* | service_.* | authz_total
    | llm_(cost|duration|time_to_first|token|estimated|relayed|uncounted|unpriced).*
    | budget_(allowed|used) | instance_.* | mcp_items_hidden_total | rollout_.*
    | build_info | ready | nodes | services | old_processes | config_reloads_total
    | endpoints(_drained|_ejected|_unreachable)? | endpoint_ejections_total | gossip_members
    | identity_.* | issuer_.* | policy_security_conflicts | state_save_failures_total
    | buffer_.* | client_.* | connections_.* | (mesh|pod)_connections_refused_total
    | loop_lag_seconds | contained_assertions_total | access_log_.* | spans_(dropped|rejected)_total
)""",
    re.X,
)


def labels_of(metric):
    labels = next((text for pattern, text in LABELS.items() if re.fullmatch(pattern, metric)), "")
    return ", ".join(
        f"[{group}](#{anchor(group)})" if group else code(name) + f" ({values.replace(',', ', ')})" * bool(values)
        for group, name, values in re.findall(r"\[(.*?)\]|(\w+)(?:\((.*?)\))?", labels)
    )


def metrics():
    found, named = {}, set()
    for path, text in PRODUCT.items():
        for match in re.finditer(
            r'^X\((?=counter|gauge)|^COUNT\(|\{(?= "(?:gossamer|process|istio)_)|\b(metrics_family|metrics_value|by_direction|put_instance_gauge)\(',
            text,
            re.M,
        ):
            row = arguments(text, match.end())
            if match[0] == "X(":
                row = [row[2], [f'"{row[0][0]}"'], row[3]]
            elif match[0] == "COUNT(":
                row = [row[4], ['"counter"'], row[5]]
            elif match[1] == "put_instance_gauge":
                row = [row[2], ['"gauge"'], row[3]]
            elif match[1]:
                row = row[1:] if match[1] != "by_direction" else [row[1], ['"counter"'], row[2]]
            name, kind, about = ([literal(tokens, text[: match.start()]) for tokens in row] + [None] * 2)[:3]
            if name and kind and about:
                found[name] = code(name), kind, labels_of(name), about
        named.update(re.findall(r'"((?:gossamer|process|istio)_[a-z0-9_]+)', text) if "metrics" in text else [])
    assert not named - found.keys(), f"these metrics are declared in an unknown way: {named - found.keys()}"
    scaled = [name for name in found if re.match(r"gossamer_.*_((milli|micro|nano|kilo|mega)[a-z]+|[mun]s)(_|$)", name)]
    assert not scaled, f"promtool accepts only seconds and bytes as units: {scaled}"
    stable = {name for name in found if STABLE_METRICS.fullmatch(name)}
    istio = {name for name in found if name.startswith("istio_")}
    monitoring = "".join(
        path.read_text() for path in [*(ROOT / "examples/monitoring").glob("*.*"), ROOT / "docs/operate/monitoring.md"]
    )
    unpromised = set(re.findall(r"gossamer_\w+", monitoring)) & found.keys() - stable
    assert not unpromised, f"our own alerts or dashboards use internal metrics: {unpromised}"
    sections = (
        (
            "`/metrics`",
            "These metrics [stay stable](../docs/install/upgrade.md#what-stays-stable), so you can build alerts and dashboards on them.",
            stable - istio,
        ),
        (
            "Internal metrics",
            "These are also in `/metrics`. They help to find the cause of a problem, but they describe how "
            "gossamer works inside.\nSo any version may rename or remove them.",
            found.keys() - stable,
        ),
        ("`/metrics/istio`", "These are stable too.", istio),
    )
    return (
        "Each node serves its own metrics on its admin port, by default at `http://127.0.0.1:4191/metrics`.\n"
        "[Monitoring](../docs/operate/monitoring.md) explains which of them to watch.\n\n"
        "If a label has few values, they are in brackets behind it. A histogram also has the label `le`. The values of `reason` and `flag` for requests\n"
        "are on the page of [errors](errors.md#why-a-request-ended). The metrics of a service appear with its first request, and rare ones with their first event.\n"
        + "".join(
            f"\n## {title}\n\n{about}\n\n"
            + table(["metric", "type", "labels", "meaning"], (found[n] for n in sorted(names)))
            for title, about, names in sections
        )
        + "".join(
            f"\n## {title}\n\n{about}\n\n"
            + table(
                ["label", "meaning"],
                ((", ".join(map(code, names.split())), meaning) for names, meaning in labels.items()),
            )
            for title, (about, labels) in LABEL_SETS.items()
        )
    )


PARAMETERS = {"/api/v1/objects/": "KIND/NAMESPACE/NAME", "/api/v1/rollouts/": "COMMAND", "/api/v1/traffic/": "VIEW"}


def json_text(value, indent="", key=""):
    """As json.dumps(), but what fits into one line stays there, and so do the neighbours of a plain value."""
    line = key + json.dumps(value, ensure_ascii=False)
    if len(indent + line) <= 110 or not isinstance(value, (dict, list)):
        return line
    lines = []
    for name, item in value.items() if isinstance(value, dict) else ((None, item) for item in value):
        text = json_text(item, indent + "  ", f'"{name}": ' if name is not None else "")
        if lines and "\n" not in lines[-1] + text and len(indent + lines[-1] + text) <= 106:
            lines[-1] += ", " + text
        else:
            lines.append(text)
    opening, closing = "{}" if isinstance(value, dict) else "[]"
    return f"{key}{opening}\n{indent}  " + f",\n{indent}  ".join(lines) + f"\n{indent}{closing}"


def exchange_text(example):
    """A request and its response, as tests/net/test_reference.py has recorded them."""
    if "note" in example:
        return example["note"] + "\n"
    body = "\n" + json_text(example["body"]) if "body" in example else ""
    response = json_text(example["json"]) if "json" in example else example["text"]
    return f"```\n> {example['request']}{body}\n\n< {example['status']}\n{response}\n```\n"


def routes():
    text, examples = source("mesh/node/api/routes.def"), json.loads((ROOT / "tests/net/responses.json").read_text())
    rows = re.findall(r'^X\("(\w+)", "(\S+)", \w+, (\w+)\) /\* (.*) \*/$', text, re.M)
    assert len(rows) == text.count("\nX("), "each row of routes.def needs a comment"
    if differing := examples.keys() ^ {f"{method} {path}" for method, path, _, _ in rows}:
        sys.exit(
            f"routes.def and tests/net/responses.json differ in {sorted(differing)}: see tests/net/test_reference.py"
        )
    page = (
        "The commands get their data from this API, and so can your programs:\n\n"
        "    curl --unix-socket /run/gossamer/admin.sock http://localhost/api/v1/services\n\n"
        "Query parameters are mostly named like the command's options. A route that changes policy takes `wait`, `if_version`, `force` and `dry_run`.\n"
        "If a route asks other nodes, `missing` in its response lists those that have not responded.\n"
        'A request that fails gets a status of 400 or more, and `{"errors": [{"code": ..., "message": ..., "hint": ...}]}` with [one of these codes](errors.md).\n\n'
        "The examples are from a mesh of two nodes. Of a list of objects, they show only the first one, and … marks a text that was cut.\n"
    )
    for access, title in (
        ("OPEN", "On the admin port and both sockets"),
        ("VIEW", "On the admin socket and the viewers' socket"),
        ("LOCAL", "On the admin socket"),
        ("WRITE", "On the admin socket of a full node"),
        ("FULL", "Only for full nodes; these may change in any version"),
        ("PEER", "For all nodes; these may change in any version"),
    ):
        page += f"\n## {title}\n" + "".join(
            f"\n### `{method} {path}{PARAMETERS[path] if path.endswith('/') else ''}`\n\n{about}\n\n"
            + exchange_text(examples[f"{method} {path}"])
            for method, path, who, about in rows
            if who == access
        )
    return page


API_CODES = {
    400: "the request is not valid",
    403: "not allowed on this port, or for this client",
    404: "no such route, object or node",
    405: "the route has another method",
    409: "a conflict, such as another version of the object",
    413: "the body is too large",
    421: "another node has this address now",
    500: "the node could not save or list something",
    503: "the node is stopping, not ready or busy",
    504: "the change takes effect later, here or on another node",
    507: "the disk is full, or the response would be too large",
}


def errors():
    everything = "".join(PRODUCT.values())
    codes = dict(re.findall(r'#define CODE_\w+[\s\\]+"(GS\d+)" +/\* (.*?) \*/', everything))
    codes.update({f"GS0{status}": f"API: {about}" for status, about in API_CODES.items()})
    used = set(re.findall(r'"(GS\d{4})"', everything))
    assert used == codes.keys(), f"these codes are not described, or not used: {used ^ codes.keys()}"
    reasons = [
        (code(row[1][0]), row[2][0] if row[2] != ["0"] else "none", code(literal(row[4])), literal(row[5]))
        for row in calls(source("include/gossamer/reasons.def"), r"^X\(")[1:]
    ]
    return (
        "## Why a request ended\n\nThe reason is a label of `gossamer_request_errors_total`, or of `gossamer_requests_unrouted_total` if the request has reached no service.\n"
        "The flag appears in `why` and the access log.\n"
        "[Find out why a request failed](../docs/operate/troubleshooting.md) says what to do.\n\n"
        + table(["reason", "status", "flag", "meaning"], reasons)
        + "\n## Codes of errors and warnings\n\nCommands print them with the place and a hint. A code never changes its meaning.\n\n"
        + table(["code", "meaning"], sorted(codes.items()))
    )


# Findings whose name or message is made elsewhere: (group, name in the call): [(name, level, message)]
COMPOSED = {
    ("capture", "parts[i].part"): [],  # findings() reads that table
    ("configuration", "name"): [("KEY", "error or warning", "a problem of that key, with its line")],
    ("data plane", '"service-failing"'): [("service-failing", "warning", "a service fails at all instances")],
    ("data plane", '"service-overloaded"'): [
        ("service-overloaded", "warning", "a service is overloaded: calls are late, or refused")
    ],
    ("data plane", '"services"'): [("services", "error", "requests to a service cannot reach a healthy instance")],
    ("data plane", "rows[i].name"): [],  # likewise
    ("machine", '"identity"'): [("identity", "error", "the files of the certificates cannot be used")],
    ("machine", '"state-owner"'): [("state-owner", "error", "state_dir is not safe to use")],
    ("machine", "key"): [("KEY", "error", "this user cannot write to the folder of that key, or its port is in use")],
    ("policy", 'tree_text_or(f,"code","?")'): [("CODE", "warning", "a problem of a policy object")],
    ("policy", "model_state_text(state)"): [
        ("pending", "warning", "not used yet, so the previous version applies: …"),
        ("rejected", "error", "this node cannot use them, but others may: …"),
    ],
    (None, 'tree_text_or(at,"name","?")'): [],  # the command passes on the findings of the node
}


def findings():
    def without_values(text):
        return re.sub(r"(%[\d.*]*[lz]*[sduxf] ?)+", lambda m: "…" + " " * m[0].endswith(" "), text).replace("%%", "%")

    traffic = source("mesh/node/api/check/check_traffic.c")
    found = [
        ("data plane", literal(row[0]), "warning", f"in the last minute, … {literal(row[3])}", literal(row[2], traffic))
        for row in calls(traffic, r"^ +ROW\(")
    ]
    found += [
        ("capture", literal(row[0]), "error", "capture: …", literal(row[1]))
        for row in calls(
            source("mesh/cli/features/capture_check.c").partition("} parts[] = {")[2].partition("};")[0], r"^ +\{"
        )
    ]
    for text in PRODUCT.values():
        for row in calls(text, r"(?<= )check_put\((?!struct)"):
            level = " or ".join(
                t.removeprefix("CHECK_").lower() for t in row[3] if t in ("CHECK_WARNING", "CHECK_ERROR")
            )
            group, name, hint, message = (literal(row[i], text) for i in (1, 2, 4, 5))
            if row[3] == ["CHECK_OK"]:
                continue
            if name and message and re.search("[a-z]", without_values(message)):
                found.append((group or "capture and pods", name, level, without_values(message), hint))
            else:
                found += [(group, *composed, None) for composed in COMPOSED[group, "".join(row[2])]]
    groups = {}
    for group, name, level, message, hint in found:
        groups.setdefault(group, set()).add((code(name), level, message, hint or "…"))
    return (
        "These are the problems that `gossamer check` reports. It exits with 1 only for an error. `name` is in its JSON.\n"
        "… stands for text that depends on the case. Problems of the configuration and the policy [have codes](errors.md).\n"
        + "".join(
            f"\n## {group}\n\n" + table(["name", "level", "message", "hint"], sorted(rows))
            for group, rows in sorted(groups.items())
        )
    )


SIZES = ((1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes"))
TIMES = ((3600000, "h"), (60000, "min"), (1000, "s"), (1, "ms"))
UNITS = {"US": " µs", "PERCENT": "%", "MB": " MiB", "DAYS": " days", "FACTOR": " times"}  # by a word of the name


def limit_text(name, value, about):
    """The value with its unit. A size or a time gets the largest unit that keeps it exact."""

    def scaled(value, units):
        return next(f"{value // size:,} {unit}" for size, unit in units if value % size == 0)

    words = name.split("_")
    if name.endswith("_PER_S"):
        return f"{value:,} per second"
    if unit := next((UNITS[word] for word in words if word in UNITS), None):
        return f"{value:,}{unit}"
    if words[-1] in ("MS", "S"):
        return scaled(value * (1000 if words[-1] == "S" else 1), TIMES)
    if "BYTES" in words or about.startswith("Bytes"):
        return scaled(value, SIZES)
    return f"{value:,}"


def limits():
    def prose(comment):
        text = re.sub(r"\n \*", "", comment)
        is_word = re.match(r"[a-z]+\b(?!\.\w)", text)  # not a key such as proxy.buffer_mb
        return (text[0].upper() + text[1:] if is_word else text).rstrip(".")

    headers = sorted(
        (ROOT / "include/gossamer/limits").glob("*.h"), key=lambda path: (path.name == "shared.h", path.name)
    )
    sections = collections.defaultdict(str)
    for header in headers:
        parts = re.split(r"^/\* ---- (.*) ---- \*/\n", header.read_text(), flags=re.M)
        for title, section in zip(parts[1::2], parts[2::2]):
            sections[title] += section
    page = (
        "These values are compiled into the program. Some are defaults that the [configuration](configuration.md) or a policy can change.\n"
        "The names are those in `include/gossamer/limits/`. A worker is one thread of the proxy (`proxy.workers`).\n"
        "[Supported manifests](../docs/reference/compatibility.md#limits) has a short list of the limits that you are most likely to reach.\n"
    )
    count = 0
    for title, section in sections.items():
        rows = []
        for above, name, value, beside in re.findall(
            r"^(?:/\* ((?:.|\n \* )*) \*/\n)?#define (\w+) (.*?)(?: +/\* (.*) \*/)?$", section, re.M
        ):
            about = ". ".join(prose(comment) for comment in (above, beside) if comment)
            assert about, f"the limit {name} needs a comment, and its #define must be one line"
            rows.append((code(name), limit_text(name, number(value), about), about + "."))
        count += len(rows)
        title = re.sub(r" \([^)]*/[^)]*\)", "", title)  # without the paths of source files
        page += f"\n## {prose(title)}\n\n" + table(["limit", "value", "meaning and reason"], rows)
    assert count == sum(header.read_text().count("\n#define ") for header in headers), (
        "a limit has another form, or is in no section"
    )
    return page


PAGES = {
    "commands.md": ("Commands", "each command, with its options", commands),
    "configuration.md": ("Configuration", "each key of a node's file, with its meaning and its default", configuration),
    "kinds.md": ("Kinds and fields", "each field of a manifest, with its meaning and its default", kinds),
    "metrics.md": ("Metrics", "each metric for Prometheus, with its labels", metrics),
    "api.md": ("HTTP API", "each route of a node, with a response", routes),
    "errors.md": ("Errors", "why a request ends, and the codes of errors and warnings", errors),
    "findings.md": ("Findings of `check`", "each problem that it reports", findings),
    "limits.md": ("Limits", "each built-in size, count and timeout, with its reason", limits),
}


def main():
    pages = {name: f"# {title}\n\n{write()}" for name, (title, _, write) in PAGES.items()}
    pages["README.md"] = (
        "# Reference\n\n`./run reference` generates the pages below from the source, so do not edit them.\n\n"
        + "".join(f"- [{title}]({name}): {about}\n" for name, (title, about, _) in PAGES.items())
    )
    # Lint reads the links in this file from its own folder.
    files = {
        FOLDER / name: text.replace("](../docs/reference/", "](").replace("](../docs/", "](../")
        for name, text in pages.items()
    }
    stale = []
    for path, text in {**files, CHART / "crds.yaml": crds()}.items():
        if "--write" in sys.argv:
            path.write_text(text)
        stale += difflib.unified_diff(
            path.read_text().splitlines(True), text.splitlines(True), path.name, path.name, n=0
        )
    if stale:
        sys.exit("".join(stale) + "these generated files are stale: run ./run reference")


main()
