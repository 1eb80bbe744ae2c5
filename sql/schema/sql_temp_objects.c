/* SPDX-License-Identifier: Apache-2.0 */
/* sql/schema/sql_temp_objects.c -- see sql/schema/sql_temp_objects.h. */
#include "sql/schema/sql_temp_objects.h"

#include <stdlib.h>

#include "sql/rewrite/sql_rewrite.h"
#include "sql/sql_schema_internal.h"

#define NOTE_START " /*kiln$written "

struct object {
    const char *type, *name;
    const char *stored; /* what follows the name in SQLite's text */
    char *head, *rest;  /* the statement as it was written, up to the name and after it */
    uint64_t hash;      /* of the corrections; 0: it has none */
};

/* ---- notes ----------------------------------------------------------------------------------- */

/* Returns the head with a note, or NULL if memory is short. */
static char *
note_write(const char *head, const char *rest, uint64_t hash)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    sqlite3_str_appendall(text, head);
    if (hash == 0)
        return sqlite3_str_finish(text);
    sqlite3_str_appendf(text, NOTE_START "%llu ", (unsigned long long)hash);
    for (const char *at = rest; *at != '\0'; at++)
        sqlite3_str_appendf(text, "%02x", (unsigned char)*at);
    sqlite3_str_appendall(text, "*/");
    return sqlite3_str_finish(text);
}

/* Sets the members head, rest and hash. */
static kiln_status
note_read(kiln_sql *sql, struct object *object)
{
    char *at;

    object->head = sqlite3_mprintf("CREATE TEMP %s \"%w\"", object->type, object->name);
    object->rest = sqlite3_mprintf("%s", object->stored);
    if (object->head == NULL || object->rest == NULL)
        return sql_no_memory(sql);
    if (strncmp(object->stored, NOTE_START, strlen(NOTE_START)) != 0)
        return KILN_OK;
    object->hash = strtoull(object->stored + strlen(NOTE_START), &at, 10);
    at += *at == ' ';
    const size_t size = strspn(at, "0123456789abcdef") / 2;

    for (size_t i = 0; i < size; i++)
        object->rest[i] = (char)strtoul((char[]){at[2 * i], at[2 * i + 1], '\0'}, NULL, 16);
    object->rest[size] = '\0';
    return KILN_OK;
}

/* If the statement is refused, *hash_out is that of the reason. */
static kiln_status
corrections_hash(kiln_sql *sql, const char *head, const char *rest, uint64_t *hash_out)
{
    char *text = sqlite3_mprintf("%s%s", head, rest), *corrected = NULL;
    const kiln_status rc = text != NULL ? sql_comparisons_correct_text(sql, text, false, &corrected)
                                        : sql_no_memory(sql);

    *hash_out = 0;
    if (rc != KILN_OK)
        *hash_out = sql_hash_add(1, sql->message) | 1;
    else if (corrected != NULL)
        *hash_out = sql_hash_add(1, corrected + strnlen(corrected, strlen(head))) | 1;
    sqlite3_free(corrected);
    sqlite3_free(text);
    return rc;
}

/* ---- creating -------------------------------------------------------------------------------- */

static kiln_status
corrected_create(kiln_sql *sql, const char *head, const char *rest, uint64_t hash)
{
    char *noted = note_write(head, rest, hash);
    sqlite3_stmt *statement = NULL;
    kiln_status rc;

    if (noted == NULL)
        return sql_no_memory(sql);
    SQL_TRY(sql_prepare_owned(sql, sqlite3_mprintf("%z%s", noted, rest), &statement));
    rc = sql_sqlite(sql, sql->sqlite, sqlite3_step(statement));
out:
    sqlite3_finalize(statement);
    return rc;
}

kiln_status
sql_temp_object_create(kiln_sql *sql, const char *text, const char *rest)
{
    char *head = sqlite3_mprintf("%.*s", (int)(rest - text), text);
    uint64_t hash;
    kiln_status rc = head != NULL ? corrections_hash(sql, head, rest, &hash) : sql_no_memory(sql);

    if (head != NULL && (rc == KILN_OK || sql_view_is_left_out(rc))) { /* SQLite's errors first */
        sql->status = KILN_OK;
        rc = corrected_create(sql, head, rest, hash);
    }
    sqlite3_free(head);
    return rc;
}

/* Creates an object whose use fails with the session's current error. */
static kiln_status
refusal_create(kiln_sql *sql, const struct object *object, uint64_t hash)
{
    static const char *const starts[] = {"AS", "WHEN", "BEGIN", NULL};
    const bool is_view = strcmp(object->type, "view") == 0;
    char *noted = note_write(object->head, object->rest, hash);
    struct sql_token body = sql_token_at(object->rest);

    if (noted == NULL)
        return sql_no_memory(sql);
    while (body.kind != SQL_END && !sql_token_among(body, starts))
        body = sql_token_skip(body);
    char *text = sqlite3_mprintf(
        is_view ? "%z%.*s AS SELECT * FROM \"%w\"" : "%z%.*s BEGIN SELECT RAISE(ABORT, '%q'); END",
        noted, (int)(body.text - object->rest), object->rest, sql->message);

    sql->status = KILN_OK;
    return sql_run_owned(sql, sql->sqlite, text);
}

/* ---- renewing -------------------------------------------------------------------------------- */

/* *drops_inout: a view has been dropped, and SQLite has dropped its triggers with it. */
static kiln_status
object_renew(kiln_sql *sql, struct object *object, bool corrects, bool *drops_inout)
{
    const bool is_view = strcmp(object->type, "view") == 0;
    uint64_t hash = 0;
    kiln_status rc;

    SQL_TRY(note_read(sql, object));
    if (corrects)
        rc = corrections_hash(sql, object->head, object->rest, &hash);
    if (sql_view_is_left_out(rc))
        rc = sql->status = KILN_OK;
    SQL_TRY(rc);
    if (hash == object->hash) {
        if (*drops_inout && !is_view)
            rc = sql_run_owned(sql, sql->sqlite,
                               sqlite3_mprintf("CREATE TEMP TRIGGER IF NOT EXISTS \"%w\"%s",
                                               object->name, object->stored));
        goto out;
    }
    sql->views_state = SQL_VIEWS_UNCOMMITTED;
    *drops_inout |= is_view;
    SQL_TRY(sql_run_owned(
        sql, sql->sqlite,
        sqlite3_mprintf("DROP %s IF EXISTS temp.\"%w\"", object->type, object->name)));
    if (!corrects)
        return sql_run_owned(sql, sql->sqlite, sqlite3_mprintf("%s%s", object->head, object->rest));
    rc = corrected_create(sql, object->head, object->rest, hash);
    if (sql_view_is_left_out(rc))
        rc = refusal_create(sql, object, hash);
out:
    return rc;
}

/* The views come first. */
static kiln_status
objects_renew(kiln_sql *sql, bool corrects)
{
    static const char query[] = "SELECT type, name, sql FROM sqlite_temp_master WHERE type IN "
                                "('view', 'trigger') ORDER BY type DESC, rowid";
    enum { TYPE, NAME, TEXT, WIDTH };
    struct sql_rows rows = {0};
    sqlite3_stmt *list = NULL;
    bool drops = false;
    kiln_status rc;

    SQL_TRY(sql_sqlite(sql, sql->sqlite, sqlite3_prepare_v2(sql->sqlite, query, -1, &list, NULL)));
    rc = sql_rows_collect(sql, &rows, list);
    for (size_t i = 0; i < rows.count && rc == KILN_OK; i += WIDTH) {
        const kiln_datum *row = rows.values + i;
        const struct sql_token name = sql_head_of(row[TEXT].data).name;
        struct object object = {
            .type = row[TYPE].data, .name = row[NAME].data, .stored = name.text + name.size};

        rc = object_renew(sql, &object, corrects, &drops);
        sqlite3_free(object.head);
        sqlite3_free(object.rest);
    }
out:
    sqlite3_finalize(list);
    sql_rows_free(&rows);
    return rc;
}

kiln_status
sql_temp_objects_renew(kiln_sql *sql)
{
    return objects_renew(sql, true);
}

kiln_status
sql_temp_objects_restore(kiln_sql *sql)
{
    sql_temp_objects_doubt(sql);
    return objects_renew(sql, false);
}

void
sql_temp_objects_doubt(kiln_sql *sql)
{
    sql->seen |= SQL_SEEN_VIEW;
    sql->views_state = SQL_VIEWS_UNCOMMITTED;
}
