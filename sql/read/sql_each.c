/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_each.c -- kiln_each(table, path): one row for each occurrence of a field.
 *
 * A query finds the records that have a fitting occurrence, through an index if there is one.  All
 * their occurrences become rows, and SQLite checks the conditions on `value` again.
 */
#include "sql/read/sql_inspect.h"

enum { RECORD, POSITION, VALUE, TABLE, PATH };
enum { CONDITIONS_MAX = 4, TYPICAL_ROWS = 1000000, READ_COST = 10 };
/* After its text, a code has a byte that tells whether an operand may be random.  A search would
 * then find other rows than SQLite's check accepts.  It has a bit for each such column. */
enum { CODE_STATE = 2 * CONDITIONS_MAX + 1 };
enum { INSPECTED = 1 << TABLE };

struct cursor {
    sqlite3_vtab_cursor base;
    kiln_sql *sql;
    char *table_name, *path_name;
    kiln_container container;
    uint64_t id_last; /* later records are skipped, or an INSERT would read its own rows forever */
    kiln_field fields[SQL_PATH_MAX];
    kiln_path path;
    kiln_type type;
    struct sql_compiled compiled;
    const char *code; /* that the query was compiled for */
    struct sql_arena lists;
    kiln_rows rows;
    uint32_t row; /* the next one */
    uint64_t id;
    kiln_record *record;
    kiln_field key; /* the field that is the table's rowid; 0: the record id is */
    struct sql_items found;
    size_t at, end; /* the items of the current occurrence */
    int64_t position;
    bool done;
};

static int
each_connect(sqlite3 *sqlite, void *sql, int argc, const char *const *argv, sqlite3_vtab **vtab_out,
             char **error_out)
{
    (void)sqlite;
    (void)argc;
    (void)argv;
    (void)error_out;
    return sql_vtab_new(sql, NULL, SQL_EACH_DECLARATION, vtab_out);
}

static bool
constraint_fits(sqlite3_index_info *info, int number)
{
    const struct sqlite3_index_constraint *constraint = &info->aConstraint[number];
    int op = constraint->op;

    return constraint->usable && (constraint->iColumn == RECORD || constraint->iColumn == VALUE) &&
           (op == SQLITE_INDEX_CONSTRAINT_EQ || op == SQLITE_INDEX_CONSTRAINT_LT ||
            op == SQLITE_INDEX_CONSTRAINT_LE || op == SQLITE_INDEX_CONSTRAINT_GT ||
            op == SQLITE_INDEX_CONSTRAINT_GE) &&
           sqlite3_stricmp(sqlite3_vtab_collation(info, number), "BINARY") == 0;
}

static kiln_status arguments_resolve(struct cursor *cursor, sqlite3_value **argv);

/* Would a search for one value read only the matching records?  An argument that is not known yet
 * is NULL.  An error is left for xFilter to report. */
static bool
value_is_indexed(kiln_sql *sql, sqlite3_value **arguments)
{
    struct cursor cursor = {.sql = sql};
    kiln_plan plan = {.size = sizeof(plan), .flags = KILN_PLAN_FULL_SCAN};
    kiln_query *query = NULL;

    if (arguments[0] != NULL && arguments[1] != NULL && sql_read(sql) == KILN_OK &&
        arguments_resolve(&cursor, arguments) == KILN_OK) {
        kiln_query_options options = sql_query_options(sql, cursor.container);
        kiln_term term = {.op = KILN_OP_EQ, .path = cursor.path};
        options.where = &term;
        options.where_count = 1;
        if (kiln_query_new(sql->txn, &options, &query) == KILN_OK)
            (void)kiln_query_plan(query, sql->txn, NULL, &plan);
    }
    kiln_query_free(query);
    sqlite3_free(cursor.table_name);
    sqlite3_free(cursor.path_name);
    sql->status = KILN_OK;
    sql_idle(sql);
    return (plan.flags & KILN_PLAN_FULL_SCAN) == 0;
}

/* The code has two characters for each condition: the column, and the relation. */
static int
each_best_index(sqlite3_vtab *vtab, sqlite3_index_info *info)
{
    kiln_sql *sql = ((struct sql_vtab *)vtab)->sql;
    char code[CODE_STATE + 1] = "";
    unsigned given = 0, mentioned = 0;
    size_t count = 0;
    sqlite3_value *arguments[2] = {NULL, NULL};
    double shares[VALUE + 1] = {1, 1, 1}; /* of the rows, by the conditions on each column */

    for (int i = 0; i < info->nConstraint; i++) {
        const struct sqlite3_index_constraint *constraint = &info->aConstraint[i];
        bool equal = constraint->op == SQLITE_INDEX_CONSTRAINT_EQ;
        if (constraint->iColumn >= TABLE && equal) {
            unsigned bit = 1u << (constraint->iColumn - TABLE);
            mentioned |= bit;
            if (!constraint->usable || (given & bit) != 0)
                continue;
            given |= bit;
            (void)sqlite3_vtab_rhs_value(info, i, &arguments[constraint->iColumn - TABLE]);
            info->aConstraintUsage[i].argvIndex = constraint->iColumn - TABLE + 1;
            info->aConstraintUsage[i].omit = 1;
        } else if (count < CONDITIONS_MAX && constraint_fits(info, i)) {
            bool list = equal && sqlite3_vtab_in(info, i, 1);
            code[2 * count] = constraint->iColumn == RECORD ? 'r' : 'v';
            code[2 * count + 1] = (char)('0' + (list ? SQL_IN : constraint->op));
            info->aConstraintUsage[i].argvIndex = (int)++count + 2;
            info->aConstraintUsage[i].omit =
                !sql->owns_sqlite &&
                sql_column_probe(sql, NULL, constraint->iColumn) == SQL_PROBE_OMITS;
            shares[constraint->iColumn] /= !equal ? 3 : constraint->iColumn == RECORD ? 1e5 : 1e4;
        }
    }
    /* SQLite also asks about the branches of an OR, without the arguments. */
    if (given != 3 && (mentioned == 3 || (mentioned == 0 && info->nConstraint > 0)))
        return SQLITE_CONSTRAINT;
    if (given != 3)
        return sql_report(vtab, sql_fail(sql, KILN_INVALID,
                                         "kiln_each needs a table and a path, as in "
                                         "kiln_each('films', 'cast.name')"));
    double reads = TYPICAL_ROWS * shares[RECORD];
    info->estimatedRows = (int64_t)(reads * shares[VALUE]) + 1;
    /* Without an index, an inner loop on `value` would read the whole table each time. */
    if (shares[VALUE] < 1 && value_is_indexed(sql, arguments))
        reads *= shares[VALUE];
    info->estimatedCost = READ_COST * reads + 1;
    if (count == 0 || sql->owns_sqlite)
        code[CODE_STATE] = INSPECTED;
    if ((info->idxStr = sqlite3_malloc(sizeof(code))) != NULL)
        memcpy(info->idxStr, code, sizeof(code));
    info->needToFreeIdxStr = 1;
    return info->idxStr != NULL ? SQLITE_OK : SQLITE_NOMEM;
}

static int
each_close(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;

    kiln_query_free(cursor->compiled.query);
    kiln_record_free(cursor->record);
    sql_arena_free(&cursor->lists);
    sqlite3_free(cursor->found.items);
    sqlite3_free(cursor->table_name);
    sqlite3_free(cursor->path_name);
    sql_cursor_end(cursor->sql);
    sqlite3_free(cursor);
    return SQLITE_OK;
}

static int
each_open(sqlite3_vtab *vtab, sqlite3_vtab_cursor **cursor_out)
{
    struct cursor *cursor = sql_alloc(sizeof(*cursor));
    int code = cursor != NULL ? sql_cursor_begin(vtab) : SQLITE_NOMEM;

    if (code != SQLITE_OK) {
        sqlite3_free(cursor);
        return code;
    }
    cursor->sql = ((struct sql_vtab *)vtab)->sql;
    if (kiln_record_new(&cursor->record) != KILN_OK) {
        each_close(&cursor->base);
        return SQLITE_NOMEM;
    }
    *cursor_out = &cursor->base;
    return SQLITE_OK;
}

/* A name may itself contain dots, so the whole rest of the path is tried first. */
static kiln_status
path_resolve(struct cursor *cursor, const char *table, const char *path)
{
    kiln_sql *sql = cursor->sql;
    char name[SQL_NAME_BYTES];

    cursor->path = (kiln_path){.fields = cursor->fields};
    for (const char *at = path; cursor->path.count < SQL_PATH_MAX;) {
        kiln_field *field = &cursor->fields[cursor->path.count++];
        size_t size = strcspn(at, ".");
        if (kiln_container_field_find(sql->txn, cursor->container, at, field, &cursor->type) ==
            KILN_OK)
            return at == path ? KILN_OK
                              : sql_kiln(sql, kiln_member_type(sql->txn, cursor->container, *field,
                                                               &cursor->type));
        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)size, at);
        if (at[size] == '\0' ||
            kiln_container_field_find(sql->txn, cursor->container, name, field, NULL) != KILN_OK)
            break;
        at += size + 1;
    }
    char *quoted = sqlite3_mprintf("\"%w\"", table);
    (void)sql_table_load(sql_table_find(sql, table));
    (void)sql_fail(sql, KILN_INVALID, "no such column: %s", path);
    sql_suggest(sql, quoted != NULL ? quoted : "");
    sqlite3_free(quoted);
    return KILN_INVALID;
}

static kiln_status
arguments_resolve(struct cursor *cursor, sqlite3_value **argv)
{
    kiln_sql *sql = cursor->sql;
    const char *name = (const char *)sqlite3_value_text(argv[0]);
    const char *path = (const char *)sqlite3_value_text(argv[1]);
    kiln_status rc;

    if (name == NULL || path == NULL)
        return sql_fail(sql, KILN_INVALID, "an argument of kiln_each is null");
    if (cursor->path_name != NULL && strcmp(name, cursor->table_name) == 0 &&
        strcmp(path, cursor->path_name) == 0)
        return KILN_OK;
    struct sql_table *table = sql_table_find(sql, name);
    if (table == NULL) {
        (void)sql_fail(sql, KILN_INVALID, "no such table: %s", name);
        sql_suggest(sql, "");
        return KILN_INVALID;
    }
    if (sql_read_note(sql, table->container) != KILN_OK)
        return sql->status;
    sqlite3_free(cursor->table_name);
    sqlite3_free(cursor->path_name);
    cursor->table_name = cursor->path_name = NULL;
    cursor->code = NULL;
    cursor->container = table->container;
    if (sql_object_find(sql, SQL_TABLE, table->name) != NULL)
        SQL_TRY(sql_table_load(table));
    cursor->key = table->exact_rowid && table->key_column >= 0
                      ? table->columns[table->key_column].path[0]
                      : 0;
    SQL_TRY(sql_remote_fetch_all(table));
    SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &cursor->id_last));
    SQL_TRY(path_resolve(cursor, name, path));
    if (cursor->path.count > 1)
        SQL_TRY(sql_members_path_check(table, cursor->path));
    SQL_TRY(sql_copy(sql, name, &cursor->table_name));
    rc = sql_copy(sql, path, &cursor->path_name);
out:
    return rc;
}

static kiln_status
query_compile(struct cursor *cursor, const char *code, const uint8_t *ops)
{
    kiln_query_options options = sql_query_options(cursor->sql, cursor->container);
    kiln_term terms[2 * CONDITIONS_MAX + 3];
    uint32_t count = 0;
    kiln_path rowid = {.fields = &cursor->key, .count = cursor->key != 0};
    bool valued = false;

    if (cursor->code == code && memcmp(ops, cursor->compiled.ops, CONDITIONS_MAX) == 0)
        return KILN_OK;
    for (size_t i = 0; code[2 * i] != '\0'; i++) {
        bool value = code[2 * i] == 'v';
        uint32_t added =
            sql_condition_terms(ops[i], value ? cursor->path : rowid, (uint32_t)i, terms + count);
        valued |= value && added > 0;
        count += added;
    }
    if (!valued)
        count += sql_condition_terms(KILN_OP_EXISTS, cursor->path, 0, terms + count);
    terms[count] = (kiln_term){.op = KILN_OP_AND, .operands = count};
    options.where = terms;
    options.where_count = count + (count > 1);
    kiln_query_free(cursor->compiled.query);
    memcpy(cursor->compiled.ops, ops, CONDITIONS_MAX);
    kiln_status rc = kiln_query_new(cursor->sql->txn, &options, &cursor->compiled.query);
    cursor->code = rc == KILN_OK ? code : NULL;
    return sql_kiln(cursor->sql, rc);
}

static kiln_status
record_next(struct cursor *cursor)
{
    kiln_sql *sql = cursor->sql;
    kiln_status rc;

    cursor->end = cursor->found.count = 0;
    cursor->position = -1;
    SQL_TRY(sql_read(sql));
    if (cursor->row == cursor->rows.count) {
        rc = kiln_query_next(cursor->compiled.query, sql->txn, 0, &cursor->rows);
        cursor->row = 0;
        cursor->done = rc != KILN_OK;
        if (cursor->done)
            return rc == KILN_NOTFOUND ? KILN_OK : sql_query_status(sql, rc);
    }
    cursor->id = cursor->rows.ids[cursor->row++];
    if (cursor->id > cursor->id_last)
        return KILN_OK;
    rc = kiln_record_get_fields(sql->txn, cursor->container, cursor->id, cursor->path.fields,
                                cursor->path.count > 0, cursor->record);
    if (rc == KILN_NOTFOUND)
        return KILN_OK;
    SQL_KILN(sql, rc);
    rc = sql_occurrences(sql, cursor->record, cursor->path, &cursor->found);
out:
    return rc;
}

static int
each_next(sqlite3_vtab_cursor *base)
{
    struct cursor *cursor = (struct cursor *)base;
    kiln_status rc = KILN_OK;

    while (rc == KILN_OK && !cursor->done && cursor->end == cursor->found.count)
        rc = record_next(cursor);
    if (rc != KILN_OK || cursor->done)
        return sql_report(base->pVtab, rc);
    cursor->at = cursor->end++;
    cursor->position++;
    while (cursor->end < cursor->found.count && cursor->found.items[cursor->end].depth > 0)
        cursor->end++;
    return SQLITE_OK;
}

/*
 * Would a search find all that SQLite's comparison accepts?  `value` has no affinity and no
 * collation, but the operand may have either.  A numeric affinity converts texts that look like
 * numbers, which then sort before all other texts.
 */
static bool
is_searchable(kiln_sql *sql, kiln_type type, int relation, sqlite3_value *operand)
{
    bool text = sqlite3_value_type(operand) == SQLITE_TEXT;
    bool below = relation == SQLITE_INDEX_CONSTRAINT_LT || relation == SQLITE_INDEX_CONSTRAINT_LE;

    if (type == KILN_GROUP || type == KILN_DATETIME || (type == KILN_BOOL && text))
        return false;
    if (type != KILN_TEXT && type != KILN_ANY)
        return relation == SQL_IN ? type != KILN_BOOL
                                  : !text || relation == SQLITE_INDEX_CONSTRAINT_EQ;
    if (relation != SQLITE_INDEX_CONSTRAINT_EQ &&
        sql_statement_hazards(sql, sql_text_compiled(sql), SQL_HAZARD_COLLATION) != 0)
        return false;
    if (type == KILN_ANY)
        return relation == SQL_IN || (text && relation == SQLITE_INDEX_CONSTRAINT_EQ);
    const unsigned char *bytes = text && below ? sqlite3_value_text(operand) : NULL;
    return bytes == NULL || bytes[0] > '9';
}

static bool
has_number(const kiln_datum *list)
{
    for (uint32_t i = 0; i < list->size; i++)
        if (list->list[i].type == KILN_INT || list->list[i].type == KILN_DOUBLE)
            return true;
    return false;
}

/* The last byte of a code, in a program's own connection. */
static char
state_inspect(kiln_sql *sql)
{
    int state = INSPECTED;

    if (sql_statement_hazards(sql, NULL, SQL_HAZARD_RANDOM) != 0) {
        state |= sql_column_may_draw(sql, NULL, RECORD) ? 1 << RECORD : 0;
        state |= sql_column_may_draw(sql, NULL, VALUE) ? 1 << VALUE : 0;
    }
    return (char)state;
}

static int
each_filter(sqlite3_vtab_cursor *base, int unused, const char *code, int argc, sqlite3_value **argv)
{
    struct cursor *cursor = (struct cursor *)base;
    kiln_sql *sql = cursor->sql;
    struct sql_binding binding = {sql, &cursor->lists, KILN_QUERY_LIST_MAX / CONDITIONS_MAX};
    kiln_datum values[CONDITIONS_MAX] = {{0}};
    kiln_query_args args = {.size = sizeof(args), .values = values, .value_count = CONDITIONS_MAX};
    uint8_t ops[CONDITIONS_MAX] = {0};
    kiln_status rc;

    (void)unused;
    cursor->done = true;
    sql_arena_reset(&cursor->lists);
    SQL_TRY(sql_read(sql));
    if (code[CODE_STATE] == 0)
        ((char *)(uintptr_t)code)[CODE_STATE] = state_inspect(sql);
    SQL_TRY(arguments_resolve(cursor, argv));
    for (size_t i = 0; i + 2 < (size_t)argc; i++) {
        kiln_type type = code[2 * i] == 'r' ? KILN_INT : cursor->type;
        int relation = code[2 * i + 1] - '0';
        const bool draws = (code[CODE_STATE] >> (code[2 * i] == 'r' ? RECORD : VALUE) & 1) != 0;
        ops[i] = SQL_ALWAYS;
        if (!draws && is_searchable(sql, type, relation, argv[i + 2]))
            SQL_TRY(sql_condition_bind(&binding, type == KILN_ANY ? SQL_INFERRED : type, relation,
                                       argv[i + 2], &ops[i], &values[i]));
        if (type == KILN_ANY && relation == SQL_IN && ops[i] == KILN_OP_IN &&
            has_number(&values[i]))
            ops[i] = SQL_ALWAYS;
        if (ops[i] == SQL_NEVER)
            goto out;
    }
    SQL_TRY(query_compile(cursor, code, ops));
    SQL_TRY(sql_query_status(sql, kiln_query_start(cursor->compiled.query, sql->txn, &args)));
    cursor->done = false;
    cursor->row = cursor->rows.count = 0;
    cursor->end = cursor->found.count = 0;
    return each_next(base);
out:
    return sql_report(base->pVtab, rc);
}

static int
each_eof(sqlite3_vtab_cursor *base)
{
    return ((struct cursor *)base)->done;
}

static int
each_column(sqlite3_vtab_cursor *base, sqlite3_context *context, int column)
{
    struct cursor *cursor = (struct cursor *)base;
    const kiln_item *item = &cursor->found.items[cursor->at];
    char *json = NULL;
    kiln_status rc = KILN_OK;

    if (column == RECORD && cursor->key != 0) {
        kiln_item key;
        if (kiln_record_find(cursor->record, cursor->key, 0, &key) == KILN_OK)
            sqlite3_result_int64(context, key.integer);
        return SQLITE_OK;
    }
    if (column == RECORD || column == POSITION) {
        sqlite3_result_int64(context, column == RECORD ? (int64_t)cursor->id : cursor->position);
    } else if (column != VALUE) {
        sqlite3_result_text(context, column == TABLE ? cursor->table_name : cursor->path_name, -1,
                            SQLITE_TRANSIENT);
    } else if (item->type != KILN_GROUP) {
        kiln_datum datum = sql_datum_of_item(item);
        const struct sql_column own = {.name = cursor->path_name};

        sql_result(context, &datum);
        rc = sql_value_tag(cursor->sql, &own, &datum, false, context);
    } else {
        SQL_TRY(sql_read(cursor->sql));
        SQL_TRY(sql_json_write(cursor->sql, item, cursor->end - cursor->at, false, &json));
        sqlite3_result_text(context, json, -1, sqlite3_free);
    }
out:
    return sql_report(base->pVtab, rc);
}

const sqlite3_module sql_each_module = {
    .xConnect = each_connect,
    .xBestIndex = each_best_index,
    .xDisconnect = sql_vtab_free,
    .xOpen = each_open,
    .xClose = each_close,
    .xFilter = each_filter,
    .xNext = each_next,
    .xEof = each_eof,
    .xColumn = each_column,
};
