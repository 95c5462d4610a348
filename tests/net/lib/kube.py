"""A scripted Kubernetes API server with TLS, and manifests for it.

    api = ApiServer(mesh.folder)
    api.put(namespace("shop"), service("web"), pod("web-1", "n1", app.host))     also replaces
    node = mesh.node(kubernetes=api.config())
    api.fail("services", 429)       the next request for them gets this status

Its responses follow those of Kubernetes 1.34.
"""

import base64
import copy
import functools
import http.server
import ipaddress
import itertools
import json
import socket
import ssl
import threading
import urllib.parse
import uuid

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from .addresses import new_address
from .issuer import PEM, Issuer, name

OWN_NAMESPACE = "gossamer-system"


def plural_of(o):
    kind = o["kind"].lower()
    return kind[:-1] + "ies" if kind.endswith("y") else kind + "s"


def key_of(o):
    return plural_of(o), o["metadata"].get("namespace", ""), o["metadata"]["name"]


def status(code):
    return {"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "message": f'scripted "{code}"'}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *args):
        pass

    def reply(self, code, document):
        body = json.dumps(document).encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        if code == 429:
            self.send_header("Retry-After", "1")
        self.end_headers()
        self.wfile.write(body)

    def chunk(self, data):
        self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))

    def serve(self):
        api, url = self.server.api, urllib.parse.urlsplit(self.path)
        parts, self.query = url.path.split("/"), dict(urllib.parse.parse_qsl(url.query))
        is_status = parts[-1] == "status"
        parts = parts[:-1] if is_status else parts
        self.plural = parts[-2] if self.command in ("PUT", "PATCH") else parts[-1]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if parts[1] == "apis" and len(parts) <= 4:
            return self.reply(200, api.discover("/".join(parts[2:])))
        with api.changed:
            api.requests.append((self.command, self.plural, self.query))
            code = api.refusal(self.plural, parts[3], self.headers["Authorization"])
            if not code and self.command == "PATCH":
                assert self.headers["Content-Type"] == "application/json-patch+json"
                key = (self.plural, parts[-3] if is_status else "", parts[-1])
                return self.reply(*api.patch(key, json.loads(body)))
            if not code and self.command != "GET":
                code, document = api.write(self.command, self.plural, parts[4], json.loads(body))
                return self.reply(code, document)
        if code:
            return self.reply(code, {**status(code), "details": {"kind": self.plural, **api.details}})
        return self.watch(api) if "watch" in self.query else self.list(api)

    do_GET = do_PUT = do_POST = do_PATCH = serve

    def selects(self, o):
        path, _, value = self.query.get("fieldSelector", "").partition("=")
        section, _, field = path.partition(".")
        return plural_of(o) == self.plural and (not path or o[section].get(field) == value)

    def list(self, api):
        with api.changed:
            version, first = map(int, self.query.get("continue", f"{api.version}/0").split("/"))
            items = [o for _, o in sorted(api.objects.items()) if self.selects(o)]
            if version != api.version and any(self.selects(o) for _, o in api.history[version:]):
                return self.reply(410, status(410))
        is_empty = "labelSelector" in self.query and "continue" not in self.query  # the API may send such a page
        end = first + (0 if is_empty else min(api.page, int(self.query["limit"])))
        more = {"continue": f"{version}/{end}"} if end < len(items) else {}
        return self.reply(200, {"items": items[first:end], "metadata": {"resourceVersion": str(version), **more}})

    def watch(self, api):
        at, era = int(self.query["resourceVersion"]), api.era
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        if at < api.compacted:
            self.chunk(json.dumps({"type": "ERROR", "object": status(410)}).encode() + b"\n")
        while at >= api.compacted and api.server is self.server:
            with api.changed:
                api.changed.wait_for(lambda: api.era != era or (api.version > at and not api.silent))
                if api.era != era:
                    break
                events, at = api.history[at:], api.version
            events = [e for e in events if self.selects(e[1])]
            if api.bookmarks:
                events.append(("BOOKMARK", {"metadata": {"resourceVersion": str(at)}}))
            for kind, o in events:
                self.chunk(json.dumps({"type": kind, "object": o}).encode() + b"\n")
        if api.last_bytes:
            self.chunk(api.last_bytes)
        self.chunk(b"")


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def server_bind(self):  # without the reverse lookup of HTTPServer
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)

    def finish_request(self, request, client_address):
        try:
            with self.api.tls.wrap_socket(request.dup(), server_side=True) as s:
                Handler(s, client_address, self)
        except OSError:
            pass  # the node has closed the connection


class ApiServer:
    page = 500  # objects in a page, at most
    bookmarks = False  # after each change
    silent = False  # watches send nothing
    last_bytes = b""  # of a watch

    def __init__(self, folder, host=None):
        self.details = {}  # added to those of a refusal
        self.address, self.account = (host or new_address(), 6443), folder / "account"
        self.objects, self.history, self.requests = {}, [], []
        self.failures = {}  # plural: the statuses of its next requests
        self.forbidden = set()  # plurals
        self.versions = {}  # plural: the only versions that are served
        self.compacted = self.era = 0
        self.changed = threading.Condition()
        self.put(namespace("default"))
        self.account.mkdir(parents=True)
        (self.account / "namespace").write_text(OWN_NAMESPACE)
        self.rotate_token()
        self.tls = self._certify(Issuer())
        self.start()

    def _certify(self, issuer):
        key, pem = ec.generate_private_key(ec.SECP256R1()), self.account.parent / "api.pem"
        names = x509.SubjectAlternativeName(
            [x509.IPAddress(ipaddress.ip_address(self.address[0])), x509.DNSName("api.example")]
        )
        pem.write_bytes(
            issuer.sign(name("api"), key, 86400, names).public_bytes(PEM)
            + key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        )
        (self.account / "ca.crt").write_bytes(issuer.root.public_bytes(PEM))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pem)
        context.set_ecdh_curve(
            "prime256v1"
        )  # A node makes dozens of handshakes at its start, and a machine may default to the slow P-384.
        return context

    def config(self, **more):
        """The section `kubernetes` of a node."""
        return {"enabled": True, "api": "https://%s:%d" % self.address, "account_dir": str(self.account), **more}

    def start(self):
        self.server = Server(self.address, Handler)
        self.server.api = self
        threading.Thread(target=self.server.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.socket.close()
        self.server = None
        self.end_watches()

    # ---- objects ----
    @property
    def version(self):
        return len(self.history)

    def put(self, *objects):
        with self.changed:
            for o in map(copy.deepcopy, objects):
                former = self.objects.get(key_of(o), {})
                before = former.get("metadata", {})
                keeps_spec = o.get("apiVersion") == "gossamer.dev/v1" and o["spec"] == former.get("spec")
                o["metadata"].update(
                    uid=o["metadata"].get("uid") or before.get("uid") or str(uuid.uuid4()),
                    generation=before.get("generation", 0) + (not keeps_spec),
                    creationTimestamp=o["metadata"].get("creationTimestamp", "2020-01-01T00:00:00Z"),
                    resourceVersion=str(self.version + 1),
                    managedFields=[{"manager": "kubectl", "fieldsV1": {"f:spec": {}}}],
                )
                self.objects[key_of(o)] = o
                self.history.append(("MODIFIED" if before else "ADDED", o))
            self.changed.notify_all()

    def delete(self, *objects):
        with self.changed:
            for o in objects:
                o = copy.deepcopy(self.objects.pop(key_of(o)))
                o["metadata"]["resourceVersion"] = str(self.version + 1)
                self.history.append(("DELETED", o))
            self.changed.notify_all()

    def all(self, plural):
        with self.changed:
            return [o for key, o in self.objects.items() if key[0] == plural]

    def discover(self, api):
        """The kinds of all objects that have an apiVersion. api: GROUP/VERSION, or "" for the list of groups."""
        with self.changed:
            kinds = {
                (o["apiVersion"], o["kind"], key[0])
                for key, o in self.objects.items()
                if "/" in o.get("apiVersion", "")
            }
        apis = sorted({tuple(kind[0].split("/")) for kind in kinds})
        if api:
            return {
                "resources": [
                    {"name": plural + sub, "kind": kind}
                    for at, kind, plural in kinds
                    if at == api
                    for sub in ("", "/status")
                ]
            }
        return {
            "groups": [
                {"name": group, "versions": [{"version": v} for g, v in apis if g == group]} for group in dict(apis)
            ]
        }

    def write(self, method, plural, ns, o):
        o["kind"], o["metadata"]["namespace"] = plural[:-1].title(), ns
        before = self.objects.get(key_of(o))
        if before and (method == "POST" or before["metadata"]["resourceVersion"] != o["metadata"]["resourceVersion"]):
            return 409, status(409)
        for field, text in o.pop("stringData", {}).items():
            o.setdefault("data", {})[field] = base64.b64encode(text.encode()).decode()
        self.put(o)
        return 201 if method == "POST" else 200, o

    def patch(self, key, operations):
        if key not in self.objects:
            return 404, status(404)
        o = copy.deepcopy(self.objects[key])
        for op in operations:
            *path, last = [int(part) if part.isdigit() else part for part in op["path"].split("/")[1:]]
            parent = functools.reduce(lambda at, part: at[part], path, o)
            if op["op"] == "remove":
                del parent[last]
            elif op["op"] != "test":
                parent[last] = op["value"]
            elif parent[last] != op["value"]:
                return 422, status(422)
        self.put(o)
        return 200, o

    # ---- trouble ----
    def refusal(self, plural, version, authorization):
        if authorization != "Bearer " + self.token:
            return 401
        if self.failures.get(plural):
            return self.failures[plural].pop(0)
        if plural in self.forbidden:
            return 403
        return 404 if version not in self.versions.get(plural, [version]) else None

    def fail(self, plural, *codes):
        self.failures[plural] = list(codes)

    def rotate_token(self):
        self.token = uuid.uuid4().hex
        (self.account / "token").write_text(self.token)

    def end_watches(self, compact=False):
        """compact: the server forgets all earlier versions, so the next watch gets 410."""
        with self.changed:
            self.era += 1
            self.silent = False
            self.compacted = self.version if compact else self.compacted
            self.changed.notify_all()

    def queries(self, plural):
        return [query for method, what, query in list(self.requests) if (method, what) == ("GET", plural)]


# ---- manifests ----

_cluster_ips = itertools.count(10)


def core(kind, name, ns=None, labels=None, **sections):
    metadata = {"name": name, **({"namespace": ns} if ns else {}), **({"labels": labels} if labels else {})}
    return {"kind": kind, "metadata": metadata, **sections}


def namespace(name, meshed=False, labels=None):
    return core("Namespace", name, labels={"gossamer.dev/mesh": "enabled"} if meshed else labels)


def kube_node(name, address="192.0.2.1", subnet="10.244.0.0/24"):
    return core("Node", name, spec={"podCIDRs": [subnet]}, status={"addresses": [{"address": address}]})


def kube_service(name, ns="default", port=80, target=5180, port_name="http", **spec):
    """It selects the label app: NAME."""
    ip = str(ipaddress.ip_address("10.96.0.0") + next(_cluster_ips))
    return core(
        "Service",
        name,
        ns,
        spec={
            "selector": {"app": name},
            "clusterIPs": [ip],
            "ipFamilies": ["IPv4"],
            "ports": [{"name": port_name, "port": port, "targetPort": target, "protocol": "TCP"}],
            **spec,
        },
    )


def endpoint_slice(service, *endpoints, ns="default", port=5180, port_name="http"):
    """endpoints: (address, node)"""
    rows = [
        {"addresses": [address], "nodeName": node, "conditions": {"ready": True}, "targetRef": {"kind": "Pod"}}
        for address, node in endpoints
    ]
    return core(
        "EndpointSlice",
        service + "-abcde",
        ns,
        {"kubernetes.io/service-name": service},
        addressType="IPv4",
        endpoints=rows,
        ports=[{"name": port_name, "port": port, "protocol": "TCP"}],
    )


def pod(name, node, ip, labels, ns="default", ready=True, **spec):
    return core(
        "Pod",
        name,
        ns,
        labels,
        spec={"nodeName": node, "serviceAccountName": "default", "containers": [{"name": "app"}], **spec},
        status={
            "phase": "Running",
            "podIPs": [{"ip": ip}] if ip else [],
            "conditions": [{"type": "Ready", "status": str(ready)}],
        },
    )


def key_secret():
    return core("Secret", "gossamer-key", OWN_NAMESPACE, {"owner": "helm"})
