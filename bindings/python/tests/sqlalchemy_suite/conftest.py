# SPDX-License-Identifier: Apache-2.0
"""The plug-in that runs SQLAlchemy's suite for dialects."""
from sqlalchemy.dialects import registry
from sqlalchemy.testing.plugin.pytestplugin import *  # noqa: F401, F403

for name in ("kiln", "kiln.kiln"):
    registry.register(name, "kiln.sqlalchemy", "KilnDialect")
