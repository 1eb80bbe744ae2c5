/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_names.c -- see kiln_names.h. */
#include "utils/base/kiln_names.h"

#include <string.h>

#include "internal/kiln_provisional.h"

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

struct index_listing {
    kiln_txn *txn;
    struct ftk_buffer *numbers;
};

static bool
has_provisional_field(kiln_txn *txn, const kiln_index_info *info)
{
    char name[KILN_NAME_MAX + 1];

    for (uint32_t i = 0; i < info->part_count; i++)
        if (kiln_field_name(txn, info->parts[i].field, name, sizeof(name)) == KILN_OK &&
            kiln_field_is_provisional(name))
            return true;
    return false;
}

/* A copy needs a provisional index only in order to drop its fields with it. */
static int
index_note(void *context, const kiln_index_info *info)
{
    const struct index_listing *listing = context;

    if (kiln_index_is_provisional(info->name) && !has_provisional_field(listing->txn, info))
        return 0;
    return note(listing->numbers, info->index);
}

ftk_status
utils_numbers_take(kiln_txn *txn, struct utils_numbers *numbers)
{
    ftk_status rc;

    FTK_TRY(kiln_container_each(txn, container_note, &numbers->containers));
    FTK_TRY(ftk_buffer_status(&numbers->containers));
    FTK_TRY(kiln_field_each(txn, field_note, &numbers->fields));
    FTK_TRY(ftk_buffer_status(&numbers->fields));
    FTK_TRY(kiln_index_each(txn, index_note, &(struct index_listing){txn, &numbers->indexes}));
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
    if ((part->flags & KILN_TRANSFORM_MASK) != 0)
        ftk_buffer_printf(out, ":%s", kiln_transform_name(part->flags & KILN_TRANSFORM_MASK));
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

static ftk_status
part_malformed(void)
{
    return FTK_FAIL(FTK_INVALID,
                    "a part is [GROUP.]...FIELD[:desc][:required], with at most %d groups and at "
                    "most one of :nocase, :casefold, :unaccent, :fold, :words, :trigrams and "
                    ":icu-LANGUAGE",
                    KILN_RECORD_DEPTH_MAX);
}

/* Take a colon and the flag or transform after it. */
static ftk_status
suffix_read(const char **at_inout, uint32_t *flags_inout)
{
    char word[KILN_TRANSFORM_NAME_MAX + 3]; /* one that is too long names nothing */
    size_t size = 1 + strcspn(*at_inout + 1, ":");
    uint32_t transform = 0;
    ftk_status rc = FTK_NOTFOUND;

    (void)snprintf(word, sizeof(word), "%.*s", (int)(size < sizeof(word) ? size : sizeof(word)),
                   *at_inout);
    *at_inout += size;
    for (size_t i = 0; i < PART_FLAG_COUNT; i++) {
        if (strcmp(word, part_flags[i].word) == 0) {
            *flags_inout |= part_flags[i].flag;
            return FTK_OK;
        }
    }
    if ((*flags_inout & KILN_TRANSFORM_MASK) == 0)
        rc = kiln_transform_find(word + 1, &transform);
    *flags_inout |= transform;
    return rc == FTK_NOTFOUND &&
                   (*flags_inout & KILN_TRANSFORM_MASK || strncmp(word, ":icu-", 5) != 0)
               ? part_malformed()
               : rc;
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
    while (*text == ':')
        FTK_TRY(suffix_read(&text, &part_out->flags));
    if (*text != 0)
        rc = part_malformed();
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
