# SPDX-License-Identifier: Apache-2.0
"""Runs as much of the suite as possible, in the same way for SQLite and for kiln."""
from sqlalchemy.testing import exclusions, requirements

# SQLite lacks these, and a class that needs one fails as a whole.  An independent connection would
# lack SQLite's attached schema.
CLOSED = ("schema_create", "default_schema", "sequence", "comment", "identity", "materialized",
          "async", "two_phase", "cross_", "array", "server_side", "independent_connections")


class Requirements(requirements.SuiteRequirements):
    """Every optional feature is tried.  What fails on SQLite does not count."""

    def get_isolation_levels(self, config):
        return {"default": "SERIALIZABLE",
                "supported": ["SERIALIZABLE", "READ UNCOMMITTED", "AUTOCOMMIT"]}


for name, member in vars(requirements.SuiteRequirements).items():
    if isinstance(member, property):
        if any(word in name for word in CLOSED):
            setattr(Requirements, name, exclusions.closed())
        elif member.fget.__code__.co_names == ("exclusions", "closed"):
            setattr(Requirements, name, exclusions.open())
