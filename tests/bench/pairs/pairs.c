/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/pairs/pairs.c -- two builds of the library in one process, in turns.
 *
 *     pairs DIR OLD.so NEW.so RECORDS
 *
 * Each gets a database with default options below DIR, which must be there and empty, and the same
 * work in slices of some milliseconds.  Noise of the machine meets both alike, so that a few per
 * cent show.  What one does in the background slows both: this is for work that fits the cache.
 */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/bytes.h"
#include "ftk/clock.h"
#include "ftk/random.h"
#include "ftk/status.h"
#include "kiln.h"

enum {
    BATCH = 1000,
    SLICE = 50,
    KEY_BYTES = 16,
    VALUE_BYTES = 100,
    FEW = 10,
    MANY = 50,
    SCAN = 100
};

#define CALLS(X)                                                                                   \
    X(open)                                                                                        \
    X(close)                                                                                       \
    X(txn_begin_with)                                                                              \
    X(txn_commit)                                                                                  \
    X(coll_open)                                                                                   \
    X(put_many)                                                                                    \
    X(get) X(get_many) X(cursor_open) X(cursor_seek) X(cursor_next) X(cursor_item) X(cursor_close) \
        X(field_define) X(container_define) X(index_define) X(container_count) X(record_new)       \
            X(record_clear) X(record_int) X(record_add)
#define CALL_FIELD(name) __typeof__(kiln_##name) *name;
#define CALL_FIND(name) symbol_find(library, "kiln_" #name, &side->name);

struct side {
    CALLS(CALL_FIELD)
    kiln_db *db;
    kiln_coll coll;
    kiln_container container;
    kiln_field field;
    kiln_record *record;
    uint64_t drawn; /* keys */
};

static uint8_t key_bytes[BATCH][KEY_BYTES], value_bytes[VALUE_BYTES];
static kiln_slice keys[BATCH], values[BATCH];
static volatile uint8_t sink;

static void
must(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "pairs: %s\n", ftk_status_text((ftk_status)status));
    exit(1);
}

static void
symbol_find(void *library, const char *name, void *function_out)
{
    void *symbol = library != NULL ? dlsym(library, name) : NULL;

    if (symbol == NULL) {
        fprintf(stderr, "pairs: %s\n", dlerror());
        exit(1);
    }
    memcpy(function_out, &symbol, sizeof(symbol));
}

static kiln_txn *
begin(struct side *side, uint32_t kind, kiln_durability durability)
{
    kiln_txn_options options;
    kiln_txn *txn;

    kiln_txn_options_init(&options);
    options.kind = kind;
    options.durability = durability;
    must(side->txn_begin_with(side->db, &options, &txn));
    return txn;
}

static void
side_open(struct side *side, const char *file, const char *dir, const char *name)
{
    void *library = dlopen(file, RTLD_NOW);
    kiln_options options = KILN_OPTIONS_INIT;
    char path[4096];
    kiln_txn *txn;

    CALLS(CALL_FIND)
    snprintf(path, sizeof(path), "%s/%s", dir, name);
    options.flags = KILN_CREATE | KILN_EXCLUSIVE;
    options.durability = KILN_OS;
    must(side->open(path, &options, &side->db));
    txn = begin(side, KILN_WRITE, KILN_OS);
    must(side->coll_open(txn, "pairs", KILN_COLL_CREATE, &side->coll));
    must(side->txn_commit(txn));
}

static int
touch(void *context, size_t index, kiln_slice value)
{
    (void)context;
    (void)index;
    sink = ((const uint8_t *)value.data)[VALUE_BYTES - 1];
    return 0;
}

/* ---- one transaction, with keys [from, to) --------------------------------------------------- */

static void
put(struct side *side, kiln_txn *txn, size_t from, size_t to)
{
    must(side->put_many(txn, side->coll, keys + from, values, to - from, 0, NULL));
}

static void
append(struct side *side, kiln_txn *txn, size_t from, size_t to)
{
    kiln_coll coll;

    for (size_t i = from; i < to; i++)
        ftk_put_be64(key_bytes[i], side->drawn + i);
    must(side->coll_open(txn, "ascending", KILN_COLL_CREATE, &coll));
    must(side->put_many(txn, coll, keys + from, values, to - from, 0, NULL));
}

static void
get(struct side *side, kiln_txn *txn, size_t from, size_t to)
{
    for (kiln_slice value; from < to; from++) {
        must(side->get(txn, side->coll, key_bytes[from], KEY_BYTES, &value));
        touch(NULL, 0, value);
    }
}

static void
get_many(struct side *side, kiln_txn *txn, size_t from, size_t to)
{
    must(side->get_many(txn, side->coll, keys + from, to - from, touch, NULL));
}

static void
scan(struct side *side, kiln_txn *txn, size_t from, size_t to)
{
    for (; from < to; from += FEW) {
        kiln_cursor *cursor;
        kiln_slice key, value;
        must(side->cursor_open(txn, side->coll, 0, &cursor));
        must(side->cursor_seek(cursor, key_bytes[from], KEY_BYTES));
        for (unsigned i = 0; i < SCAN && side->cursor_next(cursor) == KILN_OK; i++) {
            must(side->cursor_item(cursor, &key, &value));
            touch(NULL, 0, value);
        }
        side->cursor_close(cursor);
    }
}

/* From here on the database has more checkpoints: engine/db/recovery_time.h. */
static void
records_define(struct side *side, kiln_txn *txn)
{
    kiln_index_part part = {0};
    kiln_index_options indexed = {
        .size = sizeof(indexed), .name = "i", .parts = &part, .part_count = 1};
    kiln_index index;

    must(side->field_define(txn, "f", KILN_INT, &side->field));
    must(side->container_define(txn, "c", &side->container));
    part.field = side->field;
    indexed.container = side->container;
    must(side->index_define(txn, &indexed, &index));
    must(side->record_new(&side->record));
}

/* As gigatest does: in order, with an index, from where the database says that it has come. */
static void
add(struct side *side, kiln_txn *txn, size_t from, size_t to)
{
    uint64_t count;

    if (side->record == NULL)
        records_define(side, txn);
    must(side->container_count(txn, side->container, &count));
    for (; from < to; from++) {
        uint64_t id = 0;
        side->record_clear(side->record);
        must(side->record_int(side->record, side->field, (int64_t)count++));
        must(side->record_add(txn, side->container, side->record, &id));
    }
}

static const struct work {
    const char *name;
    uint32_t kind;
    size_t per_txn;
    void (*run)(struct side *side, kiln_txn *txn, size_t from, size_t to);
} works[] = {
    {"random load", KILN_WRITE, BATCH, put},
    {"get", KILN_READ, BATCH, get},
    {"get_many", KILN_READ, MANY, get_many},
    {"scans of 100", KILN_READ, BATCH, scan},
    {"updates, 10 at a time", KILN_WRITE, FEW, put},
    {"ascending load", KILN_WRITE, BATCH, append},
    {"records, 100 at a time", KILN_WRITE, 100, add},
    {"records, one by one", KILN_WRITE, 1, add},
};

/* The first `records` keys that a side draws are new, later ones are any of these. */
static uint64_t
slice_ns(struct side *side, const struct work *work, uint64_t records)
{
    uint64_t start_ns = ftk_clock_ns();

    for (unsigned batch = 0; batch < SLICE; batch++) {
        for (size_t i = 0; i < BATCH; i++) {
            uint64_t n = side->drawn++;
            ftk_put_be64(key_bytes[i],
                         ftk_random_at(1, n < records ? n : ftk_random_at(2, n) % records));
        }
        for (size_t at = 0; at < BATCH; at += work->per_txn) {
            kiln_txn *txn = begin(side, work->kind, KILN_OS);
            work->run(side, txn, at, at + work->per_txn);
            must(side->txn_commit(txn));
        }
    }
    return ftk_clock_ns() - start_ns;
}

static void
report(const char *name, const double ns[2])
{
    printf("%-22s old %6.2f s, new %6.2f s, rate new / old %.3f\n", name, ns[0] / 1e9, ns[1] / 1e9,
           ns[0] / ns[1]);
}

/* Each commit waits for a sync, so the two sides alternate after only a few. */
static void
durable_commits(struct side sides[2])
{
    enum { TURNS = 4000 };
    double ns[2] = {0};

    for (unsigned turn = 0; turn < TURNS; turn++) {
        unsigned which = (turn ^ turn >> 1) & 1;
        uint64_t start_ns = ftk_clock_ns();

        for (size_t at = 0; at < FEW; at++) {
            kiln_txn *txn = begin(&sides[which], KILN_WRITE, KILN_FULL);
            put(&sides[which], txn, at, at + 1);
            must(sides[which].txn_commit(txn));
        }
        ns[which] += (double)(ftk_clock_ns() - start_ns);
    }
    report("durable commits", ns);
}

int
main(int argc, char **argv)
{
    uint64_t slices = argc == 5 ? strtoull(argv[4], NULL, 10) / BATCH / SLICE : 0;
    struct side sides[2] = {0};

    if (slices == 0) {
        fprintf(stderr, "usage: pairs DIR OLD.so NEW.so RECORDS (at least %d)\n", BATCH * SLICE);
        return 2;
    }
    for (size_t i = 0; i < BATCH; i++) {
        keys[i] = (kiln_slice){key_bytes[i], KEY_BYTES};
        values[i] = (kiln_slice){value_bytes, VALUE_BYTES};
    }
    side_open(&sides[0], argv[2], argv[1], "old");
    side_open(&sides[1], argv[3], argv[1], "new");
    durable_commits(sides);
    for (size_t w = 0; w < sizeof(works) / sizeof(works[0]); w++) {
        double ns[2] = {0};
        for (uint64_t turn = 0; turn < 2 * slices; turn++) {
            unsigned side = (turn ^ turn >> 1) & 1; /* each is the first as often */
            ns[side] += (double)slice_ns(&sides[side], &works[w], slices * SLICE * BATCH);
        }
        report(works[w].name, ns);
    }
    must(sides[0].close(sides[0].db));
    must(sides[1].close(sides[1].db));
    return 0;
}
