/* SPDX-License-Identifier: Apache-2.0 */
/* sql/read/sql_for_update.c -- see sql_for_update.h. */
#include "sql/sql_for_update.h"

#include "sql/catalog/sql_record_column.h"
#include "sql/resolve/sql_functions.h"
#include "sql/sql_read_internal.h"
#include "sql/syntax/sql_tree.h"

#define NOWAIT "/* kiln: NOWAIT */"
#define SKIP_LOCKED "/* kiln: SKIP LOCKED */"
#define OF "/* kiln: OF "
#define FOR_SHARE "/* kiln: FOR SHARE */"
#define PREFIX "kiln:"

/* ---- the spelling ---- */

static bool
starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

/* `prefix` is a PREFIX in a comment, in any letter case. */
static bool
is_clause(const char *prefix)
{
    static const char *const words[] = {"FOR", "NOWAIT", "SKIP", "OF", NULL};

    return sql_token_among(sql_token_at(prefix + strlen(PREFIX)), words);
}

/* The clauses among the comments from `start` to `end` must begin with FOR. */
static bool
clauses_are_exact(const char *start, const char *end, bool follows_token)
{
    const size_t opening = strlen("/* ");
    bool has_for = false;

    for (const char *at = start; at < end; at++) {
        if (sqlite3_strnicmp(at, PREFIX, strlen(PREFIX)) != 0 || !is_clause(at))
            continue;
        if (!follows_token || at < start + opening)
            return false;
        const char *comment = at - opening;

        if (starts_with(comment, SQL_FOR_UPDATE) || starts_with(comment, FOR_SHARE))
            has_for = true;
        else if (!has_for)
            return false;
        else if (!starts_with(comment, NOWAIT) && !starts_with(comment, SKIP_LOCKED) &&
                 !starts_with(comment, OF))
            return false;
    }
    return true;
}

bool
sql_for_update_is_mistaken(const char *text)
{
    bool follows_token = false;

    if (!sql_contains(text, PREFIX))
        return false;
    for (struct sql_token next = sql_token_at(text);; next = sql_token_at(text)) {
        if (!clauses_are_exact(text, next.text, follows_token))
            return true;
        if (next.kind == SQL_END)
            return false;
        follows_token = !sql_token_is(next, ";");
        text = next.text + next.size;
    }
}

/* ---- the plan ---- */

/* The innermost query that has the comment, or that the comment ends. */
static const struct sql_node *
query_find(const struct sql_tree *tree, const char *mark)
{
    const struct sql_node *found = NULL;

    SQL_EACH_NODE (query, tree->root, TREE_BIT(TREE_QUERY)) {
        const bool is_enclosed = query->span.text[0] == '(';
        const char *end = is_enclosed ? query->span.end : sql_token_at(query->span.end).text;

        if (query->span.text < mark && mark < end)
            found = query;
    }
    return found;
}

/* Does each row of the result come from one row of each table, and the same in every run? */
static bool
is_plain(kiln_sql *sql, const struct sql_node *query, const struct sql_node *select)
{
    return !select->is_distinct && sql_node_child(select, TREE_GROUP) == NULL &&
           !sql_query_names_outer(query) &&
           !sql_node_aggregates(sql, sql_node_child(select, TREE_RESULTS));
}

static bool
has_random_call(const struct sql_node *query)
{
    SQL_EACH_NODE (call, query, TREE_BIT(TREE_CALL))
        if (sql_node_calls_random(call))
            return true;
    return false;
}

/* `list` is the text after OF, or NULL for all tables. */
static bool
is_listed(const char *list, const struct sql_node *source)
{
    if (list == NULL)
        return true;
    for (struct sql_token at = sql_token_at(list); at.kind != SQL_END && !sql_token_is(at, "*");
         at = sql_token_after(at))
        if (sql_tokens_name_alike(at, sql_source_name(source)))
            return true;
    return false;
}

/* A name for the rowid that no column of the program has taken.  NULL: there is none. */
static const char *
rowid_name(const struct sql_table *table)
{
    static const char *const names[] = {"_rowid_", "rowid", "oid"};

    if (table->without_rowid)
        return sql_record_column(table) >= 0 ? SQL_RECORD_COLUMN : NULL;
    if (table->exact_rowid && table->key_column >= 0)
        return table->columns[table->key_column].name;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (sql_column_find(table, names[i]) < 0)
            return names[i];
    return NULL;
}

/* Returns false if a source to lock is no table. */
static bool
tables_add(struct sql_for_update *plan, const struct sql_node *from, const char *list)
{
    char name[SQL_NAME_BYTES];

    SQL_EACH_CHILD (source, from) {
        if (source->kind != TREE_SOURCE)
            continue;
        const struct sql_node *nested = sql_node_child(source, TREE_FROM);

        if (nested != NULL && !tables_add(plan, nested, list))
            return false;
        if (nested != NULL || !is_listed(list, source) || sql_node_child(source, TREE_ROW) != NULL)
            continue;
        if (!sql_token_name(source->name, name) || sql_tree_has_common(plan->tree, source->name))
            return false;
        struct sql_table *table = sql_table_find(plan->sql, name);

        if (table == NULL || !table->loaded || plan->count == SQL_LOCKED_TABLES_MAX)
            return false;
        if ((plan->rowids[plan->count] = rowid_name(table)) == NULL)
            return false;
        plan->sources[plan->count] = source;
        plan->containers[plan->count++] = table->container;
    }
    return true;
}

void
sql_for_update_plan(kiln_sql *sql, const char *text, struct sql_for_update *plan_out)
{
    struct sql_for_update *plan = plan_out;
    const struct sql_node *select, *from;

    *plan = (struct sql_for_update){.sql = sql, .tree = sql_tree_try(sql, text)};
    if (strstr(text, NOWAIT) != NULL)
        plan->mode = SQL_LOCK_NOWAIT;
    if (strstr(text, SKIP_LOCKED) != NULL)
        plan->mode = SQL_LOCK_SKIPS;
    if (plan->tree == NULL)
        return;
    const char *mark = strstr(plan->tree->text, SQL_FOR_UPDATE);

    if (mark == NULL || strstr(mark + 1, SQL_FOR_UPDATE) != NULL)
        return;
    if ((plan->query = query_find(plan->tree, mark)) == NULL ||
        (select = sql_query_select(plan->query)) == NULL || !is_plain(sql, plan->query, select))
        return;
    if (plan->mode != SQL_LOCK_SKIPS && has_random_call(plan->query))
        return;
    const char *list = strstr(mark, OF);

    if ((from = sql_node_child(select, TREE_FROM)) == NULL ||
        !tables_add(plan, from, list != NULL ? list + strlen(OF) : NULL))
        plan->count = 0;
}

void
sql_for_update_release(struct sql_for_update *plan)
{
    sql_tree_release(plan->tree);
    plan->tree = NULL;
}

/* ---- the texts ---- */

static void
text_append(sqlite3_str *text, const char *start, const char *end)
{
    sqlite3_str_append(text, start, (int)(end - start));
}

/* The parameters get their numbers, so the probe takes the first values of the statement. */
static void
node_append(sqlite3_str *text, const struct sql_node *node)
{
    const char *at = node->span.text;

    SQL_EACH_NODE (parameter, node, TREE_BIT(TREE_PARAMETER)) {
        text_append(text, at, parameter->span.text);
        sqlite3_str_appendf(text, "?%u", parameter->number);
        at = parameter->span.end;
    }
    text_append(text, at, node->span.end);
}

static void
clause_append(sqlite3_str *text, const char *before, const struct sql_node *clause)
{
    if (clause == NULL)
        return;
    sqlite3_str_appendall(text, before);
    node_append(text, clause);
}

static void
list_append(sqlite3_str *text, const char *before, const struct sql_node *list)
{
    for (const struct sql_node *at = list != NULL ? list->first : NULL; at != NULL; at = at->next)
        clause_append(text, at == list->first ? before : ", ", at);
}

static void
rowid_append(sqlite3_str *text, const struct sql_for_update *plan, uint32_t table)
{
    const struct sql_token name = sql_source_name(plan->sources[table]);

    sqlite3_str_appendf(text, "%.*s.\"%w\"", (int)name.size, name.text, plan->rowids[table]);
}

/* LIMIT plus OFFSET plus `more`, or -1. */
static void
limit_append(sqlite3_str *text, const struct sql_node *limit, uint64_t more)
{
    if (limit == NULL) {
        sqlite3_str_appendall(text, "-1");
        return;
    }
    const struct sql_node *rows = limit->negated ? limit->last : limit->first;

    clause_append(text, "iif(0 + (", rows);
    sqlite3_str_appendf(text, ") < 0, -1, %llu", (unsigned long long)more);
    SQL_EACH_CHILD (value, limit) {
        clause_append(text, " + max(0, 0 + (", value);
        sqlite3_str_appendall(text, "))");
    }
    sqlite3_str_appendall(text, ")");
}

/* Append the text from a clause's keyword, which its span may lack, to the end of its span. */
static void
keyword_append(sqlite3_str *text, const char *keyword, const struct sql_node *clause)
{
    if (clause != NULL && sql_token_is(sql_token_at(clause->span.text), keyword))
        keyword = "";
    if (clause != NULL)
        sqlite3_str_appendf(text, " %s ", keyword);
    clause_append(text, "", clause);
}

/* The WITH of the query, or else the nearest one around it that does not contain the query. */
static const struct sql_node *
with_find(const struct sql_node *query)
{
    for (const struct sql_node *at = query, *from = NULL; at != NULL; from = at, at = at->parent) {
        const struct sql_node *with = sql_node_child(at, TREE_WITH);

        if (with != NULL && with != from)
            return with;
    }
    return NULL;
}

char *
sql_for_update_probe(const struct sql_for_update *plan, uint64_t spare_rows)
{
    const struct sql_node *select = sql_query_select(plan->query);
    const struct sql_node *where = sql_node_child(select, TREE_WHERE);
    const struct sql_node *limit = sql_node_child(plan->query, TREE_LIMIT);
    sqlite3_str *text = sqlite3_str_new(NULL);

    keyword_append(text, "WITH", with_find(plan->query));
    list_append(text, " SELECT ", sql_node_child(select, TREE_RESULTS));
    if (plan->mode == SQL_LOCK_SKIPS) {
        sqlite3_str_appendall(text, ", ");
        limit_append(text, limit, 0);
    }
    for (uint32_t i = 0; i < plan->count; i++) {
        sqlite3_str_appendall(text, ", ");
        rowid_append(text, plan, i);
    }
    keyword_append(text, "FROM", sql_node_child(select, TREE_FROM));
    list_append(text, " WHERE ", where);
    list_append(text, " ORDER BY ", sql_node_child(plan->query, TREE_ORDER));
    if (limit != NULL && plan->mode == SQL_LOCK_SKIPS) {
        sqlite3_str_appendall(text, " LIMIT ");
        limit_append(text, limit, spare_rows);
    } else if (limit != NULL) {
        clause_append(text, " LIMIT ", limit->first);
        clause_append(text, limit->negated ? ", " : " OFFSET ", limit->first->next);
    }
    return sqlite3_str_finish(text);
}

static void
restriction_append(sqlite3_str *text, const struct sql_for_update *plan, uint32_t table,
                   const kiln_datum *rowids, size_t row_count)
{
    const char *separator = "";
    bool has_null = false;

    sqlite3_str_appendall(text, table > 0 ? " AND (" : "(");
    rowid_append(text, plan, table);
    sqlite3_str_appendall(text, " IN (");
    for (size_t row = 0; row < row_count; row++) {
        const kiln_datum *rowid = &rowids[row * plan->count + table];

        has_null |= rowid->type != KILN_INT;
        if (rowid->type != KILN_INT)
            continue;
        sqlite3_str_appendf(text, "%s%lld", separator, (long long)rowid->integer);
        separator = ",";
    }
    sqlite3_str_appendall(text, has_null ? ") OR " : ")");
    if (has_null)
        rowid_append(text, plan, table);
    sqlite3_str_appendall(text, has_null ? " IS NULL)" : ")");
}

char *
sql_for_update_restrict(const struct sql_for_update *plan, const kiln_datum *rowids,
                        size_t row_count)
{
    const struct sql_node *select = sql_query_select(plan->query);
    const struct sql_node *where = sql_node_child(select, TREE_WHERE);
    const char *end = (where != NULL ? where->first : sql_node_child(select, TREE_FROM))->span.end;
    const char *start = where != NULL ? where->first->span.text : end;
    sqlite3_str *text = sqlite3_str_new(NULL);

    text_append(text, plan->tree->text, start);
    sqlite3_str_appendall(text, where != NULL ? " " : " WHERE ");
    for (uint32_t i = 0; i < plan->count; i++)
        restriction_append(text, plan, i, rowids, row_count);
    if (where != NULL)
        sqlite3_str_appendf(text, " AND (%.*s)", (int)(end - start), start);
    sqlite3_str_appendf(text, " %s", end);
    return sqlite3_str_finish(text);
}

/* ---- ids ---- */

static kiln_status
key_search(kiln_txn *txn, kiln_container container, kiln_field field, int64_t key, uint64_t *id_out)
{
    const kiln_term term = {.op = KILN_OP_EQ, .path = {&field, 1, 0}};
    const kiln_datum value = {KILN_INT, .integer = key};
    const kiln_query_options options = {
        .size = sizeof(options), .container = container, .where = &term, .where_count = 1};
    const kiln_query_args args = {.size = sizeof(args), .values = &value, .value_count = 1};
    kiln_query *query = NULL;
    kiln_rows rows;
    kiln_status rc = kiln_query_new(txn, &options, &query);

    if (rc == KILN_OK)
        rc = kiln_query_start(query, txn, &args);
    if (rc == KILN_OK && (rc = kiln_query_next(query, txn, 1, &rows)) == KILN_OK)
        *id_out = rows.ids[0];
    kiln_query_free(query);
    return rc;
}

/* An INTEGER PRIMARY KEY is usually the record's id. */
kiln_status
sql_for_update_id(const struct sql_for_update *plan, uint32_t table, int64_t rowid, kiln_txn *txn,
                  kiln_record *scratch, uint64_t *id_out)
{
    const struct sql_table *own = sql_table_of_container(plan->sql, plan->containers[table]);
    kiln_item item;

    *id_out = (uint64_t)rowid;
    if (own->without_rowid || !own->exact_rowid || own->key_column < 0)
        return KILN_OK;
    const kiln_field *field = own->columns[own->key_column].path;

    if (rowid > 0 &&
        kiln_record_get_fields(txn, own->container, *id_out, field, 1, scratch) == KILN_OK) {
        if (kiln_record_find(scratch, *field, 0, &item) == KILN_OK && item.integer == rowid)
            return KILN_OK;
    }
    return key_search(txn, own->container, *field, rowid, id_out);
}

/* ---- lookups that find nothing ---- */

static thread_local sql_miss_watcher *miss_watch;
static thread_local void *miss_context;

void
sql_misses_watch(sql_miss_watcher *watch, void *context)
{
    miss_watch = watch;
    miss_context = context;
}

bool
sql_misses_are_watched(void)
{
    return miss_watch != NULL;
}

struct lookup {
    const struct sql_filter *filter;
    uint32_t mask;
};

/* The bit of an equality on the field, or 0. */
static uint32_t
equality_find(const struct sql_filter *filter, kiln_field field)
{
    for (uint32_t i = 0; i < filter->count; i++) {
        const struct sql_match *match = &filter->matches[i];

        if (match->op == KILN_OP_EQ && match->path.count == 1 && match->path.fields[0] == field)
            return UINT32_C(1) << i;
    }
    return 0;
}

static int
index_match(void *context, const kiln_index_info *index)
{
    struct lookup *lookup = context;
    uint32_t mask = 0;

    if ((index->flags & KILN_UNIQUE) == 0)
        return 0;
    for (uint32_t i = 0; i < index->part_count; i++) {
        const uint32_t bit = equality_find(lookup->filter, index->parts[i].field);

        if (bit == 0)
            return 0;
        mask |= bit;
    }
    lookup->mask = mask;
    return 1;
}

void
sql_miss_report(const struct sql_plan *plan)
{
    const struct sql_table *table = plan->table;

    if (miss_watch == NULL)
        return;
    const struct sql_filter filter = sql_filter_of(plan, 0);
    struct lookup lookup = {&filter, 0};

    if (table->key_column >= 0)
        lookup.mask = equality_find(&filter, table->columns[table->key_column].path[0]);
    if (lookup.mask == 0)
        (void)sql_indexes_each(table, index_match, &lookup);
    if (!miss_watch(miss_context, table->container, &filter, lookup.mask))
        miss_watch = NULL;
}
