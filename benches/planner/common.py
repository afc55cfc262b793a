"""Server CPU of single statements on Alluvium and PostgreSQL, for the benchmarks of this folder. Needs psycopg 3."""

import contextlib
import decimal
import pathlib
import re
import statistics
import sys
import tempfile
import threading
import time

import psycopg
from psycopg.pq import ExecStatus

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
import harness

# JIT, parallel workers and autovacuum would add to PostgreSQL's CPU. Its costs are those of an SSD.
SETTINGS = {"jit": "off", "max_parallel_workers_per_gather": 0, "autovacuum": "off", "random_page_cost": 1.1, "work_mem": "32MB"}
LOCALE = ["-E", "UTF8", "--lc-collate=C", "--lc-ctype=C.UTF-8", "--lc-messages=C"]


def arguments(description):
    parser = harness.arguments(description)
    parser.add_argument("--memory-mib", type=int, default=2048, help="of Alluvium; PostgreSQL's buffers get a third, like its page cache")
    parser.add_argument("--directory", help="keeps the data for further runs; the user postgres must be able to enter it")
    parser.add_argument("--only", default="", help="a regular expression for the names of statements")
    parser.add_argument("--timeout", type=float, default=30, help="seconds after which a statement is cancelled")
    parser.add_argument("--plans", action="store_true", help="prints both plans of a statement that takes twice PostgreSQL's CPU")
    return parser


class Session:
    """A connection to a server."""

    def __init__(self, server, timeout):
        self.server, self.timeout = server, timeout
        self.connection = psycopg.connect(server.url, autocommit=True, prepare_threshold=None)
        self.execute, self.libpq = self.connection.execute, self.connection.pgconn
        self.execute("set timezone = 'UTC'")

    def cpu(self, backend=None):
        """CPU seconds of all of Alluvium, or of one backend of PostgreSQL."""
        pid = (backend or self.libpq.backend_pid) if self.server.with_children else self.server.process.pid
        return harness.exact_cpu_seconds(pid)

    def measure(self, calls):
        """Runs functions of a libpq connection. Returns their answers and the CPU seconds of one."""
        timer = threading.Timer(self.timeout, self.connection.cancel)
        timer.start()
        before = self.cpu()
        results = [call(self.libpq) for call in calls]
        # The kernel may count the time of a running thread only when it sleeps.
        time.sleep(0.001)
        used = self.cpu() - before
        timer.cancel()
        return [answer_of(result) for result in results], used / len(calls)

    def query(self, sql, count=1):
        answers, cpu = self.measure([lambda libpq: libpq.exec_(sql.encode())] * count)
        return answers[-1], cpu

    def warm_query(self, sql):
        """Like `query`, after a first run and with repetitions."""
        answer, cpu = self.query(sql)
        return (answer, cpu) if isinstance(answer, str) else self.query(sql, repetitions(cpu))


def repetitions(cpu):
    return max(1, min(30, int(0.1 / cpu)))


def answer_of(result):
    """Sorted rows, or the text of an error."""
    if result.status == ExecStatus.COMMAND_OK:
        return [result.command_status]
    if result.status != ExecStatus.TUPLES_OK:
        return result.error_message.decode().partition("\n")[0] or "no answer"
    return sorted(repr([rounded(result.get_value(row, at)) for at in range(result.nfields)]) for row in range(result.ntuples))


def rounded(cell):
    """Floating-point sums differ in their last digits."""
    return decimal.Context(prec=9).normalize(decimal.Decimal(cell.decode())) if re.fullmatch(rb"-?\d+\.\d+", cell or b"") else cell


def fault(ours, theirs, compared=lambda rows: rows):
    """The error or difference in two answers, or an empty text."""
    if isinstance(ours, str):
        return ours
    if isinstance(theirs, str):
        return f"PostgreSQL: {theirs}"
    return "" if compared(ours) == compared(theirs) else "DIFFERENT"


@contextlib.contextmanager
def servers(options, name, load, locale=None):
    """Sessions of Alluvium and PostgreSQL, and their directory. `load` gets the same, unless the data `name` was kept.

    With `locale`, both sessions are in a database with that ICU locale.
    """
    if locale:
        name = f"{name}-{locale}"
    with contextlib.ExitStack() as stack:
        if options.directory:
            directory = pathlib.Path(options.directory, name).resolve()
            if directory.exists() and not (directory / "loaded").exists():
                sys.exit(f"{directory} holds an incomplete load: remove it")
            directory.mkdir(parents=True, exist_ok=True)
        else:
            directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=f"alluvium-{name}-")))
        ours = stack.enter_context(harness.Alluvium(directory, options.binary, f"{options.memory_mib}MiB"))
        theirs = stack.enter_context(harness.PostgreSQL(directory, options.postgres, f"{options.memory_mib // 3}MB", SETTINGS, LOCALE))
        if locale:
            ours.use_locale(locale)
            theirs.use_locale(locale)
        pair = [Session(server, options.timeout) for server in (ours, theirs)]
        for session in pair:
            stack.callback(session.connection.close)
        if not (directory / "loaded").exists():
            load(pair, directory)
            theirs.psql("checkpoint")
            (directory / "loaded").touch()
        ours.wait_until_idle()
        print(f"{name}, beside PostgreSQL {theirs.psql('show server_version')}\n{'CPU ms':48}{'alluvium':>11}{'peer':>11}{'ratio':>8}")
        yield pair, directory


def duck(directory):
    """DuckDB, which generates the data and is the second peer."""
    import duckdb

    return duckdb.connect(str(directory / "generated.duckdb"), config={"threads": 2, "memory_limit": "2GB"})


def copy(database, tables, pair, directory):
    """Copies tables from DuckDB to both servers."""
    path = directory / "table.csv"
    for table in tables:
        database.execute(f"copy {table} to '{path}' (header false)")
        for session in pair:
            with open(path, "rb") as file, session.connection.cursor().copy(f"copy {table} from stdin (format csv)") as stream:
                while block := file.read(1 << 20):
                    stream.write(block)
    path.unlink()


class Report:
    """Prints each measurement, and at the end a summary of each series."""

    def __init__(self, options):
        self.options, self.series, self.faults = options, {}, []

    def add(self, series, name, ours, theirs, fault=""):
        self.series.setdefault(series, {})[name] = ours, theirs
        if fault:
            self.faults.append(f"{name}, {series}: {fault}")
        print(f"{name + ', ' + series:48}{ours * 1e3:11.3f}{theirs * 1e3:11.3f}{ours / theirs:8.2f}  {fault}", flush=True)

    def plans(self, pair, sql, ours, theirs, analyze):
        for session in pair if self.options.plans and ours > 2 * theirs else []:
            try:
                lines = [line for line, in session.execute(f"explain (analyze {analyze}) {sql}")]
            except psycopg.Error as error:
                lines = [str(error)]
            print(f"  {session.server.name}:", *lines, sep="\n    ")

    def query(self, series, name, pair, sql, compared=lambda rows: rows):
        """Measures a query on both servers. Returns Alluvium's CPU."""
        (answer, ours), (expected, theirs) = (session.warm_query(sql) for session in pair)
        self.add(series, name, ours, theirs, fault(answer, expected, compared))
        self.plans(pair, sql, ours, theirs, analyze=ours < 2)
        return ours

    def finish(self):
        """Ends the program, with a failure after an error or a different answer."""
        for series, times in self.series.items():
            ratios = {name: ours / theirs for name, (ours, theirs) in times.items()}
            ours, theirs = map(sum, zip(*times.values()))
            worst = sorted(ratios, key=ratios.get, reverse=True)
            print(f"{series}: {len(times)} statements, geometric mean {statistics.geometric_mean(ratios.values()):.2f}, "
                  f"median {statistics.median(ratios.values()):.2f}, ratio of the sums {ours / theirs:.2f}, worst {ratios[worst[0]]:.2f} ({worst[0]}), "
                  f"above 3: {'; '.join(name for name in worst if ratios[name] > 3) or 'none'}")
        sys.exit("\n".join(self.faults) or None)


def analytics(options, name, load, queries, is_determined=lambda sql: True):
    """Runs long queries on both servers and DuckDB. Where ties decide the answer, only the number of rows is compared."""
    report = Report(options)
    with servers(options, name, load) as (pair, directory), duck(directory) as database:
        for title, sql in queries.items():
            if not re.search(options.only, title):
                continue
            ours = pair[0]
            if "Columnar" in str(ours.query(f"explain {sql}")[0]):
                # Builds the columnar copies that the query reads.
                ours.execute("set alluvium.columnar = force")
                ours.query(sql)
                ours.execute("reset alluvium.columnar")
                ours.server.wait_until_idle(0.4)
            cpu = report.query("to PostgreSQL", title, pair, sql, list if is_determined(sql) else len)
            runs = []
            for _ in range(2):
                before = time.process_time()
                database.execute(sql).fetchall()
                runs.append(time.process_time() - before)
            report.add("to DuckDB", title, cpu, min(runs))
    report.finish()
