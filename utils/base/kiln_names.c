/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_names.c -- see kiln_names.h. */
#include "utils/base/kiln_names.h"

#include <string.h>

/* ---- numbers --------------------------------------------------------------------------------- */

static int
note(struct ftk_buffer *numbers, uint64_t number)
{
    ftk_buffer_add(numbers, &number, sizeof(number));
    return 0;
}

static int
container_note(void *context, const kiln_container_info *info)
{
    return note(context, info->container);
}

static int
field_note(void *context, const kiln_field_info *info)
{
    return note(context, info->field);
}

static int
index_note(void *context, const kiln_index_info *info)
{
    return note(context, info->index);
}

ftk_status
utils_numbers_take(kiln_txn *txn, struct utils_numbers *numbers)
{
    ftk_status rc;

    FTK_TRY(kiln_container_each(txn, container_note, &numbers->containers));
    FTK_TRY(ftk_buffer_status(&numbers->containers));
    FTK_TRY(kiln_field_each(txn, field_note, &numbers->fields));
    FTK_TRY(ftk_buffer_status(&numbers->fields));
    FTK_TRY(kiln_index_each(txn, index_note, &numbers->indexes));
    FTK_TRY(ftk_buffer_status(&numbers->indexes));
out:
    return rc;
}

void
utils_numbers_release(struct utils_numbers *numbers)
{
    ftk_buffer_release(&numbers->containers);
    ftk_buffer_release(&numbers->fields);
    ftk_buffer_release(&numbers->indexes);
}

/* ---- parts ----------------------------------------------------------------------------------- */

static const struct {
    const char *word;
    uint32_t flag;
} part_flags[] = {{":desc", KILN_DESCENDING}, {":required", KILN_REQUIRED}};

enum { PART_FLAG_COUNT = sizeof(part_flags) / sizeof(part_flags[0]) };

ftk_status
utils_part_write(struct ftk_buffer *out, kiln_txn *txn, const kiln_index_part *part)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc;

    for (uint32_t i = 0; i <= part->path_count; i++) {
        FTK_TRY(kiln_field_name(txn, i < part->path_count ? part->path[i] : part->field, name,
                                sizeof(name)));
        if (i > 0)
            ftk_buffer_u8(out, '.');
        for (const char *at = name; *at != 0; at++)
            ftk_buffer_printf(out, "%s%c", strchr(".:\\", *at) != NULL ? "\\" : "", *at);
    }
    for (size_t i = 0; i < PART_FLAG_COUNT; i++)
        if ((part->flags & part_flags[i].flag) != 0)
            ftk_buffer_printf(out, "%s", part_flags[i].word);
    rc = ftk_buffer_status(out);
out:
    return rc;
}

static bool
name_ends(const char *at, const char *const *ends, const char *last)
{
    for (; *ends != NULL; ends++)
        if (strncmp(at, *ends, strlen(*ends)) == 0)
            return true;
    return *at == 0 || strcmp(at, last) == 0;
}

ftk_status
utils_field_read(kiln_txn *txn, kiln_container container, const char **at_inout,
                 const char *const *ends, const char *last, kiln_field *field_out)
{
    char name[KILN_NAME_MAX + 2]; /* one that is too long is refused by the dictionary */
    const char *at = *at_inout;
    size_t size = 0;

    for (; !name_ends(at, ends, last) && size <= KILN_NAME_MAX; at++) {
        at += at[0] == '\\' && at[1] != 0;
        name[size++] = *at;
    }
    name[size] = 0;
    *at_inout = at;
    return kiln_container_field_find(txn, container, name, field_out, NULL);
}

ftk_status
utils_part_read(kiln_txn *txn, kiln_container container, const char *text,
                kiln_field path[KILN_RECORD_DEPTH_MAX], kiln_index_part *part_out)
{
    static const char *const ends[] = {".", ":", NULL};
    ftk_status rc;

    *part_out = (kiln_index_part){.path = path};
    FTK_TRY(utils_field_read(txn, container, &text, ends, "", &part_out->field));
    while (*text == '.' && part_out->path_count < KILN_RECORD_DEPTH_MAX) {
        path[part_out->path_count++] = part_out->field;
        text++;
        FTK_TRY(utils_field_read(txn, container, &text, ends, "", &part_out->field));
    }
    for (size_t i = 0; i < (size_t)2 * PART_FLAG_COUNT;
         i++) { /* twice, so that their order is free */
        const char *word = part_flags[i % PART_FLAG_COUNT].word;

        if (strncmp(text, word, strlen(word)) == 0) {
            part_out->flags |= part_flags[i % PART_FLAG_COUNT].flag;
            text += strlen(word);
        }
    }
    if (*text != 0)
        rc = FTK_FAIL(FTK_INVALID,
                      "a part is [GROUP.]...FIELD[:desc][:required], with at most %d groups",
                      KILN_RECORD_DEPTH_MAX);
out:
    return rc;
}

const char *
utils_index_state_name(kiln_index_state state)
{
    static const char *const names[] = {[KILN_INDEX_READY] = "ready",
                                        [KILN_INDEX_BUILDING] = "building",
                                        [KILN_INDEX_SUSPENDED] = "suspended",
                                        [KILN_INDEX_FAILED] = "failed"};

    FTK_ASSERT((size_t)state < sizeof(names) / sizeof(names[0]));
    return names[state];
}
