/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/command_keys.c -- the commands on keys and their times to live. */
#include "replication/machine/machine_internal.h"

/* For "%.*s" of an argument in an error. */
#define QUOTED(span) (int)machine__min((span).size, 128), (const char *)(span).bytes

static bool
same(struct ftk_span a, struct ftk_span b)
{
    return ftk_bytes_compare(a.bytes, a.size, b.bytes, b.size) == 0;
}

static void
count_keys(struct run *run, bool deletes)
{
    struct key_list list = key__list(run, true);
    int64_t count = 0;
    struct key key;

    while (key__next(run, &list, &key) != 0) {
        count += key.found;
        if (key.found && deletes)
            key__delete(run, &key);
    }
    resp_integer(run->out, count);
}

void
command__del(struct run *run)
{
    count_keys(run, true);
}

void
command__exists(struct run *run)
{
    count_keys(run, false);
}

void
command__type(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    resp_status(run->out, key.found ? "string" : "none");
}

void
command__rename(struct run *run)
{
    bool only_new = run->command->variant, moves;
    struct key from, to;

    key__find(run, run->args[1].bytes, &from);
    if (!from.found) {
        resp_error(run->out, "ERR no such key");
        return;
    }
    key__find(run, run->args[2].bytes, &to);
    moves = !same(from.name, to.name) && !(only_new && to.found);
    if (moves) {
        key__set(run, &to, from.record);
        from.record.value = (struct value){0}; /* its row has moved */
        key__delete(run, &from);
    }
    if (only_new)
        resp_integer(run->out, moves);
    else
        resp_status(run->out, "OK");
}

/* Redis knows of sixteen databases even where only the first can be used. */
static bool
database_read(struct run *run, size_t n, int64_t *database_out)
{
    if (!run__integer(run, n, database_out))
        return false;
    if (*database_out < INT32_MIN || *database_out > INT32_MAX)
        resp_error(run->out, "ERR value is out of range, value must between %d and %d", INT32_MIN,
                   INT32_MAX);
    else if (*database_out < 0 || *database_out >= 16)
        resp_error(run->out, "ERR DB index is out of range");
    else
        return true;
    return false;
}

static bool
copy_options_read(struct run *run, bool *replaces_out)
{
    int64_t database = 0;

    *replaces_out = false;
    for (size_t n = 3; n < run->count; n++) {
        if (text__is(run->args[n].bytes, "replace")) {
            *replaces_out = true;
        } else if (!text__is(run->args[n].bytes, "db") || ++n == run->count) {
            run__syntax_error(run);
            return false;
        } else if (!database_read(run, n, &database)) {
            return false;
        }
    }
    if (database != 0)
        resp_error(run->out, "ERR Copying to another database is not allowed in cluster mode");
    return database == 0;
}

void
command__copy(struct run *run)
{
    struct key from, to;
    bool replaces, copies;

    if (!copy_options_read(run, &replaces))
        return;
    if (same(run->args[1].bytes, run->args[2].bytes)) {
        resp_error(run->out, "ERR source and destination objects are the same");
        return;
    }
    key__find(run, run->args[1].bytes, &from);
    key__find(run, run->args[2].bytes, &to);
    copies = from.found && (replaces || !to.found);
    if (copies) {
        from.record.value = value__copy(run, run->head.space, &from.record.value);
        key__set(run, &to, from.record);
    }
    resp_integer(run->out, copies);
}

/* ---- OBJECT ---- */

/* What Redis would say of a value with the same history; kiln keeps all of them alike. */
static const char *
encoding_of(const struct record *record)
{
    int64_t number;

    if ((record->encoding & RECORD_RAW) || record->value.row != 0 || record->value.bytes.size > 44)
        return "raw";
    return record->encoding == 0 && text__integer(record->value.bytes, &number) ? "int" : "embstr";
}

static void
object_help(struct run *run)
{
    static const char *const lines[] = {
        "OBJECT <subcommand> [<arg> ...]. Subcommands are:",
        "ENCODING <key>",
        "    The encoding that Redis would have chosen for the value.",
        "FREQ <key>",
        "    An error: accesses are not counted.",
        "IDLETIME <key>",
        "    Always 0: accesses are not timed.",
        "REFCOUNT <key>",
        "    Always 1: values are not shared.",
        "HELP",
        "    This text.",
    };

    resp_array(run->out, sizeof(lines) / sizeof(*lines));
    for (size_t n = 0; n < sizeof(lines) / sizeof(*lines); n++)
        resp_status(run->out, lines[n]);
}

void
command__object(struct run *run)
{
    enum { ENCODING, FREQ, IDLETIME, REFCOUNT, HELP, SUBCOMMANDS };
    static const char *const names[] = {"object|encoding", "object|freq", "object|idletime",
                                        "object|refcount", "object|help"};
    struct key key = {0};
    size_t which = 0;

    while (which < SUBCOMMANDS && !text__is(run->args[1].bytes, strchr(names[which], '|') + 1))
        which++;
    if (run->count == 3)
        key__find(run, run->args[2].bytes, &key);
    if (which == SUBCOMMANDS)
        resp_error(run->out, "ERR unknown subcommand '%.*s'. Try OBJECT HELP.",
                   QUOTED(run->args[1].bytes));
    else if (run->count != (which == HELP ? 2 : 3))
        run__arity_error(run, names[which]);
    else if (which == HELP)
        object_help(run);
    else if (!key.found)
        resp_null(run->out);
    else if (which == ENCODING)
        resp_text(run->out, encoding_of(&key.record));
    else if (which == FREQ)
        resp_error(run->out, "ERR An LFU maxmemory policy is not selected, access frequency not "
                             "tracked. Please note that when switching between policies at runtime "
                             "LRU and LFU data will take some time to adjust.");
    else
        resp_integer(run->out, which == REFCOUNT);
}

/* ---- times to live ---- */

enum { IF_NX = 1, IF_XX = 2, IF_GT = 4, IF_LT = 8 };

static bool
conditions_read(struct run *run, unsigned *conditions_out)
{
    static const char *const names[] = {"nx", "xx", "gt", "lt"};
    unsigned given = 0;

    for (size_t n = 3; n < run->count; n++) {
        unsigned which = 0;

        while (which < 4 && !text__is(run->args[n].bytes, names[which]))
            which++;
        if (which == 4) {
            resp_error(run->out, "ERR Unsupported option %.*s", QUOTED(run->args[n].bytes));
            return false;
        }
        given |= 1u << which;
    }
    *conditions_out = given;
    if ((given & IF_NX) && given != IF_NX)
        resp_error(run->out, "ERR NX and XX, GT or LT options at the same time are not compatible");
    else if ((given & IF_GT) && (given & IF_LT))
        resp_error(run->out, "ERR GT and LT options at the same time are not compatible");
    else
        return true;
    return false;
}

/* A key without a time to live counts as one that is due later than any other. */
static unsigned
conditions_met(int64_t old_ms, int64_t new_ms)
{
    if (old_ms == 0)
        return IF_NX | IF_LT;
    return IF_XX | (new_ms > old_ms ? IF_GT : 0) | (new_ms < old_ms ? IF_LT : 0);
}

void
command__expire(struct run *run)
{
    int time = run->command->variant;
    struct record record;
    unsigned conditions;
    struct key key;
    int64_t due_ms;
    bool changes;

    if (!conditions_read(run, &conditions) || !run__integer(run, 2, &due_ms))
        return;
    if (__builtin_mul_overflow(due_ms, time & TIME_SECONDS ? 1000 : 1, &due_ms) ||
        __builtin_add_overflow(due_ms, time & TIME_ABSOLUTE ? 0 : (int64_t)run->now_ms, &due_ms)) {
        resp_error(run->out, "ERR invalid expire time in '%s' command", run->command->public.name);
        return;
    }
    key__find(run, run->args[1].bytes, &key);
    record = key.record;
    changes = key.found && (conditions & ~conditions_met((int64_t)record.due_ms, due_ms)) == 0;
    record.due_ms = (uint64_t)due_ms;
    if (changes && due_ms <= (int64_t)run->now_ms)
        key__delete(run, &key);
    else if (changes)
        key__set(run, &key, record);
    resp_integer(run->out, changes);
}

void
command__ttl(struct run *run)
{
    int time = run->command->variant;
    struct key key;
    uint64_t ms;

    key__find(run, run->args[1].bytes, &key);
    ms = key.record.due_ms;
    if (ms == 0) {
        resp_integer(run->out, key.found ? -1 : -2);
        return;
    }
    if (!(time & TIME_ABSOLUTE))
        machine__lower(&ms, run->now_ms);
    resp_integer(run->out, (int64_t)(time & TIME_SECONDS ? (ms + 500) / 1000 : ms));
}

void
command__persist(struct run *run)
{
    struct record record;
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    record = key.record;
    resp_integer(run->out, record.due_ms != 0);
    if (record.due_ms != 0) {
        record.due_ms = 0;
        key__set(run, &key, record);
    }
}

/* ---- all keys ---- */

void
command__dbsize(struct run *run)
{
    resp_integer(run->out, (int64_t)run->head.keys);
}

void
command__flush(struct run *run)
{
    struct ftk_span mode = run->args[run->count - 1].bytes;

    if (run->count != (text__is(mode, "sync") || text__is(mode, "async") ? 2 : 1)) {
        run__syntax_error(run);
        return;
    }
    key__flush_all(run);
    resp_status(run->out, "OK");
}
