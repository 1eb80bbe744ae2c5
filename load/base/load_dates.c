/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/load_dates.c -- see load_dates.h. */
#include "load/base/load_dates.h"

#include <string.h>

#include "engine/arrow/arrow_out.h"

#define INSTANT_FORMAT "tsu:UTC"

static ftk_status
type_store(struct load_target *target, kiln_txn *txn, kiln_field field, const char *format,
           enum arrow_change change)
{
    char container[KILN_NAME_MAX + 1], column[KILN_NAME_MAX + 1];
    struct ftk_buffer lines = {0};
    kiln_slice earlier = {"", 0}, stored;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_container_name(txn, target->container, container, sizeof(container)));
    FTK_TRY(kiln_field_name(txn, field, column, sizeof(column)));
    if ((rc = kiln_coll_open(txn, ARROW_TYPES_COLLECTION, 0, &coll)) == FTK_OK)
        rc = kiln_get(txn, coll, container, strlen(container), &stored);
    if (rc == FTK_OK)
        earlier = stored;
    FTK_TRY(rc == FTK_NOTFOUND ? FTK_OK : rc);
    arrow_types_change(earlier, column, format, change, &lines);
    FTK_TRY(ftk_buffer_status(&lines));
    if (lines.size == earlier.size &&
        (lines.size == 0 || memcmp(lines.bytes, earlier.data, lines.size) == 0))
        goto out;
    if (lines.size == 0) /* a cluster is sent no empty text */
        ftk_buffer_u8(&lines, '\n');
    FTK_TRY(ftk_buffer_status(&lines));
    FTK_TRY(kiln_coll_open(txn, ARROW_TYPES_COLLECTION, KILN_COLL_CREATE, &coll));
    FTK_TRY(kiln_put(txn, coll, container, strlen(container), lines.bytes, lines.size, 0));
    target->has_arrow_types = true;
out:
    ftk_buffer_release(&lines);
    return rc;
}

/* Whether the column has no earlier date-times. */
static bool
is_first(const struct load_target *target, const struct input_binding *binding)
{
    FTK_ASSERT(binding->type == KILN_DATETIME);
    if (binding->is_new || binding->is_unused)
        return true;
    return binding->is_converted || target->is_empty;
}

ftk_status
load_dates_remember(struct load_target *target, kiln_txn *txn, const struct input_binding *binding,
                    const char *format)
{
    if (is_first(target, binding))
        return type_store(target, txn, binding->field, format, ARROW_CHANGE_SET);
    return type_store(target, txn, binding->field, format != NULL ? format : INSTANT_FORMAT,
                      ARROW_CHANGE_WIDEN);
}

ftk_status
load_instants_keep(struct load_target *target, kiln_txn *txn, const struct input_binding *binding)
{
    if (binding->field == 0 || binding->type != KILN_DATETIME)
        return FTK_OK;
    if (target->is_table || is_first(target, binding))
        return FTK_OK;
    return type_store(target, txn, binding->field, INSTANT_FORMAT, ARROW_CHANGE_DEFAULT);
}
