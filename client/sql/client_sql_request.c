/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_request.c -- writes the SELECT that a scan sends to the partitions. */
#include <inttypes.h>

#include "client/sql/client_sql_scan_internal.h"

/* A temporary table names the column of condition n "vn", and it has no collations. */
void
client_scan_subject_write(const struct scan *scan, uint32_t n, bool cached, struct ftk_buffer *text)
{
    const struct condition *condition = &scan->conditions[n];
    const char *collation = condition->collation;

    if (cached)
        ftk_buffer_printf(text, "v%u", n);
    else if (condition->column == ROWID)
        ftk_buffer_printf(text, "%s", scan->table->rowid);
    else
        client_sql_name_write(text, scan->table->columns[condition->column].name);
    if (cached && collation == NULL && type_of(scan, condition->column) == KILN_DATETIME)
        collation = SQL_TIME_COLLATION;
    if (collation != NULL) {
        ftk_buffer_printf(text, " COLLATE ");
        client_sql_name_write(text, collation);
    }
}

static void
operand_write(struct cursor *cursor, uint32_t n, bool as_key)
{
    const struct ftk_span bytes = {cursor->operands.bytes + cursor->at[n].offset,
                                   cursor->at[n].size};

    if (as_key) {
        kiln_datum key = partition_datum_get(&(struct ftk_reader){.left = bytes});

        sql_forms_key(&key);
        partition_datum_put(&cursor->values, &key);
    } else {
        ftk_buffer_add(&cursor->values, bytes.bytes, bytes.size);
    }
}

/* Without a cursor, it writes one parameter for each operand. */
void
client_scan_where_write(const struct scan *scan, struct cursor *cursor, uint32_t mask, bool cached,
                        struct ftk_buffer *text)
{
    for (uint32_t n = 0; n < scan->count; n++) {
        const struct condition *condition = &scan->conditions[n];
        uint32_t count = cursor != NULL ? cursor->at[n].count : has_operand(condition->op);

        if ((mask >> n & 1) == 0)
            continue;
        ftk_buffer_printf(text, (mask & ((1U << n) - 1)) == 0 ? " WHERE " : " AND ");
        client_scan_subject_write(scan, n, cached, text);
        ftk_buffer_printf(text, " %s", condition->list ? "IN (" : operator_text(condition->op));
        for (uint32_t i = 0; i < count; i++)
            ftk_buffer_printf(text, i > 0 ? ", ?" : condition->list ? "?" : " ?");
        if (condition->list)
            ftk_buffer_u8(text, ')');
        if (cursor != NULL && cursor->at[n].size > 0)
            operand_write(cursor, n, cached && condition->hint != 0);
    }
}

/* Each column follows a comma, except that the first follows `start`. */
static void
columns_write(const struct scan *scan, const char *start, struct ftk_buffer *text)
{
    for (uint32_t i = 0; i < scan->table->column_count; i++) {
        if (!is_used(scan, i))
            continue;
        ftk_buffer_printf(text, "%s", start);
        client_sql_name_write(text, scan->table->columns[i].name);
        start = ", ";
    }
}

static bool
uses_columns(const struct scan *scan)
{
    uint32_t count = scan->table->column_count;

    return (count > LAST_USED_BIT ? scan->used : scan->used & ((UINT64_C(1) << count) - 1)) != 0;
}

/*
 * The row of a group has the id and the columns of one of its records.  So the client can evaluate
 * GROUP BY, and any expression outside of an aggregate, as the statement has them.
 */
static void
split_write(const struct scan *scan, bool is_sent, struct request *request)
{
    const struct split *split = &scan->table->sql->split;
    const char *rowid = scan->table->rowid;
    bool has_record = split->kind != SPLIT_GROUPS || split->uses_rowid || uses_columns(scan);
    bool checks_version = is_sent && split->versioned;

    if (is_sent && split->has_dates)
        ftk_buffer_printf(request->before, BATCH_SQL_NOW "%" PRId64 "*/", scan->table->sql->now_ms);
    if (split->kind == SPLIT_TOP) {
        ftk_buffer_printf(request->before, "SELECT * FROM (SELECT %s AS \"kiln:id\"", rowid);
    } else {
        ftk_buffer_printf(request->before, "SELECT %s", has_record ? rowid : "0");
    }
    columns_write(scan, ", ", request->before);
    client_sql_append(request->before, &split->partials);
    client_sql_append(request->before, &split->source);
    if (checks_version) {
        ftk_buffer_printf(request->before, split->has_where ? " AND " : " WHERE ");
        client_sql_version_check_write(request->before);
    }
    client_sql_append(split->kind == SPLIT_TOP ? request->before : request->after, &split->tail);
    if (split->kind == SPLIT_TOP) {
        ftk_buffer_u8(request->before, ')');
        ftk_buffer_printf(request->condition, " WHERE \"kiln:id\"");
    } else {
        ftk_buffer_printf(request->condition, " %s %s",
                          split->has_where || checks_version ? "AND" : "WHERE", rowid);
    }
    request->aggregates =
        split->kind == SPLIT_GROUPS || (split->kind == SPLIT_DISTINCT && uses_columns(scan));
    if (split->kind == SPLIT_DISTINCT)
        columns_write(scan, " GROUP BY ", request->after);
    ftk_buffer_printf(request->after, " ORDER BY 1");
}

void
client_scan_request_write(const struct scan *scan, struct cursor *cursor, uint32_t mask,
                          struct request *request)
{
    const struct remote_table *table = scan->table;

    if (table->sql->split.kind != SPLIT_NONE) {
        split_write(scan, cursor != NULL, request);
        return;
    }
    ftk_buffer_printf(request->before, "SELECT %s", table->rowid);
    columns_write(scan, ", ", request->before);
    for (uint32_t i = 0; i < table->column_count; i++) {
        if (!is_tagged(scan, i))
            continue;
        ftk_buffer_printf(request->before, ", " SQL_TAG_FUNCTION "(");
        client_sql_name_write(request->before, table->columns[i].name);
        ftk_buffer_printf(request->before, ")");
    }
    ftk_buffer_printf(request->before, " FROM ");
    client_sql_name_write(request->before, table->name);
    client_scan_where_write(scan, cursor, mask, false, request->before);
    ftk_buffer_printf(request->condition, " %s %s", mask != 0 ? "AND" : "WHERE", table->rowid);
    request->aggregates = table->kind == REMOTE_EACH; /* a record has several rows */
    ftk_buffer_printf(request->after, request->aggregates ? " ORDER BY 1, 3" : " ORDER BY 1");
}
