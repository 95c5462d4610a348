"""The servers of parity.py. Each run of a scenario gets its own, unless the kind is shared."""

import contextlib
import glob
import http.server
import itertools
import os
import shutil
import socket
import subprocess
import tempfile
import threading

import counterparts
from lib.wait import wait_for

PATIENCE_S = 60
PORTS = itertools.count(20000)
QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
GRPCIO = counterparts.python(), counterparts.HERE / "parity_grpc.py"
GO = {role: counterparts.go("interop", f"google.golang.org/grpc/interop/{role}") for role in ("client", "server")}
USR = counterparts.debian("redis-server", "mariadb-server", "nghttp2-server") / "usr"
os.environ["PATH"] += ":".join(["", f"{USR}/bin", f"{USR}/sbin", "/usr/sbin", *glob.glob("/usr/lib/postgresql/*/bin")])
os.environ["LD_LIBRARY_PATH"] = ":".join(map(str, USR.glob("lib/*-linux-*")))
if not shutil.which("initdb"):
    raise counterparts.Missing("postgresql is not installed")


class Server:
    protocol, is_shared = "tcp", False

    def __init__(self, stack):
        self.stack = stack.enter_context(contextlib.ExitStack())
        self.address = self.host, self.port = "127.0.0.2", next(PORTS)
        self.folder = self.stack.enter_context(tempfile.TemporaryDirectory(prefix="parity-"))
        self.start()

    def spawn(self, *command, stop=subprocess.Popen.kill, **kw):
        p = subprocess.Popen(list(map(str, command)), cwd=self.folder, **{**QUIET, **kw})
        self.stack.callback(lambda: (stop(p), p.wait()))
        return p

    def serve(self, *command, **kw):
        self.process = self.spawn(*command, **kw)
        wait_for(command[0], self.accepts)

    def accepts(self):
        with socket.socket() as s:
            return s.connect_ex(self.address) == 0

    def kill(self):
        self.process.kill()
        self.process.wait()

    def vanish(self):
        subprocess.run(
            [
                "nft",
                f"table ip t{self.port} {{ chain c {{ type filter hook input priority 0; "
                f"tcp dport {self.port} drop; }}; }}",
            ],
            check=True,
        )


class Socket(Server):
    """The scenario acts as the server."""

    def start(self):
        self.listener = self.stack.enter_context(socket.create_server(self.address))
        self.listener.settimeout(PATIENCE_S)

    def connect(self, to):
        return self.stack.enter_context(socket.create_connection(to, PATIENCE_S))

    def accept(self):
        s = self.stack.enter_context(self.listener.accept()[0])
        s.settimeout(PATIENCE_S)
        return s


class HttpSocket(Socket):
    protocol = "http"


class GrpcSocket(Socket):
    protocol = "grpc"


class Http(Server):
    """Responds with the request."""

    protocol, is_shared = "http", True

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            head = "\n".join([self.requestline, *map(": ".join, self.headers.raw_items())])
            body = head.encode("latin-1") + self.rfile.read(int(self.headers.get("content-length", 0)))
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

        do_POST = do_GET

    def start(self):
        server = http.server.ThreadingHTTPServer(self.address, self.Handler)
        server.socket.listen(128)
        threading.Thread(target=server.serve_forever, daemon=True).start()


class Nghttpd(Server):
    protocol, is_shared = "http2", True

    def start(self):
        open(f"{self.folder}/index.html", "w").close()
        self.serve("nghttpd", "--no-tls", "-a", *self.address)


class Grpcio(Server):
    protocol = "grpc"

    def start(self):
        self.serve(*GRPCIO, "serve", "%s:%d" % self.address)


class SharedGrpcio(Grpcio):
    is_shared = True


class GrpcGo(Server):
    protocol, is_shared = "grpc", True

    def start(self):
        self.serve(GO["server"], f"--port={self.port}")


class Redis(Server):
    def start(self):
        self.serve("redis-server", "--bind", self.host, "--port", self.port, "--protected-mode", "no", "--save", "")


class Postgres(Server):
    is_shared = True

    def start(self):
        shutil.chown(self.folder, "nobody")
        self.spawn("initdb", "-D", ".", "-U", "postgres", "-A", "trust", "--no-sync", user="nobody").wait()
        self.serve(
            "postgres",
            "-D",
            ".",
            "-h",
            self.host,
            "-p",
            self.port,
            "-k",
            "",
            "-F",
            user="nobody",
            stop=subprocess.Popen.terminate,
        )
        wait_for("PostgreSQL", lambda: self.spawn("pg_isready", "-h", self.host, "-p", self.port).wait() == 0)


class Mariadb(Server):
    protocol, is_shared = "auto", True

    def start(self):
        self.serve(
            "mariadbd",
            "--no-defaults",
            "--user=root",
            f"--basedir={USR}",
            f"--datadir={self.folder}",
            f"--port={self.port}",
            "--socket=socket",
            "--skip-grant-tables",
            "--skip-name-resolve",
            "--skip-innodb",
            "--default-storage-engine=memory",
        )
