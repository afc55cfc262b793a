"""The search that loses the compute before and after each message of each scenario."""

import asyncio
import contextlib
import random
import time

import harness

from . import applications, protocol
from .applications import DRIVERS, SCENARIOS, Broken
from .oracle import tally
from .proxies import AFTER, BEFORE, DISCONNECT, HOST, IDLE, Cut, Interposer, Line

# The cases of each scenario that get a second loss, and the cases of each driver in which the process is killed.
DOUBLE_CUTS = 4
KILLS = 1
# The scenarios that must get over one loss, because the gateway or the application repeats the work.
REPEATED = ("autocommit", "implicit_batch", "retry")
# The scenarios in which the application catches every error of an inner transaction.
CATCHING = ("catch_all", "catch_all_duplicate")
# The transactions after a case, of which one must commit.
NEXT_TRANSACTIONS = 3


def all_cuts(requests):
    """Yields the cuts for the messages of an undisturbed run."""
    for number in range(1, len(requests) + 1):
        if number == 1 or protocol.ends_request(requests[number - 2]):
            yield Cut(IDLE, number)
        yield Cut(BEFORE, number)
        yield Cut(AFTER, number)


class Search:
    """The cases of one driver."""

    def __init__(self, application, oracle, options):
        self.application = application
        self.oracle = oracle
        self.scenarios = [name for name in DRIVERS[application.driver].scenarios if name in (options.scenario or SCENARIOS)]
        self.random = random.Random(f"{options.seed} {application.driver}")
        self.label = "the start"
        self.is_broken = False
        # The runs with one cut, each with that cut.
        self.single_cuts = []
        self.outcomes = []
        self.aftermaths = []
        self.missing_commits = []

    @contextlib.contextmanager
    def reporting_breaks(self):
        try:
            yield
        except Broken as error:
            self.is_broken = True
            self.oracle.find(self.application.driver, str(error), self.label, self.application.line.exchange.lines())

    async def try_case(self, scenario, *cuts):
        """Runs a scenario on a new connection, whose empty caches make the driver send the same messages each time."""
        self.label = " ".join([scenario, *map(str, cuts)])
        await self.application.open()
        run = await self.oracle.run(self.application, self.label, scenario, cuts)
        if run.exchange.pending_cuts:
            self.oracle.find_in([run], "a cut has not happened")
        if not cuts:
            if run.report.items != SCENARIOS[scenario][0] or not run.exchange.requests:
                raise Broken(f"{scenario} is wrong without a loss: {run.report.text}")
            return run
        if len(cuts) == 1 and scenario in REPEATED and run.outcome not in ("committed", "unknown"):
            self.oracle.find_in([run], f"{scenario} does not get over one loss: {run.outcome}")
        self.outcomes.append(run.outcome)
        await self.go_on(run)
        if scenario in CATCHING:
            await self.excuse_missing_commit(run)
        return run

    async def excuse_missing_commit(self, run):
        """Accepts a success without a COMMIT after the loss, but only if a broken connection makes the driver report success too."""
        told_after = run.exchange.told_after
        if run.outcome == "committed" and told_after and not any(b"COMMIT" in each.upper() for each in run.exchange.requests[told_after - 1 :]):
            await self.application.open()
            cut = Cut(DISCONNECT, told_after)
            control = await self.oracle.run(self.application, f"{run.scenario} {cut}", run.scenario, [cut])
            if control.outcome == "committed" and not control.exchange.pending_cuts:
                self.oracle.missing_commits |= {run.key, control.key}
                self.missing_commits.append(f"of {run.scenario}")

    async def go_on(self, run):
        """Runs the next transactions on the connection or pool of a case."""
        line = self.application.line
        aftermath = {"I": "idle", "T": "left in an open block", "E": "left in a failed block", None: "closed"}[line.status]
        history = [run]
        while len(history) <= NEXT_TRANSACTIONS:
            history.append(await self.oracle.run(self.application, self.label, "plain", earlier=history))
            if history[-1].outcome == "committed":
                break
        # An application without a pool must replace a closed connection by itself. One that looks sound must work.
        if history[-1].outcome != "committed" and line.connection:
            self.oracle.find_in(history, "the connection stays open, and no transaction succeeds on it")
        if any(each.exchange.connections_opened for each in history):
            aftermath += " and replaced"
        if failures := sum(each.outcome != "committed" for each in history[1:]):
            aftermath += f" with {failures} more failing"
        self.aftermaths.append(aftermath)

    async def cut_everywhere(self):
        with self.reporting_breaks():
            for scenario in self.scenarios:
                undisturbed = await self.try_case(scenario)
                cases = [(await self.try_case(scenario, cut), cut) for cut in all_cuts(undisturbed.exchange.requests)]
                self.single_cuts += cases
                await self.cut_twice(cases)

    async def cut_twice(self, cases):
        """Adds a second loss to some cases, among the messages that have followed the first."""
        cases = [(run, cut) for run, cut in cases if run.exchange.forwarded > cut.number]
        for run, first in self.random.sample(cases, min(DOUBLE_CUTS, len(cases))):
            second = Cut(self.random.choice([BEFORE, AFTER]), self.random.randint(first.number + 1, run.exchange.forwarded))
            await self.try_case(run.scenario, first, second)

    async def kill_somewhere(self):
        if self.is_broken:
            return
        with self.reporting_breaks():
            for run, cut in self.random.sample(self.single_cuts, KILLS):
                await self.try_case(run.scenario, cut._replace(kills=True))

    def summarize(self):
        driver = self.application.driver
        print(f"{driver}: {len(self.outcomes)} cases: {tally(self.outcomes)}\n  connections afterwards: {tally(self.aftermaths)}")
        if self.missing_commits:
            print(f"  successes without a COMMIT, as the driver also reports them when its connection breaks: {tally(self.missing_commits)}")
        # A gateway that closed every connection would satisfy the oracle.
        for outcome in ("committed", "40001") if "plain" in self.scenarios else ():
            if outcome not in self.outcomes:
                self.oracle.find(driver, f"no case has had the outcome {outcome}", "all", [])


async def start_gateway(site):
    """Starts a gateway that reaches the only compute through proxies. Returns its port and the table of lines."""
    [(name, (sql_port, admin_port))] = site.computes.items()

    def kill():
        site.running[name].kill()
        site.running[name].wait()
        site.start_compute(name)

    interposer = Interposer(sql_port, admin_port, kill)
    port = harness.free_port()
    ports = ["--listen", f"{HOST}:{port}", "--read-listen", f"{HOST}:0", "--admin-listen", f"{HOST}:0"]
    site.start("cut-gateway", "gateway", "--computes", f"{HOST}:{await interposer.start()}", *ports, *site.gateway_token())
    deadline = time.monotonic() + applications.ANSWER_SECONDS
    while True:
        try:
            _, writer = await asyncio.open_connection(HOST, port)
        except ConnectionError:
            if time.monotonic() > deadline:
                raise
            await asyncio.sleep(0.05)
        else:
            writer.close()
            return port, interposer.lines


async def search(site, commands, oracle, options):
    """Runs the cases of all drivers. Cuts concern one session, so the drivers run together. A kill concerns all sessions."""
    port, lines = await start_gateway(site)
    async with contextlib.AsyncExitStack() as stack:
        searches = []
        for driver, command in commands.items():
            program = applications.started(driver, command, await Line.start(port, lines), site.path(f"{driver}.txt"))
            searches.append(Search(await stack.enter_async_context(program), oracle, options))
        await asyncio.gather(*(each.cut_everywhere() for each in searches))
        for each in searches:
            await each.kill_somewhere()
            each.summarize()
