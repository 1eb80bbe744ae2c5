/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_traits.c -- what a binding must know of a text (kiln_sql_frontend.h). */
#include "internal/kiln_sql_frontend.h"
#include "sql/resolve/sql_allowed.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_vacuum.h"
#include "sql/sql_pooled.h"
#include "sql/sql_switches.h"

const char *const sql_counters[] = {"changes", "total_changes", "last_insert_rowid", NULL};
static const char *const temporary[] = {"TEMP", "TEMPORARY", NULL};

/* ---- the verb of a statement ----------------------------------------------------------------- */

/* A trigger on a temporary table is temporary too. */
static bool
creates_temporary(const struct sql_head *head)
{
    const struct sql_token schema = head->schema.size > 0 ? head->schema : head->table_schema;

    return head->is_temporary || sql_token_names(schema, "temp");
}

kiln_sql_verb
kiln_sql_verb_of(const char *text)
{
    const struct sql_head head = sql_head_of(text);

    if (sql_head_writes(&head))
        return sql_token_is(head.first, "WITH") ? KILN_VERB_WITH_CHANGE : KILN_VERB_CHANGE;
    switch (head.verb) {
    case HEAD_QUERY: return KILN_VERB_QUERY;
    case HEAD_CREATE: return creates_temporary(&head) ? KILN_VERB_CREATE_TEMP : KILN_VERB_DEFINE;
    case HEAD_DROP:
    case HEAD_ALTER: return KILN_VERB_DEFINE;
    case HEAD_BEGIN: return head.takes_lock ? KILN_VERB_LOCK : KILN_VERB_CONTROL;
    case HEAD_COMMIT:
    case HEAD_ROLLBACK:
    case HEAD_ROLLBACK_TO:
    case HEAD_RELEASE: return KILN_VERB_CONTROL;
    case HEAD_SAVEPOINT: return KILN_VERB_SAVEPOINT;
    case HEAD_PRAGMA: return KILN_VERB_PRAGMA;
    case HEAD_ATTACH: return KILN_VERB_ATTACH;
    case HEAD_DETACH: return KILN_VERB_DETACH;
    case HEAD_VACUUM: return KILN_VERB_VACUUM;
    default: return KILN_VERB_OTHER;
    }
}

/* ---- the traits of a text -------------------------------------------------------------------- */

static bool
is_call_of(struct sql_token name, const char *function)
{
    const struct sql_token opening = sql_token_after(name);

    return sql_token_is(opening, "(") && sql_token_is(sql_token_after(opening), ")") &&
           sql_token_names(name, function);
}

const char *
sql_counter_find(const char *text, const char *end)
{
    if (!sql_contains(text, "changes") && !sql_contains(text, "last_insert_rowid"))
        return NULL;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && at.text < end;
         at = sql_token_after(at))
        for (const char *const *counter = sql_counters; *counter != NULL; counter++)
            if (is_call_of(at, *counter))
                return *counter;
    return NULL;
}

/* Does the token attach, create or list something that only its session has? */
static bool
is_private(struct sql_token previous, struct sql_token token)
{
    static const char *const verbs[] = {"ATTACH", "DETACH", NULL};
    const char *name = token.text + (token.kind == SQL_QUOTED);

    if (sql_token_is(previous, ";") && sql_token_among(token, verbs))
        return true;
    if (sql_token_is(previous, "CREATE") && sql_token_among(token, temporary))
        return true;
    if (sql_token_is(token, ".") && sql_token_names(previous, "temp"))
        return true;
    if (token.text[0] == '\'')
        return false;
    return sqlite3_strnicmp(name, "pragma_", 7) == 0 ||
           sqlite3_strnicmp(name, "sqlite_temp_", 12) == 0 || is_call_of(token, "kiln_refresh");
}

static bool
has_private(const char *text)
{
    struct sql_token previous = sql_token_at(";");

    if (sql_counter_find(text, text + strlen(text)) != NULL)
        return true;
    if (!sql_contains(text, "temp") && !sql_contains(text, "tach") &&
        !sql_contains(text, "pragma_") && !sql_contains(text, "kiln_refresh"))
        return false;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (is_private(previous, at))
            return true;
        previous = at;
    }
    return false;
}

static bool
pragma_returns_rows(const struct sql_head *head)
{
    /* These return their value also when they set it. */
    static const char *const reporting[] = {"analysis_limit",
                                            "busy_timeout",
                                            "hard_heap_limit",
                                            "journal_mode",
                                            "journal_size_limit",
                                            "locking_mode",
                                            "max_page_count",
                                            "mmap_size",
                                            "secure_delete",
                                            "threads",
                                            "wal_autocheckpoint",
                                            "soft_heap_limit",
                                            NULL};
    struct sql_setting setting;

    if (sql_setting_read(head->first.text, &setting))
        return sql_is_among(setting.name, reporting);
    return !sql_pragma_writes(head);
}

/* The traits that only a text of one statement has. */
static uint32_t
single_traits(const struct sql_head *head)
{
    const char *text = head->first.text;
    bool returns_rows = head->verb == HEAD_QUERY || head->verb == HEAD_EXPLAIN;
    uint32_t traits = KILN_SQL_IS_SINGLE;

    if (head->verb == HEAD_QUERY || sql_head_writes(head))
        traits |= KILN_SQL_IS_SIMPLE;
    if (sql_vacuum_is(head))
        traits |= KILN_SQL_IS_VACUUM;
    if (sql_head_writes(head))
        returns_rows = sql_contains(text, "RETURNING") && sql_has_keyword(text, "RETURNING");
    if (head->verb == HEAD_PRAGMA)
        returns_rows = pragma_returns_rows(head);
    return returns_rows ? traits | KILN_SQL_RETURNS_ROWS : traits;
}

uint32_t
kiln_sql_traits(const char *text)
{
    struct sql_head head = {0};
    uint32_t traits = has_private(text) ? KILN_SQL_IS_PRIVATE : 0;
    size_t count = 0, pragma_count = 0, query_count = 0, used;

    for (kiln_sql_kind kind; (kind = kiln_sql_classify(text, &used)) != KILN_SQL_EMPTY;
         text += used, count++) {
        struct sql_setting setting;

        head = sql_head_of(text);
        traits &= ~(uint32_t)KILN_SQL_ENDS_DEFERRING;
        if (kind == KILN_SQL_WRITES)
            traits |= KILN_SQL_MAY_WRITE;
        if (head.verb == HEAD_INSERT)
            traits |= KILN_SQL_MAY_INSERT;
        if (count == pragma_count && head.is_conditional && (traits & KILN_SQL_IS_PRIVATE) == 0)
            traits |= KILN_SQL_IS_CONDITIONAL;
        if (head.has_value && sql_setting_read(text, &setting)) {
            traits |= KILN_SQL_HAS_SETTING;
            if (setting.is_on && sqlite3_stricmp(setting.name, "defer_foreign_keys") == 0)
                traits |= KILN_SQL_ENDS_DEFERRING;
        }
        pragma_count += head.verb == HEAD_PRAGMA;
        query_count += head.verb == HEAD_QUERY;
    }
    if (query_count == count)
        traits |= KILN_SQL_ONLY_QUERIES;
    return count == 1 ? traits | single_traits(&head) : traits;
}
