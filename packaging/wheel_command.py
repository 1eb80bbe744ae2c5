#!python
# SPDX-License-Identifier: Apache-2.0
"""Run the program of this script's name, which is in the package kiln beside its libraries."""
import importlib.util
import os
import signal
import sys

package = importlib.util.find_spec("kiln")
if package is None or package.origin is None:
    sys.exit(f"{sys.argv[0]}: {sys.executable} cannot find the package kiln")
for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and exec would keep that
    signal.signal(number, signal.SIG_DFL)
name = os.path.basename(os.path.realpath(__file__))
os.execv(os.path.join(os.path.dirname(package.origin), name), sys.argv)
