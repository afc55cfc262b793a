"""A Kubernetes cluster of three nodes in three zones: a control plane, kube-proxy, CoreDNS, and a kubelet and containerd for each node.

The nodes share the kernel, one bridge and its address. Each has its own mount namespace, images and local volumes.
"""

import hashlib
import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from pathlib import Path

from ..engine import Skipped, pack, program, run, wait_for
from .isolation import CGROUPS, cover, shield

PROGRAMS = "etcd kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet coredns containerd ctr runc".split()
PROGRAMS += "helm kubectl conntrack iptables-restore ip openssl minio psql pgbench pg_dump".split()
NODES = {"node-a": "a", "node-b": "b", "node-c": "c"}
ADDRESS, PODS, SERVICES = "10.244.0.1", "10.244.0.0/16", "10.96.0.0/16"
VOLUMES_PER_NODE = 40
# Most clusters have 30, with which every rollout takes much longer.
DNS_CACHE_SECONDS = 5


def cni_plugins():
    found = [path for path in ("/usr/lib/cni", "/opt/cni/bin") if Path(path, "bridge").exists()]
    if not found:
        raise Skipped("the CNI plugins are not installed")
    return found[0]


class Machines:
    def __init__(self, directory):
        self.directory = directory
        self.images = []

    def spawn(self, name, *command, **options):
        """Starts a process that lasts as long as the namespaces."""
        with open(self.directory / f"{name}.log", "a") as log:
            subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options)

    def write(self, name, content):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def request(self, path, timeout=60):
        """The API server's response to a GET. It costs far less than kubectl."""
        verified = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.directory / "api/apiserver.crt"))
        request = urllib.request.Request(f"https://{ADDRESS}:6443{path}", headers={"Authorization": f"Bearer {(self.directory / 'token').read_text()}"})
        return urllib.request.build_opener(urllib.request.ProxyHandler({}), verified).open(request, timeout=timeout)

    def get(self, path):
        with self.request(path) as answer:
            return json.load(answer)

    def apply(self, *objects):
        run("kubectl", "apply", "--filename", self.write("objects.json", {"apiVersion": "v1", "kind": "List", "items": objects}))

    def add_image(self, tags, programs, **settings):
        """Makes an image of this machine's `programs`, which every node will import. `settings` are those of an OCI configuration."""
        work = self.directory / f"image-{len(self.images)}"
        (work / "root").mkdir(parents=True)
        if "alluvium" in programs:
            (work / "root/alluvium").symlink_to("bin/alluvium")
        pack(programs, work / "root", work / "layer.tar")
        with open(work / "layer.tar", "rb") as layer:
            layers = {"type": "layers", "diff_ids": [f"sha256:{hashlib.file_digest(layer, 'sha256').hexdigest()}"]}
        self.write(work / "config.json", {"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin"], **settings}, "rootfs": layers})
        self.write(work / "manifest.json", [{"Config": "config.json", "RepoTags": [f"localhost/{tag}" for tag in tags], "Layers": ["layer.tar"]}])
        self.images.append(work.with_suffix(".tar"))
        run("tar", "--create", "--remove-files", "--file", self.images[-1], "--directory", work, "manifest.json", "config.json", "layer.tar")

    def start(self):
        shield(self.directory)
        # By default all pods together would get as much CPU as one thread of Kubernetes or of the drills, and fail over for that.
        (CGROUPS / "cpu/k8s.io").mkdir()
        (CGROUPS / "cpu/k8s.io/cpu.shares").write_text("16384")
        self.add_image(["pause:1"], {"sleep": program("sleep")}, Entrypoint=["sleep", "infinity"], User="65535")
        for command in ("link set lo up", "link add pods address 02:00:00:00:00:01 type bridge", f"address add {ADDRESS}/16 dev pods", "link set pods up", f"route add {SERVICES} dev pods"):
            run("ip", *command.split())
        for name in ("ipv4/ip_forward", "bridge/bridge-nf-call-iptables"):
            Path("/proc/sys/net", name).write_text("1")
        self.start_control_plane()
        for number, name in enumerate(NODES):
            self.start_node(name, number)
        self.create_volumes()

        def are_ready():
            conditions = [condition for node in self.get("/api/v1/nodes")["items"] for condition in node["status"]["conditions"]]
            return sum((found["type"], found["status"]) == ("Ready", "True") for found in conditions) == len(NODES)

        wait_for("the nodes", are_ready, seconds=600)
        for image in self.images:
            image.unlink()
        cover(self.directory, "/etc/resolv.conf", f"nameserver {ADDRESS}\nsearch cluster.local\noptions ndots:3\n")

    def start_control_plane(self):
        directory, token = self.directory, secrets.token_hex()
        self.write("token", token)
        authority, key = directory / "api/apiserver.crt", directory / "accounts.key"
        configuration = {
            "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:6443", "certificate-authority": str(authority)}}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        kubeconfig = self.write("kubeconfig", {"apiVersion": "v1", "kind": "Config", **configuration})
        kubeconfig.chmod(0o600)
        os.environ.update(KUBECONFIG=str(kubeconfig), HOME=str(directory))
        run("openssl", "genrsa", "-out", key, "2048")
        self.spawn("etcd", "etcd", "--data-dir=/run/etcd")
        options = {
            "etcd-servers": "http://127.0.0.1:2379",
            "cert-dir": authority.parent,
            "advertise-address": ADDRESS,
            "service-cluster-ip-range": SERVICES,
            "token-auth-file": self.write("tokens.csv", f"{token},test,test,system:masters\n"),
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": key,
            "service-account-signing-key-file": key,
            "kubelet-preferred-address-types": "InternalIP",
            "feature-gates": "PodTopologyLabelsAdmission=true",
        }
        self.spawn("kube-apiserver", "kube-apiserver", *(f"--{name}={value}" for name, value in options.items()))
        wait_for("the API server", lambda: self.request("/readyz").read() == b"ok", seconds=600)
        common = [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        controllers = [f"--root-ca-file={authority}", f"--service-account-private-key-file={key}", f"--flex-volume-plugin-dir={directory}/plugins"]
        self.spawn("kube-controller-manager", "kube-controller-manager", *common, *controllers)
        self.spawn("kube-scheduler", "kube-scheduler", *common)
        # With zeros it leaves the settings of connection tracking alone, some of which belong to the whole machine.
        conntrack = [f"--conntrack-{name}=0" for name in ("max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait")]
        self.spawn("kube-proxy", "kube-proxy", common[0], "--hostname-override=node-a", f"--cluster-cidr={PODS}", "--oom-score-adj=0", *conntrack)
        zones = f"cluster.local {{\nbind {ADDRESS}\ncache\nkubernetes {{\nkubeconfig {kubeconfig} test\nttl {DNS_CACHE_SECONDS}\n}}\n}}\n"
        zones += f". {{\nbind {ADDRESS}\ntemplate ANY ANY {{\nrcode NXDOMAIN\n}}\n}}\n"
        self.spawn("coredns", "coredns", "-conf", self.write("Corefile", zones))

    def start_node(self, name, number):
        home = self.directory / name
        addresses = {"type": "host-local", "subnet": PODS, "dataDir": str(self.directory / "addresses"), "routes": [{"dst": "0.0.0.0/0"}]}
        bridge = {"type": "bridge", "bridge": "pods", "hairpinMode": True, "ipam": addresses}
        self.write(home / "cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]})
        containerd = f"""version = 2
            root = "{home}/containerd"
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "localhost/pause:1"
            restrict_oom_score_adj = true
            disable_apparmor = true
            cni = {{bin_dir = "{cni_plugins()}", conf_dir = "{home}/cni"}}"""
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "port": 10250 + number,
            "healthzPort": 0,
            # No other machine has a route to these namespaces.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "clusterDomain": "cluster.local",
            "clusterDNS": [ADDRESS],
            "resolvConf": "",
            "podLogsDir": str(home / "logs"),
            "volumePluginDir": str(home / "plugins"),
            # Mounted Secrets follow within this time. The default is a minute.
            "syncFrequency": "10s",
            # The memory and the disk are the machine's, and not the node's to manage.
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "failCgroupV1": False,
            "failSwapOn": False,
            "oomScoreAdj": 0,
            "evictionHard": {"memory.available": "0%"},
            "imageGCHighThresholdPercent": 100,
        }
        script = f"""set -e
            for path in /run /var/lib /var/log; do mount --types=tmpfs tmpfs $path; done
            mount --make-rshared /
            containerd --config {self.write(home / "containerd.toml", containerd)} &
            until [ -S /run/containerd/containerd.sock ]; do kill -0 $!; sleep 1; done
            for image in {" ".join(map(str, self.images))}; do ctr --namespace k8s.io images import $image; done
            exec kubelet --config={self.write(home / "kubelet.json", kubelet)} --kubeconfig=$KUBECONFIG --root-dir={home}/kubelet \\
                --cert-dir={home}/certificates --hostname-override={name} --node-ip={ADDRESS} --node-labels=topology.kubernetes.io/zone={NODES[name]}"""
        self.spawn(name, "unshare", "--mount", "bash", "-c", script)

    def create_volumes(self):
        """A default storage class of local volumes. A released one is not used again."""
        metadata = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        kind = {"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        objects = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": metadata, **kind}]
        for node in NODES:
            place = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}]}}
            for name in (f"{node}-{number}" for number in range(VOLUMES_PER_NODE)):
                (path := self.directory / "volumes" / name).mkdir(parents=True)
                spec = {"storageClassName": "local", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Ti"}}
                spec |= {"local": {"path": str(path)}, "nodeAffinity": place}
                objects.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec})
        self.apply(*objects)
