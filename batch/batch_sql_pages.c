/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_sql_pages.c -- SQLTABLE and SQLPAGE: a partition's share of SQL over a
 * partitioned database.  The client's share is in client/sql, and docs/internals/wire.md has the
 * arguments.
 *
 * A node keeps no cursor between pages.  A statement's first column is an integer key, by which it
 * is ordered, and a page continues in one of two ways:
 *   - after the last key, if each row stands for one record;
 *   - after a range of record ids, if rows are computed from several records.  The range is reduced
 *     until its rows fit in a page.  So each record counts once, even while others write.
 */
#include <ctype.h>
#include <inttypes.h>
#include <string.h>

#include "batch/batch_internal.h"
#include "batch/batch_sql.h"
#include "batch/batch_sql_connection.h"
#include "batch/schema_columns.h"
#include "batch/schema_fill.h"
#include "internal/kiln_sql_frontend.h"
#include "protocol/partitions/partition_page.h"
#include "sql/sql_partitions.h"

enum { RANGE_DIVISOR = 4 };
enum { SURVEYS, TABLE, BEFORE, CONDITION, AFTER, VALUES }; /* the arguments of SQLPAGE */

struct session {
    struct batch_step *step;
    struct batch_sql_connection *connection;
    kiln_sql *sql; /* of that */
    char table[SQL_NAME_BYTES];
    kiln_container container;
    bool declared; /* see struct sql_survey */
};

static ftk_status
checked(struct session *session, kiln_status status)
{
    return batch__sql_status(session->step, session->sql, status);
}

static ftk_status
session_open(struct session *session)
{
    ftk_status rc;

    if (session->step->writer)
        return FTK_FAIL(FTK_INVALID, "a batch that writes cannot run SQL");
    FTK_TRY(batch__sql_open(session->step, &session->connection));
    session->connection->is_spent = true; /* an imposed survey replaces its tables */
    session->sql = session->connection->sql;
out:
    return rc;
}

static ftk_status
table_take(struct session *session, struct ftk_span name)
{
    if (name.size == 0 || name.size >= sizeof(session->table))
        return FTK_FAIL(FTK_INVALID, "a table's name has 1 to %d bytes", KILN_NAME_MAX);
    memcpy(session->table, name.bytes, name.size);
    session->table[name.size] = 0;
    return checked(session, sql_table_container(session->sql, session->table, &session->container));
}

/* ---- SQLTABLE ---- */

static ftk_status
survey_impose(struct session *session, struct ftk_span bytes)
{
    struct ftk_buffer *nodes = &session->step->items;
    struct ftk_reader reader = {.left = bytes};
    struct sql_survey survey = {.declared = session->declared};
    ftk_status rc;

    ftk_buffer_clear(nodes);
    for (; reader.left.size > 0; survey.count++) {
        struct sql_survey_node node = {.id = ftk_reader_varint(&reader)};

        node.parent = (uint32_t)ftk_reader_varint(&reader);
        node.field = (kiln_field)ftk_reader_varint(&reader);
        sql_survey_previous_set(&node, ftk_reader_varint(&reader));
        node.repeated = ftk_reader_u8(&reader) != 0;
        if (reader.failed || survey.count == SQL_SURVEY_NODES_MAX)
            return FTK_FAIL(FTK_INVALID, "a survey is truncated, or has over %d paths",
                            SQL_SURVEY_NODES_MAX);
        ftk_buffer_add(nodes, &node, sizeof(node));
    }
    FTK_TRY(ftk_buffer_status(nodes));
    survey.nodes = (void *)nodes->bytes;
    rc = checked(session, sql_table_impose(session->sql, session->table, &survey));
out:
    return rc;
}

static ftk_status
survey_reply(struct session *session)
{
    struct batch_step *step = session->step;
    struct sql_survey survey;
    uint64_t records;
    ftk_status rc;

    FTK_TRY(checked(session, sql_table_survey(session->sql, session->table, &survey)));
    batch_fill_survey_conceal(step, &survey);
    FTK_TRY(kiln_container_count(step->txn, session->container, &records));
    ftk_buffer_clear(&step->text);
    for (uint32_t i = 0; i < survey.count; i++) {
        ftk_buffer_varint(&step->text, survey.nodes[i].id);
        ftk_buffer_varint(&step->text, survey.nodes[i].parent);
        ftk_buffer_varint(&step->text, survey.nodes[i].field);
        ftk_buffer_varint(&step->text, sql_survey_previous_of(&survey.nodes[i]));
        ftk_buffer_u8(&step->text, survey.nodes[i].repeated);
    }
    resp_array(step->out, 2);
    resp_integer(step->out, (int64_t)records);
    resp_bulk(step->out, step->text.bytes, step->text.size);
    FTK_TRY(ftk_buffer_status(&step->text));
    /* The connection is still like a new one, so the page that follows need not open another. */
    FTK_TRY(checked(session, kiln_sql_use(session->sql, NULL)));
    session->connection->is_spent = false;
out:
    sqlite3_free(survey.nodes);
    return rc;
}

static ftk_status
columns_reply(struct session *session)
{
    struct resp_out out = session->step->out;
    char container[KILN_NAME_MAX + 1], *declaration = NULL;
    struct sql_column_info column;
    uint32_t count = 0;
    ftk_status rc;

    FTK_TRY(survey_impose(session, session->step->arguments[2]));
    FTK_TRY(
        kiln_container_name(session->step->txn, session->container, container, sizeof(container)));
    declaration = sql_table_declaration(session->sql, session->table);
    if (declaration == NULL)
        FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the columns of a table"));
    while (sql_table_column(session->sql, session->table, count, &column))
        count++;
    resp_array(out, 3 + session->declared);
    resp_text(out, container);
    resp_text(out, declaration);
    resp_array(out, count);
    for (uint32_t i = 0; sql_table_column(session->sql, session->table, i, &column); i++) {
        resp_array(out, 3 + (column.lacks != 0)); /* only if the client's survey has said so */
        resp_text(out, column.name);
        resp_integer(out, column.repeated ? KILN_GROUP : column.type);
        resp_integer(out, column.field);
        if (column.lacks != 0)
            resp_integer(out, column.lacks);
    }
    if (session->declared)
        resp_integer(out, session->container);
out:
    sqlite3_free(declaration);
    return rc;
}

ftk_status
batch__sql_table_run(struct batch_step *step)
{
    struct session session = {.step = step};
    struct ftk_span action = step->arguments[1];
    ftk_status rc;

    FTK_TRY(session_open(&session));
    FTK_TRY(table_take(&session, step->arguments[0]));
    session.declared = batch__is_word(action, "DECLARED");
    if (session.declared || batch__is_word(action, "COLUMNS"))
        rc = columns_reply(&session);
    else if (batch__is_word(action, "ALL") || batch__is_word(action, "FEW") ||
             batch__is_word(action, "SAMPLE"))
        rc = survey_reply(&session);
    else
        rc = FTK_FAIL(FTK_INVALID, "the action is FEW, SAMPLE, ALL, COLUMNS or DECLARED");
out:
    batch_sql_disconnect(session.connection);
    return rc;
}

/* ---- SQLPAGE ---- */

/* A row that may have an array ends with the shapes so far, as one more value. */
static void
shapes_put(struct ftk_buffer *rows, const kiln_sql_statement *statement, const kiln_datum *row)
{
    const kiln_datum shapes = {KILN_INT, .integer = kiln_sql_shapes(statement)};

    if (shapes.integer == KILN_SHAPES_NONE)
        return;
    for (uint32_t i = 1; i < kiln_sql_column_count(statement); i++) {
        if (row[i].type == KILN_TEXT && row[i].size > 0 && *(const char *)row[i].data == '[') {
            partition_datum_put(rows, &shapes);
            return;
        }
    }
}

/* Run the statement for the keys or ids in (after, last], until the list is full or, with `whole`,
 * to its end.  Returns FTK_NOTFOUND at the end. */
static ftk_status
rows_list(struct session *session, int64_t after, int64_t last, bool whole, struct batch_list *list)
{
    const struct ftk_span *arguments = session->step->arguments;
    struct ftk_reader values = {.left = arguments[VALUES]}; /* it may have unused ones */
    struct ftk_buffer *text = &session->step->text;
    kiln_sql_statement *statement = NULL;
    const kiln_datum *row;
    uint8_t key[8];
    ftk_status rc;

    ftk_buffer_clear(text);
    ftk_buffer_add(text, arguments[BEFORE].bytes, arguments[BEFORE].size);
    if (after > 0 || last < INT64_MAX) {
        ftk_buffer_add(text, arguments[CONDITION].bytes, arguments[CONDITION].size);
        ftk_buffer_printf(text, " BETWEEN %" PRIu64 " AND %" PRId64, (uint64_t)after + 1, last);
    }
    ftk_buffer_add(text, arguments[AFTER].bytes, arguments[AFTER].size);
    FTK_TRY(ftk_buffer_status(text));
    FTK_TRY(checked(session, kiln_sql_prepare(session->sql, (char *)text->bytes, text->size, NULL,
                                              &statement)));
    if (statement == NULL || kiln_sql_column_count(statement) == 0)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the statement returns no rows"));
    FTK_TRY(batch_sql_start(session->sql, statement, &values));
    while ((whole || !batch__list_is_full(list)) &&
           (rc = kiln_sql_step(statement, &row)) == FTK_OK) {
        if (row[0].type != KILN_INT) /* an aggregate of no records */
            continue;
        for (uint32_t i = 1; i < kiln_sql_column_count(statement); i++) {
            partition_datum_put(&list->rows, &row[i]);
            if (list->rows.size + list->index.size > BATCH_REPLY_MAX)
                FTK_TRY(batch__too_big());
        }
        shapes_put(&list->rows, statement, row);
        batch__list_add(list, partition_id_key((uint64_t)row[0].integer, key));
    }
    rc = rc == FTK_NOTFOUND ? rc : checked(session, rc);
out:
    kiln_sql_finalize(statement);
    return rc;
}

/* The id of the last of the next `records` records; INT64_MAX if there are fewer. */
static ftk_status
range_end(struct session *session, int64_t after, uint64_t records, int64_t *last_out)
{
    kiln_term later = {.op = KILN_OP_GT};
    kiln_column by_id = {0};
    kiln_datum bound = {KILN_INT, .integer = after};
    kiln_query_options options = {.size = sizeof(options),
                                  .container = session->container,
                                  .where = &later,
                                  .where_count = 1,
                                  .order = &by_id,
                                  .order_count = 1};
    kiln_query_args args = {sizeof(args), &bound, 1, .limit = 1, .offset = records - 1};
    kiln_query *query = NULL;
    kiln_rows rows;
    ftk_status rc;

    *last_out = INT64_MAX;
    FTK_TRY(kiln_query_new(session->step->txn, &options, &query));
    FTK_TRY(kiln_query_start(query, session->step->txn, &args));
    rc = kiln_query_next(query, session->step->txn, 1, &rows);
    if (rc == FTK_OK && rows.ids[0] < INT64_MAX)
        *last_out = (int64_t)rows.ids[0];
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_query_free(query);
    return rc;
}

static ftk_status
range_list(struct session *session, struct batch_list *list)
{
    const struct batch_page *page = &session->step->page;
    struct ftk_reader continuation = {.left = page->continuation};
    bool resumes = ftk_reader_u8(&continuation) == BATCH_SQL_RANGE_AFTER;
    int64_t after = resumes ? (int64_t)(ftk_reader_u64(&continuation) & INT64_MAX) : 0;
    uint64_t records = resumes ? ftk_reader_u64(&continuation) : 0; /* 0: all */
    int64_t last = INT64_MAX;
    ftk_status rc;

    list->limit = UINT64_MAX;
    for (;;) {
        if (records != 0)
            FTK_TRY(range_end(session, after, records, &last));
        rc = rows_list(session, after, last, records == 1, list);
        if (rc != FTK_OK)
            break;
        batch__list_clear(list);
        if (records == 0)
            FTK_TRY(kiln_container_count(session->step->txn, session->container, &records));
        records = records > RANGE_DIVISOR ? records / RANGE_DIVISOR : 1;
        FTK_TRY(batch__time_check(session->step));
    }
    ftk_buffer_clear(&list->next);
    if (last < INT64_MAX) {
        bool sparse = list->rows.size + list->index.size < page->bytes / 3;

        ftk_buffer_u8(&list->next, BATCH_SQL_RANGE_AFTER);
        ftk_buffer_u64(&list->next, (uint64_t)last);
        ftk_buffer_u64(&list->next, sparse ? 2 * records : records);
    }
out:
    return rc;
}

static ftk_status
paths_add(struct session *session)
{
    const struct ftk_span *arguments = session->step->arguments;
    struct ftk_buffer *text = &session->step->text;

    ftk_buffer_clear(text);
    ftk_buffer_add(text, arguments[BEFORE].bytes, arguments[BEFORE].size);
    ftk_buffer_add(text, arguments[AFTER].bytes, arguments[AFTER].size);
    ftk_buffer_u8(text, 0);
    if (text->failed)
        return ftk_buffer_status(text);
    return checked(session, sql_table_paths_add(session->sql, session->table, (char *)text->bytes));
}

/* The instant in a statement's first comment, or 0. */
static int64_t
now_of(struct ftk_span text)
{
    enum { DIGITS_MAX = 15 };
    const size_t start = strlen(BATCH_SQL_NOW);
    int64_t now_ms = 0;

    if (text.size < start || memcmp(text.bytes, BATCH_SQL_NOW, start) != 0)
        return 0;
    for (size_t at = start; at < text.size && at < start + DIGITS_MAX && isdigit(text.bytes[at]);
         at++)
        now_ms = 10 * now_ms + (text.bytes[at] - '0');
    return now_ms;
}

ftk_status
batch__sql_page_run(struct batch_step *step)
{
    struct ftk_reader surveys = {.left = step->arguments[SURVEYS]};
    struct session session = {.step = step};
    struct batch_list list;
    ftk_status rc;

    batch__list_open(step, 0, &list);
    if (!list.paged)
        return FTK_FAIL(FTK_INVALID, "PAGE must precede this operation");
    FTK_TRY(schema_columns_guard(step, step->arguments[AFTER]));
    FTK_TRY(session_open(&session));
    sql_clock_pin(session.sql, now_of(step->arguments[BEFORE]));
    session.declared = surveys.left.size > 0 && surveys.left.bytes[0] == 0;
    (void)ftk_reader_span(&surveys, session.declared);
    while (surveys.left.size > 0) {
        FTK_TRY(table_take(&session, partition_span_get(&surveys)));
        FTK_TRY(survey_impose(&session, partition_span_get(&surveys)));
        FTK_TRY(paths_add(&session));
    }
    if (step->arguments[TABLE].size > 0) {
        FTK_TRY(table_take(&session, step->arguments[TABLE]));
        rc = range_list(&session, &list);
    } else {
        rc = rows_list(&session, (int64_t)(partition_key_id(list.after) & INT64_MAX), INT64_MAX,
                       false, &list);
    }
    rc = batch__list_end(&list, rc);
out:
    batch_sql_disconnect(session.connection);
    batch__list_close(&list);
    return rc;
}
