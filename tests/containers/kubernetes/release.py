"""The release of the chart under test. It has the methods of the Compose cluster that the shared drills use."""

import base64
import contextlib
import os
import re
import shutil
import signal
from pathlib import Path

from ..clients import Clients
from ..engine import REPOSITORY, Failure, program, run, wait_for
from .machines import DNS_CACHE_SECONDS

CHART = REPOSITORY / "deploy/helm/alluvium"
NAME, NAMESPACE = "db", "drills"
SECRET = f"{NAME}-secrets"
COMPONENT = "app.kubernetes.io/component"


def small(**values):
    return {"resources": {"requests": {"cpu": "50m", "memory": "128Mi", "ephemeral-storage": "1Gi"}}, **values}


# The images, and sizes for which three nodes on one machine have room. All else is as shipped.
VALUES = {
    "image": {"repository": "localhost/alluvium", "tag": "new", "pullPolicy": "Never"},
    "dnsCacheSeconds": DNS_CACHE_SECONDS,
    "bundledStore": small(image="localhost/minio:1"),
    "gateway": small(),
    "log": small(),
    "pages": small(memory="512MiB", cache="512MiB"),
    "compactor": small(),
    "cache": small(memory="256MiB"),
    "compute": small(memory="512MiB", settings={"ALLUVIUM_DISK_CACHE": "256MiB"}),
    "readPool": small(memory="512MiB", settings={"ALLUVIUM_DISK_CACHE": "256MiB"}),
    # The job of the secrets runs the new program also when `upgrade` begins with an old one.
    "jobs": {"tag": "new"},
}


def add_images(machines, binary, old_binary):
    """The program as in deploy/Dockerfile, and this machine's MinIO in place of the store's image."""
    own = {"Entrypoint": ["/alluvium"], "User": "10001:10001"}
    machines.add_image(["alluvium:new", *([] if old_binary else ["alluvium:old"])], {"alluvium": binary, "sleep": program("sleep")}, **own)
    if old_binary:
        machines.add_image(["alluvium:old"], {"alluvium": old_binary, "sleep": program("sleep")}, **own)
    machines.add_image(["minio:1"], {"minio": program("minio")}, Entrypoint=["minio"], Env=["PATH=/bin", "MINIO_UPDATE=off"])


class Release(Clients):
    def __init__(self, machines, binary):
        self.machines, self.directory, self.binary = machines, machines.directory, binary
        self.is_reusable = False
        self.changes = {}  # Values besides VALUES, by their dotted names.
        self.hosts = {port: f"{NAME}{suffix}.{NAMESPACE}.svc" for port, suffix in {"write": "", "read": "-reads", "control": "-control"}.items()}
        self.ports = {"write": 5432, "read": 5432, "control": 8430}
        self.authority = self.directory / "authority.pem"
        os.environ.update(PGHOST=self.hosts["write"], PGUSER="postgres", PGCONNECT_TIMEOUT="10", PGSSLMODE="verify-full", PGSSLROOTCERT=str(self.authority))
        # The API server refuses every pod that breaks the strictest of the Pod Security Standards.
        machines.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})

    def kubectl(self, *arguments):
        return run("kubectl", f"--namespace={NAMESPACE}", *arguments)

    def helm(self, *arguments):
        return run("helm", f"--namespace={NAMESPACE}", *arguments)

    def values(self):
        changes = [f"--set={name}={value}" for name, value in self.changes.items()]
        return [f"--values={self.machines.write('values.json', VALUES)}", *changes]

    def install(self, changes=None):
        """Installs or upgrades the release, with `changes` added to the earlier ones. It does not wait for the pods."""
        self.changes |= changes or {}
        self.helm("upgrade", "--install", NAME, CHART, *self.values())
        self.read_token()

    def read_token(self):
        found, own = self.secret(), self.changes.get("tls.clients.secretName")
        self.token = found["operator-token"]
        self.authority.write_text(self.secret(own)["ca.crt"] if own else found["clients-authority.pem"])

    def secret(self, name=SECRET):
        data = self.machines.get(f"/api/v1/namespaces/{NAMESPACE}/secrets/{name}")["data"]
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def put_secret(self, name, files):
        self.machines.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": NAMESPACE}, "stringData": files})

    def start(self, changes=None):
        """Waits for a complete cluster: the previous drill's if possible."""
        if changes or not self.is_reusable:
            self.remove()
            self.install(changes)
            os.environ["PGPASSWORD"] = self.secret()["postgres-password"]
            self.is_reusable = True
        self.wait_until_ready()

    def wait_until_ready(self):
        def is_rolled_out():
            for kind in ("statefulsets", "deployments"):
                for found in self.machines.get(f"/apis/apps/v1/namespaces/{NAMESPACE}/{kind}")["items"]:
                    status, counts = found["status"], ("replicas", "updatedReplicas", "availableReplicas")
                    if status.get("observedGeneration") != found["metadata"]["generation"] or any(status.get(name, 0) != found["spec"]["replicas"] for name in counts):
                        raise Failure(f"{found['metadata']['name']}: {status}")
            return not any(pod["metadata"].get("deletionTimestamp") for pod in self.pods().values())

        wait_for("the rollout", is_rolled_out, seconds=900, interval=3)
        wait_for("a primary and its standby", lambda: self.api("clusters/main/instances/primary")["state"] == "READY")
        wait_for("the write address", lambda: self.sql("SELECT pg_is_in_recovery()") == "f")

    def wait_until_healthy(self):
        def is_healthy():
            if problems := self.api("clusters/main/health")["problems"]:
                raise Failure(problems)
            return True

        wait_for("a healthy cluster", is_healthy)

    def pods(self, *tiers):
        """The pods of these tiers, or of all, by name."""
        found = self.machines.get(f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/instance%3D{NAME}")["items"]
        return {pod["metadata"]["name"]: pod for pod in found if not tiers or pod["metadata"]["labels"][COMPONENT] in tiers}

    def processes(self, pod):
        """The IDs of the processes of a pod's running containers."""
        running = [status for status in pod["status"].get("containerStatuses", []) if "running" in status["state"]]
        groups = [Path("/sys/fs/cgroup/pids/k8s.io", status["containerID"].split("//")[1]) for status in running]
        return [int(process) for group in groups for process in (group / "cgroup.procs").read_text().split()]

    def signal(self, pods, number):
        for pod in pods:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for process in self.processes(pod):
                    os.kill(process, number)

    def volume(self, claim):
        """The directory of a claim's volume."""
        return self.directory / "volumes" / self.machines.get(f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims/{claim}")["spec"]["volumeName"]

    def ctl(self, *arguments):
        return self.kubectl("exec", f"deploy/{NAME}-control", "--", "/alluvium", "ctl", *arguments)

    # `control` has the store's settings, and runs also without a log.
    ctl_alone = ctl

    def log_leader(self):
        return wait_for("a leader of the log", lambda: re.search(rf"({NAME}-log-\d)\.\S+ +leader", self.ctl("log", "status")))[1]

    def logs(self, *arguments):
        """The state and the output of all pods."""
        logs = self.kubectl("logs", "--prefix", "--ignore-errors", f"--selector={COMPONENT}", "--tail=-1", *arguments)
        return f"{self.kubectl('get', 'pods', '--output=wide')}\n{logs}"

    def crash(self):
        """Stops every process of the tiers where it is. The log goes first: it must not archive what was written meanwhile."""
        self.signal([*self.pods("log").values(), *self.pods("pages", "compactor", "compute", "control", "gateway").values()], signal.SIGSTOP)
        self.uninstall(is_gentle=False)

    def uninstall(self, is_gentle=True):
        self.helm("uninstall", NAME, "--ignore-not-found")
        self.kubectl("delete", "jobs", "--all")

        def are_gone():
            left = self.pods().values()
            self.signal([pod for pod in left if not is_gentle and pod["metadata"].get("deletionTimestamp")], signal.SIGKILL)
            return not left

        wait_for("the pods to end", are_gone, interval=2)

    def delete_claims(self, kept=()):
        claims = self.machines.get(f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims")["items"]
        volumes = {claim["metadata"]["name"]: claim["spec"].get("volumeName") for claim in claims if claim["metadata"]["name"] not in kept}
        if volumes:
            self.kubectl("delete", "persistentvolumeclaims", *volumes)
        for volume in filter(None, volumes.values()):
            shutil.rmtree(self.directory / "volumes" / volume)

    def remove_volumes(self):
        """After `crash`: deletes every volume but the store's, and the secrets. The operator has kept a copy of the encryption key."""
        key = self.secret()["encryption-key"]
        self.delete_claims(kept=[f"data-{NAME}-store-0"])
        self.kubectl("delete", "secret", SECRET)
        self.put_secret(SECRET, {"encryption-key": key})

    def start_empty(self):
        """Installs the release after `remove_volumes`. The tokens are new. The password is that of the database."""
        self.install()
        self.kubectl("wait", "--for=condition=Complete", "--timeout=5m", "jobs", "--all")
        self.kubectl("rollout", "status", f"deploy/{NAME}-gateway")
        wait_for("the log nodes' refusal", lambda: "run `alluvium ctl disaster-recovery`" in self.kubectl("logs", f"{NAME}-log-1"), seconds=300, interval=3)
        wait_for("control", lambda: self.ctl("--help"), seconds=300)

    def remove(self):
        self.is_reusable, self.changes = False, {}
        self.uninstall(is_gentle=False)
        self.delete_claims()
        self.kubectl("delete", "secret", SECRET, "--ignore-not-found")
