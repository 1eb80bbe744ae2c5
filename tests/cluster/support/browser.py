# SPDX-License-Identifier: Apache-2.0
"""Headless Chromium, driven through its DevTools pipe.  It can reach only 127.0.0.1."""
import fcntl
import json
import os
import select
import subprocess
import time

FLAGS = ["--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run",
         "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
         "--disable-extensions", "--disable-crash-reporter", "--disable-dev-shm-usage",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--window-size=1200,1400"]
WAIT_S = 120


class Browser:
    def __init__(self, url):
        its_input, self.output = os.pipe()
        self.input, its_output = os.pipe()

        def pipes():
            ends = [fcntl.fcntl(end, fcntl.F_DUPFD, 10) for end in (its_input, its_output)]
            os.dup2(ends[0], 3)
            os.dup2(ends[1], 4)

        with open("chromium.log", "wb") as log:
            # Its sockets need a temporary directory with a short path.
            self.process = subprocess.Popen(
                ["chromium", *FLAGS, "--user-data-dir=" + os.path.abspath("chromium")],
                preexec_fn=pipes, close_fds=False, stdout=log, stderr=log,
                env={**os.environ, "HOME": os.getcwd(), "TMPDIR": "/tmp"})
        os.close(its_input)
        os.close(its_output)
        self.unread, self.calls, self.session, self.errors = b"", 0, {}, []
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.call("Target.attachToTarget", targetId=target, flatten=True)
        self.call("Runtime.enable")
        self.call("Page.navigate", url=url)

    def call(self, method, **params):
        self.calls += 1
        request = {"id": self.calls, "method": method, "params": params, **self.session}
        os.write(self.output, json.dumps(request).encode() + b"\0")
        end = time.monotonic() + WAIT_S
        while time.monotonic() < end:
            if b"\0" not in self.unread:
                if select.select([self.input], [], [], 1)[0]:
                    piece = os.read(self.input, 1 << 20)
                    assert piece, "chromium has exited; see chromium.log"
                    self.unread += piece
                continue
            text, self.unread = self.unread.split(b"\0", 1)
            message = json.loads(text)
            if message.get("method") == "Runtime.exceptionThrown":
                self.errors.append(message)
            if message.get("id") == self.calls:
                return message.get("result", {})
        raise AssertionError("chromium does not answer " + method)

    def value(self, expression):
        reply = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        return reply.get("result", {}).get("value")

    def close(self):
        os.close(self.output)  # it exits at the end of its input
        try:
            self.process.wait(30)
        finally:
            self.process.kill()
