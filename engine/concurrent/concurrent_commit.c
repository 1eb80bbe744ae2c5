/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/concurrent/concurrent_commit.c -- turns a concurrent transaction into an ordinary writer.
 *
 * 1. Without the lock, a large read set is checked against the newest published snapshot, which
 *    then replaces the transaction's.  So step 4 meets only the commits that follow.
 * 2. Without the lock, the leaves that the writes will change are read.
 * 3. An ordinary writer begins, which takes the writer lock.
 * 4. The read set is checked against that writer's snapshot.
 * 5. The write set is applied with the calls of kiln.h: first its ranges, then its keys.
 */
#include "engine/concurrent/concurrent_internal.h"
#include "engine/tree/cursor_handle.h"

enum {
    FEW_READS = 32,   /* keys; step 1 is not worth a second reader for so many */
    BATCH_KEYS = 128, /* applied or read ahead at a time */
};

/* Keys of one collection, ascending. */
struct batch {
    kiln_coll coll;
    size_t count;
    kiln_slice keys[BATCH_KEYS], values[BATCH_KEYS];
};

/* A deleted key at the start of a deleted gap is a part of that range. */
static bool
writes_key(const struct key_node *node)
{
    return node->marks.at == WRITE_PUT ||
           (node->marks.at == WRITE_DELETE && node->marks.gap == UNWRITTEN);
}

static bool
is_spooled(const struct key_node *node)
{
    return node->marks.at == WRITE_PUT && node->marks.value.bytes == NULL;
}

static bool
has_written(const struct concurrent *self)
{
    const struct key_node *node = self->writes.first[0];

    while (node != NULL && node->marks.at == UNWRITTEN)
        node = node->next[0];
    return node != NULL;
}

static bool
has_read_much(const struct concurrent *self)
{
    return self->has_read_ranges || self->reads.insertions > FEW_READS;
}

/* ---- before the lock ------------------------------------------------------------------------- */

static ftk_status
snapshot_advance(struct concurrent *self)
{
    kiln_txn *later = NULL;
    ftk_status rc;

    FTK_TRY(self->begin(self->db, KILN_READ_STALE, self->durability, 0, &later));
    FTK_TRY(txn_catch_up(later));
    FTK_TRY(reads_check(self, later));
    self->misses += self->reader->misses - self->misses_before;
    self->misses_before = later->misses;
    txn_abort(self->reader);
    self->reader = later;
    later = NULL;
out:
    if (later != NULL)
        txn_abort(later);
    return rc;
}

/* Writes to layers go to the front, which is cached.  Step 5 reports any error. */
static size_t
batch_fetch(kiln_txn *reader, const struct batch *batch)
{
    struct tree *tree;
    size_t fetched = 0;

    if (txn_tree(reader, batch->coll, &tree) != FTK_OK || tree->layers != NULL)
        return 0;
    if (batch->count > 1) {
        (void)tree_fetch(reader, tree, batch->keys, batch->count, &fetched);
    } else if (tree->height > 0) {
        struct tree_path path;

        if (tree_descend(reader, tree, batch->keys[0].data, batch->keys[0].size, 0, &path) ==
            FTK_OK)
            txn_leave(reader);
    }
    return fetched;
}

/* It stops before the leaves would evict each other. */
static void
leaves_fetch(struct concurrent *self)
{
    const size_t most = tree_fetch_max(self->reader);
    const struct key_node *node = self->writes.first[0];
    struct batch batch;
    size_t fetched = 0;

    while (node != NULL && fetched < most) {
        batch.coll = node->position.coll;
        batch.count = 0;
        for (; node != NULL && node->position.coll == batch.coll && batch.count < BATCH_KEYS;
             node = node->next[0])
            if (node->position.key.size > 0)
                batch.keys[batch.count++] = node->position.key;
        if (batch.count > 0)
            fetched += batch_fetch(self->reader, &batch);
    }
    self->misses += fetched + self->reader->misses - self->misses_before;
}

/* ---- under the lock -------------------------------------------------------------------------- */

/* Adjacent deleted gaps are one range.  The puts inside it are applied afterwards. */
static ftk_status
ranges_apply(const struct concurrent *self, kiln_txn *writer)
{
    const struct key_node *first = NULL;
    ftk_status rc = FTK_OK;

    for (const struct key_node *node = self->writes.first[0]; node != NULL; node = node->next[0]) {
        if (node->marks.gap == UNWRITTEN)
            continue;
        const kiln_slice high = key_node_gap_end(node);

        if (first == NULL)
            first = node;
        if (high.data != NULL && node->next[0]->marks.gap == WRITE_DELETE)
            continue;
        FTK_TRY(kiln_delete_range(writer, first->position.coll, &first->position.key, &high, NULL));
        first = NULL;
    }
out:
    return rc;
}

struct spooled_source {
    struct concurrent *self;
    const struct own_value *value;
    uint64_t offset;
    ftk_status status;
};

static int
spool_read(void *context, void *buffer, size_t size)
{
    struct spooled_source *source = context;

    source->status = own_value_read(source->self, source->value, source->offset, buffer, size);
    source->offset += size;
    return source->status != FTK_OK;
}

static ftk_status
spooled_apply(struct concurrent *self, kiln_txn *writer, const struct key_node *node)
{
    struct spooled_source source = {self, &node->marks.value, 0, FTK_OK};
    const kiln_slice key = node->position.key;
    const ftk_status rc = kiln_value_write(writer, node->position.coll, key.data, key.size,
                                           node->marks.value.size, spool_read, &source);

    if (source.status != FTK_OK)
        return FTK_FAIL(source.status, "commit: cannot read a value from its temporary file: %s",
                        ftk_status_text(source.status));
    return rc;
}

static bool
joins_batch(const struct key_node *node, const struct key_node *first)
{
    if (node == NULL || node->position.coll != first->position.coll)
        return false;
    return writes_key(node) && node->marks.at == first->marks.at && !is_spooled(node);
}

/* Layers start when writes miss the cache (engine/tree/layers/layers_usage.h).  These writes have
 * missed it in the reader, so the writer is told. */
static void
misses_charge(struct concurrent *self, kiln_txn *writer, const struct batch *batch)
{
    const uint64_t misses = self->misses < batch->count ? self->misses : batch->count;

    if (!txn_is_early(writer))
        tree_walk_at(writer->db->walks, batch->coll)->read += (uint32_t)misses;
    self->misses -= misses;
}

/* Apply the puts or the deletes that begin at *node_inout, and advance it. */
static ftk_status
batch_apply(struct concurrent *self, kiln_txn *writer, const struct key_node **node_inout)
{
    const struct key_node *first = *node_inout, *node = first;
    struct batch batch;

    batch.coll = first->position.coll;
    for (batch.count = 0; batch.count < BATCH_KEYS && joins_batch(node, first); batch.count++) {
        batch.keys[batch.count] = node->position.key;
        batch.values[batch.count] = (kiln_slice){node->marks.value.bytes, node->marks.value.size};
        node = node->next[0];
    }
    FTK_ASSERT(batch.count > 0);
    *node_inout = node;
    misses_charge(self, writer, &batch);
    if (first->marks.at == WRITE_DELETE)
        return kiln_delete_blind(writer, batch.coll, batch.keys, batch.count);
    if (batch.count == 1)
        return kiln_put(writer, batch.coll, batch.keys[0].data, batch.keys[0].size,
                        batch.values[0].data, batch.values[0].size, KILN_PUT_REPLACE);
    return kiln_put_many(writer, batch.coll, batch.keys, batch.values, batch.count,
                         KILN_PUT_REPLACE, NULL);
}

static ftk_status
keys_apply(struct concurrent *self, kiln_txn *writer)
{
    const struct key_node *node = self->writes.first[0];
    ftk_status rc = FTK_OK;

    while (node != NULL && rc == FTK_OK) {
        if (writes_key(node) && !is_spooled(node)) {
            rc = batch_apply(self, writer, &node);
            continue;
        }
        if (is_spooled(node))
            rc = spooled_apply(self, writer, node);
        node = node->next[0];
    }
    return rc;
}

/*
 * The commit that caused a conflict may not be published yet.  The rollback waits for it, so the
 * next attempt sees it, and no conflict is reported for a commit that then fails.
 */
static ftk_status
writer_give_up(kiln_txn *writer, ftk_status status)
{
    const struct ftk_error error = *ftk_error_last();
    const ftk_status rc = txn_rollback(writer);

    if (rc != FTK_OK && status == FTK_CONFLICT)
        return rc;
    ftk_error_set(&error);
    return status;
}

static ftk_status
writer_make(struct concurrent *self, kiln_txn **writer_out)
{
    kiln_txn *writer = NULL;
    ftk_status rc;

    if (has_read_much(self))
        FTK_TRY(snapshot_advance(self));
    leaves_fetch(self);
    FTK_TRY(self->begin(self->db, KILN_WRITE, self->durability, self->timeout_ms, &writer));
    if (has_read_much(self)) /* without trees, the check would read every key */
        FTK_TRY(txn_catch_up(writer));
    FTK_TRY(reads_check(self, writer));
    FTK_TRY(ranges_apply(self, writer));
    FTK_TRY(keys_apply(self, writer));
    *writer_out = writer;
    writer = NULL;
out:
    return writer != NULL ? writer_give_up(writer, rc) : rc;
}

ftk_status
concurrent_apply(kiln_txn **txn_inout)
{
    kiln_txn *txn = *txn_inout;
    struct concurrent *self = txn->concurrent;
    ftk_status rc;

    FTK_TRY(db_check_process(txn->db));
    FTK_TRY(txn_answer(txn, txn_check_idle(txn)));
    *txn_inout = NULL;
    cursors_end(txn); /* their spans join the read set */
    rc = concurrent_check_failure(self);
    if (rc == FTK_OK && has_written(self))
        rc = writer_make(self, txn_inout);
    (void)db_answer(self->db, rc); /* the reader still keeps the database open */
    concurrent_free(self);
out:
    return rc;
}
