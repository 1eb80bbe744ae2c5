/* SPDX-License-Identifier: Apache-2.0 */
/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/recovery/early_get.c -- what an early transaction is told without a snapshot:
 * engine/recovery/early.h.
 *
 * Values are copies that stay to the transaction's end, which is more than kiln_get promises.  So
 * it pins nothing, and nothing that it has lent is lost when it catches up.
 */
#include "engine/compress/compress.h"
#include "engine/db/txn.h"
#include "engine/recovery/early.h"
#include "engine/recovery/log_index.h"
#include "ftk/mem.h"

enum {
    COPIES_BYTES_MAX = 4 << 20, /* of one transaction */
    VALUE_CACHE_PART = 16,      /* well below what kiln_get refuses */
};

struct early_value {
    struct early_value *older;
    size_t total_bytes; /* with all older ones */
    size_t size;
    uint64_t holds;
    uint8_t bytes[];
};

/* All of it, as the transaction's newest copy. */
static ftk_status
whole_choose(void *context, uint64_t size, struct value_part *part_out)
{
    struct txn_early *early = &((kiln_txn *)context)->early;
    size_t total = sizeof(struct early_value) + (early->values ? early->values->total_bytes : 0);
    struct early_value *value;
    ftk_status rc;

    if (size > cache_limit() / VALUE_CACHE_PART || total + size > COPIES_BYTES_MAX)
        return FTK_ANSWER(FTK_TOOBIG, "the value is too large to read until log replay ends");
    FTK_TRY(ftk_alloc(sizeof(*value) + size, (void **)&value));
    *value =
        (struct early_value){.older = early->values, .total_bytes = total + size, .size = size};
    early->values = value;
    *part_out = (struct value_part){0, size, value->bytes};
out:
    return rc;
}

/* What a struct tree_look asks for. */
static ftk_status
look_choose(void *context, uint64_t size, struct value_part *part_out)
{
    struct tree_look *look = context;
    uint64_t offset = look->offset < size ? look->offset : size;

    look->size = size;
    look->copied = size - offset < look->buffer_size ? size - offset : look->buffer_size;
    *part_out = (struct value_part){offset, look->copied, look->buffer};
    return FTK_OK;
}

/* errors: FTK_NOTFOUND for the collection, not for the key. */
static ftk_status
checkpoint_get(kiln_db *db, const struct log_lookup *lookup, enum log_verdict *verdict_out)
{
    struct tree_look look = {0};
    struct value_part part;
    kiln_txn *twin = NULL;
    struct tree *tree;
    ftk_status rc;

    FTK_TRY(txn_begin_twin(db->early.anchor, &twin));
    FTK_TRY(txn_tree(twin, lookup->coll, &tree));
    rc = tree_look(twin, tree, lookup->key, &look);
    *verdict_out = rc == FTK_OK ? LOG_PRESENT : LOG_ABSENT;
    if (rc == FTK_OK) {
        FTK_TRY(lookup->choose(lookup->context, look.size, &part));
        look = (struct tree_look){
            .offset = part.offset, .buffer = part.memory, .buffer_size = part.bytes};
        if (part.bytes > 0)
            FTK_TRY(tree_value_read(twin, tree, lookup->key, &look));
        FTK_ASSERT(look.copied == part.bytes);
    } else if (rc == FTK_NOTFOUND) {
        rc = FTK_OK;
    }
out:
    if (twin != NULL)
        txn_abort(twin);
    return rc;
}

/* The checkpoint has the collection compressed, or that cannot be found out. */
static bool
may_be_compressed(kiln_db *db, kiln_coll coll)
{
    kiln_txn *twin;
    struct tree *tree;
    bool compressed;
    ftk_status rc;

    if (!atomic_load(&db->compression.used))
        return false;
    if (txn_begin_twin(db->early.anchor, &twin) != FTK_OK)
        return true;
    rc = txn_tree(twin, coll, &tree);
    compressed = rc == FTK_OK ? tree_is_compressed(tree) : rc != FTK_NOTFOUND;
    txn_abort(twin);
    return compressed;
}

static bool
look_up(kiln_txn *txn, const struct log_lookup *lookup, bool *found_out)
{
    enum log_verdict verdict = LOG_ABSENT;
    uint64_t since_ns = ftk_clock_ns();
    kiln_slice key = lookup->key;
    kiln_db *db = txn->db;
    bool known;

    FTK_ASSERT(txn_is_early(txn));
    *found_out = false;
    if (lookup->coll == 0 || key.data == NULL || key.size == 0 || key.size > KILN_KEY_MAX ||
        !early_lookup_begin(db))
        return false;
    known = !log_index_dropped(db->early.index, lookup->coll) &&
            !may_be_compressed(db, lookup->coll) &&
            log_index_get(db->early.index, db->log, lookup, &verdict) == FTK_OK;
    ftk_stall_end(&db->stalls, FTK_STALL_REPLAY, since_ns);
    if (known && verdict == LOG_UNCHANGED)
        known = checkpoint_get(db, lookup, &verdict) == FTK_OK;
    early_lookup_end(db);
    *found_out = known && verdict == LOG_PRESENT;
    return known;
}

bool
early_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out)
{
    bool found, known = look_up(txn, &(struct log_lookup){coll, key, whole_choose, txn}, &found);

    *value_out = found ? (kiln_slice){txn->early.values->bytes, txn->early.values->size}
                       : (kiln_slice){NULL, 0};
    return known;
}

bool
early_look(kiln_txn *txn, kiln_coll coll, kiln_slice key, struct tree_look *look, bool *found_out)
{
    struct tree_look answer = *look;
    bool known = look_up(txn, &(struct log_lookup){coll, key, look_choose, &answer}, found_out);

    if (*found_out)
        *look = answer;
    return known;
}

bool
early__coll(kiln_txn *txn, kiln_slice name, kiln_coll *coll_out)
{
    kiln_db *db = txn->db;
    kiln_txn *twin;
    ftk_status rc;

    FTK_ASSERT(txn_is_early(txn));
    if (!early_lookup_begin(db))
        return false;
    FTK_TRY(log_index_named(db->early.index, db->log, name, coll_out));
    if (*coll_out == 0) {
        FTK_TRY(txn_begin_twin(db->early.anchor, &twin));
        rc = coll_open_internal(twin, name.data, name.size, 0, coll_out);
        txn_abort(twin);
    }
    if (*coll_out != 0 && log_index_dropped(db->early.index, *coll_out))
        *coll_out = 0;
out:
    early_lookup_end(db);
    return rc == FTK_OK || rc == FTK_NOTFOUND;
}

uint64_t *
early_holds(kiln_txn *txn, kiln_slice value)
{
    for (struct early_value *copy = txn->early.values; copy != NULL; copy = copy->older) {
        uintptr_t offset = (uintptr_t)value.data - (uintptr_t)copy->bytes;
        if (offset < copy->size && value.size <= copy->size - offset)
            return &copy->holds;
    }
    return NULL;
}

void
early__values_free(kiln_txn *txn)
{
    while (txn->early.values != NULL) {
        struct early_value *copy = txn->early.values;
        txn->early.values = copy->older;
        ftk_free(copy);
    }
}
