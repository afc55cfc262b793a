"""The proxies on both sides of a gateway, which record a client's exchange and lose its compute at an exact message."""

import asyncio
import contextlib
from typing import NamedTuple

from . import protocol

HOST = "127.0.0.1"

# The gateway has not got the message yet, and notices the loss first.
IDLE = "idle"
# The gateway has sent the message, which does not reach the compute. The answers to earlier messages reach the gateway.
BEFORE = "before"
# The compute has processed the message, and its answer does not reach the gateway.
AFTER = "after"
# No compute is lost. The client's own connection ends before the message, as it would without a gateway.
DISCONNECT = "disconnect"


class Cut(NamedTuple):
    """The loss of a compute. Messages are numbered from 1 as the gateway sends them, so a repeated message counts again."""

    moment: str
    number: int
    # Whether the compute's process is killed. Otherwise only its connection ends.
    kills: bool = False

    def __str__(self):
        return f"{'kill' if self.kills else 'cut'} {self.moment}:{self.number}"


class Exchange:
    """The events of one command of a program."""

    def __init__(self, cuts):
        self.pending_cuts = list(cuts)
        # The messages of the client, and the number of those that the gateway has sent on, including repetitions.
        self.requests = []
        self.forwarded = 0
        # The number of the client's messages when it got its first 40001.
        self.told_after = None
        self.connections_opened = 0
        self.connections_lost = 0
        # Pairs of a function that describes an event, and its argument. Most exchanges are never printed.
        self.events = []

    def note(self, text):
        self.events.append((str, f"-- {text}"))

    def take_cut(self, number, *moments):
        """Removes and returns the next cut if it is due."""
        if self.pending_cuts and self.pending_cuts[0].number == number and self.pending_cuts[0].moment in moments:
            return self.pending_cuts.pop(0)
        return None

    def lines(self):
        marks = {protocol.describe_request: "> ", protocol.describe_answer: "    < "}
        return [marks.get(describe, "") + text for describe, event in self.events if (text := describe(event))]


async def listen(serve):
    """Serves a free port with a function of a reader and a writer, and returns the port."""

    # The event loop keeps only weak references to its tasks.
    tasks = set()

    async def serve_and_close(reader, writer):
        tasks.add(asyncio.current_task())
        # A peer may be a compute that has been killed. The end of the suite cancels the connections that are left.
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            await serve(reader, writer)
        tasks.remove(asyncio.current_task())

    server = await asyncio.start_server(serve_and_close, HOST, 0)
    return server.sockets[0].getsockname()[1]


def send(writer, data):
    """Writes without backpressure, because all requests and answers of the suite are small."""
    if not writer.is_closing():
        writer.write(data)


async def copy(reader, writer):
    """Passes bytes on until their source ends, and then closes their destination."""
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(4096):
            send(writer, data)


class Line:
    """The proxy between one program and the gateway. `lines` finds it by the client's port that the gateway reports to a compute."""

    def __init__(self, gateway_port, lines):
        self.gateway_port = gateway_port
        self.lines = lines
        self.port = None
        self.exchange = Exchange([])
        # The latest connection between the gateway and a compute for this program.
        self.link = None
        # The latest connection to the gateway, and its transaction status. Both are None once it has ended.
        self.connection = None
        self.status = None

    @classmethod
    async def start(cls, gateway_port, lines):
        line = cls(gateway_port, lines)
        line.port = await listen(line.serve)
        return line

    def begin(self, cuts=()):
        """Begins and returns the record of a command."""
        self.exchange = Exchange(cuts)
        return self.exchange

    async def serve(self, from_client, to_client):
        from_gateway, to_gateway = await asyncio.open_connection(HOST, self.gateway_port)
        self.lines[to_gateway.get_extra_info("sockname")[1]] = self
        self.connection = to_gateway
        self.exchange.connections_opened += 1
        self.exchange.note("the client connects")
        answers = asyncio.create_task(self.pass_answers(from_gateway, to_client, to_gateway))
        try:
            send(to_gateway, await protocol.read_packet(from_client))
            async for message in protocol.frames(from_client):
                if message[:1] == b"X":
                    break
                exchange = self.exchange
                exchange.requests.append(message)
                if exchange.take_cut(len(exchange.requests), DISCONNECT):
                    exchange.connections_lost += 1
                    self.note_end(to_gateway, "the proxy")
                    break
                if cut := exchange.take_cut(len(exchange.requests), IDLE):
                    await self.link.lose(cut)
                    await self.link.noticed.wait()
                exchange.events.append((protocol.describe_request, message))
                send(to_gateway, message)
        finally:
            self.note_end(to_gateway, "the client")
            answers.cancel()
            to_gateway.close()

    async def pass_answers(self, from_gateway, to_client, connection):
        async for answer in protocol.frames(from_gateway):
            self.exchange.events.append((protocol.describe_answer, answer))
            if protocol.is_ready(answer):
                self.status = chr(answer[-1])
            if protocol.tells_loss(answer) and self.exchange.told_after is None:
                self.exchange.told_after = len(self.exchange.requests)
            send(to_client, answer)
            # The program may report this error before the end of the connection arrives.
            if protocol.is_fatal(answer):
                break
        self.exchange.connections_lost += connection is self.connection
        self.note_end(connection, "the gateway")
        to_client.close()

    def note_end(self, connection, side):
        if connection is self.connection:
            self.connection = None
            self.status = None
            self.exchange.note(f"{side} closes the connection")


class Link:
    """One connection of the gateway to a compute, for the program behind `line`."""

    def __init__(self, line, to_gateway, from_compute, to_compute, kill):
        self.line = line
        self.to_gateway = to_gateway
        self.to_compute = to_compute
        self.kill = kill
        self.drops_answers = False
        self.is_lost = False
        # The requests that the compute has not answered by ReadyForQuery.
        self.unanswered = 0
        self.answered = asyncio.Event()
        # Set when the gateway has closed its side.
        self.noticed = asyncio.Event()
        self.answers = asyncio.create_task(self.pass_answers(from_compute))

    async def pass_requests(self, from_gateway):
        async for frame in protocol.frames(from_gateway):
            if self.is_lost:
                continue
            if protocol.is_own(frame):
                send(self.to_compute, frame)
                continue
            exchange = self.line.exchange
            exchange.forwarded += 1
            cut = exchange.take_cut(exchange.forwarded, BEFORE, AFTER)
            if not cut or cut.moment == AFTER:
                self.unanswered += protocol.ends_request(frame)
                send(self.to_compute, frame)
            if cut:
                await self.lose(cut, f" ({protocol.describe_request(frame)})")
        self.noticed.set()
        self.answers.cancel()

    async def pass_answers(self, from_compute):
        async for frame in protocol.frames(from_compute):
            # The login has a ReadyForQuery without a request.
            if protocol.is_ready(frame) and self.unanswered:
                self.unanswered -= 1
                self.answered.set()
            if not self.drops_answers:
                send(self.to_gateway, frame)
        if not self.is_lost:
            self.to_gateway.close()

    async def lose(self, cut, description=""):
        """Lets the compute process what it has got, and then ends the connection."""
        self.is_lost = True
        self.drops_answers = cut.moment == AFTER
        while self.unanswered:
            self.answered.clear()
            await self.answered.wait()
        # Most messages have no answer before a Sync. The compute has processed them when it reacts to the end of its input.
        self.to_compute.write_eof()
        await self.answers
        if cut.kills:
            self.kill()
        self.line.exchange.note(f"{cut}{description}")
        self.to_gateway.write_eof()


class Interposer:
    """The proxies for both ports of a compute. A gateway learns the SQL port from the admin port, so that proxy rewrites it."""

    def __init__(self, sql_port, admin_port, kill):
        self.sql_port = sql_port
        self.admin_port = admin_port
        self.kill = kill
        self.lines = {}
        self.own_sql_port = None

    async def start(self):
        """Returns the admin port that a gateway must follow."""
        self.own_sql_port = await listen(self.serve_sql)
        assert len(str(self.own_sql_port)) == len(str(self.sql_port)), "the rewritten port must not change the length of a chunk"
        return await listen(self.serve_admin)

    async def serve_sql(self, from_gateway, to_gateway):
        header, client_port = await protocol.read_proxy_header(from_gateway)
        from_compute, to_compute = await asyncio.open_connection(HOST, self.sql_port)
        with contextlib.closing(to_compute):
            send(to_compute, header + await protocol.read_packet(from_gateway))
            # The gateway's own connection, on which it lists its parked sessions, has no client.
            if client_port == 0:
                await asyncio.gather(copy(from_gateway, to_compute), copy(from_compute, to_gateway))
                return
            line = self.lines[client_port]
            link = Link(line, to_gateway, from_compute, to_compute, self.kill)
            line.link = link
            await link.pass_requests(from_gateway)

    async def serve_admin(self, from_gateway, to_gateway):
        from_compute, to_compute = await asyncio.open_connection(HOST, self.admin_port)
        await asyncio.gather(copy(from_gateway, to_compute), self.rewrite_reports(from_compute, to_gateway))

    async def rewrite_reports(self, from_compute, to_gateway):
        with contextlib.closing(to_gateway), contextlib.suppress(ConnectionError):
            async for text in from_compute:
                send(to_gateway, text.replace(f'"{HOST}:{self.sql_port}"'.encode(), f'"{HOST}:{self.own_sql_port}"'.encode()))
