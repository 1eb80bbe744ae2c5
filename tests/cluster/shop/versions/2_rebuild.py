# SPDX-License-Identifier: Apache-2.0
"""On the directory: rebuilds of the tables with the feed and with expiry, a trigger and a view."""
import sqlalchemy as sa
from alembic import op

revision, down_revision = "2", "1"


def upgrade():
    op.add_column("orders", sa.Column("state", sa.String(10), server_default="new"))
    op.execute("UPDATE orders SET state = 'sent' WHERE placed < '2025-01-01'")
    with op.batch_alter_table("products") as products:
        products.alter_column("name", nullable=False, type_=sa.Text)
    with op.batch_alter_table("visits") as visits:
        visits.alter_column("customer_id", nullable=False)
    op.execute("""CREATE TRIGGER restock AFTER DELETE ON lines BEGIN
                      UPDATE products SET stock = stock + OLD.amount WHERE id = OLD.product_id;
                  END""")
    op.execute("""CREATE VIEW sales AS SELECT sku, sum(amount) AS sold
                  FROM products JOIN lines ON product_id = id GROUP BY sku""")
