/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/input_folders.c -- see input_folders.h. */
#include "utils/input/input_folders.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/datetime.h"
#include "ftk/mem.h"

#define NULL_WORD "__HIVE_DEFAULT_PARTITION__"
#define DAY_MICROSECONDS INT64_C(86400000000)

/* ---- the path -------------------------------------------------------------------------------- */

/* Replace each %XX.  Returns the new size; a zero byte follows. */
static size_t
escapes_decode(char *text)
{
    char *to = text;

    for (const char *at = text; *at != 0; at++, to++) {
        *to = *at;
        if (*at == '%' && isxdigit((uint8_t)at[1]) && isxdigit((uint8_t)at[2])) {
            *to = (char)strtol((char[]){at[1], at[2], 0}, NULL, 16);
            at += 2;
        }
    }
    *to = 0;
    return (size_t)(to - text);
}

/* As in CSV, 007 is no integer. */
static struct input_folder
folder_read(char *name, char *value)
{
    const size_t size = escapes_decode(value);
    struct input_folder folder = {name, {(uint8_t *)value, size}, KILN_TEXT, 0, false};
    int64_t number = strtoll(value, NULL, 10);
    char digits[24];

    (void)escapes_decode(name);
    if (strcmp(value, NULL_WORD) == 0 || strcmp(value, "NULL") == 0) {
        folder.text = (struct ftk_span){NULL, 0};
    } else if ((size_t)snprintf(digits, sizeof(digits), "%" PRId64, number) == size &&
               strcmp(digits, value) == 0) {
        folder.natural = KILN_INT;
        folder.number = number;
    } else if (size == 10 && value[4] == '-' && value[7] == '-' &&
               ftk_datetime_parse(value, size, FTK_DATE_UNAMBIGUOUS, &number)) {
        folder.natural = KILN_DATETIME;
        folder.number = number / DAY_MICROSECONDS;
    }
    return folder;
}

void
input_folder_read_as_int(struct input_folder *folder)
{
    const char *text = (const char *)folder->text.bytes;
    const size_t size = folder->text.size;

    if (size > 0 && size <= 18 && strspn(text, "0123456789") == size) {
        folder->natural = KILN_INT;
        folder->number = strtoll(text, NULL, 10);
    }
}

static ftk_status
folder_add(struct input_folders *folders, const struct ArrowSchema *schema,
           struct input_folder folder)
{
    for (int64_t i = 0; i < schema->n_children; i++)
        if (strcmp(schema->children[i]->name, folder.name) == 0)
            return FTK_OK;
    for (size_t i = 0; i < folders->count; i++) {
        const struct input_folder *other = &folders->of[i];

        if (strcmp(other->name, folder.name) != 0)
            continue;
        if (other->text.size == folder.text.size &&
            (folder.text.size == 0 ||
             memcmp(other->text.bytes, folder.text.bytes, folder.text.size) == 0))
            return FTK_OK;
        return FTK_FAIL(FTK_INVALID, "two folders of the path give different values to \"%s\"",
                        folder.name);
    }
    folders->of[folders->count++] = folder;
    return FTK_OK;
}

ftk_status
input_folders_find(const char *path, const struct ArrowSchema *schema,
                   struct input_folders *folders)
{
    ftk_status rc;

    *folders = (struct input_folders){0};
    if (path == NULL || strchr(path, '=') == NULL)
        return FTK_OK;
    FTK_TRY(ftk_strdup(path, &folders->path));
    FTK_TRY(FTK_NEW_ARRAY(&folders->of, strlen(path) / 3 + 1)); /* a folder takes "a=/" or more */
    for (char *at = folders->path, *end, *sign; (end = strchr(at, '/')) != NULL; at = end + 1) {
        *end = 0;
        if ((sign = strchr(at, '=')) == NULL || sign == at)
            continue;
        *sign = 0;
        FTK_TRY(folder_add(folders, schema, folder_read(at, sign + 1)));
    }
out:
    return rc;
}

void
input_folders_release(struct input_folders *folders)
{
    ftk_free(folders->path);
    ftk_free(folders->of);
    *folders = (struct input_folders){0};
}

/* ---- the columns ----------------------------------------------------------------------------- */

static const char *
format_of(const struct input_folder *folder)
{
    if (folder->text.bytes == NULL)
        return "n";
    if (folder->as_text || folder->natural == KILN_TEXT)
        return "u";
    return folder->natural == KILN_INT ? "l" : "tdD";
}

/* A widened struct owns an array: the original, then the new columns.  The pointers to all its
 * children follow in the same allocation. */
static void
schema_release(struct ArrowSchema *schema)
{
    struct ArrowSchema *original = schema->private_data;

    if (original != NULL)
        original->release(original);
    ftk_free(original);
    schema->release = NULL;
}

ftk_status
input_folders_schema(const struct input_folders *folders, struct ArrowSchema *schema)
{
    const size_t own = (size_t)schema->n_children, count = folders->count;
    struct ArrowSchema *parts;
    ftk_status rc;

    if (count == 0)
        return FTK_OK;
    FTK_TRY(
        ftk_alloc((1 + count) * sizeof(*parts) + (own + count) * sizeof(void *), (void **)&parts));
    parts[0] = *schema;
    schema->children = memcpy(parts + 1 + count, parts[0].children, own * sizeof(void *));
    schema->private_data = parts;
    schema->release = schema_release;
    for (size_t i = 0; i < count; i++) {
        parts[1 + i] = (struct ArrowSchema){.format = format_of(&folders->of[i]),
                                            .name = folders->of[i].name,
                                            .flags = ARROW_FLAG_NULLABLE,
                                            .release = schema_release};
        schema->children[schema->n_children++] = &parts[1 + i];
    }
out:
    return rc;
}

static void
column_release(struct ArrowArray *column)
{
    ftk_free(column->buffers);
    column->release = NULL;
}

static ftk_status
column_fill(const struct input_folder *folder, int64_t rows, struct ArrowArray *column)
{
    enum { BUFFERS = 4 }; /* three, and alignment */
    const char format = format_of(folder)[0];
    const size_t size = format == 'u' ? folder->text.size : 0;
    const void **buffers;
    int64_t *numbers;
    int32_t *narrow;
    ftk_status rc;

    FTK_ASSERT(rows * size <= INT32_MAX); /* a piece has 65,536 rows, and a name 255 bytes */
    FTK_TRY(ftk_zalloc(BUFFERS * sizeof(void *) + (rows + 1) * (sizeof(*numbers) + size),
                       (void **)&buffers));
    buffers[1] = narrow = (void *)(numbers = (void *)(buffers + BUFFERS));
    buffers[2] = numbers + rows + 1;
    for (int64_t i = 0; i <= rows && format != 'n'; i++) {
        if (format == 'l')
            numbers[i] = folder->number;
        else
            narrow[i] = (int32_t)(format == 'u' ? i * (int64_t)size : folder->number);
        memcpy((char *)(numbers + rows + 1) + i * size, folder->text.bytes, size);
    }
    *column = (struct ArrowArray){.length = rows,
                                  .null_count = format == 'n' ? rows : 0,
                                  .n_buffers = format == 'n' ? 0 : 2 + (format == 'u'),
                                  .buffers = buffers,
                                  .release = column_release};
out:
    return rc;
}

/* A part of negative length ends the array. */
static void
batch_release(struct ArrowArray *batch)
{
    for (struct ArrowArray *part = batch->private_data; part->length >= 0; part++)
        if (part->release != NULL)
            part->release(part);
    ftk_free(batch->private_data);
    batch->release = NULL;
}

ftk_status
input_folders_batch(const struct input_folders *folders, struct ArrowArray *batch)
{
    const size_t own = (size_t)batch->n_children, count = folders->count;
    struct ArrowArray wide = *batch, *parts = NULL;
    ftk_status rc;

    if (count == 0)
        return FTK_OK;
    FTK_TRY(
        ftk_zalloc((2 + count) * sizeof(*parts) + (own + count) * sizeof(void *), (void **)&parts));
    parts[1 + count].length = -1;
    wide.children = memcpy(parts + 2 + count, batch->children, own * sizeof(void *));
    wide.private_data = parts;
    wide.release = batch_release;
    for (size_t i = 0; i < count; i++) {
        FTK_TRY(column_fill(&folders->of[i], batch->offset + batch->length, &parts[1 + i]));
        wide.children[wide.n_children++] = &parts[1 + i];
    }
    parts[0] = *batch;
    *batch = wide;
out:
    if (rc != FTK_OK && parts != NULL)
        batch_release(&wide);
    return rc;
}
