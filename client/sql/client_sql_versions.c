/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_versions.c -- keeps one statement on one version of SQLite.
 *
 * Versions differ in their functions, and in the digits that a double has as a text.  If the
 * partitions' statement may depend on either, it checks the version first.  After a failed check
 * the client evaluates the statement itself, and sends only comparisons.
 */
#include "client/sql/client_sql_internal.h"

enum { TEXT = 1, DOUBLE = 2, BOTH = TEXT | DOUBLE };

static bool
is_among(struct sql_token token, const char *const *words)
{
    while (*words != NULL && !sql_token_is(token, *words))
        words++;
    return *words != NULL;
}

static bool
binds_double(const struct client_sql *sql)
{
    struct ftk_reader values = {.left = ftk_buffer_span(&sql->values)};

    while (values.left.size > 0 && !values.failed)
        if (partition_datum_get(&values).type == KILN_DOUBLE)
            return true;
    return false;
}

/* Can the token supply a double, or convert one to a text?  A call or a cast may do both. */
static unsigned
token_classify(const struct client_sql *sql, struct sql_token token)
{
    static const char *const stable[] = {"count",  "sum",      "total",   "avg",  "min",  "max",
                                         "FILTER", "WHERE",    "BY",      "AND",  "OR",   "NOT",
                                         "IN",     "IS",       "BETWEEN", "CASE", "WHEN", "THEN",
                                         "ELSE",   "DISTINCT", NULL};
    static const char *const converting[] = {"LIKE", "GLOB", "MATCH", "|", NULL};
    struct sql_token next = sql_token_after(token);
    size_t digits = strspn(token.text, "0123456789");
    const char *after = token.text + digits;
    char name[SQL_NAME_BYTES];

    if (is_among(token, converting))
        return TEXT;
    if (strncmp(token.text, "->", 2) == 0 ||
        (token.kind != SQL_OTHER && sql_token_is(next, "(") && !is_among(token, stable)))
        return BOTH;
    if ((digits > 0 && *after != '\0' && strchr(".eE", *after) != NULL) ||
        (token.text[0] == '.' && token.text[1] >= '0' && token.text[1] <= '9'))
        return DOUBLE;
    if (token.text[0] == '\'' || !sql_token_name(token, name))
        return 0;
    for (uint32_t i = 0; i < sql->tables->column_count; i++) {
        uint32_t type = sql->tables->columns[i].type;

        if (sqlite3_stricmp(name, sql->tables->columns[i].name) != 0)
            continue;
        if (type == KILN_INT || type == KILN_BOOL || type == KILN_BYTES)
            return 0;
        return type == KILN_TEXT || type == KILN_DATETIME || type == KILN_GROUP ? TEXT : DOUBLE;
    }
    return 0;
}

/* Has any term both classes?  At the depth `top`, a comma, AND or OR ends a term. */
static bool
terms_depend(const struct client_sql *sql, const struct ftk_buffer *part, int top)
{
    struct ftk_buffer text = {0};
    unsigned classes = 0, parameter = binds_double(sql) ? DOUBLE : 0;
    bool between = false;
    int depth = 0;

    client_sql_append(&text, part);
    ftk_buffer_u8(&text, 0);
    for (struct sql_token at = sql_token_at(text.failed ? "" : (const char *)text.bytes);
         at.kind != SQL_END && classes != BOTH; at = sql_token_after(at)) {
        depth += sql_token_is(at, "(") + sql_token_is(at, "CASE");
        depth -= sql_token_is(at, ")") + sql_token_is(at, "END");
        classes |= sql_token_is(at, "?") ? parameter : token_classify(sql, at);
        if (depth != top)
            continue;
        if (sql_token_is(at, ",") || sql_token_is(at, "OR") ||
            (sql_token_is(at, "AND") && !between))
            classes = 0;
        between = sql_token_is(at, "BETWEEN") || (between && !sql_token_is(at, "AND"));
    }
    classes = text.failed ? BOTH : classes;
    ftk_buffer_release(&text);
    return classes == BOTH;
}

bool
client_sql_depends_on_version(const struct client_sql *sql)
{
    const struct split *split = &sql->split;

    return terms_depend(sql, &split->source, 1) || terms_depend(sql, &split->partials, 0) ||
           terms_depend(sql, &split->tail, 0);
}

/* SQL has no function that raises an error, but the error of a malformed path repeats the path. */
void
client_sql_version_check_write(struct ftk_buffer *text)
{
    ftk_buffer_printf(text, "CASE WHEN sqlite_version() = '%s'", sqlite3_libversion());
    ftk_buffer_printf(text, " THEN 1 ELSE json_extract('{}', 'a partition has moved to a node with "
                            "another version of SQLite; repeat the statement') END");
}
