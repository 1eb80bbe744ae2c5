/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/syntax/sql_parameters.c -- numbers a text's parameters as SQLite does, without a database.
 *
 * "?" and a new name take the number after the highest so far.  "?NNN" takes that number, and a
 * repeated name takes the number that it has.  A number keeps its first name.
 */
#include "sql/syntax/sql_parameters.h"

#include <stdlib.h>

#include "sql/base/sql_errors.h"
#include "sql/syntax/sql_tree.h"

enum { VARIABLES_MAX = 1 << 18 }; /* builds of SQLite allow up to 250,000 */

/* The end of a name that begins with ':', '@', '$' or '#'.  It may have Tcl's "::" and "(...)". */
static const char *
name_end(const char *start)
{
    const char *at = start + 1;

    for (bool named = false;;) {
        if (sql_is_word_byte(*at)) {
            named = true;
            at++;
        } else if (at[0] == ':' && at[1] == ':') {
            at += 2;
        } else if (*at == '(' && named) {
            at += strcspn(at, ") \t\n\v\f\r");
            return at + (*at == ')');
        } else {
            return at;
        }
    }
}

/* The parameter's number in its statement, from 1; 0 if SQLite will refuse it. */
static size_t
number_of(const struct sql_parameters *list, struct sql_token name)
{
    size_t at = name.text[0] == '?' ? list->count : list->first;

    if (name.text[0] == '?' && name.size > 1)
        return strtoul(name.text + 1, NULL, 10);
    if (name.text[0] != '?' && name.size == 1)
        return 0;
    while (at < list->count && (list->names[at].size != name.size ||
                                memcmp(list->names[at].text, name.text, name.size) != 0))
        at++;
    return at - list->first + 1;
}

bool
sql_parameter_extend(struct sql_token *at)
{
    const char first = at->text[0];

    if (first != '?' && first != ':' && first != '@' && first != '$' && first != '#')
        return false;
    at->size = at->text[0] == '?' ? 1 + strspn(at->text + 1, "0123456789")
                                  : (size_t)(name_end(at->text) - at->text);
    return true;
}

static kiln_status
parameter_add(struct sql_parameters *list, struct sql_token name, size_t count_max,
              size_t *number_out)
{
    const size_t number = number_of(list, name), end = list->first + number;

    *number_out = 0;
    if (number > count_max - list->first)
        return KILN_TOOBIG;
    if (end > list->capacity) {
        struct sql_token *names = sqlite3_realloc64(list->names, 2 * end * sizeof(*names));

        if (names == NULL)
            return KILN_NOMEM;
        list->names = names;
        list->capacity = 2 * end;
    }
    while (list->count < end)
        list->names[list->count++] = (struct sql_token){SQL_OTHER, "", 0};
    if (number > 0 && name.size > 1 && list->names[end - 1].size == 0)
        list->names[end - 1] = name;
    *number_out = number;
    return KILN_OK;
}

kiln_status
sql_parameter_add(struct sql_parameters *list, struct sql_token name, size_t *number_out)
{
    return parameter_add(list, name, SQL_PARAMETERS_MAX, number_out);
}

/* CREATE TABLE AS is the only definition that can have parameters. */
static bool
may_have_parameters(const char *statement)
{
    const struct sql_head head = sql_head_of(statement);

    return !sql_head_defines(&head) ||
           (head.object == SQL_DDL_TABLE && sql_token_is(head.rest, "AS"));
}

/* `visit` may be NULL. */
static kiln_status
parameters_scan(const char *text, size_t count_max, struct sql_parameters *list,
                void (*visit)(void *context, struct sql_token name, size_t number), void *context)
{
    kiln_status rc = KILN_OK;

    if (strpbrk(text, "?:@$#") == NULL) /* most texts of a dump need not be read as tokens */
        return KILN_OK;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        const char *end = sql_statement_end(at.text);
        const bool may_have = at.text < end && may_have_parameters(at.text);

        list->first = list->count;
        for (; at.text < end; at = sql_token_after(at)) {
            size_t number = 0;

            if (may_have && sql_parameter_extend(&at))
                SQL_TRY(parameter_add(list, at, count_max, &number));
            if (number > 0 && visit != NULL)
                visit(context, at, list->first + number);
        }
    }
out:
    return rc;
}

kiln_status
sql_parameters_find(const char *text, struct sql_token **names_out, size_t *count_out)
{
    struct sql_parameters list = {0};
    const kiln_status rc = parameters_scan(text, SQL_PARAMETERS_MAX, &list, NULL, NULL);

    *names_out = list.names;
    *count_out = list.count;
    return rc;
}

kiln_status
sql_parameters_each(const char *text,
                    void (*visit)(void *context, struct sql_token name, size_t number),
                    void *context)
{
    struct sql_parameters list = {0};
    const kiln_status rc = parameters_scan(text, VARIABLES_MAX, &list, visit, context);

    sqlite3_free(list.names);
    return rc == KILN_TOOBIG ? KILN_OK : rc;
}

kiln_status
sql_parameters_number(const char *text, sqlite3_str *copy, uint32_t *count_out)
{
    struct sql_parameters list = {0};
    kiln_status rc = KILN_OK;

    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at)) {
        if (!sql_parameter_extend(&at))
            continue;
        size_t number;
        SQL_TRY(sql_parameter_add(&list, at, &number));
        sqlite3_str_appendf(copy, "%.*s?%d ", (int)(at.text - text), text, (int)number);
        text = at.text + at.size;
    }
    sqlite3_str_appendall(copy, text);
out:
    *count_out = (uint32_t)list.count;
    sqlite3_free(list.names);
    return rc;
}
