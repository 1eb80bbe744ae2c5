/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_rules.c -- collects the rules of a table, and applies those about one row alone. */
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_write_internal.h"

/* ---- the session's state --------------------------------------------------------------------- */

kiln_status
sql_writing_begin(kiln_sql *sql)
{
    if (sql->writing != NULL)
        return KILN_OK;
    if (sql_ask(sql, "SELECT 1 FROM kiln$anchor WHERE 0") == 0) /* see listing_disconnect */
        sql->writing = sql_alloc(sizeof(*sql->writing));
    return sql->writing != NULL ? KILN_OK : sql_no_memory(sql);
}

kiln_status
sql_record_take(kiln_sql *sql, kiln_record **record_out)
{
    struct sql_writing *writing = sql->writing;
    kiln_status rc = KILN_OK;

    if (writing->records_used == writing->record_count) {
        SQL_TRY(sql_grow(sql, (void *)&writing->records, sizeof(void *), writing->record_count,
                         &writing->record_capacity));
        SQL_KILN(sql, kiln_record_new(&writing->records[writing->record_count]));
        writing->record_count++;
    }
    *record_out = writing->records[writing->records_used++];
out:
    return rc;
}

static void
rules_free(struct sql_rules *rules)
{
    sql_references_free(rules);
    sql_routines_free(rules->triggers);
    sqlite3_finalize(rules->check);
    kiln_query_free(rules->key_query);
    for (uint32_t i = 0; rules->defaults != NULL && i < rules->table->column_count; i++) {
        sqlite3_finalize(rules->defaults[i].statement);
        sqlite3_value_free(rules->defaults[i].constant);
    }
    sqlite3_free(rules->defaults);
    while (rules->computed_count > 0)
        sqlite3_finalize(rules->computed[--rules->computed_count].statement);
    sqlite3_free(rules->computed);
    sqlite3_free(rules->uniques);
    rules->table->rules = NULL;
    sql_table_release(rules->table);
    sqlite3_free(rules);
}

void
sql_rules_drop(kiln_sql *sql)
{
    struct sql_writing *writing = sql->writing;

    SQL_ASSERT(sql->depth == 0); /* a row uses the rules of its table */
    sql->generation++;
    if (writing == NULL)
        return;
    while (writing->rules != NULL) {
        struct sql_rules *rules = writing->rules;
        writing->rules = rules->next;
        rules_free(rules);
    }
    sql_routines_free(writing->view_triggers);
    writing->view_triggers = NULL;
    sqlite3_finalize(writing->join);
    writing->join = NULL;
}

void
sql_writing_free(kiln_sql *sql)
{
    struct sql_writing *writing = sql->writing;

    if (writing == NULL)
        return;
    sql_temp_triggers_forget(sql);
    while (writing->record_count > 0)
        kiln_record_free(writing->records[--writing->record_count]);
    for (size_t i = 0; i < 2; i++) {
        sql_rows_free(&writing->doubts[i].keys);
        sql_rows_free(&writing->doubts[i].whole);
    }
    sqlite3_free((void *)writing->records);
    sqlite3_free(writing);
}

/* ---- loading --------------------------------------------------------------------------------- */

/* SQLite checks the INTEGER PRIMARY KEY, and then the newest index first. */
static kiln_status
unique_add(void *context, const kiln_index_info *index)
{
    struct sql_rules *rules = context;
    const struct sql_table *table = rules->table;
    struct sql_unique unique = {.index = index->index,
                                .primary = sql_index_constraint(table, index) == 'p',
                                .count = index->part_count};

    if ((index->flags & KILN_UNIQUE) == 0 || index->state != KILN_INDEX_READY)
        return KILN_OK;
    for (uint32_t p = 0; p < index->part_count; p++) {
        unique.columns[p] = sql_column_of_part(table, &index->parts[p]);
        unique.transforms[p] = index->parts[p].flags & KILN_TRANSFORM_MASK;
        if (unique.columns[p] < 0)
            return KILN_OK;
    }
    memcpy(unique.name, index->name, sizeof(unique.name));
    kiln_status rc =
        sql_index_spans_find(table->sql, sql_index_stored(table, index->name), &unique.written);

    if (rc == KILN_OK)
        rc = sql_grow(table->sql, (void *)&rules->uniques, sizeof(unique), rules->unique_count,
                      &rules->unique_capacity);
    if (rc != KILN_OK)
        return rc;
    uint32_t at = rules->unique_count > 0 && rules->uniques[0].primary && table->key_column >= 0;
    memmove(rules->uniques + at + 1, rules->uniques + at,
            (rules->unique_count++ - at) * sizeof(unique));
    rules->uniques[at] = unique;
    return KILN_OK;
}

static const char *
part_collation(const struct sql_unique *unique, uint32_t part)
{
    return unique->transforms[part] != 0 ? kiln_transform_name(unique->transforms[part]) : "BINARY";
}

static bool
is_key_name(const struct sql_node *value)
{
    return value->kind == TREE_COLUMN || value->kind == TREE_STRING;
}

/* Compares a part of an index's definition with that of a conflict target. */
static bool
is_written_as(struct sql_span text, const struct sql_node *value, bool is_key)
{
    struct sql_tree *tree = sql_value_try(text);

    if (tree == NULL)
        return false;
    const struct sql_node *written = sql_node_bare(tree->root->first);
    bool is_alike = sql_values_alike(written, value);

    value = sql_node_bare(value);
    if (is_key && is_key_name(written) && is_key_name(value))
        is_alike = sql_tokens_name_alike(written->name, value->name);
    sql_tree_release(tree);
    return is_alike;
}

static bool
key_matches(const struct sql_table *table, const struct sql_unique *unique, uint32_t part,
            const struct sql_node *value)
{
    value = sql_node_bare(value);
    if (value->kind == TREE_COLLATE) {
        if (!sql_token_names(value->name, part_collation(unique, part)))
            return false;
        value = value->first;
    }
    if (unique->written.count > 0)
        return is_written_as(unique->written.keys[part], value, true);
    value = sql_node_bare(value);
    return is_key_name(value) &&
           sql_token_names(value->name, table->columns[unique->columns[part]].name);
}

bool
sql_unique_matches(const struct sql_table *table, const struct sql_unique *unique,
                   const struct sql_node *target)
{
    const struct sql_span condition = unique->written.condition;
    const struct sql_node *where = target->next;
    const uint32_t count = unique->written.count > 0 ? unique->written.count : unique->count;
    uint32_t matched = 0;

    SQL_EACH_CHILD (key, target)
        for (uint32_t part = 0; part < count && part < unique->count; part++)
            matched |= (uint32_t)key_matches(table, unique, part, key->first) << part;
    if (target->count != count || matched != (UINT32_C(1) << count) - 1)
        return false;
    if (condition.text == NULL)
        return true;
    return where != NULL && where->kind == TREE_WHERE &&
           is_written_as(condition, where->first, false);
}

static bool
serves_constraint(const struct sql_unique *unique, const struct sql_key *key)
{
    if (key->origin == 'p' || unique->primary)
        return key->origin == 'p' && unique->primary;
    if (unique->written.count > 0 || unique->count != key->count)
        return false;
    for (uint32_t i = 0; i < key->count; i++) {
        const char *collation = key->parts[i].collation;

        if (unique->columns[i] != key->parts[i].column)
            return false;
        if (collation != NULL && sqlite3_stricmp(collation, part_collation(unique, i)) != 0)
            return false;
    }
    return true;
}

/* Gives the unique keys the ON CONFLICT of their constraints. */
static void
actions_load(struct sql_rules *rules, const struct sql_definition *definition)
{
    for (uint32_t i = 0; i < rules->unique_count; i++) {
        struct sql_unique *unique = &rules->uniques[i];

        unique->action = unique->primary ? definition->key_action : 0;
        for (const struct sql_key *key = definition->keys; key != NULL; key = key->next)
            if (key->action != 0 && serves_constraint(unique, key))
                unique->action = key->action;
        rules->has_actions |= unique->action != 0;
    }
}

/* Does it call a function that treats a JSON argument unlike a text? */
static bool
passes_json(const struct sql_tree *tree)
{
    static const char *const functions[] = {"json_array", "json_insert", "json_object",
                                            "json_quote", "json_set",    "json_replace",
                                            "subtype",    NULL};
    char name[SQL_NAME_BYTES];

    SQL_EACH_NODE (call, tree->root, TREE_BIT(TREE_CALL))
        if (sql_token_name(call->name, name) &&
            (sql_is_among(name, functions) || sqlite3_strnicmp(name, "jsonb_", 6) == 0))
            return true;
    return !tree->is_whole;
}

/* In a definition, a name in double quotes that is no column is a text.  In a query it is an
 * error. */
static void
expression_append(struct sql_rules *rules, const struct sql_tree *tree, sqlite3_str *text)
{
    const char *rest = tree->text;
    char name[SQL_NAME_BYTES];

    rules->has_json |= passes_json(tree);
    sqlite3_str_appendall(text, "(");
    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_COLUMN)) {
        if (at->name.text[0] != '"' || !sql_token_name(at->name, name) ||
            sql_column_find(rules->table, name) >= 0)
            continue;
        sqlite3_str_appendf(text, "%.*s%Q", (int)(at->name.text - rest), rest, name);
        rest = at->span.end;
    }
    sqlite3_str_appendf(text, "%s\n)", rest);
}

static kiln_status
select_finish(struct sql_rules *rules, sqlite3_str *text, sqlite3_stmt **statement_out)
{
    struct sql_table *table = rules->table;
    char row[SQL_ROW_NAME_BYTES];
    kiln_status rc = sql_one_row_register(table);

    sqlite3_str_appendf(text, " FROM %s AS \"%w\"", sql_row_name(table, row), table->name);
    char *query = sqlite3_str_finish(text);
    if (rc == KILN_OK)
        return sql_prepare_owned(table->sql, query, statement_out);
    sqlite3_free(query);
    return rc;
}

/* The statement gives the number of the first CHECK that fails.  `only` is NULL, or the column that
 * a CHECK must name to count. */
static kiln_status
check_load(struct sql_rules *rules, const struct sql_column *only, sqlite3_stmt **statement_out)
{
    struct sql_table *table = rules->table;
    const struct sql_check *check = sql_first_check(table);
    struct sql_tree *tree;
    kiln_status rc = KILN_OK;

    if (check == NULL)
        return KILN_OK;
    sqlite3_str *text = sqlite3_str_new(NULL);
    sqlite3_str_appendall(text, only != NULL ? "SELECT CASE WHEN 0 THEN 0" : "SELECT CASE");
    for (uint32_t i = 0; check != NULL; i++, check = check->next) {
        if (only != NULL && !sql_value_may_name(check->expression, only->name))
            continue;
        SQL_TRY(sql_tree_status(table->sql,
                                sql_tree_parse_value(sql_span_of(check->expression), &tree)));
        sqlite3_str_appendall(text, " WHEN NOT ");
        expression_append(rules, tree, text);
        sql_tree_release(tree);
        sqlite3_str_appendf(text, " THEN %u", i);
    }
    sqlite3_str_appendall(text, " END");
    if (!sql_trusts_schema(table->sql) && sqlite3_str_errcode(text) == SQLITE_OK)
        SQL_TRY(sql_stored_calls_check(table->sql, sqlite3_str_value(text)));
    return select_finish(rules, text, statement_out);
out:
    sqlite3_free(sqlite3_str_finish(text));
    return rc;
}

static bool
is_pending(const struct sql_rules *rules, uint32_t column)
{
    for (uint32_t i = 0; i < rules->computed_count; i++)
        if (rules->computed[i].column == (int)column)
            return false;
    return rules->table->columns[column].expression != NULL;
}

/* Loads a computed column, unless it uses one that is pending. */
static kiln_status
computed_try(struct sql_rules *rules, uint32_t number, const struct sql_tree *tree)
{
    const struct sql_table *table = rules->table;
    bool knows_inputs = table->columns[number].hidden && tree->is_whole;
    char name[SQL_NAME_BYTES];
    uint64_t inputs = 0;

    SQL_EACH_NODE (at, tree->root, TREE_BIT(TREE_COLUMN)) {
        const int column = sql_token_name(at->name, name) ? sql_column_find(table, name) : -1;

        if (column < 0)
            continue;
        if (is_pending(rules, (uint32_t)column))
            return KILN_OK;
        if (column < 64 && sql_column_is_plain(&table->columns[column]))
            inputs |= UINT64_C(1) << column;
        else
            knows_inputs = false;
    }
    const kiln_status rc = sql_stored_text_check(table->sql, table->columns[number].expression);

    if (rc != KILN_OK)
        return rc;
    struct sql_computed *computed = &rules->computed[rules->computed_count++];
    sqlite3_str *text = sqlite3_str_new(NULL);

    computed->column = (int)number;
    computed->inputs = knows_inputs ? inputs : 0;
    sqlite3_str_appendall(text, "SELECT ");
    expression_append(rules, tree, text);
    return select_finish(rules, text, &computed->statement);
}

static kiln_status
computed_load(struct sql_rules *rules)
{
    struct sql_table *table = rules->table;
    uint32_t total = 0;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count; i++)
        total += table->columns[i].expression != NULL;
    if (total > 0 && (rules->computed = sql_alloc(total * sizeof(*rules->computed))) == NULL)
        return sql_no_memory(table->sql);
    while (rules->computed_count < total) {
        uint32_t before = rules->computed_count;
        for (uint32_t i = 0; i < table->column_count; i++) {
            const char *expression = table->columns[i].expression;
            struct sql_tree *tree;

            if (!is_pending(rules, i))
                continue;
            SQL_TRY(
                sql_tree_status(table->sql, sql_tree_parse_value(sql_span_of(expression), &tree)));
            rc = computed_try(rules, i, tree);
            sql_tree_release(tree);
            SQL_TRY(rc);
        }
        if (rules->computed_count == before)
            return sql_fail(table->sql, KILN_INVALID, "generated column loop in %s", table->name);
    }
out:
    return rc;
}

static kiln_status
triggers_load(struct sql_rules *rules)
{
    kiln_sql *sql = rules->table->sql;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < sql->object_count; i++) {
        const struct sql_object *object = sql->objects[i];
        struct sql_routine *trigger;
        if (object->type != SQL_TRIGGER || sqlite3_stricmp(object->table, rules->table->name) != 0)
            continue;
        SQL_TRY(sql_routine_of_trigger(sql, object, &trigger));
        rules->has_insert_trigger |= trigger->verb == SQL_INSERT;
        rules->has_json |= trigger->has_json;
        trigger->next = rules->triggers;
        rules->triggers = trigger;
    }
out:
    return rc;
}

kiln_status
sql_rules_load(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    struct sql_rules *rules = NULL;
    kiln_status rc;

    if (table->rules != NULL)
        return KILN_OK;
    SQL_TRY(sql_writing_begin(sql));
    SQL_TRY(sql_table_load(table));
    rules = sql_alloc(sizeof(*rules));
    if (rules == NULL)
        return sql_no_memory(sql);
    rules->table = table;
    table->references++;
    sql->cursor_count++; /* a compilation must not end the transaction */
    rc = sql_indexes_visit(sql, table, unique_add, rules);
    if (table->definition != NULL)
        actions_load(rules, table->definition);
    rc = rc == KILN_OK ? check_load(rules, NULL, &rules->check) : rc;
    rc = rc == KILN_OK ? computed_load(rules) : rc;
    rc = rc == KILN_OK ? triggers_load(rules) : rc;
    sql->cursor_count--;
    SQL_TRY(rc);
    rules->next = sql->writing->rules;
    sql->writing->rules = table->rules = rules;
    rules = NULL;
out:
    if (rules != NULL)
        rules_free(rules);
    return rc;
}

/* ---- applying -------------------------------------------------------------------------------- */

kiln_status
sql_row_violates(struct sql_row *row, int action)
{
    kiln_sql *sql = row->sql;

    if ((action == SQLITE_FAIL || action == SQLITE_ROLLBACK) &&
        sql->loading != SQL_LOADS_ISOLATED_ROW)
        sql->action = action;
    if (action == SQLITE_IGNORE) {
        row->skipped = true;
        sql->status = KILN_OK;
    }
    return sql->status;
}

/* As in SQLite, a name alone is a text. */
void
sql_default_append(const struct sql_column *column, sqlite3_str *text)
{
    static const char *const values[] = {
        "NULL", "TRUE", "FALSE", "CURRENT_TIME", "CURRENT_DATE", "CURRENT_TIMESTAMP", NULL};
    const char *given = column->default_text != NULL ? column->default_text : "NULL";
    struct sql_token first = sql_token_at(given);

    if (sql_token_after(first).kind == SQL_END && first.kind != SQL_OTHER &&
        strchr("'0123456789", first.text[0]) == NULL && !sql_token_among(first, values))
        sql_literal_append(text, first);
    else
        sqlite3_str_appendf(text, "(%s\n)", given);
}

static kiln_status
default_load(struct sql_rules *rules, const struct sql_column *column)
{
    /* An operator such as LIKE or -> calls a function too. */
    const uint64_t varying = TREE_BIT(TREE_NOW) | TREE_BIT(TREE_CALL) | TREE_BIT(TREE_PATTERN) |
                             TREE_BIT(TREE_INFIX) | TREE_BIT(TREE_QUERY) | TREE_BIT(TREE_SOURCE);
    struct sql_table *table = rules->table;
    kiln_status rc = sql_stored_calls_check(table->sql, column->default_text);

    if (rc != KILN_OK)
        return rc;
    if (rules->defaults == NULL)
        rules->defaults = sql_alloc(table->column_count * sizeof(*rules->defaults));
    if (rules->defaults == NULL)
        return sql_no_memory(table->sql);
    sqlite3_str *text = sqlite3_str_new(NULL);
    sqlite3_str_appendall(text, "SELECT ");
    sql_default_append(column, text);
    struct sql_default *own = &rules->defaults[column - table->columns];
    own->is_constant = !sql_value_may_have(column->default_text, varying);
    return sql_prepare_owned(table->sql, sqlite3_str_finish(text), &own->statement);
}

/* It runs on the session's connection, whose functions, counters and pragmas it may use. */
kiln_status
sql_default_set(struct sql_row *row, const struct sql_column *column)
{
    struct sql_rules *rules = row->rules;
    ptrdiff_t number = column - row->table->columns;
    kiln_sql *sql = row->sql;

    SQL_REQUIRE(sql, column->default_text != NULL && rules->table == row->table);
    kiln_status rc = KILN_OK;
    if (rules->defaults == NULL || rules->defaults[number].statement == NULL)
        rc = default_load(rules, column);
    if (rc != KILN_OK)
        return rc;
    struct sql_default *own = &rules->defaults[number];
    sqlite3_stmt *statement = own->statement;
    if (own->constant != NULL)
        return sql_column_supply(row, column, own->constant);
    if (sqlite3_stmt_busy(statement))
        return sql_fail(sql, KILN_INVALID, "the DEFAULT of %s.%s writes to its own table",
                        row->table->name, column->name);
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(statement));
    if (rc == KILN_OK && own->is_constant) /* without memory, the next row evaluates it again */
        own->constant = sqlite3_value_dup(sqlite3_column_value(statement, 0));
    if (rc == KILN_OK)
        rc = sql_column_supply(row, column, sqlite3_column_value(statement, 0));
    sqlite3_reset(statement);
    return rc;
}

/* Does an UPDATE leave these columns as they are?  A trigger may have changed them in between. */
static bool
inputs_are_kept(const struct sql_row *row, uint64_t inputs)
{
    if (inputs == 0 || row->old == NULL || row->rules->triggers != NULL || row->table->inferred)
        return false;
    for (; inputs != 0; inputs &= inputs - 1) {
        const kiln_field field = row->table->columns[__builtin_ctzll(inputs)].path[0];
        kiln_item old, now;
        const bool had = kiln_record_find(row->old, field, 0, &old) == KILN_OK;

        if (had != (kiln_record_find(row->record, field, 0, &now) == KILN_OK) ||
            (had && (!sql_items_are_identical(&old, &now) || old.type == KILN_GROUP ||
                     (old.type == KILN_DOUBLE && old.real == 0)))) /* zero has two signs */
            return false;
    }
    return true;
}

/* A stored value that depends on the time would soon differ from its expression. */
kiln_status
sql_row_compute(struct sql_row *row)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < row->rules->computed_count && rc == KILN_OK; i++) {
        const struct sql_computed *computed = &row->rules->computed[i];
        const struct sql_column *column = &row->table->columns[computed->column];
        if (inputs_are_kept(row, computed->inputs))
            continue;
        uint64_t readings = sql_clock_readings();
        /* A virtual column or a key must be what a query would compute from the stored row. */
        rc = sql_one_row_step(row->sql, computed->statement, row->record, row->id,
                              column->is_stored ? row : NULL);
        if (rc == KILN_OK && sql_clock_readings() != readings)
            rc =
                sql_fail(row->sql, KILN_INVALID, "non-deterministic use of 'now' in %s of table %s",
                         column->hidden ? "an index" : "a generated column", row->table->name);
        if (rc == KILN_OK)
            rc = sql_column_supply(row, column, sqlite3_column_value(computed->statement, 0));
        sqlite3_reset(computed->statement);
    }
    return rc;
}

static bool
is_null(const struct sql_row *row, const struct sql_column *column)
{
    kiln_item item;

    return kiln_record_find(row->record, column->path[0], 0, &item) != KILN_OK;
}

static kiln_status
nulls_check(struct sql_row *row, bool computed)
{
    struct sql_table *table = row->table;
    const bool names_columns = row->values != NULL || row->given != NULL;
    const bool checks_only_named = row->verb == SQL_UPDATE && names_columns && !computed;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count && row->has_null; i++) {
        struct sql_column *column = &table->columns[i];
        if (!column->not_null || (column->expression != NULL) != computed || !is_null(row, column))
            continue;
        if (checks_only_named && !sql_row_names(row, (int)i))
            continue;
        int action = row->mode != 0 ? row->mode : column->null_action;
        if (action == SQLITE_REPLACE && column->default_text != NULL)
            SQL_TRY(sql_default_set(row, column));
        if (!is_null(row, column))
            continue;
        (void)sql_violation(row->sql, SQLITE_CONSTRAINT_NOTNULL, 0,
                            "NOT NULL constraint failed: %s.%s", table->name, column->name);
        return sql_row_violates(row, action);
    }
out:
    return rc;
}

static kiln_status
check_apply(struct sql_row *row, sqlite3_stmt *check)
{
    kiln_sql *sql = row->sql;
    kiln_status rc = sql_one_row_step(sql, check, row->record, row->id, row);
    bool holds = rc != KILN_OK || sqlite3_column_type(check, 0) == SQLITE_NULL;
    uint32_t number = holds ? 0 : (uint32_t)sqlite3_column_int(check, 0);
    const struct sql_check *failed = sql_first_check(row->table);

    sqlite3_reset(check);
    if (holds || sql_ask(sql, "PRAGMA ignore_check_constraints") > 0)
        return rc;
    for (uint32_t i = 0; i < number; i++)
        failed = failed->next;
    (void)sql_violation(sql, SQLITE_CONSTRAINT_CHECK, 0, "CHECK constraint failed: %s",
                        failed->name != NULL ? failed->name : failed->expression);
    return sql_row_violates(row, row->mode);
}

kiln_status
sql_row_column_check(struct sql_row *row, const struct sql_column *column)
{
    sqlite3_stmt *check = NULL;
    kiln_status rc = check_load(row->rules, column, &check);

    if (rc == KILN_OK && check != NULL)
        rc = check_apply(row, check);
    sqlite3_finalize(check);
    return rc;
}

kiln_status
sql_row_nulls_check(struct sql_row *row)
{
    const kiln_status rc = nulls_check(row, false);

    return rc == KILN_OK ? nulls_check(row, true) : rc;
}

kiln_status
sql_row_checks_apply(struct sql_row *row)
{
    return row->rules->check != NULL ? check_apply(row, row->rules->check) : KILN_OK;
}

kiln_status
sql_row_validate(struct sql_row *row)
{
    kiln_status rc = nulls_check(row, false);

    if (rc == KILN_OK && !row->skipped && row->rules->computed_count > 0) {
        SQL_TRY(sql_row_compute(row));
        SQL_TRY(nulls_check(row, true));
    }
    if (rc == KILN_OK && !row->skipped)
        rc = sql_row_checks_apply(row);
out:
    return rc;
}
