"""Definitions that the Python fragments in the documentation rely on. Only mypy reads this file."""

import asyncio
import json
from dataclasses import dataclass
from random import Random
from typing import Annotated, Any, Callable, TypeVar

import raft_engine
from raft_engine import Config, Dict, Election, List, Lock, Queue, Rejected, Replicated, Set, command
from raft_engine.coordination import Kv

Machine = TypeVar("Machine")


class Shop(Replicated):
    stock: Dict[str, int]
    jobs: Queue[str]
    orders: Queue[Any]
    nightly: Lock
    boss: Election
    tags: Set[str]
    users: Dict[str, raft_engine.Json]
    a: int
    b: int
    sold: int = 0

    @command
    def deliver(self, sku: str, count: int) -> int: ...

    @command
    def reserve(self, sku: str, count: int) -> int: ...

    @raft_engine.query
    def left(self, sku: str) -> int: ...

    @command
    def set(self, sku: str, count: int) -> None: ...

    @command
    def bill(self, token: int) -> None: ...

    @command
    def clean_up(self) -> None: ...

    @command
    def buy(self, sku: str) -> None: ...

    @command
    def place(self, order: object) -> None: ...


class Shard(raft_engine.StateMachine):
    pass


class Methods(Replicated):
    """The base class for fragments that consist of methods."""

    jobs: Queue[str]
    orders: Queue[Any]
    parcels: Dict[str, Any]
    seated: Set[str]
    prices: Dict[str, float]
    cents: Dict[str, int]
    sweep: Any
    db: Any
    run: Any


def raft_sim(create: type[Machine], commands: Callable[[Machine, Random], object]) -> None: ...
def work(token: int) -> None: ...
def coordinate(token: int) -> None: ...
def ship(order: object) -> None: ...


config: Config
self: Shop
shop: Shop
jobs: Shop
node: raft_engine.Node
server: raft_engine.Server
members: list[raft_engine.Member]
Tenant: type[raft_engine.StateMachine]
client: Kv
set_price: Any
JsonResponse: Any
FastAPI: Any
HTTPException: Any
