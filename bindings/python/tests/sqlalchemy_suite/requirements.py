# SPDX-License-Identifier: Apache-2.0
"""Runs as much of the suite as possible, in the same way for SQLite and for kiln."""
from sqlalchemy.dialects.sqlite import provision as _registers_hooks  # noqa: F401
from sqlalchemy.testing import exclusions, provision, requirements

for hook in vars(provision).values():
    if isinstance(hook, provision.register) and "sqlite" in hook.fns:
        if hook in (provision.post_configure_engine, provision.stop_test_class_outside_fixtures):
            del hook.fns["sqlite"]  # they attach a file, and remove all files after each class
        elif hook is not provision.generate_driver_url:
            hook.fns["kiln"] = hook.fns["sqlite"]

# SQLite lacks these, and a class that needs one fails as a whole.  An attached schema would not be
# in kiln.
CLOSED = ("schema", "sequence", "comment", "identity", "materialized", "async", "two_phase",
          "cross_", "array", "server_side")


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
