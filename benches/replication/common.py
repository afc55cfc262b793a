"""Peers, load and checks that the replication benchmarks share."""

import contextlib
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

import psycopg

sys.path.append(f"{sys.path[0]}/..")
import harness

PEERS = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache")) / "alluvium/peers"
PGBENCH_TABLES = [f"pgbench_{name}" for name in ("accounts", "tellers", "branches", "history")]


def workspace(stack):
    """A temporary directory, which is kept with its logs after a failure."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix="alluvium-replication-"))
    directory.chmod(0o755)

    def leave(failure, *_):
        if failure:
            print(f"logs are in {directory}", file=sys.stderr)
        else:
            subprocess.run(["rm", "-rf", directory], check=True)

    stack.push(leave)
    return directory


def postgres(directory, programs, **settings):
    """A PostgreSQL server that can publish and subscribe."""
    settings = {"wal_level": "logical", "wal_retrieve_retry_interval": "200ms", "logging_collector": "on"} | settings
    return harness.PostgreSQL(directory, programs, more_settings=settings, initdb_options=["-E", "UTF8", "--locale", "C"])


def port(server):
    return int(psycopg.conninfo.conninfo_to_dict(server.url)["port"])


def run(url, sql):
    """The rows of a statement, on a connection of its own."""
    with psycopg.connect(url, autocommit=True, connect_timeout=5) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchall() if cursor.description else []


def until(what, condition, seconds=120, pause=0.1):
    """Polls until a condition holds. A server that is down counts as false."""
    deadline, error = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (psycopg.OperationalError, OSError) as failure:
            error = failure
        time.sleep(pause)
    sys.exit(f"FAIL: no {what} after {seconds} s {error}")


def checksums(url, tables):
    return {table: run(url, f"SELECT count(*), sum(hashtextextended(t::text, 0)) FROM {table} t")[0] for table in tables}


def load_pgbench(url, scale):
    subprocess.run(["pgbench", "-i", "-q", "-s", str(scale), url], check=True, capture_output=True)


class Repeater(threading.Thread):
    """A thread that calls `step` for the duration of a `with` block."""

    def __init__(self):
        super().__init__(daemon=True)
        self.ended = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        if not self.is_alive():
            sys.exit(f"FAIL: {type(self).__name__} has stopped")
        self.ended.set()
        self.join()

    def run(self):
        while not self.ended.is_set():
            self.step()


class Service(Repeater):
    """A program that is started again whenever it ends."""

    def __init__(self, command, log, **options):
        super().__init__()
        self.command, self.log, self.options = command, log, options

    def step(self):
        with open(self.log, "a") as log:
            process = subprocess.Popen(self.command, stdout=log, stderr=log, start_new_session=True, **self.options)
        while not self.ended.wait(0.2) and process.poll() is None:
            pass
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Link:
    """A TCP proxy whose connections can be cut. New ones go to the port `target`."""

    def __init__(self, target):
        self.target, self.sockets = target, set()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.url = f"postgresql://postgres:bench@127.0.0.1:{self.port}/postgres"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            near = self.listener.accept()[0]
            try:
                far = socket.create_connection(("127.0.0.1", self.target))
            except OSError:
                near.close()
                continue
            for ends in ((near, far), (far, near)):
                self.sockets.add(ends[0])
                threading.Thread(target=self.pump, args=ends, daemon=True).start()

    def pump(self, source, target):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
        self.sockets.discard(source)

    def cut(self):
        for end in list(self.sockets):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class Failovers(Link):
    """A cluster behind one address, which follows its primary."""

    def __init__(self, stack, directory, binary):
        self.cluster = harness.Cluster(directory, binary)
        stack.callback(self.cluster.stop)
        self.cluster.open()
        super().__init__(self.primary_port())

    def primary_port(self):
        return self.cluster.computes[self.cluster.wait_for("/primary", 60)][0]

    def crash(self):
        self.cluster.wait_for("/replica", 60)
        name = self.cluster.wait_for("/primary", 60)
        self.cluster.running[name].kill()
        self.cluster.running[name].wait()
        self.target = self.primary_port()
        self.cluster.start_compute(name)


class Crashes(Link):
    """A PostgreSQL server behind a link."""

    def __init__(self, stack, directory, programs):
        self.arguments = directory, programs
        self.server = postgres(*self.arguments)
        stack.callback(lambda: self.server.stop())
        super().__init__(port(self.server))

    def crash(self):
        # An immediate shutdown ends every process without a checkpoint.
        self.server.process.send_signal(signal.SIGQUIT)
        self.server.process.wait()
        self.server = postgres(*self.arguments)
        self.target = port(self.server)
