/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_index_use.c -- lets a statement use an expression index.
 *
 * SQLite offers a virtual table only conditions on its columns.  So in the WHERE of a statement on
 * one table, an indexed expression that is compared with a constant becomes its hidden column.
 */
#include "sql/sql_internal.h"

/* The WHERE of a statement with one table and no subquery; else the end. */
static struct sql_token
where_find(kiln_sql *sql, const char *text, struct sql_table **table_out)
{
    struct sql_token at = sql_token_at(text), end = sql_token_at(""), where = end;
    const char *before = sql_token_is(at, "UPDATE") ? "UPDATE" : "FROM";
    size_t selects = 0, sources = 0;

    *table_out = NULL;
    for (; at.kind != SQL_END; at = sql_token_after(at)) {
        selects += sql_token_is(at, "SELECT");
        sources +=
            sql_token_is(at, "FROM") || sql_token_is(at, "UPDATE") || sql_token_is(at, "INTO");
        if (sql_token_is(at, before))
            *table_out = sql_table_of_token(sql, sql_token_after(at));
        bool listing = *table_out != NULL && where.kind == SQL_END && before[0] == 'F';
        if (selects > 1 || sources > 1 || sql_token_is(at, "JOIN") || sql_token_is(at, "WITH") ||
            (listing && (at.text[0] == ',' || at.text[0] == '.')))
            return end;
        if (*table_out != NULL && where.kind == SQL_END && sql_token_is(at, "WHERE"))
            where = at;
    }
    return where;
}

static bool
is_constant(struct sql_token at)
{
    return at.kind != SQL_END && strchr("'?:@$-0123456789", at.text[0]) != NULL;
}

/* The comparison with a constant that ends the operand at `at`; else the end. */
static struct sql_token
comparison_find(struct sql_token at)
{
    for (; at.kind != SQL_END && strchr("),!", at.text[0]) == NULL; at = sql_token_skip(at)) {
        if (sql_token_is(at, "IN"))
            return sql_token_after(at).text[0] == '(' ? at : sql_token_at("");
        if (at.kind == SQL_WORD && sqlite3_keyword_check(at.text, (int)at.size) &&
            sql_token_after(at).text[0] != '(')
            break;
        if (at.text[0] == '=' || (at.text[0] == '<' && at.text[1] != '<' && at.text[-1] != '<') ||
            (at.text[0] == '>' && at.text[1] != '>' && at.text[-1] != '>' && at.text[-1] != '-'))
            return is_constant(sql_token_at(at.text + strspn(at.text, "=<>"))) ? at
                                                                               : sql_token_at("");
    }
    return sql_token_at("");
}

/* The column has no affinity or collation, so the expression must not have one either. */
static const struct sql_column *
key_find(const struct sql_table *table, struct sql_span operand)
{
    static const char *const words[] = {"CAST", "COLLATE", "AND", "OR", "NOT", "CASE", "IS"};

    for (uint32_t i = 0; i < table->column_count; i++) {
        const char *key = table->columns[i].hidden ? table->columns[i].expression : NULL;
        bool fits = key != NULL && key[strspn(key, "( ")] != '+' &&
                    sql_spans_equal(operand, (struct sql_span){key, strchr(key, 0)});
        for (size_t w = 0; fits && w < sizeof(words) / sizeof(*words); w++)
            fits = !sql_has_keyword(key, words[w]);
        if (fits)
            return &table->columns[i];
    }
    return NULL;
}

kiln_status
sql_index_keys_substitute(kiln_sql *sql, const char *text, char **text_out)
{
    struct sql_table *table = NULL;
    struct sql_token at = where_find(sql, text, &table);
    const char *rest = text;

    *text_out = NULL;
    if (at.kind == SQL_END || table == NULL || sql_name_is_native(sql, table->name))
        return KILN_OK;
    kiln_status rc = sql_table_load(table);
    bool has_keys = false;
    for (uint32_t i = 0; rc == KILN_OK && i < table->column_count; i++)
        has_keys |= table->columns[i].hidden && table->columns[i].expression != NULL;
    if (!has_keys)
        return rc;
    sqlite3_str *copy = sqlite3_str_new(NULL);
    for (; at.kind != SQL_END && !sql_token_is(at, "RETURNING") && !sql_token_is(at, "GROUP") &&
           !sql_token_is(at, "ORDER");
         at = sql_token_after(at)) {
        if (at.text < rest || (!sql_token_is(at, "WHERE") && !sql_token_is(at, "AND") &&
                               !sql_token_is(at, "OR") && at.text[0] != '('))
            continue;
        struct sql_token first = sql_token_after(at), end = comparison_find(first);
        const struct sql_column *key =
            end.kind != SQL_END ? key_find(table, (struct sql_span){first.text, end.text}) : NULL;
        if (key == NULL)
            continue;
        sqlite3_str_appendf(copy, "%.*s \"%w\" ", (int)(first.text - rest), rest, key->name);
        rest = end.text;
    }
    if (rest != text)
        sqlite3_str_appendall(copy, rest);
    *text_out = sqlite3_str_finish(copy); /* if memory is short, the index is not used */
    return KILN_OK;
}
