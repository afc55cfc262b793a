"""Crosses features beside PostgreSQL: first all pairs of entries, and then random triples. The exit status is 1 after a finding.

    tests/sql/crossing/run --binary BINARY --seconds 1800
    tests/sql/crossing/run --binary BINARY place=stable,policy event='reindex*'

See docs/internals/suites.md.
"""

import fnmatch
import itertools
import math
import os
import shlex
import signal
import sys
import time

import harness

from .cases import Cases
from .lists import LISTS
from .lists.entry import Trait
from .search import Search
from .servers import started

PROGRAM = "tests/sql/crossing/run"
POSTGIS = "/opt/alluvium-tests/postgis"
# The number of cases after the pairs, in a run without a bound.
TRIPLE_CASES = 1000


def parse_options():
    parser = harness.arguments(__doc__)
    parser.prog = PROGRAM
    parser.add_argument("only", nargs="*", metavar="LIST=NAME,...", help=f"use only these entries. The lists are {', '.join(LISTS)}")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=math.inf, help="start no case after this time")
    parser.add_argument("--cases", type=int, default=math.inf, help=f"stop after this many. Default without --seconds: all pairs and {TRIPLE_CASES} more")
    parser.add_argument("--trace", action="store_true", help="print every statement with its result")
    parser.add_argument("--no-reduce", action="store_true", help="print findings as they are, which is faster if there are many")
    parser.add_argument("--postgis", action="store_true", help="add the entries for shapes, and use the oracle of `tests/setup postgis`")
    options = parser.parse_args()
    if options.postgis:
        options.postgres = f"{POSTGIS}/bin"
        os.environ |= {"PROJ_DATA": f"{POSTGIS}/share/proj", "PROJ_NETWORK": "OFF"}
    available = {
        kind: [name for name, entry in entries.items() if options.postgis or not entry.traits & Trait.SHAPES]
        for kind, entries in LISTS.items()
    }
    options.choices = dict(available)
    for restriction in options.only:
        kind, _, patterns = restriction.partition("=")
        matches = [fnmatch.filter(available.get(kind, ()), pattern) for pattern in patterns.split(",")]
        if not all(matches):
            parser.error(f"{restriction} names an unknown list or entry. The choices are {', '.join(available.get(kind, LISTS))}")
        options.choices[kind] = list(itertools.chain(*matches))
    return options


def main():
    options = parse_options()
    # An exit stops the servers and removes their files.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))
    cases = Cases(options.choices, options.seed)
    command = shlex.join([PROGRAM, "--binary", options.binary, "--no-reduce", *(["--postgis"] if options.postgis else [])])
    with started(options.binary, options.postgres, options.trace) as servers:
        for server in servers if options.postgis else ():
            server.primary.observer.run("CREATE EXTENSION postgis")
        search = Search(servers, command, reduces=not options.no_reduce)
        deadline = time.monotonic() + options.seconds

        def try_all(sequence):
            for case in sequence:
                if time.monotonic() >= deadline or search.cases >= options.cases:
                    return False
                search.try_case(case)
            return True

        has_all_pairs = try_all(cases.pairs())
        print(f"seed {options.seed}: {'all' if has_all_pairs else 'not all'} pairs have run, in {search.cases} cases")
        if has_all_pairs:
            is_bounded = min(options.seconds, options.cases) < math.inf
            try_all(itertools.islice(cases.triples(), None if is_bounded else TRIPLE_CASES))
    search.report()
    omissions = list(search.omissions(options.choices, not options.only, has_all_pairs))
    for omission in omissions:
        print(f"FAILED: {omission}")
    return not search.findings and not omissions


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
