/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_remote.c -- a session whose records are in the partitions of a database.
 *
 * Every read of records first asks the remote (sql_partitions.h) for a superset of those that it
 * may see.  The rest of this folder then runs as on any database.
 */
#include "sql/catalog/sql_definition.h"
#include "sql/sql_for_update.h"
#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

static_assert((int)SQL_MATCHES_MAX >= (int)SQL_CONDITIONS_MAX &&
                  SQL_MATCHES_MAX >= KILN_INDEX_PARTS_MAX,
              "a filter holds the conditions of a plan, or the parts of an index");

void
sql_remote_use(kiln_sql *sql, const struct sql_remote *remote)
{
    sql->remote = remote;
}

struct sql_counters
sql_counters_get(const kiln_sql *sql)
{
    return (struct sql_counters){sql->changes, sql->total_changes,
                                 sqlite3_last_insert_rowid(sql->sqlite)};
}

void
sql_counters_set(kiln_sql *sql, struct sql_counters counters)
{
    sql->changes = counters.changes;
    sql->total_changes = counters.total_changes;
    sqlite3_set_last_insert_rowid(sql->sqlite, counters.last_id);
}

kiln_status
sql_remote_refuse(kiln_sql *sql, const char *what, const char *remedy)
{
    return sql_fail(sql, KILN_UNSUPPORTED, "%s is not supported on a partitioned database; %s",
                    what, remedy);
}

/* ---- reading --------------------------------------------------------------------------------- */

kiln_status
sql_remote_fetch(const struct sql_table *table, const struct sql_filter *filter, enum sql_need need)
{
    const struct sql_remote *remote = table->sql->remote;

    return sql_kiln(table->sql, remote->fetch(remote->context, table->container, filter, need));
}

kiln_status
sql_remote_fetch_all(const struct sql_table *table)
{
    return table->sql->remote != NULL
               ? sql_remote_fetch(table, &(struct sql_filter){0}, SQL_NEED_ROWS)
               : KILN_OK;
}

/* The remote may have another version of a collation, so such an order gets no limit. */
static struct sql_first
first_of(const struct sql_plan *plan, uint64_t limit)
{
    const struct sql_choice *choice = &plan->choice;
    struct sql_first first = {limit, .descending = (uint8_t)choice->descending};

    for (; limit != 0 && first.count < choice->order_count; first.count++) {
        const int column = choice->order[first.count];
        const kiln_path path = sql_path_of(plan->table, column);

        if (first.count == SQL_FILTER_ORDER_MAX || path.count > 1 || limit > UINT32_MAX ||
            (column != SQL_ROWID && plan->table->columns[column].transform != 0))
            return (struct sql_first){0};
        first.keys[first.count] = path.count > 0 ? path.fields[0] : 0;
    }
    return first;
}

struct sql_filter
sql_filter_of(const struct sql_plan *plan, uint64_t limit)
{
    struct sql_filter filter = {.first = first_of(plan, limit)};

    for (uint32_t i = 0; i < plan->choice.condition_count; i++) {
        const struct sql_condition *condition = &plan->choice.conditions[i];
        struct sql_match *match = &filter.matches[filter.count];

        if (plan->ops[i] == SQL_ALWAYS)
            continue;
        if (plan->ops[i] >= SQL_OR_DIGITS) {
            filter.first.limit = 0; /* it would count rows that the run skips */
            continue;
        }
        match->op = plan->ops[i] == SQL_MISSING ? SQL_MATCH_MISSING : plan->ops[i];
        match->path = sql_path_of(plan->table, condition->column);
        if (match->op != SQL_MATCH_MISSING && match->op != KILN_OP_EXISTS) {
            match->path.collation = condition->collation;
            match->value = plan->values[i];
        }
        filter.count++;
    }
    return filter;
}

kiln_status
sql_remote_fetch_run(const struct sql_plan *plan, uint64_t limit)
{
    const struct sql_filter filter = sql_filter_of(plan, limit);

    return sql_remote_fetch(plan->table, &filter, SQL_NEED_ROWS);
}

double
sql_remote_rows(const struct sql_table *table, const struct sql_choice *choice)
{
    double rows = 1e6;

    for (uint32_t i = 0; i < choice->condition_count; i++) {
        const struct sql_condition *condition = &choice->conditions[i];
        bool equals = condition->relation == SQLITE_INDEX_CONSTRAINT_EQ ||
                      condition->relation == SQLITE_INDEX_CONSTRAINT_IS ||
                      condition->relation == SQL_IN;

        if (condition->folded)
            continue;
        if (equals && (condition->column == SQL_ROWID || table->columns[condition->column].unique))
            rows *= 1e-6;
        else
            rows *= equals ? 1e-4 : 0.3;
    }
    return 1 + rows;
}

/* ---- writing --------------------------------------------------------------------------------- */

kiln_field
sql_key_field(const struct sql_table *table)
{
    return table->key_column >= 0 ? table->columns[table->key_column].path[0] : 0;
}

bool
sql_shows_id(const struct sql_table *table)
{
    return !table->exact_rowid || (table->key_column < 0 && !table->without_rowid);
}

kiln_status
sql_remote_change(const struct sql_table *table, uint64_t id)
{
    const struct sql_remote *remote = table->sql->remote;

    return remote != NULL
               ? sql_kiln(table->sql, remote->change(remote->context, table->container, id))
               : KILN_OK;
}

/* ---- definitions ----------------------------------------------------------------------------- */

static bool
can_be_key(const struct sql_column *column)
{
    return !column->repeated && column->collation == NULL &&
           (column->type == KILN_TEXT || column->type == KILN_INT || column->type == KILN_BYTES);
}

/* The column that has the constraint SQL_PARTITION_KEY; -1: none. */
static kiln_status
named_key_find(const struct sql_table *table, int *column_out)
{
    const struct sql_definition *definition = table->definition;

    *column_out = -1;
    for (uint32_t i = 0; i < definition->column_count; i++)
        if (definition->columns[i].is_partition_key && can_be_key(&table->columns[i]))
            *column_out = (int)i;
    if (definition->partition_key_count == (*column_out >= 0 ? 1 : 0))
        return KILN_OK;
    return sql_fail(table->sql, KILN_UNSUPPORTED,
                    "table %s: CONSTRAINT " SQL_PARTITION_KEY " belongs to one column of "
                    "type INTEGER, TEXT or BLOB, without a collation",
                    table->name);
}

kiln_status
sql_remote_table_check(const struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    int key;

    if (sql->remote == NULL)
        return KILN_OK;
    for (uint32_t i = 0; i < table->column_count; i++)
        if (table->columns[i].expression != NULL)
            return sql_remote_refuse(sql, "a generated column", "use a view or a trigger");
    return named_key_find(table, &key);
}

kiln_status
sql_table_placement(kiln_sql *sql, kiln_container container, struct sql_placement *placement_out)
{
    struct sql_table *table = sql_table_of_container(sql, container);
    int key = -1;
    kiln_status rc = table != NULL ? sql_table_load(table) : KILN_OK;

    *placement_out = (struct sql_placement){.shows_id = true};
    if (rc != KILN_OK || table == NULL || table->declaration == NULL)
        return rc;
    SQL_TRY(named_key_find(table, &key));
    placement_out->is_named = key >= 0;
    placement_out->shows_id = sql_shows_id(table);
    if (key < 0 && table->key_column >= 0) {
        placement_out->id_field = sql_key_field(table);
        goto out;
    }
    for (uint32_t i = 0; i < table->column_count && key < 0; i++)
        if (table->columns[i].primary == 1 && can_be_key(&table->columns[i]))
            key = (int)i;
    placement_out->key = key >= 0 ? table->columns[key].path[0] : 0;
out:
    return rc;
}
