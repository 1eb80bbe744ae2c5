# SPDX-License-Identifier: Apache-2.0
"""What a node serves on an address other than loopback.  test_cluster_exposure.sh runs this in
network and mount namespaces of its own."""
import atexit
import os
import re
import signal
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import kiln
from served_nodes import BIN, expect, run, soon

HOST, HOST6 = "192.0.2.1", "2001:db8::1"
TLS = ["--tls-ca", "certs/ca.pem", "--tls-cert", f"certs/node-{HOST}.pem", "--tls-key",
       f"certs/node-{HOST}.key"]
PASSWORD = ["--password-file", "certs/password"]
DOCKER = Path(os.environ["KILN_SRC"], "packaging/docker")
os.environ["PATH"] = f"{BIN}:{DOCKER}:{os.environ['PATH']}"


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.DEVNULL, timeout=120)


def command(*words: str, text: str = "") -> tuple[int, str]:
    done = subprocess.run(words, input=text, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stdout + done.stderr


def cluster(*words: str, text: str = "") -> tuple[int, str]:
    return command("kiln", "cluster", *words, "--tls-ca", "certs/ca.pem", text=text)


def redis(port: int, *words: str) -> str:
    return command("redis-cli", "--tls", "--cacert", "certs/ca.pem", "-h", HOST, "-p", str(port),
                   *words)[1]


def get(host: str, port: int, path: str) -> int:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        return int(opener.open(f"http://{host}:{port}{path}", timeout=60).status)
    except urllib.error.HTTPError as error:
        return error.code


class Process:
    def __init__(self, name: str, *words: str) -> None:
        self.log = Path(name + ".log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen(words, stderr=log)
        atexit.register(self.process.kill)
        soon(lambda: self.process.poll() is not None or self.has_logged("ready to accept"))
        assert self.process.poll() is None, self.log.read_text()

    def has_logged(self, text: str) -> bool:
        return text in self.log.read_text()

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(60) == 0


def start(name: str, port: int, *options: str) -> Process:
    return Process(name, "kilnd", "--dir", name, "--listen", f"{HOST}:{port}", "--cache", "16m",
                   "--election", "2s", *options)


def refusal(*options: str) -> str:
    status, output = command("timeout", "20", "kilnd", "--dir", "never", *options)
    assert status == 2 and not os.path.exists("never"), (options, status, output)
    expect(output, "--insecure")
    return output


def gaps(*options: str) -> list[str]:
    found = re.findall(r"the (\w+) port \S+ has no (\w+)", refusal(*options))
    return [" ".join(each) for each in found]


def each_gap_is_named() -> None:
    for host in HOST, f"[{HOST6}]", f"[::ffff:{HOST}]", "0.0.0.0", "[::]", "outer", "both":
        listen = ["--listen", host + ":7000", "--announce", "outer:7000"]
        assert gaps(*listen, "--new") == ["peer TLS", "client TLS", "client password"], host
    listen = ["--listen", HOST + ":7000"]
    assert gaps(*listen) == ["peer TLS", "client TLS"]
    assert gaps(*listen, "--new", *PASSWORD) == ["peer TLS", "client TLS"]
    assert gaps(*listen, "--peer-listen", "127.0.0.1:7001") == ["client TLS"]
    assert gaps("--peer-listen", HOST + ":7001", "--new") == ["peer TLS"]
    assert gaps(*listen, "--new", *TLS) == ["client password"]
    assert gaps(*listen, *TLS, *PASSWORD, "--tls-clients", "no") == ["client TLS"]
    assert gaps(*listen, "--insecure=no") == ["peer TLS", "client TLS"]
    expect(refusal(*listen, "--insecure="), "needs a value")


def the_remedies_work() -> None:
    for number, given in enumerate(([], TLS, [*TLS, "--tls-clients", "no"])):
        output = refusal("--listen", HOST + ":7000", "--new", *given)
        for script in re.findall("run: (.*)", output):
            shell(script)
        added = " ".join(re.findall("add: (.*)", output)).split()
        node = start(f"remedied{number}", 7000, "--new", *given, *added)
        ca = "certs/ca.pem" if given else "tls/ca.pem"
        create = ["kiln", "cluster", "create", HOST + ":7000", "shop", "--tls-ca", ca]
        expect(command(*create), "requires a password")
        assert command(*create, "--password-file", added[-1])[0] == 0
        node.stop()


def the_password_is_private_and_kept() -> None:
    path = Path("certs/password")
    before = path.read_text()
    shell(f"kiln cluster certs certs {HOST}; kiln cluster certs others {HOST}")
    assert path.read_text() == before != Path("others/password").read_text()
    assert len(before) == 33 and path.stat().st_mode & 0o777 == 0o600


def what_needs_no_password() -> None:
    for host in "127.0.0.9", "[::1]", "localhost":
        Process("local", "kilnd", "--dir", "local", "--listen", host + ":7000").stop()
    start("mutual", 7000, "--new", *TLS, "--tls-clients", "mutual").stop()
    Path("insecure.conf").write_text("insecure yes\n")
    for number, given in enumerate((["--insecure"], ["--config", "insecure.conf"])):
        node = start(f"open{number}", 7000, "--new", "--http-listen", HOST + ":9000", *given)
        assert command("kiln", "cluster", "create", HOST + ":7000", "shop")[0] == 0
        assert get(HOST, 9000, "/status.json") == 200
        node.stop()


def a_member_without_users_admits_nobody() -> None:
    first = start("first", 7000, "--new", *TLS, *PASSWORD)
    second = start("second", 7001, *TLS, "--http-listen", "0.0.0.0:9000")
    for words in ["SHUTDOWN"], ["INFO"], ["KILN.CLUSTER", "STATUS"]:
        expect(redis(7001, *words), "NOAUTH")
    user = ["user", "add", HOST + ":7000", "ada", "@all=admin", *PASSWORD]
    assert cluster(*user, text="secret\n")[0] == 0
    ada = ["--user", "ada", "--password-file", "ada"]
    Path("ada").write_text("secret\n")
    assert cluster("join", HOST + ":7000", HOST + ":7001", *ada)[0] == 0
    soon(lambda: "PONG" in redis(7001, "--user", "ada", "--pass", "secret", "PING"))
    soon(lambda: get(HOST, 9000, "/health") == 200)
    paths = "/metrics", "/", "/status.json"
    assert [get(HOST, 9000, path) for path in paths] == [200, 403, 403]
    assert [get("127.0.0.1", 9000, path) for path in paths] == [200, 200, 200]

    assert cluster("user", "remove", HOST + ":7000", "ada", *PASSWORD)[0] == 0
    soon(lambda: second.has_logged("refusing all clients"))
    second.process.send_signal(signal.SIGHUP)
    soon(lambda: second.has_logged("reloaded the TLS"))
    expect(redis(7001, "GET", "key"), "NOAUTH This node admits no client")
    expect(redis(7001, "AUTH", "default", "any"), "WRONGPASS")
    soon(lambda: get(HOST, 9000, "/health") == 503)
    second.stop()
    second = start("second", 7001, *TLS)
    expect(redis(7001, "SET", "key", "value"), "NOAUTH")
    assert cluster(*user, text="secret\n")[0] == 0
    soon(lambda: "PONG" in redis(7001, "--user", "ada", "--pass", "secret", "PING"))
    second.stop()
    first.stop()


def a_node_in_a_program() -> None:
    for listen in HOST + ":7400", "[::]:7400", "outer:7400":
        try:
            kiln.open_node("never", listen, announce="outer:7400", found=True).close()
            raise AssertionError(listen + " is served without TLS")
        except kiln.Error as error:
            expect(error, "KILN_NODE_INSECURE)")
        assert not os.path.exists("never")
    kiln.open_node("plain", HOST + ":7400", insecure=True).close()
    kiln.open_node("secure", HOST + ":7400", tls_ca=TLS[1], tls_cert=TLS[3], tls_key=TLS[5]).close()


def network_add(number: int) -> list[str]:
    """Create a namespace that this one routes to.  Returns the command that enters it."""
    holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    atexit.register(holder.kill)
    assert holder.stdout is not None and holder.stdout.readline()
    enter = ["nsenter", f"--net=/proc/{holder.pid}/ns/net"]
    shell(f"""ip link add name to{number} type veth peer name eth0 netns {holder.pid}
        ip address add 10.0.{number}.1/24 dev to{number}; ip link set to{number} up
        {' '.join(enter)} sh -ec 'ip link set lo up; ip address add 10.0.{number}.2/24 dev eth0
            ip link set eth0 up; ip route add default via 10.0.{number}.1'""")
    return enter


def the_compose_file() -> None:
    text = (DOCKER / "compose.yaml").read_text()
    pattern = r"^  (\w+):\n.*\n    command: >-\n((?:      .*\n)+)"
    services = {name: words.split() for name, words in re.findall(pattern, text, re.M)}
    variables = ["env", *("=".join(pair) for pair in re.findall(r"(KILN_\w+): (.*)", text))]
    folders = set(re.findall(r"/var/lib/kiln[\w-]*", (DOCKER / "Dockerfile").read_text()))
    shell(f"""mount -t tmpfs none /var/lib; mkdir {' '.join(folders)}
              echo 1 >/proc/sys/net/ipv4/ip_forward""")
    networks = {f"kiln{number}": network_add(number) for number in (1, 2, 3)}
    sql = ["kiln", "sql", "kiln://kiln3:7379/shop"]
    for statement in "CREATE TABLE t(a)", "INSERT INTO t VALUES (1)":  # a first and a later start
        assert command(*services["certs"])[0] == 0
        assert not os.path.exists("/var/lib/kiln-tls/ca.key")
        nodes = [Process(name, *enter, *variables, *services[name])
                 for name, enter in networks.items()]
        assert command(*variables, *services["join"])[0] == 0
        status, output = command(*variables, *sql, "--create", statement)
        assert status == 0, output
        soon(lambda: command(*variables, "kiln", "cluster", "status", "kiln1:7379")[0] == 0)
        expect(command(*sql, "SELECT 1", "--tls-ca", "/var/lib/kiln-tls/ca.pem"), "requires a pass")
        for node in nodes:
            node.stop()


Path("hosts").write_text(f"127.0.0.1 localhost both\n{HOST} outer both\n" +
                         "".join(f"10.0.{number}.2 kiln{number}\n" for number in (1, 2, 3)))
shell(f"""ip link set lo up; ip address add {HOST}/32 dev lo; ip address add {HOST6}/128 dev lo
          mount --bind hosts /etc/hosts; kiln cluster certs certs {HOST}""")
run([each_gap_is_named, the_remedies_work, the_password_is_private_and_kept, what_needs_no_password,
     a_member_without_users_admits_nobody, a_node_in_a_program, the_compose_file])
