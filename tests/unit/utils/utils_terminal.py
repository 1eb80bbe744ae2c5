# SPDX-License-Identifier: Apache-2.0
"""What test_utils_terminal.sh runs: keys are typed, and what the terminal shows is awaited."""
import fcntl
import json
import os
import pty
import re
import select
import shutil
import signal
import struct
import subprocess
import termios
import time

SOURCE = os.environ["KILN_SRC"]
os.environ.update(PATH=os.path.abspath(os.environ["KILN_BUILD"]) + "/bin:" + os.environ["PATH"],
                  HOME=os.getcwd(), TERM="dumb", LC_ALL="C.UTF-8", PS1="ready> ")
for name in ("KILN_HISTORY", "EDITRC", "INPUTRC", "ZDOTDIR", "PROMPT_COMMAND"):
    os.environ.pop(name, None)
PATIENCE_S = 60


class Terminal:
    def __init__(self, *command, prompt=b"kiln> "):
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("4H", 24, 200, 0, 0))
            os.execvp(command[0], command)
        self.unread, self.prompt = b"", prompt
        if prompt:
            self.until(prompt)

    def until(self, text):
        """All that is shown up to this text, and with it."""
        deadline = time.monotonic() + PATIENCE_S
        while text not in self.unread:
            ready = select.select([self.fd], [], [], max(0, deadline - time.monotonic()))[0]
            assert ready, f"no {text!r} in {self.unread[-500:]!r}"
            self.unread += os.read(self.fd, 65536)
        shown, _, self.unread = self.unread.partition(text)
        return shown + text

    def type(self, keys):
        """Keys are typed when the editor listens, which may be a moment behind its prompt."""
        deadline = time.monotonic() + PATIENCE_S
        while termios.tcgetattr(self.fd)[3] & termios.ICANON:
            assert time.monotonic() < deadline
            time.sleep(0.002)
        os.write(self.fd, keys.encode())

    def ask(self, keys, wanted=b"", prompt=None):
        self.type(keys + "\r")
        self.until(b"\n")
        shown = self.until(prompt or self.prompt)
        assert wanted in shown, f"{keys!r}: no {wanted!r} in {shown!r}"
        return shown

    def wait_asleep(self):
        """Until the program waits in a call of the system, which a signal then ends."""
        deadline = time.monotonic() + PATIENCE_S
        while open(f"/proc/{self.pid}/stat").read().rpartition(")")[2].split()[0] != "S":
            assert time.monotonic() < deadline
            time.sleep(0.002)

    def end(self, keys="\x04"):
        if keys:
            self.type(keys)
        try:
            while select.select([self.fd], [], [], PATIENCE_S)[0] and os.read(self.fd, 65536):
                pass
        except OSError:
            pass
        status = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        os.close(self.fd)
        return status


def kiln(*words, text=b""):
    return subprocess.run(("kiln",) + words, input=text, stdout=subprocess.PIPE, check=True).stdout


def prepare():
    kiln("shell", "db", "--create", text=rb"""
        put capitals Norway Oslo --create
        put "odd $name's" key found --create
        put capitals bad "\x1b[2J\r\x9b\xc2\x9b\xe2\x82 \xe2\x82\xac\x07"
        record put people {"surname":"\u009b\u001b"} --create
        index define by_surname people surname
        """)
    kiln("load", "db", "long", "--create", text=b"".join(b"%06d\tv\n" % i for i in range(100000)))


def completion_and_history():
    shell = Terminal("kiln", "shell", "db")
    shell.ask("ge\tcap\tNorway", b"Oslo")
    shell.ask("get od\tkey", b"found")
    shell.ask("get 'od\tkey", b"found")
    shell.ask("ind\tcou\tby\t--js\t", b'{"count": 1}')
    shell.ask("rec\tpat\tpe\t1 sur\t\x08=ø\\x1b")
    shell.ask("record get people 1", "ø".encode())
    shell.ask("begin", prompt=b"kiln*> ")
    shell.ask("put unseen k new --create", prompt=b"kiln*> ")
    shell.ask("savepoint", prompt=b"kiln*1> ")
    shell.ask("get uns\tk", b"new", prompt=b"kiln*1> ")
    shell.ask("abort")
    shell.ask("copy kiln://ada:secret@nowhere/shop", b"HOST:PORT")
    shell.ask("dump capitals > capitals.txt")
    shell.ask("load capitals < capi\t", b"2")
    shell.type("collection \t")
    shell.until(b"clear  drop  rename")
    shell.until(b"kiln> collection ")
    shell.ask("\x15get capitals Norway", b"Oslo")
    shell.ask(" put capitals secret 1")
    assert shell.end() == 0
    assert b"secret" not in open(".kiln_history", "rb").read()
    assert os.stat(".kiln_history").st_mode & 0o077 == 0
    shell = Terminal("kiln", "shell", "db")
    shell.ask("\x10", b"Oslo")
    assert shell.end("quit\r") == 0


def stored_bytes_do_nothing_to_a_terminal():
    escaped = rb"\x1b[2J\x0d\x9b\xc2\x9b\xe2\x82 " + "€".encode() + rb"\x07"
    shell = Terminal("kiln", "shell", "db")
    shell.ask("get capitals bad --raw", escaped)
    for line in ("scan capitals", "scan capitals --json", "dump capitals", "record show people 1",
                 "record dump people --csv", r"get \x1b\x9b k", r"\x1b\x9b", "export"):
        shown = shell.ask(line).decode().replace("\r\n", "").replace("\t", "")
        assert shown.isprintable(), (line, shown)
    assert shell.end() == 0
    assert Terminal("kiln", "get", "db", "capitals", "bad", prompt=escaped).end("") == 0
    assert kiln("get", "db", "capitals", "bad").startswith(b"\x1b[2J\r\x9b")


def interrupt_stops_the_command_alone():
    shell = Terminal("kiln", "shell", "db")
    shell.ask("begin", prompt=b"kiln*> ")
    shell.ask("put capitals Peru Lima", prompt=b"kiln*> ")
    shell.type("scan long\r")
    shell.until(b"000100")
    os.write(shell.fd, b"\x03")
    shown = shell.until(b"kiln*> ")
    assert b"interrupted" in shown and b"099999" not in shown, shown[-200:]
    os.mkfifo("pipe")
    shell.type("load half --create < pipe\r")
    with open("pipe", "wb", buffering=0) as pipe:
        pipe.write(b"k\tv\n" * 50000)  # more than a pipe holds, so the load has begun
        os.write(shell.fd, b"\x03")
        shell.until(b"^C")
    assert b"nterrupted" in shell.until(b"kiln*> ")
    shell.type("half a line")
    shell.until(b"half a line")
    shell.wait_asleep()
    os.write(shell.fd, b"\x03")
    shell.until(b"kiln*> ")
    shell.ask("commit")
    shell.ask("get capitals Peru", b"Lima")
    assert shell.end() == 0


def a_second_shell_reads_beside_the_first():
    writer = Terminal("kiln", "shell", "db")
    reader = Terminal("kiln", "shell", "db", "--read-only")
    writer.ask("put capitals Chad one")
    reader.ask("scan cap\t--prefix Chad", b"one")
    reader.ask("begin", prompt=b"kiln*> ")
    writer.ask("put capitals Chad two")
    reader.ask("get capitals Chad", b"one", prompt=b"kiln*> ")
    reader.ask("commit")
    reader.ask("get capitals Chad", b"two")
    reader.ask("put capitals Chad three", b"is read-only")
    assert (writer.end(), reader.end()) == (0, 0)


def ctrl_c_ends_the_wait_for_the_writer_lock():
    first, second = Terminal("kiln", "shell", "db"), Terminal("kiln", "shell", "db")
    first.ask("begin", prompt=b"kiln*> ")
    second.type("put capitals Chad never\r")
    second.until(b"never")
    second.wait_asleep()
    os.write(second.fd, b"\x03")
    second.until(b"kiln> ")
    first.ask("commit")
    second.ask("put capitals Chad four")
    first.ask("get capitals Chad", b"four")
    assert (first.end(), second.end()) == (0, 0)


def labels(shown):
    return [re.split(rb"  +| (?=transaction)", line)[0].decode() for line in shown.splitlines()]


def stat_is_short_only_for_people():
    def at_terminal(*options):
        script = 'kiln stat db "$@" && echo END'
        terminal = Terminal("sh", "-c", script, "sh", *options, prompt=b"")
        shown = terminal.until(b"END").removesuffix(b"END")
        assert terminal.end("") == 0
        return shown

    files = ["data file", "log", "checkpoint", "last commit", "layers"]
    fields = json.loads(at_terminal("--json"))
    assert labels(at_terminal()) == labels(kiln("stat", "db", "--human")) == files
    assert b"transaction %d\r" % fields["txn_id"] in at_terminal()
    names = [name for name in fields if name != "stalls"]
    for shown in (kiln("stat", "db"), at_terminal("--all")):
        assert [line.split()[0].decode() for line in shown.splitlines()][:len(names)] == names
    for other in ("--all", "--json"):
        assert subprocess.run(("kiln", "stat", "db", "--human", other)).returncode == 2

    owner = Terminal("kiln", "shell", "db")
    owner.ask("put capitals Mali Bamako")
    owner.ask("stat", b"layers      none")
    owner.ask("stat > stat.txt")
    assert b"\npage_bytes " in open("stat.txt", "rb").read()
    owner.ask("begin --read-only", prompt=b"kiln*> ")
    shown = at_terminal()
    assert labels(shown) == files + ["owner", "activity", "cache", "readers", "waits"], shown
    assert b"process %d (kiln)" % owner.pid in shown, shown
    assert b"the oldest is in thread %d" % owner.pid in shown, shown
    owner.ask("abort")
    assert owner.end() == 0


def completion_of(shell):
    shell.ask("kiln ge\tdb capi\tNorway", b"Oslo")
    shell.ask("kiln get ~/db od\tkey", b"found")
    shell.ask("kiln get db odd\\ \tkey", b"found")
    shell.ask("kiln get db 'od\tkey", b"found")
    shell.ask('kiln get db "od\tkey', b"found")
    shell.ask("kiln index cou\t--wait 1 db by\t--js\t", b'{"count": 1}')
    shell.ask("kiln list d\t", b"capitals")
    shell.ask("kiln put db capitals file --file capitals.t\t&& echo $((6 * 7))", b"42")
    shell.end("exit\r")


def bash_completes():
    with open("bashrc", "w") as file:
        file.write(f"PS1='ready> '; . '{SOURCE}/utils/kiln.bash'\n")
    completion_of(Terminal("bash", "--noprofile", "--rcfile", "bashrc", "-i", prompt=b"ready> "))


def zsh_completes():
    os.mkdir("functions")
    shutil.copy(f"{SOURCE}/utils/kiln.zsh", "functions/_kiln")
    with open(".zshrc", "w") as file:
        file.write("PS1='ready> '; bindkey -e; fpath=(~/functions $fpath)\n"
                   "autoload compinit; compinit -u -D\n")
    completion_of(Terminal("zsh", "-d", "-i", prompt=b"ready> "))


if __name__ == "__main__":
    prepare()
    for case in (stored_bytes_do_nothing_to_a_terminal, completion_and_history,
                 interrupt_stops_the_command_alone, a_second_shell_reads_beside_the_first,
                 ctrl_c_ends_the_wait_for_the_writer_lock, stat_is_short_only_for_people,
                 bash_completes, zsh_completes):
        print(case.__name__, flush=True)
        case()
