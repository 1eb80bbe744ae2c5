# SPDX-License-Identifier: Apache-2.0
"""A job queue through SQLAlchemy's ORM.  A worker takes the oldest job that is not locked."""
import contextlib
from typing import Any

from orm_orders import Shop
from servers import Server
from clusterbench_systems import Failure
from sqlalchemy import Column, Index, Integer, exc, orm, select

Base: Any = orm.declarative_base()


class Job(Base):
    __tablename__ = "jobs"
    __table_args__ = (Index("jobs_by_runs", "runs", "id"),)
    id = Column(Integer, primary_key=True)
    runs = Column(Integer, nullable=False)


orm.configure_mappers()  # once, and not in each client
NEXT = select(Job).where(Job.runs == 0).order_by(Job.id).limit(1).with_for_update(skip_locked=True)


def run_job(shop: Shop) -> object:
    try:
        with orm.Session(shop.engine) as session, session.begin():
            job = session.scalars(NEXT).one()
            job.runs += 1
            return job.id
    except exc.DBAPIError as error:
        raise error.orig from None


def jobs_fill(server: Server, count: int) -> None:
    with contextlib.closing(Shop(server)) as shop, contextlib.closing(server.connect()) as db:
        Base.metadata.create_all(shop.engine)
        server.insert(db, "jobs", [(n, 0) for n in range(1, count + 1)])
        db.execute("ANALYZE")


def jobs_check(server: Server, committed: int) -> None:
    """Each commit has finished another job."""
    with contextlib.closing(server.connect()) as db:
        done, = db.execute("SELECT count(*) FROM jobs WHERE runs = 1").fetchone()
    if done != committed:
        raise Failure(f"{server.target} has finished {done} jobs in {committed} commits")
