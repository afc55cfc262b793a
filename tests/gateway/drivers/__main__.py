"""Loses the compute behind a gateway under real drivers, and compares their reports with the rows. The exit status is 1 after a finding.

    tests/gateway/drivers/run --binary BINARY                           every message of every scenario, with all drivers
    tests/gateway/drivers/run --binary BINARY --scenario plain --trace pdo
    tests/gateway/drivers/run --binary BINARY --kills 100 pdo laravel   kills at random moments

See docs/internals/suites.md.
"""

import asyncio
import signal
import sys
from pathlib import Path

import common
import harness

from . import applications, cuts, kills
from .applications import DRIVERS, SCENARIOS
from .oracle import SCHEMA, Oracle

# Each case opens a connection, and `trust` saves the hashing of a password. A busy machine must cause no failover.
COMPUTE_OPTIONS = ["--hba-file", str(Path(__file__).with_name("access-rules")), "--takeover-after", "3s"]


def parse_options():
    parser = harness.arguments(__doc__)
    parser.prog = "tests/gateway/drivers/run"
    parser.add_argument("drivers", nargs="*", metavar="DRIVER", help=f"default: all of {', '.join(DRIVERS)}")
    parser.add_argument("--seed", type=int, default=1, help="chooses the second losses and the kills")
    parser.add_argument("--trace", action="store_true", help="print the exchange of every case")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--scenario", action="append", choices=SCENARIOS, help="try only this scenario; can be repeated")
    choice.add_argument("--kills", type=int, default=0, help="instead of the cuts, kill so many primaries under load")
    options = parser.parse_args()
    options.drivers = options.drivers or list(DRIVERS)
    for driver in options.drivers:
        if driver not in DRIVERS:
            parser.error(f"{driver} is an unknown driver")
        if not set(options.scenario or SCENARIOS) & set(DRIVERS[driver].scenarios):
            parser.error(f"{driver} has none of these scenarios")
    return options


def main():
    options = parse_options()
    # An exit stops the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))
    commands = {driver: applications.prepare(driver) for driver in options.drivers}
    oracle = Oracle(options.trace)
    search = kills.search if options.kills else cuts.search
    with common.site(options, computes=2 if options.kills else 1, compute_options=COMPUTE_OPTIONS) as site:
        site.server(site.port).psql(SCHEMA)
        asyncio.run(search(site, commands, oracle, options))
        oracle.audit(site.server(site.port))
        if not oracle.report():
            # An exit from inside keeps the logs of the servers and the programs.
            sys.exit(f"seed {options.seed} has failed")


if __name__ == "__main__":
    main()
