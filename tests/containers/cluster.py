"""The Compose cluster under test."""

import contextlib
import json
import os
import re
import socket
import subprocess

from .clients import Clients
from .engine import Failure, run, wait_for

LOG_NODES = ["log1", "log2", "log3"]
# For each gateway, the name of its port for writes.
GATEWAYS = {"gateway1": "write", "gateway2": "second_write"}


class Cluster(Clients):
    """compose.yaml as it is shipped, with an override file for the images and the test's own needs."""

    def __init__(self, engine, images):
        self.engine, self.images, self.directory = engine, images, engine.directory
        self.is_reusable = False
        self.old_services = set()  # Those that run the old image.
        self.override = engine.directory / "override.json"
        self.override.write_text('{"services": {}}')
        with contextlib.ExitStack() as held:
            names = [prefix + name for prefix in ("", "second_") for name in ("write", "read", "http", "http_read")] + ["control"]
            listeners = {name: held.enter_context(socket.create_server(("127.0.0.1", 0))) for name in names}
            self.ports = {name: listener.getsockname()[1] for name, listener in listeners.items()}
        self.hosts = dict.fromkeys(self.ports, "127.0.0.1")
        os.environ.update({f"ALLUVIUM_{name.upper()}_PORT": str(port) for name, port in self.ports.items()})
        os.environ.update(ALLUVIUM_IMAGE=images["alluvium"], PGHOST="127.0.0.1", PGUSER="postgres", PGCONNECT_TIMEOUT="10")
        self.authority = engine.directory / "authority.pem"
        self.services = json.loads(self.compose("config", "--format", "json"))["services"]

    def compose(self, *arguments):
        return run(*self.engine.compose, "--file", self.override, *arguments)

    def container(self, service):
        return f"{self.engine.project}-{service}-1"

    def logs(self, *arguments):
        return self.compose("logs", "--no-color", *arguments)

    def start(self, log_disk_mib=None):
        """Waits for a complete cluster: the previous drill's if possible. `log_disk_mib` puts each log node on a tmpfs."""
        if log_disk_mib or not self.is_reusable:
            self.remove()
            self.write_override(log_disk_mib)
            self.compose("up", "--detach", "--no-build")
            os.environ["PGPASSWORD"] = re.search(r"role postgres +(\S+)", self.read_token())[1]
            self.is_reusable = not log_disk_mib
        wait_for("a primary and its standby", lambda: self.api("clusters/main/instances/primary")["state"] == "READY")
        for service in LOG_NODES:
            wait_for(f"{service} to be ready", lambda: self.health(service, "/readyz"))
        for port in GATEWAYS.values():
            wait_for(f"the {port} address", lambda: self.sql("SELECT 1", port))

    def read_token(self):
        """Takes the API's present token and CA certificate, and returns all secrets as they are printed."""
        self.authority.write_text(self.secret("clients-authority.pem"))
        printed = self.compose("run", "--rm", "-T", "secrets")
        self.token = re.search(r"operator token +(\S+)", printed)[1]
        return printed

    def secret(self, name):
        """The text of a file in the volume `secrets`."""
        return self.on_volume("secrets", f"cat /volume/{name}")

    def write_override(self, log_disk_mib):
        # A relative parent keeps podman's containers within the resource limits of this process.
        services = {name: {"cgroup_parent": "."} if self.engine.name == "podman" else {} for name in [*self.services, "secrets", "import"]}
        for name in ("store", "import"):
            services[name]["image"] = self.images[name]
        # With the default, two caches would take more room than the bucket.
        for name in ("pages1", "pages2"):
            services[name]["environment"] = {"ALLUVIUM_PAGESERVER_CACHE": "512MiB"}
        for name in self.old_services:
            services[name]["image"] = self.images["old"]
        volumes = {}
        for name in LOG_NODES if log_disk_mib else []:
            # Not `size`, which podman takes for a quota.
            blocks = (log_disk_mib << 20) // os.sysconf("SC_PAGE_SIZE")
            volumes[name] = {"driver_opts": {"type": "tmpfs", "device": "tmpfs", "o": f"nr_blocks={blocks},mode=1777"}}
            services[name]["environment"] = {"ALLUVIUM_SEGMENT_SIZE": "32MiB"}
        self.override.write_text(json.dumps({"services": services, "volumes": volumes}))

    def remove(self):
        self.is_reusable = False
        self.compose("down", "--volumes", "--timeout", "0")

    def crash(self):
        """Kills everything but the store. The log goes first: it must not archive what was written while the others are killed."""
        others = [name for name, service in self.services.items() if service.get("restart") == "unless-stopped"]
        self.engine.call("kill", *map(self.container, [*LOG_NODES, *(name for name in others if name not in ("store", *LOG_NODES))]))

    def start_empty(self):
        """Starts the cluster after `remove_volumes`. The tokens are new. The password is that of the database."""
        self.compose("up", "--detach", "--no-build")
        self.read_token()

    def remove_volumes(self):
        """Removes the cluster and every volume but the store's. The operator has kept a copy of the encryption key."""
        self.compose("down", "--timeout", "0")
        own = self.engine.directory / "own"
        own.mkdir(exist_ok=True)
        (own / "encryption-key").write_text(self.secret("encryption-key"))
        run("chmod", "-R", "a+rX", own)
        volumes, project = self.engine.call("volume", "ls", "--quiet").split(), self.engine.project
        self.engine.call("volume", "rm", *(name for name in volumes if name.startswith(f"{project}_") and name != f"{project}_store"))
        self.ctl_alone("secrets", "/all-secrets", "--import", "/own", "--quiet", options=[f"--volume={own}:/own:ro"], service="secrets")

    def ctl(self, *arguments):
        if "control" in self.old_services:
            # The drills use the new binary's syntax, and `secrets` always runs that binary.
            return self.ctl_alone(*arguments, service="secrets")
        return self.engine.call("exec", self.container("control"), "/alluvium", "ctl", *arguments)

    def ctl_alone(self, *arguments, options=(), service="control"):
        """`alluvium ctl` in a container of its own, as docs/operations/ctl.md runs it for backups and restores."""
        return self.run_service(service, "ctl", *arguments, options=options)

    def run_service(self, service, *arguments, options=()):
        """The standard output of `compose run`, which must succeed."""
        name = f"{self.engine.project}-ctl"
        # Compose over podman can report success for `run --rm` of a command that failed, so the engine is asked for the status.
        self.compose("run", "--detach", "--name", name, "-T", "--no-deps", *options, service, *arguments)
        try:
            status = self.engine.call("wait", name)
            said = subprocess.run([self.engine.name, "logs", name], capture_output=True, text=True, check=True)
        finally:
            self.engine.call("rm", "--force", name)
        if status != "0":
            raise Failure(f"{service} {' '.join(arguments)}: status {status}: {said.stderr.strip()[-2000:]}")
        return said.stdout.strip()

    def health(self, service, path):
        """The body of an admin port's answer to a request without a token. Any status but 200 is a failure."""
        return self.ctl("health", path, "--api", f"https://{service}:8432", "--authority", "/secrets/cluster/authority.pem")

    def problem(self, service):
        """The reason that a service's /healthz gives, or None if it is healthy."""
        try:
            self.health(service, "/healthz")
        except Failure as error:
            if "is unhealthy: " not in str(error):
                raise
            return str(error).split("is unhealthy: ")[1]
        return None

    def on_volume(self, volume, script):
        """Runs a shell script with a volume mounted at /volume."""
        options = ["--rm", "--network=none", f"--volume={self.engine.project}_{volume}:/volume"]
        options += ["--cgroup-parent=."] if self.engine.name == "podman" else []
        return self.engine.call("run", *options, self.images["build"], "sh", "-c", script)

    def address(self, service):
        return self.engine.call("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.container(service))

    def log_leader(self):
        return wait_for("a leader of the log", lambda: re.search(r"(log\d):\d+ +leader", self.ctl("log", "status")))[1]
