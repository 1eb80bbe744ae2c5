# SPDX-License-Identifier: Apache-2.0
"""Run a `kiln record load --progress`, kill processes as it advances, and measure it.

    watched_load.py RECORDS[:PID],... COMMAND...

When the progress line reaches RECORDS, the process PID or else the load gets SIGKILL.  The list may
be empty.  It prints the milliseconds, and the peak KiB of the load together with its children.
"""
import os
import re
import select
import signal
import subprocess
import sys
import time
from pathlib import Path


def resident_kib(pid):
    try:
        found = re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
        children = [child for task in Path(f"/proc/{pid}/task").iterdir()
                    for child in (task / "children").read_text().split()]
    except OSError:  # it has ended
        return 0
    return (int(found[1]) if found else 0) + sum(map(resident_kib, children))


def main():
    kills = [[int(number) for number in kill.split(":")] for kill in sys.argv[1].split(",") if kill]
    start, peak, text, killed = time.monotonic(), 0, b"", False
    load = subprocess.Popen(sys.argv[2:], stdout=sys.stderr, stderr=subprocess.PIPE, bufsize=0)
    while True:
        peak = max(peak, resident_kib(load.pid))
        if not select.select([load.stderr], [], [], 0.1)[0]:
            continue
        piece = load.stderr.read(1 << 16)
        if not piece:
            break
        sys.stderr.buffer.write(piece)
        text = text[-100:] + piece
        records = max(map(int, re.findall(rb"files, (\d+) records", text)), default=0)
        while kills and records >= kills[0][0]:
            victim = (kills.pop(0) + [load.pid])[1]
            killed |= victim == load.pid
            if victim != load.pid:  # a host falls silent first
                os.kill(victim, signal.SIGSTOP)
                time.sleep(3)
            os.kill(victim, signal.SIGKILL)
    _, status, usage = os.wait4(load.pid, 0)
    load.returncode = os.waitstatus_to_exitcode(status)
    print(round(1000 * (time.monotonic() - start)), max(peak, usage.ru_maxrss))
    if kills or load.returncode != (-signal.SIGKILL if killed else 0):
        sys.exit(f"the load has ended with status {load.returncode}, before the kills {kills}")


main()
