"""An application, `Shop`, and releases of it that each contain one realistic change or mistake."""

import dataclasses
import random
import time
from pathlib import Path

from raft_engine import Counter, Dict, List, Rejected, Replicated, command, migration, query


@dataclasses.dataclass(frozen=True)
class Order:
    count: int
    placed: float


class Base(Replicated):
    """The parts of the application that no release removes."""

    orders: Dict[str, Order]
    sold: Counter
    shelves: List[str]
    stock: int = 0

    @command
    def order(self, key: str, count: int) -> None:
        self._store(key, Order(count, self.wall_time))

    @command
    def shelve(self, products: frozenset[str]) -> None:
        self.shelves.extend(sorted(products))

    @query
    def in_stock(self) -> int:
        return self.stock

    def _store(self, key: str, order: Order) -> None:
        self.orders[key] = order
        self.sold.add(order.count)

    def contents(self) -> object:
        return list(self.orders.items()), self.sold.value, list(self.shelves), self.stock, self.pending_timers()


class Shop(Base):
    @command
    def restock(self, count: int) -> None:
        self.stock += count

    @command
    def restock_later(self, seconds: float, count: int) -> None:
        self.after(seconds, self.restock, count)


class LimitsOrders(Shop):
    """Adds a check without a new version."""

    @command
    def order(self, key: str, count: int) -> None:
        if count > 100:
            raise Rejected("at most 100 items")
        self._store(key, Order(count, self.wall_time))


class RestocksDozens(Shop):
    """Changes a calculation without a new version."""

    @command
    def restock(self, count: int) -> None:
        self.stock += 12 * count


class ReadsTheClock(Shop):
    @command
    def order(self, key: str, count: int) -> None:
        self._store(key, Order(count, time.time()))


class UsesRandom(Shop):
    @command
    def shelve(self, products: frozenset[str]) -> None:
        self.shelves.extend(random.sample(sorted(products), len(products)))


class IteratesOverASet(Shop):
    @command
    def shelve(self, products: frozenset[str]) -> None:
        for product in products:
            self.shelves.append(product)


class NeedsAMissingFile(Shop):
    @command
    def restock(self, count: int) -> None:
        self.stock += count
        self.shelves.append(Path("suppliers.txt").read_text())


class RemovesRestock(Base):
    pass


@dataclasses.dataclass(frozen=True)
class OrderWithNote:
    count: int
    placed: float
    note: str = ""


class AddsAnAttribute(Shop):
    orders: Dict[str, OrderWithNote]

    @command
    def order(self, key: str, count: int) -> None:
        self._store(key, OrderWithNote(count, self.wall_time, "new"))


class RetypesTheStock(Shop):
    stock: str = ""


class HasAFailingTimer(Shop):
    @command
    def audit_later(self) -> None:
        self.after(0.1, self.audit)

    @command
    def audit(self) -> None:
        self.shelves.append("audited")
        self.stock = self.sold.value // self.stock


class FixesTheTimer(HasAFailingTimer):
    @command
    def audit(self) -> None:
        self.shelves.append("audited")


class HasAFailingMigration(Shop):
    @migration(version=2)
    def _label_shelves(self) -> None:
        self.shelves.append("migrated")
        self.stock = int(self.shelves[0])


class FixesTheMigration(Shop):
    @migration(version=2)
    def _label_shelves(self) -> None:
        self.shelves.append("migrated")
