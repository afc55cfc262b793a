"""Alluvium and PostgreSQL for the benchmarks of this folder, with the CPU of all their processes. Needs psycopg 3."""

import contextlib
import decimal
import pathlib
import re
import sys
import tempfile
import time
import types

import psycopg

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
import harness

SETTINGS = {"jit": "off", "max_parallel_workers_per_gather": 0, "autovacuum": "off", "random_page_cost": 1.1, "work_mem": "32MB"}
LOCALE = ["-E", "UTF8", "--lc-collate=C", "--lc-ctype=C.UTF-8", "--lc-messages=C"]
# Without the option, PostgreSQL may leave the index entries of deleted rows to a later VACUUM.
VACUUM = "vacuum (index_cleanup on)"


def arguments(description):
    parser = harness.arguments(description)
    parser.add_argument("--memory-mib", type=int, default=2048, help="of Alluvium; PostgreSQL's buffers get a third")
    return parser


def status_fields(pid):
    """Returns the fields of /proc/PID/stat that follow the name of the program."""
    return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()


class MeasuredServer:
    """A server of the harness, with one connection."""

    def __init__(self, server):
        self.server = server
        self.name = server.name
        self.url = f"{server.url}?sslmode=disable&gssencmode=disable"
        self.connection = psycopg.connect(self.url, autocommit=True, prepare_threshold=None)
        self.execute = self.connection.execute
        self.execute("set timezone = 'UTC'")
        self.idle_share = 0

    def pids(self):
        """Returns the ids of the server's processes."""
        found = [self.server.process.pid]
        for path in pathlib.Path("/proc").glob("[0-9]*") if self.server.with_children else []:
            with contextlib.suppress(OSError):
                if int(status_fields(path.name)[1]) == found[0]:
                    found.append(int(path.name))
        return found

    def cpu(self):
        """Returns the CPU seconds of all processes. Those of ended processes are only as exact as the kernel's ticks."""
        while True:
            pids = self.pids()
            # A process that ends meanwhile moves its time to its parent, so the reading is repeated.
            with contextlib.suppress(OSError):
                ended = sum(map(int, status_fields(pids[0])[13:15])) / harness.TICKS
                return ended + sum(map(harness.exact_cpu_seconds, pids))

    def log_position(self):
        high, low = self.execute("select pg_current_wal_insert_lsn()::text").fetchone()[0].split("/")
        return (int(high, 16) << 32) + int(low, 16)

    @contextlib.contextmanager
    def measured(self):
        """Measures a block. Afterwards the result has `log_bytes`, and `cpu_seconds` less those of an idle server."""
        used = types.SimpleNamespace()
        position = self.log_position()
        began = time.perf_counter()
        cpu = self.cpu()
        yield used
        # Some work follows the answer, and the kernel may count the time of a thread only when it sleeps.
        time.sleep(0.02)
        used.cpu_seconds = max(self.cpu() - cpu - self.idle_share * (time.perf_counter() - began), 1e-6)
        if self.connection.pgconn.transaction_status != psycopg.pq.TransactionStatus.IDLE:
            self.execute("rollback")
        used.log_bytes = self.log_position() - position

    def settle(self):
        """Waits for the background work that a statement has started."""
        self.server.wait_until_idle(0.5)

    def note_idling(self):
        """Measures the share of a core that the server takes without clients."""
        self.server.wait_until_idle()
        shares = []
        for _ in range(3):
            began = time.perf_counter()
            cpu = self.cpu()
            time.sleep(0.5)
            shares.append((self.cpu() - cpu) / (time.perf_counter() - began))
        self.idle_share = min(shares)


@contextlib.contextmanager
def both(options, locale=None):
    """Starts Alluvium and PostgreSQL with empty databases, and yields them in that order. `locale` is an ICU locale for both."""
    settings = SETTINGS | {"checkpoint_timeout": "1h", "max_parallel_maintenance_workers": 0}
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="alluvium-costs-"))
        ours = stack.enter_context(harness.Alluvium(directory, options.binary, f"{options.memory_mib}MiB"))
        theirs = stack.enter_context(harness.PostgreSQL(directory, options.postgres, f"{options.memory_mib // 3}MB", settings, LOCALE))
        if locale:
            ours.use_locale(locale)
            theirs.use_locale(locale)
        pair = [MeasuredServer(ours), MeasuredServer(theirs)]
        for server in pair:
            stack.callback(server.connection.close)
        print(f"beside PostgreSQL {theirs.psql('show server_version')}")
        yield pair


def answer_of(result):
    """Sorted rows, or the text of an error."""
    if result.status == psycopg.pq.ExecStatus.COMMAND_OK:
        return [result.command_status]
    if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
        return result.error_message.decode().partition("\n")[0] or "no answer"
    return sorted(repr([rounded(result.get_value(row, at)) for at in range(result.nfields)]) for row in range(result.ntuples))


def rounded(cell):
    """Floating-point sums differ in their last digits."""
    return decimal.Context(prec=9).normalize(decimal.Decimal(cell.decode())) if re.fullmatch(rb"-?\d+\.\d+", cell or b"") else cell


def statements_of(text):
    """Splits a script whose statements begin at the margin."""
    return [sql.strip().rstrip(";") for sql in re.split(r"\n(?=\S)", text) if sql.strip() and not sql.startswith("--")]


def load(pair):
    """Runs schema.sql on both servers, and warms them up."""
    for server in pair:
        for sql in statements_of((HERE / "schema.sql").read_text()):
            server.execute(sql)
    pair[1].execute("vacuum analyze")
    warm(pair)


def warm(pair):
    """Brings all pages into memory, and waits until both servers are idle."""
    pair[0].execute("select count(*) from alluvium_check()")
    pair[1].execute("create extension if not exists pg_prewarm;"
                    "select pg_prewarm(oid) from pg_class where relkind in ('r', 'i', 't') and oid > 16383")
    for server in pair:
        server.note_idling()
