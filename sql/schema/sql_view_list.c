/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_view_list.c -- finds the views whose copies must be created again.
 *
 * A copy depends on the view's text, its triggers, and the corrections that the types and indexes
 * of its tables require.  Finding the corrections is costly.  It is repeated only for a view that
 * names a changed table or view, directly or through other views.  A change of a name that no view
 * has had costs nothing.
 */
#include "sql/resolve/sql_varying.h"
#include "sql/rewrite/sql_flatten.h"
#include "sql/rewrite/sql_hidden.h"
#include "sql/rewrite/sql_partial.h"
#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_schema_internal.h"

static void
view_free(struct sql_view *view)
{
    sqlite3_free(view->name);
    sqlite3_free(view->names);
}

void
sql_views_free(kiln_sql *sql)
{
    if (sql->views == NULL)
        return;
    for (uint32_t i = 0; i < sql->views->count; i++)
        view_free(&sql->views->items[i]);
    sqlite3_free(sql->views->items);
    sqlite3_free(sql->views);
}

static void
change_add(struct sql_views *views, uint64_t hash)
{
    for (uint32_t i = 0; i < views->change_count && i < SQL_VIEW_CHANGES_MAX; i++)
        if (views->changes[i] == hash)
            return;
    if (views->change_count < SQL_VIEW_CHANGES_MAX)
        views->changes[views->change_count] = hash;
    views->change_count += views->change_count <= SQL_VIEW_CHANGES_MAX;
}

static void
name_add(struct sql_views *views, uint64_t hash)
{
    views->names[hash % SQL_VIEW_NAME_BITS / 8] |= (uint8_t)(1 << hash % 8);
}

static bool
may_have_name(const struct sql_views *views, uint64_t hash)
{
    return (views->names[hash % SQL_VIEW_NAME_BITS / 8] >> hash % 8 & 1) != 0;
}

void
sql_views_note(kiln_sql *sql, const char *name)
{
    struct sql_views *views = sql->views;

    if (views == NULL || (name != NULL && !may_have_name(views, sql_name_hash(name))))
        return;
    views->is_current = false;
    if (name != NULL)
        change_add(views, sql_name_hash(name));
    else
        views->change_count = SQL_VIEW_CHANGES_MAX + 1;
}

void
sql_views_note_object(kiln_sql *sql, const struct sql_object *object)
{
    if (sql->views == NULL)
        return;
    sql->views->is_current = false;
    if (object->type == SQL_VIEW)
        change_add(sql->views, sql_name_hash(object->name));
}

/* The search begins at *next_inout, because the list has about the order of the objects. */
static struct sql_view *
view_find(const struct sql_views *views, const char *name, uint32_t *next_inout)
{
    uint64_t hash = sql_name_hash(name);

    for (uint32_t i = 0; i < views->count; i++) {
        uint32_t at = (*next_inout + i) % views->count;
        if (views->items[at].name_hash == hash &&
            sqlite3_stricmp(views->items[at].name, name) == 0) {
            *next_inout = at + 1;
            return &views->items[at];
        }
    }
    return NULL;
}

static kiln_status
names_read(kiln_sql *sql, struct sql_view *view)
{
    uint32_t capacity = view->name_count;
    char name[SQL_NAME_BYTES];
    kiln_status rc = KILN_OK;

    view->name_count = 0;
    for (struct sql_token at = sql_token_at(view->object->text); at.kind != SQL_END;
         at = sql_token_after(at)) {
        if (!sql_token_is_name(at) || !sql_token_name(at, name))
            continue;
        SQL_TRY(sql_grow(sql, (void *)&view->names, sizeof(uint64_t), view->name_count, &capacity));
        view->names[view->name_count++] = sql_name_hash(name);
        name_add(sql->views, sql_name_hash(name));
    }
out:
    return rc;
}

static kiln_status
object_list(kiln_sql *sql, const struct sql_object *object, uint32_t *next_inout)
{
    struct sql_views *views = sql->views;
    struct sql_view *view = view_find(views, object->name, next_inout);
    uint64_t hash = sql_hash_add(1, object->text);
    kiln_status rc = KILN_OK;

    if (view == NULL) {
        char *name = NULL;
        SQL_TRY(
            sql_grow(sql, (void *)&views->items, sizeof(*view), views->count, &views->capacity));
        SQL_TRY(sql_copy(sql, object->name, &name));
        view = &views->items[views->count++];
        *view = (struct sql_view){.name = name, .name_hash = sql_name_hash(name)};
    }
    view->object = object;
    view->wanted = hash;
    if (view->text_hash == hash)
        goto out;
    view->is_stale = true;
    view->text_hash = 0;
    SQL_TRY(names_read(sql, view));
    view->text_hash = hash;
out:
    return rc;
}

/* Each stale view is a change for the views that name it. */
static void
changes_spread(struct sql_views *views)
{
    for (uint32_t c = 0; c < views->change_count && c < SQL_VIEW_CHANGES_MAX; c++) {
        for (struct sql_view *view = views->items; view != SQL_ITEMS_END(views); view++) {
            uint32_t at = 0;
            while (at < view->name_count && view->names[at] != views->changes[c])
                at++;
            if (at == view->name_count)
                continue;
            view->is_stale = true;
            change_add(views, view->name_hash);
        }
    }
    for (uint32_t i = 0; i < views->count && views->change_count > SQL_VIEW_CHANGES_MAX; i++)
        views->items[i].is_stale = true;
    views->change_count = 0;
}

/* Makes those corrections of a copy that depend on the schema. */
static kiln_status
copy_correct(kiln_sql *sql, const struct sql_object *view, struct sql_tracer *tracer)
{
    kiln_status rc;

    SQL_TRY(sql_view_begin(sql, view, tracer));
    SQL_TRY(sql_hidden_correct(tracer));
    SQL_TRY(sql_partial_correct(tracer));
    SQL_TRY(sql_varying_correct(tracer));
    rc = sql_comparisons_correct(tracer, false);
out:
    return rc;
}

static kiln_status
corrections_find(kiln_sql *sql, struct sql_view *view)
{
    struct sql_tracer tracer = {0};
    char *corrected;
    const kiln_status rc =
        sql_tracer_finish(&tracer, copy_correct(sql, view->object, &tracer), &corrected);
    const uint64_t hash = sql_hash_add(1 + (rc != KILN_OK), corrected != NULL ? corrected : "");

    sqlite3_free(corrected);
    if (rc != KILN_OK && !sql_view_is_left_out(rc))
        return rc;
    view->corrections = hash;
    view->is_stale = false;
    return sql->status = KILN_OK;
}

/* Forgets the views that are gone and have no copy. */
static void
views_prune(struct sql_views *views)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < views->count; i++) {
        if (views->items[i].object == NULL && views->items[i].made == 0)
            view_free(&views->items[i]);
        else
            views->items[kept++] = views->items[i];
    }
    views->count = kept;
}

kiln_status
sql_views_list(kiln_sql *sql)
{
    uint32_t next = 0;
    kiln_status rc = KILN_OK;

    if (sql->views == NULL)
        sql->views = sql_alloc(sizeof(*sql->views));
    struct sql_views *views = sql->views;
    if (views == NULL)
        return sql_no_memory(sql);
    for (uint32_t i = 0; i < views->count; i++) {
        views->items[i].object = NULL;
        views->items[i].wanted = 0;
    }
    for (uint32_t i = 0; i < sql->object_count; i++) {
        const struct sql_object *object = sql->objects[i];

        if (object->type != SQL_VIEW)
            continue;
        name_add(views, sql_name_hash(object->name)); /* a table of that name hides it */
        if (sql_table_find(sql, object->name) == NULL)
            SQL_TRY(object_list(sql, object, &next));
    }
    views_prune(views);
    changes_spread(views);
    views->corrections = 0;
    for (struct sql_view *view = views->items; view != SQL_ITEMS_END(views); view++) {
        if (view->object == NULL)
            continue;
        if (view->is_stale)
            SQL_TRY(corrections_find(sql, view));
        views->corrections += view->corrections * (view->text_hash | 1);
        view->wanted = (view->wanted ^ view->corrections) | 1;
    }
    for (uint32_t i = 0; i < sql->object_count; i++) {
        const struct sql_object *object = sql->objects[i];
        struct sql_view *view =
            object->type == SQL_TRIGGER ? view_find(views, object->table, &next) : NULL;
        if (view != NULL && view->object != NULL)
            view->wanted = sql_hash_add(view->wanted, object->text) | 1;
    }
    views->is_current = true;
out:
    return rc;
}
