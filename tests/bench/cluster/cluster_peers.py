# SPDX-License-Identifier: Apache-2.0
"""PostgreSQL and Berkeley DB HA, each on three nodes.  See README.md."""

import argparse
import glob
import os
import pwd
import shutil
import signal
import subprocess

from cluster_harness import PROGRAMS
from clusterbench_systems import LIBC, PR_SET_PDEATHSIG, Failure, System, run, spawn, until


class Postgres(System):
    """A primary and two standbys.  A commit is synced on the primary and on either standby."""
    SETTINGS = ("listen_addresses=127.0.0.1", "unix_socket_directories=", "shared_buffers=256MB",
                "wal_buffers=16MB", "max_wal_size=8GB", "checkpoint_timeout=30min",
                "autovacuum=off", "synchronous_commit=on", "synchronous_standby_names=ANY 1 (*)")

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options)
        self.settings = list(self.SETTINGS)
        self.port = self.nodes[0].port  # where clients and standbys reach the primary

    @staticmethod
    def program(name: str) -> str:
        found = sorted(glob.glob("/usr/lib/postgresql/*/bin/" + name))
        if not found:
            raise Failure("PostgreSQL is not installed")
        return found[-1]

    def spawn(self, name: str, *arguments: object) -> "subprocess.Popen[bytes]":
        """PostgreSQL refuses to run as root.  A change of user clears the parent-death signal, so
        that is set afterwards."""
        user = pwd.getpwnam("nobody") if os.getuid() == 0 else None
        if user:
            os.chown(self.dir, user.pw_uid, user.pw_gid)
        with open(self.dir + "/output.txt", "ab") as output:
            return subprocess.Popen(
                [self.program(name), *map(str, arguments)], cwd=self.dir, stdout=output,
                stderr=output, stdin=subprocess.DEVNULL, start_new_session=True,
                user=user and user.pw_uid, group=user and user.pw_gid,
                preexec_fn=lambda: LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGQUIT))

    def run(self, name: str, *arguments: object) -> None:
        if self.spawn(name, *arguments).wait() != 0:
            with open(self.dir + "/output.txt") as output:
                raise Failure(f"{name}: {output.read().strip()[-300:]}")

    def sql(self, text: str) -> str:
        try:
            return str(run([self.program("psql"), "-XAtq", "-d", self.target, "-c", text])).strip()
        except Failure as failure:
            raise OSError(str(failure)) from failure

    def form(self) -> None:
        self.target = f"host=127.0.0.1 port={self.port} user=bench dbname=postgres"
        self.run("initdb", "-D", self.nodes[0].dir, "-U", "bench", "-A", "trust", "--no-locale",
                 "--no-sync")
        for node in self.nodes:
            if node is not self.nodes[0]:
                self.run("pg_basebackup", "-d", self.target, "-D", node.dir, "-R", "-c", "fast",
                         "--no-sync")
            node.process = self.spawn("postgres", "-D", node.dir, "-p", node.port,
                                      *(f"--{setting}" for setting in self.settings))
            until("PostgreSQL answers", lambda: self.sql("SELECT 1"))
        self.settle()
        os.sync()

    def settle(self) -> None:
        until("two standbys", lambda: self.sql(
            "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' "
            "AND replay_lsn >= pg_current_wal_flush_lsn()") == "2")

    def __exit__(self, *details: object) -> None:
        for node in self.nodes:
            if node.process:
                node.process.send_signal(signal.SIGQUIT)  # it ends the children too
                node.process.wait()
        super().__exit__(*details)

    def rate(self, method: str, writers: int, seconds: float) -> float:
        self.sql("CREATE TABLE person (id int8 PRIMARY KEY, first text, last text, age int4);"
                 "CREATE INDEX name ON person (last, first)")
        rate = float(run([self.options.build + PROGRAMS + "replicabench_peer", method, writers,
                          seconds, self.target]))
        self.sql("DROP TABLE person")
        self.settle()
        return rate

    def load_rate(self, writers: int, seconds: float) -> float:
        return max(self.rate(method, writers, seconds) for method in ("insert", "copy"))


class Berkeley(System):
    """Each load has a new group.  Its writers are threads of the master."""

    def form(self) -> None:
        pass

    def rate(self, writers: int, seconds: float) -> float:
        program = self.options.build + PROGRAMS + "replicabench_peer"
        master, *clients = self.nodes
        for node in self.nodes:
            os.mkdir(node.dir)
        try:
            for site, node in enumerate(clients, 1):
                node.process = spawn([program, "bdb-client", site, node.port, master.port],
                                     cwd=node.dir)
            return float(run(["env", "-C", master.dir, program, "bdb", writers, seconds,
                              master.port]))
        finally:
            for node in self.nodes:
                node.kill()
                shutil.rmtree(node.dir)

    def load_rate(self, writers: int, seconds: float) -> float:
        """Writers lock whole pages until they commit, so one can be faster than several."""
        return max(self.rate(count, seconds) for count in {1, writers})
