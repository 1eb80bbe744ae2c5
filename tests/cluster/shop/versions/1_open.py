# SPDX-License-Identifier: Apache-2.0
"""The first schema.  To SQLite, the constraints for the feed and for expiry are plain checks."""
import sqlalchemy as sa
from alembic import op

revision, down_revision = "1", None


def upgrade():
    op.create_table(
        "customers",
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("email", sa.String(80), nullable=False, unique=True),
        sa.Column("name", sa.String(80), nullable=False),
        sa.Column("zip", sa.String(10)),
        sa.Column("joined", sa.Date),
        sa.Column("newsletter", sa.Boolean, server_default=sa.false()))
    op.create_table(
        "products",
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("sku", sa.String(20), nullable=False, unique=True),
        sa.Column("name", sa.String(80)),
        sa.Column("cents", sa.Integer, nullable=False),
        sa.Column("stock", sa.Integer, nullable=False),
        sa.Column("details", sa.JSON),
        sa.CheckConstraint("stock >= 0", name="in_stock"),
        sa.CheckConstraint("1", name="change_feed"))
    op.create_table(
        "orders",
        sa.Column("id", sa.Integer, primary_key=True),
        sa.Column("reference", sa.String(20), nullable=False, unique=True),
        sa.Column("customer_id", sa.Integer, sa.ForeignKey("customers.id"), index=True),
        sa.Column("placed", sa.DateTime, nullable=False, index=True),
        sa.Column("total", sa.Numeric(10, 2)))
    op.create_table(
        "lines",
        sa.Column("order_id", sa.Integer, sa.ForeignKey("orders.id", ondelete="CASCADE"),
                  primary_key=True),
        sa.Column("product_id", sa.Integer, sa.ForeignKey("products.id"), primary_key=True),
        sa.Column("amount", sa.Integer, nullable=False))
    op.create_table(
        "visits",
        sa.Column("token", sa.String(40), primary_key=True),
        sa.Column("customer_id", sa.Integer, sa.ForeignKey("customers.id")),
        sa.Column("seen", sa.DateTime, index=True),
        sa.CheckConstraint("1", name="EXPIRE seen AFTER 30 DAYS"))
