"""The three systems. Each has a `url`, tells the CPU seconds of its tiers, and can wait for its background work."""

import collections
import contextlib
import http.client
import os
import re
import shutil
import sys
import threading
import time
from pathlib import Path

import harness
from pgbouncer import PgBouncer

from . import progress

GATEWAY_MEMORY_MIB = 256
# A cluster is busy while it uses this share of a core more than when it was empty, or moves this many bytes a second to and from the store.
BUSY_CORES, BUSY_STORE_BYTES = 0.08, 100_000
TIERS = {"log": "log nodes", "pages": "page servers", "compute": "standby"}
Peak = collections.namedtuple("Peak", "anonymous_mib resident_mib", defaults=(0, 0))


def tls_parameters(secrets):
    return f"sslmode=verify-full&sslrootcert={secrets}/clients-authority.pem"


class Cluster(harness.Cluster):
    key = "alluvium"
    title = "Alluvium"

    @staticmethod
    def needed_gib(options):
        """An estimate of the disk space. The bucket also holds history, most of all that of the table with random keys."""
        gib = options.gib[-1]
        bucket = gib * (1.5 if options.load_only else 2.5) + options.sustain / 6
        caches = sum(2 * min(mib / 1024, 2 * gib) for mib in (options.compute_cache_mib, options.page_server_cache_mib))
        return bucket + caches + 3 * min(gib + 0.2, 2)

    def __init__(self, directory, options):
        self.options = options
        # The last metrics of each process by its ID. Those of a killed process stay, so that sums of counters never fall.
        self.scraped = {}
        self.peaks, self.peaks_lock = {}, threading.Lock()
        # Inherited settings could change the measurement, or lead to another store.
        for name in [name for name in os.environ if name.startswith(("ALLUVIUM_", "AWS_"))]:
            del os.environ[name]
        # By default, MinIO keeps deleted objects on the disk for minutes, and scans the others with the cores that the cluster needs.
        os.environ |= {"MINIO_API_DELETE_CLEANUP_INTERVAL": "10s", "MINIO_SCANNER_SPEED": "slowest", "MINIO_UPDATE": "off"}
        self.minio = harness.Minio(directory, options.minio, options.store_delay_ms)
        pages = [f"--cache={options.page_server_cache_mib}MiB", f"--memory={options.page_server_memory_mib}MiB"]
        super().__init__(directory, options.binary, pages, shared_options=self.minio.options, page_servers=2, is_secure=True, has_zones=options.zones)
        self.compute_options = [f"--disk-cache={options.compute_cache_mib}MiB", f"--memory={options.compute_memory_mib}MiB", *self.gateway_token()]
        self.compute_options.append(f"--max-connections={options.connections}")
        self.open()
        if "proxies" in options.without:
            port, _ = self.computes[self.wait_for("/primary")]
        else:
            port, _ = self.start_gateway(f"--memory={GATEWAY_MEMORY_MIB}MiB")
        self.start_control()
        self.url = f"postgresql://postgres@127.0.0.1:{port}/postgres?{tls_parameters(self.secrets)}"
        self.wait()
        self.wait_for_balance()
        self.idle_cores = min(self.activity()[0] for _ in range(2))
        progress(f"the empty cluster uses {self.idle_cores:.2f} cores")
        threading.Thread(target=self.watch_memory, daemon=True).start()

    def memory_mib(self, name):
        """The `--memory` of a process, or None."""
        found = re.search(r"--memory=(\d+)MiB", " ".join(self.commands[name]))
        return found and int(found[1])

    def check_processes(self):
        for name, process in self.running.items():
            if process.poll() is not None:
                sys.exit(f"{name} has ended with status {process.returncode}")

    def wait_for(self, role, seconds=120):
        self.check_processes()
        return super().wait_for(role, seconds)

    def wait_for_balance(self, seconds=120):
        """Waits until both page servers have equally many shards. The first one to start takes them all, and a move would disturb a measurement."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.scrape()
            shards = [count for _, count in self.series("pageserver_shards")]
            if len(shards) == 2 and shards[0] == shards[1] > 0:
                return
            time.sleep(1)
        sys.exit(f"the page servers have {shards} shards after {seconds} s")

    def problems(self):
        """The kinds of the cluster's health problems."""
        try:
            return {problem["kind"] for problem in self.api("health", seconds=5)["problems"]}
        except (OSError, http.client.HTTPException):
            return {"no answer"}

    def scrape(self):
        """Fetches the metrics that `series` and `total` then report."""
        self.check_processes()
        for name, process in self.running.items():
            if name != "gateway" and (text := self.get(name, "/metrics")):
                self.scraped[process.pid] = text

    def series(self, metric, label=""):
        """The labels and the value of each series of a metric, in all processes. The labels must contain `label`."""
        found = re.findall(rf"^alluvium_{metric}(\{{.*\}})? (\S+)$", "\n".join(self.scraped.values()), re.M)
        return [(labels, float(value)) for labels, value in found if label in labels]

    def total(self, metric, label=""):
        return sum(value for _, value in self.series(metric, label))

    def buffers_mib(self):
        self.scrape()
        return round(max(pages for _, pages in self.series("cache_capacity_pages")) / 128)

    def bucket_bytes(self):
        size = 0
        for folder, _, names in os.walk(self.minio.bucket):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    size += os.path.getsize(os.path.join(folder, name))
        return size

    def tiers(self):
        """The tier of each process, with the computes named by their present roles."""
        return {name: TIERS.get(name.partition("-")[0], name) for name in self.commands} | {self.wait_for("/primary"): "primary"}

    def page_reads(self):
        """The pages that statements have read from below memory, by tier. A compute publishes the counts once a second."""
        time.sleep(1.1)
        self.scrape()
        return collections.Counter({tier: self.total("cache_pages_read_total", f'"{tier}"') for tier in ("disk", "page_server")})

    def cpu_by_tier(self):
        seconds = collections.Counter()
        for name, tier in self.tiers().items():
            seconds[tier] += harness.exact_cpu_seconds(self.running[name].pid)
        return seconds

    def activity(self):
        """The cores in use and the store's bytes a second, over two seconds."""
        self.scrape()
        cpu, moved = self.cpu(), self.total("store_bytes_total")
        time.sleep(2)
        cores = (self.cpu() - cpu) / 2
        self.scrape()
        return cores, (self.total("store_bytes_total") - moved) / 2

    def settle(self, table=None):
        """Waits for flushes, merges and the archive. Returns False if they outlast the limit."""
        deadline = time.monotonic() + self.options.settle_seconds
        while True:
            cores, store_bytes = self.activity()
            unarchived = self.total("log_archive_lag_bytes")
            if cores < self.idle_cores + BUSY_CORES and store_bytes < BUSY_STORE_BYTES and not unarchived:
                return True
            if time.monotonic() > deadline:
                progress(f"still busy: {cores:.2f} cores, {store_bytes:,.0f} bytes a second of the store, {unarchived:,.0f} bytes to archive")
                return False

    def watch_memory(self):
        """Samples the anonymous memory, of which the kernel keeps no peak. The resident size adds the program's file, which all processes share."""
        while os.path.exists(self.directory):
            for name, process in list(self.running.items()):
                with self.peaks_lock, contextlib.suppress(OSError, KeyError):
                    kib = dict(re.findall(r"(\w+):\s+(\d+) kB", Path(f"/proc/{process.pid}/status").read_text()))
                    sample = int(kib["RssAnon"]) >> 10, int(kib["VmHWM"]) >> 10
                    self.peaks[name] = Peak(*map(max, self.peaks.get(name, Peak()), sample))
            time.sleep(0.2)

    def take_peaks(self):
        """Returns the peak memory of each process since the last call."""
        with self.peaks_lock:
            peaks, self.peaks = self.peaks, {}
            for process in self.running.values():
                # This value resets the kernel's peak of the resident size.
                Path(f"/proc/{process.pid}/clear_refs").write_text("5")
        return peaks


class Alone:
    key, title, copies = "postgres", "PostgreSQL", 1

    @classmethod
    def needed_gib(cls, options):
        gib = options.gib[-1]
        return cls.copies * (1.2 * gib + min(2 * gib, 4))

    def __init__(self, directory, options, buffers_mib):
        secrets = harness.make_secrets(directory, options.binary)
        settings = {"ssl": "on", "max_wal_size": "2GB", "jit": "off", "max_connections": options.connections}
        for setting, name in (("ssl_cert_file", "clients-certificate.pem"), ("ssl_key_file", "clients-key.pem")):
            settings[setting] = shutil.copy(secrets / name, directory)
            if identity := harness.postgres_identity():
                os.chown(settings[setting], identity["user"], identity["group"])
        self.server = self.start(directory, options.postgres, f"{buffers_mib}MB", settings)
        tls = settings["ssl_cert_file"], settings["ssl_key_file"]
        self.pooler = None if "proxies" in options.without else PgBouncer(directory, self.server, tls)
        self.url = f"{(self.pooler or self.server).url}?{tls_parameters(secrets)}"

    def start(self, directory, programs, buffers, settings):
        return harness.PostgreSQL(directory, programs, buffers, settings)

    def cpu_by_tier(self):
        # The time of a backend that is just ending counts neither as its own nor as its parent's.
        time.sleep(0.5)
        primary = harness.Server.cpu(self.server)
        return collections.Counter(primary=primary, standbys=self.server.cpu() - primary, pooler=self.pooler.cpu() if self.pooler else 0)

    def settle(self, table=None):
        """Does the work that writes have left for later. A table that has been loaded also needs a VACUUM."""
        if table:
            self.server.psql(f"VACUUM {table}")
        self.server.psql("CHECKPOINT")
        return True


class WithStandbys(Alone):
    key, title, copies = "standbys", "PostgreSQL with two standbys", 3

    def start(self, directory, programs, buffers, settings):
        # Commits wait for the faster standby only, so the slower one needs the log to be kept.
        return harness.Quorum(directory, programs, buffers, settings | {"wal_keep_size": "1GB"}, standby_buffers=buffers)

    def settle(self, table=None):
        super().settle(table)
        end = self.server.psql("SELECT pg_current_wal_flush_lsn()")
        for _ in range(300):
            if self.server.psql(f"SELECT count(*) FROM pg_stat_replication WHERE replay_lsn >= '{end}'") == "2":
                return True
            time.sleep(1)
        sys.exit("a standby of PostgreSQL has not caught up in five minutes")
