/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_dates.c -- whether a column has dates, times without a zone, or instants. */
#include <string.h>

#include "load/base/load_dates.h"
#include "load/text/input_internal.h"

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

ftk_status
input__dates_remember(const struct load_input *input, const struct input_field *field,
                      const struct input_binding *binding, kiln_txn *txn)
{
    if (!is_top(field))
        return FTK_OK;
    return load_dates_remember(input->target, txn, binding, zoneless_format(input, field));
}
