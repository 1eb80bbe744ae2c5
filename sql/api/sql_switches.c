/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_switches.c -- see sql/sql_switches.h.  It also has kiln_sql_traits. */
#include "sql/sql_switches.h"

#include <stdlib.h>

#include "internal/kiln_sql_frontend.h"
#include "sql/api/sql_allowed.h"

/* Bit n is switch n.  Nodes send the bits to clients, so only append to this list.  flexible_types
 * is the name of sqlite_defaults that every node accepts. */
static const char *const switches[] = {"foreign_keys",   "recursive_triggers", "legacy_alter_table",
                                       "flexible_types", "read_uncommitted",   "writable_schema"};
enum { SWITCH_COUNT = sizeof(switches) / sizeof(*switches) };

static struct sql_token
first_token(const char *text)
{
    struct sql_token first = sql_token_at(text);

    while (sql_token_is(first, ";"))
        first = sql_token_after(first);
    return first;
}

/* ---- settings -------------------------------------------------------------------------------- */

/* These pragmas take an argument, but describe or change a database. */
static bool
is_about_database(const char *name)
{
    static const char *const names[] = {"application_id", "optimize", "wal_checkpoint",
                                        "incremental_vacuum", NULL};
    static const char *const endings[] = {"_info", "_xinfo", "_list", "_check", "_version", NULL};
    const char *ending = strrchr(name, '_');

    return sql_is_among(name, names) || (ending != NULL && sql_is_among(ending, endings));
}

bool
sql_setting_read(const char *text, struct sql_setting *setting_out)
{
    static const char *const truths[] = {"on", "yes", "true", NULL};
    static const char *const plain[] = {"0", "1", "off", "on", "no", "yes", "false", "true", NULL};
    struct sql_token at = first_token(text);
    char word[SQL_NAME_BYTES];

    if (!sql_token_is(at, "PRAGMA"))
        return false;
    at = sql_token_after(at);
    if (sql_token_is(sql_token_after(at), "."))
        at = sql_token_after(sql_token_after(at));
    if (!sql_token_name(at, setting_out->name) || is_about_database(setting_out->name))
        return false;
    at = sql_token_after(at);
    if (!sql_token_is(at, "=") && !sql_token_is(at, "("))
        return false;
    const struct sql_token sign = sql_token_after(at);
    const bool is_negative = sql_token_is(sign, "-");
    const struct sql_token value =
        is_negative || sql_token_is(sign, "+") ? sql_token_after(sign) : sign;

    setting_out->value = sign.text;
    setting_out->value_size = (size_t)(value.text + value.size - sign.text);
    (void)sql_token_name(value, word);
    setting_out->is_on = !is_negative && (strtol(word, NULL, 10) > 0 || sql_is_among(word, truths));
    setting_out->is_plain = !is_negative && sql_is_among(word, plain);
    return true;
}

/* ---- switches -------------------------------------------------------------------------------- */

uint32_t
sql_switch_of(const char *text)
{
    struct sql_setting setting;

    if (!sql_setting_read(text, &setting))
        return 0;
    if (sqlite3_stricmp(setting.name, "sqlite_defaults") == 0)
        return SQL_SWITCH_DIALECT;
    for (uint32_t i = 0; i < SWITCH_COUNT; i++)
        if (sqlite3_stricmp(setting.name, switches[i]) == 0)
            return UINT32_C(1) << i;
    return 0;
}

void
sql_switches_write(uint32_t present, uint32_t wanted, char text_out[SQL_SWITCHES_BYTES])
{
    int size = 0;

    text_out[0] = '\0';
    if ((wanted & ~present & SQL_SWITCH_KEYS_OFF) != 0)
        present |= SQL_SWITCH_KEYS_ON;
    for (uint32_t i = 0; i < SWITCH_COUNT; i++) {
        if (((present ^ wanted) >> i & 1) == 0)
            continue;
        sqlite3_snprintf(SQL_SWITCHES_BYTES - size, text_out + size, "PRAGMA %s=%u;", switches[i],
                         wanted >> i & 1);
        size = (int)strlen(text_out);
    }
    SQL_ASSERT(size < SQL_SWITCHES_BYTES - 1);
}

kiln_status
sql_switches_apply(kiln_sql *sql, uint32_t present, uint32_t wanted)
{
    char text[SQL_SWITCHES_BYTES];

    if ((wanted & SQL_SWITCH_KEYS_ON) != 0)
        sql_references_choose(sql, SQL_REFERENCES_ON);
    else if ((wanted & SQL_SWITCH_KEYS_OFF) != 0)
        sql_references_choose(sql, SQL_REFERENCES_OFF);
    else
        sql_references_choose(sql, SQL_REFERENCES_DEFAULT);
    sql_switches_write(present & ~SQL_SWITCH_KEYS, wanted & ~SQL_SWITCH_KEYS, text);
    return kiln_sql_exec(sql, text);
}

/* The statement alone does not say it: SQLite ignores foreign_keys inside a transaction. */
kiln_status
sql_switches_update(kiln_sql *sql, const char *statement, uint32_t *switches_inout)
{
    const uint32_t bit = sql_switch_of(statement);
    kiln_sql_statement *query = NULL;
    char text[SQL_SWITCHES_BYTES];
    const kiln_datum *row;
    kiln_status rc;

    if (bit == SQL_SWITCH_KEYS_ON && sql->foreign_keys != SQL_REFERENCES_DEFAULT) {
        *switches_inout &= ~(uint32_t)SQL_SWITCH_KEYS;
        *switches_inout |= sql_enforces_references(sql) ? SQL_SWITCH_KEYS_ON : SQL_SWITCH_KEYS_OFF;
    }
    if (bit == 0 || bit == SQL_SWITCH_KEYS_ON)
        return KILN_OK;
    sqlite3_snprintf(sizeof(text), text, "PRAGMA %s", switches[__builtin_ctz(bit)]);
    SQL_TRY(kiln_sql_prepare(sql, text, strlen(text), NULL, &query));
    SQL_TRY(kiln_sql_step(query, &row));
    *switches_inout = row->integer != 0 ? *switches_inout | bit : *switches_inout & ~bit;
out:
    kiln_sql_finalize(query);
    return rc;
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
    static const char *const counters[] = {"changes", "total_changes", "last_insert_rowid"};

    if (!sql_contains(text, "changes") && !sql_contains(text, "last_insert_rowid"))
        return NULL;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END && at.text < end;
         at = sql_token_after(at))
        for (size_t i = 0; i < sizeof(counters) / sizeof(*counters); i++)
            if (is_call_of(at, counters[i]))
                return counters[i];
    return NULL;
}

/* Does the token attach, create or list something that only its session has? */
static bool
is_private(struct sql_token previous, struct sql_token token)
{
    static const char *const verbs[] = {"ATTACH", "DETACH", NULL};
    static const char *const temporary[] = {"TEMP", "TEMPORARY", NULL};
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

uint32_t
kiln_sql_traits(const char *text)
{
    static const char *const queries[] = {"SELECT", "VALUES", NULL};
    static const char *const inserts[] = {"INSERT", "REPLACE", NULL};
    static const char *const changes[] = {"UPDATE", "DELETE", NULL};
    uint32_t traits = has_private(text) ? KILN_SQL_IS_PRIVATE : 0;
    size_t count = 0, pragma_count = 0, query_count = 0, change_count = 0, used;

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
        query_count += sql_token_among(verb, queries);
        change_count += sql_token_among(verb, inserts) || sql_token_among(verb, changes);
    }
    if (query_count == count)
        traits |= KILN_SQL_ONLY_QUERIES;
    if (count == 1 && query_count + change_count == 1)
        traits |= KILN_SQL_IS_SIMPLE;
    return traits;
}
