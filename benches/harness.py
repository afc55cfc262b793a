"""Starts Alluvium and a local PostgreSQL for the benchmarks, drives them, and measures what they use."""

import argparse
import collections
import contextlib
import glob
import http.client
import json
import os
import pwd
import re
import signal
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")
ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
POSTGRES = "/opt/alluvium-tests/postgresql/bin"
# Of Alluvium. PostgreSQL has the page cache of the whole machine besides its buffers.
MEMORY = "8GiB"
# `benches/run --smallest` only tries the scripts. A trial enforces no performance target, and hardly waits for background work.
IS_TRIAL = os.environ.get("BENCH_TRIAL") == "1"
TRIAL_PAUSE_SECONDS = 0.1
RECENT_PORTS = collections.deque(maxlen=256)


def record(name, **values):
    """Appends a result as a line of JSON to the file that BENCH_RESULTS names, if any. A name may have one for each round."""
    if path := os.environ.get("BENCH_RESULTS"):
        with open(path, "a") as file:
            print(json.dumps({"name": name, **values}), file=file)


def figure(value):
    """Formats a figure of a table with about three digits."""
    return "" if value is None else f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def miss_target(message):
    """Reports a missed performance target. The benchmark then fails, unless it is a trial."""
    if not IS_TRIAL:
        sys.exit(message)
    print(message, file=sys.stderr)


def free_port():
    """A port that is free, and is none of the last ones returned, whose servers may not have bound them yet."""
    while True:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        if port not in RECENT_PORTS:
            RECENT_PORTS.append(port)
            return port


def cpu_seconds(pid, with_children):
    """CPU of a process; with its live and its ended children if asked."""

    def fields(process):
        with open(f"/proc/{process}/stat") as stat:
            return stat.read().rsplit(")", 1)[1].split()

    own = fields(pid)
    ticks = int(own[11]) + int(own[12])
    if with_children:
        ticks += int(own[13]) + int(own[14])
        for path in glob.glob("/proc/[0-9]*/stat"):
            try:
                other = fields(path.split("/")[2])
            except OSError:
                continue
            if other[1] == str(pid):
                ticks += int(other[11]) + int(other[12])
    return ticks / TICKS


def exact_cpu_seconds(pid):
    """CPU of a process without its children, from the clock that `clock_getcpuclockid` names."""
    return time.clock_gettime((~pid << 3) | 2)


def stored_mib(directory):
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.path.getsize(os.path.join(parent, name))
    return total >> 20


def resident_mib(process):
    with open(f"/proc/{process.pid}/status") as status:
        return int(re.search(r"VmRSS:\s*(\d+)", status.read()).group(1)) >> 10


def postgres_identity():
    """Who PostgreSQL's programs run as: they refuse to run as root."""
    if os.getuid() != 0:
        return {}
    user = pwd.getpwnam("postgres")
    return {"user": user.pw_uid, "group": user.pw_gid, "cwd": "/"}


class Server:
    name = ""
    with_children = False

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def psql(self, sql):
        command = ["psql", "-X", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", sql, self.url]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    def use_locale(self, locale):
        """Points `url` at a database with an ICU locale, such as `en-US`. The database is created if it is missing."""
        name = "locale_" + re.sub(r"\W", "_", locale).lower()
        if not self.psql(f"SELECT 1 FROM pg_database WHERE datname = '{name}'"):
            self.psql(f"CREATE DATABASE {name} TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE '{locale}'")
        self.url = f"{self.url.rpartition('/')[0]}/{name}"

    def log_bytes(self):
        high, low = self.psql("SELECT pg_current_wal_lsn()").split("/")
        return (int(high, 16) << 32) + int(low, 16)

    def cpu(self):
        return cpu_seconds(self.process.pid, self.with_children)

    def peak_mib(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.search(r"VmHWM:\s*(\d+)", status.read()).group(1)) >> 10

    def wait_until_idle(self, quiet_seconds=3):
        """Waits for background work to end, ten minutes at most, so that its CPU is not counted for a query."""
        if IS_TRIAL:
            time.sleep(TRIAL_PAUSE_SECONDS)
            return
        for _ in range(int(600 / quiet_seconds)):
            before = self.cpu()
            time.sleep(quiet_seconds)
            if self.cpu() - before < quiet_seconds / 20:
                return

    def wait(self):
        for _ in range(300):
            if subprocess.run(["psql", "-X", "-c", "SELECT 1", self.url], capture_output=True).returncode == 0:
                return
            time.sleep(0.1)
        sys.exit(f"{self.name} did not start")

    def stop(self):
        self.process.send_signal(signal.SIGINT if self.with_children else signal.SIGTERM)
        self.process.wait(30)


class Alluvium(Server):
    name = "alluvium"

    def __init__(self, directory, binary, memory=MEMORY, options=(), prefix=(), admin="127.0.0.1:0"):
        port = free_port()
        self.url = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        command = [*prefix, binary, "dev", "--listen", f"127.0.0.1:{port}", "--admin-listen", admin]
        command += ["--memory", memory, "--data-dir", os.path.join(directory, "alluvium"), *options]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.wait()


class PostgreSQL(Server):
    name = "postgres"
    with_children = True

    def __init__(self, directory, programs, shared_buffers="1GB", more_settings=(), initdb_options=()):
        port = free_port()
        self.url = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        data = os.path.join(directory, "postgres")
        os.makedirs(data, exist_ok=True)
        identity = postgres_identity()
        if identity:
            os.chown(data, identity["user"], identity["group"])
            os.chmod(directory, 0o755)
        initialize = [f"{programs}/initdb", "-D", data, "-U", "postgres", "-A", "trust", "--no-sync", *initdb_options]
        if not os.listdir(data):
            subprocess.run(initialize, check=True, capture_output=True, **identity)
        settings = {"port": port, "shared_buffers": shared_buffers, "listen_addresses": "127.0.0.1", "max_wal_size": "4GB"}
        settings |= {"unix_socket_directories": "", "fsync": "on", "autovacuum": "on"} | dict(more_settings)
        command = [f"{programs}/postgres", "-D", data]
        command += [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **identity)
        self.wait()


class Quorum(PostgreSQL):
    """PostgreSQL with two standbys. A commit waits until one of them has it on disk. `more_settings` apply to all three."""

    def __init__(self, directory, programs, shared_buffers="1GB", more_settings=(), standby_buffers="256MB"):
        super().__init__(directory, programs, shared_buffers, more_settings)
        self.standbys = []
        user, data = postgres_identity(), os.path.join(directory, "postgres")
        with open(os.path.join(data, "pg_hba.conf"), "a") as rules:
            rules.write("host replication postgres 127.0.0.1/32 trust\n")
        self.psql("SELECT pg_reload_conf()")
        for number in (1, 2):
            copy = os.path.join(directory, f"standby-{number}")
            os.mkdir(copy, 0o700)
            if user:
                os.chown(copy, user["user"], user["group"])
            source = ["-d", self.url, "-D", copy, "-R", "-X", "stream", "--checkpoint=fast"]
            subprocess.run([f"{programs}/pg_basebackup", *source], check=True, capture_output=True, **user)
            settings = {"port": free_port(), "listen_addresses": "127.0.0.1", "unix_socket_directories": ""}
            settings |= {"shared_buffers": standby_buffers, "fsync": "on"} | dict(more_settings)
            command = [f"{programs}/postgres", "-D", copy]
            command += [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]
            self.standbys.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **user))
        for _ in range(300):
            if self.psql("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'") == "2":
                break
            time.sleep(0.1)
        self.psql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")
        self.psql("SELECT pg_reload_conf()")
        time.sleep(0.5)
        if self.psql("SHOW synchronous_standby_names") != "ANY 1 (*)":
            sys.exit("the standbys are not synchronous")

    def cpu(self):
        return super().cpu() + sum(cpu_seconds(standby.pid, True) for standby in self.standbys)

    def stop(self):
        super().stop()
        for standby in self.standbys:
            standby.send_signal(signal.SIGINT)
            standby.wait(60)


def pgbench(server, arguments, seconds, clients):
    cpu, log = server.cpu(), server.log_bytes()
    command = ["pgbench", "-n", "-T", str(seconds), "-c", str(clients), "-j", str(min(clients, 2)), *arguments]
    run = subprocess.run([*command, server.url], capture_output=True, text=True)
    if run.returncode != 0:
        sys.exit(f"{server.name}: {run.stderr}")
    count = int(re.search(r"transactions actually processed: (\d+)", run.stdout).group(1))
    rate = float(re.search(r"tps = ([\d.]+)", run.stdout).group(1))
    failed = re.search(r"number of failed transactions: (\d+)", run.stdout)
    if failed and failed.group(1) != "0":
        sys.exit(f"{server.name}: {failed.group(1)} transactions failed")
    # PostgreSQL's processes of this run end now: while they do, their time is counted neither as theirs nor as their
    # parent's.
    time.sleep(0.5)
    return rate, (server.cpu() - cpu) * 1e6 / count, (server.log_bytes() - log) / count


def delay(owner, port, round_trip_us):
    """Starts a proxy that delays what goes to and comes from a port, as one of `owner.running`. Returns its own port."""
    program, own = owner.path("delay"), free_port()
    if not os.path.exists(program):
        subprocess.run(["cc", "-O2", "-pthread", "-o", program, os.path.join(ROOT, "benches/clients/delay.c")], check=True)
    owner.running[f"delay-{port}"] = subprocess.Popen([program, str(own), str(port), str(round_trip_us // 2)])
    return own


def arguments(description):
    """A parser with the options that name the programs."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", default=os.path.join(ROOT, "target/release/alluvium"))
    parser.add_argument("--postgres", default=POSTGRES, help="directory of PostgreSQL's programs")
    return parser


class Minio:
    """MinIO with one bucket, behind a proxy that adds `delay_ms` to each request. `options` name it to the tiers."""

    def __init__(self, directory, program, delay_ms):
        self.directory, port = directory, free_port()
        os.environ |= {"AWS_ACCESS_KEY_ID": "bench", "AWS_SECRET_ACCESS_KEY": "bench-secret"}
        environment = os.environ | {"MINIO_ROOT_USER": "bench", "MINIO_ROOT_PASSWORD": "bench-secret", "MINIO_BROWSER": "off"}
        # MinIO takes a directory that exists at its start for a bucket.
        self.bucket = self.path("minio/bench")
        os.makedirs(self.bucket)
        command = [program, "server", "--quiet", "--address", f"127.0.0.1:{port}", self.path("minio")]
        self.running = {"minio": subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)}
        for _ in range(300):
            with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{port}/minio/health/cluster", timeout=1):
                break
            time.sleep(0.1)
        endpoint = f"http://127.0.0.1:{delay(self, port, delay_ms * 1000) if delay_ms else port}"
        self.options = ["--store", "s3://bench/database", "--store-endpoint", endpoint, "--store-region", "us-east-1"]

    def path(self, name):
        return os.path.join(self.directory, name)

    def stop(self):
        for process in self.running.values():
            process.kill()
            process.wait()


def make_secrets(directory, binary):
    """Generates certificates, tokens and keys as Compose does. Returns the directory that has them all."""
    secrets = Path(directory, "secrets")
    hosts = ["--client-hosts", "127.0.0.1", "--cluster-hosts", "127.0.0.1"]
    command = [binary, "ctl", "secrets", secrets, "--distribute", Path(directory, "distributed"), "--quiet", *hosts]
    subprocess.run(command, check=True, stdout=sys.stderr)
    return secrets


class Cluster(Server):
    """Three log nodes and a page server, each a process. Two computes with --standby, a gateway and `control` are started on request.

    `page_options` replace those of the page servers. With `round_trip_us`, computes reach them through a proxy that adds that delay.
    `log_options` are added to those of each log node, and `shared_options` to those of every process but the gateway.
    With `is_secure`, clients and tiers use TLS, and the data is encrypted. With `has_zones`, each process of a tier has its own zone.
    """

    name = "alluvium"
    compute_role = "--standby"

    def __init__(
        self, directory, binary, page_options=(), round_trip_us=0, log_options=(), shared_options=(), page_servers=1, is_secure=False, has_zones=False
    ):
        self.directory, self.binary, self.has_zones = directory, binary, has_zones
        self.running, self.commands, self.admins = {}, {}, {}
        self.shared_options, self.client_tls, self.authority = list(shared_options), [], []
        self.secrets, self.tls, self.password = None, None, "bench"
        if is_secure:
            self.secure()
        # A compute asks for a password; libpq and the first start of a database take it from here.
        os.environ |= {"PGPASSWORD": self.password, "ALLUVIUM_INITIAL_PASSWORD": self.password}
        ports = {node: free_port() for node in (1, 2, 3)}
        peers = ",".join(f"{node}=127.0.0.1:{port}" for node, port in ports.items())
        self.peers, self.log_options = peers, log_options
        for node in ports:
            self.start_log(node)
        self.log = ",".join(f"127.0.0.1:{port}" for port in ports.values())
        for number in range(1, page_servers + 1):
            self.start_page_server(number, page_options or ["--store", f"file://{self.path('objects')}", "--memory", "512MiB"], round_trip_us)
        self.compute_options = ["--memory", "512MiB"]
        self.computes = {name: (free_port(), free_port()) for name in ("compute-1", "compute-2")}

    def secure(self):
        secrets = self.secrets = make_secrets(self.directory, self.binary)
        self.password = (secrets / "postgres-password").read_text().strip()
        self.authority = [f"--cluster-tls-authority={secrets}/cluster-authority.pem"]
        self.shared_options += [*self.authority, f"--cluster-tls-certificate={secrets}/cluster-certificate.pem"]
        self.shared_options += [f"--cluster-tls-key={secrets}/cluster-key.pem", f"--cluster-token-file={secrets}/cluster-token"]
        self.shared_options += [f"--encryption-key-file={secrets}/encryption-key"]
        self.client_tls = [f"--tls-certificate={secrets}/clients-certificate.pem", f"--tls-key={secrets}/clients-key.pem"]
        self.tls = ssl.create_default_context(cafile=secrets / "cluster-authority.pem")
        self.tls.load_verify_locations(secrets / "clients-authority.pem")
        self.tls.load_cert_chain(secrets / "cluster-certificate.pem", secrets / "cluster-key.pem")

    def open(self):
        for name in self.computes:
            self.start_compute(name)
        self.wait_for("/primary", 60)
        self.wait_for("/replica", 60)

    def path(self, name):
        return os.path.join(self.directory, name)

    def start(self, name, *arguments):
        self.commands[name] = arguments
        with open(self.path(f"{name}.txt"), "a") as log:
            self.running[name] = subprocess.Popen([self.binary, *arguments], stdout=log, stderr=subprocess.STDOUT)

    def admin_address(self, name, port=None):
        """Notes the admin port of a process for `get`. The gateway's has no TLS."""
        address = f"127.0.0.1:{port or free_port()}"
        self.admins[name] = f"{'https' if self.tls and name != 'gateway' else 'http'}://{address}"
        return address

    def start_tier(self, name, *arguments, admin=None):
        """Starts a log node, page server or compute, whose name ends with its number."""
        zone = [f"--zone=zone-{name.rpartition('-')[2]}"] if self.has_zones else []
        self.start(name, *arguments, "--admin-listen", self.admin_address(name, admin), *zone, *self.shared_options)

    def start_log(self, node):
        options = ["--cluster-id", "bench", "--node-id", str(node), "--peers", self.peers]
        self.start_tier(f"log-{node}", "logstore", *options, *self.log_options, "--data-dir", self.path(f"log-{node}"))

    def start_page_server(self, number, options, round_trip_us):
        name, port = f"pages-{number}", free_port()
        advertised = delay(self, port, round_trip_us) if round_trip_us else port
        addresses = ["--listen", f"127.0.0.1:{port}", "--advertise", f"127.0.0.1:{advertised}"]
        self.start_tier(name, "pageserver", "--log", self.log, "--data-dir", self.path(name), *addresses, *options)

    def start_control(self, *options):
        tokens = self.secrets / "tokens" if self.secrets else Path(self.path("tokens"))
        if not self.secrets:
            tokens.write_text(f"read {'0' * 64} nobody\n")
        common = ["--log", self.log, "--listen", self.admin_address("control"), "--tokens", str(tokens)]
        self.start("control", "control", *common, *self.client_tls, *self.shared_options, *options)

    def get(self, name, path, seconds=5):
        """The answer of a process's admin port, or None if it fails."""
        with contextlib.suppress(OSError, http.client.HTTPException):
            with urllib.request.urlopen(self.admins[name] + path, timeout=seconds, context=self.tls) as answer:
                return answer.read().decode()
        return None

    def api(self, path, body=None, seconds=120):
        """Calls the admin API of a secure cluster's `control`."""
        headers = {"Authorization": f"Bearer {(self.secrets / 'operator-token').read_text().strip()}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.admins['control']}/v1/clusters/main/{path}", body, headers)
        with urllib.request.urlopen(request, timeout=seconds, context=self.tls) as answer:
            return json.load(answer)

    def cpu(self):
        return sum(exact_cpu_seconds(process.pid) for process in self.running.values())

    def front_options(self):
        """The TLS options of a port for clients."""
        return [*self.client_tls, "--require-tls"] if self.client_tls else []

    def log_nodes(self):
        """Roles of the log nodes by number, once all are there."""
        command = [self.binary, "ctl", "log", "status", "--log", self.log]
        while True:
            told = subprocess.run(command, capture_output=True, text=True).stdout.split("\n")[2:]
            nodes = {int(words[0]): words[2] for words in map(str.split, told) if words and words[4] == "active"}
            if len(nodes) == 3 and "leader" in nodes.values():
                return nodes
            time.sleep(0.1)

    def start_compute(self, name):
        port, admin = self.computes[name]
        options = ["--listen", f"127.0.0.1:{port}", "--temp-dir", self.path(f"{name}-tmp"), *self.front_options()]
        role = [self.compute_role] if self.compute_role else []
        self.start_tier(name, "compute", *role, "--log", self.log, *self.compute_options, *options, admin=admin)

    def gateway_token(self):
        """The option with which computes and the gateway find their common token."""
        path = self.path("gateway-token")
        if not os.path.exists(path):
            with open(path, "w") as file:
                file.write(os.urandom(16).hex())
        return ["--gateway-token-file", path]

    def start_gateway(self, *options):
        """Starts a gateway before the computes, which need `gateway_token`. Returns its ports for writes and for reads."""
        writes, reads, self.gateway_admin = free_port(), free_port(), free_port()
        computes = ",".join(f"127.0.0.1:{admin}" for _, admin in self.computes.values())
        ports = ["--listen", f"127.0.0.1:{writes}", "--read-listen", f"127.0.0.1:{reads}", "--admin-listen", self.admin_address("gateway", self.gateway_admin)]
        self.start("gateway", "gateway", "--computes", computes, *ports, *self.gateway_token(), *self.front_options(), *self.authority, *options)
        return writes, reads

    def restart_computes(self, options, names=("compute-1",)):
        """Stops all computes and starts some with these options. Returns the primary as a server."""
        for name in self.computes:
            if process := self.running.pop(name, None):
                process.terminate()
                process.wait(60)
        self.compute_options = options
        for name in names:
            self.start_compute(name)
        if len(names) > 1:
            self.wait_for("/replica", 60)
        primary, server = self.wait_for("/primary", 60), Server()
        server.name, server.process = "alluvium", self.running[primary]
        server.url = f"postgresql://postgres:{self.password}@127.0.0.1:{self.computes[primary][0]}/postgres"
        server.wait()
        return server

    def wait_until_warm(self):
        """Waits until the computes have warmed their caches up and the page server is idle, ten minutes at most."""
        if IS_TRIAL:
            time.sleep(TRIAL_PAUSE_SECONDS)
            return
        for _ in range(300):
            before = sum(cpu_seconds(process.pid, False) for process in self.running.values())
            time.sleep(2)
            if sum(cpu_seconds(process.pid, False) for process in self.running.values()) - before < 0.3:
                return

    def find(self, role):
        """The compute that has a role now."""
        return next((name for name in self.computes if name in self.admins and self.get(name, role, 1) is not None), None)

    def wait_for(self, role, seconds):
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if name := self.find(role):
                return name
            time.sleep(0.02)
        # The caller may delete the directory, so the message has the last words of the processes that have ended.
        ended = [name for name, process in self.running.items() if process.poll() is not None and name in self.commands]
        reasons = "".join(f"\n{name} has ended: {Path(self.path(f'{name}.txt')).read_text(errors='replace')[-300:]}" for name in ended)
        sys.exit(f"there is no {role[1:]} after {seconds} s: see {self.directory}{reasons}")

    def stop(self):
        """Stops the log nodes last. Without them, a page server retries its last requests for 20 seconds."""
        log_nodes = [process for name, process in self.running.items() if name.startswith("log-")]
        others = [process for process in reversed(self.running.values()) if process not in log_nodes]
        for processes in (others, log_nodes):
            for process in processes:
                process.send_signal(signal.SIGTERM)
            for process in processes:
                process.wait(60)
