/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/command_strings.c -- the commands on strings, as Redis 7.0 documents them. */
#include <inttypes.h>
#include <stdio.h>

#include "replication/machine/machine_internal.h"

enum { MGET_HELD_MAX = 1 << 20 }; /* of a read, whose further keys then wait to be looked up */

static void
set_to(struct run *run, struct key *key, const struct value *argument, uint64_t due_ms)
{
    struct value value = value__adopt(run, run->head.space, argument);

    key__set(run, key, (struct record){.due_ms = due_ms, .value = value});
}

/* ---- options of SET and GETEX ---- */

enum {
    OPTION_NX = 1,
    OPTION_XX = 2,
    OPTION_GET = 4,
    OPTION_KEEPTTL = 8,
    OPTION_PERSIST = 16,
    OPTION_EX = 32,
    OPTION_PX = 64,
    OPTION_EXAT = 128,
    OPTION_PXAT = 256,
    OPTIONS_TIMED = OPTION_EX | OPTION_PX | OPTION_EXAT | OPTION_PXAT,
    OPTIONS_LIFE = OPTIONS_TIMED | OPTION_KEEPTTL | OPTION_PERSIST,
};

static const struct option {
    const char *name;
    unsigned bit, group; /* of a group only one may be given, though more than once */
    int time;
} option_table[] = {
    {"nx", OPTION_NX, OPTION_NX | OPTION_XX, 0},
    {"xx", OPTION_XX, OPTION_NX | OPTION_XX, 0},
    {"get", OPTION_GET, 0, 0},
    {"keepttl", OPTION_KEEPTTL, OPTIONS_LIFE, 0},
    {"persist", OPTION_PERSIST, OPTIONS_LIFE, 0},
    {"ex", OPTION_EX, OPTIONS_LIFE, TIME_SECONDS},
    {"px", OPTION_PX, OPTIONS_LIFE, 0},
    {"exat", OPTION_EXAT, OPTIONS_LIFE, TIME_SECONDS | TIME_ABSOLUTE},
    {"pxat", OPTION_PXAT, OPTIONS_LIFE, TIME_ABSOLUTE},
};

struct options {
    unsigned given;
    size_t time_at; /* the argument that is a time; 0: none */
    int time;
};

static bool
options_read(struct run *run, size_t first, unsigned allowed, struct options *options_out)
{
    const struct option *end = option_table + sizeof(option_table) / sizeof(*option_table);

    *options_out = (struct options){0};
    for (size_t n = first; n < run->count; n++) {
        const struct option *option = option_table;

        while (option < end && !text__is(run->args[n].bytes, option->name))
            option++;
        if (option == end || !(option->bit & allowed) ||
            (options_out->given & option->group & ~option->bit) ||
            ((option->bit & OPTIONS_TIMED) && ++n == run->count)) {
            run__syntax_error(run);
            return false;
        }
        options_out->given |= option->bit;
        if (option->bit & OPTIONS_TIMED) {
            options_out->time_at = n;
            options_out->time = option->time;
        }
    }
    return true;
}

/* Argument n, which must be positive, as a point in time. */
static bool
due_read(struct run *run, size_t n, int time, uint64_t *due_ms_out)
{
    int64_t unit = time & TIME_SECONDS ? 1000 : 1, number;
    int64_t base = time & TIME_ABSOLUTE ? 0 : (int64_t)run->now_ms;

    if (!run__integer(run, n, &number))
        return false;
    if (number <= 0 || number > (INT64_MAX - base) / unit) {
        resp_error(run->out, "ERR invalid expire time in '%s' command", run->command->public.name);
        return false;
    }
    *due_ms_out = (uint64_t)(base + number * unit);
    return true;
}

/* ---- whole values ---- */

void
command__get(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    reply__key_value(run, &key);
}

void
command__set(struct run *run)
{
    struct options options;
    uint64_t due_ms = 0;
    struct key key;
    bool sets;

    if (!options_read(run, 3, ~(unsigned)OPTION_PERSIST, &options) ||
        (options.time_at != 0 && !due_read(run, options.time_at, options.time, &due_ms)))
        return;
    key__find(run, run->args[1].bytes, &key);
    sets = !(options.given & (key.found ? OPTION_NX : OPTION_XX));
    if (options.given & OPTION_GET)
        reply__key_value(run, &key);
    else if (sets)
        ftk_buffer_add(run->out.buffer, "+OK\r\n", 5);
    else
        resp_null(run->out);
    if (sets)
        set_to(run, &key, &run->args[2],
               options.given & OPTION_KEEPTTL ? key.record.due_ms : due_ms);
}

void
command__setnx(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    resp_integer(run->out, !key.found);
    if (!key.found)
        set_to(run, &key, &run->args[2], 0);
}

void
command__setex(struct run *run)
{
    uint64_t due_ms;
    struct key key;

    if (!due_read(run, 2, run->command->variant, &due_ms))
        return;
    key__find(run, run->args[1].bytes, &key);
    set_to(run, &key, &run->args[3], due_ms);
    resp_status(run->out, "OK");
}

void
command__getset(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    reply__key_value(run, &key);
    set_to(run, &key, &run->args[2], 0);
}

void
command__getdel(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    reply__key_value(run, &key);
    if (key.found)
        key__delete(run, &key);
}

void
command__getex(struct run *run)
{
    struct options options;
    struct record record;
    struct key key;

    if (!options_read(run, 2, OPTIONS_TIMED | OPTION_PERSIST, &options))
        return;
    key__find(run, run->args[1].bytes, &key);
    record = key.record;
    record.due_ms = 0;
    if (key.found && options.time_at != 0 &&
        !due_read(run, options.time_at, options.time, &record.due_ms))
        return;
    reply__key_value(run, &key);
    if (!key.found || options.given == 0)
        return;
    if (record.due_ms != 0 && record.due_ms <= run->now_ms)
        key__delete(run, &key);
    else if (record.due_ms != 0 || key.record.due_ms != 0)
        key__set(run, &key, record);
}

void
command__mget(struct run *run)
{
    struct key_list list = key__list(run, false);
    struct key key;

    resp_array(run->out, list.count);
    for (size_t n; (n = key__next(run, &list, &key)) != 0;) {
        reply__key_value(run, &key);
        if (!run->applying && reply__held_bytes(run) > MGET_HELD_MAX && n < list.count) {
            reply__later(run, n + 1);
            break;
        }
    }
}

void
command__mset(struct run *run)
{
    bool only_new = run->command->variant, any = false;
    struct key_list list;
    struct key key;

    if (run->count % 2 == 0) {
        run__arity_error(run, run->command->public.name);
        return;
    }
    list = key__list(run, true);
    /* It goes on behind one that exists, so that none is fetched without being counted. */
    for (struct key_list first = list; only_new && key__next(run, &first, &key) != 0;)
        any |= key.found;
    if (any) {
        resp_integer(run->out, 0);
        return;
    }
    for (size_t n; (n = key__next(run, &list, &key)) != 0;)
        set_to(run, &key, &run->args[n + 1], 0);
    if (only_new)
        resp_integer(run->out, 1);
    else
        resp_status(run->out, "OK");
}

/* ---- parts of values ---- */

static void
write_at(struct run *run, struct key *key, uint64_t offset, const struct value *argument)
{
    struct record record = key->record;

    if (offset + argument->bytes.size > REQUEST_VALUE_MAX) {
        resp_error(run->out, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
        return;
    }
    record.encoding = RECORD_RAW;
    record.value = value__write(run, run->head.space, &key->record.value, offset, argument);
    key__set(run, key, record);
    resp_integer(run->out, (int64_t)record.value.bytes.size);
}

void
command__append(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    if (key.found) {
        write_at(run, &key, key.record.value.bytes.size, &run->args[2]);
    } else {
        set_to(run, &key, &run->args[2], 0);
        resp_integer(run->out, (int64_t)run->args[2].bytes.size);
    }
}

void
command__setrange(struct run *run)
{
    struct key key;
    int64_t offset;

    if (!run__integer(run, 2, &offset))
        return;
    if (offset < 0) {
        resp_error(run->out, "ERR offset is out of range");
        return;
    }
    key__find(run, run->args[1].bytes, &key);
    if (run->args[3].bytes.size == 0)
        resp_integer(run->out, (int64_t)key.record.value.bytes.size);
    else
        write_at(run, &key, (uint64_t)offset, &run->args[3]);
}

void
command__strlen(struct run *run)
{
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    resp_integer(run->out, (int64_t)key.record.value.bytes.size);
}

/* A negative position counts from the end, and none lies before the first byte. */
static int64_t
position_in(int64_t position, int64_t size)
{
    if (position >= 0)
        return position;
    return position + size > 0 ? position + size : 0;
}

void
command__getrange(struct run *run)
{
    int64_t first, last, size;
    struct key key;
    bool reversed;

    if (!run__integer(run, 2, &first) || !run__integer(run, 3, &last))
        return;
    key__find(run, run->args[1].bytes, &key);
    size = (int64_t)key.record.value.bytes.size;
    reversed = first < 0 && last < first;
    first = position_in(first, size);
    last = position_in(last, size);
    if (last >= size)
        last = size - 1;
    if (reversed || first > last)
        resp_text(run->out, "");
    else
        reply__value(run, TABLE_KEYS, key.cell->key, &key.record.value, (uint64_t)first,
                     (uint64_t)(last - first + 1));
}

/* ---- numbers ---- */

enum { INTEGER_TEXT_MAX = 20 };

/* The value as text in the caller's room; an empty one, which is no number, if it does not fit. */
static struct ftk_span
number_text(struct run *run, const struct value *value, uint8_t *room, size_t capacity)
{
    size_t size = value->bytes.size <= capacity ? value->bytes.size : 0;

    value__load(run, value, 0, size, room);
    return (struct ftk_span){room, size};
}

void
command__incr(struct run *run)
{
    uint8_t text[INTEGER_TEXT_MAX + 1];
    int64_t step = 1, number = 0;
    struct record record = {0};
    struct key key;

    if (run->count == 3 && !run__integer(run, 2, &step))
        return;
    if (run->command->variant < 0 && step == INT64_MIN) {
        resp_error(run->out, "ERR decrement would overflow");
        return;
    }
    key__find(run, run->args[1].bytes, &key);
    if (key.found &&
        !text__integer(number_text(run, &key.record.value, text, INTEGER_TEXT_MAX), &number)) {
        resp_error(run->out, "ERR value is not an integer or out of range");
        return;
    }
    if (__builtin_add_overflow(number, step * run->command->variant, &number)) {
        resp_error(run->out, "ERR increment or decrement would overflow");
        return;
    }
    record.due_ms = key.record.due_ms;
    record.value.bytes.bytes = text;
    record.value.bytes.size = (size_t)snprintf((char *)text, sizeof(text), "%" PRId64, number);
    key__set(run, &key, record);
    resp_integer(run->out, number);
}

void
command__incrbyfloat(struct run *run)
{
    struct ftk_span old = {(const uint8_t *)"0", 1};
    struct record record = {.encoding = RECORD_TEXT};
    uint8_t text[FLOAT_TEXT_MAX];
    const char *error;
    struct key key;

    key__find(run, run->args[1].bytes, &key);
    if (key.found)
        old = number_text(run, &key.record.value, text, sizeof(text));
    error = float__add(old, run->args[2].bytes, text, &record.value.bytes, &run->work);
    if (error != NULL) {
        resp_error(run->out, "ERR %s", error);
        return;
    }
    record.due_ms = key.record.due_ms;
    key__set(run, &key, record);
    resp_bulk(run->out, record.value.bytes.bytes, record.value.bytes.size);
}

/* ---- blind writes ---- */

/* It is one that due_read takes at any time of the shard's clock. */
static bool
is_time_to_live(struct ftk_span text)
{
    int64_t number;

    return text__integer(text, &number) && number > 0 &&
           (uint64_t)number <= (INT64_MAX - ENTRY_TIME_MAX) / 1000;
}

bool
command__is_blind(const struct part *part)
{
    struct ftk_reader reader = {.left = part->bytes};
    struct ftk_span args[5] = {{0}};
    const struct command *command;

    for (size_t n = 0; n < 5 && n < part->number; n++)
        args[n] = request__argument_read(&reader).bytes;
    if ((command = command__find(args[0])) == NULL)
        return false;
    if (command->run == command__mset)
        return !command->variant && part->number >= 3 && part->number % 2 == 1;
    if (command->run == command__setex)
        return part->number == 4 && is_time_to_live(args[2]);
    if (command->run != command__set)
        return false;
    return part->number == 3 ||
           (part->number == 5 && (text__is(args[3], "ex") || text__is(args[3], "px")) &&
            is_time_to_live(args[4]));
}
