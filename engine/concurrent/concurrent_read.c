/* SPDX-License-Identifier: Apache-2.0 */
/* engine/concurrent/concurrent_read.c -- gets and counts: the write set over the snapshot. */
#include "engine/compress/compress.h"
#include "engine/concurrent/concurrent_internal.h"
#include "ftk/mem.h"

ftk_status
concurrent_coll_find(kiln_txn *txn, kiln_slice name, kiln_coll *coll_out)
{
    struct concurrent *self = txn->concurrent;

    *coll_out = 0;
    if (*(const uint8_t *)name.data == COLL_RESERVED_NAME_BYTE)
        return txn_catch_up(txn); /* rule 5 */
    const ftk_status rc = reads_add(self, (struct position){CATALOG_READS, name}, READ_VALUE);

    return rc != FTK_OK ? rc : coll_find(self->reader, name.data, name.size, coll_out);
}

ftk_status
concurrent_colls_read(kiln_txn *txn)
{
    return reads_add(txn->concurrent, (struct position){CATALOG_READS, {"", 0}}, READ_VALUE);
}

/* Find what the transaction has written at a position.  If it has not, record the read. */
static ftk_status
own_find(struct concurrent *self, struct position position, enum read_mark mark,
         struct key_marks *own_out)
{
    *own_out = key_map_get(&self->writes, position);
    if (own_out->at == WRITE_DELETE)
        return FTK_ANSWER(FTK_NOTFOUND, "no such key");
    return own_out->at == UNWRITTEN ? reads_add(self, position, mark) : FTK_OK;
}

ftk_status
concurrent_get(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice *value_out)
{
    struct concurrent *self = txn->concurrent;
    struct lent_copy *copy = NULL;
    struct key_marks own;
    ftk_status rc;

    FTK_TRY(concurrent_read_begin(self, coll));
    FTK_TRY(check_key(key.data, key.size));
    FTK_TRY(own_find(self, (struct position){coll, key}, READ_VALUE, &own));
    if (own.at == UNWRITTEN)
        rc = kiln_get(self->reader, coll, key.data, key.size, value_out);
    else
        rc = own_value_borrow(self, &own.value, &copy, value_out);
    if (copy != NULL)
        lent_copies_push(&txn->copies, 1, copy);
out:
    return rc;
}

static ftk_status
snapshot_look(struct concurrent *self, struct position position, struct tree_look *look)
{
    struct tree *tree;
    const ftk_status rc = txn_tree(self->reader, position.coll, &tree);

    if (rc != FTK_OK)
        return rc;
    if (tree_is_compressed(tree))
        return compress_value_read(self->reader, tree, position.key, look);
    if (look->buffer_size == 0)
        return tree_look(self->reader, tree, position.key, look);
    return tree_value_read(self->reader, tree, position.key, look);
}

static ftk_status
own_look(struct concurrent *self, const struct own_value *value, struct tree_look *look)
{
    const uint64_t left = look->offset < value->size ? value->size - look->offset : 0;
    const size_t bytes = left < look->buffer_size ? (size_t)left : look->buffer_size;
    const ftk_status rc = own_value_read(self, value, look->offset, look->buffer, bytes);

    look->size = value->size;
    look->copied = rc == FTK_OK ? bytes : 0;
    return rc;
}

ftk_status
concurrent_look(struct concurrent *self, struct position position, enum read_mark mark,
                struct tree_look *look)
{
    struct key_marks own;
    ftk_status rc;

    look->copied = look->size = 0;
    FTK_TRY(own_find(self, position, mark, &own));
    if (own.at == UNWRITTEN)
        rc = snapshot_look(self, position, look);
    else
        rc = own_look(self, &own.value, look);
out:
    return rc;
}

ftk_status
concurrent_value_read(kiln_txn *txn, kiln_coll coll, kiln_slice key, struct tree_look *look)
{
    ftk_status rc;

    FTK_TRY(concurrent_read_begin(txn->concurrent, coll));
    FTK_TRY(check_key(key.data, key.size));
    if (look->buffer == NULL && look->buffer_size > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "value_read: the buffer is NULL"));
    rc = concurrent_look(txn->concurrent, (struct position){coll, key}, READ_VALUE, look);
out:
    return rc;
}

/* ---- many keys ------------------------------------------------------------------------------- */

/* The reader looks up every key, and the write set overrules its answers. */
struct overruled_gets {
    struct concurrent *self;
    const struct tree_gets *gets;
    struct key_marks *own; /* for each key */
    struct lent_copy *copy;
    ftk_status status;
};

static int
value_overrule(void *context, size_t index, kiln_slice value)
{
    struct overruled_gets *many = context;
    const struct key_marks *own = &many->own[index];

    if (own->at == WRITE_DELETE)
        value = (kiln_slice){NULL, 0};
    if (own->at == WRITE_PUT)
        many->status = own_value_borrow(many->self, &own->value, &many->copy, &value);
    return many->status != FTK_OK || many->gets->each(many->gets->context, index, value) != 0;
}

ftk_status
concurrent_get_many(kiln_txn *txn, kiln_coll coll, const struct tree_gets *gets)
{
    struct concurrent *self = txn->concurrent;
    struct overruled_gets many = {.self = self, .gets = gets};
    ftk_status rc;

    FTK_TRY(concurrent_read_begin(self, coll));
    FTK_TRY(check_keys(gets->keys, gets->count));
    if (gets->each == NULL && gets->count > 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "get_many: the callback is NULL"));
    FTK_TRY(FTK_NEW_ARRAY(&many.own, gets->count + 1));
    for (size_t i = 0; i < gets->count; i++) {
        rc = own_find(self, (struct position){coll, gets->keys[i]}, READ_VALUE, &many.own[i]);
        if (rc != FTK_OK && rc != FTK_NOTFOUND)
            goto out;
    }
    const uint8_t refusal = txn_calls_begin(txn);

    rc = kiln_get_many(self->reader, coll, gets->keys, gets->count, value_overrule, &many);
    txn_calls_end(txn, refusal);
    if (many.status != FTK_OK)
        rc = FTK_FAIL(many.status, "get_many: cannot read a value that this transaction has put");
out:
    lent_copy_drop(&txn->copies, many.copy);
    ftk_free(many.own);
    return rc;
}

/* ---- counts ---------------------------------------------------------------------------------- */

/* Subtract the snapshot's keys in [low, high). */
static ftk_status
range_subtract(struct concurrent *self, struct position low, kiln_slice high, uint64_t *count_inout)
{
    uint64_t count;
    const ftk_status rc = kiln_range_count(self->reader, low.coll, &low.key, &high, &count);

    *count_inout -= count;
    return rc;
}

/* Subtract one if the snapshot has the key. */
static ftk_status
key_subtract(struct concurrent *self, struct position position, uint64_t *count_inout)
{
    const ftk_status rc = snapshot_look(self, position, &(struct tree_look){0});

    *count_inout -= rc == FTK_OK;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* Replace the snapshot's keys by the transaction's, wherever it has written in the range. */
static ftk_status
writes_count(struct concurrent *self, struct position low, kiln_slice high, uint64_t *count_inout)
{
    const struct position end = position_of_end(low.coll, high);
    bool exact;
    const struct key_node *node = key_map_floor(&self->writes, low, &exact);
    ftk_status rc = FTK_OK;

    for (bool inside = exact; node != NULL; node = node->next[0], inside = true) {
        if (inside && position_compare(node->position, end) >= 0)
            break;
        *count_inout += inside && node->marks.at == WRITE_PUT;
        if (node->marks.gap == WRITE_DELETE) {
            const bool ends_first = position_compare(node->next[0]->position, end) < 0;

            FTK_TRY(range_subtract(self, inside ? node->position : low,
                                   ends_first ? key_node_gap_end(node) : high, count_inout));
        } else if (inside && node->marks.at != UNWRITTEN) {
            FTK_TRY(key_subtract(self, node->position, count_inout));
        }
    }
out:
    return rc;
}

ftk_status
concurrent_count(kiln_txn *txn, kiln_coll coll, kiln_slice low, kiln_slice high,
                 uint64_t *count_out)
{
    struct concurrent *self = txn->concurrent;
    const struct position start = {coll, low.data != NULL ? low : (kiln_slice){"", 0}};
    uint64_t count = 0;
    ftk_status rc;

    FTK_TRY(concurrent_read_begin(self, coll));
    if (position_compare(start, position_of_end(coll, high)) < 0) {
        FTK_TRY(reads_add_range(self, start, high, READ_PRESENCE));
        FTK_TRY(kiln_range_count(self->reader, coll, &low, &high, &count));
        FTK_TRY(writes_count(self, start, high, &count));
    }
    *count_out = count;
out:
    return rc;
}
