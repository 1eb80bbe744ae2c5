/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_classify.c -- which transaction a statement needs, from its head. */
#include "sql/sql_classify.h"

#include "sql/schema/sql_ddl.h"

static kiln_sql_kind
kind_of(const struct sql_head *head)
{
    switch (head->verb) {
    case HEAD_NONE: return KILN_SQL_EMPTY;
    case HEAD_BEGIN: return KILN_SQL_BEGIN;
    case HEAD_COMMIT: return KILN_SQL_COMMIT;
    case HEAD_ROLLBACK: return KILN_SQL_ROLLBACK;
    case HEAD_REINDEX: return KILN_SQL_WRITES;
    case HEAD_PRAGMA: return sql_pragma_writes(head) ? KILN_SQL_WRITES : KILN_SQL_READS;
    case HEAD_CREATE: return head->is_temporary ? KILN_SQL_READS : KILN_SQL_WRITES;
    default:
        return sql_head_writes(head) || sql_head_defines(head) ? KILN_SQL_WRITES : KILN_SQL_READS;
    }
}

kiln_sql_kind
kiln_sql_classify(const char *text, size_t *used_out)
{
    const struct sql_head head = sql_head_of(text);
    const char *end = sql_statement_end(head.first.text);

    *used_out = (size_t)(end - text) + (*end == ';');
    return kind_of(&head);
}

bool
kiln_sql_text_writes(const char *text)
{
    for (size_t used; *text != '\0'; text += used)
        if (kiln_sql_classify(text, &used) == KILN_SQL_WRITES)
            return true;
    return false;
}

bool
sql_statement_adds(const char *text)
{
    const struct sql_head head = sql_head_of(text);

    if (head.verb == HEAD_ALTER)
        return !sql_token_is(head.rest, "DROP");
    return kind_of(&head) == KILN_SQL_WRITES && head.verb != HEAD_DELETE && head.verb != HEAD_DROP;
}

bool
sql_statement_indexes(const char *text)
{
    const struct sql_head head = sql_head_of(text);

    return head.verb == HEAD_CREATE && head.object == SQL_DDL_INDEX;
}

bool
sql_text_is_conditional(const char *text)
{
    for (size_t used; kiln_sql_classify(text, &used) != KILN_SQL_EMPTY; text += used) {
        const struct sql_head head = sql_head_of(text);

        if (!head.is_conditional || head.is_temporary)
            return false;
    }
    return true;
}
