# SPDX-License-Identifier: Apache-2.0
"""On replicas: rebuilds of two parent tables, one of them busy, and an index."""
import sqlalchemy as sa
from alembic import op

revision, down_revision = "3", "2"


def upgrade():
    op.execute("UPDATE customers SET newsletter = 0 WHERE newsletter IS NULL")
    with op.batch_alter_table("customers") as customers:
        customers.alter_column("newsletter", nullable=False)
        customers.add_column(sa.Column("country", sa.String(2), server_default="NO"))
    customer = sa.Column("customer_id", sa.Integer, sa.ForeignKey("customers.id"),
                         sa.CheckConstraint("1", name="partition_key"))
    with op.batch_alter_table("orders", reflect_args=[customer]) as orders:
        orders.alter_column("customer_id", nullable=False)
    op.create_index("by_product", "lines", ["product_id"])
