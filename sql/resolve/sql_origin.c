/* SPDX-License-Identifier: Apache-2.0 */
/* sql/resolve/sql_origin.c -- see sql/resolve/sql_origin.h. */
#include "sql/resolve/sql_origin.h"

#include <stdlib.h>

#include "sql/sql_assert.h"

#define NOTE_START "(/*kiln$ "

enum { DEPTH_MAX = 400 };

/* The columns of a query or a named table.  A recursive query finds those of its first SELECT. */
struct known {
    struct known *next;
    const struct sql_node *query; /* NULL: it has a name */
    const char *name;
    struct sql_sources view; /* kept, so that no later node has the address of one of its own */
    struct sql_origins origins;
};

struct sql_trace {
    struct sql_arena arena;
    struct known *known;
    uint32_t depth;
    bool has_compound;
};

/* Grows in the arena. */
struct list {
    struct sql_origins origins;
    uint32_t capacity;
};

static kiln_status
trace_begin(struct sql_tracer *tracer, kiln_status rc)
{
    tracer->trace = sql_alloc(sizeof(*tracer->trace));
    return rc == KILN_OK && tracer->trace == NULL ? sql_no_memory(tracer->sources.sql) : rc;
}

kiln_status
sql_tracer_begin(kiln_sql *sql, const char *text, struct sql_tracer *tracer)
{
    return trace_begin(tracer, sql_sources_find(sql, text, &tracer->sources));
}

kiln_status
sql_tracer_begin_with(kiln_sql *sql, struct sql_tree *tree, struct sql_tracer *tracer)
{
    tree->references++;
    return trace_begin(tracer, sql_sources_of(sql, tree, &tracer->sources));
}

static void
trace_clear(struct sql_trace *trace)
{
    if (trace == NULL)
        return;
    SQL_ASSERT(trace->depth == 0);
    for (struct known *at = trace->known; at != NULL; at = at->next)
        sql_sources_free(&at->view);
    sql_arena_free(&trace->arena);
    *trace = (struct sql_trace){0};
}

/* The next correction may trace with other callbacks, so the trace is cleared in any case. */
kiln_status
sql_tracer_edit(struct sql_tracer *tracer, struct sql_edits *edits, kiln_status rc)
{
    struct sql_sources *sources = &tracer->sources;
    const bool changes = edits->count > 0;

    trace_clear(tracer->trace);
    tracer->draws_find = NULL;
    rc = sql_edits_apply(sources->sql, edits, &sources->tree, rc);
    if (rc != KILN_OK || !changes)
        return rc;
    sqlite3_free(sources->items);
    return sql_sources_of(sources->sql, sources->tree, sources);
}

void
sql_tracer_end(struct sql_tracer *tracer)
{
    trace_clear(tracer->trace);
    sqlite3_free(tracer->trace);
    sql_sources_free(&tracer->sources);
}

kiln_status
sql_tracer_finish(struct sql_tracer *tracer, kiln_status rc, char **text_out)
{
    struct sql_sources *sources = &tracer->sources;

    *text_out = NULL;
    if (rc == KILN_OK && sources->tree->is_edited) {
        SQL_TRY(sql_tree_print(sources->sql, &sources->tree));
        rc = sql_copy(sources->sql, sources->tree->text, text_out);
    }
out:
    sql_tracer_end(tracer);
    return rc;
}

bool
sql_tracer_has_compound(const struct sql_tracer *tracer)
{
    return tracer->trace->has_compound;
}

/* NULL if memory is short. */
static const char *
text_keep(struct sql_tracer *tracer, const char *text)
{
    char *copy = text != NULL ? sql_arena_take(&tracer->trace->arena, strlen(text) + 1) : NULL;

    return copy != NULL ? memcpy(copy, text, strlen(text) + 1) : NULL;
}

static kiln_status
name_set(struct sql_tracer *tracer, struct sql_token token, struct sql_origin *origin)
{
    char name[SQL_NAME_BYTES];

    origin->name = NULL;
    if (!sql_token_name(token, name))
        return KILN_OK;
    origin->name = text_keep(tracer, name);
    return origin->name != NULL ? KILN_OK : sql_no_memory(tracer->sources.sql);
}

static kiln_status
list_add(struct sql_tracer *tracer, struct list *list, struct sql_origin origin)
{
    struct sql_origins *origins = &list->origins;

    if (origins->count == SQL_COLUMNS_MAX) /* SQLite refuses such a query */
        return KILN_OK;
    if (origins->count == list->capacity) {
        list->capacity = 2 * list->capacity + 8;
        void *more = sql_arena_take(&tracer->trace->arena, list->capacity * sizeof(origin));
        if (more == NULL)
            return sql_no_memory(tracer->sources.sql);
        if (origins->count > 0)
            memcpy(more, origins->items, origins->count * sizeof(origin));
        origins->items = more;
    }
    origins->items[origins->count++] = origin;
    return KILN_OK;
}

const struct sql_origin *
sql_origins_named(struct sql_origins origins, const char *name)
{
    for (uint32_t i = 0; i < origins.count; i++)
        if (origins.items[i].name != NULL && sqlite3_stricmp(origins.items[i].name, name) == 0)
            return &origins.items[i];
    return NULL;
}

static uint32_t
types_of_column(const struct sql_column *column)
{
    static const uint32_t of_affinity[] = {[SQL_AFFINITY_NUMERIC] = SQL_TYPES_NUMERIC,
                                           [SQL_AFFINITY_REAL] = 1 << KILN_DOUBLE,
                                           [SQL_AFFINITY_TEXT] = 1 << KILN_TEXT};

    if (column->type == 0)
        return 0;
    if (column->may_repeat && column->type != KILN_TEXT)
        return 0; /* an array is a text */
    return column->type == KILN_ANY ? of_affinity[column->affinity]
                                    : 1U << (column->type + (column->repeated ? KILN_ANY : 0));
}

static uint32_t
types_of_name(const char *name, int size)
{
    char declared[SQL_NAME_BYTES];
    struct sql_column column = {
        .declared = sqlite3_snprintf(sizeof(declared), declared, "%.*s", size, name)};

    sql_type_choose(&column, false);
    return types_of_column(&column);
}

static struct sql_origin
origin_of_column(const struct sql_table *table, const struct sql_column *column)
{
    kiln_type type = column->repeated ? KILN_GROUP : column->type;
    struct sql_origin origin = {.name = column->name,
                                .table = table,
                                .column = column,
                                .has_affinity = true,
                                .inherits = true,
                                .passes = SQL_PASSES_COLUMN,
                                .types = types_of_column(column),
                                .no_text = type == KILN_INT || type == KILN_DOUBLE ||
                                           type == KILN_BOOL || type == KILN_BYTES};

    if (sql_column_is_widened(column)) {
        origin.widened.table = table;
        origin.widened.column = column;
        origin.widened.types = SQL_TYPES_STORED & ~(uint32_t)column->lacks;
        if (column->may_repeat) /* an array reads as a text */
            origin.widened.types |= 1 << KILN_TEXT;
        if (table->sql != NULL && table->sql->may_add_types) /* a copy may have any type */
            origin.widened.types = SQL_TYPES_STORED;
    }
    return origin;
}

/* The types that its values may have next to those of a widened column. */
static uint32_t
stored_types(const struct sql_origin *origin)
{
    if (origin->widened.column != NULL)
        return origin->widened.types;
    if (origin->types == 0 || origin->types > (SQL_TYPES_STORED | SQL_TYPES_NULL))
        return SQL_TYPES_NUMBER | 1 << KILN_TEXT | 1 << KILN_BYTES;
    return origin->types & SQL_TYPES_STORED;
}

static uint32_t
other_types(const struct sql_origin *origin)
{
    return origin->widened.column != NULL ? origin->widened.other_types : stored_types(origin);
}

static bool
has_several_widened(const struct sql_origin *a, const struct sql_origin *b)
{
    if (a->widened.column == NULL || b->widened.column == NULL)
        return a->widened.has_several || b->widened.has_several;
    return a->widened.column != b->widened.column || a->widened.has_several ||
           b->widened.has_several;
}

/* Adds the values of `other`, which is a later argument or a later SELECT of a compound query. */
static void
origin_merge(struct sql_origin *origin, struct sql_origin other)
{
    enum sql_conversion own = sql_conversion_of(origin->column);
    enum sql_conversion others = sql_conversion_of(other.column);
    const struct sql_origin before = *origin;
    const uint32_t widened_types = stored_types(&before) | stored_types(&other);
    const uint32_t unwidened_types = other_types(&before) | other_types(&other);
    const bool has_several = has_several_widened(&before, &other);

    origin->types = other.types =
        before.types != 0 && other.types != 0 ? before.types | other.types : 0;
    origin->widened = other.widened = (before.widened.column != NULL ? before : other).widened;
    origin->widened.types = other.widened.types = widened_types;
    origin->widened.other_types = other.widened.other_types = unwidened_types;
    origin->widened.has_several = other.widened.has_several = has_several;
    origin->passes = other.passes |= before.passes;
    origin->draws = other.draws |= before.draws;
    origin->of_each = other.of_each |= before.of_each;
    if (other.settled && other.no_text)
        return;
    if (own == SQL_CONVERTS_NOTHING && (others != SQL_CONVERTS_INSTANTS || before.settled)) {
        *origin = other;
        origin->mixed |= !before.settled && !(others == SQL_CONVERTS_BOOLEANS && before.no_text);
    } else {
        origin->mixed |=
            other.mixed || (own != others && !(own == SQL_CONVERTS_BOOLEANS && other.no_text));
    }
    origin->name = before.name;
    origin->has_affinity = before.has_affinity;
    origin->inherits = before.inherits && own == sql_conversion_of(origin->column);
    origin->no_text = before.no_text && other.no_text;
    origin->settled = before.settled && other.settled;
}

/* ---- notes ----------------------------------------------------------------------------------- */

void
sql_type_note(const struct sql_table *table, const struct sql_column *column, kiln_type type,
              sqlite3_str *text)
{
    sqlite3_str_appendf(text, NOTE_START "%u %u %u*/", table->container,
                        (unsigned)(column - table->columns), (unsigned)type);
}

bool
sql_column_note(const struct sql_table *table, const struct sql_column *column, sqlite3_str *text)
{
    if (column == NULL || !sql_column_converts(column))
        return false;
    sql_type_note(table, column, column->type, text);
    return true;
}

kiln_status
sql_view_column_note(kiln_sql *sql, const char *view, struct sql_token column, sqlite3_str *text,
                     bool *noted_out)
{
    char *query = sqlite3_mprintf("SELECT %.*s FROM \"%w\"", (int)column.size, column.text, view);
    struct sql_tracer tracer = {0};
    struct sql_origin origin = {0};
    kiln_status rc = query != NULL ? sql_tracer_begin(sql, query, &tracer) : sql_no_memory(sql);

    if (rc == KILN_OK)
        rc = sql_origin_find(
            &tracer, sql_node_find(tracer.sources.tree->root, NULL, TREE_BIT(TREE_RESULT))->first,
            &origin);
    *noted_out = rc == KILN_OK && sql_column_note(origin.table, origin.column, text);
    sql_tracer_end(&tracer);
    sqlite3_free(query);
    return rc;
}

bool
sql_has_origin_note(const char *text)
{
    return strstr(text, NOTE_START) != NULL;
}

/* origin_out->column stays NULL unless the parentheses have a valid note. */
static kiln_status
note_read(struct sql_tracer *tracer, struct sql_span open, struct sql_origin *origin_out)
{
    kiln_sql *sql = tracer->sources.sql;
    char *at;

    if (strncmp(open.text, NOTE_START, strlen(NOTE_START)) != 0)
        return KILN_OK;
    const struct sql_table *table = sql_table_of_container(
        sql, (kiln_container)strtoul(open.text + strlen(NOTE_START), &at, 10));
    const unsigned long number = strtoul(at, &at, 10), type = strtoul(at, NULL, 10);

    if (table == NULL || number >= table->column_count)
        return KILN_OK;
    const struct sql_column *column = &table->columns[number];

    if (sql_column_is_widened(column) && type < KILN_ANY) {
        struct sql_column *typed = sql_arena_take(&tracer->trace->arena, sizeof(*typed));

        if (typed == NULL)
            return sql_no_memory(sql);
        *typed = (struct sql_column){.name = column->name, .type = (kiln_type)type};
        column = typed;
    }
    *origin_out = origin_of_column(table, column);
    origin_out->inherits = origin_out->has_affinity = false;
    return KILN_OK;
}

/* ---- tables ---------------------------------------------------------------------------------- */

/* SQLite also finds a kiln table in any schema that lacks its name. */
static bool
is_table(kiln_sql *sql, const struct sql_source *source)
{
    return sql_source_is_own(sql, source) ||
           (source->table != NULL && source->schema.size > 0 && sql->db != NULL &&
            !sql_name_is_native(sql, source->table->name));
}

static kiln_status
table_search(struct sql_table *table, const char *name, struct sql_origin *origin_out,
             bool *found_out)
{
    kiln_status rc = sql_table_load(table);

    if (rc != KILN_OK)
        return rc;
    int number = sql_column_find(table, name);
    *found_out = number >= 0;
    if (number >= 0) {
        *origin_out = origin_of_column(table, &table->columns[number]);
        origin_out->direct = true;
    }
    return KILN_OK;
}

static kiln_status
table_list(struct sql_tracer *tracer, struct sql_table *table, struct list *list)
{
    kiln_status rc = sql_table_load(table);

    for (uint32_t i = 0; i < table->column_count && rc == KILN_OK; i++)
        if (!table->columns[i].hidden)
            rc = list_add(tracer, list, origin_of_column(table, &table->columns[i]));
    return rc;
}

/* Adds the texts of one column of a query on the connection as names.  A next column has their
 * declared types.  An invalid query has none. */
static kiln_status
names_ask(struct sql_tracer *tracer, char *query, int column, struct list *list)
{
    kiln_sql *sql = tracer->sources.sql;
    sqlite3_stmt *rows = NULL;
    kiln_status rc = query != NULL ? KILN_OK : sql_no_memory(sql);
    int code = query != NULL ? sqlite3_prepare_v2(sql->sqlite, query, -1, &rows, NULL) : SQLITE_OK;

    while (rc == KILN_OK && rows != NULL && (code = sqlite3_step(rows)) == SQLITE_ROW) {
        const char *name = text_keep(tracer, (const char *)sqlite3_column_text(rows, column));
        const char *type = column + 1 < sqlite3_column_count(rows)
                               ? (const char *)sqlite3_column_text(rows, column + 1)
                               : "";
        const struct sql_origin origin = {
            .name = name, .has_affinity = true, .types = types_of_name(type, SQL_NAME_BYTES)};
        rc = name != NULL ? list_add(tracer, list, origin) : sql_no_memory(sql);
    }
    if (rc == KILN_OK && code != SQLITE_ERROR)
        rc = sql_sqlite(sql, sql->sqlite, code);
    sqlite3_finalize(rows);
    sqlite3_free(query);
    return rc;
}

/* The CREATE VIEW statement of a source; NULL: it is no view. */
static kiln_status
view_find(struct sql_tracer *tracer, const struct sql_source *source, const char *name,
          const char **text_out)
{
    static const char query[] =
        "SELECT sql FROM %s.sqlite_master WHERE type = 'view' AND name = %Q COLLATE NOCASE";
    kiln_sql *sql = tracer->sources.sql;
    bool in_main = source->schema.size == 0 || sql_token_names(source->schema, "main");
    bool in_temp = source->schema.size == 0 || sql_token_names(source->schema, "temp");
    bool has_own = sql->db == NULL || !sql->owns_sqlite;
    const struct sql_object *stored = in_main ? sql_object_find(sql, SQL_VIEW, name) : NULL;
    struct list texts = {0};
    kiln_status rc = KILN_OK;

    if (stored != NULL && (source->schema.size > 0 || !sql_name_is_native(sql, name))) {
        *text_out = stored->text;
        return KILN_OK;
    }
    if (in_temp && (has_own || sql_has_native_names(sql)))
        rc = names_ask(tracer, sqlite3_mprintf(query, "temp", name), 0, &texts);
    if (rc == KILN_OK && in_main && has_own)
        rc = names_ask(tracer, sqlite3_mprintf(query, "main", name), 0, &texts);
    *text_out = texts.origins.count > 0 ? texts.origins.items[0].name : NULL;
    return rc;
}

static kiln_status
origins_rename(struct sql_tracer *tracer, const struct sql_node *names,
               struct sql_origins *origins_inout)
{
    struct list list = {0};
    kiln_status rc = KILN_OK;

    for (const struct sql_node *at = names->first; at != NULL && rc == KILN_OK; at = at->next) {
        const uint32_t i = list.origins.count;
        struct sql_origin origin =
            i < origins_inout->count ? origins_inout->items[i] : (struct sql_origin){0};
        rc = name_set(tracer, at->name, &origin);
        rc = rc == KILN_OK ? list_add(tracer, &list, origin) : rc;
    }
    *origins_inout = list.origins;
    return rc;
}

/* *new_out: the caller must set its origins. */
static kiln_status
known_take(struct sql_tracer *tracer, const struct sql_node *query, const char *name,
           struct known **known_out, bool *new_out)
{
    struct sql_trace *trace = tracer->trace;
    struct known *known = trace->known;

    while (known != NULL &&
           (known->query != query || (query == NULL && sqlite3_stricmp(known->name, name) != 0)))
        known = known->next;
    *new_out = known == NULL;
    if (known == NULL) {
        known = sql_arena_take(&trace->arena, sizeof(*known));
        const char *kept = text_keep(tracer, name);
        if (known == NULL || (name != NULL && kept == NULL))
            return sql_no_memory(tracer->sources.sql);
        *known = (struct known){.next = trace->known, .query = query, .name = kept};
        trace->known = known;
    }
    *known_out = known;
    return KILN_OK;
}

/* NOLINTBEGIN(misc-no-recursion): level_enter limits the depth */
static kiln_status
level_enter(struct sql_tracer *tracer)
{
    if (++tracer->trace->depth <= DEPTH_MAX)
        return KILN_OK;
    return sql_fail(tracer->sources.sql, KILN_TOOBIG,
                    "a compared value passes through more than %d queries and expressions",
                    DEPTH_MAX);
}

static kiln_status
view_trace(struct sql_tracer *outer, const char *text, bool is_stored, struct known *known)
{
    kiln_status rc = sql_sources_find(outer->sources.sql, text, &known->view);
    struct sql_tracer tracer = {known->view, outer->trace, is_stored, outer->draws_find,
                                outer->types_find};
    const struct sql_node *view = rc == KILN_OK ? known->view.tree->root->first : NULL;

    if (view == NULL)
        return rc;
    if (sql_node_child(view, TREE_QUERY) != NULL)
        rc = sql_origins_of_query(&tracer, view->last, &known->origins);
    if (rc == KILN_OK && sql_node_child(view, TREE_NAMES) != NULL)
        rc = origins_rename(&tracer, view->first, &known->origins);
    return rc;
}

/* Without a schema, the pragma table_info locks every attached database.  Size 0: it may be any. */
static struct sql_token
schema_of(kiln_sql *sql, const struct sql_source *source, const char *name)
{
    static const char *const schemas[] = {"temp", "main"};

    if (source->schema.size > 0 || sql->owns_sqlite)
        return source->schema;
    for (size_t i = 0; i < 2; i++)
        if ((i == 1 && sql_node_child(source->node, TREE_ROW) != NULL) ||
            sqlite3_table_column_metadata(sql->sqlite, schemas[i], name, NULL, NULL, NULL, NULL,
                                          NULL, NULL) == SQLITE_OK)
            return sql_token_at(schemas[i]);
    return source->schema;
}

/* A view, or a table of SQLite's, whose columns have no origin but hide those of outer queries. */
static kiln_status
named_trace(struct sql_tracer *tracer, const struct sql_source *source, struct known *known)
{
    const char *view = NULL;
    struct sql_origin named;
    struct list list = {0};
    kiln_status rc;

    SQL_TRY(name_set(tracer, source->name, &named));
    if (named.name == NULL)
        goto out;
    SQL_TRY(view_find(tracer, source, named.name, &view));
    const struct sql_object *stored = sql_object_find(tracer->sources.sql, SQL_VIEW, named.name);

    if (view != NULL)
        return view_trace(tracer, view, stored != NULL && stored->text == view, known);
    const struct sql_token schema = schema_of(tracer->sources.sql, source, named.name);

    rc = names_ask(tracer,
                   sqlite3_mprintf("PRAGMA %.*s%stable_info(%Q)", (int)schema.size,
                                   schema.size > 0 ? schema.text : "", schema.size > 0 ? "." : "",
                                   named.name),
                   1, &list);
    for (uint32_t i = 0; i < list.origins.count; i++)
        list.origins.items[i].of_each = sql_token_names(source->name, "kiln_each");
    known->origins = list.origins;
out:
    return rc;
}

kiln_status
sql_origins_of_source(struct sql_tracer *tracer, const struct sql_source *source,
                      struct sql_origins *origins_out)
{
    kiln_sql *sql = tracer->sources.sql;
    const char *start = source->schema.size > 0 ? source->schema.text : source->name.text;
    struct known *known = NULL;
    struct list list = {0};
    char *name = NULL;
    bool is_new;
    kiln_status rc;

    *origins_out = (struct sql_origins){0};
    if (source->query != NULL) {
        rc = sql_origins_of_query(tracer, source->query, origins_out);
        return rc == KILN_OK && source->columns != NULL
                   ? origins_rename(tracer, source->columns, origins_out)
                   : rc;
    }
    name = sqlite3_mprintf("%.*s", (int)(source->name.text + source->name.size - start), start);
    SQL_TRY(name != NULL ? known_take(tracer, NULL, name, &known, &is_new) : sql_no_memory(sql));
    if (is_new && is_table(sql, source)) {
        rc = table_list(tracer, source->table, &list);
        known->origins = list.origins;
    } else if (is_new) {
        rc = named_trace(tracer, source, known);
    }
    *origins_out = known->origins;
out:
    sqlite3_free(name);
    return rc;
}

/* ---- queries --------------------------------------------------------------------------------- */

/* Does NATURAL or USING make one column of two? */
static bool
joins_by_name(const struct sql_node *select, const char *name)
{
    const struct sql_node *from = sql_node_child(select, TREE_FROM);

    for (const struct sql_node *at = from; at != NULL;) {
        if ((at->kind == TREE_SOURCE && (at->op & TREE_NATURAL) != 0) ||
            (at->parent->kind == TREE_USING && sql_token_names(at->name, name)))
            return true;
        at = !sql_node_is_value(at) && at->first != NULL ? at->first : sql_node_skip(from, at);
    }
    return false;
}

static kiln_status
star_expand(struct sql_tracer *tracer, const struct sql_node *star, struct list *list)
{
    const struct sql_sources *sources = &tracer->sources;
    const struct sql_node *scope = sql_scope_of(star);
    struct sql_origins origins;
    kiln_status rc = KILN_OK;

    for (const struct sql_source *at = sources->items; at != SQL_ITEMS_END(sources); at++) {
        if (scope == NULL || at->scope != scope || !sql_source_is_named(at, star->qualifier))
            continue;
        SQL_TRY(sql_origins_of_source(tracer, at, &origins));
        const struct sql_origins before = list->origins;
        for (const struct sql_origin *it = origins.items; it != SQL_ITEMS_END(&origins); it++)
            if (star->qualifier.size > 0 || it->name == NULL ||
                sql_origins_named(before, it->name) == NULL || !joins_by_name(scope, it->name))
                SQL_TRY(list_add(tracer, list, *it));
    }
out:
    return rc;
}

static kiln_status
result_trace(struct sql_tracer *tracer, const struct sql_node *value, struct sql_origin *origin_out)
{
    const kiln_status rc = sql_origin_find(tracer, value, origin_out);

    origin_out->source = NULL;
    return rc == KILN_OK && tracer->draws_find != NULL
               ? tracer->draws_find(tracer, value, &origin_out->draws)
               : rc;
}

/* `row` is RESULTS, or a ROW of VALUES. */
static kiln_status
results_list(struct sql_tracer *tracer, const struct sql_node *row, struct list *list)
{
    kiln_status rc = KILN_OK;

    SQL_EACH_CHILD (item, row) {
        const struct sql_node *value = item->kind == TREE_RESULT ? item->first : item,
                              *core = value;
        struct sql_origin origin;

        if (value->kind == TREE_STAR) {
            SQL_TRY(star_expand(tracer, value, list));
            continue;
        }
        core = sql_node_uncollated(core);
        SQL_TRY(result_trace(tracer, value, &origin));
        origin.name = NULL;
        if (item->kind == TREE_RESULT && (item->name.size > 0 || core->kind == TREE_COLUMN))
            SQL_TRY(name_set(tracer, (item->name.size > 0 ? item : core)->name, &origin));
        origin.direct = false;
        origin.inherits |= tracer->is_corrected && !origin.mixed && core->kind != TREE_QUERY;
        SQL_TRY(list_add(tracer, list, origin));
    }
out:
    return rc;
}

kiln_status
sql_origins_of_row(struct sql_tracer *tracer, const struct sql_node *row,
                   struct sql_origins *origins_out)
{
    struct list list = {0};
    const kiln_status rc = results_list(tracer, row, &list);

    *origins_out = list.origins;
    return rc;
}

static kiln_status
query_trace(struct sql_tracer *tracer, const struct sql_node *query, struct sql_origins *origins)
{
    struct list later = {0};
    kiln_status rc = KILN_OK;

    SQL_EACH_CHILD (arm, query) {
        const struct sql_node *row =
            arm->kind == TREE_SELECT || arm->kind == TREE_VALUES ? arm->first : NULL;

        for (; row != NULL; row = arm->kind == TREE_VALUES ? row->next : NULL) {
            tracer->trace->has_compound |= origins->count > 0;
            later.origins.count = 0;
            SQL_TRY(results_list(tracer, row, &later));
            for (uint32_t i = 0; i < origins->count && i < later.origins.count; i++)
                origin_merge(&origins->items[i], later.origins.items[i]);
            if (origins->count == 0) {
                *origins = later.origins;
                later = (struct list){0};
            }
        }
    }
out:
    return rc;
}

kiln_status
sql_origins_of_query(struct sql_tracer *tracer, const struct sql_node *query,
                     struct sql_origins *origins_out)
{
    struct known *known;
    bool is_new;
    kiln_status rc;

    *origins_out = (struct sql_origins){0};
    SQL_TRY(level_enter(tracer));
    SQL_TRY(known_take(tracer, query, NULL, &known, &is_new));
    if (is_new)
        rc = query_trace(tracer, query, &known->origins);
    *origins_out = known->origins;
out:
    tracer->trace->depth--;
    return rc;
}

/* ---- expressions ----------------------------------------------------------------------------- */

static kiln_status
source_search(struct sql_tracer *tracer, const struct sql_source *source, const char *name,
              struct sql_origin *origin_out, bool *found_out)
{
    struct sql_origins origins;
    kiln_status rc;

    if (is_table(tracer->sources.sql, source)) {
        rc = table_search(source->table, name, origin_out, found_out);
    } else {
        rc = sql_origins_of_source(tracer, source, &origins);
        const struct sql_origin *origin = sql_origins_named(origins, name);
        *found_out = origin != NULL;
        if (origin != NULL)
            *origin_out = *origin;
    }
    origin_out->source = *found_out ? source : NULL;
    return rc;
}

static kiln_status
column_trace(struct sql_tracer *tracer, const struct sql_node *column,
             struct sql_origin *origin_out)
{
    const struct sql_sources *sources = &tracer->sources;
    const struct sql_source *end = SQL_ITEMS_END(sources);
    const struct sql_token token = column->name;
    struct sql_origin named;
    bool found = false;
    kiln_status rc = name_set(tracer, token, &named);

    for (const struct sql_node *scope = column, *result;
         rc == KILN_OK && named.name != NULL && !found && (scope = sql_scope_of(scope)) != NULL;) {
        for (const struct sql_source *at = sources->items; at != end && !found; at++)
            if (at->scope == scope && sql_source_is_named(at, column->qualifier))
                SQL_TRY(source_search(tracer, at, named.name, origin_out, &found));
        if (!found && (result = sql_scope_alias(scope, column)) != NULL)
            return result_trace(tracer, result->first, origin_out);
    }
    if (!found) { /* after IS, these two words are no values */
        origin_out->settled = sql_token_is(token, "TRUE") || sql_token_is(token, "FALSE");
        origin_out->no_text = origin_out->settled || sql_token_names_rowid(token);
        origin_out->types = origin_out->no_text ? 1 << KILN_INT : 0;
        origin_out->has_affinity = sql_token_names_rowid(token);
        origin_out->passes = SQL_PASSES_COLUMN; /* such as excluded.x */
    }
out:
    return rc;
}

/* Adds an expression that the value may come from. */
static kiln_status
choice_trace(struct sql_tracer *tracer, const struct sql_node *value, bool first,
             struct sql_origin *origin_inout)
{
    struct sql_origin other;
    kiln_status rc = sql_origin_find(tracer, value, first ? origin_inout : &other);

    if (rc == KILN_OK && !first)
        origin_merge(origin_inout, other);
    origin_inout->direct = origin_inout->inherits = false;
    origin_inout->has_affinity &= sql_affinity_source(value->parent) != value->parent;
    return rc;
}

/* A bit for each argument that the function may return.  The last stands for all later ones too. */
static uint32_t
arguments_passed(const struct sql_node *call)
{
    static const char *const any[] = {"min", "max", "coalesce", "ifnull", NULL};
    static const char *const first[] = {"nullif",      "likely",     "unlikely",  "likelihood",
                                        "first_value", "last_value", "nth_value", NULL};
    static const char *const shifting[] = {"lag", "lead", NULL};

    if (sql_node_calls(call, any))
        return UINT32_MAX;
    if (sql_node_calls(call, shifting))
        return 1 << 0 | 1 << 2;
    if (sql_token_is(call->name, "kiln$typed")) /* a column of NEW; see sql_triggers.c */
        return 1 << 1;
    return sql_token_names(call->name, "iif") ? 1 << 1 | 1 << 2 : sql_node_calls(call, first);
}

static kiln_status
call_trace(struct sql_tracer *tracer, const struct sql_node *call, struct sql_origin *origin_out)
{
    uint32_t passed = arguments_passed(call), count = 0;
    kiln_status rc = KILN_OK;

    origin_out->settled = sql_token_is(call->name, SQL_STORED_FUNCTION);
    for (const struct sql_node *at = call->first; rc == KILN_OK && sql_node_is_value(at);
         at = at->next, passed = passed >> 1 | (passed & UINT32_C(1) << 31))
        if ((passed & 1) != 0)
            rc = choice_trace(tracer, at, count++ == 0, origin_out);
    return rc;
}

static kiln_status
value_trace(struct sql_tracer *tracer, const struct sql_node *value, struct sql_origin *origin_out)
{
    struct sql_origins origins;
    uint32_t count = 0;
    kiln_status rc = KILN_OK;

    switch (value->kind) {
    case TREE_COLUMN: return column_trace(tracer, value, origin_out);
    case TREE_CALL: return call_trace(tracer, value, origin_out);
    case TREE_PARAMETER: origin_out->passes = SQL_PASSES_PARAMETER; return KILN_OK;
    case TREE_QUERY:
        rc = sql_origins_of_query(tracer, value, &origins);
        if (origins.count == 1)
            *origin_out = origins.items[0];
        origin_out->collated = origin_out->inherits = false;
        return rc;
    case TREE_PARENS:
        rc = note_read(tracer, sql_node_lead(value->first, NULL), origin_out);
        if (rc != KILN_OK || origin_out->column != NULL)
            return rc;
        return sql_origin_find(tracer, value->first, origin_out);
    case TREE_CASE:
        for (const struct sql_node *at = value->first; at != NULL && rc == KILN_OK; at = at->next)
            if (!sql_node_is_value(at))
                rc = choice_trace(tracer, at->last, count++ == 0, origin_out);
        return rc;
    default: return KILN_OK;
    }
}

/* What its form shows of a value, if that passes on no other's values. */
static struct sql_origin
origin_of_form(const struct sql_node *value)
{
    static const char *const numbers[] = {"count", "sum",   "total",  "avg",
                                          "abs",   "round", "length", NULL};
    static const char *const texts[] = {"lower", "upper", "trim", "printf", "group_concat", NULL};
    const struct sql_node *number = value;
    struct sql_origin origin = {0};

    while (number->kind == TREE_PREFIX)
        number = number->first;
    if (number->kind == TREE_NUMBER) {
        origin.types = sql_node_integer(number, &(int64_t){0}) ? 1 << KILN_INT : SQL_TYPES_NUMBER;
        origin.no_text = true;
    } else if (value->kind == TREE_BLOB || value->kind == TREE_NULL) {
        origin.settled = value->kind == TREE_NULL;
        origin.types = origin.settled ? SQL_TYPES_NULL : 1 << KILN_BYTES;
        origin.no_text = true;
    } else if (value->kind == TREE_CAST) {
        const struct sql_span type = sql_node_tail(value);

        origin.types = types_of_name(type.text, (int)(type.end - type.text));
        origin.has_affinity = true;
    } else if (value->kind == TREE_STRING || sql_node_calls(value, texts) ||
               (value->kind == TREE_INFIX && sql_token_is(value->name, "||"))) {
        origin.types = 1 << KILN_TEXT;
    } else if (value->kind == TREE_COMPARE || sql_node_calls(value, numbers) ||
               (value->kind == TREE_INFIX && strncmp(value->name.text, "->", 2) != 0)) {
        origin.types = SQL_TYPES_NUMBER;
    }
    return origin;
}

kiln_status
sql_origin_find(struct sql_tracer *tracer, const struct sql_node *value,
                struct sql_origin *origin_out)
{
    bool collated = false, has_plus = false;

    for (;
         value->kind == TREE_COLLATE || (value->kind == TREE_PREFIX && value->name.text[0] == '+');
         value = value->first) {
        collated |= value->kind == TREE_COLLATE;
        has_plus |= value->kind == TREE_PREFIX;
    }
    *origin_out = origin_of_form(value);
    if (origin_out->types == 0 && tracer->types_find != NULL)
        origin_out->types = tracer->types_find(value);
    kiln_status rc = level_enter(tracer);
    if (rc == KILN_OK)
        rc = value_trace(tracer, value, origin_out);
    tracer->trace->depth--;
    origin_out->collated |= collated;
    origin_out->has_affinity &= !has_plus;
    return rc;
}
/* NOLINTEND(misc-no-recursion) */
