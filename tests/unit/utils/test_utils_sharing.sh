#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The kiln command reads and writes while applications run, and says why when it cannot.
set -u
# shellcheck source=tests/unit/utils/utils_testing.sh
. "$KILN_SRC/tests/unit/utils/utils_testing.sh"

cat >application.c <<'END'
#include <kiln.h>
#include <stdio.h>
#include <string.h>

/* Answers each line of its input with a status.  "put" writes the key "app" of the collection c. */
int main(int argc, char **argv)
{
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_txn *txn = NULL;
    kiln_db *db = NULL;
    char word[16];

    options.flags = strcmp(argv[argc - 1], "shared") == 0  ? KILN_SHARED
                    : strcmp(argv[argc - 1], "alone") == 0 ? KILN_NO_MONITOR
                                                           : 0;
    options.txn_timeout_ms = 60000;
    if (sscanf(argv[argc - 1], "lazy=%u", &options.lazy_ms) == 1) {
        options.flags = KILN_NO_MONITOR;
        options.durability = KILN_LAZY;
    }
    while (scanf("%15s", word) == 1) {
        kiln_status status;
        kiln_coll coll;

        if (strcmp(word, "open") == 0)
            status = kiln_open("db", &options, &db);
        else if (strcmp(word, "begin") == 0)
            status = kiln_txn_begin(db, KILN_WRITE, &txn);
        else if (strcmp(word, "commit") == 0)
            status = kiln_txn_commit(txn);
        else if ((status = kiln_coll_open(txn, "c", 0, &coll)) == KILN_OK)
            status = kiln_put(txn, coll, "app", 3, word, strlen(word), KILN_PUT_REPLACE);
        puts(kiln_status_name(status));
        fflush(stdout);
    }
    return kiln_close(db) != KILN_OK;
}
END
"${KILN_CC:-gcc}" ${KILN_SANITIZE:+"-fsanitize=$KILN_SANITIZE"} -I"$KILN_SRC/include" application.c \
    -o application -L"$KILN_BUILD/lib" -Wl,-rpath,"$KILN_BUILD/lib" -lkiln || exit 1

# app WORD... -- any word but open, begin and commit is put
app() {
    local word answer
    for word in "$@"; do
        echo "$word" >&3
        read -r -t 100 answer <&4
        [[ $answer == *OK ]] || fault "the application's $word: $answer"
    done
}

app_start() {
    rm -f requests answers
    mkfifo requests answers
    ./application "$1" <requests >answers 5>&- 6<&- &
    application=$!
    exec 3>requests 4<answers
    app open
}

app_stop() {
    exec 3>&- 4<&-
    wait "$application" || fault "the application has failed"
}

shell_start() {
    rm -f lines output
    mkfifo lines output
    "$kiln" shell db <lines >output 2>shell.txt 3>&- 4<&- &
    shell=$!
    exec 5>lines 6<output
}

# shell_prints LINES TEXT
shell_prints() {
    local answer=
    echo "$1" >&5
    read -r -t 100 answer <&6
    [ "$answer" = "$2" ] || fault "the shell's \"$1\": \"$answer\", not \"$2\"; $(cat shell.txt)"
}

shell_stop() {
    exec 5>&-
    cat <&6 >/dev/null
    exec 6<&-
    wait "$shell" || fault "the shell has failed: $(cat shell.txt)"
}

run 0 put --create db c app zero

# ---- commands write and read, whether or not the application has asked to share
for mode in plain shared; do
    app_start $mode
    began_us=${EPOCHREALTIME/./}
    app begin $mode commit
    run 0 get db c app
    prints out.txt $mode
    [ ! -s err.txt ] || fault "a read warns: $(cat err.txt)"
    run 0 get db c app --stale # so the read has caused no checkpoint
    # A shared owner writes one by itself when it has been idle for half a second.
    if [ $mode = plain ] || ((${EPOCHREALTIME/./} - began_us < 500000)); then
        [ "$(cat out.txt)" != $mode ] || fault "a read has caused a checkpoint"
    fi
    run 0 sql db "CREATE TABLE $mode(n INT UNIQUE); INSERT INTO $mode VALUES (0)"
    pids=()
    for n in 1 2 3 4; do
        "$kiln" sql db "INSERT INTO $mode SELECT max(n) + 1 FROM $mode" >/dev/null &
        pids+=($!)
        app begin "busy$n" commit
    done
    for pid in "${pids[@]}"; do wait "$pid" || fault "a concurrent insert has failed"; done
    run 0 sql db "SELECT sum(n) AS s FROM $mode" --json
    says out.txt 10
    run 0 index define db "by_$mode" $mode n --background
    run 0 index wait db "by_$mode"
    run 0 check db
    run 0 backup db $mode.backup
    run 0 restore $mode.restored $mode.backup
    run 0 get $mode.restored c app
    prints out.txt busy4
    run 0 copy db $mode.copied
    run 0 get $mode.copied c app
    prints out.txt busy4
    run 0 list db --human
    run 0 settle db
    run 0 index drop db "by_$mode"
    run 0 compact db
    run 1 recover db
    says err.txt "stop that process"
    run 1 rescue db rescued
    says err.txt "stop that process"

    app begin uncommitted
    run 0 get db c app
    prints out.txt busy4
    run 1 put db c key value --wait 20ms
    says err.txt "writer lock"
    "$kiln" put db c app after &
    app commit
    wait $! || fault "a put has not waited for the writer lock"
    run 0 get db c app
    prints out.txt after
    app_stop
done

# ---- an application cannot start to share inside its write transaction
app_start plain
app begin committed commit begin uncommitted
run 0 get db c app
prints out.txt committed
run 1 put db c key value --wait 0
says err.txt "long transaction"
app commit
app_stop

# ---- nor while it is stopped
app_start plain
kill -STOP "$application"
for _ in $(seq 1000); do
    grep -q '^State:.T' "/proc/$application/status" && break
    sleep 0.05
done
run 0 get db c app --timeout 50ms
prints out.txt uncommitted
[ -s err.txt ] && fault "a complete result has a warning"
kill -CONT "$application"
app_stop

# ---- a shared application that is stopped in a write is named, and no command waits for ever
app_start shared
app begin uncommitted commit begin pending
kill -STOP "$application"
for _ in $(seq 1000); do
    grep -q '^State:.T' "/proc/$application/status" && break
    sleep 0.05
done
for words in "put db c key value --wait 20ms" "backup db stopped.backup --wait 20ms" \
    "backup db stopped.backup --timeout 20ms" "compact db --timeout 20ms" \
    "checkpoint db --timeout 20ms" "checkpoint db --wait 20ms"; do
    # shellcheck disable=SC2086
    run 1 $words
    says err.txt "process $application"
done
kill -CONT "$application"
app commit

# ---- with --wait, top continues with the next owner
mkfifo samples
"$kiln" top db --json --interval 10ms --wait 100s >samples 3>&- 4<&- &
top=$!
exec 7<samples
read -r _ <&7
app_stop
app_start shared
app begin uncommitted commit
grep -qE "\"pid\": ?$application\b" <&7 || fault "top has not found the next owner"
kill $top
wait $top
exec 7<&-
app_stop

# ---- an application that does not share
app_start alone
run 0 get db c app
prints out.txt uncommitted
app begin logged commit
run 0 get db c app
prints out.txt logged
run 0 get db c app --stale
prints out.txt uncommitted
run 0 sql db 'SELECT 1'
run 0 export db
run 0 check db
run 0 copy db copied
run 0 get copied c app
prints out.txt logged
run 1 backup db incomplete
run 1 put db c key value
says err.txt KILN_NO_MONITOR
says err.txt "stop that process, or wait for it with --wait"
"$kiln" put db c key late --wait 100s 3>&- &
app_stop
wait $! || fault "a put has not waited for the close"

# ---- lazy commits that are only in the memory of an application that does not share
app_start lazy=1000
for word in first second; do
    app begin $word commit
    run 0 get db c app
    prints out.txt $word
done
app_stop
app_start lazy=3600000
app begin unwritten commit
run 1 get db c app --timeout 100ms
says err.txt KILN_LAZY
run 0 get db c app --stale
app_stop

# ---- a user who may only read, beside an application that has had no guest
reader=(setpriv --reuid 65534 --regid 65534 --clear-groups "$kiln")
if [ "$(id -u)" -eq 0 ] && "${reader[@]}" list db >/dev/null 2>&1; then
    app_start plain
    app begin recent commit
    [ "$("${reader[@]}" get db c app)" = recent ] || fault "a reader lacks a commit"
    "${reader[@]}" backup db - 2>err.txt >/dev/null && fault "a reader's backup lacks a commit"
    says err.txt 'only in the log'
    "${reader[@]}" backup db - --wait 100s >awaited 3>&- &
    run 0 checkpoint db
    wait $! || fault "a reader's backup has not waited for a checkpoint"
    run 0 restore from_reader awaited
    run 0 get from_reader c app
    prints out.txt recent
    app_stop
else
    echo "SKIPPED a reader's backup: it needs another user"
fi

# ---- a slow reader keeps no application out
seq 30000 | sed 's/$/\tvalue/' | "$kiln" load db many --create >/dev/null
mkfifo slow
"$kiln" dump db many >slow &
dump=$!
exec 7<slow
read -r _ <&7
for mode in alone plain shared; do
    app_start $mode
    app begin $mode commit
    app_stop
done
cat <&7 >/dev/null
wait $dump || fault "the dump has failed"

# ---- an idle shell blocks no application, as the owner and as a guest
shell_start
shell_prints $'put c key shell\nget c key' shell
app_start shared
app begin first commit
shell_prints 'get c app' first
shell_stop
app begin second commit
shell_start
shell_prints $'begin\nput c key guest\ncommit\nget c app' second
app begin third commit
shell_prints $'stat > stat.txt\nget c app' third
grep -q "^owner.pid  *$application\$" stat.txt || fault "the shell's stat lacks the owner"
run 0 sql db "CREATE TABLE later(a INT); INSERT INTO later VALUES (1)"
shell_prints 'sql "SELECT a FROM later" --csv > later.txt
get c key' guest
says later.txt 1
app_stop
run 0 stat db # a guest remains, but no owner
[ ! -s err.txt ] || fault "stat warns: $(cat err.txt)"
shell_prints $'put c key last\nget c key' last
shell_stop

# ---- a backup has the commits of an owner that was killed, with and without a guest
for guests in 0 1; do
    app_start shared
    [ $guests = 0 ] || { shell_start && shell_prints 'get c key' last; }
    app begin "killed$guests" commit
    { kill -KILL "$application" && wait "$application"; } 2>/dev/null
    exec 3>&- 4<&-
    run 0 backup db "killed$guests.backup"
    run 0 restore "killed$guests" "killed$guests.backup"
    run 0 get "killed$guests" c app
    prints out.txt "killed$guests"
    [ $guests = 0 ] || shell_stop
done

# ---- a load that waits for input blocks no writer
mkfifo input
"$kiln" load db new --create --batch 1 <input >/dev/null &
load=$!
exec 7>input
printf 'one\t1\n' >&7
for _ in $(seq 1000); do
    "$kiln" get db new one >/dev/null 2>&1 && break
    sleep 0.05
done
run 0 put db new two 2 --wait 30s
exec 7>&-
wait $load || fault "the load has failed"
run 0 count db new
prints out.txt 2
[ "$faults" -eq 0 ]
