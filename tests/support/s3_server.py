# SPDX-License-Identifier: Apache-2.0
"""An S3 server on loopback (SeaweedFS), and a proxy in front of it that injects faults.

    with Seaweed(folder) as server, Proxy(server.port) as proxy:
        subprocess.run([..., "s3://" + BUCKET + "/shop"], env=environment(proxy.url, folder))
"""
import http.client
import http.server
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
import sys
import threading
import time

BUCKET = "backups"
KEY_ID = "KILNTESTKEYID0000001"
SECRET = "w7Qz/invented+for/loopback+0nly9XvTq4Lm2"
OPTIONS = """-logtostderr server -dir=data -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false
    -master.raftHashicorp -master.volumeSizeLimitMB=1024 -volume.max=100 -volume.minFreeSpace=0
    -filer.localSocket=filer.sock -s3 -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0
    -s3.domainName=localhost"""


def weed_path():
    """The program of SeaweedFS, or None."""
    return shutil.which(os.path.join(os.environ.get("SEAWEED_PREFIX", "."),
                                     "bin/weed")) or shutil.which("weed")


def require_weed():
    if weed_path() is None:
        print("NOT RUN: SeaweedFS is missing; `make seaweed` installs it")
        sys.exit(77)


def environment(url, home, **changes):
    """Variables with no settings of the user.  A change to None removes the variable."""
    result = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("AWS_") and not name.lower().endswith("_proxy")
    }
    result.update(HOME=os.path.abspath(home),
                  AWS_ENDPOINT_URL=url,
                  AWS_ACCESS_KEY_ID=KEY_ID,
                  AWS_SECRET_ACCESS_KEY=SECRET)
    result.update(changes)
    return {name: value for name, value in result.items() if value is not None}


def free_ports(count):
    """Ports below the range that the kernel gives to outgoing connections."""
    ports = []
    for port in random.SystemRandom().sample(range(10000, 20000), 200):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                ports.append(port)
            except OSError:
                continue
        if len(ports) == count:
            return ports
    raise RuntimeError("no free ports")


class Seaweed:
    """A server that requires KEY_ID and SECRET, with the empty bucket BUCKET."""

    def __init__(self, folder):
        self.folder = os.path.abspath(os.path.join(folder, "seaweed"))
        self.sockets = []
        os.makedirs(self.folder)
        with open(os.path.join(self.folder, "s3.json"), "w") as file:
            json.dump(
                {
                    "identities": [{
                        "name": "test",
                        "actions": ["Admin", "Read", "Write", "List"],
                        "credentials": [{
                            "accessKey": KEY_ID,
                            "secretKey": SECRET
                        }]
                    }]
                }, file)
        with open(os.path.join(self.folder, "master.toml"), "w") as file:
            file.write("[master.volume_growth]\ncopy_1 = 1\n")
        try:
            if not any(self.start() for _ in range(5)):  # another process can take a port first
                raise RuntimeError("SeaweedFS did not start:\n" + self.log()[-3000:])
            self.fill()
        except BaseException:
            self.close()
            raise

    def log(self):
        with open(os.path.join(self.folder, "log")) as log:
            return log.read()

    def start(self):
        """Returns whether the server listens."""
        parts = ("s3", "master", "volume", "filer")
        names = [f"-{part}.port{kind}" for part in parts for kind in ("", ".grpc")]
        ports = free_ports(len(names))
        self.port = ports[0]
        self.url = f"http://127.0.0.1:{self.port}"
        self.sockets += map("/tmp/seaweedfs-{}-grpc-{}.sock".format, parts, ports[1::2])
        command = [weed_path(), *OPTIONS.split(), *map("{}={}".format, names, ports)]
        shutil.rmtree(os.path.join(self.folder, "data"), ignore_errors=True)
        os.mkdir(os.path.join(self.folder, "data"))
        with open(os.path.join(self.folder, "log"), "w") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL,
                                            env={"HOME": self.folder, "TMPDIR": self.folder},
                                            stdout=log, stderr=log)
        deadline = time.monotonic() + 200
        while self.process.poll() is None and time.monotonic() < deadline:
            if f"at http port {self.port}" in self.log():
                return True
            time.sleep(0.1)
        self.process.kill()
        self.process.wait()
        return False

    def curl(self, method, path, body=b""):
        """A signed request by the curl command.  Returns the status and the body."""
        done = subprocess.run([
            "curl", "-q", "-s", "--noproxy", "*", "-m", "60", "-w", "%{http_code}", "-X", method,
            "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{KEY_ID}:{SECRET}", "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            *(["-H", "Content-Type: application/octet-stream", "--data-binary", "@-"]
              if body else []), self.url + path
        ],
                              input=body,
                              stdout=subprocess.PIPE,
                              check=False)
        return int(done.stdout[-3:]), done.stdout[:-3]

    def fill(self):
        """A new server takes one write at once, and then blocks the next for about 15 s."""
        for path, body in (("", b""), ("/ready", b"1"), ("/ready", b"2")):
            deadline = time.monotonic() + 200
            while self.curl("PUT", f"/{BUCKET}{path}", body)[0] not in (200, 409):
                assert self.process.poll() is None and time.monotonic() < deadline, self.log()
                time.sleep(0.3)
        self.curl("DELETE", f"/{BUCKET}/ready")

    def close(self):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.folder)
        for path in filter(os.path.exists, self.sockets):
            os.remove(path)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def error(status, code, more="", **headers):
    """An S3 error, as a fault."""
    return status, headers, f"<Error><Code>{code}</Code>{more}</Error>".encode()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def forward(self):
        connection = http.client.HTTPConnection("127.0.0.1", self.server.upstream, timeout=120)
        try:
            connection.request(self.command, self.path, self.body, dict(self.headers))
            reply = connection.getresponse()
            return reply.status, dict(reply.getheaders()), reply.read()
        finally:
            connection.close()

    def reply(self, status, headers, body, cut=False):
        self.send_response_only(status)
        for name, value in headers.items():
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[:len(body) // 2] if cut else body)

    def serve(self):
        size = int(self.headers.get("Content-Length", 0))
        self.body = self.rfile.read(size)
        self.close_connection = True
        if len(self.body) < size:
            return
        fault = self.server.fault(self)
        self.server.requests.append((self.command, self.path, fault))
        if fault == "stall":
            self.connection.settimeout(120)
            self.rfile.read(1)
        elif fault == "late":
            self.connection.shutdown(socket.SHUT_RDWR)
            time.sleep(random.uniform(0.2, 3))
            self.forward()
        elif fault == "lose":
            self.forward()
        elif fault == "cut":
            self.reply(*self.forward(), cut=True)
        elif fault != "drop":
            if fault == "damage" and self.body:
                self.body = bytes([self.body[0] ^ 1]) + self.body[1:]
            self.reply(*(fault if isinstance(fault, tuple) else self.forward()))
            self.close_connection = False

    do_GET = do_PUT = do_POST = do_DELETE = serve


class Proxy(http.server.ThreadingHTTPServer):
    """`fault(request)` chooses what happens to each request:

    None      it is forwarded
    "drop"    the connection is closed
    "stall"   nothing happens until the client gives up
    "lose"    it is forwarded, and the reply is lost
    "late"    the connection is closed, and it is forwarded up to 3 s later
    "cut"     it is forwarded, and half of the reply's body arrives
    "damage"  a bit of its body is changed
    a tuple   the status, headers and body of the reply; `request.forward()` gives the real ones
    """
    request_queue_size = 128

    def __init__(self, upstream, certificate=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.upstream = upstream
        self.fault = lambda request: None
        self.requests = []
        self.port = self.server_address[1]
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.port}"
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02, ), daemon=True).start()

    def handle_error(self, request, client_address):
        """Clients give up and are killed."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
