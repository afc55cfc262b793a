"""Clients of a cluster, whether it runs in Compose or on Kubernetes."""

import contextlib
import itertools
import json
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request

from .engine import Failure, program, run, wait_for


class Clients:
    """SQL and the admin API. A subclass has `hosts` and `ports` for write, read and control, the API's `token`, and the file `authority`."""

    def api(self, path, method="GET", body=None):
        url, data = f"https://{self.hosts['control']}:{self.ports['control']}/v1/{path}", body and json.dumps(body).encode()
        request = urllib.request.Request(url, data, {"Authorization": f"Bearer {self.token}"}, method=method)
        verified = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.authority))
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({}), verified).open(request, timeout=60) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            raise Failure(f"{method} {path}: {error.read().decode()}") from error

    def operate(self, path, method, body=None):
        """Starts an operation on instances and waits for its end."""
        name = self.api(f"clusters/main/{path}", method, body)["name"]
        wait_for(f"{method} {path}", lambda: self.api(name).get("done"))
        if error := self.api(name).get("error"):
            raise Failure(f"{method} {path}: {error}")

    def node(self, instance, state):
        """The name of an instance's node in that state."""

        def find():
            return [node["id"] for node in self.api(f"clusters/main/instances/{instance}")["nodes"] if node["state"] == state]

        return wait_for(f"a {state} node of {instance}", find)[0]

    def psql(self, port="write"):
        return [program("psql"), "-XAtq", "--set=ON_ERROR_STOP=1", f"--host={self.hosts[port]}", f"--port={self.ports[port]}"]

    def sql(self, statement, port="write", timeout=120):
        """The result of a statement on a new connection through the gateway."""
        return run(*self.psql(port), "--command", statement, timeout=timeout)

    def reader(self):
        """The name of the compute to which the read address leads a new connection. `inet_server_addr()` would name the gateway."""
        name = f"reader-{time.monotonic_ns()}"

        def find():
            return [found["node"] for found in self.api("clusters/main/branches/main/sessions")["sessions"] if found["application"] == name]

        with subprocess.Popen([*self.psql("read"), f"application_name={name}"], stdin=subprocess.PIPE):
            return wait_for("a session at the read address", find)[0]


class Writer:
    """A client that inserts rows for the duration of a `with` block, reconnects after errors, and records acknowledgements."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.acknowledged = {}  # The time of each key's acknowledgement.
        self.errors = []
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.insert, daemon=True)

    def __enter__(self):
        self.cluster.sql("DROP TABLE IF EXISTS written; CREATE TABLE written (key int PRIMARY KEY)")
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.thread.join(30)

    def insert(self):
        keys, pipe = itertools.count(), subprocess.PIPE
        while not self.stopped.wait(0.05):
            with subprocess.Popen(self.cluster.psql(), stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, bufsize=0) as client:
                while not self.stopped.wait(0.02):
                    key = next(keys)
                    with contextlib.suppress(BrokenPipeError):
                        # psql reaches \echo only after the commit, because it ends at the first error.
                        client.stdin.write(f"INSERT INTO written VALUES ({key});\n\\echo committed\n".encode())
                    answer = client.stdout.readline().decode().strip()
                    if answer != "committed":
                        self.errors.append(answer)
                        break
                    self.acknowledged[key] = time.monotonic()

    def wait_for_progress(self):
        target = len(self.acknowledged) + 50
        wait_for("acknowledged inserts", lambda: len(self.acknowledged) >= target)

    def longest_pause(self):
        return max(later - earlier for earlier, later in itertools.pairwise(self.acknowledged.values()))

    def verify(self):
        """Checks that every acknowledged row exists and that the database is consistent. Returns a summary."""
        stored = {int(key) for key in self.cluster.sql("SELECT key FROM written").split()}
        if lost := sorted(set(self.acknowledged) - stored):
            raise Failure(f"{len(lost)} acknowledged inserts are lost, beginning with {lost[:5]}")
        if damage := self.cluster.sql("SELECT * FROM alluvium_check()"):
            raise Failure(damage)
        return f"0 of {len(self.acknowledged)} inserts lost, {len(self.errors)} errors, longest pause {self.longest_pause():.2f} s"
