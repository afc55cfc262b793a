"""A server on ARM loses no acknowledged transaction of pgbench when it is killed."""

import collections
import subprocess
from pathlib import Path

from .commands import STALL_SECONDS, require, require_equal, run, wait_for

CLIENTS = 4
ACCOUNTS = 5000
COMMITS_BEFORE_KILL = 200
# The smallest scale of pgbench has twenty times as many accounts, which take too long to load under emulation.
LOAD = f"""
INSERT INTO pgbench_branches VALUES (1, 0);
INSERT INTO pgbench_tellers SELECT n, 1, 0 FROM generate_series(1, 10) n;
INSERT INTO pgbench_accounts SELECT n, 1, 0, '' FROM generate_series(1, {ACCOUNTS}) n;
ALTER TABLE pgbench_history ADD client int, ADD number int;
"""
BALANCES = """
SELECT 'accounts', count(*) FROM pgbench_accounts LEFT JOIN (SELECT aid, sum(delta) FROM pgbench_history GROUP BY aid) h USING (aid)
WHERE abalance = coalesce(sum, 0);
SELECT 'tellers', count(*) FROM pgbench_tellers LEFT JOIN (SELECT tid, sum(delta) FROM pgbench_history GROUP BY tid) h USING (tid)
WHERE tbalance = coalesce(sum, 0);
SELECT 'branches', count(*) FROM pgbench_branches WHERE bbalance = (SELECT sum(delta) FROM pgbench_history);
"""


def pgbench(server, *options):
    script = Path(__file__).with_name("transfer.pgbench")
    variables = ["--define=number=0", f"--define=accounts={ACCOUNTS}"]
    return ["pgbench", "--no-vacuum", "--protocol=prepared", f"--client={CLIENTS}", f"--file={script}", *variables, *options, server.url]


def kill_under_load(server, folder):
    """Returns the number of commits that each client has seen acknowledged."""
    command = pgbench(server, f"--time={STALL_SECONDS}", "--log", f"--log-prefix={folder}/acknowledged")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as clients:
        try:
            count = "SELECT count(*) FROM pgbench_history"
            wait_for("the commits", lambda: clients.poll() is not None or int(server.sql(count)) >= COMMITS_BEFORE_KILL)
            has_ended_early = clients.poll() is not None
        finally:
            server.kill()
        output = clients.communicate(timeout=STALL_SECONDS)[0]
    require(not has_ended_early, f"pgbench has ended before the kill:\n{output}")
    lines = [line.split() for log in folder.glob("acknowledged.*") for line in log.read_text().splitlines()]
    # The first field is the client. The third is the latency, or a word if the transaction has failed.
    require(all(fields[2].isdigit() for fields in lines), f"transactions have failed:\n{output}")
    return collections.Counter(int(fields[0]) for fields in lines)


def require_history(server, acknowledged):
    """Each client's transactions must be there without a gap. The one that was in progress may have committed too."""
    require(acknowledged.total() >= COMMITS_BEFORE_KILL - CLIENTS, f"pgbench has logged only {acknowledged.total()} commits")
    for client in range(CLIENTS):
        numbers = list(map(int, server.sql(f"SELECT number FROM pgbench_history WHERE client = {client} ORDER BY number").split()))
        is_complete = numbers == list(range(1, len(numbers) + 1)) and len(numbers) - acknowledged[client] in (0, 1)
        require(is_complete, f"client {client} has had {acknowledged[client]} commits acknowledged, but the history has {numbers}")


def require_balances(server):
    require_equal(server.sql(BALANCES), f"accounts|{ACCOUNTS}\ntellers|10\nbranches|1\n", "the rows whose balances agree with the history")


def check(builds, scratch, _options):
    for number, program in enumerate(builds.arm_with_each_page_size):
        folder = scratch / str(number)
        with program.serve(folder / "data") as server:
            run("pgbench", "--initialize", "--init-steps=tp", server.url)
            server.sql(LOAD)
            acknowledged = kill_under_load(server, folder)
        with program.serve(folder / "data") as server:
            require_history(server, acknowledged)
            require_balances(server)
            run(*pgbench(server, "--transactions=10"))
            require_balances(server)
            server.require_sound()
        print(f"{program.name}: all {acknowledged.total()} acknowledged commits have survived")
