/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_statement.c -- prepares and describes a statement. */
#include "sql/api/sql_statement.h"

#include "internal/kiln_sql_frontend.h"
#include "sql/api/sql_state.h"
#include "sql/catalog/sql_named.h"
#include "sql/schema/sql_ddl.h"

enum { WINDOW_BYTES_MIN = 4096 };

/* Copies the first statement.  The text is read in growing windows, so that a long script costs
 * time in proportion to its length. */
static kiln_status
statement_copy(kiln_sql *sql, const char *text, size_t size, size_t *used_out, char **copy_out)
{
    size_t size_max = (sql->options.flags & KILN_SQL_UNTRUSTED) != 0 ? KILN_SQL_UNTRUSTED_TEXT_MAX
                                                                     : KILN_SQL_TEXT_MAX;

    for (size_t window = WINDOW_BYTES_MIN;; window *= 4) {
        window = window < size ? window : size;
        window = window <= size_max ? window : size_max + 1;
        sqlite3_free(*copy_out);
        char *copy = *copy_out = sqlite3_malloc64(window + 1);
        if (copy == NULL)
            return sql_no_memory(sql);
        if (window > 0)
            memcpy(copy, text, window);
        copy[window] = '\0';
        size_t end = (size_t)(sql_statement_end(copy) - copy);
        if (end > size_max)
            return sql_fail(sql, KILN_TOOBIG, "the statement exceeds the limit of %zu bytes",
                            size_max);
        if (copy[end] == '\0' && end < window)
            return sql_fail(sql, KILN_INVALID, "the statement contains a zero byte");
        if (copy[end] == ';' || window == size) {
            *used_out = end + (copy[end] == ';');
            copy[end] = '\0';
            return KILN_OK;
        }
    }
}

/* Skips empty statements.  *copy_out has no tokens if there is no other. */
static kiln_status
statement_find(kiln_sql *sql, const char *text, size_t size, size_t *used_out, char **copy_out)
{
    size_t used = 0;
    kiln_status rc;

    *used_out = 0;
    do {
        rc = statement_copy(sql, text + *used_out, size - *used_out, &used, copy_out);
        *used_out += used;
    } while (rc == KILN_OK && *used_out < size && sql_token_at(*copy_out).kind == SQL_END);
    return rc;
}

static enum kind
kind_of(const struct sql_head *head)
{
    switch (head->verb) {
    case HEAD_CREATE:
    case HEAD_DROP:
    case HEAD_ALTER:
    case HEAD_REINDEX:
    case HEAD_ANALYZE: return DDL;
    case HEAD_BEGIN: return head->takes_lock ? BEGIN_IMMEDIATE : BEGIN;
    case HEAD_COMMIT:
    case HEAD_ROLLBACK: return END;
    default: return PLAIN;
    }
}

/* Only a cluster has concurrent transactions.  Elsewhere, writers that wait have no conflicts. */
static void
mode_translate(const kiln_sql *sql, const struct sql_head *head, char *text)
{
    if (head->verb == HEAD_BEGIN && sql_token_is(head->rest, "CONCURRENT"))
        memcpy(text + (head->rest.text - text),
               (sql->options.flags & KILN_SQL_READONLY) != 0 ? "DEFERRED  " : "IMMEDIATE ",
               head->rest.size);
}

struct sql_direct *
sql_statement_direct_new(const kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;

    if (statement->query.is_flat)
        return sql_direct_new(sql, statement->query.flat, statement->compiled);
    struct sql_tree *tree =
        statement->head.verb == HEAD_QUERY ? sql_tree_try(sql, statement->text) : NULL;
    struct sql_direct *direct = sql_direct_new(sql, tree, statement->compiled);

    sql_tree_release(tree);
    return direct;
}

static kiln_status
text_compile(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    struct sql_write *write = NULL;
    struct sql_tree *tree;
    kiln_status rc;

    SQL_TRY(sql_tree_take(sql, statement->text, &tree));
    if (!sql_node_writes(tree->root->first)) {
        rc = sql_prepare_outermost(sql, tree, &statement->query);
        statement->compiled = statement->query.statement;
        if (rc == KILN_OK)
            statement->parameter_count =
                (uint32_t)sqlite3_bind_parameter_count(statement->compiled);
        goto out;
    }
    SQL_TRY(sql_write_compile(sql, statement->text, &write));
    sql_write_free(statement->write);
    statement->write = write;
    statement->compiled = write->main;
    statement->parameter_count = write->parameter_count;
out:
    sql_tree_release(tree);
    return rc;
}

/* For a statement that SQLite has compiled from another text, or not yet. */
static kiln_status
names_keep(kiln_sql_statement *statement)
{
    struct sql_token *names = NULL;
    size_t count = 0;
    bool has_names = statement->kind == DDL || strpbrk(statement->text, ":@$#") != NULL;

    for (const char *at = statement->text; (at = strchr(at, '?')) != NULL; count++)
        has_names |= sql_is_digit(*++at);
    kiln_status rc = has_names ? sql_parameters_find(statement->text, &names, &count) : KILN_OK;

    if (rc == KILN_OK)
        statement->names = sql_alloc(count * (sizeof(char *) + 1) + strlen(statement->text));
    if (statement->names == NULL)
        SQL_TRY(sql_no_memory(statement->sql));
    if (statement->kind == DDL)
        statement->parameter_count = (uint32_t)count;
    char *at = (char *)(statement->names + count);
    for (size_t i = 0; has_names && i < count; at += names[i++].size + 1)
        statement->names[i] = names[i].size > 0 ? memcpy(at, names[i].text, names[i].size) : NULL;
out:
    sqlite3_free(names);
    return rc;
}

/* The offset of the unknown name in an error; -1 if it is not known. */
static int
blamed(const kiln_sql_statement *statement)
{
    int offset = sqlite3_error_offset(statement->sql->sqlite);

    return offset < (int)strlen(statement->text) ? offset : -1;
}

/* Before the text is compiled again.  A write's parts are replaced by that. */
static void
compiled_drop(kiln_sql_statement *statement)
{
    if (statement->write != NULL)
        return;
    sql_prepared_free(&statement->query);
    statement->compiled = NULL;
}

/* SQLite applies some pragmas while it compiles them. */
static void
effects_note(kiln_sql *sql, const struct sql_head *head)
{
    const bool is_pragma = head->verb == HEAD_PRAGMA;

    /* The rules were compiled without the attached names, or under the previous setting. */
    if (head->verb == HEAD_ATTACH || (is_pragma && sql_token_names(head->name, "trusted_schema")))
        sql->stamp_known = false;
    if (is_pragma && sql_token_names(head->name, "query_only"))
        sql->seen |= SQL_SEEN_QUERY_ONLY;
    if (head->verb == HEAD_ATTACH)
        sql->seen |= SQL_SEEN_ATTACHED;
}

/* The reader is held like a cursor's, so that the whole statement is planned on one snapshot. */
kiln_status
sql_statement_compile(kiln_sql_statement *statement)
{
    kiln_sql *sql = statement->sql;
    const char *outer = sql->naming;
    kiln_status rc = KILN_OK;

    sql->cursor_count++;
    sql->naming = statement->text;
    if (sql->has_partial_tables && statement->kind == PLAIN)
        SQL_TRY(sql_named_expect(sql, statement->text));
    for (bool again = true, is_first = true; again;) {
        if (statement->kind == PLAIN)
            SQL_TRY(sql_refresh(sql));
        if (statement->kind == PLAIN && sql->settings.sqlite_defaults)
            SQL_TRY(sql_paths_expect(sql, statement->text));
        const bool was_known = statement->kind == PLAIN && sql->stamp_known;
        uint64_t unconverted = sql->unconverted_parameters;
        sql->has_plain_parameters = !statement->converts;
        rc = text_compile(statement);
        sql->has_plain_parameters = false;
        statement->may_convert = sql->unconverted_parameters != unconverted;
        if (statement->kind == PLAIN && sql_named_resolve(sql, statement->text, rc)) {
            compiled_drop(statement);
            continue;
        }
        again = is_first && rc == KILN_INVALID &&
                sql_look_harder(sql, statement->text, blamed(statement));
        if (is_first && rc == KILN_OK && statement->write == NULL && was_known &&
            !sql->stamp_known) { /* it has asked for a null test (sql/catalog/sql_null_tests.h) */
            compiled_drop(statement);
            again = true;
        }
        is_first = false;
    }
    if (rc == KILN_INVALID)
        sql_suggest(sql, statement->text);
    SQL_TRY(rc);
    const char *compiled = sqlite3_sql(statement->compiled);

    if (statement->names == NULL && compiled != NULL && strcmp(compiled, statement->text) != 0)
        SQL_TRY(names_keep(statement));
    statement->changes_rows = statement->kind == PLAIN &&
                              !sqlite3_stmt_readonly(statement->compiled) &&
                              !sqlite3_stmt_isexplain(statement->compiled);
    statement->is_query = statement->write == NULL && statement->head.verb != HEAD_PRAGMA &&
                          sqlite3_column_count(statement->compiled) > 0;
    statement->generation = sql->generation;
    statement->outgrowths = sql->outgrowths;
    effects_note(sql, &statement->head);
    statement->direct = sql_statement_direct_new(statement);
out:
    sql->naming = outer;
    sql_tree_forget(sql);
    sql_cursor_end(sql);
    return rc;
}

static kiln_status
only_statement_check(kiln_sql *sql, const char *rest, size_t size)
{
    char *copy = NULL;
    size_t used;
    kiln_status rc = size > 0 ? statement_find(sql, rest, size, &used, &copy) : KILN_OK;

    if (rc == KILN_OK && copy != NULL && sql_token_at(copy).kind != SQL_END)
        rc = sql_fail(sql, KILN_INVALID, "the text has more than one statement");
    sqlite3_free(copy);
    return rc;
}

/* The internal functions would let a query write.  A client sends those of sql_compare.c, and
 * asks for tags. */
static kiln_status
names_check(kiln_sql *sql, const char *text)
{
    if (!sql_contains(text, "kiln$"))
        return KILN_OK;
    for (struct sql_token at = sql_token_at(text); at.kind != SQL_END; at = sql_token_after(at))
        if (at.text[0] != '\'' && !sql_token_is(at, SQL_STORED_FUNCTION) &&
            !sql_token_is(at, "kiln$in") && !sql_token_is(at, SQL_TAG_FUNCTION) &&
            sqlite3_strnicmp(at.text + (at.kind == SQL_QUOTED), "kiln$", 5) == 0 &&
            sql_table_of_token(sql, at) == NULL && sql_token_after(at).text[0] == '(')
            return sql_fail(sql, KILN_INVALID, "names that begin with kiln$ are reserved");
    return KILN_OK;
}

kiln_status
kiln_sql_prepare(kiln_sql *sql, const char *text, size_t text_size, size_t *used_out,
                 kiln_sql_statement **statement_out)
{
    kiln_sql_statement *statement = sql_alloc(sizeof(*statement));
    size_t used = 0;
    kiln_status rc;

    *statement_out = NULL;
    sql->status = KILN_OK;
    if (statement == NULL)
        return sql_no_memory(sql);
    statement->sql = sql;
    statement->link = &sql->statements;
    statement->next = sql->statements;
    if (statement->next != NULL)
        statement->next->link = &statement->next;
    sql->statements = statement;
    if (sql->state != NULL)
        SQL_TRY(sql_state_apply(sql));
    SQL_TRY(statement_find(sql, text, text_size, &used, &statement->text));
    if (used_out == NULL)
        SQL_TRY(only_statement_check(sql, text + used, text_size - used));
    struct sql_head *head = &statement->head;

    *head = sql_head_of(statement->text);
    if (head->verb == HEAD_NONE)
        goto out;
    bool sets;
    SQL_TRY(names_check(sql, statement->text));
    SQL_TRY(sql_queries_check(sql, statement->text, false));
    mode_translate(sql, head, statement->text);
    SQL_TRY(sql_pragma_route(sql, head, &statement->text, &sets));
    if (head->verb == HEAD_BEGIN || head->verb == HEAD_PRAGMA || head->verb == HEAD_ANALYZE)
        *head = sql_head_of(statement->text); /* which may have changed */
    statement->kind = sets ? SETTING : kind_of(head);
    statement->names_savepoint = head->verb >= HEAD_ROLLBACK_TO && head->verb <= HEAD_RELEASE;
    if (statement->kind != DDL && !sets)
        SQL_TRY(sql_statement_compile(statement));
    if (statement->kind == DDL)
        SQL_TRY(names_keep(statement));
    statement->bound = statement->parameter_count == 0;
    statement->changes_state = sql->state != NULL && sql_state_concerns(head);
    *statement_out = statement;
    statement = NULL;
out:
    if (used_out != NULL)
        *used_out = used;
    kiln_sql_finalize(statement);
    return rc == KILN_OK ? rc : sql_confirm(sql, rc);
}

void
kiln_sql_finalize(kiln_sql_statement *statement)
{
    if (statement == NULL)
        return;
    *statement->link = statement->next;
    if (statement->next != NULL)
        statement->next->link = statement->link;
    if (statement->state == RUNNING_DIRECT)
        sql_direct_end(statement->direct);
    sql_direct_free(statement->direct);
    sql_prepared_free(&statement->query);
    sql_write_free(statement->write);
    sqlite3_free((void *)statement->names);
    sql_arena_free(&statement->parameters);
    sql_arena_free(&statement->batch);
    sqlite3_free(statement->values);
    sqlite3_free(statement->text);
    sqlite3_free(statement);
}

bool
kiln_sql_writes(const kiln_sql_statement *statement)
{
    return statement->changes_rows || statement->kind == DDL ||
           statement->kind == BEGIN_IMMEDIATE ||
           (statement->kind == SETTING && sql_pragma_writes(&statement->head));
}

uint32_t
kiln_sql_parameter_count(const kiln_sql_statement *statement)
{
    return statement->parameter_count;
}

const char *
kiln_sql_parameter_name(const kiln_sql_statement *statement, uint32_t index)
{
    if (index >= statement->parameter_count)
        return NULL;
    if (statement->names != NULL)
        return statement->names[index];
    return sqlite3_bind_parameter_name(statement->compiled, (int)index + 1);
}

static sqlite3_stmt *
result_of(const kiln_sql_statement *statement)
{
    const struct sql_write *write = statement->write;

    return write != NULL && write->returning != NULL ? write->returning : statement->compiled;
}

/* After a change of a temporary or attached table, SQLite compiles only the running text again.
 * A flat query reads neither. */
static sqlite3_stmt *
names_of(const kiln_sql_statement *statement)
{
    const struct sql_prepared *query = &statement->query;

    if (query->original == NULL)
        return result_of(statement);
    const int renewals = sqlite3_stmt_status(query->statement, SQLITE_STMTSTATUS_REPREPARE, 0);

    return renewals == 0 || query->is_flat ? query->original : query->statement;
}

uint32_t
kiln_sql_column_count(const kiln_sql_statement *statement)
{
    return (uint32_t)sqlite3_column_count(result_of(statement));
}

const char *
kiln_sql_column_name(const kiln_sql_statement *statement, uint32_t index)
{
    if (index >= kiln_sql_column_count(statement))
        return NULL;
    return sqlite3_column_name(names_of(statement), (int)index);
}

const char *
kiln_sql_column_type(const kiln_sql_statement *statement, uint32_t index)
{
    if (index >= kiln_sql_column_count(statement))
        return NULL;
    return sqlite3_column_decltype(result_of(statement), (int)index);
}

uint64_t
kiln_sql_changes(const kiln_sql_statement *statement)
{
    return statement->changes;
}

void
kiln_sql_keep_instants(kiln_sql_statement *statement, bool keeps)
{
    statement->keeps_instants = keeps;
}

kiln_shapes
kiln_sql_shapes(const kiln_sql_statement *statement)
{
    return statement->shapes;
}
