/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_infer.c -- the columns of a table that CREATE TABLE did not make, and the paths in
 * a DOCUMENT column.
 *
 * They come from the container's list (kiln_columns.h) or, over partitions, from a merged survey.
 * Their paths form a tree of nodes.
 */
#include <stdlib.h>

#include "sql/catalog/sql_named.h"
#include "sql/sql_schema_internal.h"

/* Node 0 is the record itself, so as a link 0 means none. */
struct node {
    kiln_field field;
    uint32_t parent, child, sibling;
    bool repeated;  /* some record may have an array */
    bool is_array;  /* its column is declared as one */
    bool is_hidden; /* from SELECT *, because no record is known to have it */
    bool is_named;  /* by a statement, so it is not omitted */
    bool omitted;
    bool is_surveyed;
    uint8_t lacks; /* see kiln_column_info */
    uint64_t id;   /* of the record that brought it */
};

struct tree {
    bool is_imposed; /* the survey is a client's, which decides what is widened */
    struct sql_table *table;
    struct node *nodes;
    uint32_t count, capacity, named_count;
    kiln_status status; /* of a callback */
};

enum { NAMED_MAX = SQL_COLUMNS_MAX / 2 };
#define VACANT_ID UINT64_MAX /* in a survey, so that it gives way to any partition's record */

/* A new node goes after its sibling `previous`, or with 0 before all siblings. */
static kiln_status
node_find(struct tree *tree, uint32_t parent, uint32_t previous, kiln_field field,
          uint32_t *node_out)
{
    uint32_t at = tree->nodes[parent].child;

    while (at != 0 && tree->nodes[at].field != field)
        at = tree->nodes[at].sibling;
    *node_out = at;
    if (at != 0)
        return KILN_OK;
    kiln_status rc = sql_grow(tree->table->sql, (void *)&tree->nodes, sizeof(*tree->nodes),
                              tree->count, &tree->capacity);
    if (rc != KILN_OK)
        return rc;
    uint32_t *link = previous != 0 ? &tree->nodes[previous].sibling : &tree->nodes[parent].child;
    tree->nodes[tree->count] = (struct node){.field = field, .parent = parent, .sibling = *link};
    *link = *node_out = tree->count++;
    return KILN_OK;
}

/* The fields of the container's defaults are columns even if no record has them yet. */
static kiln_status
defaults_learn(struct tree *tree)
{
    kiln_sql *sql = tree->table->sql;
    uint32_t groups[SQL_PATH_MAX + 1] = {0}, previous[SQL_PATH_MAX + 1] = {0};
    kiln_status rc;

    SQL_KILN(sql, kiln_container_defaults(sql->txn, tree->table->container, sql->record));
    SQL_TRY(sql_items_get(sql, sql->record, &sql->found));
    for (const kiln_item *item = sql->found.items; item != SQL_ITEMS_END(&sql->found); item++) {
        const uint32_t depth = item->depth, before = previous[depth];
        if (item->type == KILN_MARK && (item->integer != KILN_MARK_OPEN || item->field == 0))
            continue;
        SQL_TRY(node_find(tree, groups[depth], before, item->field, &previous[depth]));
        tree->nodes[previous[depth]].repeated |=
            previous[depth] == before || item->type == KILN_MARK;
        tree->nodes[previous[depth]].is_hidden = false;
        groups[depth + 1] = previous[depth];
        previous[depth + 1] = 0;
    }
out:
    return rc;
}

static uint32_t
last_child(const struct tree *tree, uint32_t parent)
{
    uint32_t at = tree->nodes[parent].child;

    while (at != 0 && tree->nodes[at].sibling != 0)
        at = tree->nodes[at].sibling;
    return at;
}

/* The path of an index is a column even if no record has it yet. */
static int
index_learn(void *context, const kiln_index_info *index)
{
    struct tree *tree = context;
    kiln_status rc = KILN_OK;

    for (uint32_t p = 0; p < index->part_count && index->container == tree->table->container; p++) {
        const kiln_index_part *part = &index->parts[p];
        for (uint32_t depth = 0, at = 0; depth <= part->path_count; depth++) {
            kiln_field field = depth < part->path_count ? part->path[depth] : part->field;
            SQL_TRY(node_find(tree, at, last_child(tree, at), field, &at));
            tree->nodes[at].is_hidden = false;
        }
    }
out:
    tree->status = rc;
    return rc != KILN_OK;
}

/* The names that statements have used (sql_named.h).  The list says nothing about their arrays. */
static kiln_status
names_learn(struct tree *tree)
{
    const struct sql_table *table = tree->table;
    kiln_field fields[SQL_PATH_MAX];
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    for (const char *at = table->paths; *at != '\0' && tree->named_count < NAMED_MAX;
         at = strchr(at, '\n') + 1) {
        sqlite3_snprintf(sizeof(name), name, "%.*s", (int)strcspn(at, "\n"), at);
        const kiln_path path = sql_named_path(table, name, fields);

        for (uint32_t depth = 0, node = 0; depth < path.count; depth++) {
            const uint32_t first_new = tree->count;

            SQL_TRY(node_find(tree, node, last_child(tree, node), path.fields[depth], &node));
            struct node *named = &tree->nodes[node];
            if (node >= first_new)
                named->repeated = named->is_hidden = true;
            tree->named_count += !named->is_named;
            named->is_named = true;
        }
    }
out:
    return rc;
}

kiln_status
sql_columns_store(const struct sql_table *table, const struct sql_column *added)
{
    const bool declares = added != NULL && table->declaration == NULL;
    const uint8_t flags = KILN_COLUMN_TOP | KILN_COLUMN_DECLARED;
    kiln_column_info *columns = sql_alloc((table->column_count + 1) * sizeof(*columns));
    uint32_t count = 0;
    kiln_status rc;

    if (columns == NULL)
        return sql_no_memory(table->sql);
    for (const struct sql_column *column = table->columns;
         column < table->columns + table->column_count && !column->hidden && column->path[0] != 0;
         column++)
        columns[count++] = (kiln_column_info){column->path[0], .type = declares ? column->type : 0,
                                              .flags = flags};
    if (added != NULL)
        columns[count++] =
            (kiln_column_info){added->path[0], .type = declares ? added->type : 0, .flags = flags};
    rc = kiln_columns_set(table->sql->txn, table->container, columns, count);
    sqlite3_free(columns);
    return sql_kiln(table->sql, rc);
}

/* ---- surveys (sql_partitions.h) -------------------------------------------------------------- */

struct surveyor {
    kiln_sql *sql;
    struct sql_survey *survey;
    uint32_t capacity;
    kiln_status status;
};

static kiln_status
column_survey(void *context, const kiln_column_info *column)
{
    struct surveyor *surveyor = context;
    struct sql_survey *survey = surveyor->survey;
    uint64_t id = column->first_id - (column->first_id == VACANT_ID);
    uint32_t at = survey->count;

    if ((column->flags & KILN_COLUMN_USED) == 0)
        id = VACANT_ID;
    surveyor->status = sql_grow(surveyor->sql, (void *)&survey->nodes, sizeof(*survey->nodes),
                                survey->count, &surveyor->capacity);
    if (surveyor->status != KILN_OK)
        return surveyor->status;
    while (at > column->parent &&
           (survey->nodes[at - 1].parent != column->parent || survey->nodes[at - 1].id > id))
        at--;
    survey->nodes[survey->count] =
        (struct sql_survey_node){.id = id,
                                 .parent = column->parent,
                                 .field = column->field,
                                 .previous = at > column->parent ? survey->nodes[at - 1].field : 0,
                                 .lacks = column->lacks,
                                 .repeated = (column->flags & KILN_COLUMN_REPEATED) != 0};
    survey->count++;
    return KILN_OK;
}

static kiln_status
survey_poll(void *context, uint64_t done, uint64_t total)
{
    struct surveyor *surveyor = context;

    return surveyor->status = sql_poll(surveyor->sql, done, total);
}

/* Without `scans`, an incomplete list gives only the columns that it has. */
static kiln_status
survey_make(struct sql_table *table, bool scans, struct sql_survey *survey_out)
{
    struct surveyor surveyor = {.sql = table->sql, .survey = survey_out};
    kiln_column_visitor visitor = {column_survey, scans ? survey_poll : NULL, .context = &surveyor};
    kiln_status rc = kiln_columns_each(table->sql->txn, table->container, &visitor);

    survey_out->is_scanned = !visitor.is_stored;
    return surveyor.status != KILN_OK ? surveyor.status : sql_kiln(table->sql, rc);
}

kiln_status
sql_infer_survey(struct sql_table *table, struct sql_survey *survey_out)
{
    return survey_make(table, true, survey_out);
}

/* The stored list, or a scan if that is incomplete and the statement needs all columns. */
static kiln_status
own_survey_make(struct sql_table *table, struct sql_survey *survey_out)
{
    kiln_status rc;

    SQL_TRY(survey_make(table, false, survey_out));
    table->is_listed = !survey_out->is_scanned;
    table->is_partial = !table->is_listed && sql_named_suffices(table);
    table->sql->has_partial_tables |= table->is_partial;
    if (table->is_listed || table->is_partial)
        goto out;
    if (table->sql->remote != NULL)
        SQL_TRY(sql_base_refuse(table->sql));
    sqlite3_free(survey_out->nodes);
    *survey_out = (struct sql_survey){0};
    rc = survey_make(table, true, survey_out);
out:
    return rc;
}

/* A merged survey is sorted by id.  It comes from a client, so it is checked. */
static kiln_status
survey_learn(struct tree *tree, const struct sql_survey *survey, bool is_merged)
{
    kiln_sql *sql = tree->table->sql;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < survey->count; i++) {
        const struct sql_survey_node *given = &survey->nodes[i];
        kiln_field_info info = {.size = sizeof(info)};
        uint32_t depth = 0, previous, node;

        if (given->parent > i)
            return sql_fail(sql, KILN_INVALID, "a node of the survey precedes its group");
        for (uint32_t at = given->parent; at != 0; at = tree->nodes[at].parent)
            depth++;
        previous = is_merged ? tree->nodes[given->parent].child : last_child(tree, given->parent);
        while (is_merged && previous != 0 && tree->nodes[previous].field != given->previous)
            previous = tree->nodes[previous].sibling;
        SQL_KILN(sql, kiln_field_describe(sql->txn, given->field, &info));
        SQL_TRY(node_find(tree, given->parent, previous, given->field, &node));
        if (node != i + 1 || depth >= SQL_PATH_MAX)
            return sql_fail(sql, KILN_INVALID, "the survey repeats a path, or is too large");
        tree->nodes[node].repeated = given->repeated || tree->table->is_partial;
        tree->nodes[node].is_hidden = given->id == VACANT_ID;
        tree->nodes[node].lacks = given->lacks;
        tree->nodes[node].is_surveyed = true;
        tree->nodes[node].id = given->id;
    }
out:
    return rc;
}

/* ---- from nodes to columns ------------------------------------------------------------------- */

/* A Bloom filter of the names of the columns, which spares most searches for a namesake. */
struct names {
    uint64_t bits[1024];
};

/* Returns true if the name may have been there. */
static bool
name_note(struct names *names, const char *name)
{
    uint64_t hash = sql_name_hash(name), *word = &names->bits[(hash >> 12) % 1024];
    uint64_t mask = UINT64_C(1) << (hash & 63) | UINT64_C(1) << (hash >> 6 & 63), before = *word;

    *word |= mask;
    return *word == before;
}

/* Only a container's own, complete list knows whether the members have their column's type. */
static kiln_status
member_type(const struct tree *tree, const kiln_column_info *info, kiln_type *type_inout)
{
    const struct sql_table *table = tree->table;
    kiln_field_info field = {.size = sizeof(field)};
    uint32_t top = tree->nodes[0].child;

    if ((info->flags & KILN_COLUMN_ANY_MEMBERS) != 0)
        *type_inout = KILN_ANY;
    if (table->is_listed || (info->flags & KILN_COLUMN_DECLARED) != 0)
        return KILN_OK;
    while (top != 0 && tree->nodes[top].field != info->field)
        top = tree->nodes[top].sibling;
    const kiln_status rc = kiln_field_describe(table->sql->txn, info->field, &field);

    if (rc == KILN_OK && top != 0)
        *type_inout = field.type;
    return sql_kiln(table->sql, rc);
}

static kiln_status
column_of_node(struct tree *tree, struct names *names, uint32_t node)
{
    struct sql_table *table = tree->table;
    kiln_sql *sql = table->sql;
    kiln_column_info info;
    char part[KILN_NAME_MAX + 1];
    struct sql_column *column;
    kiln_status rc;

    SQL_TRY(sql_column_add(table, &column));
    SQL_KILN(sql, kiln_column_describe(sql->txn, table->container, tree->nodes[node].field, &info));
    column->type = info.type;
    column->lacks = tree->nodes[node].lacks;
    if (!tree->nodes[node].is_surveyed && !tree->is_imposed)
        column->lacks = info.lacks;
    if (tree->nodes[node].parent != 0)
        SQL_TRY(member_type(tree, &info, &column->type));
    column->hidden = tree->nodes[node].parent != 0 || tree->nodes[node].is_hidden;
    for (uint32_t at = node; at != 0; at = tree->nodes[at].parent)
        column->path_count++;
    for (uint32_t at = node, depth = column->path_count; at != 0; at = tree->nodes[at].parent) {
        column->repeated |= tree->nodes[at].is_array;
        column->path[--depth] = tree->nodes[at].field;
        column->may_repeat |= tree->nodes[at].repeated;
        SQL_KILN(sql, kiln_field_name(sql->txn, tree->nodes[at].field, part, sizeof(part)));
        column->name = sqlite3_mprintf(at == node ? "%s" : "%s.%z", part, column->name);
        if (column->name == NULL)
            SQL_TRY(sql_no_memory(sql));
    }
    while (column->name != NULL && name_note(names, column->name) &&
           sql_column_find(table, column->name) != (int)table->column_count - 1)
        column->name = sqlite3_mprintf("%z:%u", column->name, tree->nodes[node].field);
    if (column->name == NULL)
        rc = sql_no_memory(sql);
out:
    return rc;
}

/* If a level has too many nodes, omit the newest, so that a map's keys displace no column.  A survey
 * keeps its first ones instead, because nodes of earlier releases must find the same columns. */
static void
nodes_omit(struct tree *tree, bool nested, uint32_t count_max)
{
    while (tree->table->is_listed) {
        struct node *newest = tree->nodes;
        uint32_t count = 0;

        for (struct node *at = tree->nodes + 1; at < tree->nodes + tree->count; at++) {
            if (at->omitted || at->is_hidden || (at->parent != 0) != nested)
                continue;
            count++;
            if (at->is_named)
                continue;
            if (at->id != newest->id ? at->id > newest->id : at->field > newest->field)
                newest = at;
        }
        if (count <= count_max || newest == tree->nodes)
            return;
        newest->omitted = true;
    }
}

/* If there are too many fields, the last column stands for the rest.  Reading it is an error, so
 * SELECT * omits nothing silently. */
static kiln_status
top_columns_add(struct tree *tree, struct names *names)
{
    struct sql_table *table = tree->table;
    struct sql_column *rest;
    uint32_t count = 0;
    kiln_status rc = KILN_OK;

    for (uint32_t at = tree->nodes[0].child; at != 0; at = tree->nodes[at].sibling)
        count += !tree->nodes[at].is_hidden;
    const uint32_t count_max = SQL_COLUMNS_MAX - tree->named_count;
    const uint32_t kept = count > count_max ? count_max - 1 : count;
    nodes_omit(tree, false, kept);
    for (uint32_t at = tree->nodes[0].child; at != 0; at = tree->nodes[at].sibling)
        if (!tree->nodes[at].omitted && !tree->nodes[at].is_hidden && table->column_count < kept)
            SQL_TRY(column_of_node(tree, names, at));
    if (kept == count)
        goto out;
    SQL_TRY(sql_column_add(table, &rest));
    rest->type = KILN_GROUP; /* so that sql_json.c gets every access */
    rest->path_count = 1;
    rc = sql_copy(table->sql, SQL_REST_COLUMN, &rest->name);
out:
    return rc;
}

/* Does the node lie in a top-level column?  It inherits that column's repetition. */
static bool
node_is_reachable(struct tree *tree, uint32_t node)
{
    const struct sql_table *table = tree->table;

    while (tree->nodes[node].parent != 0)
        node = tree->nodes[node].parent;
    for (uint32_t i = 0; i < table->column_count; i++) {
        if (table->columns[i].path[0] == tree->nodes[node].field) {
            tree->nodes[node].is_array = table->columns[i].repeated;
            return true;
        }
    }
    return false;
}

/* Named columns have the first claim to the remaining places, and vacant ones the last. */
enum rank { RANK_NAMED, RANK_NESTED, RANK_VACANT, RANK_COUNT };

static kiln_status
hidden_columns_add(struct tree *tree, struct names *names, enum rank rank)
{
    struct sql_table *table = tree->table;
    kiln_status rc = KILN_OK;

    for (uint32_t at = 1; at < tree->count && table->column_count < SQL_COLUMNS_MAX; at++) {
        const struct node *node = &tree->nodes[at];
        enum rank own = node->is_hidden ? RANK_VACANT : RANK_NESTED;

        if (node->is_named)
            own = RANK_NAMED;
        if (own != rank || node->omitted)
            continue;
        if (node->parent != 0 ? node_is_reachable(tree, at)
                              : node->is_hidden && table->declaration == NULL)
            SQL_TRY(column_of_node(tree, names, at));
    }
out:
    return rc;
}

static kiln_status
columns_add(struct tree *tree)
{
    struct sql_table *table = tree->table;
    struct names names = {{0}};
    struct sql_column *column;
    kiln_status rc = KILN_OK;

    for (uint32_t i = 0; i < table->column_count; i++)
        (void)name_note(&names, table->columns[i].name);
    if (table->declaration == NULL)
        SQL_TRY(top_columns_add(tree, &names));
    if (table->column_count == 0) { /* SQLite needs a column; this one is the record id */
        SQL_TRY(sql_column_add(table, &column));
        column->type = KILN_INT;
        SQL_TRY(sql_copy(table->sql, "$id", &column->name));
    }
    nodes_omit(tree, true, SQL_COLUMNS_MAX - table->column_count);
    for (enum rank rank = 0; rank < RANK_COUNT; rank++)
        SQL_TRY(hidden_columns_add(tree, &names, rank));
out:
    return rc;
}

kiln_status
sql_infer(struct sql_table *table, const struct sql_survey *given)
{
    kiln_sql *sql = table->sql;
    struct tree tree = {.table = table, .is_imposed = given != NULL};
    struct sql_survey own = {0}, merged;
    const struct sql_survey *survey = given;
    kiln_status rc;

    SQL_TRY(sql_grow(sql, (void *)&tree.nodes, sizeof(*tree.nodes), 0, &tree.capacity));
    tree.nodes[tree.count++] = (struct node){0};
    if (given == NULL && sql->remote != NULL && sql->remote->base == NULL) {
        SQL_KILN(sql,
                 sql->remote->survey(sql->remote->context, table->container, table->name, &merged));
        survey = &merged;
    } else if (given == NULL) {
        SQL_TRY(own_survey_make(table, &own));
        survey = &own;
    }
    SQL_TRY(survey_learn(&tree, survey, survey != &own));
    SQL_TRY(defaults_learn(&tree));
    rc = sql_indexes_each(table, index_learn, &tree);
    SQL_TRY(rc == KILN_CANCELED ? tree.status : sql_kiln(sql, rc));
    table->is_full = tree.count > SQL_COLUMNS_MAX;
    sql->has_partial_tables |= table->is_full;
    if (table->paths != NULL && sql_named_may_gain(table))
        SQL_TRY(names_learn(&tree));
    rc = columns_add(&tree);
out:
    sqlite3_free(own.nodes);
    sqlite3_free(tree.nodes);
    return rc;
}
