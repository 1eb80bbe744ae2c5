/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/sim/cluster/linearizable.c -- the search of Wing and Gong (1993), which builds the row from
 * its beginning and backs out of dead ends, with Lowe's memory of the places it has been (2017).
 *
 * An operation is *sure* when its result is known, else *open*.  These rules lose no row:
 *
 * 1. A sure operation that fits and can never change the value is taken at once, with no other try.
 * 2. Open operations are taken only in a *chain* right before a sure one that does not fit without
 *    the last of them.  Any other open operation can be moved back, or be left out.
 * 3. An open write or delete is the first of its chain, for it hides what is before it.
 * 4. Increments commute, so they stand in a chain in the order of their beginnings; and of equal
 *    open operations the earliest is taken first.
 * 5. A place is the set of sure operations in the row, known by a hash of 128 bits, and the value.
 *    It is not searched again unless an open operation is free now that was spent before.
 */
#include "tests/sim/cluster/linearizable.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/mem.h"

#define NONE UINT32_MAX
#define REPORT_LINES 12 /* of each of its parts */

struct item {
    struct linearizable_op op;
    uint32_t previous, next; /* sure: the ring of those that are not in the row */
    uint32_t twin;           /* open: the equal one before it, or NONE */
    bool spent;              /* open: it is in the row */
};

/* The row after one more operation, and how far the search for the next one has got. */
struct level {
    uint32_t item, tried;
    uint32_t spent; /* the newest cell of the open operations in the row, or NONE */
    bool chained;   /* `item` is open */
    int64_t value;
    uint64_t hash[2];
};

struct cell {
    uint32_t item, next;
};

struct place {
    uint64_t hash[2];
    int64_t value;
    uint32_t spent, next;
};

struct search {
    struct item *items; /* the sure ones by their beginnings, the ring's head, the open ones */
    uint32_t sure, count;
    bool lenient; /* an open operation may take effect in any number of chains */
    uint64_t steps, steps_max;
    struct level *levels;
    uint32_t depth, placed; /* placed: sure operations in the row */
    struct level *best;     /* the row with the most of them; it shares best_shared with levels */
    uint32_t best_depth, best_placed, best_shared;
    uint32_t *buckets, bucket_mask;
    struct ftk_buffer cells, places;
};

/* What may come next in the row. */
struct front {
    uint64_t end;  /* whatever begins later must wait */
    uint32_t free; /* a sure operation of rule 1, or NONE */
    bool stuck;    /* some sure operation does not fit */
    bool any;      /* of those, one is content with a value that it does not name */
};

static uint64_t
mix(uint64_t x)
{
    x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9u;
    x = (x ^ (x >> 27)) * 0x94d049bb133111ebu;
    return x ^ (x >> 31);
}

static int64_t
number(int64_t value)
{
    return value == LINEARIZABLE_ABSENT ? 0 : value;
}

static int64_t
value_after(const struct linearizable_op *op, int64_t value)
{
    switch (op->kind) {
    case LINEARIZABLE_WRITE: return op->value;
    case LINEARIZABLE_DELETE: return LINEARIZABLE_ABSENT;
    case LINEARIZABLE_INCREMENT: return number(value) + op->value;
    case LINEARIZABLE_SWAP: return value == op->expected ? op->value : value;
    default: return value;
    }
}

static bool
fits(const struct linearizable_op *op, int64_t value)
{
    switch (op->kind) {
    case LINEARIZABLE_WRITE: return true;
    case LINEARIZABLE_DELETE: return op->result == (value != LINEARIZABLE_ABSENT);
    case LINEARIZABLE_SWAP: return op->result == (value == op->expected);
    default: return op->result == value_after(op, value);
    }
}

static bool
only_looks(const struct linearizable_op *op)
{
    return op->kind == LINEARIZABLE_READ ||
           ((op->kind == LINEARIZABLE_SWAP || op->kind == LINEARIZABLE_DELETE) && op->result == 0);
}

/* The one number before it with which a sure operation fits; false if there is none, or many. */
static bool
wants(const struct linearizable_op *op, int64_t *value_out)
{
    *value_out = op->kind == LINEARIZABLE_READ                      ? op->result
                 : op->kind == LINEARIZABLE_INCREMENT               ? op->result - op->value
                 : op->kind == LINEARIZABLE_SWAP && op->result == 1 ? op->expected
                                                                    : LINEARIZABLE_ABSENT;
    return *value_out != LINEARIZABLE_ABSENT;
}

static struct front
front_of(struct search *search, int64_t value)
{
    struct front front = {.end = UINT64_MAX, .free = NONE};

    for (uint32_t i = search->items[search->sure].next;
         i != search->sure && search->items[i].op.begin <= front.end; i = search->items[i].next) {
        const struct linearizable_op *op = &search->items[i].op;

        search->steps++;
        if (op->end < front.end)
            front.end = op->end;
        if (!fits(op, value)) {
            front.stuck = true;
            front.any |= (op->kind == LINEARIZABLE_DELETE && op->result == 1) ||
                         (op->kind == LINEARIZABLE_SWAP && op->result == 0);
        } else if (only_looks(op) && front.free == NONE) {
            front.free = i;
        }
    }
    return front;
}

/* Whether the open increments from `first` on might lead from the value to an awaited one. */
static bool
increments_may_help(struct search *search, const struct front *front, uint32_t first, int64_t value)
{
    int64_t low = number(value), high = low, wanted = 0;

    for (uint32_t i = first; i < search->count && search->items[i].op.begin <= front->end; i++) {
        const struct item *item = &search->items[i];

        search->steps++;
        if (item->op.kind == LINEARIZABLE_INCREMENT && !item->spent)
            *(item->op.value < 0 ? &low : &high) += item->op.value;
    }
    for (uint32_t i = search->items[search->sure].next;
         i != search->sure && search->items[i].op.begin <= front->end; i = search->items[i].next)
        if (wants(&search->items[i].op, &wanted) && wanted >= low && wanted <= high)
            return true;
    for (uint32_t i = search->sure + 1; i < search->count; i++) {
        const struct linearizable_op *op = &search->items[i].op;

        if (op->begin > front->end)
            break;
        if (op->kind == LINEARIZABLE_SWAP && op->expected >= low && op->expected <= high)
            return true;
    }
    return front->any;
}

/* The next open operation that is worth a try at this level, from `first` on; or NONE. */
static uint32_t
choose_open(struct search *search, const struct front *front, uint32_t first)
{
    const struct level *level = &search->levels[search->depth];
    bool adding = level->chained && search->items[level->item].op.kind == LINEARIZABLE_INCREMENT;
    int helps = -1;

    for (uint32_t i = first; i < search->count && search->items[i].op.begin <= front->end; i++) {
        const struct item *item = &search->items[i];

        search->steps++;
        if (item->spent || (item->twin != NONE && !search->items[item->twin].spent) ||
            value_after(&item->op, level->value) == level->value)
            continue;
        if (item->op.kind != LINEARIZABLE_INCREMENT) {
            if (item->op.kind == LINEARIZABLE_SWAP || !level->chained)
                return i;
        } else if (!adding || i > level->item) {
            if (helps < 0)
                helps = increments_may_help(search, front, i, level->value);
            if (helps)
                return i;
        }
    }
    return NONE;
}

/* The next operation to try at this level, the sure ones first; or NONE. */
static uint32_t
choose(struct search *search)
{
    const struct level *level = &search->levels[search->depth];
    struct front front = front_of(search, level->value);

    if (!level->chained && front.free != NONE)
        return level->tried == NONE ? front.free : NONE;
    if (level->tried != NONE && level->tried > search->sure)
        return choose_open(search, &front, level->tried + 1);
    for (uint32_t i = search->items[level->tried == NONE ? search->sure : level->tried].next;
         i != search->sure && search->items[i].op.begin <= front.end; i = search->items[i].next) {
        const struct linearizable_op *op = &search->items[i].op;

        if (fits(op, level->value) && !(level->chained && fits(op, level[-1].value)))
            return i;
    }
    return front.stuck ? choose_open(search, &front, search->sure + 1) : NONE;
}

/* A lenient search has the chain before the sure operation at this level back while it is taken. */
static void
lend_chain(struct search *search, bool lent)
{
    for (uint32_t d = search->depth - 1; search->lenient && search->levels[d].chained; d--)
        search->items[search->levels[d].item].spent = !lent;
}

static void
take(struct search *search, uint32_t index)
{
    struct item *item = &search->items[index];
    struct level *level = &search->levels[++search->depth];

    *level = level[-1];
    level->item = index;
    level->tried = NONE;
    level->chained = index > search->sure;
    level->value = value_after(&item->op, level->value);
    if (level->chained) {
        struct cell cell = {index, level->spent};

        item->spent = true;
        if (!search->lenient) {
            level->spent = (uint32_t)(search->cells.size / sizeof(cell));
            ftk_buffer_add(&search->cells, &cell, sizeof(cell));
        }
        return;
    }
    search->items[item->previous].next = item->next;
    search->items[item->next].previous = item->previous;
    level->hash[0] ^= mix(2 * (uint64_t)index + 1);
    level->hash[1] ^= mix(2 * (uint64_t)index + 2);
    lend_chain(search, true);
    if (++search->placed > search->best_placed) {
        memcpy(search->best + search->best_shared, search->levels + search->best_shared,
               (search->depth + 1 - search->best_shared) * sizeof(*level));
        search->best_placed = search->placed;
        search->best_depth = search->depth;
        search->best_shared = search->depth + 1;
    }
}

static void
take_back(struct search *search)
{
    uint32_t index = search->levels[search->depth].item;
    struct item *item = &search->items[index];

    if (index > search->sure) {
        item->spent = false;
    } else {
        search->items[item->previous].next = index;
        search->items[item->next].previous = index;
        search->placed--;
        lend_chain(search, false);
    }
    if (search->best_shared > search->depth)
        search->best_shared = search->depth;
    search->depth--;
}

/* Rule 5.  A place that is new is noted. */
static bool
has_been_here(struct search *search)
{
    const struct level *level = &search->levels[search->depth];
    const struct place *places = (const void *)search->places.bytes;
    const struct cell *cells = (const void *)search->cells.bytes;
    uint32_t *bucket =
        &search->buckets[(level->hash[0] ^ mix((uint64_t)level->value)) & search->bucket_mask];
    struct place place = {{level->hash[0], level->hash[1]}, level->value, level->spent, *bucket};

    for (uint32_t i = *bucket; i != NONE; i = places[i].next) {
        uint32_t cell = places[i].spent;

        search->steps++;
        if (places[i].hash[0] != place.hash[0] || places[i].hash[1] != place.hash[1] ||
            places[i].value != place.value)
            continue;
        for (; cell != NONE && cell != place.spent && search->items[cells[cell].item].spent;
             cell = cells[cell].next)
            search->steps++;
        if (cell == NONE || cell == place.spent)
            return true;
    }
    *bucket = (uint32_t)(search->places.size / sizeof(place));
    ftk_buffer_add(&search->places, &place, sizeof(place));
    search->steps += sizeof(place); /* so that the bound is one of memory too */
    return false;
}

static enum linearizable_verdict
run(struct search *search, uint32_t depth_max)
{
    for (uint32_t i = 0; i < search->count; i++) {
        search->items[i].previous = i == 0 ? search->sure : i - 1;
        search->items[i].next = i == search->sure ? 0 : i + 1;
        search->items[i].spent = false;
    }
    memset(search->buckets, 0xff, ((size_t)search->bucket_mask + 1) * sizeof(uint32_t));
    ftk_buffer_clear(&search->cells);
    ftk_buffer_clear(&search->places);
    search->steps = 0;
    search->depth = search->placed = 0;
    search->best_depth = search->best_placed = search->best_shared = 0;
    search->best[0] = search->levels[0] =
        (struct level){.item = NONE, .tried = NONE, .spent = NONE, .value = LINEARIZABLE_ABSENT};
    while (search->placed < search->sure) {
        uint32_t index = NONE;

        if (search->steps > search->steps_max || search->cells.failed || search->places.failed ||
            search->depth == depth_max)
            return LINEARIZABLE_UNDECIDED;
        index = choose(search);
        if (index == NONE && search->depth == 0)
            return LINEARIZABLE_NO;
        if (index != NONE) {
            search->levels[search->depth].tried = index;
            take(search, index);
        }
        if (index == NONE || (index < search->sure && has_been_here(search)))
            take_back(search);
    }
    return LINEARIZABLE_YES;
}

/* ---- the report ---- */

static void
print_value(struct ftk_buffer *report, const char *before, int64_t value)
{
    if (value == LINEARIZABLE_ABSENT)
        ftk_buffer_printf(report, "%sabsent", before);
    else
        ftk_buffer_printf(report, "%s%" PRId64, before, value);
}

static void
print_op(struct ftk_buffer *report, const struct linearizable_op *op)
{
    static const char *const names[] = {"read", "write", "delete", "increment", "swap"};

    ftk_buffer_printf(report, "    client %" PRIu32 ", %" PRIu64 " to ", op->client, op->begin);
    if (op->end == LINEARIZABLE_UNKNOWN)
        ftk_buffer_printf(report, "unknown: %s", names[op->kind]);
    else
        ftk_buffer_printf(report, "%" PRIu64 ": %s", op->end, names[op->kind]);
    if (op->kind == LINEARIZABLE_SWAP)
        print_value(report, " ", op->expected);
    if (op->kind != LINEARIZABLE_READ && op->kind != LINEARIZABLE_DELETE)
        print_value(report, op->kind == LINEARIZABLE_SWAP ? " for " : " ", op->value);
    if (op->kind != LINEARIZABLE_WRITE && op->end != LINEARIZABLE_UNKNOWN)
        print_value(report, " -> ", op->result);
    ftk_buffer_printf(report, "\n");
}

static void
print_report(struct search *search, enum linearizable_verdict verdict, struct ftk_buffer *report)
{
    uint32_t first = search->best_depth > REPORT_LINES ? search->best_depth - REPORT_LINES : 0;
    uint64_t end = UINT64_MAX;
    uint32_t lines = 0;

    if (verdict == LINEARIZABLE_NO)
        ftk_buffer_printf(report, "The history is not linearizable.\n");
    else
        ftk_buffer_printf(report, "The bound of %" PRIu64 " steps is exceeded.\n",
                          search->steps_max);
    ftk_buffer_printf(report, "  The longest row has %u of %u answered operations, and ends with\n",
                      search->best_placed, search->sure);
    for (uint32_t i = 0; i < search->count; i++)
        search->items[i].spent = false;
    for (uint32_t d = 1; d <= search->best_depth; d++) {
        search->items[search->best[d].item].spent = true;
        if (d > first)
            print_op(report, &search->items[search->best[d].item].op);
    }
    print_value(report, "  The value is then ", search->best[search->best_depth].value);
    ftk_buffer_printf(report, ", and one of these would have to follow:\n");
    for (uint32_t i = 0; i < search->sure && search->items[i].op.begin <= end; i++) {
        if (search->items[i].spent)
            continue;
        end = search->items[i].op.end < end ? search->items[i].op.end : end;
        print_op(report, &search->items[i].op);
    }
    for (uint32_t i = search->count - 1; i > search->sure && lines < REPORT_LINES; i--) {
        if (search->items[i].spent || search->items[i].op.begin > end)
            continue;
        if (lines++ == 0)
            ftk_buffer_printf(report, "  The latest of unknown outcome, which do not help:\n");
        print_op(report, &search->items[i].op);
    }
}

/* ---- setting out ---- */

static int
by_beginning(const void *left, const void *right)
{
    const struct linearizable_op *a = &((const struct item *)left)->op;
    const struct linearizable_op *b = &((const struct item *)right)->op;

    if (a->begin != b->begin)
        return a->begin < b->begin ? -1 : 1;
    return (a->end > b->end) - (a->end < b->end);
}

static void
arrange(struct search *search, const struct linearizable_op *ops, size_t count)
{
    struct item *items = search->items;

    for (size_t i = 0; i < count; i++) {
        FTK_ASSERT(ops[i].begin <= ops[i].end);
        if (ops[i].end != LINEARIZABLE_UNKNOWN)
            items[search->sure++].op = ops[i];
    }
    search->count = search->sure + 1;
    for (size_t i = 0; i < count; i++)
        if (ops[i].end == LINEARIZABLE_UNKNOWN && ops[i].kind != LINEARIZABLE_READ)
            items[search->count++].op = ops[i];
    qsort(items, search->sure, sizeof(*items), by_beginning);
    qsort(items + search->sure + 1, search->count - search->sure - 1, sizeof(*items), by_beginning);
    for (uint32_t i = search->sure + 1; i < search->count; i++) {
        const struct linearizable_op *op = &items[i].op;

        items[i].twin = NONE;
        for (uint32_t j = i - 1; j > search->sure && items[i].twin == NONE; j--)
            if (items[j].op.kind == op->kind &&
                (op->kind == LINEARIZABLE_DELETE || items[j].op.value == op->value) &&
                (op->kind != LINEARIZABLE_SWAP || items[j].op.expected == op->expected))
                items[i].twin = j;
    }
}

enum linearizable_verdict
linearizable_check(const struct linearizable_op *ops, size_t count, uint64_t steps_max,
                   struct ftk_buffer *report)
{
    struct search search = {.steps_max = steps_max > 0 ? steps_max : LINEARIZABLE_STEPS};
    enum linearizable_verdict verdict = LINEARIZABLE_UNDECIDED;
    uint32_t depth_max = (uint32_t)(2 * count + 1);
    ftk_status rc = FTK_OK;

    FTK_ASSERT(count < UINT32_MAX / 16);
    for (search.bucket_mask = 255; search.bucket_mask < 4 * count;)
        search.bucket_mask = 2 * search.bucket_mask + 1;
    FTK_TRY(FTK_NEW_ARRAY(&search.items, count + 1));
    FTK_TRY(FTK_NEW_ARRAY(&search.levels, depth_max + 1));
    FTK_TRY(FTK_NEW_ARRAY(&search.best, depth_max + 1));
    FTK_TRY(FTK_NEW_ARRAY(&search.buckets, search.bucket_mask + 1));
    arrange(&search, ops, count);
    verdict = run(&search, depth_max);
    if (verdict == LINEARIZABLE_UNDECIDED) {
        /* To prove a history wrong, every way to spend its open operations must be tried.  If it is
         * wrong even when they are never used up, that is found with far fewer steps. */
        search.lenient = true;
        if (run(&search, depth_max) == LINEARIZABLE_NO) {
            verdict = LINEARIZABLE_NO;
        } else if (report != NULL) {
            search.lenient = false;
            run(&search, depth_max);
        }
    }
    if (verdict != LINEARIZABLE_YES && report != NULL)
        print_report(&search, verdict, report);
out:
    if (rc != FTK_OK && report != NULL)
        ftk_buffer_printf(report, "There is no memory for the search.\n");
    ftk_buffer_release(&search.cells);
    ftk_buffer_release(&search.places);
    ftk_free(search.buckets);
    ftk_free(search.best);
    ftk_free(search.levels);
    ftk_free(search.items);
    return verdict;
}
