/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/log_index.c -- see engine/recovery/log_index.h.
 *
 * A hash table with chains.  Entries are numbered from 1 in the order of the log, and each chain
 * runs from the newest to the oldest.  So the first match is the last change, and what is rolled
 * back, or never committed, is taken off the end.
 */
#include "engine/recovery/log_index.h"

#include "engine/db/recovery_time.h"
#include "engine/txn/txn_state.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    CHAINS = 1 << 17,      /* their heads stay in the processor's cache */
    PLAIN_BYTES = 2 << 20, /* a short log takes no huge page */
    SKIP_BYTES_MAX = 4 << 20,
    LSN_UNIT = 8,    /* records begin at multiples of it */
    RANGES_MAX = 16, /* that one lookup reads from the log */
};

enum kind {
    KEY,       /* a put, a splice or a delete */
    NAME,      /* a collection is made; hashed as a key of collection 0 */
    EMPTIED,   /* a collection is made or cleared; hashed as its empty key */
    DROPPED,   /* likewise */
    SAVEPOINT, /* hashed by its own number */
    RANGE,     /* a range is deleted; hashed by range_hash */
};

struct entry {
    uint32_t hash;
    uint32_t older; /* in its chain; 0: none */
    union {
        uint32_t record; /* KEY, NAME, RANGE: LSN_UNITs behind the start */
        kiln_coll coll;  /* EMPTIED, DROPPED */
        uint32_t outer;  /* SAVEPOINT: the one around it; 0: none */
    };
    uint32_t offset : 24; /* KEY, NAME, RANGE: of the operation in its record's body */
    uint32_t kind : 8;
};
static_assert(sizeof(struct entry) == LOG_INDEX_ENTRY_BYTES && RFL_BODY_MAX < 1 << 24,
              "as log_index.h says");

struct log_index {
    size_t bytes; /* of the region that this struct is */
    uint64_t lsn_start;
    uint64_t txn_id; /* whose fragments are coming; 0: none */
    uint64_t txns, ops;
    uint32_t count, count_max;
    uint32_t committed; /* entries up to this one are */
    uint32_t savepoint; /* the innermost that is open; 0: none */
    bool compresses;    /* the log turns compression on or off, committed or not */
    bool renames;       /* the log has one, committed or not: names are not told */
    uint32_t heads[CHAINS];
    struct entry entries[];
};

ftk_status
log_index_open(uint64_t lsn_start, struct log_index **index_out)
{
    uint32_t count_max = (uint32_t)log_index_ops_max();
    size_t bytes = sizeof(struct log_index) + (count_max + 1) * sizeof(struct entry);
    struct log_index *index = NULL;
    ftk_status rc;

    FTK_TRY(ftk_region_reserve(bytes, (void **)&index));
    ftk_region_huge((uint8_t *)index + PLAIN_BYTES, bytes - PLAIN_BYTES);
    index->bytes = bytes;
    index->lsn_start = lsn_start;
    index->count_max = count_max;
out:
    *index_out = index;
    return rc;
}

void
log_index_close(struct log_index *index)
{
    if (index != NULL)
        ftk_region_release(index, index->bytes);
}

/* ---- making it ------------------------------------------------------------------------------- */

static uint32_t
hash_of(kiln_coll coll, const void *key, size_t key_size)
{
    return (uint32_t)ftk_checksum(key, key_size, coll);
}

static uint32_t
range_hash(kiln_coll coll)
{
    return ~hash_of(coll, "", 0);
}

static inline void
push(struct log_index *index, struct entry entry)
{
    uint32_t *head = &index->heads[entry.hash % CHAINS];

    FTK_ASSERT(index->count < index->count_max);
    entry.older = *head;
    index->entries[ *head = ++index->count] = entry;
}

static void
pop_to(struct log_index *index, uint32_t count)
{
    FTK_ASSERT(count >= index->committed);
    for (; index->count > count; index->count--) {
        const struct entry *entry = &index->entries[index->count];
        FTK_ASSERT(index->heads[entry->hash % CHAINS] == index->count);
        index->heads[entry->hash % CHAINS] = entry->older;
    }
}

/* The entry behind which nothing is left of what the collection had before; 0: none. */
static uint32_t
coll_find(const struct log_index *index, kiln_coll coll)
{
    uint32_t i = index->heads[hash_of(coll, "", 0) % CHAINS];

    for (; i != 0; i = index->entries[i].older) {
        const struct entry *entry = &index->entries[i];
        if ((entry->kind == EMPTIED || entry->kind == DROPPED) && entry->coll == coll)
            break;
    }
    return i;
}

static void
coll_push(struct log_index *index, kiln_coll coll, enum kind kind)
{
    push(index, (struct entry){.hash = hash_of(coll, "", 0), .coll = coll, .kind = kind & 0xff});
}

/* entry: where the operation is.  False: it cannot be. */
static bool
op_add(struct log_index *index, const struct log_operation *op, struct entry entry)
{
    uint32_t savepoint = index->savepoint;

    switch (op->op) {
    case OP_PUT:
    case OP_DELETE:
    case OP_DELETE_BLIND:
    case OP_LARGE:
    case OP_SPLICE:
        entry.hash = hash_of(op->coll, op->key, op->key_size);
        push(index, entry);
        break;
    case OP_DELETE_RANGE:
        entry.hash = range_hash(op->coll);
        entry.kind = RANGE;
        push(index, entry);
        break;
    case OP_COLL_CREATE:
        if (coll_find(index, op->coll) != 0) /* a number is given once */
            return false;
        entry.hash = hash_of(0, op->key, op->key_size);
        entry.kind = NAME;
        index->compresses |= (op->flags & CATALOG_COMPRESSED) != 0;
        push(index, entry);
        coll_push(index, op->coll, EMPTIED);
        break;
    case OP_COLL_COMPRESS: index->compresses = true; break;
    case OP_COLL_RENAME: index->renames = true; break;
    case OP_COLL_CLEAR: coll_push(index, op->coll, EMPTIED); break;
    case OP_COLL_DROP: coll_push(index, op->coll, DROPPED); break;
    case OP_SAVEPOINT:
        push(index, (struct entry){.hash = index->count, .outer = savepoint, .kind = SAVEPOINT});
        index->savepoint = index->count;
        break;
    case OP_RELEASE:
    case OP_ROLLBACK:
        if (savepoint == 0)
            return false;
        index->savepoint = index->entries[savepoint].outer;
        if (op->op == OP_ROLLBACK)
            pop_to(index, savepoint - 1);
        break;
    case OP_COLL_FEED:
    case OP_TIME:
    case OP_NUMBER:
    case OP_CHUNK: break;
    }
    return true;
}

bool
log_index_add(struct log_index *index, const struct rfl_record *record)
{
    const uint8_t *end = record->body + record->body_size;
    uint64_t id = 0, place = (record->lsn - index->lsn_start) / LSN_UNIT;
    const uint8_t *at = ftk_varint_get(record->body, end, &id);

    if (record->stream != 0)
        return true;
    if (at == NULL || id == 0 || place > UINT32_MAX ||
        (record->kind != LOG_FRAGMENT && record->kind != LOG_COMMIT))
        return false;
    if (id != index->txn_id) {
        pop_to(index, index->committed);
        index->savepoint = 0;
        index->txn_id = id;
    }
    for (; at < end; index->ops++) {
        struct entry entry = {.record = (uint32_t)place,
                              .offset = (uint32_t)(at - record->body) & 0xffffff,
                              .kind = KEY};
        struct log_operation op;
        at = log_op_decode(at, end, &op);
        if (at == NULL || index->count + 2 > index->count_max || !op_add(index, &op, entry))
            return false;
    }
    if (record->kind == LOG_COMMIT) {
        index->committed = index->count;
        index->txn_id = 0;
        index->txns++;
    }
    return true;
}

void
log_index_end(struct log_index *index, uint64_t *txns_out, uint64_t *ops_out)
{
    pop_to(index, index->committed);
    *txns_out = index->txns;
    *ops_out = index->ops;
}

/* ---- looking --------------------------------------------------------------------------------- */

/* Operations of the log, from that of an entry on. */
struct reading {
    struct rfl_log *log;
    struct rfl_reader *reader;
    const uint8_t *at, *end; /* the rest of the record */
    struct log_operation op;
    uint32_t entry; /* where the reading began */
};

static ftk_status
unexpected(void)
{
    return FTK_FAIL(FTK_CORRUPT, "the log lacks the expected operation");
}

/* offset: of the first operation that is wanted; 0: the record's first. */
static ftk_status
record_next(struct reading *reading, uint32_t offset)
{
    struct rfl_record record;
    uint64_t id;
    ftk_status rc = rfl_reader_next(reading->reader, &record);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? unexpected() : rc;
    if (record.stream != 0 || offset >= record.body_size)
        return unexpected();
    reading->end = record.body + record.body_size;
    reading->at =
        offset != 0 ? record.body + offset : ftk_varint_get(record.body, reading->end, &id);
    return reading->at != NULL ? FTK_OK : unexpected();
}

static ftk_status
op_next(struct reading *reading)
{
    ftk_status rc;

    while (reading->at == reading->end)
        FTK_TRY(record_next(reading, 0));
    reading->at = log_op_decode(reading->at, reading->end, &reading->op);
    rc = reading->at != NULL ? FTK_OK : unexpected();
out:
    return rc;
}

/* The operation of an entry becomes reading->op. */
static ftk_status
op_read(const struct log_index *index, struct reading *reading, const struct entry *entry)
{
    ftk_status rc;

    rfl_reader_close(reading->reader);
    FTK_TRY(rfl_reader_open(reading->log, index->lsn_start + (uint64_t)entry->record * LSN_UNIT,
                            &reading->reader));
    FTK_TRY(record_next(reading, entry->offset));
    FTK_TRY(op_next(reading));
    reading->entry = (uint32_t)(entry - index->entries);
out:
    return rc;
}

/* The last operation with this key, or with this name if coll is 0, behind entry `after`: it is
 * reading->op.  FTK_NOTFOUND: there is none. */
static ftk_status
op_find(const struct log_index *index, struct reading *reading, kiln_coll coll, kiln_slice key,
        uint32_t after)
{
    const struct log_operation *op = &reading->op;
    uint32_t hash = hash_of(coll, key.data, key.size);
    ftk_status rc;

    for (uint32_t i = index->heads[hash % CHAINS]; i > after; i = index->entries[i].older) {
        const struct entry *entry = &index->entries[i];
        if (entry->hash != hash || entry->kind != (coll == 0 ? NAME : KEY))
            continue;
        FTK_TRY(op_read(index, reading, entry));
        if ((coll == 0 || op->coll == coll) && op->key_size == key.size &&
            memcmp(op->key, key.data, key.size) == 0)
            goto out;
    }
    rc = FTK_ANSWER(FTK_NOTFOUND, "the key is not in the log");
out:
    return rc;
}

/* *gone_out: a range with this key was deleted behind entry `after`.  FTK_TOOBIG: too many were. */
static ftk_status
ranges_search(const struct log_index *index, struct rfl_log *log, const struct log_lookup *lookup,
              uint32_t after, bool *gone_out)
{
    struct reading reading = {.log = log};
    const struct log_operation *op = &reading.op;
    uint32_t hash = range_hash(lookup->coll), read = 0;
    kiln_slice key = lookup->key;
    ftk_status rc = FTK_OK;

    *gone_out = false;
    for (uint32_t i = index->heads[hash % CHAINS]; i > after && !*gone_out;
         i = index->entries[i].older) {
        if (index->entries[i].hash != hash || index->entries[i].kind != RANGE)
            continue;
        if (++read > RANGES_MAX)
            FTK_TRY(FTK_ANSWER(FTK_TOOBIG, "the log deletes too many ranges"));
        FTK_TRY(op_read(index, &reading, &index->entries[i]));
        *gone_out = op->coll == lookup->coll &&
                    ftk_bytes_compare(key.data, key.size, op->key, op->key_size) >= 0 &&
                    (op->value_size == 0 ||
                     ftk_bytes_compare(key.data, key.size, op->value, op->value_size) < 0);
    }
out:
    rfl_reader_close(reading.reader);
    return rc;
}

/* Of the put that has been read; that of a large one follows in chunks. */
static ftk_status
value_copy(struct reading *reading, struct value_part part)
{
    const struct log_operation *op = &reading->op;
    const bool large = op->op == OP_LARGE;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(part.offset <= op->value_size && part.bytes <= op->value_size - part.offset);
    if (part.bytes > 0 && part.offset > SKIP_BYTES_MAX)
        return FTK_ANSWER(FTK_TOOBIG, "the offset is too far into a logged value");
    while (part.bytes > 0) {
        uint64_t skipped, bytes;
        if (large)
            FTK_TRY(op_next(reading));
        if (op->op != (large ? OP_CHUNK : OP_PUT))
            FTK_TRY(unexpected());
        skipped = part.offset < op->value_size ? part.offset : op->value_size;
        bytes = op->value_size - skipped < part.bytes ? op->value_size - skipped : part.bytes;
        memcpy(part.memory, (const uint8_t *)op->value + skipped, bytes);
        part = (struct value_part){part.offset - skipped, part.bytes - bytes, part.memory + bytes};
    }
out:
    return rc;
}

ftk_status
log_index_get(const struct log_index *index, struct rfl_log *log, const struct log_lookup *lookup,
              enum log_verdict *verdict_out)
{
    struct reading reading = {.log = log};
    uint32_t emptied = coll_find(index, lookup->coll);
    struct value_part part;
    bool found, gone;
    ftk_status rc;

    FTK_ASSERT(index->count == index->committed && lookup->coll != 0);
    *verdict_out = LOG_ABSENT;
    if (index->compresses)
        return FTK_ANSWER(FTK_STATE, "the log turns compression on or off");
    rc = op_find(index, &reading, lookup->coll, lookup->key, emptied);
    found = rc == FTK_OK;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    FTK_TRY(ranges_search(index, log, lookup, found ? reading.entry : emptied, &gone));
    if (gone)
        goto out;
    if (!found) {
        *verdict_out = emptied != 0 ? LOG_ABSENT : LOG_UNCHANGED;
    } else if (reading.op.op == OP_SPLICE) {
        rc = FTK_ANSWER(FTK_STATE, "the log has only a partial update of the value");
    } else if (!log_op_deletes_key(reading.op.op)) {
        *verdict_out = LOG_PRESENT;
        FTK_TRY(lookup->choose(lookup->context, reading.op.value_size, &part));
        rc = value_copy(&reading, part);
    }
out:
    rfl_reader_close(reading.reader);
    return rc;
}

ftk_status
log_index_named(const struct log_index *index, struct rfl_log *log, kiln_slice name,
                kiln_coll *coll_out)
{
    struct reading reading = {.log = log};
    ftk_status rc = index->renames ? FTK_ANSWER(FTK_STATE, "the log renames a collection")
                                   : op_find(index, &reading, 0, name, 0);

    *coll_out = rc == FTK_OK ? reading.op.coll : 0;
    rfl_reader_close(reading.reader);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

bool
log_index_dropped(const struct log_index *index, kiln_coll coll)
{
    uint32_t i = coll_find(index, coll);

    return i != 0 && index->entries[i].kind == DROPPED;
}
