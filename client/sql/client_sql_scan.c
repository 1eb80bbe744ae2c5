/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_scan.c -- the virtual table whose rows come from the partitions.
 *
 * A *scan* is one use of a table in SQLite's plan, and a *run* is one xFilter of it.  A run sends a
 * SELECT to the partitions and merges their rows by record id.  SQLite checks every condition
 * again, so a run may omit any of them.  The exception is an *exact* one, whose operand may be
 * random (sql_random.c).
 *
 * An inner loop would cost a round trip for each run.  So once its runs have cost as much as
 * reading the table, the scan copies the table into a temporary database, and indexes it there.
 */
#include "client/sql/client_sql_scan_internal.h"
#include "client/sql/client_sql_unique.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"

enum {
    LIST_VALUES_MAX = 2000,
    OPERAND_BYTES_MAX = 64 << 10,
    FIRST_ROWS = 1024, /* of a run that may stop early */
};
#define SCRATCH_SETUP                                                                              \
    "PRAGMA journal_mode = OFF; PRAGMA page_size = 4096; PRAGMA max_page_count = 262144; BEGIN"

void
client_sql_name_write(struct ftk_buffer *text, const char *name)
{
    ftk_buffer_u8(text, '"');
    for (; *name != '\0'; name++)
        ftk_buffer_add(text, *name == '"' ? "\"\"" : name, *name == '"' ? 2 : 1);
    ftk_buffer_u8(text, '"');
}

/* ---- operands ---- */

/* Does the statement read a column with numeric affinity that can hold a text? */
static bool
reads_numeric_texts(const struct client_sql *sql)
{
    for (size_t n = 0; n < sql->scans.size / sizeof(void *); n++) {
        const struct scan *scan = ((struct scan **)(void *)sql->scans.bytes)[n];

        for (uint32_t i = 0; i < scan->table->column_count; i++)
            if (converts(scan, (int)i) && is_used(scan, i))
                return true;
    }
    return false;
}

/* A text from a column with numeric affinity makes SQLite compare '5' as 5, which is below any
 * text.  All texts that look like numbers sort below ':', so a greater bound has them anyway. */
static bool
may_miss_numbers(const struct cursor *cursor, const struct condition *condition,
                 sqlite3_value *value, const kiln_datum *text)
{
    return (condition->op == SQLITE_INDEX_CONSTRAINT_LT ||
            condition->op == SQLITE_INDEX_CONSTRAINT_LE) &&
           !condition->literal && !sqlite3_value_frombind(value) &&
           !converts(cursor->scan, condition->column) &&
           (condition->collation != NULL || text->size == 0 ||
            *(const uint8_t *)text->data < ':') &&
           reads_numeric_texts(cursor->sql);
}

/* The operand of a hint is kept even if it is not sent, because a copy can search for its key. */
static ftk_status
hint_operand_add(struct cursor *cursor, uint32_t n, sqlite3_value *value)
{
    const bool has_forms = cursor->scan->conditions[n].hint == SQL_HINT_CONVERTS;
    kiln_datum datum;

    if (!sql_datum_of_value(value, &datum))
        return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
    if (datum.size > OPERAND_BYTES_MAX || !(has_forms || sql_converts_no_text(&datum)))
        cursor->usable &= ~(1U << n);
    cursor->at[n].count = 1;
    partition_datum_put(&cursor->operands, &datum);
    return ftk_buffer_status(&cursor->operands);
}

/* A parameter has no affinity, so only a value of the column's own class is sure to compare alike.
 * An untyped column may have texts that the other side converts to numbers. */
static ftk_status
operand_add(struct cursor *cursor, uint32_t n, sqlite3_value *value)
{
    const struct condition *condition = &cursor->scan->conditions[n];
    uint32_t type = type_of(cursor->scan, condition->column);
    bool numeric = type == KILN_INT || type == KILN_DOUBLE || type == KILN_BOOL;
    kiln_datum datum;
    bool fits;

    if (!(numeric ? sql_number_of_value(value, &datum) : sql_datum_of_value(value, &datum)))
        return FTK_FAIL(FTK_NOMEM, "out of memory for a value");
    fits = numeric              ? datum.type == KILN_INT || datum.type == KILN_DOUBLE
           : type == KILN_BYTES ? datum.type == KILN_BYTES
                                : datum.type == KILN_TEXT;
    if (type == KILN_DATETIME && (datum.type == KILN_INT || datum.type == KILN_DOUBLE) &&
        !condition->literal && !condition->list && !sqlite3_value_frombind(value) &&
        cursor->sql->cursor_count > 1) /* as sql/read/sql_conditions.c does */
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "cannot compare date-time column %.64s.%.64s with a number that may come "
                        "from a column; use CAST(... AS TEXT)",
                        cursor->scan->table->name,
                        cursor->scan->table->columns[condition->column].name);
    if (condition->exact && !fits && datum.type != KILN_DATUM_NULL) {
        datum = (kiln_datum){KILN_TEXT, 1, .data = "x"}; /* each text and blob exceeds a number */
        fits = true;
    } else if (fits && datum.type == KILN_TEXT && type != KILN_DATETIME) {
        fits = !may_miss_numbers(cursor, condition, value, &datum);
    }
    if ((!fits && datum.type != KILN_DATUM_NULL) ||
        (is_search(condition->op) && type != KILN_TEXT) ||
        ++cursor->at[n].count > LIST_VALUES_MAX ||
        cursor->operands.size - cursor->at[n].offset + datum.size > OPERAND_BYTES_MAX)
        cursor->usable &= ~(1U << n);
    else
        partition_datum_put(&cursor->operands, &datum);
    return ftk_buffer_status(&cursor->operands);
}

static ftk_status
operands_read(struct cursor *cursor, sqlite3_value **argv)
{
    const struct scan *scan = cursor->scan;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&cursor->operands);
    cursor->usable = (1U << scan->count) - 1;
    for (uint32_t n = 0; n < scan->count; n++) {
        const struct condition *condition = &scan->conditions[n];
        sqlite3_value *value = argv[n];
        int code = condition->list ? sqlite3_vtab_in_first(argv[n], &value) : SQLITE_OK;

        cursor->at[n] = (struct operand){.offset = cursor->operands.size};
        while (code == SQLITE_OK && has_operand(condition->op) && (cursor->usable >> n & 1) != 0) {
            FTK_TRY((condition->hint != 0 ? hint_operand_add : operand_add)(cursor, n, value));
            code = condition->list ? sqlite3_vtab_in_next(argv[n], &value) : SQLITE_DONE;
        }
        if (code != SQLITE_OK && code != SQLITE_DONE)
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the values of IN"));
        cursor->at[n].size = cursor->operands.size - cursor->at[n].offset;
        FTK_TRY(FTK_CHECK(!condition->exact || (cursor->usable >> n & 1) != 0));
    }
    if (scan->table->kind == REMOTE_EACH && (cursor->usable & 3) != 3)
        rc = FTK_FAIL(FTK_INVALID, "the arguments of kiln_each must be texts");
out:
    return rc;
}

static struct ftk_reader
operand_reader(const struct cursor *cursor, uint32_t n)
{
    if (cursor->at[n].size == 0)
        return (struct ftk_reader){0};
    return (struct ftk_reader){
        .left = {cursor->operands.bytes + cursor->at[n].offset, cursor->at[n].size}};
}

/* Add the partitions of a condition's values.  Returns false if one of them could be anywhere. */
static bool
operand_route(const struct cursor *cursor, uint32_t n, struct client_partitions *set)
{
    const struct partition_map *map = cursor->sql->reading->call->map;
    bool is_id =
        cursor->scan->conditions[n].column == ROWID || cursor->scan->table->kind == REMOTE_EACH;
    bool gives_id = !is_id && cursor->scan->conditions[n].column == cursor->scan->table->id_column;
    struct ftk_reader values = operand_reader(cursor, n);

    while (values.left.size > 0) {
        kiln_datum value = partition_datum_get(&values);

        if (value.type == KILN_DOUBLE || (gives_id && value.type != KILN_INT))
            return false;
        if (gives_id)
            client_partitions_add(set,
                                  partition_map_of_id(map, partition_id_of_key(value.integer)));
        else if (value.type == KILN_INT)
            client_partitions_add(set, is_id ? partition_map_of_id(map, (uint64_t)value.integer)
                                             : partition_map_of_integer(map, value.integer));
        else if (value.type != KILN_DATUM_NULL)
            client_partitions_add(
                set, partition_map_of_key(map, (struct ftk_span){value.data, value.size}));
    }
    return true;
}

/* Add the partitions that can have rows which satisfy these conditions. */
static ftk_status
route_find(const struct cursor *cursor, uint32_t mask, struct client_partitions *set)
{
    const struct scan *scan = cursor->scan;
    bool routed = false;
    ftk_status rc = FTK_OK;

    if (scan->table->kind == REMOTE_SCHEMA) {
        client_partitions_add(set, 0);
        return rc;
    }
    for (uint32_t n = 0; n < scan->count; n++)
        if ((mask >> n & 1) != 0 && names_partition(scan, &scan->conditions[n]) &&
            operand_route(cursor, n, set))
            return rc;
    if (scan->table->kind == REMOTE_RECORDS) {
        struct client_sql_equality equalities[CONDITIONS_MAX];
        uint32_t count = 0;

        for (uint32_t n = 0; n < scan->count; n++) {
            const struct condition *at = &scan->conditions[n];

            if ((mask >> n & 1) != 0 && at->op == SQLITE_INDEX_CONSTRAINT_EQ && at->column != ROWID)
                equalities[count++] = (struct client_sql_equality){
                    (uint32_t)at->column, at->collation, operand_reader(cursor, n).left};
        }
        rc = client_sql_unique_route(scan->table, equalities, count, set, &routed);
    }
    if (!routed)
        memset(set, UINT8_MAX, sizeof(*set));
    return rc;
}

/* ---- rows ---- */

/* The cost of all requests of the statement so far, in rows. */
static uint64_t
cost_so_far(const struct client_sql *sql)
{
    return sql->reading->requests * REQUEST_ROWS + sql->reading->rows;
}

static ftk_status
stream_open(struct cursor *cursor, uint32_t mask, uint64_t rows_expected)
{
    const struct remote_table *table = cursor->scan->table;
    const struct split *split = &cursor->sql->split;
    struct client_reading *reading = cursor->sql->reading;
    struct request request = {&cursor->before, &cursor->condition, &cursor->after, false};
    struct ftk_buffer *buffers[] = {&cursor->surveys, &cursor->before, &cursor->condition,
                                    &cursor->after, &cursor->values};
    struct client_partitions partitions = split->partitions;
    struct ftk_span words[CLIENT_STREAM_WORDS_MAX] = {client__text("SQLPAGE")};
    struct client_stream_options options = {.words = words,
                                            .count = CLIENT_STREAM_WORDS_MAX,
                                            .partitions = &partitions,
                                            .guard = &table->guard,
                                            .rows_expected = rows_expected};
    ftk_status rc;

    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        ftk_buffer_clear(buffers[i]);
    reading->call->reads_again |= cursor->sql->cursor_count > 1; /* it is a join */
    client_sql_surveys_write(cursor->sql, table->kind == REMOTE_SCHEMA ? NULL : table,
                             &cursor->surveys);
    client_scan_request_write(cursor->scan, cursor, mask, &request);
    client_sql_revision_write(table, request.after);
    if (split->kind != SPLIT_NONE)
        client_sql_append(&cursor->values, &cursor->sql->values);
    else
        FTK_TRY(route_find(cursor, mask, &partitions));
    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++) {
        FTK_TRY(ftk_buffer_status(buffers[i]));
        words[i == 0 ? 1 : i + 2] = ftk_buffer_span(buffers[i]);
    }
    words[2] = client__text(request.aggregates ? table->name : "");
    if (table->kind == REMOTE_RECORDS && split->kind != SPLIT_TOP) {
        options.table = client__text(table->name);
        options.container = client_reply_span(&table->described->elements[0]);
    }
    if (table->kind == REMOTE_EACH) {
        struct ftk_reader argument = operand_reader(cursor, 0);
        kiln_datum name = partition_datum_get(&argument);

        words[2] = (struct ftk_span){name.data, name.size};
    }
    rc = client_stream_open(reading, &options, &cursor->stream);
out:
    return rc;
}

static ftk_status
scratch_status(const struct client_sql *sql, int code)
{
    if (code == SQLITE_OK || code == SQLITE_ROW || code == SQLITE_DONE)
        return FTK_OK;
    if (code == SQLITE_FULL)
        return FTK_FAIL(FTK_TOOBIG, "the inner tables of the statement exceed 1 GiB or the space "
                                    "for temporary files; filter them further");
    return FTK_FAIL(code == SQLITE_NOMEM ? FTK_NOMEM : FTK_IO, "a temporary table: %s",
                    sqlite3_errmsg(sql->scratch));
}

static ftk_status
row_next(struct cursor *cursor)
{
    const struct scan *scan = cursor->scan;
    uint32_t count = scan->table->column_count;
    struct ftk_reader row;
    ftk_status rc;

    if (cursor->stream != NULL) {
        FTK_TRY(client_stream_next(cursor->stream, &cursor->row));
        cursor->key = (int64_t)partition_key_id(cursor->row.key);
    } else {
        int code = sqlite3_step(scan->lookup);

        cursor->row.ended = code != SQLITE_ROW;
        FTK_TRY(scratch_status(cursor->sql, code));
        cursor->key = sqlite3_column_int64(scan->lookup, 0);
        cursor->row.bytes.bytes = sqlite3_column_blob(scan->lookup, 1);
        cursor->row.bytes.size = (size_t)sqlite3_column_bytes(scan->lookup, 1);
    }
    row = (struct ftk_reader){.left = cursor->row.bytes};
    for (uint32_t i = 0; i < count + cursor->sql->split.partial_count && !cursor->row.ended; i++)
        if (i >= count || is_used(scan, i))
            cursor->columns[i] = partition_datum_get(&row);
    for (uint32_t i = 0; i < count && !cursor->row.ended; i++)
        if (is_tagged(scan, i))
            cursor->columns[count + i] = partition_datum_get(&row);
    if (!cursor->row.ended && row.left.size > 0)
        cursor->sql->shapes |= partition_datum_get(&row).integer & KILN_SHAPES_BOTH;
    if (row.failed)
        rc = client_answer_malformed();
out:
    return rc;
}

static void
stream_close(struct cursor *cursor)
{
    client_stream_close(cursor->stream);
    cursor->stream = NULL;
}

/* ---- inner loops ---- */

/* The text is cleared.  With `statement_out` it is only compiled. */
static ftk_status
scratch_run(struct client_sql *sql, struct ftk_buffer *text, sqlite3_stmt **statement_out)
{
    ftk_status rc;

    ftk_buffer_u8(text, 0);
    FTK_TRY(ftk_buffer_status(text));
    if (sql->scratch == NULL) {
        FTK_TRY(scratch_status(sql, sql_bare_connect("", &sql->scratch) == KILN_OK ? SQLITE_OK
                                                                                   : SQLITE_NOMEM));
        FTK_TRY(scratch_status(sql, sqlite3_exec(sql->scratch, SCRATCH_SETUP, NULL, NULL, NULL)));
    }
    rc = scratch_status(
        sql, statement_out != NULL
                 ? sqlite3_prepare_v2(sql->scratch, (char *)text->bytes, -1, statement_out, NULL)
                 : sqlite3_exec(sql->scratch, (char *)text->bytes, NULL, NULL, NULL));
out:
    ftk_buffer_release(text);
    return rc;
}

static ftk_status
cache_insert(struct cursor *cursor, sqlite3_stmt *insert)
{
    const struct scan *scan = cursor->scan;
    kiln_datum id = {KILN_INT, .integer = cursor->key};
    kiln_datum row = {KILN_BYTES, (uint32_t)cursor->row.bytes.size,
                      .data = cursor->row.bytes.bytes};
    int code = sql_bind(insert, 1, &id, SQLITE_STATIC) | sql_bind(insert, 2, &row, SQLITE_STATIC);
    ftk_status rc;

    for (uint32_t n = 0; n < scan->count; n++) {
        int column = scan->conditions[n].column;

        if ((scan->varying >> n & 1) == 0)
            continue;
        kiln_datum value = column == ROWID ? id : cursor->columns[column];

        if (scan->conditions[n].hint != 0)
            sql_forms_key(&value);
        code |= sql_bind(insert, 3 + (int)n, &value, SQLITE_STATIC);
    }
    rc = scratch_status(cursor->sql, code != SQLITE_OK ? code : sqlite3_step(insert));
    sqlite3_reset(insert);
    return rc;
}

/* Copy the rows that satisfy the conditions which have been the same in all runs. */
static ftk_status
cache_fill(struct cursor *cursor)
{
    struct client_sql *sql = cursor->sql;
    struct scan *scan = cursor->scan;
    uint32_t number = ++sql->cache_count;
    struct ftk_buffer text = {0};
    sqlite3_stmt *insert = NULL;
    ftk_status rc;

    ftk_buffer_printf(&text, "CREATE TABLE t%u(id, bytes", number);
    for (uint32_t n = 0; n < scan->count; n++)
        ftk_buffer_printf(&text, ", v%u%s", n,
                          converts(scan, scan->conditions[n].column) ? " NUMERIC" : "");
    ftk_buffer_u8(&text, ')');
    FTK_TRY(scratch_run(sql, &text, NULL));
    ftk_buffer_printf(&text, "INSERT INTO t%u VALUES (?, ?", number);
    for (uint32_t n = 0; n < scan->count; n++)
        ftk_buffer_printf(&text, ", ?");
    ftk_buffer_u8(&text, ')');
    FTK_TRY(scratch_run(sql, &text, &insert));
    FTK_TRY(stream_open(cursor, cursor->usable & ~scan->varying, 0));
    while ((rc = row_next(cursor)) == FTK_OK && !cursor->row.ended)
        FTK_TRY(cache_insert(cursor, insert));
    FTK_TRY(rc);
    for (uint32_t n = 0; n < scan->count; n++) {
        if ((scan->varying >> n & 1) == 0 || is_search(scan->conditions[n].op))
            continue;
        ftk_buffer_printf(&text, "CREATE INDEX i%u_%u ON t%u(", number, n, number);
        client_scan_subject_write(scan, n, true, &text);
        ftk_buffer_u8(&text, ')');
        FTK_TRY(scratch_run(sql, &text, NULL));
    }
    scan->cache = number;
    scan->lookup_mask = UINT32_MAX;
out:
    sqlite3_finalize(insert);
    stream_close(cursor);
    return rc;
}

static ftk_status
cache_open(struct cursor *cursor)
{
    struct scan *scan = cursor->scan;
    uint32_t mask = cursor->usable & scan->varying;
    struct ftk_buffer text = {0};
    bool lists = false;
    ftk_status rc;

    for (uint32_t n = 0; n < scan->count; n++) {
        mask |= scan->varying & (uint32_t)(scan->conditions[n].hint != 0) << n;
        mask &= ~((uint32_t)is_search(scan->conditions[n].op) << n);
        lists |= scan->conditions[n].list && (mask >> n & 1) != 0;
    }
    ftk_buffer_clear(&cursor->values);
    ftk_buffer_printf(&text, "SELECT id, bytes FROM t%u", scan->cache);
    client_scan_where_write(scan, cursor, mask, true, &text);
    ftk_buffer_printf(&text, " ORDER BY rowid");
    FTK_TRY(ftk_buffer_status(&cursor->values));
    if (lists || mask != scan->lookup_mask) {
        sqlite3_finalize(scan->lookup);
        scan->lookup = NULL;
        scan->lookup_mask = mask;
        FTK_TRY(scratch_run(cursor->sql, &text, &scan->lookup));
    }
    sqlite3_reset(scan->lookup);
    rc = scratch_status(cursor->sql,
                        client_sql_bind(scan->lookup, ftk_buffer_span(&cursor->values)));
out:
    ftk_buffer_release(&text);
    return rc;
}

/* Note which operands vary, and decide whether this run should read a copy. */
static bool
run_is_cached(struct cursor *cursor)
{
    struct scan *scan = cursor->scan;
    uint32_t varying = scan->varying;

    for (uint32_t n = 0; n < scan->count; n++) {
        struct ftk_span operand = operand_reader(cursor, n).left;
        uint64_t checksum = ftk_checksum(operand.bytes, operand.size, cursor->usable >> n & 1);

        scan->first[n] = scan->runs == 0 ? checksum : scan->first[n];
        scan->varying |= (uint32_t)(checksum != scan->first[n]) << n;
    }
    if (scan->varying != varying)
        scan->cache = 0;
    if (scan->runs++ == 0 || (scan->table->kind == REMOTE_EACH && (scan->varying & 3) != 0))
        return false;
    return scan->varying == 0 || scan->cost > scan->table->records;
}

/* ---- the module ---- */

static int
scan_filter(sqlite3_vtab_cursor *base, int number, const char *text, int argc, sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    struct client_sql *sql = cursor->sql;
    struct scan *scan = ((struct scan **)(void *)sql->scans.bytes)[number];
    uint64_t cost = cost_so_far(sql);
    ftk_status rc;

    (void)text, (void)argc;
    stream_close(cursor);
    cursor->scan = scan;
    cursor->row.ended = true;
    FTK_TRY(operands_read(cursor, argv));
    if (sql->probe != NULL) {
        rc = route_find(cursor, cursor->usable, sql->probe);
        goto out;
    }
    if (run_is_cached(cursor)) {
        FTK_TRY(scan->cache == 0 ? cache_fill(cursor) : FTK_OK);
        FTK_TRY(cache_open(cursor));
    } else {
        FTK_TRY(stream_open(cursor, cursor->usable,
                            sql->split.kind != SPLIT_NONE ? sql->split.rows_expected : FIRST_ROWS));
        scan->cost += cost_so_far(sql) - cost;
    }
    FTK_TRY(row_next(cursor));
    rc = client_sql_unique_confirm(sql, cursor->row.ended ? 0 : (uint64_t)cursor->key);
out:
    return report(sql, rc);
}

static int
scan_next(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;
    uint64_t cost = cost_so_far(cursor->sql);
    ftk_status rc = row_next(cursor);

    cursor->scan->cost += cost_so_far(cursor->sql) - cost;
    return report(cursor->sql, rc);
}

static int
scan_eof(sqlite3_vtab_cursor *base)
{
    return ((struct cursor *)base)->row.ended;
}

static int
scan_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    const struct cursor *cursor = (struct cursor *)base;
    const struct remote_table *table = cursor->scan->table;
    struct client_sql *sql = cursor->sql;

    sql_result(context, &cursor->columns[column]);
    if ((uint32_t)column >= table->column_count || !is_tagged(cursor->scan, (uint32_t)column))
        return SQLITE_OK;
    const int64_t tag = cursor->columns[table->column_count + (uint32_t)column].integer;
    const kiln_status status =
        sql_tag_note(sql->session, table->columns[column].name, (enum sql_tag)tag, context);

    return report(sql, client_sql_status(sql->reading, sql->session, status));
}

static int
scan_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid_out)
{
    *rowid_out = ((struct cursor *)base)->key;
    return SQLITE_OK;
}

static int
scan_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    const struct remote_table *table = ((struct vtab *)vtab)->table;
    size_t width = 2 * (size_t)table->column_count + table->sql->split.partial_count;
    struct cursor *cursor;
    ftk_status rc = ftk_zalloc(sizeof(*cursor) + width * sizeof(kiln_datum), (void **)&cursor);

    if (rc == FTK_OK) {
        cursor->sql = table->sql;
        cursor->sql->cursor_count++;
        *cursor_out = &cursor->base;
    }
    return report(table->sql, rc);
}

static int
scan_close(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;

    FTK_ASSERT(cursor->sql->cursor_count > 0);
    cursor->sql->cursor_count--;
    stream_close(cursor);
    ftk_buffer_release(&cursor->operands);
    ftk_buffer_release(&cursor->surveys);
    ftk_buffer_release(&cursor->before);
    ftk_buffer_release(&cursor->condition);
    ftk_buffer_release(&cursor->after);
    ftk_buffer_release(&cursor->values);
    ftk_free(cursor);
    return SQLITE_OK;
}

static int
scan_connect(sqlite3 *sqlite, void *context, int argc, const char *const *argv,
             sqlite3_vtab **vtab_out, char **error_out)
{
    struct remote_table *table = context;
    const struct ftk_buffer *hidden = &table->sql->split.declarations;
    struct ftk_buffer text = {0};
    struct vtab *vtab;
    int code;

    (void)argc, (void)argv, (void)error_out;
    ftk_buffer_printf(&text, "%s", table->declaration);
    if (hidden->size > 0 && text.size > 0) {
        text.size--;
        client_sql_append(&text, hidden);
        ftk_buffer_printf(&text, ")");
    }
    code = text.failed ? SQLITE_NOMEM : sqlite3_declare_vtab(sqlite, (char *)text.bytes);
    ftk_buffer_release(&text);
    if (code != SQLITE_OK || FTK_NEW(&vtab) != FTK_OK)
        return code != SQLITE_OK ? code : SQLITE_NOMEM;
    vtab->table = table;
    *vtab_out = &vtab->base;
    return SQLITE_OK;
}

static int
scan_disconnect(sqlite3_vtab *vtab)
{
    ftk_free(vtab);
    return SQLITE_OK;
}

const sqlite3_module client_sql_module = {
    .xConnect = scan_connect,
    .xBestIndex = client_scan_plan,
    .xDisconnect = scan_disconnect,
    .xOpen = scan_open,
    .xClose = scan_close,
    .xFilter = scan_filter,
    .xNext = scan_next,
    .xEof = scan_eof,
    .xColumn = scan_column,
    .xRowid = scan_rowid,
    .xFindFunction = sql_vtab_find_function,
};

void
client_sql_scans_free(struct client_sql *sql)
{
    for (size_t i = 0; i < sql->scans.size / sizeof(void *); i++) {
        struct scan *scan = ((struct scan **)(void *)sql->scans.bytes)[i];

        for (uint32_t n = 0; n < scan->count; n++)
            ftk_free(scan->conditions[n].collation);
        sqlite3_finalize(scan->lookup);
        ftk_free(scan);
    }
    ftk_buffer_release(&sql->scans);
    sqlite3_close(sql->scratch);
}
