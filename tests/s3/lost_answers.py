"""Checks of a proxy before servers that take a write and never answer it, like a node that dies or hangs."""

import ssl
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from checks import MIB, expect
from nodes import NODES
from processes import HANG_SECONDS, until
from recipes import proxy


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        # Probes end with a reset.
        with suppress(OSError):
            super().handle()

    def do_GET(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    def do_PUT(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.events.append(self.command)
        self.close_connection = True
        if self.path == "/bucket/hung":
            with suppress(OSError):
                self.rfile.read(1)
            self.server.events.append("closed")

    do_POST = do_DELETE = do_PUT


@contextmanager
def mute_server(certificate, events):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate)
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        server.events = events
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def connection(cluster, address, reads):
    tls = ssl.create_default_context(cafile=cluster.authority)
    with closing(HTTPSConnection(str(address), timeout=HANG_SECONDS, context=tls)) as client:
        for _ in range(reads):
            client.request("GET", "/bucket/key")
            with client.getresponse() as answer:
                expect("status of a read", answer.status, 200)
        yield client


def check_lost_answers(name, cluster):
    events = []
    with ExitStack() as stack:
        nodes = {node: stack.enter_context(mute_server(cluster.certificate(node), events)) for node in NODES}
        address = stack.enter_context(proxy(name, cluster, nodes))
        # Reads fill the pool. Proxies are more willing to repeat a request that has failed on a used connection.
        for reads in 0, len(NODES):
            for method, size in ("PUT", 0), ("PUT", 5), ("PUT", MIB), ("DELETE", 0), ("POST", 5):
                # HAProxy passes the end of a used connection on, without an answer.
                with connection(cluster, address, reads) as client, suppress(ConnectionError):
                    client.request(method, "/bucket/key", bytes(size))
                    expect("status of a write without an answer", client.getresponse().status, 502)
                expect(f"arrivals of a {method} of {size} bytes", events, [method])
                events.clear()
        with connection(cluster, address, 0) as client:
            client.request("PUT", "/bucket/hung", b"late")
            until("the arrival of the put", lambda: events)
        until("the end of the abandoned put's connection", lambda: events == ["PUT", "closed"])
