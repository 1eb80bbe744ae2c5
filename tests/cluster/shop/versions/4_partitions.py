# SPDX-License-Identifier: Apache-2.0
"""On partitions: the operations that the manual lists for them."""
import sqlalchemy as sa
from alembic import op

revision, down_revision = "4", "3"


def upgrade():
    op.add_column("products", sa.Column("grams", sa.Integer, server_default="100"))
    op.alter_column("customers", "zip", new_column_name="postcode")
    op.drop_column("customers", "country")
    op.create_index("by_state", "orders", ["state", "placed"])
    op.execute("UPDATE products SET grams = 250 WHERE cents > 1000")
