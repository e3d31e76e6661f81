"""Servers that name each other as a cluster's nodes do, and that a test can kill, freeze or give to another cluster."""

import contextlib
import http.server
import socket
import threading
from dataclasses import dataclass

from .node import free_port

PROBE_PATH = "/_sys/ready"


@dataclass
class SeenRequest:
    method: str
    path: str
    headers: dict


class FakeNode:
    """It serves every request with `{"items": []}`, unless `rule` returns a status and headers for it."""

    def __init__(self, cluster, context=None):
        self.cluster = cluster
        self.version = "v1"
        #: The URLs that it names.
        self.listed = []
        self.rule = lambda request: None
        self.requests = []
        self.probes = []
        self._context = context
        self._port = free_port()
        self._thawed = threading.Event()
        self._thawed.set()
        self._sockets = []
        self._server = None
        self.url = f"{'http' if context is None else 'https'}://127.0.0.1:{self._port}"

    def start(self):
        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", self._port), _Handler)
        self._server.node = self
        self._server.handle_error = lambda *_: None
        if self._context is not None:
            self._server.socket = self._context.wrap_socket(self._server.socket, server_side=True)
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def kill(self):
        if self._server is None:
            return
        self._server.shutdown()
        self._server.server_close()
        self._server = None
        for connection in self._sockets:
            with contextlib.suppress(OSError):
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
        self._thawed.set()

    def freeze(self):
        self._thawed.clear()

    def respond_to(self, request):
        is_probe = request.path.endswith(PROBE_PATH)
        (self.probes if is_probe else self.requests).append(request)
        self._thawed.wait()
        if is_probe:
            return 200, {"pico-cluster": f"{self.cluster} {self.version}"}
        if request.headers.get("pico-cluster", self.cluster) != self.cluster:
            return 503, {"pico-subcode": "wrong_cluster"}
        status, headers = self.rule(request) or (200, {})
        if request.headers.get("pico-nodes", self.version) != self.version:
            headers = {"pico-nodes": " ".join([self.cluster, self.version, "0", *self.listed]), **headers}
        if "pico-cluster" in request.headers:
            headers = {"pico-cluster": self.cluster, **headers}
        return status, headers


class _Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def setup(self):
        super().setup()
        self.server.node._sockets.append(self.connection)

    def do_GET(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        request = SeenRequest(self.command, self.path, {name.lower(): value for name, value in self.headers.items()})
        status, headers = self.server.node.respond_to(request)
        body = b'{"items": []}' if status < 400 else b'{"error": "unavailable", "message": "not now"}'
        self.send_response(status)
        for name, value in {**headers, "content-length": len(body)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass
