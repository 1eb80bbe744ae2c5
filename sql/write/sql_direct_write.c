/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_direct_write.c -- runs the simplest one-row writes without SQLite's VM.
 *
 * A write that SQLite has compiled is *direct* if its tree matches one of these patterns, whose
 * scalars are those of sql_scalars.c:
 *
 *     INSERT INTO table [(column, ...)] VALUES (scalar, ...) [ON CONFLICT ...] [RETURNING columns]
 *     UPDATE table SET column = scalar, ... WHERE conditions [RETURNING columns]
 *     DELETE FROM table WHERE conditions [RETURNING columns]
 *
 * The conditions are `column = scalar` or `column IN (scalar)`, joined by AND.  They must include a
 * unique key, so at most one row satisfies them.
 *
 * A direct run replaces only what the virtual machine does: it finds the row and computes its
 * values.  It then takes the same steps as xUpdate (sql_write.c), which make one row atomic.  Until
 * then it has no effects, and leaves the run to SQLite if a value is unusual or a lookup fails.
 *
 * For an UPDATE, SQLite copies every column of every row to a temporary table.  For a DELETE it
 * keeps only the rowids.  So if such an UPDATE may have many rows, a DELETE finds them instead, and
 * xUpdate evaluates the SET.
 */
#include "sql/read/sql_foreign.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_write_internal.h"

/* ---- matching -------------------------------------------------------------------------------- */

static bool
values_match(struct sql_write *write, const struct sql_node *insert)
{
    const struct sql_table *table = write->table;
    const struct sql_node *names = sql_node_child(insert, TREE_NAMES);
    const struct sql_node *values = sql_node_child(sql_node_child(insert, TREE_QUERY), TREE_VALUES);
    const struct sql_node *name = names != NULL ? names->first : NULL;
    uint32_t next = 0;

    if (!write->single || values == NULL)
        return false;
    SQL_EACH_CHILD (value, values->first) {
        while (names == NULL && next < table->column_count && !write->given[next])
            next++;
        const int column = names == NULL  ? (int)next++
                           : name != NULL ? sql_plain_column(table, name)
                                          : -1;

        if (column < 0 || column == (int)table->column_count ||
            !sql_column_is_plain(&table->columns[column]) ||
            !sql_term_add(write, column, value, &write->values))
            return false;
        name = name != NULL ? name->next : NULL;
    }
    return true;
}

static bool
set_match(struct sql_write *write, const struct sql_node *set, struct sql_terms *terms)
{
    SQL_EACH_CHILD (at, set)
        if (!sql_term_add(write, sql_plain_column(write->table, at->first), at->last, terms))
            return false;
    return true;
}

static bool
conditions_match(struct sql_write *write, const struct sql_node *all)
{
    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(all, at)) != NULL;) {
        const bool is_list = at->kind == TREE_IN && !at->negated && at->last->kind == TREE_ROW &&
                             at->last->count == 1;

        if (!is_list && (at->kind != TREE_COMPARE || at->op != SQLITE_INDEX_CONSTRAINT_EQ))
            return false;
        const int column = sql_plain_column(write->table, at->first);

        if (column < 0 || write->table->columns[column].collation != NULL ||
            !sql_term_add(write, column, is_list ? at->last->first : at->last, &write->conditions))
            return false;
    }
    return true;
}

/* A unique key whose columns are all in the conditions; NULL: there is none. */
static const struct sql_unique *
key_find(const struct sql_write *write)
{
    const struct sql_rules *rules = write->table->rules;

    for (uint32_t i = 0; i < rules->unique_count; i++) {
        const struct sql_unique *unique = &rules->uniques[i];
        bool covered = unique->written.condition.text == NULL;
        for (uint32_t p = 0; p < unique->count && covered; p++)
            covered = unique->transforms[p] == 0 &&
                      sql_terms_have(&write->conditions, unique->columns[p]);
        if (covered)
            return unique;
    }
    return NULL;
}

/* A JSON function could tell that a value has not come from SQLite. */
static bool
table_is_plain(const struct sql_table *table)
{
    return table->declaration != NULL && !table->inferred && table->refusal == NULL &&
           !table->rules->has_json;
}

/* Only the last clause can have copies after it in write->upserts, and then it has a subquery. */
static void
upserts_match(struct sql_write *write, const struct sql_node *insert)
{
    const struct sql_node *at = sql_node_child(insert, TREE_UPSERT);

    if (sql_token_names(sql_source_name(sql_node_child(insert, TREE_SOURCE)), "excluded"))
        return;
    for (uint32_t i = 0; at != NULL && at->kind == TREE_UPSERT && i < write->upsert_count;
         at = at->next, i++) {
        struct sql_terms *terms = &write->upserts[i].terms;

        if (at->last == NULL || at->last->kind != TREE_SET || !sql_terms_begin(write, terms) ||
            !set_match(write, at->last, terms))
            terms->count = 0;
    }
}

static void
returning_match(struct sql_write *write, const struct sql_node *results)
{
    const struct sql_table *table = write->table;
    uint32_t width = (uint32_t)sqlite3_column_count(write->returning), count = 0;
    kiln_field *fields = sql_arena_take(&write->arena, width * sizeof(*fields));

    if (fields == NULL || results == NULL)
        return;
    for (uint32_t i = 0;
         results->count == 1 && results->first->first->kind == TREE_STAR && i < table->column_count;
         i++)
        if (sql_column_is_plain(&table->columns[i]) && count < width)
            fields[count++] = table->columns[i].path[0];
    for (const struct sql_node *at = count == 0 ? results->first : NULL; at != NULL;
         at = at->next) {
        const int column = sql_plain_column(table, at->first);

        if (column < 0 || count == width)
            return;
        fields[count++] = table->columns[column].path[0];
    }
    write->returned = count == width ? fields : NULL;
    write->returned_count = count;
}

static bool
statement_matches(struct sql_write *write, const struct sql_node *statement)
{
    const struct sql_node *where = sql_node_child(statement, TREE_WHERE);
    const struct sql_node *set = sql_node_child(statement, TREE_SET);

    if (sql_node_has(statement, TREE_WITH) ||
        (write->returning != NULL && write->returned == NULL) ||
        !sql_terms_begin(write, &write->values))
        return false;
    if (statement->kind == TREE_INSERT)
        return values_match(write, statement);
    return (statement->kinds & (TREE_BIT(TREE_INDEXED) | TREE_BIT(TREE_FROM) |
                                TREE_BIT(TREE_ORDER) | TREE_BIT(TREE_LIMIT))) == 0 &&
           where != NULL && (set == NULL || set_match(write, set, &write->values)) &&
           sql_terms_begin(write, &write->conditions) && conditions_match(write, where->first) &&
           (write->key = key_find(write)) != NULL;
}

/* Does a condition look like the search for one key?  A DELETE would then save nothing. */
static bool
finds_one(const struct sql_table *table, const struct sql_node *all)
{
    for (const struct sql_node *at = NULL; (at = sql_conjunct_next(all, at)) != NULL;) {
        if (at->kind != TREE_COMPARE || at->op != SQLITE_INDEX_CONSTRAINT_EQ)
            continue;
        const int column = sql_plain_column(table, at->first);

        if (column >= 0 ? table->columns[column].in_unique
                        : at->first->kind == TREE_COLUMN || at->last->kind == TREE_COLUMN)
            return true;
    }
    return false;
}

/* The order of the rows must not matter, and no row may change another. */
static bool
bulk_matches(struct sql_write *write, const struct sql_node *update)
{
    const struct sql_table *table = write->table;
    const struct sql_node *set = update->first->next, *where = set != NULL ? set->next : NULL;

    if (set == NULL || set->kind != TREE_SET || write->conflict != 0 || table->without_rowid ||
        table->rules->triggers != NULL || table->rules->has_actions || write->sql->remote != NULL ||
        (where != NULL &&
         (where->kind != TREE_WHERE || where->next != NULL || finds_one(table, where->first))) ||
        !sql_terms_begin(write, &write->values))
        return false;
    SQL_EACH_CHILD (at, set) {
        const int column = sql_plain_column(table, at->first);

        if (column < 0 || table->columns[column].in_unique || column == table->key_column ||
            table->columns[column].expression != NULL)
            return false;
    }
    if (!set_match(write, set, &write->values))
        write->values.count = 0;
    return true;
}

/* The DELETE that finds the rows of an UPDATE. */
static kiln_status
finder_compile(kiln_sql *sql, struct sql_tree *tree, sqlite3_stmt **finder_out)
{
    const struct sql_node *update = tree->root->first;
    struct sql_edits edits = {0};
    kiln_status rc;

    sql_edit_verb(&edits, update, TREE_DELETE);
    sql_edit_remove(&edits, sql_node_child(update, TREE_SET));
    tree->references++;
    SQL_TRY(sql_edits_apply(sql, &edits, &tree, KILN_OK));
    rc = sql_prepare_tree(sql, tree, finder_out);
out:
    sql_tree_release(tree);
    return rc;
}

/* It only adds speed, so a failure keeps the UPDATE. */
static void
bulk_compile(struct sql_write *write, struct sql_tree *tree)
{
    const struct sql_node *set = sql_node_child(tree->root->first, TREE_SET);
    kiln_sql *sql = write->sql;
    sqlite3_stmt *finder = NULL;
    kiln_status rc = KILN_OK;

    if (write->again.text == NULL)
        rc = sql_assignment_compile(write, set, &write->again);
    if (rc == KILN_OK && write->values.count == 0 && write->again.statement == NULL)
        rc = sql_one_row_prepare(sql, write->again.text, &write->again.statement);
    if (rc == KILN_OK)
        rc = finder_compile(sql, tree, &finder);
    write->finds_by_delete = rc == KILN_OK;
    if (rc == KILN_OK)
        write->again.terms = write->values;
    sqlite3_finalize(rc == KILN_OK ? write->main : finder);
    write->main = rc == KILN_OK ? finder : write->main;
    sql->status = KILN_OK;
    sql->reported = false;
}

void
sql_direct_write_match(struct sql_write *write, struct sql_tree *tree)
{
    const bool may_match = write->verb != SQL_INSERT || write->single || write->is_split;

    if (!may_match || !table_is_plain(write->table))
        return;
    const struct sql_node *statement = tree->root->first;

    if (statement->kind == TREE_INSERT)
        upserts_match(write, statement);
    if (write->returning != NULL)
        returning_match(write, sql_node_child(statement, TREE_RESULTS));
    write->is_direct = statement_matches(write, statement);
    if (statement->kind == TREE_UPDATE && !write->is_direct && bulk_matches(write, statement))
        bulk_compile(write, tree);
}

/* ---- running --------------------------------------------------------------------------------- */

enum finding { FOUND, ABSENT, UNDECIDED };

/* Does the record satisfy the condition on this column?  Values of two types may be equal. */
static enum finding
condition_test(const struct sql_write *write, int column, const kiln_record *record)
{
    const kiln_item *wanted = &write->conditions.items[column];
    kiln_item item;

    if (kiln_record_find(record, wanted->field, 0, &item) != KILN_OK)
        return ABSENT;
    if (item.type != wanted->type)
        return UNDECIDED;
    return sql_items_are_identical(&item, wanted) ? FOUND : ABSENT;
}

/* Reads the record that has the key.  An INTEGER PRIMARY KEY is usually its record's id. */
static enum finding
key_read(const struct sql_write *write, struct sql_row *row)
{
    const struct sql_table *table = write->table;
    const struct sql_unique *key = write->key;
    const kiln_item *items = write->conditions.items, *first = &items[key->columns[0]];
    kiln_txn *txn = write->sql->txn;
    kiln_status rc = KILN_OK;

    if (key->columns[0] == table->key_column && sql_key_is_id(first->integer)) {
        row->old_id = (uint64_t)first->integer;
        if (kiln_record_get(txn, table->container, row->old_id, row->old) == KILN_OK &&
            condition_test(write, table->key_column, row->old) == FOUND)
            return FOUND;
    }
    kiln_record_clear(row->old);
    for (uint32_t p = 0; p < key->count && rc == KILN_OK; p++) {
        const kiln_datum value = sql_datum_of_item(&items[key->columns[p]]);

        if (sql_foreign_may_equal(table, key->columns[p], &value) ||
            sql_foreign_may_spell(table, key->columns[p], &value, NULL))
            return UNDECIDED;
        rc = sql_item_append(row->old, &items[key->columns[p]]);
    }
    if (rc != KILN_OK)
        return UNDECIDED;
    rc = kiln_record_find_unique(txn, table->container, key->index, 0, row->old, &row->old_id);
    if (rc != KILN_OK)
        return rc == KILN_NOTFOUND ? ABSENT : UNDECIDED;
    return kiln_record_get(txn, table->container, row->old_id, row->old) == KILN_OK ? FOUND
                                                                                    : UNDECIDED;
}

/* Sets row->old and row->old_id. */
static enum finding
row_find(const struct sql_write *write, struct sql_row *row)
{
    const struct sql_terms *conditions = &write->conditions;

    if (!sql_terms_evaluate(write, conditions, NULL, NULL) ||
        sql_record_take(write->sql, &row->old) != KILN_OK)
        return UNDECIDED;
    enum finding finding = key_read(write, row);
    for (uint32_t i = 0; i < conditions->count && finding == FOUND; i++)
        if (conditions->count > 1 || conditions->list[i].column != write->table->key_column)
            finding = condition_test(write, conditions->list[i].column, row->old);
    return finding;
}

bool
sql_direct_write_applies(const struct sql_write *write)
{
    const kiln_sql *sql = write->sql;

    return write->is_direct && sql->depth == 0 && !sql->guarded && sql->remote == NULL &&
           !sql_has_native_names(sql) && !sql_has_seen(sql, SQL_SEEN_QUERY_ONLY) &&
           !sqlite3_get_autocommit(sql->sqlite);
}

bool
sql_direct_write_run(struct sql_write *write, kiln_status *rc_out)
{
    kiln_sql *sql = write->sql;
    struct sql_row row = {.sql = sql,
                          .table = write->table,
                          .write = write,
                          .verb = write->verb,
                          .mode = write->mode,
                          .items = write->values.items,
                          .given = write->given};
    const bool may_write = sql_may_write(sql);
    uint32_t records_used = sql->writing->records_used;
    uint64_t stamp;

    /* SQLite will report the end of the transaction, and its savepoints. */
    if (SQL_CHECK(NULL, sql_is_joined(sql) && may_write && sql->writing->running == write) !=
        KILN_OK)
        return false;
    if (!sql->stamp_known || kiln_dictionary_stamp(sql->txn, &stamp) != KILN_OK ||
        stamp != sql->stamp)
        return false;
    enum finding finding = write->verb == SQL_INSERT ? FOUND : row_find(write, &row);
    if (finding == FOUND && !sql_terms_evaluate(write, &write->values, row.old, NULL))
        finding = UNDECIDED;
    *rc_out = finding == FOUND ? sql_row_run(&row) : KILN_OK;
    sql->writing->records_used = records_used;
    sql->writing->direct_runs += finding != UNDECIDED;
    return finding != UNDECIDED;
}

bool
sql_direct_return(struct sql_write *write, const kiln_record *record, kiln_status *rc_out)
{
    const struct sql_rows before = write->rows;

    *rc_out = KILN_OK;
    for (uint32_t i = 0; i < write->returned_count && *rc_out == KILN_OK; i++) {
        kiln_datum value;
        if (!sql_scalar_of_field(record, write->returned[i], &value) ||
            !sql_size_is_allowed(write->sql, value.size)) {
            write->rows.count = before.count;
            write->rows.bytes = before.bytes;
            return false;
        }
        *rc_out = sql_rows_add(write->sql, &write->rows, &value, 1);
    }
    return true;
}
