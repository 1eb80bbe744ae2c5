/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kiln_sql_command.c -- kiln sql.
 *
 * Like any command, it is one transaction, or one savepoint of the shell's transaction.  BEGIN,
 * COMMIT and ROLLBACK in its text therefore act on a savepoint.  With an address, the statements
 * run in a client's session (cluster/kiln_cluster_sql.h), and the script may be repeated.
 *
 * Standard input is read through a *window*.  A script that fits in the first one is checked for
 * writes in advance.  A longer one is taken to write.  On a directory it runs while it is read.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "batch/batch_sql.h"
#include "ftk/json_scan.h"
#include "ftk/mem.h"
#include "ftk/temp_file.h"
#include "ftk/text_decode.h"
#include "internal/kiln_sql_frontend.h"
#include "sql/sql_classify.h"
#include "sql/sql_common.h"
#include "sql/sql_words.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/cluster/kiln_cluster_sql.h"
#include "utils/cluster/kiln_link.h"
#include "utils/formats/kiln_columnar.h"

enum {
    FLUSH_BYTES = 64 << 10,
    HELD_BYTES_MAX = 16 << 20,   /* of output that waits for a commit */
    GROUP_BYTES_MAX = 256 << 10, /* of statements that travel together */
    WINDOW_BYTES = 16 << 20,
};
#define BLOCK "kiln_begin" /* the savepoint that stands for BEGIN */
struct script {
    const struct utils_call *call;
    FILE *stream;       /* standard input, or its copy */
    const char *text;   /* the statements that have not run */
    bool continues;     /* the stream has more of them */
    size_t number;      /* of the current statement, from 1 */
    json_t *parameters; /* an array, an object, or NULL: the arguments are the values */
    size_t taken;       /* positional values */

    /* With an address. */
    struct utils_cluster_sql *cluster;
    struct client_statement statement;
    struct ftk_buffer statement_text;
    bool has_columns;  /* the statement has had a page */
    bool holds_output; /* the script may run again, so it prints after its commit */
    bool has_printed;

    /* With a directory. */
    kiln_sql *sql;
    kiln_txn *txn;

    bool in_block;
    bool saves; /* the script has set a savepoint outside BEGIN */
    struct utils_output output;
    struct arrow_out *result; /* for --parquet and --arrow; it is printed last */
    struct ftk_buffer words;  /* a kiln_datum for each VALUE argument */
    struct ftk_buffer input, values, out;
};

static ftk_status
sql_status(const struct script *script, kiln_status status)
{
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(script->sql));
}

/* ---- parameters ---- */

static size_t
positional_count(const struct script *script)
{
    int count = script->call->argument_count;

    if (script->parameters != NULL)
        return json_array_size(script->parameters);
    return count > 2 ? (size_t)count - 2 : 0;
}

static kiln_datum
datum_of_json(const json_t *value)
{
    if (json_is_string(value))
        return (kiln_datum){KILN_TEXT, (uint32_t)json_string_length(value),
                            .data = json_string_value(value)};
    if (json_is_real(value))
        return (kiln_datum){KILN_DOUBLE, .real = json_real_value(value)};
    if (json_is_null(value))
        return (kiln_datum){0};
    return (kiln_datum){KILN_INT, .integer = json_is_true(value) + json_integer_value(value)};
}

static bool
has_words(const struct script *script)
{
    return script->parameters == NULL && script->taken < positional_count(script);
}

/* Give the statement's VALUE arguments their types.  A client's session does that itself. */
static ftk_status
words_type(struct script *script, kiln_slice text)
{
    const struct utils_call *call = script->call;
    const size_t count = positional_count(script);
    ftk_status rc = FTK_OK;

    if (!has_words(script))
        return FTK_OK;
    ftk_buffer_clear(&script->words);
    for (size_t i = 0; i < count; i++) {
        const char *word = call->arguments[2 + i];
        const kiln_datum datum = {KILN_TEXT, (uint32_t)strlen(word), .data = word};

        ftk_buffer_add(&script->words, &datum, sizeof(datum));
    }
    FTK_TRY(ftk_buffer_status(&script->words));
    kiln_datum *words = (kiln_datum *)(void *)script->words.bytes + script->taken;

    if (script->cluster == NULL)
        rc = sql_status(script, sql_words_type(script->sql, text, words, count - script->taken));
out:
    return rc;
}

static ftk_status
parameter_take(void *context, const char *name, kiln_datum *datum_out)
{
    struct script *script = context;
    const json_t *value;

    if (json_is_object(script->parameters)) {
        value = name != NULL ? json_object_get(script->parameters, name + 1) : NULL;
        if (value == NULL)
            return FTK_FAIL(FTK_INVALID, "--parameters has no value for %s", name ? name : "?");
    } else if (script->taken == positional_count(script)) {
        return FTK_FAIL(FTK_INVALID, "parameter %zu has no value", script->taken + 1);
    } else if (script->parameters != NULL) {
        value = json_array_get(script->parameters, script->taken++);
    } else {
        *datum_out = ((const kiln_datum *)(void *)script->words.bytes)[script->taken++];
        return FTK_OK;
    }
    if (json_is_array(value) || json_is_object(value))
        return FTK_FAIL(FTK_INVALID, "a parameter must be a string, a number, a boolean or null");
    *datum_out = datum_of_json(value);
    return FTK_OK;
}

static ftk_status
parameters_bind(struct script *script, kiln_sql_statement *statement)
{
    uint32_t count = kiln_sql_parameter_count(statement);
    ftk_status rc;

    ftk_buffer_clear(&script->values);
    for (uint32_t i = 0; i < count; i++) {
        kiln_datum datum;

        FTK_TRY(parameter_take(script, kiln_sql_parameter_name(statement, i), &datum));
        ftk_buffer_add(&script->values, &datum, sizeof(datum));
    }
    FTK_TRY(ftk_buffer_status(&script->values));
    rc = sql_status(script, kiln_sql_start(statement, (void *)script->values.bytes, count));
out:
    return rc;
}

/* ---- rows ---- */

static bool
is_json(const kiln_datum *datum)
{
    json_t *value = json_loadb(datum->data, datum->size, JSON_ALLOW_NUL, NULL);

    json_decref(value);
    return value != NULL && memchr(datum->data, '\n', datum->size) == NULL;
}

/* A column that may have arrays also has scalars, whose texts may look like JSON. */
static bool
may_be_nested(const kiln_datum *text, const char *declared)
{
    if (strcasestr(declared, "JSON") != NULL)
        return true;
    if (strcasestr(declared, " MAYBE ARRAY") == NULL)
        return strcasestr(declared, "ARRAY") != NULL;
    return ftk_json_is_written_array((struct ftk_text){text->data, text->size},
                                     strncasecmp(declared, "TEXT ", 5) == 0);
}

/* The declared type is only a hint: a UNION reports that of one of its arms. */
static kiln_item
item_of(const kiln_datum *datum, const char *declared)
{
    kiln_item item = {.type = (kiln_type)datum->type};

    if (datum->type == KILN_DOUBLE)
        item.real = datum->real;
    else if (datum->type == KILN_INT)
        item.integer = datum->integer;
    else if (datum->type != 0)
        item.data = (kiln_slice){datum->data, datum->size};
    if (item.type == KILN_TEXT && ftk_utf8_prefix(datum->data, datum->size) != datum->size)
        item.type = KILN_BYTES;
    if (declared == NULL)
        return item;
    if (item.type == KILN_INT && (uint64_t)item.integer <= 1 && strcasestr(declared, "BOOL"))
        item.type = KILN_BOOL;
    if (item.type == KILN_TEXT && may_be_nested(datum, declared) && is_json(datum))
        item.type = KILN_GROUP;
    return item;
}

static ftk_status
out_flush(struct script *script)
{
    ftk_status rc = ftk_buffer_status(&script->out);

    if (script->holds_output && script->out.size < HELD_BYTES_MAX)
        return rc;
    script->has_printed |= script->out.size > 0;
    if (rc == FTK_OK && script->out.size > 0 &&
        fwrite(script->out.bytes, 1, script->out.size, stdout) != script->out.size)
        rc = FTK_FAIL(FTK_IO, "standard output: %s", strerror(errno));
    ftk_buffer_clear(&script->out);
    return rc;
}

/* The columns have their names. */
static ftk_status
rows_begin(struct script *script, const char *const *types)
{
    ftk_status rc;

    if (script->output.form != UTILS_FORM_COLUMNAR)
        return utils_output_begin(&script->output, &script->out);
    if (script->result != NULL)
        return FTK_FAIL(FTK_INVALID, "a file holds the rows of only one statement");
    FTK_TRY(utils_columnar_begin(&script->output, types, &script->result));
    if (script->cluster != NULL)
        rc = utils_cluster_sql_recall(script->cluster, script->result, script->text);
    else
        rc = arrow_out_recall(script->result, script->txn, script->text);
out:
    return rc;
}

static ftk_status
row_print(struct script *script, const kiln_datum *row, const char *const *types, size_t count,
          kiln_shapes shapes)
{
    ftk_status rc;

    if (script->result != NULL) {
        arrow_out_shapes(script->result, shapes);
        return arrow_out_rows(script->result, row, 1);
    }
    ftk_buffer_clear(&script->values);
    for (size_t i = 0; i < count; i++) {
        kiln_item item = item_of(&row[i], types[i]);
        const bool has_shapes = item.type == KILN_GROUP && kiln_shapes_apply(types[i]) &&
                                script->output.form == UTILS_FORM_JSON;

        if (has_shapes && shapes == KILN_SHAPES_BOTH)
            return FTK_FAIL(FTK_INVALID, "cannot print column \"%.40s\" as JSON: %s",
                            utils_output_key(&script->output, i), KILN_SHAPES_AMBIGUOUS);
        if (has_shapes && shapes == KILN_SHAPES_SCALAR)
            item.type = KILN_TEXT;
        ftk_buffer_add(&script->values, &item, sizeof(item));
    }
    FTK_TRY(ftk_buffer_status(&script->values));
    FTK_TRY(utils_output_row(&script->output, (void *)script->values.bytes, &script->out));
    if (script->out.size >= FLUSH_BYTES)
        rc = out_flush(script);
out:
    return rc;
}

static ftk_status
rows_print(struct script *script, kiln_sql_statement *statement)
{
    const char **types = NULL;
    const kiln_datum *row;
    kiln_status status = kiln_sql_step(statement, &row);
    ftk_status rc = FTK_OK;

    utils_output_forget(&script->output);
    if (status != KILN_OK && status != KILN_NOTFOUND)
        return sql_status(script, status);
    if (kiln_sql_column_count(statement) == 0)
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&types, kiln_sql_column_count(statement)));
    for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++) {
        types[i] = kiln_sql_column_type(statement, i);
        FTK_TRY(utils_output_name(&script->output, kiln_sql_column_name(statement, i)));
    }
    FTK_TRY(rows_begin(script, types)); /* only the first step can change them */
    for (; status == KILN_OK; status = kiln_sql_step(statement, &row))
        FTK_TRY(row_print(script, row, types, kiln_sql_column_count(statement),
                          kiln_sql_shapes(statement)));
    if (status != KILN_NOTFOUND)
        FTK_TRY(sql_status(script, status));
    FTK_TRY(utils_output_end(&script->output, &script->out));
    rc = out_flush(script);
out:
    ftk_free((void *)types);
    return rc;
}

/* ---- a statement on a cluster ---- */

static ftk_status
page_print(void *context, const struct client_sql_page *page)
{
    struct script *script = context;
    kiln_shapes shapes = KILN_SHAPES_NONE;
    const char **types = NULL;
    ftk_status rc;

    if (page->width == 0)
        return FTK_OK;
    FTK_TRY(FTK_NEW_ARRAY(&types, page->width));
    for (size_t i = 0; i < page->width; i++) {
        types[i] = page->types != NULL && page->types[i].size > 0 ? page->types[i].data : NULL;
        shapes |= kiln_shapes_of_type(types[i]);
        if (!script->has_columns)
            FTK_TRY(utils_output_name(&script->output, page->names[i].data));
    }
    if (!script->has_columns)
        FTK_TRY(rows_begin(script, types));
    script->has_columns = true;
    for (size_t i = 0; i < page->row_count; i++)
        FTK_TRY(row_print(script, page->values + i * page->width, types, page->width, shapes));
    script->statement.due_ms = utils_cluster_sql_advance(script->cluster);
out:
    ftk_free((void *)types);
    return rc;
}

static ftk_status
cluster_run(struct script *script, kiln_slice text)
{
    struct client_statement *statement = &script->statement;
    ftk_status rc;

    ftk_buffer_clear(&script->statement_text);
    ftk_buffer_add(&script->statement_text, text.data, text.size);
    ftk_buffer_u8(&script->statement_text, 0);
    *statement = (struct client_statement){.text = (const char *)script->statement_text.bytes,
                                           .parameter = parameter_take,
                                           .take = page_print,
                                           .context = script};
    if (has_words(script))
        statement->flags |= BATCH_SQL_WORDS;
    if (script->output.form == UTILS_FORM_COLUMNAR)
        statement->flags |= BATCH_SQL_INSTANTS;
    if (!script->in_block && !script->saves)
        statement->flags |= BATCH_SQL_OUTERMOST;
    script->has_columns = false;
    utils_output_forget(&script->output);
    FTK_TRY(ftk_buffer_status(&script->statement_text));
    FTK_TRY(words_type(script, text));
    rc = utils_cluster_sql_run(script->cluster, statement);
    if (statement->done_count > 0) /* the last statement that has begun */
        script->number += statement->done_count - (rc == FTK_OK);
    FTK_TRY(rc);
    if (script->has_columns)
        FTK_TRY(utils_output_end(&script->output, &script->out));
    rc = out_flush(script);
out:
    return rc;
}

/* Is it a complete INSERT without parameters and without rows? */
static bool
is_plain_insert(const char *text, size_t size)
{
    struct sql_token at = sql_token_at(text);

    if (!sql_token_is(at, "INSERT") || text[size] == 0)
        return false;
    for (; at.kind != SQL_END && at.text < text + size; at = sql_token_after(at))
        if (strchr("?:@$#", at.text[0]) != NULL || sql_token_is(at, "RETURNING"))
            return false;
    return true;
}

/* The size of the statements that travel with the next one, which has `size` bytes.  A dump would
 * otherwise hold the writer lock for a round trip per row. */
static size_t
group_size(const struct script *script, size_t size)
{
    if (script->cluster == NULL || !client_session_takes_many(script->cluster->session) ||
        !is_plain_insert(script->text, size))
        return size;
    for (size_t next;; size += next) {
        (void)kiln_sql_classify(script->text + size, &next);
        if (size + next > GROUP_BYTES_MAX || !is_plain_insert(script->text + size, next))
            return size;
    }
}

/* ---- standard input ---- */

/* Keep the text that has not run, and append a window, or as much again if that is more. */
static ftk_status
input_read(struct script *script)
{
    size_t kept = strlen(script->text), size;
    size_t wanted = kept + WINDOW_BYTES;
    uint8_t *to;

    if (kept > KILN_SQL_TEXT_MAX)
        return FTK_FAIL(FTK_TOOBIG, "the statement exceeds the limit of %d bytes",
                        KILN_SQL_TEXT_MAX);
    if (kept > 0)
        memmove(script->input.bytes, script->text, kept);
    script->input.size = kept;
    if ((to = ftk_buffer_reserve(&script->input, wanted + 1)) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for the SQL");
    size = fread(to, 1, wanted, script->stream);
    to[size] = 0;
    script->text = (const char *)script->input.bytes;
    script->continues = size == wanted;
    if (memchr(to, 0, size) != NULL)
        return FTK_FAIL(FTK_INVALID, "standard input contains a zero byte; SQL must be UTF-8");
    if (ferror(script->stream))
        return FTK_FAIL(FTK_IO, "standard input: %s", strerror(errno));
    return FTK_OK;
}

/* Copy the whole script to a temporary file.  It can then be read again, and a slow pipe does not
 * keep the writer lock. */
static ftk_status
input_spool(struct script *script, bool encrypts)
{
    char piece[FLUSH_BYTES];
    FILE *spool;
    ftk_status rc = ftk_temp_stream_open(NULL, encrypts, &spool);

    if (rc != FTK_OK)
        return rc;
    script->stream = spool;
    (void)fputs(script->text, spool);
    for (size_t size; !ferror(spool) && (size = fread(piece, 1, sizeof(piece), stdin)) > 0;)
        (void)fwrite(piece, 1, size, spool);
    if (ferror(stdin))
        return FTK_FAIL(FTK_IO, "standard input: %s", strerror(errno));
    if (ferror(spool) || fflush(spool) != 0)
        return FTK_FAIL(FTK_IO, "cannot write a temporary file in %s: %s", ftk_temp_dir(),
                        strerror(errno));
    return FTK_OK;
}

/* As kiln_sql_classify, for the next statement.  One that reaches the window's end may continue. */
static ftk_status
statement_find(struct script *script, kiln_sql_kind *kind_out, size_t *size_out)
{
    for (;;) {
        ftk_status rc;

        *kind_out = kiln_sql_classify(script->text, size_out);
        if (script->text[*size_out] != 0 || !script->continues)
            return FTK_OK;
        if ((rc = input_read(script)) != FTK_OK)
            return rc;
    }
}

/* Is the first statement that writes a CREATE, as in a dump? */
static bool
begins_by_creating(const char *text)
{
    size_t used;

    while (*text != 0 && kiln_sql_classify(text, &used) != KILN_SQL_WRITES)
        text += used;
    return sql_token_is(sql_token_at(text), "CREATE");
}

/* ---- statements ---- */

static ftk_status
control_run(struct script *script, const char *text)
{
    if (script->cluster != NULL)
        return cluster_run(script, (kiln_slice){text, strlen(text)});
    return sql_status(script, kiln_sql_exec(script->sql, text));
}

static ftk_status
block_run(struct script *script, kiln_sql_kind kind)
{
    ftk_status rc;

    if (script->in_block == (kind == KILN_SQL_BEGIN))
        return FTK_FAIL(FTK_STATE, "%s",
                        script->in_block ? "BEGIN cannot be nested; use SAVEPOINT"
                                         : "there is no BEGIN before this statement");
    if (kind == KILN_SQL_ROLLBACK)
        FTK_TRY(control_run(script, "ROLLBACK TO " BLOCK));
    script->in_block = !script->in_block;
    FTK_TRY(control_run(script, script->in_block ? "SAVEPOINT " BLOCK : "RELEASE " BLOCK));
    /* As a commit does, this checks the deferred foreign keys. */
    if (script->cluster == NULL && !script->in_block && !script->saves)
        rc = sql_status(script, kiln_sql_use(script->sql, script->txn));
out:
    return rc;
}

static ftk_status
statement_run(struct script *script, kiln_sql_kind kind, const char *text, size_t size)
{
    kiln_sql_statement *statement = NULL;
    ftk_status rc;

    if (kind == KILN_SQL_EMPTY)
        return FTK_OK;
    if (kind != KILN_SQL_READS && kind != KILN_SQL_WRITES)
        return block_run(script, kind);
    script->saves |= !script->in_block && sql_token_is(sql_token_at(text), "SAVEPOINT");
    if (script->cluster != NULL)
        return cluster_run(script, (kiln_slice){text, size});
    FTK_TRY(utils_interrupt_status());
    FTK_TRY(sql_status(script, kiln_sql_prepare(script->sql, text, size, NULL, &statement)));
    FTK_TRY(words_type(script, (kiln_slice){text, size}));
    FTK_TRY(parameters_bind(script, statement));
    kiln_sql_keep_instants(statement, script->output.form == UTILS_FORM_COLUMNAR);
    rc = rows_print(script, statement);
out:
    kiln_sql_finalize(statement);
    return rc;
}

static bool
will_repeat(const struct script *script)
{
    return script->cluster != NULL && script->cluster->may_repeat && !script->has_printed;
}

/* Held output is printed first, as a directory has printed it by now. */
static int
statement_fail(struct script *script, ftk_status status)
{
    const struct ftk_error cause = *ftk_error_last();
    char what[40];

    if (will_repeat(script))
        return UTILS_UNFINISHED;
    if (script->holds_output && !script->cluster->is_lost) {
        script->holds_output = false;
        (void)out_flush(script);
        ftk_error_set(&cause);
    }
    if (script->cluster != NULL && script->cluster->is_lost)
        return utils_fail(script->call, status, script->call->arguments[0]);
    snprintf(what, sizeof(what), "statement %zu", script->number);
    return utils_fail(script->call, status, what);
}

static int
statements_run(struct script *script)
{
    for (size_t used; *script->text != 0; script->text += used) {
        kiln_sql_kind kind;
        ftk_status rc = statement_find(script, &kind, &used);

        script->number++;
        if (rc == FTK_OK) {
            used = group_size(script, used);
            rc = statement_run(script, kind, script->text, used);
        }
        if (rc != FTK_OK)
            return statement_fail(script, rc);
    }
    if (script->in_block)
        return utils_complain(script->call, "BEGIN has no COMMIT; nothing was changed");
    if (script->taken < positional_count(script))
        return utils_complain(script->call, "there are %zu parameters, but %zu values",
                              script->taken, positional_count(script));
    if (script->output.form == UTILS_FORM_COLUMNAR && script->result == NULL)
        return utils_complain(script->call, "no statement returns rows for the file");
    if (script->result != NULL && arrow_out_finish(script->result) != FTK_OK)
        return utils_complain(script->call, "%s", ftk_error_last()->text);
    if (fflush(stdout) != 0)
        return utils_complain(script->call, "standard output: %s", strerror(errno));
    return UTILS_OK;
}

/* ---- a script on a directory ---- */

/* A writable shell keeps one SQL session, and with it the temporary tables. */
static int
session_run(struct script *script, const struct utils_session *session)
{
    const struct utils_call *call = script->call;
    bool kept = call->shell != NULL && call->shell->writable;
    kiln_sql_options options = utils_sql_options();
    kiln_status status;
    int result;

    script->txn = session->txn;
    script->sql = kept ? call->shell->sql : NULL;
    status = script->sql != NULL ? KILN_OK : kiln_sql_open(session->db, &options, &script->sql);
    if (status == KILN_OK)
        status = kiln_sql_use(script->sql, session->txn);
    result = status == KILN_OK ? statements_run(script)
                               : utils_fail(call, sql_status(script, status), call->arguments[0]);
    status = script->sql != NULL ? kiln_sql_use(script->sql, NULL) : KILN_OK;
    if (status != KILN_OK && result == UTILS_OK)
        result = utils_fail(call, sql_status(script, status), call->arguments[0]);
    if (kept)
        call->shell->sql = status == KILN_OK ? script->sql : NULL;
    if (!kept || status != KILN_OK)
        kiln_sql_close(script->sql);
    return result;
}

static bool
is_single(const struct script *script)
{
    size_t used;

    (void)kiln_sql_classify(script->text, &used);
    return !script->continues && kiln_sql_classify(script->text + used, &used) == KILN_SQL_EMPTY;
}

/* A VACUUM cannot run in a transaction, so it must be the only statement. */
static bool
is_lone_vacuum(const struct script *script)
{
    return sql_token_is(sql_token_at(script->text), "VACUUM") && is_single(script);
}

/* Definitions with IF succeed in a reader if they have nothing to do. */
static int
reader_try(const struct script *script, bool *done_out)
{
    kiln_sql_options options = utils_sql_options();
    struct utils_session session;
    kiln_sql *sql = NULL;
    int result = utils_begin_database(script->call, KILN_READ, &session);

    if (result != UTILS_OK)
        return result;
    *done_out = kiln_sql_open(session.db, &options, &sql) == KILN_OK &&
                kiln_sql_use(sql, session.txn) == KILN_OK &&
                kiln_sql_exec(sql, script->text) == KILN_OK;
    kiln_sql_close(sql);
    return utils_end(script->call, &session, UTILS_OK);
}

/* A script of conditional statements, such as CREATE TABLE IF NOT EXISTS, may change nothing. */
static bool
may_need_no_writer(const struct script *script)
{
    const struct utils_call *call = script->call;
    const bool is_argument = call->shell == NULL && call->argument_count == 2;

    if (!is_argument || utils_is_columnar(call) || utils_given(call, UTILS_CREATE))
        return false;
    return sql_text_is_conditional(script->text);
}

static int
local_run(struct script *script, bool writes)
{
    const struct utils_call *call = script->call;
    struct utils_session session;
    bool done = false;
    int result = UTILS_OK;

    if (writes && may_need_no_writer(script))
        result = reader_try(script, &done);
    if (result != UTILS_OK || done)
        return result;
    result = utils_begin_database(call, writes ? KILN_WRITE : KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    if (is_lone_vacuum(script) && !utils_in_shell_txn(&session))
        utils_txn_abort(&session);
    return utils_end(script->call, &session, session_run(script, &session));
}

/* ---- a script on a cluster ---- */

static int
attempt_run(struct script *script, const char *text)
{
    ftk_status rc;
    int result;

    script->text = text;
    script->number = script->taken = 0;
    script->in_block = script->saves = false;
    script->holds_output = script->cluster->writes;
    arrow_out_release(script->result);
    script->result = NULL;
    ftk_buffer_clear(&script->out);
    if (script->stream != stdin) {
        script->text = "";
        if (fseek(script->stream, 0, SEEK_SET) != 0)
            return statement_fail(script,
                                  FTK_FAIL_OS(FTK_IO, errno, "cannot read the script again"));
        if ((rc = input_read(script)) != FTK_OK)
            return statement_fail(script, rc);
    }
    if ((result = statements_run(script)) != UTILS_OK)
        return result;
    if ((rc = utils_cluster_sql_commit(script->cluster)) != FTK_OK)
        return statement_fail(script, rc);
    script->holds_output = false;
    if (out_flush(script) != FTK_OK || fflush(stdout) != 0)
        return utils_complain(script->call,
                              "the change was applied, but its result is lost: standard output: %s",
                              strerror(errno));
    return UTILS_OK;
}

/* A script runs again after a conflict or the loss of its leader, unless it has printed. */
static int
attempts_run(struct script *script, bool writes)
{
    struct utils_cluster_sql cluster = {script->call, writes, .is_single = is_single(script)};
    const char *text = script->text;
    int result = utils_cluster_sql_open(&cluster);

    if (result == UTILS_OK && script->continues) {
        if (input_spool(script, utils_link_is_encrypted(cluster.link)) != FTK_OK)
            result = utils_complain(script->call, "%s", ftk_error_last()->text);
        (void)utils_cluster_sql_advance(&cluster);
    }
    script->cluster = &cluster;
    if (result == UTILS_OK)
        while ((result = attempt_run(script, text)) != UTILS_OK && will_repeat(script))
            utils_cluster_sql_rewind(&cluster);
    script->cluster = NULL;
    utils_cluster_sql_close(&cluster);
    return result;
}

/* ---- the command ---- */

static int
text_take(struct script *script)
{
    const struct utils_call *call = script->call;

    script->text = call->argument_count > 1 ? call->arguments[1] : "";
    if (call->argument_count > 1)
        return UTILS_OK;
    if (input_read(script) != FTK_OK)
        return utils_complain(call, "%s", ftk_error_last()->text);
    if (*script->text == 0 && call->shell != NULL)
        return utils_usage_fault(call, "specify TEXT, or redirect the input with < FILE");
    return UTILS_OK;
}

static int
options_take(struct script *script)
{
    const struct utils_call *call = script->call;
    json_error_t error;

    if (!utils_output_options(call, &script->output))
        return UTILS_USAGE;
    if (!utils_given(call, UTILS_PARAMETERS))
        return UTILS_OK;
    if (call->argument_count > 2)
        return utils_usage_fault(call, "specify either VALUE or --parameters");
    script->parameters = json_loads(call->values[UTILS_PARAMETERS], JSON_ALLOW_NUL, &error);
    if (script->parameters != NULL)
        return UTILS_OK;
    utils_complain(call, "--parameters must be a JSON array or object: %s", error.text);
    return UTILS_USAGE;
}

static bool
may_write(const struct script *script, bool is_remote)
{
    if (kiln_sql_text_writes(script->text) || utils_given(script->call, UTILS_CREATE))
        return true;
    if (script->continues && !utils_given(script->call, UTILS_READ_ONLY))
        return true; /* the rest is not read yet */
    return !is_remote && is_lone_vacuum(script);
}

int
utils_sql(const struct utils_call *call)
{
    struct utils_call own = *call;
    struct script script = {.call = &own, .stream = stdin};
    bool remote =
        call->shell != NULL ? call->shell->link != NULL : utils_is_url(call->arguments[0]);
    int result = options_take(&script);

    if (result == UTILS_OK)
        result = text_take(&script);
    if (result == UTILS_OK) {
        bool read_only = utils_given(call, UTILS_READ_ONLY);
        bool writes = may_write(&script, remote);

        if (call->argument_count == 1 && begins_by_creating(script.text))
            own.values[UTILS_CREATE] = "";
        if (writes && read_only)
            result = utils_complain(call, "the SQL would write, but access is read-only");
        else
            result = remote ? attempts_run(&script, writes) : local_run(&script, writes);
    }
    if (result == UTILS_OK && script.result != NULL &&
        utils_columnar_print(script.result) != FTK_OK)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    if (script.stream != stdin)
        (void)fclose(script.stream);
    arrow_out_release(script.result);
    ftk_buffer_release(&script.statement_text);
    ftk_buffer_release(&script.words);
    json_decref(script.parameters);
    utils_output_release(&script.output);
    ftk_buffer_release(&script.values);
    ftk_buffer_release(&script.out);
    ftk_buffer_release(&script.input);
    return result;
}
