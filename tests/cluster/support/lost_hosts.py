# SPDX-License-Identifier: Apache-2.0
"""Hosts that fall silent before they die: rule 6 of tests/cluster/README.md."""
import atexit
import itertools
import os
import signal
import subprocess
import threading
import time

SECONDS = os.environ.get("KILN_FREEZE_SECONDS")
FREEZES = itertools.cycle([True, SECONDS is not None])
FROZEN: "dict[subprocess.Popen[bytes], float]" = {}  # since when


def lose(process: "subprocess.Popen[bytes]") -> None:
    """It never runs again.  Call reap before anything uses its directory or ports."""
    if not next(FREEZES):
        reap(process)
        return
    atexit.register(process.kill)
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    FROZEN[process] = time.monotonic()
    timer = threading.Timer(float(SECONDS or 3), process.kill)
    timer.daemon = True
    timer.start()


def reap(process: "subprocess.Popen[bytes]") -> None:
    if process in FROZEN:
        time.sleep(max(0, FROZEN.pop(process) + 0.7 - time.monotonic()))
    process.kill()
    process.wait()
