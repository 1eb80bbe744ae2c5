/* SPDX-License-Identifier: Apache-2.0 */
/* kilnd/kilnd_sessions.c -- see kilnd_sessions.h. */
#include "kilnd/kilnd_sessions.h"

#include <errno.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "batch/batch_sql.h"
#include "kilnd/kilnd_input.h"
#include "protocol/resp/resp_parse.h"
#include "sql/sql_classify.h"

enum { WORD_SQL, WORD_SETTINGS, WORD_LAST_ID, WORD_WAIT_MS, WORD_TEXT, WORD_VALUES, WORD_COUNT };
enum { TIME_MS = 5 * 60 * 1000, RESULT_BYTES_MAX = 256 << 20, FLUSH_BYTES = 64 << 10 };
enum { STREAM_ROWS = 1, STREAM_HEAD = 2 };

struct run {
    const struct utils_request *request;
    kiln_sql *sql;
    kiln_sql_statement *statement;
    int64_t numbers[WORD_TEXT]; /* by word */
    struct ftk_reader values;
    void *input; /* mapped, if it has the values */
    size_t input_bytes;
    struct ftk_buffer rows, head;
    uint64_t row_count, changes;
    bool sql_failed; /* the session has the error */
};

bool
kilnd_session_is_meant(const struct utils_request *request)
{
    return request->count > 0 && strcmp(request->words[WORD_SQL], "SQL") == 0;
}

/* Values that are too large for a word arrive as the request's input. */
static ftk_status
input_map(struct run *run)
{
    int fd = fileno(run->request->input);
    struct stat status;
    void *bytes = NULL;

    if (fstat(fd, &status) != 0 ||
        (status.st_size > 0 &&
         (bytes = mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, fd, 0)) == MAP_FAILED))
        return FTK_FAIL(FTK_NOMEM, "the node cannot read the parameters: %s", strerror(errno));
    if (S_ISSOCK(status.st_mode))
        return FTK_FAIL(FTK_TOOBIG, "an encrypted node accepts up to %u MiB of parameters",
                        KILND_INPUT_MEMORY_MAX >> 20);
    if (bytes != NULL) {
        run->input = bytes;
        run->input_bytes = (size_t)status.st_size;
        run->values.left = (struct ftk_span){bytes, run->input_bytes};
    }
    return FTK_OK;
}

/* The values are decoded in place. */
static ftk_status
words_read(struct run *run)
{
    static const char digits[] = "0123456789abcdef";
    char *const *words = run->request->words;
    bool valid = run->request->count == WORD_COUNT;

    for (int i = WORD_SETTINGS; valid && i < WORD_TEXT; i++)
        valid =
            resp_number((struct ftk_span){(uint8_t *)words[i], strlen(words[i])}, &run->numbers[i]);
    char *hex = valid ? words[WORD_VALUES] : NULL;
    size_t size = valid ? strspn(hex, digits) : 0;

    if (!valid || hex[size] != 0 || size % 2 != 0 ||
        (uint64_t)run->numbers[WORD_WAIT_MS] > UINT32_MAX)
        return FTK_FAIL(FTK_INVALID, "SQL takes three numbers, a text, and values in hexadecimal");
    for (size_t i = 0; i < size; i += 2)
        hex[i / 2] =
            (char)((strchr(digits, hex[i]) - digits) << 4 | (strchr(digits, hex[i + 1]) - digits));
    run->values.left = (struct ftk_span){(uint8_t *)hex, size / 2};
    return size > 0 ? FTK_OK : input_map(run);
}

/* ---- the session ---- */

static ftk_status
sql_status(struct run *run, kiln_status status)
{
    run->sql_failed = status != KILN_OK;
    return status == KILN_OK ? FTK_OK : FTK_FAIL(status, "%s", kiln_sql_error(run->sql));
}

static int
is_canceled(void *canceled, uint64_t done, uint64_t total)
{
    (void)done, (void)total;
    return *(atomic_bool *)canceled;
}

/* The counters would start at 0 in each transaction. */
static void
counter_refuse(sqlite3_context *context, int count, sqlite3_value **values)
{
    (void)count, (void)values;
    sqlite3_result_error(context,
                         "changes() and total_changes() are not available on a node; each "
                         "statement's result has its number of changes",
                         -1);
}

static ftk_status
session_open(struct run *run, kiln_db *db)
{
    static const char *const counters[] = {"changes", "total_changes"};
    kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    ftk_status rc;

    options.flags =
        KILN_SQL_UNTRUSTED | KILN_SQL_SQLITE_TYPES | (run->request->writes ? 0 : KILN_SQL_READONLY);
    options.wait_ms = (uint32_t)run->numbers[WORD_WAIT_MS];
    options.time_ms_max = TIME_MS;
    options.memory_bytes_max = BATCH_SQL_MEMORY_MAX;
    options.result_bytes_max = RESULT_BYTES_MAX;
    options.progress = is_canceled;
    options.progress_context = run->request->canceled;
    FTK_TRY(sql_status(run, kiln_sql_open(db, &options, &run->sql)));
    FTK_TRY(sql_status(
        run, batch_sql_settings_apply(run->sql, 0, (uint32_t)run->numbers[WORD_SETTINGS])));
    for (int i = 0; i < 2; i++)
        if (sqlite3_create_function(kiln_sql_sqlite(run->sql), counters[i], 0, SQLITE_UTF8, NULL,
                                    counter_refuse, NULL, NULL) != SQLITE_OK)
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the SQL session"));
    sqlite3_set_last_insert_rowid(kiln_sql_sqlite(run->sql), run->numbers[WORD_LAST_ID]);
out:
    return rc;
}

static ftk_status
settings_read(struct run *run)
{
    uint32_t settings = (uint32_t)run->numbers[WORD_SETTINGS];
    kiln_status status =
        batch_sql_settings_read(run->sql, run->request->words[WORD_TEXT], &settings);

    run->numbers[WORD_SETTINGS] = settings;
    return sql_status(run, status);
}

/* ---- the statement ---- */

static ftk_status
rows_write(struct run *run)
{
    struct resp_out out = {&run->rows, true};
    const kiln_datum *row;
    kiln_status status;

    while ((status = kiln_sql_step(run->statement, &row)) == KILN_OK) {
        uint32_t width = kiln_sql_column_count(run->statement);

        run->row_count++;
        resp_array(out, width);
        for (uint32_t i = 0; i < width; i++)
            batch_sql_value_write(out, &row[i]);
        if (run->rows.size >= FLUSH_BYTES && !run->rows.failed) {
            run->request->emit(run->request->context, STREAM_ROWS, ftk_buffer_span(&run->rows));
            ftk_buffer_clear(&run->rows);
        }
    }
    run->changes += kiln_sql_changes(run->statement);
    return sql_status(run, status == KILN_NOTFOUND ? KILN_OK : status);
}

/* Inside a transaction, the statement is repeated while values remain. */
static ftk_status
statement_run(struct run *run)
{
    const char *text = run->request->words[WORD_TEXT];
    ftk_status rc;

    FTK_TRY(sql_status(run, kiln_sql_prepare(run->sql, text, strlen(text), NULL, &run->statement)));
    if (run->statement == NULL)
        goto out;
    do {
        FTK_TRY(batch_sql_start(run->sql, run->statement, &run->values));
        if (run->values.left.size > 0 &&
            (kiln_sql_parameter_count(run->statement) == 0 || !kiln_sql_in_transaction(run->sql)))
            FTK_TRY(FTK_FAIL(FTK_INVALID, "the statement has more values than parameters"));
        if (*run->request->canceled)
            FTK_TRY(FTK_FAIL(FTK_CANCELED, "the statement was interrupted"));
        FTK_TRY(rows_write(run));
    } while (run->values.left.size > 0);
out:
    return rc;
}

/* See `adding` and `full` in struct utils_request. */
static ftk_status
statement_guard(struct run *run)
{
    const struct utils_request *request = run->request;
    bool adds = request->writes && sql_statement_adds(request->words[WORD_TEXT]);
    ftk_status rc;

    *request->adding = adds;
    rc = adds && *request->full ? FTK_ANSWER(FTK_CANCELED, "the disks are full")
                                : statement_run(run);
    *request->adding = false;
    if (rc != FTK_CANCELED || !adds || !*request->full)
        return rc;
    run->sql_failed = false;
    return FTK_FAIL(FTK_NOSPACE, "cannot add data, because the disks are nearly full (OOM); "
                                 "delete data or add disk space");
}

static void
number_write(struct resp_out out, const char *name, int64_t number)
{
    resp_text(out, name);
    resp_integer(out, number);
}

static void
columns_write(struct resp_out out, const char *name, const kiln_sql_statement *statement,
              const char *(*text_of)(const kiln_sql_statement *, uint32_t))
{
    uint32_t width = statement != NULL ? kiln_sql_column_count(statement) : 0;

    resp_text(out, name);
    resp_array(out, width);
    for (uint32_t i = 0; i < width; i++)
        resp_text(out, text_of(statement, i) != NULL ? text_of(statement, i) : "");
}

/* The head is the reply up to its first row. */
static void
head_write(struct run *run, ftk_status status)
{
    struct resp_out out = {&run->head, true};
    const kiln_sql_statement *statement = status == FTK_OK ? run->statement : NULL;
    bool has_error = run->sql_failed && run->sql != NULL;

    resp_map(out, 10);
    number_write(out, "status", status);
    resp_text(out, "message");
    resp_text(out, has_error          ? kiln_sql_error(run->sql)
                   : status != FTK_OK ? ftk_error_last()->text
                                      : "");
    number_write(out, "error_code", has_error ? kiln_sql_error_code(run->sql) : 0);
    number_write(out, "in_transaction", run->sql != NULL && kiln_sql_in_transaction(run->sql));
    number_write(out, "settings", run->numbers[WORD_SETTINGS]);
    number_write(out, "changes", (int64_t)run->changes);
    number_write(out, "last_id", run->numbers[WORD_LAST_ID]);
    columns_write(out, "columns", statement, kiln_sql_column_name);
    columns_write(out, "types", statement, kiln_sql_column_type);
    resp_text(out, "rows");
    resp_array(out, status == FTK_OK ? run->row_count : 0);
}

ftk_status
kilnd_session_serve(struct utils_shell *shell, const struct utils_request *request,
                    int *exit_status_out)
{
    struct run run = {.request = request, .sql = shell->sql};
    ftk_status rc;

    if (shell->txn != NULL || (shell->sql != NULL && !kilnd_session_is_meant(request)))
        return FTK_FAIL(FTK_STATE, "a transaction takes either SQL or commands, not both");
    if (shell->sql != NULL && shell->txn_writes && !request->writes)
        return FTK_FAIL(FTK_STATE, "a write transaction takes only KILN.SHELL WRITE");
    if ((rc = words_read(&run)) != FTK_OK)
        return rc;
    if (shell->sql == NULL) {
        rc = session_open(&run, shell->db);
        shell->sql = run.sql;
        shell->txn_writes = request->writes;
    }
    if (rc == FTK_OK) {
        rc = statement_guard(&run);
        run.numbers[WORD_LAST_ID] = kiln_sql_last_id(run.sql);
    }
    if (rc == FTK_OK && run.statement != NULL && !kiln_sql_writes(run.statement))
        rc = settings_read(&run);
    head_write(&run, rc);
    *exit_status_out = rc != FTK_OK;
    kiln_sql_finalize(run.statement);
    if (run.input != NULL)
        munmap(run.input, run.input_bytes);
    if (run.sql != NULL && !kiln_sql_in_transaction(run.sql)) {
        kiln_sql_close(run.sql);
        shell->sql = NULL;
    }
    rc = run.rows.failed || run.head.failed ? FTK_FAIL(FTK_IN_DOUBT, "out of memory for the result")
                                            : FTK_OK;
    if (rc == FTK_OK) {
        request->emit(request->context, STREAM_ROWS, ftk_buffer_span(&run.rows));
        request->emit(request->context, STREAM_HEAD, ftk_buffer_span(&run.head));
    }
    ftk_buffer_release(&run.rows);
    ftk_buffer_release(&run.head);
    return rc;
}
