/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/command_ordered.c -- kiln's own commands on named, ordered collections.
 *
 * 1. A collection is a space of TABLE_ITEMS.  It exists from its first put until it is dropped.
 * 2. A command that changes items takes the shard's next revision and gives it to them as their
 *    version.  The entry's index would not do: two puts in one entry must have two versions.
 */
#include "replication/machine/machine_internal.h"

enum { ITEM_STORED_MAX = 8 + ITEM_KEY_MAX + 1 };

struct collection {
    struct cell *cell; /* NULL: the view has failed */
    uint64_t space;    /* 0: it does not exist */
    uint64_t items;
};

static struct collection
collection_find(struct run *run, struct ftk_span name)
{
    struct collection collection = {.cell = overlay__get(&run->overlay, TABLE_COLLECTIONS, name)};
    const struct ftk_span *value = collection.cell != NULL ? &collection.cell->value : NULL;

    if (value != NULL && value->size == 16) {
        collection.space = ftk_get_le64(value->bytes);
        collection.items = ftk_get_le64(value->bytes + 8);
    } else if (value != NULL && value->bytes != NULL) {
        view__damaged(&run->view, TABLE_COLLECTIONS);
    }
    return collection;
}

static void
collection_save(struct run *run, const struct collection *collection)
{
    uint8_t *value = overlay__alloc(&run->overlay, 16);

    if (value == NULL)
        return;
    ftk_put_le64(value, collection->space);
    ftk_put_le64(value + 8, collection->items);
    overlay__set(&run->overlay, collection->cell, (struct ftk_span){value, 16});
}

static struct ftk_span
item_stored(uint64_t space, struct ftk_span key, uint8_t stored_out[ITEM_STORED_MAX])
{
    FTK_ASSERT(key.size <= ITEM_KEY_MAX);
    ftk_put_be64(stored_out, space);
    if (key.size > 0)
        memcpy(stored_out + 8, key.bytes, key.size);
    return (struct ftk_span){stored_out, 8 + key.size};
}

static void
item_find(struct run *run, uint64_t space, struct ftk_span key, struct key *item_out)
{
    uint8_t stored[ITEM_STORED_MAX];

    *item_out = (struct key){0};
    if (space != 0)
        record__load(run, TABLE_ITEMS, item_stored(space, key, stored), item_out);
}

static bool
name_fits(struct ftk_span name)
{
    return name.size > 0 && name.size <= COLLECTION_NAME_MAX;
}

void
command__want_item(struct run *run, struct ftk_span name, struct ftk_span key)
{
    uint64_t space = name_fits(name) ? collection_find(run, name).space : 0;
    uint8_t stored[ITEM_STORED_MAX];

    if (space != 0 && key.size <= ITEM_KEY_MAX)
        run__want_stored(run, TABLE_ITEMS, item_stored(space, key, stored));
}

/* Each of these replies an error when it returns false. */

static bool
name_check(struct run *run, struct ftk_span name)
{
    if (!name_fits(name))
        resp_error(run->out, "ERR the name of a collection has 1 to %u bytes", COLLECTION_NAME_MAX);
    return name_fits(name);
}

static bool
key_check(struct run *run, struct ftk_span key)
{
    if (key.size > ITEM_KEY_MAX)
        resp_error(run->out, "ERR a key of a collection has at most %u bytes", ITEM_KEY_MAX);
    return key.size <= ITEM_KEY_MAX;
}

static bool
natural_read(struct run *run, size_t n, uint64_t *number_out)
{
    int64_t number;

    if (!run__integer(run, n, &number))
        return false;
    if (number < 0)
        resp_error(run->out, "ERR value is out of range, must be positive");
    *number_out = (uint64_t)number;
    return number >= 0;
}

/* ---- steps: the changes and conditions of which PUT, DEL and BATCH are made ---- */

enum step_kind { STEP_PUT, STEP_DEL, STEP_IN, STEP_ABSENT, STEP_PRESENT, STEP_VERSION, STEP_KINDS };

static const struct {
    const char *word;
    size_t arguments; /* in a batch */
} step_forms[STEP_KINDS] = {
    {"put", 2}, {"del", 1}, {"in", 1}, {"ifabsent", 1}, {"ifpresent", 1}, {"ifversion", 2},
};

struct step {
    enum step_kind kind;
    struct ftk_span name, key;
    const struct value *value;
    uint64_t version;
};

static enum step_kind
step_kind_of(struct ftk_span word)
{
    enum step_kind kind = 0;

    while (kind < STEP_KINDS && !text__is(word, step_forms[kind].word))
        kind++;
    return kind;
}

/* An absent item has version 0.  A step that is no condition holds. */
static bool
step_holds(struct run *run, const struct step *step)
{
    struct key item;

    if (step->kind < STEP_ABSENT)
        return true;
    overlay__trim(&run->overlay);
    item_find(run, collection_find(run, step->name).space, step->key, &item);
    if (step->kind == STEP_VERSION)
        return item.record.version == step->version;
    return item.found == (step->kind == STEP_PRESENT);
}

/* Returns whether it has changed an item, which then has the version head.revision + 1. */
static bool
step_do(struct run *run, const struct step *step)
{
    struct record record = {.version = run->head.revision + 1};
    struct collection collection;
    struct key item;

    if (step->kind > STEP_DEL)
        return false;
    overlay__trim(&run->overlay);
    collection = collection_find(run, step->name);
    if (collection.space == 0 && step->kind == STEP_PUT)
        collection.space = ++run->head.ids;
    item_find(run, collection.space, step->key, &item);
    if (step->kind == STEP_DEL && !item.found)
        return false;
    if (step->kind == STEP_DEL || !item.found) {
        collection.items += !item.found;
        machine__lower(&collection.items, item.found);
        collection_save(run, &collection);
    }
    value__drop(run, collection.space, &item.record.value);
    if (step->kind == STEP_PUT)
        record.value = value__adopt(run, collection.space, step->value);
    record__store(run, &item, step->kind == STEP_PUT ? &record : NULL);
    return true;
}

/* The variant is 1 for KILN.PUT and 0 for KILN.DEL: how many values the command has. */
void
command__item_change(struct run *run)
{
    bool puts = run->command->variant, changed;
    size_t at = 3 + puts;
    struct step step = {.kind = puts ? STEP_PUT : STEP_DEL,
                        .name = run->args[1].bytes,
                        .key = run->args[2].bytes,
                        .value = &run->args[at - 1]};
    struct step condition = step;

    if (!name_check(run, step.name) || !key_check(run, step.key))
        return;
    if (at < run->count) {
        condition.kind = step_kind_of(run->args[at].bytes);
        if (condition.kind < STEP_ABSENT || condition.kind == STEP_KINDS ||
            at + step_forms[condition.kind].arguments != run->count) {
            run__syntax_error(run);
            return;
        }
        if (condition.kind == STEP_VERSION && !natural_read(run, at + 1, &condition.version))
            return;
    }
    if (!step_holds(run, &condition)) {
        resp_null(run->out);
        return;
    }
    changed = step_do(run, &step);
    run->head.revision += changed;
    resp_integer(run->out, puts ? (int64_t)run->head.revision : changed);
}

/* The step at argument *at of a batch; step->name stays from the one before. */
static bool
step_read(struct run *run, size_t *at, struct step *step)
{
    size_t n = *at;

    if (run__is_spent(run))
        return false;
    step->kind = step_kind_of(run->args[n].bytes);
    if (step->kind == STEP_KINDS || n + step_forms[step->kind].arguments >= run->count) {
        run__syntax_error(run);
        return false;
    }
    *at += 1 + step_forms[step->kind].arguments;
    step->key = run->args[n + 1].bytes;
    step->value = &run->args[*at - 1];
    if (step->kind != STEP_IN)
        return key_check(run, step->key) &&
               (step->kind != STEP_VERSION || natural_read(run, n + 2, &step->version));
    step->name = step->key;
    run->work += WORK_STORE;
    if (request_slot(step->name) == request_slot(run->args[1].bytes))
        return name_check(run, step->name);
    resp_error(run->out, "CROSSSLOT Keys in request don't hash to the same slot");
    return false;
}

/* Fetches the items of the conditions, or of the changes, of a batch that is sound. */
static void
batch_fetch(struct run *run, bool conditions)
{
    struct step step = {.name = run->args[1].bytes};

    for (size_t at = 2; at < run->count && step_read(run, &at, &step);)
        if (step.kind != STEP_IN && (step.kind >= STEP_ABSENT) == conditions &&
            !overlay__is_full(&run->overlay))
            command__want_item(run, step.name, step.key);
    run__fetch(run);
}

/* All conditions are looked at, so that none is fetched without being counted. */
void
command__batch(struct run *run)
{
    const struct step first = {.name = run->args[1].bytes};
    bool sound = name_check(run, first.name), holds = true, changed = false;
    struct step step = first;

    for (size_t at = 2; sound && at < run->count;)
        sound = step_read(run, &at, &step);
    if (!sound)
        return;
    batch_fetch(run, true);
    step = first;
    for (size_t at = 2; at < run->count && step_read(run, &at, &step);)
        holds &= step_holds(run, &step);
    if (!holds) {
        resp_null(run->out);
        return;
    }
    batch_fetch(run, false);
    step = first;
    for (size_t at = 2; at < run->count && step_read(run, &at, &step);)
        changed |= step_do(run, &step);
    run->head.revision += changed;
    resp_integer(run->out, changed ? (int64_t)run->head.revision : 0);
}

void
command__drop(struct run *run)
{
    struct collection collection;

    if (!name_check(run, run->args[1].bytes))
        return;
    collection = collection_find(run, run->args[1].bytes);
    if (collection.space != 0) {
        overlay__set(&run->overlay, collection.cell, (struct ftk_span){0});
        overlay__flush(&run->overlay); /* the sweep of the trash looks at the store */
        run->work += WORK_STORE;
        trash__add(run, TRASH_SPACE, collection.space);
    }
    resp_integer(run->out, collection.space != 0);
}

/* ---- reading ---- */

void
command__item_get(struct run *run)
{
    bool versioned = run->count == 4 && text__is(run->args[3].bytes, "withversion");
    struct key item;

    if (!name_check(run, run->args[1].bytes) || !key_check(run, run->args[2].bytes))
        return;
    if (run->count > 3 && !versioned) {
        run__syntax_error(run);
        return;
    }
    item_find(run, collection_find(run, run->args[1].bytes).space, run->args[2].bytes, &item);
    if (versioned)
        resp_array(run->out, 2);
    reply__key_value(run, &item);
    if (versioned)
        resp_integer(run->out, (int64_t)item.record.version);
}

struct listing {
    struct run *run;
    bool counts, keys_only, versioned;
    uint64_t count, count_max;
    struct store_range range;
    uint8_t low[ITEM_STORED_MAX], high[ITEM_STORED_MAX];
};

/* The first stored key that is not below the bound (`is_high`: that is above it). */
static bool
bound_read(struct run *run, bool is_high, uint64_t space, uint8_t *room, struct ftk_span *bound_out)
{
    struct ftk_span word = run->args[2 + is_high].bytes;
    uint8_t mark = word.size > 0 ? word.bytes[0] : 0;

    if (word.size == 1 && (mark == '-' || mark == '+')) {
        *bound_out = item_stored(space + (mark == '+'), SPAN_EMPTY, room);
        return true;
    }
    if (mark != '[' && mark != '(') {
        resp_error(run->out, "ERR min or max not valid string range item");
        return false;
    }
    word = (struct ftk_span){word.bytes + 1, word.size - 1};
    if (!key_check(run, word))
        return false;
    *bound_out = item_stored(space, word, room);
    if ((mark == '[') == is_high)
        room[bound_out->size++] = 0;
    return true;
}

static bool
listing_options_read(struct run *run, struct listing *listing)
{
    for (size_t n = 4; n < run->count; n++) {
        struct ftk_span word = run->args[n].bytes;

        if (text__is(word, "rev")) {
            listing->range.descending = true;
        } else if (text__is(word, "keysonly")) {
            listing->keys_only = true;
        } else if (text__is(word, "withversions")) {
            listing->versioned = true;
        } else if (!text__is(word, "limit") || ++n == run->count) {
            run__syntax_error(run);
            return false;
        } else if (!natural_read(run, n, &listing->count_max)) {
            return false;
        }
    }
    return true;
}

static bool
listing_each(void *context, struct ftk_span stored, struct ftk_span value)
{
    struct listing *listing = context;
    struct run *run = listing->run;
    struct record record = {0};

    if (!listing->range.keys_only && !record__decode(value, &record)) {
        view__damaged(&run->view, TABLE_ITEMS);
        return false;
    }
    if (!listing->counts) {
        resp_array(run->out, 1 + !listing->keys_only + listing->versioned);
        resp_bulk(run->out, stored.bytes + 8, stored.size - 8);
    }
    if (!listing->keys_only)
        reply__value(run, TABLE_ITEMS, stored, &record.value, 0, record.value.bytes.size);
    if (listing->versioned)
        resp_integer(run->out, (int64_t)record.version);
    listing->count++;
    return run__visit(run, stored.size + value.size) && listing->count < listing->count_max;
}

/* The variant is 1 for KILN.COUNT and 0 for KILN.RANGE. */
void
command__range(struct run *run)
{
    bool counts = run->command->variant;
    struct listing listing = {
        .run = run, .counts = counts, .keys_only = counts, .count_max = UINT64_MAX};
    struct store_range *range = &listing.range;
    struct reply_mark mark = reply__mark(run);
    struct collection collection;

    if (!name_check(run, run->args[1].bytes))
        return;
    collection = collection_find(run, run->args[1].bytes);
    if (counts && run->count != 4) {
        if (run->count == 2)
            resp_integer(run->out, (int64_t)collection.items);
        else
            run__syntax_error(run);
        return;
    }
    if (!bound_read(run, false, collection.space, listing.low, &range->low) ||
        !bound_read(run, true, collection.space, listing.high, &range->high) ||
        !listing_options_read(run, &listing))
        return;
    range->keys_only = listing.keys_only && !listing.versioned;
    range->long_scan = counts;
    run->work += WORK_STORE;
    overlay__flush(&run->overlay);
    if (collection.space != 0 && listing.count_max > 0 &&
        ftk_bytes_compare(listing.low, range->low.size, listing.high, range->high.size) < 0)
        table__scan(&run->view, TABLE_ITEMS, range, listing_each, &listing);
    if (counts)
        resp_integer(run->out, (int64_t)listing.count);
    else
        reply__array_at(run, mark, listing.count);
}

static bool
name_each(void *context, struct ftk_span name, struct ftk_span value)
{
    struct listing *listing = context;

    (void)value;
    listing->count++;
    resp_bulk(listing->run->out, name.bytes, name.size);
    return run__visit(listing->run, name.size);
}

void
command__collections(struct run *run)
{
    struct listing listing = {.run = run, .range.keys_only = true};
    struct reply_mark mark = reply__mark(run);

    run->work += WORK_STORE;
    overlay__flush(&run->overlay);
    table__scan(&run->view, TABLE_COLLECTIONS, &listing.range, name_each, &listing);
    reply__array_at(run, mark, listing.count);
}
