/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_conflicts.c -- duplicate unique keys: OR IGNORE, OR REPLACE and upserts. */
#include "sql/write/sql_twin_keys.h"

struct conflict {
    bool exists;
    bool of_rowid;
    uint64_t id;         /* 0: it is in another container */
    kiln_record *record; /* that of `id`, once it has been read */
};

static bool
is_number(uint32_t type)
{
    return type == KILN_INT || type == KILN_DOUBLE;
}

bool
sql_values_equal(const kiln_record *a, const kiln_record *b, kiln_field field, uint32_t transform)
{
    kiln_item left, right;
    int order = 1;

    if (kiln_record_find(a, field, 0, &left) != KILN_OK ||
        kiln_record_find(b, field, 0, &right) != KILN_OK ||
        (left.type != right.type && !(is_number(left.type) && is_number(right.type))))
        return false;
    if (left.type == KILN_TEXT && transform != 0)
        return kiln_text_compare(transform, left.data, right.data, &order) == KILN_OK && order == 0;
    kiln_datum first = sql_datum_of_item(&left), second = sql_datum_of_item(&right);
    return sql_datum_compare(&first, &second) == 0;
}

static bool
keys_equal(const struct sql_row *row, const struct sql_unique *unique, const kiln_record *other)
{
    for (uint32_t p = 0; p < unique->count; p++)
        if (!sql_values_equal(row->record, other, row->table->columns[unique->columns[p]].path[0],
                              unique->transforms[p]))
            return false;
    return true;
}

/* `ignored` is a record that does not count. */
static kiln_status
conflict_find(struct sql_row *row, uint64_t ignored, struct conflict *conflict_out)
{
    kiln_sql *sql = row->sql;
    kiln_container container = row->table->container;
    kiln_status rc = KILN_NOTFOUND;

    if (row->claims_id && row->id != ignored)
        rc = kiln_record_get(sql->txn, container, row->id, sql->record);
    *conflict_out = (struct conflict){.exists = rc == KILN_OK, .of_rowid = true, .id = row->id};
    if (rc != KILN_NOTFOUND)
        return sql_kiln(sql, rc);
    bool checks = row->checks_unique;
    rc = !checks && row->checks_key ? sql_key_may_exist(row, &checks) : KILN_OK;
    if (!row->table->has_unique || !checks || rc != KILN_OK)
        return rc;
    rc = kiln_record_find_unique(sql->txn, container, 0, ignored, row->record, &conflict_out->id);
    conflict_out->exists = rc == KILN_OK;
    conflict_out->of_rowid = false;
    if (rc != KILN_NOTFOUND)
        return sql_kiln(sql, rc);
    rc = sql_twin_key_find(row->table, NULL, row->record, ignored, &conflict_out->id);
    conflict_out->exists = conflict_out->id != 0;
    return rc;
}

/* The record that has the row's key in one index; 0: none. */
static kiln_status
conflict_in(struct sql_row *row, const struct sql_unique *unique, struct conflict *known,
            uint64_t *id_out)
{
    kiln_sql *sql = row->sql;
    kiln_container container = row->table->container;
    kiln_status rc = KILN_OK;

    *id_out = known->id != row->old_id ? known->id : 0;
    if (*id_out != 0 && known->record == NULL) {
        SQL_TRY(sql_record_take(sql, &known->record));
        SQL_KILN(sql, kiln_record_get(sql->txn, container, known->id, known->record));
    }
    if (*id_out != 0 && keys_equal(row, unique, known->record))
        return KILN_OK;
    SQL_TRY(sql_twin_key_find(row->table, unique, row->record, row->old_id, id_out));
    if (*id_out != 0)
        goto out;
    if (unique->index == 0)
        goto out;
    rc = kiln_record_find_unique(sql->txn, container, unique->index, row->old_id, row->record,
                                 id_out);
    if (rc == KILN_OK)
        goto out;
    *id_out = 0;
    if (rc == KILN_NOTFOUND || rc == KILN_STATE || rc == KILN_CONSTRAINT)
        return KILN_OK;
    rc = sql_kiln(sql, rc);
out:
    return rc;
}

/* The conflict that SQLite would meet first.  *unique_out is NULL if it has no such index. */
static kiln_status
conflict_first(struct sql_row *row, struct conflict *known, const struct sql_unique **unique_out,
               uint64_t *id_out)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < row->rules->unique_count && !known->of_rowid; i++) {
        *unique_out = &row->rules->uniques[i];
        rc = conflict_in(row, *unique_out, known, id_out);
        if (rc != KILN_OK || *id_out != 0)
            return rc;
    }
    *unique_out = NULL;
    *id_out = known->id;
    return rc;
}

/* The message is SQLite's, followed by kiln's, which has the index and the values.
 * `unique` NULL means the first one that has a conflict. */
static kiln_status
conflict_fail(struct sql_row *row, struct conflict *conflict, const struct sql_unique *unique)
{
    kiln_sql *sql = row->sql;
    const struct sql_table *table = row->table;
    uint64_t id;
    kiln_status rc = unique == NULL ? conflict_first(row, conflict, &unique, &id) : KILN_OK;

    if (rc != KILN_OK)
        return rc;
    (void)kiln_record_check_unique(sql->txn, table->container, row->old_id, row->record, &id);
    sql_message(sql, "UNIQUE constraint failed");
    for (uint32_t p = 0; unique != NULL && p < unique->count; p++) {
        const struct sql_column *column = &table->columns[unique->columns[p]];
        if (!column->hidden) {
            sql_message(sql, "%s%s %s.%s", sql->message, strchr(sql->message, ':') ? "," : ":",
                        table->name, column->name);
        } else if (p < unique->written.count) {
            sql_message(sql, "UNIQUE constraint failed: index '%s'", unique->name);
            break;
        }
    }
    if (conflict->of_rowid)
        return sql_violation(sql, SQLITE_CONSTRAINT_ROWID, 0, "%s: %s.rowid", sql->message,
                             table->name);
    if (strchr(sql->message, ':') == NULL)
        sql_message(sql, "%s in table %s", sql->message, table->name);
    if (unique == NULL || strstr(kiln_error_last()->text, unique->name) != NULL)
        sql_message(sql, "%s (%s)", sql->message, kiln_error_last()->text);
    return sql_violation(sql,
                         unique != NULL && unique->primary ? SQLITE_CONSTRAINT_PRIMARYKEY
                                                           : SQLITE_CONSTRAINT_UNIQUE,
                         0, "%s", sql->message);
}

kiln_status
sql_twin_conflicts_refuse(struct sql_row *row)
{
    struct conflict conflict = {.exists = true};
    kiln_status rc = KILN_OK;

    if (row->checks_unique)
        rc = sql_twin_key_find(row->table, NULL, row->record, row->old_id, &conflict.id);
    return rc == KILN_OK && conflict.id != 0 ? conflict_fail(row, &conflict, NULL) : rc;
}

kiln_status
sql_index_violation(const struct sql_table *table, const kiln_index_options *index,
                    const char *text)
{
    kiln_sql *sql = table->sql;
    struct sql_index_spans spans;

    if (sql_index_spans_find(sql, text, &spans) != KILN_OK)
        return sql->status;
    sqlite3_str *keys = sqlite3_str_new(NULL);

    for (uint32_t p = 0; p < index->part_count; p++) {
        int column = sql_column_of_part(table, &index->parts[p]);
        if (text != NULL && p == spans.count) /* the part for its condition */
            break;
        if (column < 0 || table->columns[column].hidden) {
            sqlite3_str_reset(keys);
            sqlite3_str_appendf(keys, "index '%s'", index->name);
            break;
        }
        sqlite3_str_appendf(keys, "%s%s.%s", p > 0 ? ", " : "", table->name,
                            table->columns[column].name);
    }
    char *names = sqlite3_str_finish(keys);
    kiln_status rc =
        sql_violation(sql, SQLITE_CONSTRAINT_UNIQUE, 0, "UNIQUE constraint failed: %s (%s)",
                      names != NULL ? names : table->name, sql->message);
    sqlite3_free(names);
    return rc;
}

/* Runs the first clause whose target has a conflict.  The row then counts as skipped. */
static kiln_status
upsert_apply(struct sql_row *row, struct conflict *conflict)
{
    const struct sql_unique *unique = NULL;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < row->write->upsert_count; i++) {
        struct sql_assignment *upsert = &row->write->upserts[i];
        uint64_t id = conflict->id;
        if (upsert->target == SQL_TARGET_ROWID)
            id = conflict->of_rowid ? id : 0;
        else if (upsert->target >= 0)
            SQL_TRY(conflict_in(row, &row->rules->uniques[upsert->target], conflict, &id));
        else if (upsert->text != NULL)
            SQL_TRY(conflict_first(row, conflict, &unique, &id));
        if (id == 0)
            continue;
        if (unique != NULL && i + 1 < row->write->upsert_count) /* the constraint has a copy */
            upsert += 1 + (unique - row->rules->uniques);
        row->skipped = true;
        if (upsert->text != NULL)
            rc = sql_row_assign(row, upsert, id, id == conflict->id ? conflict->record : NULL);
        break;
    }
out:
    return rc;
}

/* A single conflict without side effects is left to the store, which needs no savepoint for it. */
static kiln_status
conflicts_replace(struct sql_row *row, struct conflict *conflict)
{
    kiln_sql *sql = row->sql;
    bool fires = row->rules->triggers != NULL && sql_ask(sql, "PRAGMA recursive_triggers") > 0;
    const struct sql_unique *unique;
    struct conflict further;
    uint64_t id, last = 0;
    kiln_status rc = KILN_OK;

    if (row->references)
        SQL_TRY(sql_children_load(row->table));
    if (row->old_id == 0 && !fires && (!row->references || row->rules->child_count == 0)) {
        SQL_TRY(conflict_find(row, conflict->id, &further));
        row->replaced = further.exists ? 0 : conflict->id;
        if (row->replaced != 0)
            return KILN_OK;
    }
    SQL_TRY(sql_row_guard(row));
    /* A row that a cascade inserts must not get this one's key, which would replace it. */
    if (row->verb == SQL_INSERT && row->table->autoincrement)
        SQL_TRY(sql_sequence_raise(row->table, row->key));
    for (uint32_t round = 0; conflict->exists; round++, last = id) {
        SQL_TRY(conflict_first(row, conflict, &unique, &id));
        if (id == 0 || id == last || round == SQL_DEPTH_MAX) /* a trigger keeps or adds rows */
            return conflict_fail(row, conflict, NULL);
        SQL_TRY(sql_row_remove(row, id, fires));
        if (row->old_id != 0) /* a cascade may have deleted or moved the row itself */
            SQL_TRY(sql_row_read(row, sql->record));
        SQL_TRY(conflict_find(row, row->old_id, conflict));
    }
out:
    return rc;
}

/* The first constraint with a conflict decides, but REPLACE applies only if all say so. */
static kiln_status
action_find(struct sql_row *row, struct conflict *conflict, const struct sql_unique **unique_out,
            int *action_out)
{
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < row->rules->unique_count && !conflict->of_rowid; i++) {
        const struct sql_unique *unique = &row->rules->uniques[i];
        uint64_t id;
        SQL_TRY(conflict_in(row, unique, conflict, &id));
        if (id == 0)
            continue;
        *unique_out = unique;
        *action_out = unique->action;
        if (unique->action != SQLITE_REPLACE)
            break;
    }
out:
    return rc;
}

kiln_status
sql_conflicts_resolve(struct sql_row *row)
{
    const struct sql_unique *unique = NULL;
    struct conflict conflict;
    int action = row->mode;
    kiln_status rc = row->sql->remote != NULL ? sql_remote_fetch_conflicts(row) : KILN_OK;

    if (rc == KILN_OK)
        rc = conflict_find(row, row->old_id, &conflict);
    if (rc != KILN_OK || !conflict.exists)
        return rc;
    if (row->verb == SQL_INSERT && row->write != NULL)
        rc = upsert_apply(row, &conflict);
    if (rc == KILN_OK && !row->skipped && action == 0 && row->rules->has_actions)
        rc = action_find(row, &conflict, &unique, &action);
    row->skipped |= action == SQLITE_IGNORE;
    if (rc != KILN_OK || row->skipped)
        return rc;
    if (action == SQLITE_REPLACE && conflict.id != 0)
        return conflicts_replace(row, &conflict);
    rc = conflict_fail(row, &conflict, unique);
    return rc == KILN_EXISTS ? sql_row_violates(row, action) : rc;
}
