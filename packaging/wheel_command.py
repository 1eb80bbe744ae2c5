#!python
# SPDX-License-Identifier: Apache-2.0
"""Run the program of this script's name, which is in the package kiln beside its libraries."""
import os
import signal
import sys

for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and exec would keep that
    signal.signal(number, signal.SIG_DFL)
os.environ["KILN_WHEEL_PYTHON"] = sys.executable  # its pyarrow reads and writes Parquet
name = os.path.basename(os.path.realpath(__file__))
for folder in sys.path:
    program = os.path.join(folder, "kiln", name)
    if os.path.isfile(program):
        os.execv(program, sys.argv)
sys.exit(f"{name}: the program is missing from the package kiln of {sys.executable}")
