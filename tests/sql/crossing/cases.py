"""A case, and the order in which a seed gives cases."""

import itertools
import random
from collections import namedtuple

from .lists import LISTS
from .lists.entry import Trait


class Case(namedtuple("Case", LISTS)):
    """The name of one entry of each list."""

    def entry(self, kind):
        """Returns the case's entry of one list."""
        return LISTS[kind][getattr(self, kind)]

    def has(self, traits):
        """Returns whether an entry has one of some traits."""
        return any(self.entry(kind).traits & traits for kind in LISTS)

    def is_possible(self):
        """Returns whether all entries suit each other."""
        return all(self.entry(one).suits(self.entry(other)) for one, other in itertools.combinations(LISTS, 2))

    def __str__(self):
        return " ".join(f"{kind}={name}" for kind, name in zip(LISTS, self))


class Cases:
    """The cases of one seed. `choices` has the allowed names for each list."""

    def __init__(self, choices, seed):
        self.choices = choices
        self.random = random.Random(seed)
        # The pairs and triples of entries that the cases so far have had.
        self.covered = set()

    def pairs(self):
        """Yields cases that have all pairs of entries, and each write with each event after it in the same transaction.

        A write leaves rows, index entries and checks to its commit. Only DDL of its own transaction can meet those, which pairs rarely try.
        """
        triples = [
            (("timing", "own-after"), ("statement", statement), ("event", event))
            for statement, event in itertools.product(self.choices["statement"], self.choices["event"])
            if "own-after" in self.choices["timing"] and LISTS["statement"][statement].traits & Trait.WRITES
        ]
        return self._covering(self._combinations(2) + triples)

    def triples(self):
        """Yields cases that have the remaining triples of entries."""
        return self._covering(self._combinations(3))

    def _combinations(self, size):
        entries = [[(kind, name) for name in names] for kind, names in self.choices.items()]
        return [combination for lists in itertools.combinations(entries, size) for combination in itertools.product(*lists)]

    def _covering(self, wanted):
        """Yields cases in random order until each wanted combination that is possible has been in one."""
        self.random.shuffle(wanted)
        for combination in wanted:
            if combination in self.covered:
                continue
            names = self._complete(self.choices | {kind: [name] for kind, name in combination})
            if names is not None:
                case = Case(**names)
                assert case.is_possible(), case
                for size in (2, 3):
                    self.covered.update(itertools.combinations(zip(LISTS, case), size))
                yield case

    def _complete(self, choices):
        """Chooses one name from each list by backtracking. Returns `None` only if no choice is possible."""
        if not choices:
            return {}
        kind = min(choices, key=lambda kind: (min(len(choices[kind]), 2), self.random.random()))
        for name in self.random.sample(choices[kind], len(choices[kind])):
            entry = LISTS[kind][name]
            rest = {other: [each for each in names if entry.suits(LISTS[other][each])] for other, names in choices.items() if other != kind}
            chosen = self._complete(rest)
            if chosen is not None:
                return chosen | {kind: name}
        return None
