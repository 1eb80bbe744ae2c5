# SPDX-License-Identifier: Apache-2.0
"""The shop's web service.  The same functions serve the SQLite twin."""
import datetime
import decimal
import functools
import json
import os
import random
import time

import sqlalchemy as sa
from sqlalchemy import orm

import kiln.dbapi
import kiln.sqlalchemy  # noqa: F401

Base = orm.declarative_base()


# The models leave out the columns that a migration adds, renames or drops under the workers.
class Customer(Base):
    __tablename__ = "customers"
    id = sa.Column(sa.Integer, primary_key=True)
    email = sa.Column(sa.String)
    name = sa.Column(sa.String)
    joined = sa.Column(sa.Date)


class Product(Base):
    __tablename__ = "products"
    id = sa.Column(sa.Integer, primary_key=True)
    sku = sa.Column(sa.String)
    cents = sa.Column(sa.Integer)
    stock = sa.Column(sa.Integer)


class Line(Base):
    __tablename__ = "lines"
    order_id = sa.Column(sa.ForeignKey("orders.id"), primary_key=True)
    product_id = sa.Column(sa.ForeignKey("products.id"), primary_key=True)
    amount = sa.Column(sa.Integer)


class Order(Base):
    __tablename__ = "orders"
    id = sa.Column(sa.Integer, primary_key=True)
    reference = sa.Column(sa.String)
    customer_id = sa.Column(sa.ForeignKey("customers.id"))
    placed = sa.Column(sa.DateTime)
    total = sa.Column(sa.Numeric(10, 2))
    lines = orm.relationship(Line, passive_deletes="all")


class Visit(Base):
    __tablename__ = "visits"
    token = sa.Column(sa.String, primary_key=True)
    customer_id = sa.Column(sa.ForeignKey("customers.id"))
    seen = sa.Column(sa.DateTime)


# Each action returns the key that the database has generated, if any.  The twin is given that key.
def register(session, email, name, key=None):
    customer = Customer(id=key, email=email, name=name, joined=datetime.date(2025, 3, 1))
    session.add(customer)
    session.flush()
    return customer.id


def buy(session, reference, customer, placed, basket, key=None):
    order = Order(id=key, reference=reference, customer_id=customer, total=0,
                  placed=datetime.datetime.fromisoformat(placed))
    for sku, amount in basket:
        product = session.query(Product).filter_by(sku=sku).with_for_update().one()
        product.stock -= amount  # an update is lost here unless FOR UPDATE works
        order.total += decimal.Decimal(product.cents * amount) / 100
        order.lines.append(Line(product_id=product.id, amount=amount))
    session.add(order)
    session.flush()
    return order.id


def cancel(session, reference, key=None):
    """A cascade deletes the lines, and their trigger returns the stock."""
    session.query(Order).filter_by(reference=reference).delete()


def visit(session, token, customer, seen, key=None):
    session.merge(Visit(token=token, customer_id=customer,
                        seen=datetime.datetime.fromisoformat(seen)))


ACTIONS = {action.__name__: action for action in (register, buy, cancel, visit)}


def connect(url):
    engine = sa.create_engine(url, future=True, connect_args={"timeout": 60},
                              json_serializer=functools.partial(json.dumps, separators=",:"))
    sa.event.listen(engine, "connect", lambda db, _: db.execute("PRAGMA foreign_keys = ON"))
    return engine


def perform(engine, action, **arguments):
    for attempt in range(1, 21):
        try:
            with orm.Session(engine) as session, session.begin():
                return {"key": ACTIONS[action](session, **arguments)}
        except sa.exc.IntegrityError as error:
            return {"refused": error.orig.sqlite_errorname}
        except sa.exc.OperationalError as error:
            if not isinstance(error.orig, kiln.dbapi.RetryError) or attempt == 20:
                raise
            time.sleep(random.uniform(0, 0.002 * 2 ** min(attempt, 8)))


def create():
    """gunicorn calls this in each worker."""
    engine = connect(os.environ["SHOP_URL"])

    def application(environ, start_response):
        reply = perform(engine, **json.load(environ["wsgi.input"]))
        start_response("200 OK", [("X-Worker", str(os.getpid()))])
        return [json.dumps(reply).encode()]
    return application
