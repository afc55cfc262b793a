"""Stand-ins for two add-ons of a cluster: a network plugin that enforces NetworkPolicies, and the metrics API that autoscalers read."""

import http.server
import json
import ssl
import subprocess
import threading
import time
import urllib.parse

from ..engine import run, wait_for
from .machines import ADDRESS, NODES

METRICS = "metrics.k8s.io/v1beta1"


def selects(selector, found):
    if set(selector) - {"matchLabels"}:
        raise ValueError(f"only matchLabels is implemented: {selector}")
    return selector.get("matchLabels", {}).items() <= found["metadata"].get("labels", {}).items()


def filter_rules(machines):
    """The rules of iptables for the ingress policies of all pods. As with other plugins, traffic from the node itself always passes."""
    pods = [pod for pod in machines.get("/api/v1/pods")["items"] if pod["status"].get("podIP") and pod["status"]["phase"] in ("Pending", "Running")]
    namespaces = {found["metadata"]["name"]: found for found in machines.get("/api/v1/namespaces")["items"]}
    accepted, dropped = [], []
    for policy in machines.get("/apis/networking.k8s.io/v1/networkpolicies")["items"]:

        def addresses(peer):
            if "ipBlock" in peer:
                return [peer["ipBlock"]["cidr"]]
            own = {"matchLabels": {"kubernetes.io/metadata.name": policy["metadata"]["namespace"]}}
            near = [pod for pod in pods if selects(peer.get("namespaceSelector", own), namespaces[pod["metadata"]["namespace"]])]
            return [pod["status"]["podIP"] for pod in near if selects(peer.get("podSelector", {}), pod)]

        for target in addresses({"podSelector": policy["spec"]["podSelector"]}):
            dropped.append(f"-A POLICIES -d {target} -j DROP")
            for rule in policy["spec"].get("ingress", []):
                sources = [source for peer in rule["from"] for source in addresses(peer)] if rule.get("from") else ["0.0.0.0/0"]
                ports = ",".join(str(port["port"]) for port in rule["ports"])
                accepted += [f"-A POLICIES -s {source} -d {target} -p tcp -m multiport --dports {ports} -j ACCEPT" for source in sources]
    return ["-A POLICIES -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT", *accepted, *dropped]


def enforce_policies(machines):
    """Follows the pods and the policies, about a second behind."""
    # In the table mangle, whose chain FORWARD sees the addresses behind Services, and which kube-proxy leaves alone.
    run("iptables", "--table=mangle", "--new-chain", "POLICIES")
    run("iptables", "--table=mangle", "--append", "FORWARD", "--jump", "POLICIES")
    changed = threading.Event()

    def watch(path):
        while True:
            with machines.request(f"{path}?watch=true", timeout=None) as events:
                for _ in events:
                    changed.set()

    def follow():
        while changed.wait():
            changed.clear()
            text = "\n".join(["*mangle", ":POLICIES -", *filter_rules(machines), "COMMIT", ""])
            subprocess.run(["iptables-restore", "--noflush", "--wait"], input=text, text=True, check=True)
            time.sleep(1)

    for path in ("/api/v1/pods", "/apis/networking.k8s.io/v1/networkpolicies"):
        threading.Thread(target=watch, args=[path], daemon=True).start()
    threading.Thread(target=follow, daemon=True).start()


def pod_metrics(machines, path, query):
    """The CPU use of the pods that a request selects, as their kubelets measure it."""
    pods = machines.get(f"/api/v1/namespaces/{path.split('/')[-2]}/pods?{query}")["items"]
    selected = {pod["metadata"]["uid"]: pod["metadata"] for pod in pods}
    for node in NODES:
        for pod in machines.get(f"/api/v1/nodes/{node}/proxy/stats/summary?only_cpu_and_memory=true")["pods"]:
            measured = [found for found in pod["containers"] or [] if "usageNanoCores" in found.get("cpu", {})]
            if measured and pod["podRef"]["uid"] in selected:
                containers = [{"name": found["name"], "usage": {"cpu": f"{found['cpu']['usageNanoCores']}n"}} for found in measured]
                yield {"metadata": selected[pod["podRef"]["uid"]], "timestamp": measured[0]["cpu"]["time"], "window": "10s", "containers": containers}


def serve_metrics(machines):
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            url = urllib.parse.urlsplit(self.path)
            if url.path == f"/apis/{METRICS}":
                pods = {"name": "pods", "kind": "PodMetrics", "namespaced": True, "verbs": ["list"]}
                answer = {"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": METRICS, "resources": [pods]}
            elif url.path.endswith("/pods") and "/namespaces/" in url.path:
                answer = {"apiVersion": METRICS, "kind": "PodMetricsList", "items": list(pod_metrics(machines, url.path, url.query))}
            else:
                return self.send_error(404)
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

        def log_message(self, *_):
            pass

    server, context = http.server.ThreadingHTTPServer((ADDRESS, 4443), Handler), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(machines.directory / "api/apiserver.crt", machines.directory / "api/apiserver.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    name, (group, version) = {"name": "metrics", "namespace": "kube-system"}, METRICS.split("/")
    spec = {"group": group, "version": version, "service": {**name, "port": 4443}, "insecureSkipTLSVerify": True}
    machines.apply(
        {"apiVersion": "v1", "kind": "Service", "metadata": name, "spec": {"type": "ExternalName", "externalName": ADDRESS}},
        {
            "apiVersion": "apiregistration.k8s.io/v1",
            "kind": "APIService",
            "metadata": {"name": f"{version}.{group}"},
            "spec": {**spec, "groupPriorityMinimum": 100, "versionPriority": 100},
        },
    )
    wait_for("the metrics API", lambda: machines.get(f"/apis/{METRICS}"))
