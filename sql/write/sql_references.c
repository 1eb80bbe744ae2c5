/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_references.c -- reads foreign keys, and looks up parents and children. */
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_schema_internal.h"
#include "sql/sql_write_internal.h"

/* ---- loading --------------------------------------------------------------------------------- */

static void
parents_free(struct sql_rules *rules)
{
    while (rules->parent_count > 0) {
        struct sql_reference *reference = &rules->parents[--rules->parent_count];
        sqlite3_finalize(reference->parent_query);
        sqlite3_finalize(reference->child_query);
        sql_routines_free(reference->routines[SQL_UPDATE]);
        sql_routines_free(reference->routines[SQL_DELETE]);
    }
}

void
sql_references_free(struct sql_rules *rules)
{
    parents_free(rules);
    sqlite3_free(rules->parents);
    sqlite3_free((void *)rules->children);
}

int
sql_parent_column(const struct sql_table *parent, const char *name, uint32_t part)
{
    for (uint32_t i = 0; parent != NULL && i < parent->column_count; i++) {
        const struct sql_column *column = &parent->columns[i];
        if (name != NULL ? !column->hidden && sqlite3_stricmp(column->name, name) == 0
                         : column->primary == part + 1)
            return (int)i;
    }
    return -1;
}

/* The parent's columns must be exactly those of a whole unique index, with their own collations. */
static bool
is_key(const struct sql_reference *reference)
{
    const struct sql_table *parent = reference->parent;

    for (uint32_t u = 0; u < parent->rules->unique_count; u++) {
        const struct sql_unique *unique = &parent->rules->uniques[u];
        uint32_t matched = 0;
        for (uint32_t p = 0; p < unique->count; p++) {
            bool listed = false;
            for (uint32_t i = 0; i < reference->count; i++)
                listed |= reference->to[i] == unique->columns[p];
            matched +=
                listed && unique->transforms[p] == parent->columns[unique->columns[p]].transform;
        }
        if (matched == unique->count && matched == reference->count)
            return true;
    }
    return false;
}

static kiln_status
reference_set(struct sql_reference *reference, const struct sql_foreign_key *key)
{
    kiln_sql *sql = reference->child->sql;
    kiln_status rc = KILN_OK;

    if (key->count > KILN_INDEX_PARTS_MAX)
        return sql_fail(sql, KILN_TOOBIG, "a foreign key can have at most %d columns",
                        KILN_INDEX_PARTS_MAX);
    reference->deferred = key->is_deferred;
    reference->actions[SQL_UPDATE] = key->on_update;
    reference->actions[SQL_DELETE] = key->on_delete;
    sqlite3_snprintf(SQL_NAME_BYTES, reference->parent_name, "%s", key->parent);
    reference->parent = sql_table_find(sql, reference->parent_name);
    if (reference->parent != NULL)
        SQL_TRY(sql_rules_load(reference->parent));
    for (uint32_t i = 0; i < key->count; i++) {
        reference->from[i] = key->parts[i].from;
        reference->to[i] = sql_parent_column(reference->parent, key->parts[i].to, i);
    }
    reference->count = key->count;
    reference->mismatched = reference->parent == NULL || !is_key(reference);
out:
    return rc;
}

kiln_status
sql_parents_load(struct sql_table *table)
{
    kiln_status rc = sql_rules_load(table);
    uint32_t count = 0;

    if (rc != KILN_OK || table->rules->has_parents)
        return rc;
    struct sql_rules *rules = table->rules;
    const struct sql_foreign_key *keys =
        table->definition != NULL ? table->definition->foreign_keys : NULL;
    for (const struct sql_foreign_key *key = keys; key != NULL; key = key->next)
        count++;
    if (count > 0)
        SQL_TRY(sql_grow(table->sql, (void *)&rules->parents, sizeof(*rules->parents), count - 1,
                         &rules->parent_capacity));
    for (; rules->parent_count < count; rules->parent_count++)
        rules->parents[rules->parent_count] =
            (struct sql_reference){.child = table, .number = rules->parent_count};
    for (const struct sql_foreign_key *key = keys; key != NULL; key = key->next)
        SQL_TRY(reference_set(&rules->parents[--count], key));
    rules->has_parents = true;
out:
    if (rc != KILN_OK)
        parents_free(rules);
    return rc;
}

static kiln_status
children_add(struct sql_rules *rules, struct sql_table *child)
{
    kiln_status rc;

    SQL_TRY(sql_parents_load(child));
    if (child->refusal != NULL && child->declaration == NULL)
        return sql_fail(child->sql, KILN_READONLY,
                        "the foreign keys of table %s are unreadable: %s", child->name,
                        child->refusal);
    for (uint32_t i = 0; i < child->rules->parent_count; i++) {
        struct sql_reference *reference = &child->rules->parents[i];
        uint32_t at = 0;
        if (reference->parent != rules->table)
            continue;
        SQL_TRY(sql_grow(child->sql, (void *)&rules->children, sizeof(void *), rules->child_count,
                         &rules->child_capacity));
        while (at < rules->child_count && rules->children[at]->child->container > child->container)
            at++;
        memmove((void *)(rules->children + at + 1), (void *)(rules->children + at),
                (rules->child_count++ - at) * sizeof(void *));
        rules->children[at] = reference;
    }
out:
    return rc;
}

kiln_status
sql_children_load(struct sql_table *table)
{
    kiln_sql *sql = table->sql;
    kiln_status rc = sql_rules_load(table);

    if (rc != KILN_OK || table->rules->has_children)
        return rc;
    table->rules->child_count = 0;
    for (size_t i = 0; i < sql->table_count; i++) {
        bool refers;
        SQL_TRY(sql_table_may_refer(sql->tables[i], table->name, &refers));
        if (refers)
            SQL_TRY(children_add(table->rules, sql->tables[i]));
    }
    table->rules->has_children = true;
out:
    return rc;
}

kiln_status
sql_reference_check(const struct sql_reference *reference)
{
    kiln_sql *sql = reference->child->sql;

    if (reference->parent == NULL)
        return sql_fail(sql, KILN_INVALID, "no such table: main.%s", reference->parent_name);
    if (reference->mismatched)
        return sql_fail(sql, KILN_INVALID, "foreign key mismatch - \"%s\" referencing \"%s\"",
                        reference->child->name, reference->parent_name);
    return KILN_OK;
}

/* ---- lookups --------------------------------------------------------------------------------- */

static bool
part_converts(const struct sql_reference *reference, uint32_t part)
{
    return !reference->mismatched &&
           sql_column_is_numeric(&reference->parent->columns[reference->to[part]]) &&
           !sql_column_is_numeric(&reference->child->columns[reference->from[part]]);
}

bool
sql_reference_converts(const struct sql_reference *reference)
{
    for (uint32_t i = 0; i < reference->count; i++)
        if (part_converts(reference, i))
            return true;
    return false;
}

/* The parent's collation decides.  A parameter has no affinity, so a CAST gives it the parent's. */
void
sql_reference_match(const struct sql_reference *reference, bool old, sqlite3_str *text)
{
    for (uint32_t i = 0; i < reference->count; i++) {
        const struct sql_column *from = &reference->child->columns[reference->from[i]];
        const struct sql_column *to =
            reference->mismatched ? from : &reference->parent->columns[reference->to[i]];
        sqlite3_str_appendall(text, i > 0 ? " AND (" : "(");
        if (!old && part_converts(reference, i))
            sqlite3_str_appendf(text, "?%u < '' AND \"%w\" = CAST(?%u AS NUMERIC) OR ", i + 1,
                                from->name, i + 1);
        sqlite3_str_appendf(text, "\"%w\" = ", from->name);
        if (old)
            sqlite3_str_appendf(text, "OLD.\"%w\"", to->name);
        else
            sqlite3_str_appendf(text, "?%u", i + 1);
        if (from->collation != NULL || to->collation != NULL)
            sqlite3_str_appendf(text, " COLLATE \"%w\"",
                                to->collation != NULL ? to->collation : "BINARY");
        sqlite3_str_appendall(text, ")");
    }
}

static kiln_status
row_exists(const struct sql_reference *reference, sqlite3_stmt *query, const kiln_datum *key,
           bool *exists_out)
{
    kiln_sql *sql = reference->child->sql;
    int code = SQLITE_OK;

    for (uint32_t i = 0; i < reference->count && code == SQLITE_OK; i++)
        code = sql_bind(query, (int)i + 1, &key[i], SQLITE_STATIC);
    if (code == SQLITE_OK)
        code = sql_step(sql, query);
    *exists_out = code == SQLITE_ROW;
    kiln_status rc = sql_sqlite(sql, sql->sqlite, code);
    sqlite3_reset(query);
    return rc;
}

/* An INTEGER PRIMARY KEY is usually its record's id. */
static bool
is_found_by_id(const struct sql_reference *reference, const kiln_datum *key)
{
    const struct sql_table *parent = reference->parent;
    kiln_sql *sql = parent->sql;
    kiln_item item;

    return reference->count == 1 && reference->to[0] == parent->key_column &&
           key->type == KILN_INT && key->integer > 0 &&
           kiln_record_get(sql->txn, parent->container, (uint64_t)key->integer, sql->record) ==
               KILN_OK &&
           kiln_record_find(sql->record, parent->columns[parent->key_column].path[0], 0, &item) ==
               KILN_OK &&
           item.integer == key->integer;
}

/*
 * Appends the condition that a part of the key of the parent `p` equals the expression `value`.
 * An index of texts cannot be searched for a number, so the parent's affinity is applied first.
 */
static void
parent_match(const struct sql_reference *reference, uint32_t part, const char *value,
             sqlite3_str *text)
{
    const struct sql_column *to = &reference->parent->columns[reference->to[part]];

    sqlite3_str_appendf(text, " AND p.\"%w\" = ", to->name);
    if (sql_column_is_textual(to) &&
        !sql_column_is_textual(&reference->child->columns[reference->from[part]]))
        sqlite3_str_appendf(text, "CASE typeof(%s) WHEN 'blob' THEN %s ELSE %s || '' END", value,
                            value, value);
    else
        sqlite3_str_appendall(text, value);
}

kiln_status
sql_parent_exists(struct sql_reference *reference, const kiln_datum *key, bool *exists_out)
{
    const struct sql_table *parent = reference->parent;

    *exists_out = !reference->mismatched && is_found_by_id(reference, key);
    if (*exists_out || reference->mismatched)
        return KILN_OK;
    if (reference->parent_query == NULL) {
        sqlite3_str *text = sqlite3_str_new(NULL);
        char value[16];
        sqlite3_str_appendf(text, "SELECT 1 FROM main.\"%w\" p WHERE 1", parent->name);
        for (uint32_t i = 0; i < reference->count; i++)
            parent_match(reference, i, sqlite3_snprintf(sizeof(value), value, "?%u", i + 1), text);
        kiln_status rc =
            sql_prepare_owned(parent->sql, sqlite3_str_finish(text), &reference->parent_query);
        if (rc != KILN_OK)
            return rc;
    }
    return row_exists(reference, reference->parent_query, key, exists_out);
}

kiln_status
sql_child_exists(struct sql_reference *reference, const kiln_datum *key, bool *exists_out)
{
    if (reference->child_query == NULL) {
        sqlite3_str *text = sqlite3_str_new(NULL);
        sqlite3_str_appendf(text, "SELECT 1 FROM main.\"%w\" WHERE ", reference->child->name);
        sql_reference_match(reference, false, text);
        sqlite3_str_appendall(text, " LIMIT 1");
        kiln_status rc = sql_prepare_owned(reference->child->sql, sqlite3_str_finish(text),
                                           &reference->child_query);
        if (rc != KILN_OK)
            return rc;
    }
    return row_exists(reference, reference->child_query, key, exists_out);
}

/* The plus sign leaves the affinity to the parent's column. */
kiln_status
sql_orphans_query(const struct sql_reference *reference, sqlite3_stmt **query_out)
{
    const struct sql_table *child = reference->child, *parent = reference->parent;
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendf(text, "SELECT %Q, %s, %Q, %u FROM main.\"%w\" c WHERE 1", child->name,
                        child->without_rowid ? "NULL" : "c._rowid_", reference->parent_name,
                        child->rules->parent_count - 1 - reference->number, child->name);
    for (uint32_t i = 0; i < reference->count; i++)
        sqlite3_str_appendf(text, " AND c.\"%w\" NOT NULL",
                            child->columns[reference->from[i]].name);
    if (parent != NULL && !reference->mismatched) {
        sqlite3_str_appendf(text, " AND NOT EXISTS (SELECT 1 FROM main.\"%w\" p WHERE 1",
                            parent->name);
        for (uint32_t i = 0; i < reference->count; i++) {
            char value[sizeof("+c.\"\"") + 2 * (size_t)SQL_NAME_BYTES];
            sqlite3_snprintf(sizeof(value), value, "+c.\"%w\"",
                             child->columns[reference->from[i]].name);
            parent_match(reference, i, value, text);
        }
        sqlite3_str_appendall(text, ")");
    }
    return sql_prepare_owned(child->sql, sqlite3_str_finish(text), query_out);
}
