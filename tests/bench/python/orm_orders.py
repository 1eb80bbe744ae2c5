# SPDX-License-Identifier: Apache-2.0
"""Orders through SQLAlchemy's ORM.  Each is one read, one update and two inserts."""
import contextlib
from collections.abc import Callable
from typing import Any

from servers import Server  # it adds the folders of the next two modules to the path
import kiln.sqlalchemy  # noqa: F401
from clusterbench_systems import Failure
from sqlalchemy import Column, Integer, Text, create_engine, exc, orm
from tpcc_clients import WAIT_SECONDS
from tpcc_transactions import Request

PRODUCTS, STOCK = 10_000, 1_000_000
SPARE_PRODUCT = PRODUCTS + 1  # for a client that is killed, so its orders are not counted
STRIDE = 3571  # a prime, so that a product recurs only after all others
Base: Any = orm.declarative_base()


class Product(Base):
    __tablename__ = "products"
    id = Column(Integer, primary_key=True)
    cents = Column(Integer, nullable=False)
    stock = Column(Integer, nullable=False)


class Purchase(Base):
    __tablename__ = "purchases"
    id = Column(Integer, primary_key=True)
    customer = Column(Text, nullable=False)
    cents = Column(Integer, nullable=False)


class Line(Base):
    __tablename__ = "lines"
    id = Column(Integer, primary_key=True)
    purchase = Column(Integer, nullable=False)
    product = Column(Integer, nullable=False)


orm.configure_mappers()  # once, and not in each client


class Shop:
    """An engine with its pool.  For tpcc_clients.py it is a connection, and its own cursor."""
    in_transaction = False  # a session rolls back by itself

    def __init__(self, server: Server) -> None:
        level = {"isolation_level": "SERIALIZABLE"} if server.is_serializable else {}
        if server.is_kiln:
            hosts, database = server.target.removeprefix("kiln://").split("/")
            first, others = hosts.split(",", 1)
            self.engine = create_engine(
                f"kiln://{first}/{database}?hosts={others}&timeout={WAIT_SECONDS}"
                + "&transactions=concurrent" * server.is_concurrent, **level)
        else:
            self.engine = create_engine("postgresql+psycopg2://", **level, connect_args=dict(
                pair.split("=") for pair in server.target.split()))
        self.engine.connect().close()
        self.connection, self.close = self, self.engine.dispose

    def cursor(self) -> "Shop":
        return self


def order(shop: Shop, key: int, before_commit: Callable[[], object] = lambda: None) -> object:
    try:
        with orm.Session(shop.engine) as session, session.begin():
            product = session.get(Product, key)
            product.stock -= 1
            session.add(purchase := Purchase(customer=f"customer {key}", cents=product.cents))
            session.flush()
            session.add(Line(purchase=purchase.id, product=key))
            session.flush()
            before_commit()
    except exc.DBAPIError as error:
        raise error.orig from None
    return key


def order_requests(count: int) -> list[Request]:
    return [(order, (1 + n * STRIDE % PRODUCTS,)) for n in range(count)]


def shop_fill(server: Server) -> None:
    """A product's price is its key."""
    with contextlib.closing(Shop(server)) as shop, contextlib.closing(server.connect()) as db:
        Base.metadata.create_all(shop.engine)
        server.insert(db, "products", [(n, n, STOCK) for n in range(1, SPARE_PRODUCT + 1)])
        db.execute("ANALYZE")


def shop_check(server: Server, committed: int) -> None:
    """Each committed order is stored once, and has taken one from its product's stock."""
    with contextlib.closing(server.connect()) as db:
        purchases, lines, taken = (sorted(db.execute(text, (PRODUCTS,))) for text in (
            "SELECT cents, id FROM purchases WHERE cents <= ?",
            "SELECT product, purchase FROM lines WHERE product <= ?",
            f"SELECT id, {STOCK} - stock FROM products WHERE id <= ?"))
    if len(purchases) != committed:
        raise Failure(f"{server.target} has {len(purchases)} orders, not {committed}")
    sold = [key for key, count in taken for _ in range(count)]
    if lines != purchases or [key for key, _ in lines] != sold:
        raise Failure(f"the orders, lines and stock of {server.target} disagree")
