"""Cases of this folder: their format, and their execution through libpq.

A case begins with `-- name flags: values`. The values are a Python expression over k, which differs in each execution, and stand for $1, $2, …
Its statements begin at the margin, and each takes one round trip. `{{…}}` is replaced by the value of a Python expression.
Flags: `text` sends literals in a simple query, `unnamed` parses for each execution, and the default is a prepared statement;
`connect` uses a new connection for each execution; `most=N` bounds the executions of a round.
A statement after `setup`, `before`, `after` or `check` is not timed: they run at the start, around each execution, and at the end. `in NAME:` runs one in another database.
COPY FROM STDIN takes the first value.

A case that deletes has the flag `vacuum=N` and a VACUUM statement that names its tables. It runs N times in a single round, which should
delete about a tenth of the rows. PostgreSQL then vacuums those tables, and is charged for that work.
"""

import hashlib
import json
import re
import statistics
import time
import uuid

from psycopg import pq

from servers import VACUUM, answer_of, statements_of


def word(n):
    return "".join("bakedimolurasetivonuchaplegritrozuwefaxi"[part % 20 * 2:][:2] for part in (n, n // 20, n // 400)) + "n"


def quote(value):
    return str(value) if isinstance(value, (int, float)) else "'" + str(value).replace("'", "''") + "'"


def places(rows, columns):
    return ", ".join("(" + ", ".join(f"${row * columns + column + 1}" for column in range(columns)) + ")" for row in range(rows))


HELPERS = {"word": word, "json": json.dumps, "places": places,
           "words": lambda n, count: " ".join(word((n * 7919 + i * 104729) ** 2 % 8000) for i in range(count)),
           "md5": lambda text: hashlib.md5(text.encode()).hexdigest(),
           "key": lambda prefix, n: str(uuid.UUID(hashlib.md5(f"{prefix}{n}".encode()).hexdigest())),
           "moment": lambda n: time.strftime("%Y-%m-%d %H:%M:%S+00", time.gmtime(1735689600 + n)),
           "array": lambda values: "{" + ",".join(f'"{value}"' for value in values) + "}",
           "rows": lambda rows: ", ".join("(" + ", ".join(map(quote, row)) + ")" for row in rows),
           "lines": lambda rows, between: "".join(between.join(map(str, row)) + "\n" for row in rows)}


def copy(link, sql, data):
    """Runs COPY in either direction. Returns its last result, and the data that it sent."""
    link.send_query(sql)
    result, received = link.get_result(), []
    if result.status == pq.ExecStatus.COPY_IN:
        for start in range(0, len(data), 65536):
            link.put_copy_data(data[start:start + 65536])
        link.put_copy_end()
    elif result.status == pq.ExecStatus.COPY_OUT:
        while (block := link.get_copy_data(0))[0] > 0:
            received.append(bytes(block[1]))
    while following := link.get_result():
        result = following
    return received or result


def digest(result):
    """An answer whatever the order of its rows, or its error as a text."""
    if isinstance(result, list):
        return hash(tuple(sorted(result)))
    if result.status == pq.ExecStatus.TUPLES_OK and result.ntuples > 5000:
        return result.ntuples
    answer = answer_of(result)
    return answer if isinstance(answer, str) else hash(tuple(sorted(map(repr, answer))))


class Case:
    """The statements of one case, divided into the timed ones and the other parts."""

    def __init__(self, name, flags, values, body):
        self.name = name
        self.flags = flags.split()
        self.values = values.strip()
        numbers = dict(flag.split("=") for flag in self.flags if "=" in flag)
        self.most = int(numbers.get("most", 200))
        self.executions_before_vacuum = int(numbers.get("vacuum", 0))
        self.parts = {"": [], "setup": [], "before": [], "after": [], "check": [], "vacuum": []}
        for sql in statements_of(body):
            part = sql.split()[0] if sql.split()[0] in self.parts else ""
            self.parts[part].append(sql[len(part):].strip())
        self.prepared = set()

    def calls(self, k, part=""):
        """One function of a connection for each statement of an execution."""
        names = HELPERS | {"k": k}
        values = eval(f"({self.values},)", names) if self.values else ()
        return [self.call(f"{self.name}{number}".encode(), re.sub(r"\{\{(.*?)\}\}", lambda found: str(eval(found[1], names)), sql), values, bool(part))
                for number, sql in enumerate(self.parts[part])]

    def call(self, name, sql, values, is_untimed):
        if found := re.match(r"in (\w+): (.*)", sql, re.S):
            return lambda link: pq.PGconn.connect(b"host=%s port=%s user=postgres dbname=%s" % (link.host, link.port, found[1].encode())).exec_(found[2].encode())
        if sql.startswith("copy "):
            data = values[0].encode() if "stdin" in sql else b""
            return lambda link: copy(link, sql.encode(), data)
        if is_untimed or {"text", "connect"} & set(self.flags):
            text = re.sub(r"\$(\d+)", lambda found: quote(values[int(found[1]) - 1]), sql).encode()
            return lambda link: link.exec_(text)
        used = {number: place for place, number in enumerate(dict.fromkeys(re.findall(r"\$(\d+)", sql)), 1)}
        text = re.sub(r"\$(\d+)", lambda found: f"${used[found[1]]}", sql).encode()
        sent = [str(values[int(number) - 1]).encode() for number in used]
        if "unnamed" in self.flags:
            return lambda link: link.exec_params(text, sent)

        def prepared(link):
            if (id(link), name) not in self.prepared:
                self.prepared.add((id(link), name))
                if (result := link.prepare(name, text)).status != pq.ExecStatus.COMMAND_OK:
                    return result
            return link.exec_prepared(name, sent)
        return prepared

    def untimed(self, server, part, k=0):
        return [digest(call(server.connection.pgconn)) for call in self.calls(k, part)]

    def execute(self, server, calls):
        if "connect" not in self.flags:
            return [call(server.connection.pgconn) for call in calls]
        link = pq.PGconn.connect(server.url.encode())
        results = [call(link) for call in calls]
        link.finish()
        return results

    def round(self, server, numbers):
        """The answers, CPU seconds and bytes of log of some executions. The CPU is that of all processes until shortly after the last one, less that of idling."""
        server.connection.pgconn.nonblocking = 0
        answers, cpu, log = [], 0, 0
        for batch in [[k] for k in numbers] if self.parts["before"] or self.parts["after"] else [numbers]:
            executions = [self.calls(k) for k in batch]
            if self.parts["before"]:
                answers += self.untimed(server, "before", batch[0])
                time.sleep(0.02)
            with server.measured() as used:
                results = [result for calls in executions for result in self.execute(server, calls)]
            cpu += used.cpu_seconds
            log += used.log_bytes
            answers += map(digest, results)
            answers += self.untimed(server, "after", batch[0])
        return answers, cpu, log

    def vacuum(self, postgres):
        """Vacuums the tables of a case that deletes, and returns the measurement."""
        with postgres.measured() as used:
            postgres.execute(f"{VACUUM} {', '.join(self.parts['vacuum'])}")
        return used


def read(path):
    return [Case(*found) for found in re.findall(r"^-- (\w+)([ \w=]*):(.*)\n((?:.+\n)+)", path.read_text(), re.M)]


def compare(case, pair, seconds):
    """Returns each server's median CPU seconds and bytes of log for one execution, and the error or difference if there was one."""
    answers, numbers = [case.untimed(server, "setup") for server in pair], iter(range(10 ** 6))

    def both(count):
        batch = [next(numbers) for _ in range(count)]
        outcomes = [case.round(server, batch) for server in pair]
        for own, (found, _, _) in zip(answers, outcomes):
            own += found
        return [(cpu / count, log / count) for _, cpu, log in outcomes]

    def fault():
        errors = [f"{server.name}: {answer}" for server, own in zip(pair, answers) for answer in own if isinstance(answer, str)]
        return errors[0] if errors else "" if answers[0] == answers[1] else "DIFFERS"

    slowest = max(cpu for cpu, _ in both(1))
    if fault() not in ("", "DIFFERS"):
        return None, fault()
    if slowest < 0.05:
        slowest = max(cpu for cpu, _ in both(min(case.most, 7)))  # PostgreSQL settles on a plan after five
    if count := case.executions_before_vacuum:
        # The dead rows of earlier statements must not be charged to this case.
        case.vacuum(pair[1])
        ours, (cpu, log) = both(count)
        vacuum = case.vacuum(pair[1])
        rounds = [[ours, (cpu + vacuum.cpu_seconds / count, log + vacuum.log_bytes / count)]]
    else:
        count = max(1, min(case.most, int(seconds * (3 if "connect" in case.flags else 1) / slowest)))
        rounds = [both(count) for _ in range(3)]
    for server, own in zip(pair, answers):
        own += case.untimed(server, "check")
    return [[statistics.median(each[side][measure] for each in rounds) for measure in (0, 1)] for side in (0, 1)], fault()
