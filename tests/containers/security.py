"""Drills of the cluster's defences: a capture of its traffic, and the store's accounts."""

import configparser
import contextlib
import hashlib
import hmac
import http.client
import secrets
import socket
import ssl
import struct
import threading
import time

from .backups import layers
from .cluster import LOG_NODES
from .engine import Failure, run, succeeds, wait_for
from .operations import expect

ETH_P_ALL, SOL_PACKET, PACKET_STATISTICS, SO_RCVBUFFORCE = 3, 263, 6, 33
ROWS = 20_000


class Capture:
    """Searches every packet of this network namespace for texts, for the duration of a `with` block. It needs root."""

    def __init__(self, texts):
        self.texts = {name: text.encode() for name, text in texts.items()}
        self.found, self.bytes, self.dropped = set(), 0, 0
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.search, daemon=True)

    def __enter__(self):
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ALL))
        self.socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 256 << 20)
        self.socket.settimeout(0.2)
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.thread.join()
        _, self.dropped = struct.unpack("II", self.socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        self.socket.close()

    def search(self):
        while not self.stopped.is_set():
            with contextlib.suppress(TimeoutError):
                packet = self.socket.recv(1 << 17)
                self.bytes += len(packet)
                self.found.update(name for name, text in self.texts.items() if text in packet)


def eavesdropper(cluster, _):
    """No row is in the traffic, the volumes or the buckets after writes, spills, the console, a restart and a backup."""
    cluster.start()
    marker, canary = secrets.token_hex(12), secrets.token_hex(12)
    texts = {"a row": marker, "the canary": canary, "the API's token": cluster.token, "a request to the store": "AWS4-HMAC-SHA256"}
    texts |= {name: cluster.secret(name) for name in ("cluster-token", "gateway-token", "postgres-password")}

    def verified(statement, port="write"):
        return run(*cluster.psql(port), "--command", statement, f"host=localhost sslmode=verify-full sslrootcert={cluster.authority}")

    count = f"SELECT count(*) FROM marked WHERE note LIKE '{marker}%'"
    with Capture(texts) as capture:
        verified(f"DROP TABLE IF EXISTS marked; CREATE TABLE marked AS SELECT '{marker}' || md5(n::text) AS note FROM generate_series(1, {ROWS}) n")
        expect(verified("SET work_mem = '64kB'; SELECT note FROM marked ORDER BY note").count(marker) == ROWS, "the sort lacks rows")
        wait_for("the standby", lambda: verified(count, "read") == str(ROWS))
        request = {"user": "postgres", "password": texts["postgres-password"], "database": "postgres", "sql": "TABLE marked LIMIT 1"}
        expect(marker in str(answer := cluster.api("clusters/main/branches/main/sql", "POST", request)), f"the editor answers {answer}")
        # The rows then go through the store, and come back from page servers.
        for tier in (["compute1", "compute2", "compute3", "compute4"], ["pages1", "pages2"]):
            cluster.compose("stop", *tier)
        cluster.compose("restart", *LOG_NODES)
        cluster.compose("up", "--detach", "--no-build")
        wait_for("the restarted cluster", lambda: verified(count) == str(ROWS))
        cluster.ctl_alone("backup", "create", "--backup-to", f"s3://overheard/{secrets.token_hex(4)}")
        expect(not succeeds(*cluster.psql(), "--command", "SELECT 1", "sslmode=disable"), "a client without TLS is admitted")
        # A text that does travel between two containers without TLS, and after all others.
        cluster.ctl("health", f"/healthz?{canary}", "--api", "http://log1:8432")
        wait_for("the canary in the capture", lambda: "the canary" in capture.found)
    expect(capture.found == {"the canary"}, f"the traffic has {', '.join(sorted(capture.found))}")
    expect(not capture.dropped, f"{capture.dropped} packets were not captured")

    project = f"{cluster.engine.project}_"
    volumes = [name.removeprefix(project) for name in cluster.engine.call("volume", "ls", "--quiet").split() if name.startswith(project)]
    cluster.on_volume("store", f"echo {canary} > /volume/canary")
    found = {name: cluster.on_volume(name, f"grep -rlF -e {marker} -e {canary} /volume; true") for name in volumes}
    cluster.on_volume("store", "rm /volume/canary")
    expect((found := {name: files for name, files in found.items() if files}) == {"store": "/volume/canary"}, f"the search finds {found}")
    return f"no row, password or token in {capture.bytes >> 20} MiB of packets, and no row in {len(volumes)} volumes"


def store_request(cluster, tier, method, path):
    """The status of a request to the store with a tier's credentials, signed with AWS Signature Version 4."""
    credentials = configparser.ConfigParser()
    credentials.read_string(cluster.on_volume(f"secrets-store-{tier}", "cat /volume/s3-credentials"))
    now, empty = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256().hexdigest()
    headers, scope = {"host": "store:9000", "x-amz-content-sha256": empty, "x-amz-date": now}, f"{now[:8]}/us-east-1/s3/aws4_request"
    request = "\n".join([method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", ";".join(headers), empty])
    key = f"AWS4{credentials['default']['aws_secret_access_key']}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
        key = hmac.digest(key, part.encode(), "sha256")
    signer = f"Credential={credentials['default']['aws_access_key_id']}/{scope}, SignedHeaders={';'.join(headers)}"
    context = ssl.create_default_context(cadata=cluster.secret("store-authority.pem"))
    with contextlib.closing(http.client.HTTPConnection("store")) as connection:
        connection.sock = context.wrap_socket(socket.create_connection((cluster.address("store"), 9000), 60), server_hostname="store")
        connection.request(method, path, headers={**headers, "authorization": f"AWS4-HMAC-SHA256 {signer}, Signature={key.hex()}"})
        return connection.getresponse().status


def accounts(cluster, _):
    """The store refuses each tier the objects of the others; a compute cannot delete a layer."""
    cluster.start()
    cluster.sql("DROP TABLE IF EXISTS flushed; CREATE TABLE flushed AS SELECT generate_series(1, 1000) AS id")
    # Page servers flush when they stop.
    cluster.compose("restart", "pages1", "pages2")
    layer = min(wait_for("a layer", lambda: layers(cluster, "alluvium"))).removeprefix("/volume")
    copy, point = layer.split("/shards/")[0] + "/columns/drill", "/alluvium/database/log/recovery"
    cases = [
        *((tier, method, layer, 403) for tier in ("compute", "log") for method in ("DELETE", "PUT", "GET")),
        *((tier, "DELETE", point, 403) for tier in ("compute", "pages")),
        *((tier, "GET", "/minio/admin/v3/list-users", 403) for tier in ("compute", "control")),
        ("pages", "GET", layer, 200),
        ("compute", "PUT", copy, 200),
        ("compute", "DELETE", copy, 204),
    ]
    for *request, expected in cases:
        if (status := store_request(cluster, *request)) != expected:
            raise Failure(f"{' '.join(request)}: status {status} instead of {expected}")
    wait_for("a healthy cluster", lambda: cluster.api("clusters/main/health")["state"] == "OK")
    expect("AccessDenied" not in cluster.logs(), "the store has refused a tier a request that it needs")
    return f"{sum(case[-1] == 403 for case in cases)} requests refused, among them a compute's DELETE of a layer"
