/* SPDX-License-Identifier: Apache-2.0 */
/* engine/concurrent/concurrent_sets.c -- the read set, the write set and its savepoints. */
#include "engine/concurrent/concurrent_internal.h"

/* How to undo one change of the write set. */
struct write_undo {
    struct key_node *node;
    struct key_marks marks;
    bool removes; /* the change inserted the node */
};

/* The caller is about to add so many bytes. */
static ftk_status
memory_check(struct concurrent *self, size_t bytes)
{
    if (self->arena.bytes + self->undo.size + self->savepoints.size + bytes > CONCURRENT_BYTES_MAX)
        self->failure = concurrent_too_big();
    return concurrent_check_failure(self);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static ftk_status
read_node(struct concurrent *self, struct position position, struct key_node **node_out)
{
    const ftk_status rc = memory_check(self, position.key.size);
    bool is_new;

    if (rc != FTK_OK)
        return rc;
    return key_map_insert(&self->reads, &self->arena, position, node_out, &is_new);
}

static void
mark_raise(uint8_t *mark_inout, enum read_mark mark)
{
    if (*mark_inout < mark)
        *mark_inout = (uint8_t)mark;
}

ftk_status
reads_add(struct concurrent *self, struct position position, enum read_mark mark)
{
    struct key_node *node;
    const ftk_status rc = read_node(self, position, &node);

    if (rc == FTK_OK)
        mark_raise(&node->marks.at, mark);
    return rc;
}

ftk_status
reads_add_range(struct concurrent *self, struct position low, kiln_slice high, enum read_mark mark)
{
    struct key_node *node, *end;
    ftk_status rc;

    FTK_ASSERT(position_compare(low, position_of_end(low.coll, high)) < 0);
    FTK_TRY(read_node(self, low, &node));
    FTK_TRY(read_node(self, position_of_end(low.coll, high), &end));
    for (; node != end; node = node->next[0]) {
        mark_raise(&node->marks.at, mark);
        mark_raise(&node->marks.gap, mark);
    }
    self->has_read_ranges = true;
out:
    return rc;
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* A failure leaves the buffer usable. */
static ftk_status
buffer_reserve(struct concurrent *self, struct ftk_buffer *buffer, size_t bytes)
{
    ftk_status rc = memory_check(self, bytes);

    if (rc == FTK_OK && ftk_buffer_reserve(buffer, bytes) == NULL)
        rc = ftk_buffer_status(buffer);
    buffer->failed = false;
    return rc;
}

static ftk_status
undo_reserve(struct concurrent *self, size_t count)
{
    if (self->savepoints.size == 0)
        return memory_check(self, 0);
    return buffer_reserve(self, &self->undo, count * sizeof(struct write_undo));
}

static void
undo_add(struct concurrent *self, struct key_node *node, bool removes)
{
    const struct write_undo entry = {node, node->marks, removes};

    if (self->savepoints.size > 0)
        ftk_buffer_add(&self->undo, &entry, sizeof(entry));
    FTK_ASSERT(!self->undo.failed);
}

/* Find or insert a node.  A rollback restores the marks that it has now. */
static ftk_status
write_node(struct concurrent *self, struct position position, struct key_node **node_out)
{
    bool is_new;
    ftk_status rc;

    FTK_TRY(undo_reserve(self, 1));
    FTK_TRY(key_map_insert(&self->writes, &self->arena, position, node_out, &is_new));
    undo_add(self, *node_out, is_new);
out:
    return rc;
}

ftk_status
writes_add(struct concurrent *self, struct position position, const struct own_value *value)
{
    struct key_node *node;
    const ftk_status rc = write_node(self, position, &node);

    if (rc != FTK_OK)
        return rc;
    node->marks.at = value != NULL ? WRITE_PUT : WRITE_DELETE;
    if (value != NULL)
        node->marks.value = *value;
    return FTK_OK;
}

ftk_status
writes_delete_range(struct concurrent *self, struct position low, kiln_slice high)
{
    struct key_node *first, *end;
    size_t count = 0;
    ftk_status rc;

    FTK_ASSERT(position_compare(low, position_of_end(low.coll, high)) < 0);
    FTK_TRY(write_node(self, low, &first));
    FTK_TRY(write_node(self, position_of_end(low.coll, high), &end));
    for (const struct key_node *node = first; node != end; node = node->next[0])
        count++;
    FTK_TRY(undo_reserve(self, count));
    for (struct key_node *node = first; node != end; node = node->next[0]) {
        undo_add(self, node, false);
        node->marks.at = node->marks.gap = WRITE_DELETE;
    }
out:
    return rc;
}

/* ---- savepoints ------------------------------------------------------------------------------ */

ftk_status
concurrent_savepoint(kiln_txn *txn)
{
    struct concurrent *self = txn->concurrent;
    ftk_status rc;

    if (txn->refusal == TXN_BUSY)
        return txn_check_write(txn);
    if (self->savepoints.size / sizeof(size_t) == TXN_SAVEPOINTS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "too many open savepoints: the limit is %d",
                        TXN_SAVEPOINTS_MAX);
    FTK_TRY(buffer_reserve(self, &self->savepoints, sizeof(size_t)));
    ftk_buffer_add(&self->savepoints, &self->undo.size, sizeof(size_t));
out:
    return rc;
}

/* The read set stays, because the program may act on what it has read (rule 2). */
static void
writes_undo(struct concurrent *self, size_t undo_size)
{
    struct write_undo entry;

    while (self->undo.size > undo_size) {
        self->undo.size -= sizeof(entry);
        memcpy(&entry, self->undo.bytes + self->undo.size, sizeof(entry));
        if (entry.removes)
            key_map_remove(&self->writes, entry.node);
        else
            entry.node->marks = entry.marks;
    }
}

ftk_status
concurrent_savepoint_end(kiln_txn *txn, bool keeps)
{
    struct concurrent *self = txn->concurrent;
    size_t undo_size;

    if (txn->refusal == TXN_BUSY)
        return txn_check_write(txn);
    if (self->savepoints.size == 0)
        return FTK_FAIL(FTK_STATE, "there is no savepoint");
    self->savepoints.size -= sizeof(undo_size);
    memcpy(&undo_size, self->savepoints.bytes + self->savepoints.size, sizeof(undo_size));
    if (!keeps)
        writes_undo(self, undo_size);
    if (self->savepoints.size == 0)
        self->undo.size = 0;
    return FTK_OK;
}
