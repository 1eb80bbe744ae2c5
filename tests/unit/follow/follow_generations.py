# SPDX-License-Identifier: Apache-2.0
"""Ten generations of hosts on one prefix.  Each restores the database, follows, and then dies.

After each, the latest restore and one to an earlier time must be exact.  A proxy in front of
SeaweedFS adds the documented differences of other stores.
"""
import collections
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import shutil
import tempfile
import time
import urllib.parse

import s3_server
from follow_testing import Follower, kiln, now, until
from s3_server import BUCKET, Proxy, error


def query_of(request):
    return dict(urllib.parse.parse_qsl(request.path.partition("?")[2], keep_blank_values=True))


def amazon():
    """A new bucket redirects, and KMS throttles."""
    numbers = itertools.count()

    def reply(request):
        if "/eu-west-3/" not in request.headers["Authorization"]:
            return error(307, "TemporaryRedirect", x_amz_bucket_region="eu-west-3")
        if next(numbers) % 7 == 0:
            return error(400, "KMS.ThrottlingException")
    return reply


def b2():
    """It has no conditional puts."""
    refusal = error(501, "NotImplemented")
    return lambda request: refusal if request.headers["If-None-Match"] else None


def r2():
    """All parts but the last have one size, and a key takes one write a second."""
    uploads, written = collections.defaultdict(dict), {}

    def reply(request):
        query, asked = query_of(request), time.monotonic()
        if request.command == "PUT" and "partNumber" in query:
            uploads[query["uploadId"]][int(query["partNumber"])] = len(request.body)
        elif request.command == "POST" and "uploadId" in query:
            *sizes, last = (size for _, size in sorted(uploads[query["uploadId"]].items()))
            if len(set(sizes)) > 1 or any(size < max(last, 5 << 20) for size in sizes):
                return error(400, "InvalidPart")
        elif request.command == "PUT":
            if request.path in written and asked < written[request.path] + 1:
                return error(429, "TooManyRequests")
            written[request.path] = asked
    return reply


def minio(request):
    """It lists an upload only if the prefix is its whole key."""
    query = query_of(request)
    if request.command == "GET" and "uploads" in query:
        status, headers, body = request.forward()
        if f"<Key>{query['prefix']}</Key>".encode() not in body:
            body = b"<ListMultipartUploadsResult></ListMultipartUploadsResult>"
        return status, headers, body


class Line(contextlib.ExitStack):
    def __init__(self, server, name, differences):
        super().__init__()
        self.server, self.differences = server, differences
        self.home = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.proxy = self.enter_context(Proxy(server.port))
        self.proxy.fault = self.fault
        self.env = s3_server.environment(self.proxy.url, self.home)
        self.prefix, self.db = f"s3://{BUCKET}/{name}", self.home / "db"
        self.born, self.outage_end, self.marks = {}, 0, []
        self.name, self.strands_upload = name, False
        self.secret = self.key_make()

    def fault(self, request):
        if time.time() < self.outage_end:
            return error(503, "SlowDown")
        query = query_of(request)
        if self.strands_upload and "uploadId" in query and query.get("partNumber") != "1":
            self.strands_upload = request.command != "DELETE"  # a part fails, and then the abort
            return error(400, "InvalidRequest")
        if request.command in ("PUT", "POST"):
            self.born[request.path.partition("?")[0]] = time.time()
        return self.differences(request)

    def key_make(self):
        path = self.home / os.urandom(8).hex()
        path.write_bytes(os.urandom(32))
        return "--key-file", str(path)

    def sql(self, text, *options):
        return kiln("sql", self.db, text, *self.secret, *options)

    def follow(self):
        follower = Follower(self.db, self.prefix, *self.secret, env=self.env)
        self.callback(follower.close)
        return follower

    def restored(self, secret, *options):
        copy = self.home / "copy"
        kiln("restore", copy, self.prefix, *secret, *options, env=self.env)
        rows = kiln("sql", copy, "SELECT * FROM t", *secret)
        shutil.rmtree(copy)
        return rows

    def generation(self, number):
        begun = time.time()
        kiln("restore", self.db, self.prefix, *self.secret, env=self.env, status=0 if number else 9)
        if number == 0:
            self.sql("CREATE TABLE t(host)", "--create")
        self.strands_upload = number == 5
        follower = self.follow().says("stored base")
        if number == 4:  # the next host's base has three parts
            self.sql("CREATE TABLE ballast AS SELECT randomblob(18000000) AS bytes")
        if number == 5:
            status, uploads = self.server.curl("GET", f"/{BUCKET}/?prefix={self.name}%2F&uploads=")
            assert status == 200 and b"<Upload>" not in uploads and not self.strands_upload
            self.sql("DROP TABLE ballast")
            follower.stop()
            new = self.key_make()
            kiln("key", "change", self.db, *self.secret, "--new-key-file", new[1])
            self.secret = new
            follower = self.follow().says("stored base")
        until(lambda: not (self.db / "restore.origin").exists())
        shutil.copytree(self.db, self.home / "image")
        if number in (2, 8):
            self.outage_end = time.time() + 3
        self.sql(f"INSERT INTO t(host) VALUES ({number})")
        self.marks.append((self.secret, now(), self.sql("SELECT * FROM t")))
        self.sql(f"ALTER TABLE t ADD COLUMN c{number} DEFAULT {number}")
        if number == 3:
            follower.catch_up()
            self.sql("VACUUM")
        self.sql(f"INSERT INTO t(host) VALUES ({-number})")
        follower.catch_up()
        latest = self.sql("SELECT * FROM t")
        follower.kill() if number in (1, 7) else follower.stop()
        shutil.rmtree(self.db)
        (self.home / "image").rename(self.db)
        assert "stale" in self.follow().ends(1)
        shutil.rmtree(self.db)
        if number == 6:  # an age rule, which also deletes the marker
            for path in [path for path, born in self.born.items() if born < begun]:
                self.server.curl("DELETE", path)
            del self.marks[:-1]
        assert self.restored(self.secret) == latest
        secret, moment, rows = self.marks[len(self.marks) // 2]
        assert self.restored(secret, "--to-time", moment) == rows


def live(server, name, differences):
    with Line(server, name, differences) as line:
        for number in range(10):
            line.generation(number)


if __name__ == "__main__":
    stores = {"seaweed": lambda request: None, "amazon": amazon(), "b2": b2(), "r2": r2(),
              "minio": minio}
    with s3_server.Seaweed(".") as seaweed, concurrent.futures.ThreadPoolExecutor(5) as pool:
        for line in [pool.submit(live, seaweed, *store) for store in stores.items()]:
            line.result()
