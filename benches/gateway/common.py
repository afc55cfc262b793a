"""The cluster of the gateway's benchmarks: three log nodes, a page server, a pool of computes and a gateway."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request

sys.path.append(f"{sys.path[0]}/..")
import harness


def url(port):
    return f"postgresql://postgres:bench@127.0.0.1:{port}/postgres?sslmode=disable"


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def installed(clients):
    """Installs the tests' `drivers` or `node` clients once. Returns the Python interpreter, or the folder of Node's packages."""
    return output(f"{harness.ROOT}/tests/clients/{clients}/setup")


def wait_for(goal, holds):
    deadline = time.monotonic() + 90
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {goal}")
        time.sleep(0.05)


class Site(harness.Cluster):
    compute_role = "--pool"

    def ctl(self, *arguments):
        return output(self.binary, "ctl", *arguments, "--log", self.log)

    def settle(self):
        """Waits until every compute has its role. Returns the name of the primary."""
        self.wait_for("/primary", 60)
        if len(self.computes) > 1:
            self.wait_for("/replica", 60)
        self.ctl("instance", "scale", "primary", str(len(self.computes)), "--wait")
        return self.wait_for("/primary", 60)

    def server(self, port):
        """The primary as a server that is reached at a port."""
        server = harness.Server()
        server.name, server.process, server.url = "alluvium", self.running[self.wait_for("/primary", 60)], url(port)
        server.wait()
        return server

    def counters(self):
        """The gateway's counters of moves, as text."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.gateway_admin}/metrics", timeout=10) as answer:
            found = re.findall(r"^alluvium_gateway_(resumes|losses|recovered_answers)_total (\d+)", answer.read().decode(), re.MULTILINE)
        return ", ".join(f"{count} {name}" for name, count in sorted(found))


@contextlib.contextmanager
def site(options, computes=2, compute_options=()):
    """Runs the cluster. Its directory, which has the logs of all processes, stays after a failure."""
    os.environ["PATH"] = f"{options.postgres}:{os.environ['PATH']}"
    cluster = Site(tempfile.mkdtemp(prefix="alluvium-gateway-"), options.binary)
    try:
        cluster.computes = dict(list(cluster.computes.items())[:computes])
        cluster.compute_options += [*cluster.gateway_token(), *compute_options]
        for name in cluster.computes:
            cluster.start_compute(name)
        cluster.settle()
        cluster.port, _ = cluster.start_gateway()
        yield cluster
    except BaseException:
        print(f"the logs are in {cluster.directory}", file=sys.stderr)
        raise
    finally:
        for process in cluster.running.values():
            process.kill()
            process.wait()
    shutil.rmtree(cluster.directory)
