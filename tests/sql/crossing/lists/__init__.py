"""The lists whose entries are crossed. The first entry of each is its simplest, towards which a finding is reduced."""

from .circumstances import ISOLATIONS, METHODS, NODES, PLANS, TIMINGS
from .events import EVENTS
from .places import PLACES
from .schemas import SCHEMAS
from .statements import STATEMENTS

LISTS = {
    "node": NODES,
    "isolation": ISOLATIONS,
    "method": METHODS,
    "plans": PLANS,
    "schema": SCHEMAS,
    "timing": TIMINGS,
    "place": PLACES,
    "statement": STATEMENTS,
    "event": EVENTS,
}
