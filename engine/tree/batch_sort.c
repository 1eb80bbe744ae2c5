/* SPDX-License-Identifier: Apache-2.0 */
/* engine/tree/batch_sort.c -- sorts a batch of keys, unless they ascend already. */
#include "engine/tree/tree.h"
#include "ftk/bytes_short.h"

static void
heads_load(const void *context, struct batch_item *items, size_t count, size_t skip)
{
    const kiln_slice *keys = context;

    for (size_t i = 0; i < count; i++)
        items[i].head = ftk_sort_head(keys[items[i].index].data, keys[items[i].index].size, skip);
}

static bool
is_in_order(const kiln_slice *keys, const struct batch_item *a, const struct batch_item *b)
{
    const kiln_slice *x = &keys[a->index], *y = &keys[b->index];
    int order = ftk_bytes_compare(x->data, x->size, y->data, y->size);

    return order < 0 || (order == 0 && a->index < b->index);
}

static bool
keys_ascend(const kiln_slice *keys, size_t count)
{
    size_t i = 1;

    if (count > 0 && keys[0].size == 8) /* as the ids of records are */
        while (i < count && keys[i].size == 8 &&
               ftk_get_be64(keys[i - 1].data) < ftk_get_be64(keys[i].data))
            i++;
    while (i < count &&
           ftk_short_below(keys[i - 1].data, keys[i - 1].size, keys[i].data, keys[i].size))
        i++;
    return i >= count;
}

bool
batch_sort(const kiln_slice *keys, size_t count, struct batch_item *items,
           struct batch_item *scratch)
{
    FTK_ASSERT(count <= UINT32_MAX);
    for (size_t i = 0; i < count; i++)
        items[i] = (struct batch_item){.head = i, .index = i};
    if (keys_ascend(keys, count))
        return true;
    ftk_key_sort(items, scratch, count, heads_load, keys);
    for (size_t i = 1; i < count; i++)
        FTK_DEBUG_ASSERT(is_in_order(keys, &items[i - 1], &items[i]));
    return false;
}
