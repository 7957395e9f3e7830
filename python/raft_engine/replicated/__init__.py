"""Replicated objects: plain Python classes whose state is replicated across servers.

See `Replicated` for an example, and docs/developing/python.md in the repository for a guide.
"""

from ._claim import Claim
from ._command import BoundCommand, Command, command
from ._declarations import field
from ._locks import Election, Hold, Lock
from ._migration import migration
from ._object import Replicated, connect, open
from ._query import BoundQuery, Query, query
from ._queues import PriorityQueue, Queue
from ._sequences import List
from ._single import Counter
from ._sorted import SortedDict
from ._tables import Changed, Dict, Set
from ._timers import PendingTimer, Timer
from ._values import Json, Since
from ._watch import Watch

__all__ = [
    "BoundCommand",
    "BoundQuery",
    "Changed",
    "Claim",
    "Command",
    "Counter",
    "Dict",
    "Election",
    "Hold",
    "Json",
    "List",
    "Lock",
    "PendingTimer",
    "PriorityQueue",
    "Query",
    "Queue",
    "Replicated",
    "Set",
    "Since",
    "SortedDict",
    "Timer",
    "Watch",
    "command",
    "connect",
    "field",
    "migration",
    "open",
    "query",
]
