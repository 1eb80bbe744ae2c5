/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/schema/sql_compression.c -- CONSTRAINT compressed, the SQL form of kiln_container_compress.
 *
 * The *clause* is the table constraint `CONSTRAINT compressed`, with or without `CHECK (1)`.
 * SQLite accepts it, and tools that rebuild a table from its text keep it.  The container's setting
 * is the only stored state: CREATE TABLE removes the clause from the text, and listings add it.
 */
#include "sql/sql_internal.h"

#define NAME "compressed"

static bool
names_it(struct sql_token at)
{
    return sql_token_is(at, "CONSTRAINT") && sql_token_names(sql_token_after(at), NAME);
}

/* The end of the clause that begins at `at`; NULL if none does. */
static const char *
clause_end(struct sql_token at)
{
    static const char *const check[] = {"CHECK", "(", "1", ")"};

    if (!names_it(at))
        return NULL;
    at = sql_token_after(at);
    bool has_check = sql_token_is(sql_token_after(at), check[0]);
    for (size_t i = 0; has_check && i < sizeof(check) / sizeof(*check); i++) {
        at = sql_token_after(at);
        if (!sql_token_is(at, check[i]))
            return NULL;
    }
    struct sql_token next = sql_token_after(at);
    return next.kind == SQL_END || next.text[0] == ',' || next.text[0] == ')' ? at.text + at.size
                                                                              : NULL;
}

static kiln_status
misplaced(kiln_sql *sql)
{
    return sql_fail(sql, KILN_INVALID,
                    "CONSTRAINT " NAME " applies to a whole table: write it after the columns and "
                    "a comma, or use ALTER TABLE ADD CONSTRAINT " NAME);
}

kiln_status
sql_compression_take(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_token at = sql_token_at(text), previous = at;
    sqlite3_str *copy = sqlite3_str_new(NULL);
    const char *rest = text;

    *text_out = NULL;
    for (; at.kind != SQL_END; previous = at, at = sql_token_after(at)) {
        const char *end = clause_end(at);
        if (end != NULL && !sql_token_is(previous, ",")) {
            sqlite3_free(sqlite3_str_finish(copy));
            return misplaced(sql);
        }
        if (end != NULL) {
            sqlite3_str_append(copy, rest, (int)(previous.text - rest));
            rest = end;
        }
    }
    if (rest != text)
        sqlite3_str_appendall(copy, rest);
    *text_out = sqlite3_str_finish(copy);
    return rest == text || *text_out != NULL ? KILN_OK : sql_no_memory(sql);
}

kiln_status
sql_compression_set(const struct sql_table *table, bool compresses)
{
    kiln_sql *sql = table->sql;

    return sql_kiln(sql,
                    kiln_container_compress(sql->txn, table->container,
                                            compresses ? KILN_COMPRESS_ON : KILN_COMPRESS_OFF));
}

/* A table may have an ordinary constraint of this name, which is left to SQLite. */
static bool
has_namesake(const char *declaration)
{
    struct sql_token at = sql_token_at(declaration != NULL ? declaration : "");

    while (at.kind != SQL_END && !names_it(at))
        at = sql_token_after(at);
    return at.kind != SQL_END;
}

kiln_status
sql_compression_alter(struct sql_table *table, struct sql_token action, bool *done_out)
{
    struct sql_token at = sql_token_after(action);
    bool adds = sql_token_is(action, "ADD");
    const char *end = clause_end(at);
    kiln_status rc = end != NULL ? sql_table_load(table) : KILN_OK;

    *done_out = rc == KILN_OK && end != NULL && sql_token_at(end).kind == SQL_END &&
                (adds || (sql_token_is(action, "DROP") && !has_namesake(table->declaration)));
    if (*done_out)
        return sql_compression_set(table, adds);
    for (at = sql_token_after(at); adds && at.kind != SQL_END; at = sql_token_after(at))
        if (clause_end(at) != NULL)
            return misplaced(table->sql);
    return rc;
}

/* The clause gets a line of its own, because SQLAlchemy finds CHECK constraints by line. */
kiln_status
sql_compression_show(const struct sql_table *table, char **text_inout)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_sql *sql = table->sql;
    struct sql_token at = sql_token_at(*text_inout);
    struct sql_span item;
    kiln_status rc;

    SQL_KILN(sql, kiln_container_compression(sql->txn, table->container, KILN_MEASURE_NONE, &info));
    if (!info.enabled)
        goto out;
    while (at.kind != SQL_END && !sql_token_is(at, "("))
        at = sql_token_after(at);
    while (sql_list_next(&at, &item))
        continue;
    char *text = *text_inout;
    const char *rest = text;
    for (struct sql_token last = sql_token_at(text); last.text < at.text;
         last = sql_token_after(last))
        rest = last.text + last.size;
    *text_inout = sqlite3_mprintf("%.*s, \n\tCONSTRAINT " NAME " CHECK (1)%s%s", (int)(rest - text),
                                  text, *rest == '\n' ? "" : "\n", rest);
    sqlite3_free(text);
    rc = *text_inout != NULL ? KILN_OK : sql_no_memory(sql);
out:
    return rc;
}
