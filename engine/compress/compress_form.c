/* SPDX-License-Identifier: Apache-2.0 */
/* engine/compress/compress_form.c -- see compress_form.h. */
#include "engine/compress/compress_form.h"

#include <string.h>

#include "engine/compress/compress_internal.h"
#include "ftk/mem.h"

static_assert((int)FORM_BATCH_VALUES == (int)PASS_VALUES, "the largest batch of a pass");

ftk_status
form_head_read(kiln_txn *txn, const struct tree *tree, kiln_slice key, struct form_head *head_out)
{
    struct tree_look look = {.buffer = head_out->bytes, .buffer_size = sizeof(head_out->bytes)};
    ftk_status rc;

    *head_out = (struct form_head){0};
    rc = tree_value_read(txn, tree, key, &look);
    head_out->size = look.size;
    return rc;
}

/* A stored value, taken as tagged. */
struct tag {
    uint8_t method; /* FORM_NO_TAG: it cannot be tagged */
    uint64_t size;  /* of the plain value */
};

static struct tag
tag_of(const struct form_head *head)
{
    const size_t size = head->size < TAG_BYTES_MAX ? (size_t)head->size : TAG_BYTES_MAX;
    uint64_t tag = 0;

    if (size > 0 && head->bytes[0] == METHOD_PLAIN)
        return (struct tag){METHOD_PLAIN, head->size - 1};
    if (ftk_varint_get(head->bytes, head->bytes + size, &tag) == NULL ||
        tag % METHODS == METHOD_PLAIN || tag >> METHOD_BITS < head->size ||
        tag >> METHOD_BITS >= LONG_VALUE_BYTES)
        return (struct tag){FORM_NO_TAG, 0};
    return (struct tag){tag % METHODS, tag >> METHOD_BITS};
}

/* Values of equal stored size do not count: random ones of a fixed size would often match. */
static bool
is_tagged_form(const struct form_head *tagged, struct tag tag, const struct form_head *bare)
{
    const size_t known = sizeof(tagged->bytes) - 1;

    if (tag.method == FORM_NO_TAG || tag.size != bare->size || tagged->size == bare->size)
        return false;
    return tag.method != METHOD_PLAIN || memcmp(tagged->bytes + 1, bare->bytes, known) == 0;
}

bool
form_is_converted(const struct form_head *before, const struct form_head *after,
                  struct form_change *change_out)
{
    const struct tag from = tag_of(before), to = tag_of(after);

    *change_out = (struct form_change){from.method, to.method};
    if (is_tagged_form(after, to, before))
        change_out->from = FORM_NO_TAG;
    else if (is_tagged_form(before, from, after))
        change_out->to = FORM_NO_TAG;
    else if (from.method == FORM_NO_TAG || to.method == FORM_NO_TAG || from.size != to.size)
        return false;
    return change_out->from != change_out->to;
}

/* The value is stored plain, although the collection's method makes it smaller. */
static ftk_status
plain_would_shrink(kiln_txn *txn, const struct tree *tree, kiln_slice key, bool *shrinks_out)
{
    uint8_t *memory = NULL;
    struct stored stored;
    size_t size, packed;
    ftk_status rc;

    *shrinks_out = false;
    FTK_TRY(stored_find(txn, tree, key, &stored));
    if (stored.size > PIECE_BYTES || !stored.open->state.on || stored.open->state.pass_end.size > 0)
        goto out;
    size = (size_t)stored.size;
    FTK_TRY(ftk_alloc(2 * size + 1, (void **)&memory));
    FTK_TRY(stored_read(&stored, 0, memory, size));
    FTK_TRY(pack_short(stored.open, FORM_COMPRESSED, (kiln_slice){memory, size}, memory + size,
                       &packed));
    *shrinks_out = packed < size - size / 8; /* another version of zstd may gain a little more */
out:
    ftk_free(memory);
    return rc;
}

ftk_status
form_reading_of(kiln_txn *txn, const struct tree *tree, kiln_slice key,
                struct form_reading *reading_out)
{
    struct compressed *open = NULL;
    struct form_head head;
    uint8_t method;
    ftk_status rc;

    *reading_out = (struct form_reading){.method = FORM_NO_TAG};
    FTK_TRY(form_head_read(txn, tree, key, &head));
    if (tree_is_compressed(tree))
        FTK_TRY(compressed_open(txn, tree, &open));
    method = tag_of(&head).method;
    reading_out->ambiguous = method != FORM_NO_TAG;
    if (open == NULL || state_is_bare(&open->state, key))
        goto out;
    reading_out->method = method;
    reading_out->ambiguous &= method != METHOD_ZSTD; /* it has been unpacked, and needs no state */
    reading_out->zero_first = method == METHOD_PLAIN && head.size > 1 && head.bytes[1] == 0;
    if (method == METHOD_PLAIN)
        rc = plain_would_shrink(txn, tree, key, &reading_out->unlikely);
out:
    return rc;
}

ftk_status
form_edges_each(kiln_txn *txn, const struct tree *tree,
                ftk_status (*each)(void *context, kiln_slice key), void *context)
{
    struct compress_state state;
    const struct bound *edges[] = {&state.bare_low, &state.bare_high};
    ftk_status rc;

    if (!tree_is_compressed(tree))
        return FTK_OK;
    FTK_TRY(state_read(txn, tree->id, &state));
    for (size_t i = 0; i < 2; i++)
        if (edges[i]->size > 0 && !bound_is_open(edges[i]))
            FTK_TRY(each(context, bound_key(edges[i])));
out:
    return rc;
}

kiln_coll
form_row_owner(const struct tree *tree, kiln_slice key)
{
    return tree->side != 0 && key.size == ROW_KEY_BYTES ? ftk_get_be32(key.data) : 0;
}
