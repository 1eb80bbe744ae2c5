/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_sqlite_schema.c -- see kiln_sqlite_schema.h.
 *
 * SQLite reads "x" as a name if it can, and otherwise as a text.  It reads `x` only as a name.  So
 * a double-quoted token is a text exactly if the definition stops compiling when that token gets
 * backquotes.  Most definitions compile with backquotes everywhere, and need no further trial.
 *
 * The model holds no trigger of the file between trials, so one that is broken affects no other.
 * Its statements are compiled, and only definitions are run.
 */
#include "utils/commands/kiln_sqlite_schema.h"

#include <string.h>

#include "ftk/mem.h"
#include "sql/sql_common.h"

enum { SHOWN_BYTES_MAX = 40, MESSAGE_BYTES = 200 };

/* How a token is written. */
enum form {
    GIVEN,
    NAME,    /* `x` */
    TEXT,    /* 'x' */
    ALIASED, /* 'x' AS "x": a result column of a subquery is named after its token */
    JOINED   /* '' || 'x': a key of an index that is 'x' alone names a column */
};

struct quoted {
    struct sql_token token;
    bool is_text;
    bool starts_item; /* it may be a whole result column, or a whole key */
    enum form form;
};

struct trial {
    sqlite3 *model;
    const struct utils_sqlite_object *object;
    struct quoted *tokens;
    size_t count;
    struct ftk_buffer text;    /* of the last trial */
    struct ftk_buffer columns; /* of a view in the last trial: ("a", "b") */
    char message[MESSAGE_BYTES];
    bool lacks_memory;
};

static bool
is_a(const struct utils_sqlite_object *object, const char *type)
{
    return strcmp(object->type, type) == 0;
}

/* ---- the model ------------------------------------------------------------------------------- */

static int
collation_compare(void *unused, int a_size, const void *a, int b_size, const void *b)
{
    (void)unused, (void)a, (void)b;
    return a_size - b_size; /* the model has no rows */
}

/* kiln decides later whether it has the collation. */
static void
collation_add(void *unused, sqlite3 *model, int encoding, const char *name)
{
    (void)unused, (void)encoding;
    sqlite3_create_collation(model, name, SQLITE_UTF8, NULL, collation_compare);
}

ftk_status
utils_sqlite_model_open(sqlite3 **model_out)
{
    if (sqlite3_open_v2(":memory:", model_out, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL) !=
        SQLITE_OK)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a copy of the schema");
    sqlite3_db_config(*model_out, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    sqlite3_db_config(*model_out, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL);
    sqlite3_db_config(*model_out, SQLITE_DBCONFIG_DQS_DDL, 1, NULL);
    sqlite3_db_config(*model_out, SQLITE_DBCONFIG_DQS_DML, 1, NULL);
    sqlite3_limit(*model_out, SQLITE_LIMIT_ATTACHED, 0);
    sqlite3_collation_needed(*model_out, NULL, collation_add);
    return FTK_OK;
}

/* Compile the first statement of a text from sqlite3_mprintf, which is freed.  NULL: it failed. */
static sqlite3_stmt *
model_prepare(struct trial *trial, char *text)
{
    sqlite3_stmt *statement = NULL;
    int code =
        text != NULL ? sqlite3_prepare_v2(trial->model, text, -1, &statement, NULL) : SQLITE_NOMEM;

    trial->lacks_memory |= code == SQLITE_NOMEM;
    if (code != SQLITE_OK)
        sqlite3_snprintf(MESSAGE_BYTES, trial->message, "%s", sqlite3_errmsg(trial->model));
    sqlite3_free(text);
    return statement;
}

static bool
model_run(struct trial *trial, char *text)
{
    sqlite3_stmt *statement = model_prepare(trial, text);
    int code = statement != NULL ? sqlite3_step(statement) : SQLITE_ERROR;

    trial->lacks_memory |= code == SQLITE_NOMEM;
    sqlite3_finalize(statement);
    return code == SQLITE_DONE;
}

static ftk_status
memory_status(const struct trial *trial)
{
    return trial->lacks_memory || trial->text.failed || trial->columns.failed
               ? FTK_FAIL(FTK_NOMEM, "out of memory for a copy of the schema")
               : FTK_OK;
}

/* The first of these keywords in a trigger is its event, because a name cannot be one. */
static struct sql_token
event_of(const char *trigger)
{
    static const char *const events[] = {"INSERT", "UPDATE", "DELETE", NULL};
    struct sql_token at = sql_token_at(trigger);

    while (at.kind != SQL_END && !sql_token_among(at, events))
        at = sql_token_after(at);
    return at;
}

/* Other triggers may write to a view, so its trigger leaves an empty one.  A table gets none. */
static void
stub_add(struct trial *trial, const struct utils_sqlite_object *trigger)
{
    struct sql_token event = event_of(trigger->text);

    (void)model_run(trial,
                    sqlite3_mprintf("CREATE TRIGGER \"kiln stub %w\" INSTEAD OF %.*s ON "
                                    "\"%w\" BEGIN SELECT 1; END",
                                    trigger->name, (int)event.size, event.text, trigger->table));
}

ftk_status
utils_sqlite_model_add(sqlite3 *model, const struct utils_sqlite_object *object)
{
    struct trial trial = {.model = model, .object = object};

    if (is_a(object, "trigger"))
        stub_add(&trial, object);
    else
        (void)model_run(&trial, sqlite3_mprintf("%s", object->text));
    return memory_status(&trial);
}

/* ---- trials ---------------------------------------------------------------------------------- */

static void
token_requote(struct ftk_buffer *text, struct sql_token token, char quote)
{
    size_t edge = token.kind == SQL_QUOTED;

    ftk_buffer_add(text, &quote, 1);
    for (size_t i = edge; i < token.size - edge; i++) {
        ftk_buffer_add(text, &token.text[i], 1);
        if (token.text[i] == quote)
            ftk_buffer_add(text, &quote, 1);
        i += edge != 0 && token.text[0] != '[' && token.text[i] == token.text[0];
    }
    ftk_buffer_add(text, &quote, 1);
}

/* Blanks keep a token from merging with its neighbours, as in x"ab". */
static void
token_write(struct ftk_buffer *text, const struct quoted *quoted)
{
    struct sql_token token = quoted->token;

    if (quoted->form == GIVEN) {
        ftk_buffer_add(text, token.text, token.size);
        return;
    }
    if (sql_is_word_byte(token.text[-1]) || strchr("'`\"", token.text[-1]) != NULL)
        ftk_buffer_add(text, " ", 1);
    if (quoted->form == JOINED)
        ftk_buffer_printf(text, "'' || ");
    token_requote(text, token, quoted->form == NAME ? '`' : '\'');
    if (quoted->form == ALIASED)
        ftk_buffer_printf(text, " AS %.*s", (int)token.size, token.text);
    if (token.text[token.size] == '\'' || token.text[token.size] == '`')
        ftk_buffer_add(text, " ", 1);
}

static void
text_write(const struct trial *trial, struct ftk_buffer *text)
{
    const char *rest = trial->object->text;

    ftk_buffer_clear(text);
    for (const struct quoted *at = trial->tokens; at < trial->tokens + trial->count; at++) {
        ftk_buffer_add(text, rest, (size_t)(at->token.text - rest));
        token_write(text, at);
        rest = at->token.text + at->token.size;
    }
    ftk_buffer_add(text, rest, strlen(rest) + 1);
}

/* A statement that fires the trigger.  NULL if memory is short, or its view has no columns. */
static char *
firing_text(struct trial *trial)
{
    struct sql_token event = event_of(trial->object->text);
    const char *table = trial->object->table;
    sqlite3_stmt *list;
    char *text;

    if (sql_token_is(event, "INSERT"))
        return sqlite3_mprintf("INSERT INTO \"%w\" DEFAULT VALUES", table);
    if (sql_token_is(event, "DELETE"))
        return sqlite3_mprintf("DELETE FROM \"%w\"", table);
    list =
        model_prepare(trial, sqlite3_mprintf("SELECT group_concat(printf('\"%%w\" = NULL', name)) "
                                             "FROM pragma_table_xinfo(%Q) WHERE NOT hidden",
                                             table));
    /* Without columns the view is broken, and a query says why. */
    text = list != NULL && sqlite3_step(list) == SQLITE_ROW
               ? sqlite3_mprintf("UPDATE \"%w\" SET %s", table, sqlite3_column_text(list, 0))
               : sqlite3_mprintf("SELECT * FROM \"%w\"", table);
    sqlite3_finalize(list);
    return text;
}

/* SQLite resolves the names in a view or trigger only when a statement uses it. */
static bool
use_compiles(struct trial *trial)
{
    bool is_view = is_a(trial->object, "view");
    sqlite3_stmt *use =
        model_prepare(trial, is_view ? sqlite3_mprintf("SELECT * FROM \"%w\"", trial->object->name)
                                     : firing_text(trial));

    ftk_buffer_clear(&trial->columns);
    for (int i = 0; i < sqlite3_column_count(use); i++) {
        char *name = sqlite3_mprintf("\"%w\"", sqlite3_column_name(use, i));

        trial->lacks_memory |= name == NULL;
        ftk_buffer_printf(&trial->columns, "%s%s", i == 0 ? "(" : ", ", name != NULL ? name : "");
        sqlite3_free(name);
    }
    ftk_buffer_add(&trial->columns, ")", 2);
    sqlite3_finalize(use);
    return use != NULL;
}

/* A rollback would be simpler, but makes SQLite parse the whole schema again. */
static void
object_drop(struct trial *trial)
{
    (void)model_run(trial, sqlite3_mprintf("DROP %s IF EXISTS \"%w\"", trial->object->type,
                                           trial->object->name));
}

/* Does the object compile with the tokens' present forms?  That version stays in the model. */
static bool
compiles(struct trial *trial)
{
    text_write(trial, &trial->text);
    object_drop(trial);
    return !trial->text.failed &&
           model_run(trial, sqlite3_mprintf("%s", (const char *)trial->text.bytes)) &&
           (is_a(trial->object, "table") || is_a(trial->object, "index") || use_compiles(trial));
}

/* ---- converting ------------------------------------------------------------------------------ */

/* SQLite takes any name as a text after DEFAULT, and as the message of RAISE(ABORT, x). */
static bool
is_always_text(struct sql_token at, const struct sql_token before[4])
{
    if (sql_token_is(before[3], "RAISE") && sql_token_is(before[2], "(") &&
        sql_token_is(before[0], ",") && sql_token_is(sql_token_after(at), ")"))
        return at.text[0] != '\'';
    return at.text[0] == '"' && sql_token_is(before[0], "DEFAULT");
}

static ftk_status
tokens_find(struct trial *trial)
{
    static const char *const starts[] = {"SELECT", "DISTINCT", "ALL", NULL};
    struct sql_token first = sql_token_at(trial->object->text), before[4] = {first};
    size_t capacity = 1;
    ftk_status rc;

    for (struct sql_token at = first; at.kind != SQL_END; at = sql_token_after(at))
        capacity++;
    FTK_TRY(FTK_NEW_ARRAY(&trial->tokens, capacity));
    for (struct sql_token at = sql_token_after(first); at.kind != SQL_END;
         at = sql_token_after(at)) {
        bool is_text = at.kind != SQL_OTHER && is_always_text(at, before);

        if (is_text || (at.kind == SQL_QUOTED && at.text[0] == '"'))
            trial->tokens[trial->count++] = (struct quoted){
                at, is_text,
                sql_token_among(before[0], starts) || sql_token_is(before[0], ",") ||
                    (is_a(trial->object, "index") && sql_token_is(before[0], "(")),
                GIVEN};
        memmove(before + 1, before, 3 * sizeof(*before));
        before[0] = at;
    }
    FTK_ASSERT(trial->count < capacity);
out:
    return rc;
}

static void
forms_set(struct trial *trial, size_t first, size_t end, enum form of_names, enum form of_texts)
{
    for (size_t i = first; i < end; i++)
        trial->tokens[i].form = trial->tokens[i].is_text ? of_texts : of_names;
}

/* Find the texts among these tokens by bisection.  All forms are GIVEN before and after. */
static void
texts_find(struct trial *trial, size_t first, size_t end) /* NOLINT(misc-no-recursion): it halves */
{
    bool are_names;

    forms_set(trial, first, end, NAME, GIVEN);
    are_names = first == end || compiles(trial);
    forms_set(trial, first, end, GIVEN, GIVEN);
    if (!are_names && end - first == 1) {
        trial->tokens[first].is_text = true;
    } else if (!are_names) {
        texts_find(trial, first, first + (end - first) / 2);
        texts_find(trial, first + (end - first) / 2, end);
    }
}

/* Leave each text in a form with which the definition compiles while every name must resolve. */
static bool
forms_choose(struct trial *trial)
{
    forms_set(trial, 0, trial->count, NAME, TEXT);
    if (compiles(trial))
        return true;
    forms_set(trial, 0, trial->count, NAME, GIVEN);
    for (struct quoted *at = trial->tokens; at < trial->tokens + trial->count; at++) {
        if (!at->is_text)
            continue;
        at->form = is_a(trial->object, "index") ? JOINED : ALIASED;
        if (!at->starts_item || !compiles(trial))
            at->form = TEXT;
    }
    return compiles(trial);
}

/* A column of a view is named after its text, so the definition must now list the names. */
static void
columns_insert(const struct trial *trial, const struct ftk_buffer *columns, struct ftk_buffer *text)
{
    const char *plain = (const char *)trial->text.bytes;
    struct sql_token as = sql_token_at(plain);

    while (as.kind != SQL_END && !sql_token_is(as, "AS"))
        as = sql_token_after(as);
    ftk_buffer_printf(text, "%.*s%s %s", (int)(as.text - plain), plain,
                      (const char *)columns->bytes, as.text);
    ftk_buffer_u8(text, 0);
}

static void
conversion_note(const struct trial *trial, struct ftk_buffer *notes)
{
    const char *separator = "";

    ftk_buffer_printf(notes, "%s %s: single quotes now enclose ", trial->object->type,
                      trial->object->name);
    for (const struct quoted *at = trial->tokens; at < trial->tokens + trial->count; at++) {
        size_t size = 0;

        if (!at->is_text)
            continue;
        while (size < at->token.size && (uint8_t)at->token.text[size] >= ' ' &&
               (size < SHOWN_BYTES_MAX || (at->token.text[size] & 0xc0) == 0x80))
            size++;
        ftk_buffer_printf(notes, "%s%.*s%s", separator, (int)size, at->token.text,
                          size < at->token.size ? "..." : "");
        separator = ", ";
    }
    ftk_buffer_u8(notes, '\n');
}

static ftk_status
texts_convert(struct trial *trial, const struct ftk_buffer *columns, struct ftk_buffer *text,
              struct ftk_buffer *notes)
{
    if (!forms_choose(trial))
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "cannot convert its texts in double quotes (%s); give them single quotes "
                        "in a copy of the file",
                        trial->message);
    for (struct quoted *at = trial->tokens; at < trial->tokens + trial->count; at++)
        at->form = at->is_text ? at->form : GIVEN;
    text_write(trial, &trial->text);
    ftk_buffer_clear(text);
    if (memory_status(trial) != FTK_OK || columns->failed)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a definition");
    if (is_a(trial->object, "view") &&
        strcmp((const char *)columns->bytes, (const char *)trial->columns.bytes) != 0)
        columns_insert(trial, columns, text);
    else
        ftk_buffer_add(text, trial->text.bytes, trial->text.size);
    conversion_note(trial, notes);
    return FTK_OK;
}

/* Returns whether the definition compiles as it is given. */
static bool
tokens_classify(struct trial *trial, struct ftk_buffer *columns)
{
    bool are_names;

    forms_set(trial, 0, trial->count, NAME, GIVEN);
    are_names = compiles(trial);
    forms_set(trial, 0, trial->count, GIVEN, GIVEN);
    if (!are_names && !compiles(trial))
        return false;
    ftk_buffer_add(columns, trial->columns.bytes, trial->columns.size);
    if (!are_names)
        texts_find(trial, 0, trial->count);
    return true;
}

ftk_status
utils_sqlite_model_convert(sqlite3 *model, const struct utils_sqlite_object *object,
                           struct ftk_buffer *text, struct ftk_buffer *notes, bool *works_out)
{
    struct trial trial = {.model = model, .object = object};
    struct ftk_buffer columns = {0};
    bool has_texts = false;
    ftk_status rc;

    *works_out = false;
    FTK_TRY(tokens_find(&trial));
    text_write(&trial, text);
    *works_out = tokens_classify(&trial, &columns);
    if (!*works_out)
        ftk_buffer_printf(notes, "%s %s: warning: it does not work in the SQLite file either: %s\n",
                          object->type, object->name, trial.message);
    for (size_t i = 0; i < trial.count && *works_out; i++)
        has_texts |= trial.tokens[i].is_text;
    FTK_TRY(has_texts ? texts_convert(&trial, &columns, text, notes) : FTK_OK);
    object_drop(&trial);
    if (!is_a(object, "trigger"))
        (void)model_run(&trial, sqlite3_mprintf("%s", object->text));
    FTK_TRY(memory_status(&trial));
    rc = ftk_buffer_status(text);
out:
    ftk_buffer_release(&columns);
    ftk_buffer_release(&trial.columns);
    ftk_buffer_release(&trial.text);
    ftk_free(trial.tokens);
    return rc;
}
