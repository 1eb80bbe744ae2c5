/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_classify.c -- which transaction a statement needs, from its keywords. */
#include "sql/sql_classify.h"

#include "sql/schema/sql_ddl.h"

static bool
changes_rows(struct sql_token token)
{
    return sql_token_is(token, "INSERT") || sql_token_is(token, "REPLACE") ||
           sql_token_is(token, "UPDATE") || sql_token_is(token, "DELETE");
}

kiln_sql_kind
kiln_sql_classify(const char *text, size_t *used_out)
{
    struct sql_token first = sql_token_at(text);

    while (sql_token_is(first, ";"))
        first = sql_token_after(first);
    const char *end = sql_statement_end(first.text);
    *used_out = (size_t)(end - text) + (*end == ';');
    if (first.kind == SQL_END)
        return KILN_SQL_EMPTY;
    if (sql_token_is(first, "BEGIN"))
        return KILN_SQL_BEGIN;
    if (sql_token_is(first, "COMMIT") || sql_token_is(first, "END"))
        return KILN_SQL_COMMIT;
    if (sql_token_is(first, "ROLLBACK")) {
        while (first.text < end && !sql_token_is(first, "TO"))
            first = sql_token_after(first);
        return first.text < end ? KILN_SQL_READS : KILN_SQL_ROLLBACK;
    }
    if (sql_pragma_writes(first.text) || sql_token_is(first, "REINDEX"))
        return KILN_SQL_WRITES;
    first = sql_token_verb(first.text);
    struct sql_token second = sql_token_after(first);
    bool temporary = sql_token_is(first, "CREATE") &&
                     (sql_token_is(second, "TEMP") || sql_token_is(second, "TEMPORARY"));
    return changes_rows(first) || (sql_token_defines(first) && !temporary) ? KILN_SQL_WRITES
                                                                           : KILN_SQL_READS;
}

bool
kiln_sql_text_writes(const char *text)
{
    for (size_t used; *text != '\0'; text += used)
        if (kiln_sql_classify(text, &used) == KILN_SQL_WRITES)
            return true;
    return false;
}

/* The keyword that follows ALTER TABLE [schema.]table. */
static struct sql_token
verb_after_alter(struct sql_token alter)
{
    struct sql_token at = sql_token_after(sql_token_after(sql_token_after(alter)));

    return sql_token_is(at, ".") ? sql_token_after(sql_token_after(at)) : at;
}

bool
sql_statement_adds(const char *text)
{
    struct sql_token verb = sql_token_at(text);
    size_t used;

    if (kiln_sql_classify(text, &used) != KILN_SQL_WRITES)
        return false;
    while (sql_token_is(verb, ";"))
        verb = sql_token_after(verb);
    verb = sql_token_verb(verb.text);
    if (sql_token_is(verb, "ALTER"))
        verb = verb_after_alter(verb);
    return !sql_token_is(verb, "DELETE") && !sql_token_is(verb, "DROP");
}

bool
sql_statement_indexes(const char *text)
{
    const struct sql_token verb = sql_token_at(text);
    struct sql_token kind = sql_token_after(verb);

    if (sql_token_is(kind, "UNIQUE"))
        kind = sql_token_after(kind);
    return sql_token_is(verb, "CREATE") && sql_token_is(kind, "INDEX");
}

bool
sql_text_is_conditional(const char *text)
{
    for (size_t used; kiln_sql_classify(text, &used) != KILN_SQL_EMPTY; text += used) {
        struct sql_token verb = sql_token_at(text), kind = sql_token_after(verb);
        if (sql_token_is(kind, "UNIQUE"))
            kind = sql_token_after(kind);
        if (!sql_token_defines(verb) || !sql_token_is(sql_token_after(kind), "IF"))
            return false;
    }
    return true;
}
