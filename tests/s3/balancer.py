"""Load balancer that passes each request, unchanged, to the next node."""

import asyncio
import itertools
import re
import ssl
import threading
from contextlib import suppress

from nodes import NODES
from processes import Port

BLOCK_BYTES = 1 << 18


class Balancer:
    """Runs in a thread until the process ends. It speaks TLS on both sides if the nodes do."""

    def __init__(self, cluster):
        self.address, self.towards_nodes, towards_clients = Port(), None, None
        self.turns = itertools.cycle([cluster.s3[node].socket.getsockname() for node in NODES])
        if cluster.authority:
            self.towards_nodes = ssl.create_default_context(cafile=cluster.authority)
            towards_clients = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            towards_clients.load_cert_chain(cluster.certificate(1))
        self.address.socket.listen()
        threading.Thread(target=asyncio.run, args=[self.listen(towards_clients)], daemon=True).start()

    async def listen(self, tls):
        server = await asyncio.start_server(self.serve, sock=self.address.socket, ssl=tls)
        await server.serve_forever()

    async def serve(self, requests, client):
        # A client awaits each answer before its next request, so answers need no parsing and cannot mix.
        connections, relays = {}, []
        with suppress(OSError, asyncio.IncompleteReadError):
            while True:
                head, address = await requests.readuntil(b"\r\n\r\n"), next(self.turns)
                if address not in connections:
                    answers, connections[address] = await asyncio.open_connection(*address, ssl=self.towards_nodes)
                    relays.append(asyncio.create_task(relay_answers(answers, client)))
                await relay_request(head, requests, connections[address])
        for connection in client, *connections.values():
            connection.close()
        await asyncio.gather(*relays)


async def relay_answers(answers, client):
    with suppress(OSError):
        while (block := await answers.read(BLOCK_BYTES)) and not client.is_closing():
            client.write(block)
            await client.drain()
    client.close()


async def relay_request(head, requests, node):
    async def relay_line():
        node.write(line := await requests.readuntil(b"\r\n"))
        return line.strip()

    async def relay_bytes(count):
        for start in range(0, count, BLOCK_BYTES):
            node.write(await requests.readexactly(min(BLOCK_BYTES, count - start)))
            await node.drain()

    node.write(head)
    if re.search(rb"(?im)^transfer-encoding: *chunked", head):
        while size := int((await relay_line()).split(b";")[0], 16):
            await relay_bytes(size + len(b"\r\n"))
        while await relay_line():
            pass
    elif length := re.search(rb"(?im)^content-length: *(\d+)", head):
        await relay_bytes(int(length[1]))
