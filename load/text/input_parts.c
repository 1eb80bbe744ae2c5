/* SPDX-License-Identifier: Apache-2.0 */
/* load/text/input_parts.c -- see input_parts.h. */
#include "load/text/input_parts.h"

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
