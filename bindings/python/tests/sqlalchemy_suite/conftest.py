# SPDX-License-Identifier: Apache-2.0
"""The plug-in that runs SQLAlchemy's suite for dialects."""
from sqlalchemy.testing.plugin.pytestplugin import *  # noqa: F401, F403

import kiln.sqlalchemy  # noqa: F401
