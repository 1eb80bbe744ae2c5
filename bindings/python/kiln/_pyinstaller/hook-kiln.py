# SPDX-License-Identifier: Apache-2.0
"""PyInstaller's hook for the package kiln."""
from kiln import _pyinstaller

binaries = _pyinstaller.binaries()
hiddenimports = _pyinstaller.modules()
excludedimports = ["django", "sqlalchemy"]  # unless the program itself imports them
