#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# pyinstaller.sh PYTHON PYTHONPATH INSTALLATION OPTION... -- bundle frozen.py with PyInstaller,
# remove kiln's INSTALLATION, and run the program.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
rm -rf frozen
PYTHONPATH=$(realpath "$2") PYINSTALLER_CONFIG_DIR=$PWD/frozen/cache "$1" -m PyInstaller \
    --log-level WARN --distpath frozen/dist --workpath frozen/work --specpath frozen "${@:4}" \
    "$here/frozen.py"
rm -r "$3"
cd frozen
env -i "$(find dist -type f -name frozen)"
