# SPDX-License-Identifier: Apache-2.0
"""Once this is imported, the command of sqlite-utils accepts a directory as its database.

Unchanged, it refuses one before it connects, so its tests would never reach kiln.
"""
from typing import Any

import click

original = click.Path.__init__


def accept_directories(self: click.Path, *arguments: Any, **keywords: Any) -> None:
    original(self, *arguments, **{**keywords, "dir_okay": True})


setattr(click.Path, "__init__", accept_directories)
