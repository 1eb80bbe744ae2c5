/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_traits.c -- what a binding must know of a text (kiln_sql_frontend.h). */
#include "internal/kiln_sql_frontend.h"
#include "sql/resolve/sql_allowed.h"
#include "sql/schema/sql_ddl.h"
#include "sql/schema/sql_vacuum.h"
#include "sql/sql_pooled.h"
#include "sql/sql_switches.h"

const char *const sql_counters[] = {"changes", "total_changes", "last_insert_rowid", NULL};
static const char *const inserts[] = {"INSERT", "REPLACE", NULL};
static const char *const temporary[] = {"TEMP", "TEMPORARY", NULL};

static struct sql_token
first_token(const char *text)
{
    struct sql_token first = sql_token_at(text);

    while (sql_token_is(first, ";"))
        first = sql_token_after(first);
    return first;
}

/* ---- the verb of a statement ----------------------------------------------------------------- */

/* CREATE TEMP, or CREATE [UNIQUE | VIRTUAL] kind [IF NOT EXISTS] temp.name. */
static bool
creates_temporary(struct sql_token create)
{
    enum { WORDS_MAX = 6 }; /* after CREATE, up to the schema */
    struct sql_token at = sql_token_after(create);

    if (sql_token_among(at, temporary))
        return true;
    for (int i = 0; i < WORDS_MAX && (at.kind == SQL_WORD || at.kind == SQL_QUOTED); i++) {
        const struct sql_token next = sql_token_after(at);

        if (sql_token_is(next, "."))
            return sql_token_names(at, "temp");
        at = next;
    }
    return false;
}

static kiln_sql_verb
verb_of_word(struct sql_token word)
{
    static const struct {
        const char *word;
        kiln_sql_verb verb;
    } verbs[] = {{"SELECT", KILN_VERB_QUERY},    {"INSERT", KILN_VERB_CHANGE},
                 {"UPDATE", KILN_VERB_CHANGE},   {"DELETE", KILN_VERB_CHANGE},
                 {"REPLACE", KILN_VERB_CHANGE},  {"VALUES", KILN_VERB_QUERY},
                 {"BEGIN", KILN_VERB_CONTROL},   {"COMMIT", KILN_VERB_CONTROL},
                 {"END", KILN_VERB_CONTROL},     {"ROLLBACK", KILN_VERB_CONTROL},
                 {"RELEASE", KILN_VERB_CONTROL}, {"SAVEPOINT", KILN_VERB_SAVEPOINT},
                 {"CREATE", KILN_VERB_DEFINE},   {"DROP", KILN_VERB_DEFINE},
                 {"ALTER", KILN_VERB_DEFINE},    {"PRAGMA", KILN_VERB_PRAGMA},
                 {"ATTACH", KILN_VERB_ATTACH},   {"DETACH", KILN_VERB_DETACH},
                 {"VACUUM", KILN_VERB_VACUUM}};

    for (size_t i = 0; i < sizeof(verbs) / sizeof(*verbs); i++)
        if (sql_token_is(word, verbs[i].word))
            return verbs[i].verb;
    return KILN_VERB_OTHER;
}

kiln_sql_verb
kiln_sql_verb_of(const char *text)
{
    static const char *const locks[] = {"IMMEDIATE", "EXCLUSIVE", NULL};
    const struct sql_token first = first_token(text);

    if (sql_token_is(first, "WITH")) {
        switch (verb_of_word(sql_token_verb(first.text))) {
        case KILN_VERB_QUERY: return KILN_VERB_QUERY;
        case KILN_VERB_CHANGE: return KILN_VERB_WITH_CHANGE;
        default: return KILN_VERB_OTHER;
        }
    }
    if (sql_token_is(first, "BEGIN") && sql_token_among(sql_token_after(first), locks))
        return KILN_VERB_LOCK;
    if (sql_token_is(first, "CREATE") && creates_temporary(first))
        return KILN_VERB_CREATE_TEMP;
    return verb_of_word(first);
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

/* CREATE [UNIQUE] kind IF, or DROP kind IF. */
static bool
is_conditional(struct sql_token verb)
{
    struct sql_token kind = sql_token_after(verb);

    if (sql_token_is(kind, "UNIQUE"))
        kind = sql_token_after(kind);
    return sql_token_defines(verb) && sql_token_is(sql_token_after(kind), "IF");
}

static bool
pragma_returns_rows(const char *text)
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

    if (sql_setting_read(text, &setting))
        return sql_is_among(setting.name, reporting);
    return !sql_pragma_writes(text);
}

/* The traits that only a text of one statement has. */
static uint32_t
single_traits(struct sql_token first)
{
    bool returns_rows = sql_token_is(first, "EXPLAIN");
    uint32_t traits = KILN_SQL_IS_SINGLE;

    switch (kiln_sql_verb_of(first.text)) {
    case KILN_VERB_QUERY:
        traits |= KILN_SQL_IS_SIMPLE;
        returns_rows = true;
        break;
    case KILN_VERB_CHANGE:
    case KILN_VERB_WITH_CHANGE:
        traits |= KILN_SQL_IS_SIMPLE;
        returns_rows =
            sql_contains(first.text, "RETURNING") && sql_has_keyword(first.text, "RETURNING");
        break;
    case KILN_VERB_PRAGMA: returns_rows = pragma_returns_rows(first.text); break;
    case KILN_VERB_VACUUM: return sql_vacuum_is(first.text) ? traits | KILN_SQL_IS_VACUUM : traits;
    default: break;
    }
    return returns_rows ? traits | KILN_SQL_RETURNS_ROWS : traits;
}

uint32_t
kiln_sql_traits(const char *text)
{
    const struct sql_token first = first_token(text);
    uint32_t traits = has_private(text) ? KILN_SQL_IS_PRIVATE : 0;
    size_t count = 0, pragma_count = 0, query_count = 0, used;

    for (kiln_sql_kind kind; (kind = kiln_sql_classify(text, &used)) != KILN_SQL_EMPTY;
         text += used, count++) {
        const struct sql_token verb = sql_token_verb(first_token(text).text);
        struct sql_setting setting;

        traits &= ~(uint32_t)KILN_SQL_ENDS_DEFERRING;
        if (kind == KILN_SQL_WRITES)
            traits |= KILN_SQL_MAY_WRITE;
        if (sql_token_among(verb, inserts))
            traits |= KILN_SQL_MAY_INSERT;
        if (count == pragma_count && is_conditional(verb) && (traits & KILN_SQL_IS_PRIVATE) == 0)
            traits |= KILN_SQL_IS_CONDITIONAL;
        if (sql_setting_read(text, &setting)) {
            traits |= KILN_SQL_HAS_SETTING;
            if (setting.is_on && sqlite3_stricmp(setting.name, "defer_foreign_keys") == 0)
                traits |= KILN_SQL_ENDS_DEFERRING;
        }
        pragma_count += sql_token_is(verb, "PRAGMA");
        query_count += verb_of_word(verb) == KILN_VERB_QUERY;
    }
    if (query_count == count)
        traits |= KILN_SQL_ONLY_QUERIES;
    return count == 1 ? traits | single_traits(first) : traits;
}
