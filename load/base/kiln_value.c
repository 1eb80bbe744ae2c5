/* SPDX-License-Identifier: Apache-2.0 */
/* load/base/kiln_value.c -- see kiln_value.h. */
#include "load/base/kiln_value.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "internal/kiln_frontend.h"
#include "load/base/kiln_text.h"

static const char *const type_names[] = {
    [KILN_TEXT] = "text",   [KILN_INT] = "int",     [KILN_DOUBLE] = "double",
    [KILN_BOOL] = "bool",   [KILN_BYTES] = "bytes", [KILN_DATETIME] = "datetime",
    [KILN_GROUP] = "group", [KILN_ANY] = "any",
};

const char *
load_type_name(kiln_type type)
{
    FTK_ASSERT(type >= KILN_TEXT && type <= KILN_ANY);
    return type_names[type];
}

kiln_type
load_type_find(const char *name, size_t name_size)
{
    for (kiln_type type = KILN_TEXT; type <= KILN_ANY; type++)
        if (strlen(type_names[type]) == name_size && memcmp(type_names[type], name, name_size) == 0)
            return type;
    return 0;
}

bool
load_is_formula(struct ftk_text text)
{
    size_t at = 0;

    while (at < text.size && text.bytes[at] == '\'')
        at++;
    while (at < text.size && (uint8_t)text.bytes[at] <= ' ') /* spreadsheets skip white space */
        at++;
    return at < text.size && strchr("=+-@", text.bytes[at]) != NULL;
}

ftk_status
load_error_at(ftk_status status, const char *format, ...)
{
    char place[FTK_ERROR_TEXT_MAX];
    struct ftk_error error;
    va_list args;

    if (status == FTK_OK)
        return status;
    ftk_error_copy(&error, status);
    va_start(args, format);
    vsnprintf(place, sizeof(place), format, args);
    va_end(args);
    return FTK_FAIL(status, "%s: %s", place, error.text);
}

/* ---- the library's text forms, in buffers ---------------------------------------------------- */

static void
item_write(struct ftk_buffer *out, const kiln_item *item,
           kiln_status (*write)(const kiln_item *, char *, size_t, size_t *))
{
    size_t size = 64;
    char *to;

    while ((to = (char *)ftk_buffer_reserve(out, size + 1)) != NULL) {
        kiln_status status = write(item, to, out->capacity - out->size, &size);

        if (status == KILN_OK) {
            out->size += size;
            return;
        }
        FTK_ASSERT(status == KILN_TRUNCATED);
    }
}

void
load_value_write(struct ftk_buffer *out, const kiln_item *item)
{
    item_write(out, item, kiln_item_to_text);
}

void
load_value_json(struct ftk_buffer *out, const kiln_item *item)
{
    item_write(out, item, kiln_item_to_json);
}

/* The beginning of a text, for a message of one line. */
static ftk_status
value_refuse(const char *text, size_t size, const char *wanted)
{
    enum { SHOWN = 32 };
    char shown[LOAD_ESCAPED_MAX * SHOWN];
    size_t shown_size = load_put_escaped(shown, text, size < SHOWN ? size : SHOWN);

    return FTK_FAIL(FTK_INVALID, "\"%.*s%s\" is not %s", (int)shown_size, shown,
                    size > SHOWN ? "..." : "", wanted);
}

ftk_status
load_value_read(kiln_type type, const char *text, size_t size, struct ftk_buffer *scratch,
                kiln_item *item_out)
{
    void *own = NULL;

    FTK_ASSERT(type >= KILN_TEXT && type <= KILN_ANY && type != KILN_GROUP);
    ftk_buffer_clear(scratch);
    if (type != KILN_TEXT && (own = ftk_buffer_reserve(scratch, size + 1)) == NULL)
        return ftk_buffer_status(scratch);
    return kiln_item_from_text(type, text, size, own, item_out);
}

ftk_status
load_id_read(const char *text, size_t size, uint64_t *id_out)
{
    bool good = true;

    *id_out = 0;
    for (size_t i = 0; i < size && good; i++)
        good = text[i] >= '0' && text[i] <= '9' && !__builtin_mul_overflow(*id_out, 10, id_out) &&
               !__builtin_add_overflow(*id_out, text[i] - '0', id_out);
    return good && *id_out != 0 ? FTK_OK : value_refuse(text, size, "an id from 1 to 2^64-1");
}

ftk_status
load_value_append(kiln_record *record, kiln_field field, const kiln_item *item)
{
    switch ((int)item->type) {
    case KILN_TEXT: return kiln_record_text(record, field, item->data.data, item->data.size);
    case KILN_INT: return kiln_record_int(record, field, item->integer);
    case KILN_DOUBLE: return kiln_record_double(record, field, item->real);
    case KILN_BOOL: return kiln_record_bool(record, field, item->integer != 0);
    case KILN_BYTES: return kiln_record_bytes(record, field, item->data.data, item->data.size);
    case KILN_GROUP:
        return kiln_record_append(record, &(kiln_item){.field = field, .type = KILN_GROUP}, 1);
    case KILN_MARK:
        FTK_ASSERT(item->field == field && item->depth == 0);
        return kiln_record_append(record, item, 1);
    default:
        FTK_ASSERT(item->type == KILN_DATETIME);
        return kiln_record_datetime(record, field, item->integer);
    }
}

ftk_status
load_record_json(struct ftk_buffer *out, kiln_txn *txn, const kiln_record *record, uint64_t id)
{
    ftk_status rc = FTK_TRUNCATED;
    size_t size = 1024;

    while (rc == FTK_TRUNCATED) {
        char *to = (char *)ftk_buffer_reserve(out, size + 1);

        rc = to == NULL ? ftk_buffer_status(out)
                        : (ftk_status)kiln_record_to_json(txn, record, id, to,
                                                          out->capacity - out->size, &size);
    }
    if (rc == FTK_OK)
        out->size += size;
    return rc;
}
