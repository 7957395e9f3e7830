"""An embedded Raft consensus engine that replicates your application's state across servers.

    import raft_engine
    from raft_engine import Dict, Rejected, Replicated, command

    class Shop(Replicated):
        stock: Dict[str, int]

        @command
        def deliver(self, sku: str, count: int) -> int:
            self.stock[sku] = self.stock.get(sku, 0) + count
            return self.stock[sku]

    config = raft_engine.Config(cluster="shop", id=1, data_dir="shop-data", members={1: "127.0.0.1:7101"})
    with raft_engine.open(Shop, config) as shop:
        print(shop.deliver("apple", 5, timeout=10))     # in asyncio: await shop.deliver.aio("apple", 5)

For details, call `help` on any of these names, for example `help(raft_engine.Replicated)`:

    Replicated, command, query, open     replicated classes with dicts, lists, queues, locks and timers
    connect                              using such a class from a non-member process, such as a web worker
    StateMachine, Node, Client           custom state machines that operate on bytes
    Config                               members, data directory and settings
    Group                                proposals, queries, read barriers, membership changes and snapshots
    Server                               running several groups on one server
    coordination                         elections, locks and keys for applications that replicate their own data
    errors                               all exceptions, and whether the failed request was applied
    testing                              finding nondeterminism that would make replicas diverge
    operator                             inspecting and administering running servers over the network
"""

# Names are exported with `as` or `*` instead of `__all__`, so that `help(raft_engine)` shows only the text above.
import importlib as _importlib
import typing as _typing

from . import errors as errors
from ._native import __version__ as __version__
from ._text import printable as printable
from .aio import AsyncGroup as AsyncGroup
from .client import AsyncClient as AsyncClient
from .client import Client as Client
from .client import issue_credentials as issue_credentials
from .config import Config as Config
from .errors import *
from .evaluation import EVALUATION_FAILED as EVALUATION_FAILED
from .evaluation import Evaluated as Evaluated
from .evaluation import EvaluatingStateMachine as EvaluatingStateMachine
from .group import Group as Group
from .machine import Command as Command
from .machine import Request as Request
from .machine import SnapshotReader as SnapshotReader
from .machine import StateMachine as StateMachine
from .machine import StreamedSnapshot as StreamedSnapshot
from .machine import Wait as Wait
from .replicated import Changed as Changed
from .replicated import Claim as Claim
from .replicated import Counter as Counter
from .replicated import Dict as Dict
from .replicated import Election as Election
from .replicated import Json as Json
from .replicated import List as List
from .replicated import Lock as Lock
from .replicated import PendingTimer as PendingTimer
from .replicated import PriorityQueue as PriorityQueue
from .replicated import Queue as Queue
from .replicated import Replicated as Replicated
from .replicated import Set as Set
from .replicated import Since as Since
from .replicated import SortedDict as SortedDict
from .replicated import Timer as Timer
from .replicated import command as command
from .replicated import connect as connect
from .replicated import field as field
from .replicated import migration as migration
from .replicated import query as query
from .server import Node as Node
from .server import Server as Server
from .server import generate_secret as generate_secret
from .session import AsyncSession as AsyncSession
from .session import Session as Session
from .types import *

if _typing.TYPE_CHECKING:
    from . import coordination as coordination
    from . import operator as operator
    from . import recover as recover
    from . import testing as testing
    from .replicated import open as open

# These submodules are exposed only through `__getattr__`, so that `import *` does not shadow standard modules such as
# `types`.
_IMPORTED = ("aio", "client", "config", "group", "machine", "replicated", "server", "session", "types")
for _name in _IMPORTED:
    del globals()[_name]


def __getattr__(name: str) -> _typing.Any:
    """Provide the names that are hidden from `import *`, and import rarely used submodules lazily."""
    if name == "open":  # Hidden so that `import *` does not shadow the built-in `open`.
        return _importlib.import_module(".replicated", __name__).open
    if name in ("coordination", "operator", "recover", "testing", *_IMPORTED):
        return _importlib.import_module(f".{name}", __name__)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
