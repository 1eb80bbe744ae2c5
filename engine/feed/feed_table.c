/* SPDX-License-Identifier: Apache-2.0 */
/* engine/feed/feed_table.c -- see feed_table.h. */
#include "engine/feed/feed_table.h"

#include <stdio.h>
#include <string.h>

#include "engine/records/store/stored_sql.h"
#include "internal/kiln_frontend.h"

enum role { PLAIN, ARRAY, INDEX_KEY };

struct column {
    uint32_t field;
    enum role role;
};

static bool
ends_type(const struct stored_sql *tokens)
{
    static const char *const words[] = {"CONSTRAINT", "DEFAULT", "COLLATE", "REFERENCES"};

    for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++)
        if (stored_sql_is_keyword(tokens, words[i]))
            return true;
    return false;
}

/* A type that ends with ARRAY or [] is an array, unless SQL has given it a field of any type.
 * With MAYBE ARRAY, each row has its own shape. */
static void
columns_read(const struct dict *dict, kiln_container container, struct stored_sql *tokens,
             struct ftk_buffer *columns)
{
    uint32_t field = 0;

    for (int item = -1; stored_sql_next(tokens);) {
        if (tokens->depth != 1)
            continue;
        if (item != tokens->commas) {
            item = tokens->commas;
            field = dict_field_resolve(dict, container, tokens->text, strlen(tokens->text));
            if (field != 0 && dict_field_is_computed(dict, field))
                ftk_buffer_add(columns, &(struct column){field, PLAIN}, sizeof(struct column));
        } else if (field == 0 || ends_type(tokens) || stored_sql_is_maybe_array(tokens)) {
            field = 0;
        } else if (stored_sql_is_array(tokens) &&
                   dict_column_type(dict, container, field) != KILN_ANY) {
            ftk_buffer_add(columns, &(struct column){field, ARRAY}, sizeof(struct column));
        }
    }
}

ftk_status
feed_table_read(struct records_txn *state, const struct feed_request *request,
                const struct dict_container *container, struct ftk_buffer *columns,
                struct feed_table *table_out)
{
    const bool is_own = request->declarations == NULL;
    char key[KILN_KEY_MAX];
    const int size =
        snprintf(key, sizeof(key), "%s%s", is_own ? "" : request->prefix, container->name);
    kiln_slice text;
    kiln_coll coll;
    ftk_status rc;

    FTK_ASSERT(size > 0 && (size_t)size < sizeof(key));
    *table_out = (struct feed_table){.first = columns->size / sizeof(struct column)};
    FTK_TRY(kiln_coll_open(state->txn, is_own ? "kiln.sql" : request->declarations, 0, &coll));
    FTK_TRY(kiln_get(state->txn, coll, key, (size_t)size, &text));
    const char *at = text.size > 0 ? text.data : "";

    columns_read(state->dict, container->number,
                 &(struct stored_sql){.at = at, .end = at + text.size}, columns);
    table_out->is_declared = true;
    table_out->count = columns->size / sizeof(struct column) - table_out->first;
    rc = ftk_buffer_status(columns);
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A computed field that the statement does not name is the key of an index. */
static enum role
role_of(const struct dict *dict, const struct feed_table *table, const struct ftk_buffer *columns,
        uint32_t field)
{
    const struct column *entries = (const void *)columns->bytes;

    for (size_t i = table->first + table->count; i-- > table->first;)
        if (entries[i].field == field)
            return entries[i].role;
    return dict->computed_count > 0 && dict_field_is_computed(dict, field) ? INDEX_KEY : PLAIN;
}

ftk_status
feed_table_row(const struct dict *dict, const struct feed_table *table,
               const struct ftk_buffer *columns, struct ftk_buffer *items,
               struct kiln_record *scratch, const struct kiln_record **row_inout)
{
    const struct kiln_record *record = *row_inout;
    bool may_differ = false;
    size_t count = record->item_count, kept = 0;
    ftk_status rc;

    for (uint32_t i = 0; i < count && !may_differ; i++)
        may_differ = record->items[i].depth == 0 &&
                     role_of(dict, table, columns, record->items[i].field) != PLAIN;
    if (!may_differ)
        return FTK_OK;
    ftk_buffer_clear(items);
    kiln_item *from = (void *)ftk_buffer_reserve(items, 4 * count * sizeof(*from));

    FTK_TRY(ftk_buffer_status(items));
    FTK_TRY(kiln_record_items_marked(record, from, count, &count));
    kiln_item *to = from + count;

    for (size_t at = 0, end; at < count; at = end) { /* one column's items, with their marks */
        kiln_item mark = {.field = from[at].field, .type = KILN_MARK, .integer = KILN_MARK_OPEN};
        const enum role role = role_of(dict, table, columns, mark.field);
        size_t values = 0, brackets = 0;

        for (end = at; end < count && (from[end].depth > 0 || from[end].field == mark.field);
             end++) {
            values += from[end].depth == 0 && from[end].type != KILN_MARK;
            brackets += from[end].depth == 0 && from[end].type == KILN_MARK &&
                        from[end].integer != KILN_MARK_LITERAL;
        }
        const bool wraps = values == 1 && brackets == 0 && role == ARRAY;

        if (role == INDEX_KEY)
            continue;
        if (wraps)
            to[kept++] = mark;
        memcpy(to + kept, from + at, (end - at) * sizeof(*to));
        kept += end - at;
        mark.integer = KILN_MARK_CLOSE;
        if (wraps)
            to[kept++] = mark;
    }
    FTK_ASSERT(kept <= 3 * count);
    kiln_record_clear(scratch);
    FTK_TRY(kiln_record_append(scratch, to, kept));
    scratch->stored.version = record->stored.version;
    *row_inout = scratch;
out:
    return rc;
}
