"""The run that kills primaries at random moments, while programs write without a pause."""

import asyncio
import contextlib
import itertools
import random

from . import applications
from .applications import Broken
from .oracle import tally
from .proxies import Line

# The programs of each driver. More of them make it likelier that a kill meets one at a critical message.
COPIES = 3
# The longest time between the start of the writers and a kill.
MAX_DELAY_SECONDS = 0.4
# The scenarios that catch no error but 40001. Only an exact cut can tell whether a driver hides the failure of the others by itself.
SCENARIOS = ("autocommit", "plain", "nested", "retry")


class Writer:
    """A program that runs random scenarios."""

    def __init__(self, application, oracle, generator):
        self.application = application
        self.oracle = oracle
        self.random = generator
        self.runs = []
        self.commits = 0
        self.label = "before the first kill"

    async def write(self, is_wanted):
        """Writes as long as `is_wanted` returns true."""
        while is_wanted():
            # The application replaces a connection that has been lost. It keeps one that has only reported an error.
            if not self.application.line.connection:
                await self.application.open()
            scenario = self.random.choice(SCENARIOS)
            self.runs.append(await self.oracle.run(self.application, self.label, scenario))
            self.commits += self.runs[-1].outcome == "committed"

    async def recover(self):
        """Writes until a transaction has committed."""
        commits = self.commits
        limit = len(self.runs) + 10
        await self.write(lambda: self.commits == commits and len(self.runs) < limit)
        if self.commits == commits:
            self.oracle.find_in(self.runs[-3:], "the connection stays open, and no transaction succeeds on it")
            await self.application.open()


async def kill_once(site, writers, generator):
    """Kills the primary under the writers. They rest while the standby starts again, which saves processor time."""
    primary = await asyncio.to_thread(site.settle)
    process = site.running[primary]

    async def kill():
        await asyncio.sleep(generator.uniform(0.1, 1) * MAX_DELAY_SECONDS)
        process.kill()
        process.wait()
        site.start_compute(primary)

    await asyncio.gather(kill(), *(writer.write(lambda: process.returncode is None) for writer in writers))
    await asyncio.gather(*(writer.recover() for writer in writers))


async def search(site, commands, oracle, options):
    generator = random.Random(options.seed)
    async with contextlib.AsyncExitStack() as stack:
        writers = []
        for (driver, command), copy in itertools.product(commands.items(), range(COPIES)):
            program = applications.started(driver, command, await Line.start(site.port, {}), site.path(f"{driver}.txt"))
            writers.append(Writer(await stack.enter_async_context(program), oracle, random.Random(f"{options.seed} {driver} {copy}")))
        try:
            await asyncio.gather(*(writer.recover() for writer in writers))
            for number in range(1, options.kills + 1):
                for writer in writers:
                    writer.label = f"kill {number}"
                await kill_once(site, writers, generator)
        except Broken as error:
            exchanges = [line for writer in writers for line in [f"{writer.application.driver}:", *writer.application.line.exchange.lines()]]
            oracle.find("a driver", str(error), writers[0].label, exchanges)
    for driver in commands:
        outcomes = [run.outcome for writer in writers if writer.application.driver == driver for run in writer.runs]
        print(f"{driver}: {len(outcomes)} transactions in {options.kills} kills: {tally(outcomes)}")
        if "40001" not in outcomes:
            oracle.find(driver, "no kill has met an open transaction", "all", [])
