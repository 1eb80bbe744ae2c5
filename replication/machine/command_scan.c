/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/command_scan.c -- the commands that walk over the keys: KEYS, SCAN, RANDOMKEY
 * and those of a slot.  A *position* is the first 8 bytes of a stored key, its slot and its hash.
 */
#include <inttypes.h>
#include <stdio.h>

#include "ftk/random.h"
#include "replication/machine/machine_internal.h"

#define SLOT_SHIFT 48
#define POSITION_END ((uint64_t)REQUEST_SLOTS << SLOT_SHIFT)
/* A cursor is a position without its last 9 bits.  That leaves 14 + 48 - 9 = 53, and so many a
 * double holds: clients in JavaScript and Lua keep it in one, and would skip keys with more. */
#define CURSOR_SHIFT 9
#define CURSOR_END (POSITION_END >> CURSOR_SHIFT)

struct walk {
    struct run *run;
    const struct ftk_span *pattern; /* NULL: all keys */
    bool silent;                    /* keys are counted and not replied */
    bool pages;                     /* it stops between two cursors when `passed_max` is reached */
    uint64_t passed_max, found_max;
    struct reply_mark mark;
    uint64_t work_before;

    uint64_t passed, found;
    uint64_t position; /* of the last key that was passed */
    uint64_t next;     /* the cursor at which a page has stopped; else 0 */
    struct ftk_buffer name;
};

static bool
walk_matches(struct walk *walk, struct ftk_span name)
{
    struct run *run = walk->run;
    uint64_t allowed = REQUEST_WORK_MAX / WORK_STEP + 1, steps = allowed;
    bool matches = text__glob(*walk->pattern, name, false, &steps);
    uint64_t taken = allowed - steps;

    /* What an ordinary pattern takes is part of passing the key. */
    if (run->unhurried && steps > 0)
        machine__lower(&taken, 4 * name.size + WORK_VISIT);
    run->work += WORK_STEP * taken;
    return matches;
}

static struct ftk_span
walk_name(struct walk *walk, struct ftk_span stored, const struct record *record)
{
    struct ftk_span name = {stored.bytes + KEY_PREFIX_BYTES, stored.size - KEY_PREFIX_BYTES};

    if (record->tail.size == 0 || stored.size != KEY_STORED_MAX)
        return name;
    walk->name.size = 0;
    ftk_buffer_add(&walk->name, name.bytes, KEY_SHORT_MAX);
    ftk_buffer_add(&walk->name, record->tail.bytes, record->tail.size);
    view__fail(&walk->run->view, ftk_buffer_status(&walk->name));
    return ftk_buffer_span(&walk->name);
}

static bool
walk_each(void *context, struct ftk_span stored, struct ftk_span value)
{
    struct walk *walk = context;
    struct run *run = walk->run;
    struct record record;

    if (stored.size < KEY_PREFIX_BYTES) {
        view__damaged(&run->view, TABLE_KEYS);
        return false;
    }
    if (walk->pages && walk->passed > 0 &&
        ftk_get_be64(stored.bytes) >> CURSOR_SHIFT != walk->position >> CURSOR_SHIFT &&
        (walk->passed >= walk->passed_max ||
         run->work - walk->work_before > REQUEST_WORK_MAX / 16 ||
         run->out.buffer->size - walk->mark.bytes >= SCAN_PAGE_BYTES)) {
        walk->next = ftk_get_be64(stored.bytes) >> CURSOR_SHIFT;
        run__visit(run, stored.size + value.size);
        return false;
    }
    walk->position = ftk_get_be64(stored.bytes);
    walk->passed++;
    if (key__is_live(run, value, &record)) {
        struct ftk_span name = walk_name(walk, stored, &record);
        bool matches = walk->pattern == NULL || walk_matches(walk, name);

        walk->found += matches;
        if (matches && !walk->silent)
            resp_bulk(run->out, name.bytes, name.size);
    }
    return run__visit(run, stored.size + value.size) && walk->found != walk->found_max;
}

static struct walk
walk_of(struct run *run)
{
    overlay__flush(&run->overlay);
    return (struct walk){
        .run = run, .found_max = UINT64_MAX, .mark = reply__mark(run), .work_before = run->work};
}

/* Over the positions in [from, to); false: the run is spent. */
static bool
walk_run(struct walk *walk, uint64_t from, uint64_t to)
{
    uint8_t low[8], high[8];
    struct store_range range = {
        .low = SPAN(low), .high = SPAN(high), .long_scan = !walk->pages && walk->found_max > 1};

    ftk_put_be64(low, from);
    ftk_put_be64(high, to);
    walk->run->work += WORK_STORE;
    if (from < to && walk->found_max > 0)
        table__scan(&walk->run->view, TABLE_KEYS, &range, walk_each, walk);
    ftk_buffer_release(&walk->name);
    return !run__is_spent(walk->run);
}

void
command__keys(struct run *run)
{
    struct walk walk = walk_of(run);

    walk.pattern = &run->args[1].bytes;
    if (walk_run(&walk, 0, POSITION_END))
        reply__array_at(run, walk.mark, walk.found);
}

/* As strtoul reads it: a sign is allowed, and nothing at all is 0. */
static bool
cursor_parse(struct ftk_span text, uint64_t *cursor_out)
{
    bool has_sign = text.size > 1 && (text.bytes[0] == '+' || text.bytes[0] == '-');

    *cursor_out = 0;
    for (size_t n = has_sign; n < text.size; n++)
        if (text.bytes[n] < '0' || text.bytes[n] > '9' ||
            __builtin_mul_overflow(*cursor_out, 10, cursor_out) ||
            __builtin_add_overflow(*cursor_out, text.bytes[n] - '0', cursor_out))
            return false;
    if (has_sign && text.bytes[0] == '-')
        *cursor_out = 0 - *cursor_out;
    return true;
}

static bool
scan_options_read(struct run *run, struct walk *walk)
{
    for (size_t n = 2; n < run->count; n += 2) {
        struct ftk_span word = n + 1 < run->count ? run->args[n].bytes : SPAN_EMPTY;
        int64_t count = 0;

        if (text__is(word, "match")) {
            walk->pattern = &run->args[n + 1].bytes;
        } else if (text__is(word, "type")) {
            walk->silent = !text__is(run->args[n + 1].bytes, "string");
        } else if (text__is(word, "count") && !run__integer(run, n + 1, &count)) {
            return false;
        } else if (count < 1) {
            run__syntax_error(run);
            return false;
        } else {
            walk->passed_max = machine__min((uint64_t)count, SCAN_COUNT_MAX);
        }
    }
    return true;
}

void
command__scan(struct run *run)
{
    struct walk walk = walk_of(run);
    uint64_t cursor;
    char text[24];
    size_t end;

    walk.pages = true;
    walk.passed_max = 10;
    if (!cursor_parse(run->args[1].bytes, &cursor)) {
        resp_error(run->out, "ERR invalid cursor");
        return;
    }
    if (!scan_options_read(run, &walk) ||
        !walk_run(&walk, machine__min(cursor, CURSOR_END) << CURSOR_SHIFT, POSITION_END))
        return;
    end = run->out.buffer->size;
    snprintf(text, sizeof(text), "%" PRIu64, walk.next);
    resp_array(run->out, 2);
    resp_text(run->out, text);
    resp_array(run->out, walk.silent ? 0 : walk.found);
    reply__move_to(run, walk.mark, end);
}

/* The first key from a position on, and round the end. */
static bool
first_key(struct walk *walk, uint64_t from)
{
    walk->found = 0;
    walk->found_max = 1;
    return walk_run(walk, from, POSITION_END) && (walk->found > 0 || walk_run(walk, 0, from));
}

/* Two draws, a slot that has keys and a place in it: keys with one tag lie close together, and one
 * draw would nearly always find the first of them. */
void
command__randomkey(struct run *run)
{
    uint64_t slot_draw = ftk_random_at(run->seed, run->draws++);
    uint64_t hash_draw = ftk_random_at(run->seed, run->draws++);
    struct walk walk = walk_of(run);

    walk.silent = true;
    if (!first_key(&walk, slot_draw % POSITION_END))
        return;
    walk.silent = false;
    if (walk.found == 0)
        resp_null(run->out);
    else
        first_key(&walk, (walk.position >> SLOT_SHIFT << SLOT_SHIFT) | hash_draw >> 16);
}

void
command__cluster(struct run *run)
{
    bool counts = text__is(run->args[1].bytes, "countkeysinslot");
    struct walk walk = walk_of(run);
    int64_t slot, count = INT64_MAX;

    if (!counts && !text__is(run->args[1].bytes, "getkeysinslot")) {
        resp_error(run->out, "ERR unknown command");
        return;
    }
    if (run->count != (counts ? 3 : 4)) {
        run__arity_error(run, counts ? "cluster|countkeysinslot" : "cluster|getkeysinslot");
        return;
    }
    if (!run__integer(run, 2, &slot) || (!counts && !run__integer(run, 3, &count)))
        return;
    if (slot < 0 || slot >= REQUEST_SLOTS || count < 0) {
        resp_error(run->out, "ERR Invalid slot%s", counts ? "" : " or number of keys");
        return;
    }
    walk.silent = counts;
    walk.found_max = (uint64_t)count;
    if (!walk_run(&walk, (uint64_t)slot << SLOT_SHIFT, (uint64_t)(slot + 1) << SLOT_SHIFT))
        return;
    if (counts)
        resp_integer(run->out, (int64_t)walk.found);
    else
        reply__array_at(run, walk.mark, walk.found);
}
