/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/text/input_dates.c -- a date leaves as a date, and a time without a zone gets none.
 *
 * Both are stored as instants in UTC.  So the reader remembers their Arrow type for exports, as a
 * load from Arrow does.  A column without a remembered type leaves as instants in UTC.
 */
#include <string.h>

#include "engine/arrow/arrow_out.h"
#include "load/text/input_internal.h"

#define INSTANT_FORMAT "tsu:UTC"

/* Whether a pattern of strptime has one of these conversions. */
static bool
has_conversion(const char *pattern, const char *letters)
{
    for (const char *at = pattern; at != NULL && (at = strchr(at, '%')) != NULL; at++)
        if (at[1] != 0 && strchr(letters, at[1]) != NULL)
            return true;
    return false;
}

/* The Arrow format of the values, or NULL if they are instants. */
static const char *
zoneless_format(const struct load_input *input, const struct input_field *field)
{
    const struct input_dates *dates = &input->dates;
    const uint32_t saw = field->evidence.saw;

    if (input->sampled || input->consuming) /* a later value may have a zone */
        return NULL;
    if ((saw & (INPUT_SAW_TEXT | INPUT_SAW_LITERAL)) == 0) /* later files widen this */
        return "tdD";
    if (dates->serial && (saw & INPUT_SAW_DIGITS) != 0)
        return (saw & (INPUT_SAW_FRACTION | INPUT_SAW_TIME)) != 0 ? "tsu:" : "tdD";
    if ((field->evidence.readings & INPUT_AS_ANY_DATE) == 0 || field->evidence.tag != 0)
        return NULL;
    if ((saw & INPUT_SAW_ZONE) != 0 || has_conversion(dates->pattern, "szZ"))
        return NULL;
    if (dates->unit_digits != 0 && (saw & INPUT_SAW_DIGITS) != 0)
        return NULL;
    if (dates->pattern != NULL)
        return has_conversion(dates->pattern, "cHIklrRTX") ? "tsu:" : "tdD";
    return (saw & INPUT_SAW_TIME) != 0 ? "tsu:" : "tdD";
}

static bool
is_top(const struct input_field *field)
{
    return field->column || (field->evidence.saw & INPUT_SAW_TOP) != 0;
}

bool
input__is_zoneless(const struct load_input *input, const struct input_field *field)
{
    const kiln_type type = field->declared ? field->type : input__type_infer(input, field);

    return is_top(field) && type == KILN_DATETIME && zoneless_format(input, field) != NULL;
}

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
    return binding->is_new || binding->is_converted || target->is_empty;
}

ftk_status
input__dates_remember(const struct load_input *input, const struct input_field *field,
                      const struct input_binding *binding, kiln_txn *txn)
{
    const char *format = zoneless_format(input, field);

    if (!is_top(field))
        return FTK_OK;
    if (is_first(input->target, binding))
        return type_store(input->target, txn, binding->field, format, ARROW_CHANGE_SET);
    return type_store(input->target, txn, binding->field, format != NULL ? format : INSTANT_FORMAT,
                      ARROW_CHANGE_WIDEN);
}

ftk_status
load_input_instants_keep(struct load_target *target, kiln_txn *txn,
                         const struct input_binding *binding)
{
    if (binding->field == 0 || binding->type != KILN_DATETIME)
        return FTK_OK;
    if (target->is_table || is_first(target, binding))
        return FTK_OK;
    return type_store(target, txn, binding->field, INSTANT_FORMAT, ARROW_CHANGE_DEFAULT);
}
