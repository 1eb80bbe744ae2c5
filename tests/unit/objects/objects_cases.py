# SPDX-License-Identifier: Apache-2.0
"""The contract of utils/objects/objects.h on a folder and on S3, and what only one of them has."""
import datetime
import json
import os
import pathlib
import random
import resource
import signal
import subprocess
import tempfile
import time
import unittest

import s3_server
from s3_server import BUCKET, KEY_ID, SECRET, Proxy, error

TOOL = os.path.join(os.environ["KILN_BUILD"], "tests/unit/objects/objects_tool")
PART = 8 << 20
LARGE = random.Random(1).randbytes(2 * PART + 1)
TOKEN = "InventedSessionToken/" + "k3+Zp" * 300


def keys_text(key_id, **more):
    return json.dumps({"Version": 1, "AccessKeyId": key_id, "SecretAccessKey": SECRET, **more})


class Failure(Exception):
    """Its text begins with the status."""


class Store:

    def __init__(self, case, target, env, stall_ms=60000, retry_ms=60000):
        self.file = case.home / f"bytes-{id(self)}"
        self.process = subprocess.Popen(
            [TOOL, target, str(stall_ms), str(retry_ms)],
            env=env,
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            restore_signals=False)
        case.addCleanup(self.end)
        self.result()

    def end(self):
        self.process.communicate()
        assert self.process.returncode in (0, -signal.SIGKILL)

    def result(self):
        lines = []
        while not (line := self.process.stdout.readline()).startswith("="):
            assert line, "the tool has ended"
            lines.append(line.rstrip("\n"))
        assert not any(secret[:12] in line for secret in (KEY_ID, SECRET, TOKEN)), line
        if not line.startswith("=OK"):
            raise Failure(line[1:])
        return lines

    def __call__(self, verb, a="", b="", c=0):
        if isinstance(b, bytes):
            self.file.write_bytes(b)
            b = self.file
        print(verb, a, b, c, sep="\t", file=self.process.stdin, flush=True)
        return self.result()

    def get(self, name, size=1 << 30, verb="get"):
        self(verb, name, self.file, size)
        return self.file.read_bytes()

    def read(self, size):
        return self.get("", size, "read")

    def stream(self, name, data):
        self("writer", name)
        try:
            self("write", "", data[:1000])
            self("write", "", data[1000:])
            self("finish")
        finally:
            self("close")


class Case(unittest.TestCase):

    def setUp(self):
        folder = tempfile.TemporaryDirectory(dir=".")
        self.addCleanup(folder.cleanup)
        self.home = pathlib.Path(folder.name).resolve()
        self.prefix = self.id().rsplit(".", 1)[1]

    def fails(self, pattern):
        return self.assertRaisesRegex(Failure, "^" + pattern)

    def write(self, name, text):
        (self.home / ".aws").mkdir(exist_ok=True)
        (self.home / ".aws" / name).write_text(text)


class Contract:

    def test_put_get_delete(self):
        store = self.open()
        with self.fails("NOTFOUND"):
            store.get("a/b")
        for data in (b"one", b"", b"<Error><Code>NoSuchKey</Code></Error>", LARGE):
            store("put", "a/b", data)
            self.assertTrue(store.get("a/b", len(data)) == data)
        with self.fails("TOOBIG"):
            store.get("a/b", len(LARGE) - 1)
        store("delete", "a/b")
        store("delete", "a/b")
        self.assertEqual(store("list"), [])

    def test_put_new_keeps_the_first(self):
        first, second = self.open(), self.open()
        first("put_new", "owner", b"first")
        for store in (first, second):
            store("put_new", "owner", b"first")
            for other in (b"other", b"firs", b"first!", b""):
                with self.fails("EXISTS"):
                    store("put_new", "owner", other)
        self.assertEqual(second.get("owner"), b"first")

    def test_names_stay_inside(self):
        store = self.open()
        for name in ("", "../a", "a/../../b", "/a", "a/", "a//b", ".a", "a b", "a" * 256):
            with self.fails("INVALID"):
                store("put", name, b"")

    def test_listings(self):
        store = self.open()
        names = sorted(["a-b", "a.c", "a/1", "a/2/x", "a/2/y", "a/3", "a0", "b"])
        for name in names:
            store("put", name, name.encode())
        for prefix in ("", "a", "a/", "a/2", "a/2/", "a/2/x", "c"):
            for after in ("", "a", "a-b", "a/", "a/1", "a/2", "a/2/x", "a0", "z"):
                expected = [
                    f"{name} {len(name)}" for name in names
                    if name.startswith(prefix) and name > after
                ]
                with self.subTest(prefix=prefix, after=after):
                    self.assertEqual(store("list", prefix, after), expected)
        self.assertEqual(store("list", "a/", "", 2), ["a/1 3", "a/2/x 5"])

    def test_threads_and_a_long_listing(self):
        store = self.open()
        store("fill", "log/")
        expected = [f"log/{number // 100:02}/{number % 100:02} 0" for number in range(1100)]
        self.assertEqual(store("list"), expected)
        for number in (0, 49, 99, 100, 1099):
            self.assertEqual(store("list", "log/", expected[number][:-2]), expected[number + 1:])

    def test_streams(self):
        store = self.open()
        for size in (0, PART, PART + 1, len(LARGE)):
            store.stream("base", LARGE[:size])
            store("reader", "base")
            self.assertTrue(
                store.read(7) + store.read(PART) + store.read(2 * PART) == LARGE[:size], size)
            self.assertEqual(store.read(1), b"")
            store("close")
        self.assertEqual(self.unfinished(), 0)

    def test_an_unfinished_object_is_invisible_and_freed(self):
        killed, store = self.open(), self.open()
        for writer in (killed, store):
            writer("writer", "base/1")
            writer("write", "", LARGE[:PART + 1])
        self.assertEqual((store("list"), self.unfinished()), ([], 2))
        store("close")
        killed.process.kill()
        killed.process.wait()
        self.assertEqual(self.unfinished(), 1)
        store("discard", "base/")
        self.assertEqual((store("list"), self.unfinished()), ([], 0))


class Folder(Case, Contract):

    def open(self):
        return Store(self, self.home / "copy", {})

    def unfinished(self):
        return len(list(self.home.glob("copy/.unfinished-*")))

    def test_a_running_writer_survives_a_discard(self):
        store = self.open()
        store("writer", "a")
        self.open()("discard")
        store("finish")
        self.assertEqual(store("list"), ["a 0"])
        self.assertEqual((self.home / "copy/a").stat().st_mode & 0o077, 0)

    def test_a_missing_folder_is_not_an_empty_one(self):
        store = self.open()
        (self.home / "copy").rmdir()
        for call in (("put", "a", b""), ("list", ), ("get", "a", b""), ("delete", "a")):
            with self.fails("IO"):
                store(*call)

    def test_a_full_disk_keeps_the_old_object(self):
        store = self.open()
        store("put", "a", b"old")
        resource.prlimit(store.process.pid, resource.RLIMIT_FSIZE, (4096, 4096))
        with self.fails("NOSPACE"):
            store("put", "a", bytes(5000))
        self.assertEqual((store.get("a"), self.unfinished()), (b"old", 0))


class Settings(Case):
    """These cases only open a store, which sends no request."""

    def open(self, target="s3://shop/a", **changes):
        return Store(self, target, s3_server.environment(None, self.home, **changes))

    def test_urls(self):
        self.assertEqual(self.open()("url"), ["https://shop.s3.us-east-1.amazonaws.com"])
        self.assertEqual(
            self.open("s3://a.b", AWS_REGION="cn-north-1")("url"),
            ["https://s3.cn-north-1.amazonaws.com.cn/a.b"])
        self.write(
            "config", "[default]\r\nregion = eu-west-1\r\ns3 =\r\n  addressing_style = path\r\n"
            "[profile a]\n  endpoint_url=http://a.localhost/\n  services = mine\n"
            "[services mine]\nsts =\n  endpoint_url = http://sts.localhost\n"
            "[profile b]\nservices = other\nendpoint_url = http://b.localhost\n"
            "[services other]\ns3 =\n  # note\n  endpoint_url = http://s3.localhost\n")
        self.assertEqual(self.open()("url"), ["https://s3.eu-west-1.amazonaws.com/shop"])
        self.assertEqual(self.open(AWS_PROFILE="a")("url"), ["http://a.localhost/shop"])
        self.assertEqual(self.open(AWS_PROFILE="b")("url"), ["http://s3.localhost/shop"])
        self.assertEqual(
            self.open(AWS_PROFILE="b",
                      AWS_ENDPOINT_URL="http://c.localhost",
                      AWS_ENDPOINT_URL_S3="http://d.localhost")("url"), ["http://d.localhost/shop"])

    def test_the_credentials_file_overrides_the_config_file(self):
        self.write("config", "[default]\nendpoint_url = http://a.localhost")
        self.write("credentials", "[default]\nendpoint_url = http://b.localhost")
        self.assertEqual(self.open()("url"), ["http://b.localhost/shop"])

    def test_bad_input_is_refused_without_its_credentials(self):
        for target in ("s3://", "s3:///a", f"s3://{KEY_ID}:{SECRET}@shop/a", "s3://shop/a//b",
                       "s3://shop/../b", "s3://shop/a\nb", b"s3://shop/\xff",
                       "s3://shop/" + "a" * 800, f"gs://{KEY_ID}@shop"):
            with self.fails("INVALID"):
                self.open(target)
        for changes in ({
                "AWS_ENDPOINT_URL": f"http://{KEY_ID}:{SECRET}@localhost"
        }, {
                "AWS_REGION": "a/b"
        }, {
                "AWS_ENDPOINT_URL": "file:///tmp"
        }, {
                "AWS_SESSION_TOKEN": TOKEN + "\r\nA: b"
        }, {
                "AWS_SESSION_TOKEN": TOKEN * 20
        }, {
                "AWS_SECRET_ACCESS_KEY": None
        }, {
                "AWS_ACCESS_KEY_ID": None,
                "AWS_SECRET_ACCESS_KEY": ""
        }):
            with self.fails("INVALID"):
                self.open(**changes)

    def test_the_signatures_of_amazons_examples(self):
        """From "Signature Calculations for the Authorization Header" in S3's API reference."""
        store = self.open(AWS_ACCESS_KEY_ID="AKIAIOSFODNN7EXAMPLE",
                          AWS_SECRET_ACCESS_KEY="wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
        for target, part, signature in (
            ("/test.txt", "bytes=0-9",
             "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"),
            ("/?lifecycle=", "",
             "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"),
            ("/?max-keys=2&prefix=J", "",
             "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7")):
            self.assertEqual(store("sign", target, part)[0].split("Signature=")[1], signature)

    def test_a_failing_credential_process_is_reported(self):
        for command in ("exit 3", f"echo {SECRET}", """echo '{"Version": 1}'""", "exec yes",
                        f"echo '{keys_text('a', Expiration='soon')}'",
                        f"echo '{keys_text('a', Expiration='2001-01-01T00:00:00Z')}'"):
            self.write("config", f"[default]\ncredential_process = {command}\n")
            with self.fails("INVALID.*credential_process"):
                self.open(AWS_ACCESS_KEY_ID=None, AWS_SECRET_ACCESS_KEY=None)

    def test_a_role_is_not_replaced_by_its_keys(self):
        self.write(
            "config",
            f"[default]\nrole_arn = a\naws_access_key_id={KEY_ID}\naws_secret_access_key={SECRET}")
        with self.fails("INVALID.*role_arn"):
            self.open(AWS_ACCESS_KEY_ID=None, AWS_SECRET_ACCESS_KEY=None)


class Credentials(Case):
    """The proxy replies to every request itself, and refuses the key "old"."""

    def open(self, keys):
        """The process fails once whenever the file `fails` exists."""
        def serve(request):
            if "Credential=old/" in request.headers["Authorization"]:
                return error(403, "ExpiredToken")
            return 200, {"ETag": "a"}, b""

        self.proxy = self.enterContext(Proxy(0))
        self.proxy.fault = serve
        self.write("config", '[default]\ncredential_process = cd "$HOME/.aws" && echo >> runs && '
                   '! rm fails 2>/dev/null && cat keys\n')
        self.write("keys", keys)
        self.write("fails", "")
        env = s3_server.environment(self.proxy.url, self.home, AWS_ACCESS_KEY_ID=None,
                                    AWS_SECRET_ACCESS_KEY=None)
        return Store(self, f"s3://{BUCKET}/a", env)

    def test_a_credential_process_that_fails_once_is_run_again(self):
        store = self.open(keys_text("old"))
        self.write("keys", keys_text(KEY_ID))
        self.write("fails", "")
        store("put", "a", b"a")
        store("put", "b", b"b")
        self.assertEqual((self.home / ".aws/runs").read_text(), "\n" * 4)

    def test_an_expiration_in_the_year_9999_is_accepted(self):
        self.open(keys_text(KEY_ID, Expiration="9999-12-31T23:59:59Z"))("put", "a", b"a")

    def test_expired_credentials_are_not_sent(self):
        expires = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=8)
        store = self.open(keys_text("old", Expiration=expires.isoformat()))
        self.write("keys", keys_text(KEY_ID, Expiration="2200-01-01T00:00:00Z"))
        self.write("fails", "")
        time.sleep(max(0, expires.timestamp() - time.time()))
        self.proxy.requests.clear()
        store("put", "a", b"a")
        self.assertEqual(len(self.proxy.requests), 1)


class S3(Case, Contract):

    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(s3_server.Seaweed("."))

    def setUp(self):
        super().setUp()
        self.proxy = self.enterContext(Proxy(self.server.port))

    def open(self, target=None, stall_ms=60000, retry_ms=60000, **changes):
        env = s3_server.environment(self.proxy.url, self.home, **changes)
        return Store(self, target or f"s3://{BUCKET}/{self.prefix}", env, stall_ms, retry_ms)

    def unfinished(self):
        return self.server.curl(
            "GET", f"/{BUCKET}/?prefix={self.prefix}%2F&uploads=")[1].count(b"<Upload>")

    def fail_once(self, fault):
        """The fault meets the first attempt of every request."""
        seen = set()

        def choose(request):
            key = request.command, request.path, request.headers["Range"], request.body[:100]
            first = key not in seen
            seen.add(key)
            return fault if first else None

        self.proxy.fault = choose

    def test_each_request_survives_each_fault(self):
        faults = ("drop", "lose", "cut", "damage", error(503, "SlowDown"),
                  error(200, "InternalError"), error(409, "ConditionalRequestConflict"),
                  error(400,
                        "RequestTimeout"), (502, {}, b"<html>"), (200, {}, b"<html>Welcome</html>"))
        data = LARGE[:PART + 5000]
        for number, fault in enumerate(faults):
            with self.subTest(fault):
                self.fail_once(fault)
                store = self.open(f"s3://{BUCKET}/{self.prefix}/{number}")
                store("put_new", "owner", b"mine")
                store("put", "gone", b"x")
                store("delete", "gone")
                if fault == "damage":  # The signature covers a POST, so its damage is a refusal.
                    store("put", "base", data)
                else:
                    store.stream("base", data)
                self.assertTrue(store.get("base") == data)
                self.assertEqual(store.get("owner"), b"mine")
                self.assertEqual(store("list"), [f"base {len(data)}", "owner 4"])

    def test_a_redirect_and_the_throttling_of_kms_pass(self):
        for fault in (error(307, "TemporaryRedirect"), error(400, "KMS.ThrottlingException")):
            self.fail_once(fault)
            self.open()("put", "a", b"a")

    def test_a_stall_ends(self):
        self.fail_once("stall")
        store = self.open(stall_ms=1000)
        store("put", "a", b"a")
        self.proxy.fault = lambda request: "stall"
        with self.fails("IO.*stalled"):
            self.open(stall_ms=100, retry_ms=200)("list")

    def test_retries_end_and_back_off(self):
        self.proxy.fault = lambda request: error(503, "SlowDown")
        with self.fails("IO.*503: SlowDown"):
            self.open(retry_ms=1000)("put", "a", b"a")
        self.assertLessEqual(len(self.proxy.requests), 7)

    def test_a_cancellation_ends_a_stall_and_aborts_the_upload(self):
        store = self.open(stall_ms=1000000)

        def cancel(request):
            if "partNumber=2" not in request.path:
                return None
            store.process.send_signal(signal.SIGUSR1)
            return "stall"

        self.proxy.fault = cancel
        with self.fails("CANCELED"):
            store.stream("base", LARGE)
        self.assertEqual(self.proxy.requests[-1][0], "DELETE")

    def test_a_download_resumes(self):
        store = self.open()
        store("put", "a", LARGE[:100000])
        self.proxy.fault = lambda request: "cut" if len(self.proxy.requests) < 4 else None
        self.assertEqual(store.get("a"), LARGE[:100000])
        self.assertEqual(len(self.proxy.requests), 5)

    def test_a_reader_never_mixes_versions(self):
        store = self.open()
        store("put", "a", LARGE)
        store("reader", "a")
        store("put", "a", LARGE[::-1])
        with self.fails("CONFLICT"):
            store.read(len(LARGE))

    def test_a_wrong_range_is_refused(self):
        store = self.open()
        for text in ("bytes 1-3/4", "bytes 0-2/2", "bytes 0-2/*", ""):
            self.proxy.fault = lambda request: (206, {"ETag": "a", "Content-Range": text}, b"abc")
            with self.fails("IO.*malformed"):
                store.get("a")

    def test_a_lost_upload_is_not_taken_for_a_lost_reply(self):
        store = self.open()
        store.stream("base", LARGE[:PART + 1])

        def forget(request):
            if request.command != "POST" or "uploadId" not in request.path:
                return None
            if completed:
                request.forward()
            return error(404, "NoSuchUpload")

        self.proxy.fault = forget
        completed = False
        with self.fails("IO.*discarded"):
            store.stream("base", LARGE[1:PART + 2])
        completed = True
        store.stream("base", LARGE[1:PART + 2])

    def test_a_server_without_conditional_puts(self):

        def ignore(request):
            del request.headers["If-None-Match"]
            return (200, {"ETag": "a"}, b"") if request.command == "PUT" else None

        def refuse(request):
            return error(501, "NotImplemented") if request.headers["If-None-Match"] else None

        self.open()("put", "owner", b"first")
        for self.proxy.fault in (ignore, refuse):
            store = self.open()
            store("put_new", "new", b"new")
            with self.fails("EXISTS"):
                store("put_new", "owner", b"second")

    def test_a_refused_condition_is_not_sent_again(self):
        refusal = error(501, "NotImplemented")
        self.proxy.fault = lambda request: refusal if request.headers["If-None-Match"] else None
        store = self.open()
        for name in "abc":
            store("put_new", name, b"x")
        self.assertEqual([fault for _, _, fault in self.proxy.requests if fault], [refusal])

    def test_parts_have_one_size_that_fits_the_object(self):
        sizes, store = [], self.open()
        self.proxy.fault = lambda request: sizes.append(len(request.body))
        store("writer", "base")
        store("expect", "", "", (PART + 1) * 5000)
        store("write", "", LARGE + b"ab")
        store("finish")
        self.assertEqual(sizes[1:-1], [PART + 1, PART + 1, 1])

    def test_only_a_new_object_names_its_encryption(self):
        seen = []

        def serve(request):
            seen.append([request.headers["x-amz-server-side-encryption" + more]
                         for more in ("", "-aws-kms-key-id")])
            root = "CompleteMultipartUploadResult" if "uploadId" in request.path else \
                "InitiateMultipartUploadResult"
            return 200, {"ETag": "a"}, f"<{root}><UploadId>1</UploadId></{root}>".encode()

        self.proxy.fault = serve
        store = self.open(KILN_S3_SSE="aws:kms", KILN_S3_SSE_KMS_KEY_ID="alias/a")
        store("put", "a", b"a")
        store.stream("b", LARGE[:PART + 1])
        self.assertEqual(seen, 2 * [["aws:kms", "alias/a"]] + 3 * [[None, None]])

    def test_a_credential_process_renews_its_keys(self):
        keys = '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "%s"}'
        self.write("config", '[default]\ncredential_process = cat "$HOME/.aws/the keys"\n')
        self.write("the keys", keys % ("old", "old"))
        store = self.open(AWS_ACCESS_KEY_ID=None, AWS_SECRET_ACCESS_KEY=None)
        self.write("the keys", keys % (KEY_ID, SECRET))
        store("put", "a", b"a")

    def test_a_conditional_put_is_one_request(self):
        store = self.open()
        store("put_new", "a", b"a")
        self.proxy.requests.clear()
        store("put_new", "b", b"b")
        self.assertEqual(len(self.proxy.requests), 1)

    def test_a_broken_listing_is_an_error(self):
        store = self.open(retry_ms=1)
        entry = f"<Contents><Key>{self.prefix}/a</Key><Size>1</Size></Contents>"
        end, more = "<IsTruncated>false</IsTruncated>", "<IsTruncated>true</IsTruncated>"
        for text in (entry, entry + more, more + "<NextContinuationToken>a</NextContinuationToken>",
                     entry.replace("1<", "x<") + end, entry.replace(self.prefix, "other") + end,
                     "<a>" + end):
            self.proxy.fault = lambda request: (200, {
            }, f"<ListBucketResult>{text}</ListBucketResult>".encode())
            with self.fails("IO"):
                store("list")

    def test_only_a_missing_key_is_not_found(self):
        with self.fails("INVALID.*NoSuchBucket"):
            self.open("s3://missing/a").get("a")
        self.proxy.fault = lambda request: (404, {}, b"no such page")
        with self.fails("INVALID.*endpoint"):
            self.open().get("a")

    def test_prefixes(self):
        for prefix in ("a b+c/é€", "50%25/&<>'\"", "?x=1#y;z:@,!$*()[]~", "..a/", "p/q", "p/qq"):
            with self.subTest(prefix):
                store = self.open(f"s3://{BUCKET}/{self.prefix}/{prefix}")
                store("put_new", "a/b", prefix.encode())
                self.assertEqual(store.get("a/b"), prefix.encode())
                self.assertEqual(store("list", "a", "a/a"), [f"a/b {len(prefix.encode())}"])
        self.assertEqual(
            self.open(f"s3://{BUCKET}")("list", f"{self.prefix}/p/q/"),
            [f"{self.prefix}/p/q/a/b 3"])

    def test_errors_reveal_no_credentials(self):
        with self.fails("INVALID.*SignatureDoesNotMatch"):
            self.open(AWS_SECRET_ACCESS_KEY="wrong")("put", "a", b"a")
        self.assertEqual(len(self.proxy.requests), 1)
        store = self.open(AWS_SESSION_TOKEN=TOKEN)
        for secret in (KEY_ID, SECRET, TOKEN):
            self.proxy.fault = lambda request: error(403, secret,
                                                     f"<Message>bad {secret[:15]}</Message>")
            with self.fails("INVALID.*403"):
                store("list")

    def test_renewed_credentials_are_read(self):

        def expire(request):
            self.assertIn("x-amz-security-token", request.headers["Authorization"])
            self.assertEqual(request.headers["x-amz-security-token"], TOKEN)
            return error(400, "ExpiredToken")

        self.write(
            "credentials", "[default]\naws_access_key_id = a\naws_secret_access_key = b\n[mine]\n"
            f"aws_access_key_id = old\naws_secret_access_key = old\naws_session_token = {TOKEN}")
        store = self.open(AWS_ACCESS_KEY_ID=None, AWS_SECRET_ACCESS_KEY=None, AWS_PROFILE="mine")
        self.proxy.fault = lambda request: expire(request) if "=old/" in request.headers[
            "Authorization"] else None
        with self.fails("INVALID.*ExpiredToken"):
            store("list")
        self.write("credentials",
                   f"[mine]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n")
        store("put", "a", b"a")

    def test_the_region_of_the_bucket_is_adopted(self):
        for refusal in (error(301, "PermanentRedirect", x_amz_bucket_region="eu-west-3"),
                        error(307, "TemporaryRedirect", x_amz_bucket_region="eu-west-3"),
                        error(400, "AuthorizationHeaderMalformed", "<Region>eu-west-3</Region>")):
            self.proxy.requests.clear()
            self.proxy.fault = lambda request: None if "/eu-west-3/" in request.headers[
                "Authorization"] else refusal
            store = self.open()
            store("put", "a", b"a")
            store("put", "a", b"a")
            self.assertEqual(len(self.proxy.requests), 3)

    def test_a_virtual_host(self):
        """libcurl resolves every name under "localhost" to loopback by itself."""
        self.write("config", "[default]\ns3 =\n  addressing_style = virtual\n")
        self.open(AWS_ENDPOINT_URL=f"http://localhost:{self.proxy.port}")("put", "a", b"a")
        self.assertEqual(self.proxy.requests[0][1], f"/{self.prefix}/a")
        self.write("config", "")
        self.assertEqual(self.open().get("a"), b"a")

    def test_tls(self):
        pem = str(self.home / "server.pem")
        subprocess.run([
            "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
            "-nodes", "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", pem,
            "-out", pem
        ],
                       check=True,
                       capture_output=True)
        self.proxy = self.enterContext(Proxy(self.server.port, pem))
        with self.fails("INVALID.*certificate"):
            self.open()("list")
        store = self.open(AWS_CA_BUNDLE=pem)
        store.stream("a", LARGE)
        self.assertTrue(store.get("a") == LARGE)


if __name__ == "__main__":
    unittest.main()
