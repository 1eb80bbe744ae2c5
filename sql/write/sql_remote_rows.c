/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_remote_rows.c -- the steps of a row in a session whose records are in partitions. */
#include "sql/sql_write_internal.h"

/* False if no other row can have the row's key.  A nested key is left to the commit. */
static bool
unique_filter(const struct sql_row *row, const struct sql_unique *unique, struct sql_filter *filter)
{
    bool is_old = row->old != NULL;

    for (filter->count = 0; filter->count < unique->count; filter->count++) {
        int column = unique->columns[filter->count];
        struct sql_match *match = &filter->matches[filter->count];
        kiln_item item;

        *match = (struct sql_match){.op = KILN_OP_EQ, .path = sql_path_of(row->table, column)};
        if ((column == row->table->key_column && row->key_is_new) || match->path.count != 1 ||
            kiln_record_find(row->record, match->path.fields[0], 0, &item) != KILN_OK ||
            item.type == KILN_GROUP)
            return false;
        match->path.collation = unique->transforms[filter->count];
        match->value = sql_datum_of_item(&item);
        is_old = is_old && sql_values_equal(row->record, row->old, match->path.fields[0],
                                            match->path.collation);
    }
    return !is_old;
}

kiln_status
sql_remote_fetch_conflicts(struct sql_row *row)
{
    bool resolves = (row->mode != 0 && row->mode != SQLITE_ABORT) || row->rules->has_actions ||
                    (row->write != NULL && row->write->upsert_count > 0);
    enum sql_need need = resolves ? SQL_NEED_ROWS : SQL_NEED_UNIQUE;
    struct sql_filter filter = {
        1, .matches = {{.op = KILN_OP_EQ, .value = {KILN_INT, .integer = (int64_t)row->id}}},
        .is_stored_key = true};
    kiln_status rc = row->claims_id ? sql_remote_fetch(row->table, &filter, need) : KILN_OK;

    for (uint32_t i = 0; i < row->rules->unique_count && rc == KILN_OK; i++)
        if (unique_filter(row, &row->rules->uniques[i], &filter))
            rc = sql_remote_fetch(row->table, &filter, need);
    return rc;
}

/* A rowid is chosen later, because it may depend on the partition key. */
kiln_status
sql_remote_key_choose(struct sql_row *row)
{
    const struct sql_remote *remote = row->sql->remote;
    kiln_field key = sql_key_field(row->table);
    kiln_status rc = KILN_OK;

    if (key == 0)
        return rc;
    SQL_KILN(row->sql, remote->key_next(remote->context, row->table->container, key, &row->key));
    row->lacks_key = false;
    row->key_is_new = true;
    SQL_KILN(row->sql, kiln_record_int(row->record, key, row->key));
out:
    return rc;
}

kiln_status
sql_remote_place(struct sql_row *row)
{
    const struct sql_table *table = row->table;
    const struct sql_remote *remote = row->sql->remote;
    struct sql_placing placing = {.container = table->container,
                                  .record = row->record,
                                  .old = row->old,
                                  .id = row->id,
                                  .shows_id = sql_shows_id(table),
                                  .claims_id = row->claims_id,
                                  .has_primary_key = sql_parent_column(table, NULL, 0) >= 0};
    kiln_status rc = remote->place(remote->context, &placing, sql_key_field(table));

    row->id = placing.id;
    if (rc == KILN_CONSTRAINT)
        return sql_violation(row->sql, SQLITE_CONSTRAINT_NOTNULL, 0, "%s", kiln_error_last()->text);
    bool moves =
        row->old_id != 0 && row->id != row->old_id && !row->claims_id && row->key == row->old_key;
    return rc == KILN_OK && moves ? sql_row_move_note(row) : sql_kiln(row->sql, rc);
}
