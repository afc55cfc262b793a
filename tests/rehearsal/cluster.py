"""The cluster of deploy/compose/compose.yaml, as processes of this machine.

The commands and variables are read from that file, so the two cannot drift apart. Each service gets a loopback address in place
of its host name, each port a free number, and each volume a directory.
"""

import collections
import contextlib
import random
import re
import shutil
import ssl
import urllib.request

import harness
import psycopg2
import yaml
from containers.clients import Clients
from containers.engine import COMPOSE_FILE, run, wait_for
from processes import Process

MINIO = "/opt/alluvium-tests/minio-server/bin/minio"
BACKUPS = "s3://backups/database"
ADMIN_PORT = 8432


class Cluster(Clients):
    """The services that `compose up` starts, with continuous backups and the read pool `reads`."""

    def __init__(self, directory, logs, binary, compute_memory_mib):
        self.directory = directory
        self.logs = logs
        self.compute_memory_mib = compute_memory_mib
        self.services = yaml.safe_load(COMPOSE_FILE.read_text())["services"]
        self.servers = [name for name, service in self.services.items() if service.get("restart") == "unless-stopped" and not service.get("profiles")]
        self.binaries = dict.fromkeys(self.services, binary)
        self.variables = {"ALLUVIUM_BACKUP_TO": BACKUPS, "ALLUVIUM_BACKUP_CONTINUOUS": "true"}
        network = f"127.{random.randrange(1, 255)}.{random.randrange(255)}"
        self.addresses = {name: f"{network}.{number}" for number, name in enumerate(self.services, 1)}
        self.addresses["gateway"] = self.addresses["gateway1"]
        self.free_ports = collections.defaultdict(self.unused_port)
        self.hosts = {"write": self.addresses["gateway1"], "control": self.addresses["control"]}
        self.ports = {"write": self.free_ports[5432], "read": self.free_ports[5433], "control": self.free_ports[8430]}
        self.authority = self.volume("secrets") / "clients-authority.pem"
        self.running = {}
        self.volume("access").joinpath("pg_hba.conf").write_text((COMPOSE_FILE.parent / "access/pg_hba.conf").read_text())

    def unused_port(self):
        return next(port for port in iter(harness.free_port, None) if port not in self.free_ports.values())

    def volume(self, name):
        """The directory of a volume. `ctl secrets` distributes into subdirectories of one directory, so those volumes are in one."""
        path = self.directory / name.removeprefix("./").replace("secrets-", "distributed/")
        path.mkdir(parents=True, exist_ok=True)
        return path

    def tier(self, prefix):
        return [name for name in self.servers if name.startswith(prefix)]

    def translate(self, name, text):
        """A word of a service's command, or the value of one of its variables, as it is on this machine."""
        text = re.sub(r"\$\{(\w+):-(.*?)\}", lambda found: self.variables.get(found[1], found[2]), str(text))
        if text.startswith("/"):
            mounts = {mount.split(":")[1]: self.volume(mount.split(":")[0]) for mount in self.services[name]["volumes"]}
            for point, path in [*mounts.items(), ("/secrets", self.volume("distributed"))]:
                if f"{text}/".startswith(f"{point}/"):
                    return f"{path}{text.removeprefix(point)}"
            return text
        hosts = self.addresses | {"0.0.0.0": self.addresses[name]}
        return re.sub(r"([\w.]+):(\d{4})\b", lambda found: f"{hosts.get(found[1], found[1])}:{self.free_ports[int(found[2])]}", text)

    def environment(self, name):
        found = {}
        for variable, value in self.services[name]["environment"].items():
            if value is not None:
                found[variable] = self.translate(name, value)
                if variable.endswith(("_HOSTS", "_PROXIES")):
                    found[variable] = ",".join(self.addresses.get(host, host) for host in found[variable].split(","))
        return found | {"HOME": str(self.directory), "TMPDIR": str(self.volume("tmp")), "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}

    def command(self, name):
        shipped = self.services[name]["command"].split()
        words = [self.translate(name, word) for word in shipped]
        if name == "store":
            return [MINIO, *words, "--address", self.translate(name, "store:9000")]
        for position, word in enumerate(shipped):
            if word == "--advertise-host":
                words[position + 1] = self.addresses[name]
            if word == "--memory" and name.startswith("compute"):
                words[position + 1] = f"{self.compute_memory_mib}MiB"
        return [self.binaries[name], *words]

    def run_service(self, name, *more):
        """Runs a service that ends, such as `make-secrets`."""
        return run(*self.command(name), *more, environment=self.environment(name))

    def ctl(self, *arguments, variables=()):
        """`alluvium ctl`, as in the container of `control`."""
        return run(self.binaries["control"], "ctl", *arguments, environment=self.environment("control") | dict(variables), timeout=3600)

    def start(self, name):
        self.running[name] = Process(self.command(name), self.environment(name), self.logs / f"{name}.log")

    def wait_until_ready(self, name):
        """Waits for the answer that docs/deployment/upgrade.md names."""
        if name == "control":
            return wait_for("control", lambda: self.api("clusters"))
        if name == "store":
            url = "https://store:9000/minio/health/cluster"
            authority = "store"
        else:
            scheme = "http" if name.startswith("gateway") else "https"
            url = f"{scheme}://{name}:{ADMIN_PORT}/{'healthz' if name.startswith(('pages', 'compactor')) else 'readyz'}"
            authority = "cluster"
        context = ssl.create_default_context(cafile=self.volume("secrets") / f"{authority}-authority.pem")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        return wait_for(f"{name} to be ready", lambda: opener.open(self.translate(name, url), timeout=10).close() is None)

    def up(self):
        self.run_service("make-secrets")
        self.token, self.password = (self.secret(name) for name in ("operator-token", "postgres-password"))
        if "store" not in self.running:
            self.start("store")
        self.run_service("bucket")
        for name in self.servers:
            if name != "store":
                self.start(name)
        for name in self.servers:
            self.wait_until_ready(name)

    def add_read_pool(self):
        # One compute stays idle, and takes the place of one that is killed.
        self.ctl("instance", "create", "reads", "--nodes", "1", "--wait")

    def secret(self, name):
        return (self.volume("secrets") / name).read_text().strip()

    def url(self, database, user="postgres", password=None, gateway="gateway1", port="write"):
        address = f"{self.addresses[gateway]}:{self.ports[port]}"
        return f"postgresql://{user}:{password or self.password}@{address}/{database}?sslmode=verify-full&sslrootcert={self.authority}"

    def query(self, database, statement, **login):
        """The rows of a statement on a new connection."""
        with contextlib.closing(psycopg2.connect(self.url(database, **login))) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def log_leader(self):
        address = wait_for("a leader of the log", lambda: re.search(r"([\d.]+):\d+ +leader", self.ctl("log", "status")))[1]
        return next(name for name in self.servers if self.addresses[name] == address)

    def wait_until_healthy(self):
        wait_for("a healthy cluster", lambda: self.ctl("overview"), interval=1)

    def restore_from_backup(self):
        """Loses every process, every disk and the database's bucket, and starts a new cluster from the newest backup."""
        for name in self.servers:
            if name != "store":
                self.running[name].kill()
                shutil.rmtree(self.volume(name))
        shutil.rmtree(self.volume("store") / "alluvium")
        self.variables = {"ALLUVIUM_STORE": "s3://restored/database"}
        self.ctl("disaster-recovery", "--yes", "--from", BACKUPS)
        self.up()

    def kill(self):
        for process in self.running.values():
            process.kill()
