"""Drills of the chart's defences: secrets, certificates, access rules and network policies."""

import os
import re
import secrets
import subprocess
from pathlib import Path

from ..clients import Writer
from ..engine import Failure, run, succeeds, wait_for
from ..operations import expect
from .machines import ADDRESS
from .release import CHART, COMPONENT, NAME, NAMESPACE, SECRET

CLUSTER = "cluster-token cluster-key.pem"
# For each tier, the keys of the generated Secret that it may read, besides certificates.
MAY_READ = {
    "log": f"{CLUSTER} encryption-key s3-credentials-log",
    "pages": f"{CLUSTER} encryption-key s3-credentials-pages",
    "compactor": f"{CLUSTER} encryption-key s3-credentials-pages",
    "compute": f"{CLUSTER} encryption-key s3-credentials-compute clients-key.pem postgres-password gateway-token",
    "control": f"{CLUSTER} encryption-key s3-credentials-control clients-key.pem tokens",
    "store": "s3-user s3-password store-key.pem",
    "gateway": "gateway-token clients-key.pem",
}


def defaults(cluster, _):
    """Each pod has only its own secrets; clients need TLS; DDL is audited; no volume has a row in plain text; access rules are reloaded."""
    cluster.start()
    private = {text: key for key, text in cluster.secret().items() if "BEGIN CERTIFICATE" not in text}
    for name, pod in cluster.pods(*MAY_READ).items():
        root = Path(f"/proc/{cluster.processes(pod)[0]}/root")
        found = {private.get(file.read_text()) for file in root.glob("secrets/**/*") if file.is_file()} - {None}
        expect(found == set(MAY_READ[pod["metadata"]["labels"][COMPONENT]].split()), f"{name} has {sorted(found)}")
        expect(not (root / "var/run/secrets").exists(), f"{name} has a token for the Kubernetes API")
    expect(not succeeds(*cluster.psql(), "--command", "SELECT 1", "sslmode=disable"), "a client without TLS is admitted")
    expect((client := cluster.sql("SELECT host(inet_client_addr())")) == ADDRESS, f"the client appears as {client}")

    marker = secrets.token_hex(12)
    cluster.sql(f"DROP TABLE IF EXISTS marked; CREATE TABLE marked AS SELECT '{marker}' || md5(n::text) FROM generate_series(1, 1000) n")
    audit = cluster.volume(f"audit-{cluster.node('primary', 'PRIMARY')}") / "audit.log"
    expect("CREATE TABLE marked" in audit.read_text(), "the audit log lacks the statement")
    # Page servers flush when they stop.
    cluster.kubectl("delete", "pods", *cluster.pods("pages"))
    cluster.wait_until_ready()
    volumes = cluster.directory / "volumes"
    (volumes / "canary").write_text(marker)
    expect((found := run("grep", "-rlF", marker, volumes)) == str(volumes / "canary"), f"the search finds {found}")

    before = {pod["metadata"]["uid"] for pod in cluster.pods("compute").values()}
    cluster.install({"accessRules": "hostssl template1 all all reject\nhostssl all all all scram-sha-256"})
    wait_for("the new rule", lambda: "pg_hba.conf rejects" in subprocess.run([*cluster.psql(), "-c", "", "template1"], capture_output=True, text=True).stderr)
    expect(before == {pod["metadata"]["uid"] for pod in cluster.pods("compute").values()}, "the computes were restarted")
    return f"{len(cluster.pods(*MAY_READ))} pods have only their own secrets; verify-full connects; no row in any volume"


def network(cluster, _):
    """Other pods reach only the ports that the network policies open to them."""
    cluster.start()
    ports = {"log": [6300, 8432], "pages": [6400, 8432], "compactor": [8432], "compute": [5432, 6500, 8432], "control": [8430], "gateway": [5432, 5433, 4444, 4445], "store": [9000]}
    # An idle compute does not listen for clients.
    primary, standby = (cluster.pods()[cluster.node("primary", state)] for state in ("PRIMARY", "STANDBY"))
    chosen = {tier: next(iter(cluster.pods(tier).values())) for tier in ports} | {"compute": primary}
    targets = {(tier, port): chosen[tier]["status"]["podIP"] for tier in ports for port in ports[tier]}
    script = "import socket, sys; print(*(int(socket.socket().connect_ex((host, int(port))) == 0) for host, port in zip(sys.argv[1::2], sys.argv[2::2])))"

    def reached(pod):
        namespace = ["nsenter", f"--net=/proc/{cluster.processes(pod)[0]}/ns/net"]
        answers = run(*namespace, "python3", "-c", f"import socket; socket.setdefaulttimeout(1); {script}", *(word for (_, port), host in targets.items() for word in (host, port)))
        return {target for target, answer in zip(targets, answers.split()) if answer == "1"}

    def stranger(namespace):
        container = {"name": "idle", "image": "localhost/pause:1", "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
        spec = {"containers": [container], "terminationGracePeriodSeconds": 0, "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}}
        succeeds("kubectl", "create", "namespace", namespace)
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "stranger", "namespace": namespace}, "spec": spec}
        wait_for("the namespace's service account", lambda: cluster.machines.apply(pod) or True)
        run("kubectl", f"--namespace={namespace}", "wait", "--for=condition=Ready", "--timeout=2m", "pod/stranger")
        return cluster.machines.get(f"/api/v1/namespaces/{namespace}/pods/stranger")

    of_clients = {("gateway", port) for port in ports["gateway"]}
    cases = {
        "another namespace": (stranger("default"), set()),
        "the same namespace": (stranger(NAMESPACE), of_clients),
        "monitoring": (stranger("monitoring"), {target for target in targets if target[1] in (8430, 8432)}),
        "a compute": (standby, set(targets) - {("control", 8430)}),
        "a gateway": (list(cluster.pods("gateway").values())[-1], {("compute", 5432), ("compute", 8432)} | of_clients),
    }
    for name, (pod, allowed) in cases.items():
        expect((found := reached(pod)) == allowed, f"{name} reaches {sorted(found)} instead of {sorted(allowed)}")
    run("kubectl", "delete", "pods", "--all-namespaces", "--field-selector=metadata.name=stranger")
    return f"of {len(targets)} ports, " + ", ".join(f"{name} reaches {len(allowed)}" for name, (_, allowed) in cases.items())


def rotation(cluster, _):
    """All tokens are replaced under load, in the documented steps, and the old ones stop working."""
    cluster.start()
    files, old = cluster.directory / "secrets", cluster.token
    for name, text in cluster.secret().items():
        cluster.machines.write(files / name, text)

    def tokens():
        return {",".join(process["tokens"]) for process in cluster.api("clusters/main/processes")["processes"]}

    with Writer(cluster) as writer:
        for step in ("add", "switch", "drop"):
            said = run(cluster.binary, "ctl", "rotate-tokens", files, "--step", step)
            manifest = cluster.kubectl("create", "secret", "generic", SECRET, f"--from-file={files}", "--dry-run=client", "--output=json")
            cluster.kubectl("replace", "--filename", cluster.machines.write("secret.json", manifest))
            cluster.read_token()
            wanted = re.search(r"shows the tokens (\S+)", said)[1]
            wait_for(f"the tokens {wanted}", lambda: tokens() == {wanted})
        writer.wait_for_progress()
    cluster.token = old
    try:
        cluster.api("clusters")
    except Failure as error:
        expect("UNAUTHENTICATED" in str(error), str(error))
    else:
        raise Failure("the old API token still works")
    cluster.read_token()
    return writer.verify()


def reinstall(cluster, _):
    """An upgrade and an uninstallation keep the secrets, no rendering has one, and no new key is generated for an existing database."""
    cluster.start()
    cluster.sql("DROP TABLE IF EXISTS kept; CREATE TABLE kept AS SELECT generate_series(1, 1000) AS id")
    before = cluster.secret()
    expect(not re.search(r"^kind: Secret$", cluster.helm("template", NAME, CHART, *cluster.values()), re.MULTILINE), "the chart renders a Secret")
    cluster.install()
    cluster.uninstall()
    expect(cluster.secret() == before, "the secrets have changed")
    cluster.kubectl("delete", "secret", SECRET)
    expect(not succeeds("helm", f"--namespace={NAMESPACE}", "install", NAME, CHART, *cluster.values()), "the chart is installed without the key")
    expect("restore it from your copy" in (said := cluster.kubectl("logs", f"job/{SECRET}")), said)
    expect(not (left := cluster.kubectl("get", "roles,rolebindings", "--output=name")), f"the failed job has left {left}")
    cluster.uninstall()
    cluster.put_secret(SECRET, {"encryption-key": before["encryption-key"]})
    cluster.install()
    cluster.wait_until_ready()
    expect((found := cluster.sql("SELECT count(*) FROM kept")) == "1000", f"{found} rows are left")
    return f"{len(before)} secrets kept; without the Secret the installation is refused, and with only its key the rows are back"


def own_secrets(cluster, _):
    """Another store, with certificates and a key of the operator's own; a renewed certificate is taken up without a restart."""

    def issue(name, *hosts):
        directory = cluster.directory / f"{name}-{secrets.token_hex(4)}"
        run(cluster.binary, "ctl", "certificates", directory, *hosts)
        files = {key: (directory / f"{part}.pem").read_text() for key, part in {"ca.crt": "authority", "tls.crt": "certificate", "tls.key": "key"}.items()}
        cluster.put_secret(name, files)
        return files

    store, password, key = issue("own-authority", ADDRESS), secrets.token_hex(), secrets.token_hex(32)
    cluster.machines.write("minio-certificates/private.key", store["tls.key"])
    certificates = cluster.machines.write("minio-certificates/public.crt", store["tls.crt"]).parent
    root = {**os.environ, "MINIO_ROOT_USER": "drill", "MINIO_ROOT_PASSWORD": password, "MINIO_UPDATE": "off"}
    cluster.machines.spawn("minio", "minio", "server", cluster.directory / "minio", f"--address={ADDRESS}:9000", f"--certs-dir={certificates}", env=root)
    cluster.put_secret("own-account", {"credentials": f"[default]\naws_access_key_id = drill\naws_secret_access_key = {password}\n"})
    cluster.put_secret("own-key", {"encryption-key": key})
    issue("own-clients", *cluster.hosts.values())
    issue("own-cluster", f"*.{NAME}-nodes.{NAMESPACE}.svc.cluster.local")
    changes = {"bundledStore.enabled": "false", "store.endpoint": f"https://{ADDRESS}:9000", "store.authority": "own-authority", "cache.replicas": 1}
    changes |= {f"store.credentials.{account}": "own-account" for account in ("log", "pages", "compute", "control")}
    changes |= {"encryption.secretName": "own-key", "tls.clients.secretName": "own-clients", "tls.cluster.secretName": "own-cluster"}
    cluster.start({**changes, "tls.clientAuthority.secretName": "own-clients"})
    cluster.is_reusable = False
    with Writer(cluster) as writer:
        writer.wait_for_progress()
        [log, *_] = cluster.pods("log").values()
        expect(Path(f"/proc/{cluster.processes(log)[0]}/root/secrets/encryption/encryption-key").read_text() == key, "the log has another key")
        issue("own-clients", *cluster.hosts.values())
        cluster.read_token()
        wait_for("the new certificate", lambda: cluster.sql("SELECT 1") and cluster.sql("SELECT 1", "read"))
    cluster.wait_until_healthy()
    return writer.verify()
