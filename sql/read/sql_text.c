/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/read/sql_text.c -- kiln's text transforms in SQL: MATCH, LIKE and GLOB.
 */
#include "sql/sql_read_internal.h"

enum { LITERAL_BYTES_MIN = 3 };

/* ---- MATCH ----------------------------------------------------------------------------------- */

/* False if memory is short. */
static bool
text_of_value(sqlite3_value *value, kiln_slice *text_out)
{
    text_out->data = sqlite3_value_text(value);
    text_out->size = (size_t)sqlite3_value_bytes(value);
    return text_out->data != NULL || text_out->size == 0;
}

/* `text MATCH pattern`, where it is not pushed down. */
static void
match_function(sqlite3_context *context, int argc, sqlite3_value **argv)
{
    kiln_slice pattern, text;
    bool matches;

    (void)argc;
    if (sqlite3_value_type(argv[0]) == SQLITE_NULL || sqlite3_value_type(argv[1]) == SQLITE_NULL)
        return;
    if (!text_of_value(argv[0], &pattern) || !text_of_value(argv[1], &text))
        sqlite3_result_error_nomem(context);
    else if (kiln_text_match(pattern, text, &matches) != KILN_OK)
        sqlite3_result_error(context, kiln_error_last()->text, -1);
    else
        sqlite3_result_int(context, matches);
}

int
sql_vtab_find_function(sqlite3_vtab *vtab, int argc, const char *name,
                       void (**function_out)(sqlite3_context *, int, sqlite3_value **),
                       void **context_out)
{
    (void)vtab;
    if (argc != 2)
        return 0;
    *context_out = NULL;
    if (sqlite3_stricmp(name, "match") != 0)
        return sql_forms_find(name, function_out);
    *function_out = match_function;
    return 1;
}

/* ---- conditions ------------------------------------------------------------------------------ */

static bool
column_is_indexed(const struct sql_column *column, uint32_t transform)
{
    for (size_t i = 0; i < SQL_TRANSFORMS_MAX && transform != 0; i++)
        if (column->indexed[i] == transform)
            return true;
    return false;
}

bool
sql_text_constraint(const struct sql_table *table, sqlite3_index_info *info, int number,
                    uint32_t *collation_out)
{
    const struct sqlite3_index_constraint *constraint = &info->aConstraint[number];
    const struct sql_column *column =
        constraint->iColumn >= 0 ? &table->columns[constraint->iColumn] : NULL;
    uint32_t found = 0;

    *collation_out = 0;
    if (!constraint->usable || column == NULL || column->type != KILN_TEXT || column->repeated)
        return false;
    switch (constraint->op) {
    case SQLITE_INDEX_CONSTRAINT_MATCH: found = KILN_FOLD; break;
    case SQLITE_INDEX_CONSTRAINT_LIKE:
    case SQLITE_INDEX_CONSTRAINT_GLOB: /* partitions then send fewer rows, so fewer can conflict */
        if (table->sql->remote != NULL || column_is_indexed(column, KILN_TRIGRAMS))
            found = KILN_FOLD;
        break;
    case SQLITE_INDEX_CONSTRAINT_EQ:
    case SQLITE_INDEX_CONSTRAINT_IS:
    case SQLITE_INDEX_CONSTRAINT_LT:
    case SQLITE_INDEX_CONSTRAINT_LE:
    case SQLITE_INDEX_CONSTRAINT_GT:
    case SQLITE_INDEX_CONSTRAINT_GE:
        if (column->indexed[0] == 0 ||
            kiln_transform_find(sqlite3_vtab_collation(info, number), &found) != KILN_OK ||
            !column_is_indexed(column, found))
            found = 0;
        break;
    default: break;
    }
    *collation_out = found;
    return found != 0;
}

/* The longest run without wildcards.  A character class of GLOB ends the search. */
static kiln_slice
longest_literal(const char *pattern, bool globs)
{
    kiln_slice best = {pattern, 0};

    for (const char *at = pattern;; at++) {
        size_t size = strcspn(at, globs ? "*?[" : "%_");

        if (size > best.size)
            best = (kiln_slice){at, size};
        at += size;
        if (*at == '\0' || *at == '[')
            return best;
    }
}

/* SQLite reads invalid UTF-8, U+FFFE and U+FFFF as U+FFFD, so that they match other bytes too. */
static bool
matches_only_itself(kiln_slice text)
{
    kiln_key key; /* takes only valid UTF-8 */

    kiln_key_clear(&key);
    return kiln_key_text(&key, text.data, text.size, 0) == KILN_OK &&
           memmem(text.data, text.size, "\xef\xbf", 2) == NULL;
}

kiln_status
sql_search_bind(kiln_sql *sql, int relation, sqlite3_value *value, uint8_t *op_out,
                kiln_datum *datum_out)
{
    kiln_slice text;

    *op_out = SQL_NEVER;
    if (sqlite3_value_type(value) == SQLITE_NULL)
        return KILN_OK;
    if (!text_of_value(value, &text))
        return sql_no_memory(sql);
    text.data = text.data != NULL ? text.data : "";
    *op_out = sql_op_of(relation);
    if (relation != SQLITE_INDEX_CONSTRAINT_MATCH) {
        text = longest_literal(text.data, relation == SQLITE_INDEX_CONSTRAINT_GLOB);
        if (text.size < LITERAL_BYTES_MIN || !matches_only_itself(text))
            *op_out = SQL_ALWAYS;
    }
    *datum_out = (kiln_datum){.type = KILN_TEXT, .size = (uint32_t)text.size, .data = text.data};
    return KILN_OK;
}
