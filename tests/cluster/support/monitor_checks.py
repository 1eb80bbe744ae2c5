# SPDX-License-Identifier: Apache-2.0
"""The metrics, health check and status page of three kilnd processes."""
import json
import subprocess
import sys
import time
import urllib.error
import urllib.request

import redis
from browser import Browser
from ports import free_address
from prometheus_client.parser import text_string_to_metric_families

BIN = sys.argv[1]
ZONE = "eu-1"
MARKUP = '<img/src=x/onerror=window.ran=1>"\\\'&amp;</td>:1'
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
NODES = []


def soon(what, condition):
    end = time.monotonic() + 120
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except (OSError, redis.RedisError):
            pass
        time.sleep(0.05)
    raise AssertionError("timed out: " + what)


class Node:
    def __init__(self, *options):
        self.address, self.http = free_address(), free_address()
        self.process = subprocess.Popen(
            [BIN + "/kilnd", "--dir", "node%d" % len(NODES), "--listen", self.address,
             "--peer-listen", free_address(), "--http-listen", self.http, "--election", "2s",
             "--log-level", "warning", *options])
        NODES.append(self)
        self.ask = redis.Redis("127.0.0.1", int(self.address[10:])).execute_command
        soon("the node starts", lambda: self.ask("PING"))

    def get(self, path, method="GET"):
        try:
            reply = OPENER.open(
                urllib.request.Request("http://" + self.http + path, method=method), timeout=60)
        except urllib.error.HTTPError as error:
            reply = error
        return reply.code, reply.read().decode()

    def metric(self, name):
        code, text = self.get("/metrics")
        return [sample for family in text_string_to_metric_families(text if code == 200 else "")
                for sample in family.samples if sample.name == "kiln_" + name]


def join(*nodes):
    subprocess.run([BIN + "/kiln", "cluster", "join", *(node.address for node in nodes)],
                   check=True, timeout=120, stdout=subprocess.DEVNULL)


def on_leader(*words):
    soon(str(words), lambda: any(try_ask(node, words) for node in NODES))


def try_ask(node, words):
    try:
        return node.ask(*words) is not None
    except redis.ResponseError as error:
        if str(error).split()[0] in ("NOTLEADER", "TRYAGAIN", "CLUSTERDOWN", "MOVED", "STALEMAP"):
            return False
        raise AssertionError(error) from None


def check_http(node):
    assert node.get("/health") == (503, "this node is not a member of a cluster\n")
    assert node.get("/nothing")[0] == 404 and node.get("/metrics", "POST")[0] == 405
    assert node.get("/" + "x" * 20000)[0] in (414, 431)
    taken = subprocess.run([BIN + "/kilnd", "--dir", "taken", "--new", "--listen", free_address(),
                            "--peer-listen", free_address(), "--http-listen", node.http],
                           capture_output=True, text=True, timeout=60)
    assert taken.returncode == 1 and "cannot listen on " + node.http in taken.stderr, taken


def check_metrics(node):
    soon("health", lambda: node.get("/health") == (200, "ok\n"))
    soon("each partition is reported once", lambda: list("012345") == sorted(
        sample.labels["partition"] for other in NODES for sample in other.metric("partition_term")
        if sample.labels["database"] == "shop"))
    soon("the copies", lambda: [("", 6), (ZONE, 6), ("", 6)] == [
        (sample.labels["zone"], sample.value) for sample in node.metric("member_copies")])
    before = node.metric("commands_total")[0].value
    for _ in range(50):
        node.ask("PING")
    soon("commands are counted", lambda: node.metric("commands_total")[0].value >= before + 50)
    soon("the status of one database", lambda: ["plain"] == [
        each["name"] for each in json.loads(node.ask("KILN.DB", "STATUS", "plain"))["databases"]])


def keep_moving():
    """A move is brief, so start another whenever one has ended."""
    small = json.loads(NODES[0].ask("KILN.DB", "STATUS", "small"))["databases"][0]
    if small["moves_left"] == 0:
        target = 3 if small["partitions"][0]["planned"] == [1] else 1
        on_leader("KILN.CLUSTER", "PLAN", "PIN", "small.0", target)
    return True


def check_page(browser):
    def rows(selector):
        return browser.value("[...document.querySelectorAll('%s tbody tr')].map("
                             "(row) => [...row.cells].map((cell) => cell.textContent))" % selector)

    def states():
        return [row[2] for row in rows("#nodes") or []]

    soon("the nodes are shown", lambda: states() == ["up"] * 3)
    assert [row[1] for row in rows("#nodes")] == [node.address for node in NODES]
    assert rows("#nodes")[1][4] == ZONE
    soon("leaders and lag", lambda: [(row[1] in "123", row[2], row[3]) for row in rows(
        "#databases section:first-child")] == [(True, "1, 2, 3", "0")] * 6)
    soon("rates over time", lambda: 6 == browser.value(
        "[...document.querySelectorAll('polyline')].filter((l) => l.points.length > 1).length"))

    on_leader("KILN.DB", "CREATE", "small", "PARTITIONS", 1, "COPIES", 1)
    # This node never starts.
    on_leader("KILN.CLUSTER", "JOIN", "ab" * 16, free_address(), MARKUP)
    soon("the dead node", lambda: states() == ["up", "up", "up", "down"])
    assert rows("#nodes")[3][1] == MARKUP
    assert browser.value("[window.ran ?? 0, document.images.length]") == [0, 0]

    soon("a move", lambda: keep_moving() and [
        (row[0], sorted(row[1:3])) for row in rows("#moves")] == [("small.0", ["1", "3"])])
    soon("the reachable members", lambda: [1, 1, 1, 0] == [
        sample.value for sample in NODES[1].metric("member_reachable")])

    NODES[1].process.terminate()
    assert NODES[1].process.wait(60) == 0
    soon("the warning", lambda: "does not respond" in browser.value(
        "document.querySelector('#alert:not([hidden])')?.textContent ?? ''"))
    assert browser.errors == [], browser.errors


def main():
    first = Node("--new")
    check_http(Node())
    join(first, NODES[1], Node())
    on_leader("KILN.CLUSTER", "PLAN", "NODE", 2, "ZONE", ZONE)
    on_leader("KILN.DB", "CREATE", "shop", "PARTITIONS", 6, "COPIES", 3)
    on_leader("KILN.DB", "CREATE", "plain")
    check_metrics(NODES[1])
    browser = Browser("http://" + NODES[1].http + "/")
    try:
        check_page(browser)
    finally:
        browser.close()


try:
    main()
finally:
    for each in NODES:
        each.process.kill()
