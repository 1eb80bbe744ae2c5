/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_actions.c -- enforces foreign keys.
 *
 * A write that may leave a child without a parent records the key as a *doubt*.  The end of the
 * statement, or for a deferred key the commit, looks at each doubt again.  So a rollback need not
 * remove any.
 */
#include "sql/sql_write_internal.h"

enum { DOUBT_HEAD = 3, DOUBT_BYTES_MAX = 8 << 20 };
enum { PARENT_SHIFT = 20, FIELDS_SHIFT = 31 }; /* in a reference_id, above the number */

static kiln_status
reference_fail(const struct sql_reference *reference)
{
    const struct sql_table *child = reference->child;

    return sql_violation(child->sql, SQLITE_CONSTRAINT_FOREIGNKEY, 0,
                         "FOREIGN KEY constraint failed (%s.%s references %s)", child->name,
                         child->columns[reference->from[0]].name, reference->parent_name);
}

/* ---- doubts ---------------------------------------------------------------------------------- */

/* An ALTER can change a key's number, its parent's name or its fields.  So a doubt has them all. */
static int64_t
reference_id(const struct sql_reference *reference)
{
    const uint64_t parent =
        sql_hash_add(1, reference->parent_name) % (1 << (FIELDS_SHIFT - PARENT_SHIFT));
    uint32_t fields = 0;

    for (uint32_t i = 0; i < reference->count; i++)
        fields = fields * 65599 + reference->child->columns[reference->from[i]].path[0];
    return (int64_t)((uint64_t)fields << FIELDS_SHIFT | parent << PARENT_SHIFT | reference->number);
}

static bool
defers_all(kiln_sql *sql)
{
    return !sqlite3_get_autocommit(sql->sqlite) && sql_ask(sql, "PRAGMA defer_foreign_keys") > 0;
}

/* A load may give a row before its parent in the same table. */
static bool
is_deferred(const struct sql_reference *reference)
{
    kiln_sql *sql = reference->child->sql;

    if (sql->loading == SQL_LOADS_ISOLATED_ROW)
        return false;
    if (sql->loading != SQL_LOADS_NOTHING && reference->parent == reference->child)
        return true;
    return reference->deferred || defers_all(sql);
}

/* Beyond the memory limit, the whole table is checked instead. */
static kiln_status
doubt_add(struct sql_row *row, const struct sql_reference *reference, const kiln_datum *key)
{
    kiln_sql *sql = row->sql;
    bool deferred = is_deferred(reference);
    struct sql_doubts *doubts = &sql->writing->doubts[deferred];
    bool fits = doubts->keys.bytes < DOUBT_BYTES_MAX;
    kiln_datum doubt[DOUBT_HEAD + KILN_INDEX_PARTS_MAX] = {
        sql_integer_datum(reference->child->container), sql_integer_datum(reference_id(reference)),
        sql_integer_datum(fits ? reference->count : 0)};
    kiln_status rc = deferred ? KILN_OK : sql_row_guard(row);

    for (uint32_t at = 0; !fits && at < doubts->whole.count; at += DOUBT_HEAD)
        if (doubts->whole.values[at].integer == doubt[0].integer &&
            doubts->whole.values[at + 1].integer == doubt[1].integer)
            return rc;
    memcpy(doubt + DOUBT_HEAD, key, reference->count * sizeof(*key));
    struct sql_rows *list = fits ? &doubts->keys : &doubts->whole;
    uint32_t count = list->count;
    if (rc == KILN_OK)
        rc = sql_rows_add(sql, list, doubt, DOUBT_HEAD + (uint32_t)doubt[2].integer);
    if (rc != KILN_OK)
        list->count = count;
    return rc;
}

static kiln_status
reference_settle(struct sql_reference *reference, const kiln_datum *doubt)
{
    kiln_sql *sql = reference->child->sql;
    sqlite3_stmt *query = NULL;
    bool has_parent = false, fails = false;
    kiln_status rc = KILN_OK;

    if (doubt[2].integer == reference->count) {
        SQL_TRY(sql_parent_exists(reference, doubt + DOUBT_HEAD, &has_parent));
        if (!has_parent)
            SQL_TRY(sql_child_exists(reference, doubt + DOUBT_HEAD, &fails));
    } else {
        SQL_TRY(sql_orphans_query(reference, &query));
        int code = sqlite3_step(query);
        SQL_TRY(sql_sqlite(sql, sql->sqlite, code));
        fails = code == SQLITE_ROW;
    }
    if (fails)
        rc = reference_fail(reference);
out:
    sqlite3_finalize(query);
    return rc;
}

static kiln_status
doubt_settle(kiln_sql *sql, const kiln_datum *doubt)
{
    struct sql_table *child = sql_table_of_container(sql, (kiln_container)doubt[0].integer);
    const int64_t id = doubt[1].integer, number = id & ((1 << PARENT_SHIFT) - 1);
    bool is_found = false;
    kiln_status rc = KILN_OK;

    if (child == NULL)
        return rc;
    SQL_TRY(sql_parents_load(child));
    struct sql_reference *parents = child->rules->parents;

    if (number < child->rules->parent_count && reference_id(&parents[number]) == id)
        return reference_settle(&parents[number], doubt);
    for (uint32_t i = 0; i < child->rules->parent_count; i++) {
        if (reference_id(&parents[i]) >> FIELDS_SHIFT != id >> FIELDS_SHIFT)
            continue;
        is_found = true;
        SQL_TRY(reference_settle(&parents[i], doubt));
    }
    if (!is_found && number < child->rules->parent_count)
        rc = reference_settle(&parents[number], doubt);
out:
    return rc;
}

static kiln_status
list_settle(kiln_sql *sql, const struct sql_rows *list)
{
    kiln_status rc = list->count > 0 ? sql_sync(sql, NULL) : KILN_OK;

    sql->depth++;
    for (uint32_t at = 0; at < list->count && rc == KILN_OK;
         at += DOUBT_HEAD + (uint32_t)list->values[at + 2].integer)
        rc = sql_poll(sql, 0, 0) == KILN_OK ? doubt_settle(sql, list->values + at) : sql->status;
    sql->depth--;
    return rc;
}

kiln_status
sql_doubts_check(kiln_sql *sql, bool all)
{
    kiln_status rc = KILN_OK;

    for (size_t i = 0; i <= all && sql->writing != NULL && sql->txn != NULL; i++) {
        SQL_TRY(list_settle(sql, &sql->writing->doubts[i].keys));
        SQL_TRY(list_settle(sql, &sql->writing->doubts[i].whole));
    }
out:
    return rc;
}

kiln_status
sql_doubts_settle(kiln_sql *sql, bool all)
{
    const kiln_status rc = sql_doubts_check(sql, all);

    if (rc == KILN_OK)
        sql_doubts_forget(sql, all);
    return rc;
}

bool
sql_doubts_are_deferred(const kiln_sql *sql)
{
    const struct sql_writing *writing = sql->writing;

    return writing != NULL && writing->doubts[1].keys.count + writing->doubts[1].whole.count > 0;
}

kiln_status
sql_deferred_check(kiln_sql *sql)
{
    uint64_t time_ns = (uint64_t)sql->options.time_ms_max * 1000000;

    if (sql->running)
        return sql_doubts_settle(sql, true);
    atomic_store_explicit(&sql->interrupted, false, memory_order_relaxed);
    sql->deadline_ns = time_ns != 0 ? sql_now_ns() + time_ns : 0;
    sql->stepped = NULL;
    sql->running = true;
    kiln_status rc = sql_doubts_settle(sql, true);
    sql->running = false;
    return rc;
}

void
sql_doubts_forget(kiln_sql *sql, bool all)
{
    for (size_t i = 0; i <= all && sql->writing != NULL; i++) {
        sql_rows_clear(&sql->writing->doubts[i].keys);
        sql_rows_clear(&sql->writing->doubts[i].whole);
    }
}

/* ---- a row ----------------------------------------------------------------------------------- */

/* False if a part is null.  A key with JSON has no value here, like a null. */
static bool
key_read(const struct sql_table *table, const kiln_record *record, const int *columns,
         uint32_t count, kiln_datum *key_out)
{
    for (uint32_t i = 0; i < count; i++) {
        kiln_item item;
        if (kiln_record_find(record, table->columns[columns[i]].path[0], 0, &item) != KILN_OK ||
            item.type == KILN_GROUP)
            return false;
        key_out[i] = sql_datum_of_item(&item);
    }
    return true;
}

static bool
key_is_kept(const struct sql_row *row, const int *columns, uint32_t count, bool collates)
{
    for (uint32_t i = 0; i < count && row->verb == SQL_UPDATE; i++) {
        const struct sql_column *column = &row->table->columns[columns[i]];
        if (!sql_values_equal(row->old, row->record, column->path[0],
                              collates ? column->transform : 0))
            return false;
    }
    return row->verb == SQL_UPDATE;
}

static bool
names_any(const struct sql_row *row, const int *columns, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (columns[i] >= 0 && sql_row_names(row, columns[i]))
            return true;
    return false;
}

/* Finds the usual parent without a nested statement, and without a flush of its index.  False: the
 * key needs a conversion or is a record id, or the parent was not found. */
static bool
parent_is_indexed(const struct sql_reference *reference, const kiln_datum *key)
{
    const struct sql_table *parent = reference->parent;
    const struct sql_rules *rules = parent->rules;
    kiln_sql *sql = parent->sql;
    kiln_item item;
    uint64_t id = 0;

    if (sql->remote != NULL || reference->to[0] == parent->key_column)
        return false;
    kiln_record_clear(sql->row);
    for (uint32_t i = 0; i < reference->count; i++) {
        const struct sql_column *column = &parent->columns[reference->to[i]];
        if ((key[i].type != KILN_INT && key[i].type != KILN_TEXT) || column->collation != NULL ||
            !sql_column_is_plain(column) || !sql_item_of_datum(column, &key[i], &item) ||
            item.type != key[i].type || sql_item_append(sql->row, &item) != KILN_OK)
            return false;
    }
    for (uint32_t u = 0; u < rules->unique_count; u++) {
        const struct sql_unique *unique = &rules->uniques[u];
        uint32_t matched = 0;
        for (uint32_t p = 0; p < unique->count; p++)
            for (uint32_t i = 0; i < reference->count; i++)
                matched += reference->to[i] == unique->columns[p] && unique->transforms[p] == 0;
        if (matched == unique->count && matched == reference->count)
            return kiln_record_find_unique(sql->txn, parent->container, unique->index, 0, sql->row,
                                           &id) == KILN_OK &&
                   id != 0;
    }
    return false;
}

static kiln_status
parent_check(struct sql_row *row, struct sql_reference *reference)
{
    kiln_datum key[KILN_INDEX_PARTS_MAX];
    bool exists;
    kiln_status rc;

    /* A generated column, or a key that is set through the rowid, changes without being named. */
    if (row->verb == SQL_UPDATE && !names_any(row, reference->from, reference->count)) {
        if (key_is_kept(row, reference->from, reference->count, false) ||
            !key_read(row->table, row->record, reference->from, reference->count, key))
            return KILN_OK;
    }
    SQL_TRY(sql_reference_check(reference));
    if (!key_read(row->table, row->record, reference->from, reference->count, key) ||
        parent_is_indexed(reference, key))
        return KILN_OK;
    SQL_TRY(sql_parent_exists(reference, key, &exists));
    if (!exists)
        rc = doubt_add(row, reference, key);
out:
    return rc;
}

kiln_status
sql_row_parent_check(const struct sql_row *row, struct sql_reference *reference)
{
    kiln_datum key[KILN_INDEX_PARTS_MAX];
    bool exists;

    if (reference->mismatched ||
        !key_read(row->table, row->record, reference->from, reference->count, key))
        return KILN_OK;
    const kiln_status rc = sql_parent_exists(reference, key, &exists);

    return rc != KILN_OK || exists ? rc : reference_fail(reference);
}

kiln_status
sql_references_add(struct sql_row *row, int column)
{
    const enum sql_verb verb = row->verb;
    kiln_status rc = sql_parents_load(row->table);

    row->verb = SQL_INSERT; /* the key counts as new */
    for (uint32_t i = 0; i < row->rules->parent_count && rc == KILN_OK; i++)
        if (row->rules->parents[i].from[0] == column)
            rc = parent_check(row, &row->rules->parents[i]);
    row->verb = verb;
    return rc;
}

/* Does the row give up a key that children may have?  Sets that key. */
static kiln_status
key_leaves(const struct sql_row *row, const struct sql_reference *reference, kiln_datum *key_out,
           bool *leaves_out)
{
    *leaves_out = false;
    if (reference->mismatched && row->sql->defines)
        return KILN_OK; /* as in SQLite, DROP TABLE ignores it */
    if (reference->mismatched)
        return row->verb == SQL_DELETE || names_any(row, reference->to, reference->count)
                   ? sql_reference_check(reference)
                   : KILN_OK;
    if (row->verb == SQL_UPDATE && !row->checks_unique && row->rules->triggers == NULL)
        return KILN_OK; /* no unique key has changed */
    *leaves_out = !key_is_kept(row, reference->to, reference->count, true) &&
                  key_read(row->table, row->old, reference->to, reference->count, key_out);
    return KILN_OK;
}

kiln_status
sql_references_before(struct sql_row *row)
{
    struct sql_rules *rules = row->rules;
    kiln_datum key[KILN_INDEX_PARTS_MAX];
    kiln_status rc = row->verb != SQL_DELETE ? sql_parents_load(row->table) : KILN_OK;

    for (uint32_t i = 0; i < rules->parent_count && row->verb != SQL_DELETE && rc == KILN_OK; i++)
        rc = parent_check(row, &rules->parents[i]);
    if (rc != KILN_OK || row->verb == SQL_INSERT)
        return rc;
    SQL_TRY(sql_children_load(row->table));
    for (uint32_t i = 0; i < rules->child_count && !row->has_children; i++) {
        SQL_TRY(key_leaves(row, rules->children[i], key, &row->has_children));
        /* The row itself may become a child of its old key. */
        if (row->has_children &&
            (row->verb == SQL_DELETE || rules->children[i]->child != row->table))
            SQL_TRY(sql_child_exists(rules->children[i], key, &row->has_children));
    }
    if (row->has_children)
        rc = sql_row_guard(row);
out:
    return rc;
}

static kiln_status
action_compile(struct sql_reference *reference, enum sql_verb verb)
{
    const struct sql_table *child = reference->child;
    enum sql_action action = reference->actions[verb];
    bool deletes = verb == SQL_DELETE && action == SQL_CASCADE;
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendf(text, "CREATE TRIGGER x AFTER %s ON x BEGIN %s \"%w\"",
                        verb == SQL_DELETE ? "DELETE" : "UPDATE",
                        deletes ? "DELETE FROM" : "UPDATE", child->name);
    for (uint32_t i = 0; i < reference->count && !deletes; i++) {
        const struct sql_column *column = &child->columns[reference->from[i]];
        sqlite3_str_appendf(text, "%s \"%w\" = ", i > 0 ? "," : " SET", column->name);
        if (action == SQL_CASCADE)
            sqlite3_str_appendf(text, "NEW.\"%w\"",
                                reference->parent->columns[reference->to[i]].name);
        else if (action == SQL_SET_DEFAULT)
            sql_default_append(column, text);
        else
            sqlite3_str_appendall(text, "NULL");
    }
    sqlite3_str_appendall(text, " WHERE ");
    sql_reference_match(reference, true, text);
    sqlite3_str_appendall(text, "; END");
    char *trigger = sqlite3_str_finish(text);
    kiln_status rc = sql_routine_new(child->sql, NULL, trigger, &reference->routines[verb]);
    sqlite3_free(trigger);
    return rc;
}

static kiln_status
action_apply(struct sql_row *row, struct sql_reference *reference)
{
    enum sql_action action = reference->actions[row->verb];
    kiln_datum key[KILN_INDEX_PARTS_MAX];
    bool exists;
    kiln_status rc = key_leaves(row, reference, key, &exists);

    if (rc != KILN_OK || !exists)
        return rc;
    if (action > SQL_RESTRICT) {
        if (reference->routines[row->verb] == NULL)
            SQL_TRY(action_compile(reference, row->verb));
        SQL_TRY(sql_routine_run(reference->routines[row->verb], row, SQLITE_ABORT));
    }
    /* Only a trigger, a default or a key of another type can keep a child. */
    if ((action == SQL_CASCADE || action == SQL_SET_NULL) &&
        reference->child->rules->triggers == NULL && !sql_reference_converts(reference))
        return KILN_OK;
    SQL_TRY(sql_child_exists(reference, key, &exists));
    if (exists)
        rc = action == SQL_RESTRICT && !defers_all(row->sql) ? reference_fail(reference)
                                                             : doubt_add(row, reference, key);
out:
    return rc;
}

/* RAISE(FAIL) in an action keeps the changes so far, unless they leave a child without a parent. */
kiln_status
sql_references_after(struct sql_row *row)
{
    kiln_datum key[KILN_INDEX_PARTS_MAX];
    kiln_status rc = KILN_OK, stopped = KILN_OK;
    bool leaves;

    for (uint32_t i = 0; i < row->rules->child_count; i++) {
        struct sql_reference *reference = row->rules->children[i];
        if (stopped == KILN_OK)
            stopped = action_apply(row, reference);
        if (stopped == KILN_OK)
            continue;
        if (row->sql->action != SQLITE_FAIL)
            break;
        SQL_TRY(key_leaves(row, reference, key, &leaves));
        if (leaves)
            SQL_TRY(doubt_add(row, reference, key));
    }
    rc = stopped;
out:
    return rc;
}

/* ---- a statement ----------------------------------------------------------------------------- */

static bool
may_change(const struct sql_write *write, const int *columns, uint32_t count)
{
    const struct sql_table *table = write->table;

    if (write->verb != SQL_UPDATE || write->conflict == SQLITE_REPLACE ||
        table->rules->has_actions || table->rules->computed_count > 0)
        return true;
    for (uint32_t i = 0; i < table->column_count; i++)
        for (uint32_t p = 0; p < count && write->given[i]; p++)
            if (columns[p] == (table->columns[i].alias ? table->key_column : (int)i))
                return true;
    return false;
}

kiln_status
sql_references_involve(const struct sql_write *write, bool *involved_out)
{
    const struct sql_rules *rules = write->table->rules;
    kiln_status rc;

    *involved_out = false;
    SQL_TRY(sql_parents_load(write->table));
    SQL_TRY(sql_children_load(write->table));
    for (uint32_t i = 0; i < rules->parent_count && write->verb != SQL_DELETE; i++)
        *involved_out |= !rules->parents[i].deferred &&
                         may_change(write, rules->parents[i].from, rules->parents[i].count);
    for (uint32_t i = 0; i < rules->child_count; i++) {
        const struct sql_reference *reference = rules->children[i];
        *involved_out |= (!reference->deferred || reference->actions[SQL_UPDATE] != SQL_NO_ACTION ||
                          reference->actions[SQL_DELETE] != SQL_NO_ACTION) &&
                         may_change(write, reference->to, reference->count);
    }
out:
    return rc;
}

/* A migration rebuilds a table: it drops it, and gives its name to a copy.  So unless the program
 * has turned foreign keys on itself, DROP TABLE runs no action, and the commit checks the children. */
static kiln_status
children_doubt(const struct sql_rules *rules)
{
    kiln_sql *sql = rules->table->sql;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < rules->child_count && rc == KILN_OK; i++) {
        const struct sql_reference *reference = rules->children[i];
        const kiln_datum doubt[DOUBT_HEAD] = {sql_integer_datum(reference->child->container),
                                              sql_integer_datum(reference_id(reference)),
                                              sql_integer_datum(0)};

        if (!reference->mismatched)
            rc = sql_rows_add(sql, &sql->writing->doubts[true].whole, doubt, DOUBT_HEAD);
    }
    return rc;
}

kiln_status
sql_references_release(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    struct sql_row row = {.sql = sql, .table = table};
    kiln_record_cursor *cursor = NULL;
    bool referred = false;
    int64_t count = 0;
    uint64_t id;
    kiln_status rc = sql_enforces_references(sql) ? sql_children_load(table) : KILN_OK;

    row.rules = sql_enforces_references(sql) ? table->rules : NULL;
    for (uint32_t i = 0; rc == KILN_OK && row.rules != NULL && i < row.rules->child_count; i++)
        referred |= row.rules->children[i]->child != table && !row.rules->children[i]->mismatched;
    if (!referred)
        return rc;
    if (sql->settings.foreign_keys == SQL_REFERENCES_DEFAULT)
        return children_doubt(row.rules);
    SQL_TRY(sql_row_enter(&row));
    SQL_TRY(sql_row_guard(&row));
    SQL_TRY(sql_remote_fetch_all(table));
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, table->container, 0, &cursor));
    while ((rc = kiln_record_cursor_next(cursor, &id, sql->record)) == KILN_OK) {
        SQL_TRY(sql_poll(sql, 0, 0));
        SQL_TRY(sql_row_remove(&row, id, false));
        count++;
    }
    sql->changes = count; /* as in SQLite, it counts as a DELETE */
    sql->total_changes += count;
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_record_cursor_close(cursor);
    return sql_row_leave(&row, rc);
}
