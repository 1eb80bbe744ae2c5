#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# One kilnd as an operator meets it: usage, start, stop, kill -9, a directory or port that is taken,
# a password, few descriptors, a stderr that nobody reads, a service manager.
set -u
kilnd=$KILN_BUILD/bin/kilnd
[ -x "$kilnd" ] || { echo "there is no kilnd: was it built?"; exit 1; }
faults=0 pid= port=
trap '[ -z "$pid" ] || kill -9 "$pid" 2>/dev/null' EXIT

fault() {
    echo "FAULT: $*"
    faults=1
}

# soon COMMAND... -- it succeeds within a minute
soon() {
    local end=$((SECONDS + 60))
    until "$@"; do
        [ $SECONDS -lt $end ] || return 1
        sleep 0.02
    done
}

# Ports below those that the system hands out, where nothing listens now.
port_draw() {
    while :; do
        port=$((6000 + RANDOM % 900))
        { : <>/dev/tcp/127.0.0.1/$port || : <>/dev/tcp/127.0.0.1/$((port + 10000)); } 2>/dev/null || return 0
    done
}

cli() { timeout 60 redis-cli -p "$port" "$@" 2>&1; }
says() { [ "$(cli "${@:2}")" = "$1" ]; }
has_ended() { ! kill -0 "$pid" 2>/dev/null; }
is_ready_or_ended() { grep -q 'ready to accept connections' log.txt || has_ended; }

# start ARGUMENT... -- on $port, behind the words of $before
start() {
    : >log.txt
    # shellcheck disable=SC2086 # words on purpose
    ${before:-} "$kilnd" --listen "127.0.0.1:$port" "$@" 2>log.txt &
    pid=$!
    soon is_ready_or_ended && ! has_ended || { fault "it does not start: $*"; cat log.txt; exit 1; }
}

# ends CODE -- the node ends, with this exit code
ends() {
    soon has_ended 2>/dev/null || { fault "it does not end"; kill -9 "$pid"; }
    wait "$pid" 2>/dev/null
    local code=$?
    [ $code -eq "$1" ] || { fault "exit code $code, not $1"; cat log.txt; }
    pid=
}

stop() {
    kill -"${1:-TERM}" "$pid"
    ends 0
}

# refused CODE WORDS ARGUMENT...
refused() {
    timeout 60 "$kilnd" "${@:3}" >out.txt 2>err.txt
    local code=$?
    [ $code -eq "$1" ] && grep -qF -e "$2" err.txt && [ ! -s out.txt ] ||
        { fault "kilnd ${*:3}: exit code $code, not $1 with \"$2\""; cat err.txt; }
}

# ---- usage
"$kilnd" --version | grep -qx 'kilnd [0-9.]*' || fault "--version"
"$kilnd" --help | grep -q -e '--peer-listen HOST:PORT' || fault "--help"
refused 2 '--dir is required'
refused 2 'is not an option' --dir never --colour red
refused 2 '--announce' --dir never --listen 0.0.0.0:7379
printf '# a comment\ncache little\n' >bad.conf
refused 2 'bad.conf:2: cache' --dir never --config bad.conf
refused 2 'cannot read none' --dir never --password-file none

# ---- a life
port_draw
start --dir node --new
[ "$(stat -c %a node)" = 700 ] || fault "the directory is not its user's alone"
grep -Evq '^[0-9-]{10}T[0-9:]{8}\.[0-9]{3}Z info: ' <(grep -v clients-max log.txt) &&
    { fault "log lines of a plain start"; cat log.txt; }
soon says OK set first 1 || fault "a write"
cli info | tr -d '\r' >info.txt
grep -qx "process_id:$pid" info.txt || fault "INFO has no process_id"
resident=$(sed -n 's/^used_memory_rss://p' info.txt)
[ -n "${KILN_SANITIZE:-}" ] || [ "${resident:-64000000}" -lt 64000000 ] || fault "idle with $resident bytes"
says $'heartbeat\n50ms' config get heartbeat || fault "CONFIG GET"

taken=$port
port_draw
refused 1 'the directory node is in use' --dir node --listen "127.0.0.1:$port"
refused 1 "cannot listen on 127.0.0.1:$taken" --dir never --new --listen "127.0.0.1:$taken"
refused 1 "cannot listen on 127.0.0.1:$taken" --dir never --new --listen "127.0.0.1:$port" \
    --peer-listen "127.0.0.1:$taken"
refused 1 'cannot create the directory' --dir never/below --listen "127.0.0.1:$port"
[ ! -e never ] || fault "a start that was refused has left a directory"
port=$taken
stop
refused 1 'start without --new' --dir node --new --listen "127.0.0.1:$port"

start --dir node
soon says 1 get first || fault "a write is lost by a stop"
says OK set second 2 || fault "a write after a restart"
kill -9 "$pid"
ends 137
start --dir node
soon says 2 get second || fault "a write is lost by kill -9"

# ---- a stop under load answers what it has taken: the count that was told last is the one it has
cli -r -1 incr count >counts.txt &
loader=$!
is_counting() { [ "$(cli get count)" -gt 20 ] 2>/dev/null; }
soon is_counting || fault "no load"
stop INT
wait $loader
told=$(grep -x '[0-9][0-9]*' counts.txt | tail -n 1)
start --dir node
soon says "$told" get count || fault "$told was told last, and $(cli get count) is there"
cli shutdown >/dev/null
ends 0

# ---- a second signal ends it at once; both wait while it is stopped
start --dir node
kill -HUP "$pid"
says PONG ping || fault "SIGHUP ends it"
is_stopped() { grep -q '^State:.T' "/proc/$pid/status"; }
kill -STOP "$pid"
soon is_stopped && kill -TERM "$pid" && kill -INT "$pid"
kill -CONT "$pid"
ends 1

# ---- the example file, a password, and few descriptors
echo secret >password
before="prlimit --nofile=128:256" start --config "$KILN_SRC/utils/kilnd/kilnd.conf" --dir node \
    --password-file password
grep -q 'clients-max is lowered to 64' log.txt || { fault "clients-max is not lowered"; cat log.txt; }
cli get first | grep -q NOAUTH || fault "no password is asked for"
python3 - "$port" <<'END' || fault "a crowd of clients"
import socket, sys, time
def connect():
    return socket.create_connection(("127.0.0.1", int(sys.argv[1])), timeout=60)
first = connect()
answers = first.makefile("rb")
first.sendall(b"AUTH secret\r\n")
assert answers.readline() == b"+OK\r\n"
crowd = [connect() for _ in range(400)]
assert crowd[-1].recv(100).startswith(b"-ERR max number of clients")
for _ in range(600):
    first.sendall(b"SET third 3\r\n")
    if answers.readline() == b"+OK\r\n":
        sys.exit(0)
    time.sleep(0.1)
sys.exit(1)
END
stop

# ---- a stderr that is full and never read, and a service manager
python3 - "$kilnd" "$port" <<'END' || fault "with a blocked stderr"
import os, socket, subprocess, sys
manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
name = "kilnd-test-%d" % os.getpid()
manager.bind("\0" + name)
manager.settimeout(60)
_, stderr = os.pipe()
os.set_blocking(stderr, False)
try:
    while True:
        os.write(stderr, b"x" * 4096)
except BlockingIOError:
    os.set_blocking(stderr, True)
node = subprocess.Popen([sys.argv[1], "--dir", "node", "--listen", "127.0.0.1:" + sys.argv[2]],
                        stderr=stderr, env=dict(os.environ, NOTIFY_SOCKET="@" + name))
try:
    assert manager.recv(100) == b"READY=1"
    client = socket.create_connection(("127.0.0.1", int(sys.argv[2])), timeout=60)
    client.sendall(b"PING\r\n")
    assert client.recv(100) == b"+PONG\r\n"
    node.terminate()
    assert manager.recv(100) == b"STOPPING=1"
    assert node.wait(60) == 0
finally:
    node.kill()
END
exit $faults
