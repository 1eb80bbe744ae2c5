/* SPDX-License-Identifier: Apache-2.0 */
/* replication/store/store_internal.h -- the limits of store.h, which both backends refuse alike. */
#ifndef REPLICATION_STORE_INTERNAL_H
#define REPLICATION_STORE_INTERNAL_H

#include <string.h>

#include "replication/store/store.h"
#include "replication/store/store_format.h"

static inline ftk_status
store__check_name(const char *name)
{
    size_t size = strlen(name);

    if (size == 0 || size > STORE_NAME_MAX || name[0] == 1 || strcmp(name, STORE_EMPTY_KEYS) == 0)
        return FTK_FAIL(FTK_INVALID, "invalid collection name of %zu bytes", size);
    return FTK_OK;
}

/* `values` may be NULL. */
static inline ftk_status
store__check_items(const struct ftk_span *keys, const struct ftk_span *values, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (keys[i].size > STORE_KEY_MAX)
            return FTK_FAIL(FTK_TOOBIG, "invalid key size of %zu bytes", keys[i].size);
        if (values != NULL && values[i].size > STORE_VALUE_MAX)
            return FTK_FAIL(FTK_TOOBIG, "a value of %zu bytes exceeds KILN_VALUE_MAX",
                            values[i].size);
    }
    return FTK_OK;
}

static inline ftk_status
store__check_range(const struct store_range *range)
{
    const struct ftk_span bounds[] = {range->low, range->high};

    return store__check_items(bounds, NULL, 2);
}

/* No bytes, and yet not absent. */
static inline struct ftk_span
store__empty(void)
{
    return (struct ftk_span){(const uint8_t *)"", 0};
}

#endif
