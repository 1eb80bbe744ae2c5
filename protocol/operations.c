/* SPDX-License-Identifier: Apache-2.0 */
/* protocol/operations.c -- see operations.h. */
#include "protocol/operations.h"

#define ROW(name, arity, scope, flags)                                                             \
    {#name, sizeof(#name) - 1,          arity, BATCH_OP_##name, BATCH_BY_##scope,                  \
     flags, ((flags)&BATCH_WRITES) != 0},
static const struct batch_operation operations[BATCH_OPS] = {BATCH_OPERATIONS(ROW)};

#define ARITY_CHECK(name, arity, scope, flags) static_assert((arity) <= BATCH_ARITY_MAX, #name);
BATCH_OPERATIONS(ARITY_CHECK)

/* Names have only capital letters, and match in any case. */
const struct batch_operation *
batch_operation_find(struct ftk_span name)
{
    for (const struct batch_operation *row = operations; row < operations + BATCH_OPS; row++) {
        size_t same = 0;

        if (row->name_size != name.size)
            continue;
        while (same < name.size && (name.bytes[same] & ~('a' - 'A')) == row->name[same])
            same++;
        if (same == name.size)
            return row;
    }
    return NULL;
}

ftk_status
batch_operation_take(const struct ftk_span *words, size_t count, bool node,
                     const struct batch_operation **operation_out)
{
    const struct batch_operation *operation = *operation_out = batch_operation_find(words[0]);

    if (operation == NULL || (operation->scope == BATCH_BY_CLIENT && !node))
        return FTK_FAIL(FTK_INVALID, "ERR unknown operation '%.*s'",
                        words[0].size < 64 ? (int)words[0].size : 64,
                        words[0].size > 0 ? (const char *)words[0].bytes : "");
    if (count <= operation->arity)
        return FTK_FAIL(FTK_INVALID, "ERR %s needs %zu arguments", operation->name,
                        operation->arity);
    return FTK_OK;
}
