/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_parts.c -- see input_parts.h. */
#include "load/text/input_parts.h"

#include <inttypes.h>

#include "load/text/input_internal.h"

void
input_parts_release(struct input_parts *parts)
{
    load_names_release(&parts->header);
}

ftk_status
input_parts_check(const struct input_parts *parts)
{
    if (parts->selects_csv && parts->names)
        return FTK_FAIL(FTK_CONFLICT,
                        "--fields selects from the header of some files, and others "
                        "have none of those names; load the files without a header apart");
    return FTK_OK;
}

static ftk_status
header_keep(struct input_parts *parts, const struct load_input *input)
{
    uint32_t index;
    ftk_status rc = FTK_OK;

    FTK_ASSERT(parts->width == 0);
    parts->header.folds = true;
    parts->width = input->columns.size / sizeof(uint32_t);
    parts->is_proven = input->repeats.typed || input->dumped;
    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const struct input_field *field = input__field(&input->fields, i);

        if (field->required)
            FTK_TRY(
                load_names_add(&parts->header, input__field_name(&input->fields, field), &index));
    }
out:
    return rc;
}

static bool
shares_a_name(const struct input_parts *parts, const struct load_input *input)
{
    uint32_t index;

    for (uint32_t i = 0; i < input__field_count(&input->fields); i++) {
        const char *name = input__field_name(&input->fields, input__field(&input->fields, i));

        if (load_names_find(&parts->header, name, &index))
            return true;
    }
    return false;
}

ftk_status
input__part_check(const struct load_input *input)
{
    struct input_parts *parts = input->options.parts;
    const bool is_proven = input->repeats.typed || input->dumped;

    if (parts == NULL || input->options.skip_given || input->header_line == 0)
        return FTK_OK;
    if (parts->width == 0)
        return header_keep(parts, input);
    if (parts->width != input->columns.size / sizeof(uint32_t) || shares_a_name(parts, input))
        return FTK_OK;
    if (is_proven && parts->is_proven)
        return FTK_OK;
    return FTK_FAIL(
        FTK_INVALID,
        "the header has no name in common with that of an earlier file, so one of them "
        "may be data; --skip 0 gives each file a header, and --fields with the names of "
        "the columns loads files without one");
}

struct comparison {
    const struct load_input *input;
    kiln_txn *txn;
    size_t width, shared; /* of the stored columns; those of them that the header has */
};

static kiln_status
column_compare(void *context, const kiln_column_info *column)
{
    struct comparison *comparison = context;
    const struct input_fields *fields = &comparison->input->fields;
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    if ((column->flags & KILN_COLUMN_TOP) == 0)
        return KILN_OK;
    FTK_TRY(kiln_field_name(comparison->txn, column->field, name, sizeof(name)));
    comparison->width++;
    for (uint32_t i = 0; i < input__field_count(fields); i++)
        comparison->shared +=
            strcasecmp(name, input__field_name(fields, input__field(fields, i))) == 0;
out:
    return rc;
}

ftk_status
input__stored_check(const struct load_input *input, kiln_txn *txn)
{
    const struct load_target *target = input->target;
    struct comparison comparison = {.input = input, .txn = txn};
    kiln_column_visitor visitor = {.each = column_compare, .context = &comparison};
    ftk_status rc;

    /* A table refuses names that are not its own, and input__part_check compares a load's files. */
    if ((input->doubts & INPUT_DOUBT_HEADER) == 0 || target->is_table || target->is_empty)
        return FTK_OK;
    FTK_TRY(kiln_columns_each(txn, target->container, &visitor));
    if (comparison.shared == 0 && comparison.width == input->columns.size / sizeof(uint32_t))
        rc = FTK_FAIL(FTK_INVALID,
                      "line %" PRIu64 " has no name of the container's columns, so it may be data; "
                      "--skip %" PRIu64 " makes it the header, and --fields with the names of the "
                      "columns loads it",
                      input->header_line, input->header_line - 1);
out:
    return rc;
}
