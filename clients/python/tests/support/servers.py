"""Small servers that stand between the client and a node, with or without TLS."""

import contextlib
import select
import socket
import socketserver
import threading
import urllib.parse


class ForwardProxy(socketserver.StreamRequestHandler):
    """Tunnels CONNECT and relays plain requests, always to this machine."""

    def handle(self):
        method, target, version = self.rfile.readline().decode().split()
        head = b"".join(iter(self.rfile.readline, b"\r\n"))
        self.server.heads.append(f"{method} {target}\n{head.decode().lower()}")
        url = urllib.parse.urlsplit(f"//{target}" if method == "CONNECT" else target)
        with socket.create_connection(("127.0.0.1", url.port)) as upstream, contextlib.suppress(OSError):
            if method == "CONNECT":
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                upstream.sendall(f"{method} {url.path} {version}\r\n".encode() + head + b"\r\n")
            relay(self.connection, upstream)


def gateway_to(port):
    """Returns a handler that passes every byte to this port."""

    class Gateway(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as upstream:
                relay(self.request, upstream)

    return Gateway


def relay(one, other):
    peers = {one: other, other: one}
    while data := (source := select.select(peers, [], [])[0][0]).recv(65_536):
        peers[source].sendall(data)


class Server(socketserver.ThreadingTCPServer):
    """It uses TLS if it has a `context`, which a test may replace."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, handler, context):
        super().__init__(("127.0.0.1", 0), handler)
        self.context = context
        self.heads = []
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.url = f"{'http' if context is None else 'https'}://{self.address}"

    def finish_request(self, request, client_address):
        # A client that rejects the certificate ends the handshake.
        with contextlib.suppress(OSError):
            connection = request if self.context is None else self.context.wrap_socket(request, server_side=True)
            with connection:
                super().finish_request(connection, client_address)


@contextlib.contextmanager
def serving(handler, context=None):
    with Server(handler, context) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
