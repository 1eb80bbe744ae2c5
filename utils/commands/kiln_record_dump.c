/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_record_dump.c -- kiln record dump. */
#include <string.h>

#include "utils/base/kiln_command.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_sql_options.h"
#include "utils/base/kiln_terminal.h"
#include "utils/formats/kiln_columnar.h"
#include "utils/formats/kiln_spans.h"
#include "utils/mirror/kiln_mirror.h"

enum { PROGRESS_RECORDS = 4096 };

struct dump {
    /* One for each thread, since writing a row changes it; apart in the processor's cache. */
    struct {
        alignas(128) struct utils_output output;
    } of[1 + UTILS_SPAN_THREADS_MAX];
    const struct utils_call *call;
    struct utils_session session;
    kiln_container container;
    size_t threads;
    struct utils_progress progress;
    uint64_t done, total; /* records, for the progress */
    uint64_t limit, left; /* records; a dump with a limit has one thread */
    bool measuring, limit_reached;
    struct arrow_out *result; /* for --parquet and --arrow, which have one thread too */
};

static ftk_status
record_visit(void *context, const struct utils_met *met, struct ftk_buffer *out)
{
    struct dump *dump = context;
    struct utils_output *output = &dump->of[met->thread].output;
    ftk_status rc;

    if (dump->limit != UINT64_MAX && dump->left-- == 0) {
        dump->limit_reached = true;
        return FTK_ANSWER(FTK_CANCELED, "the limit is reached");
    }
    if (dump->result != NULL) {
        if (dump->total > 0 && ++dump->done % PROGRESS_RECORDS == 0)
            utils_progress_show(&dump->progress, dump->done, dump->total);
        rc = arrow_out_record(dump->result, met->txn, met->record, met->id);
        return rc != FTK_OK ? rc : utils_interrupt_status();
    }
    if (!dump->measuring)
        return utils_output_record(output, met->txn, met->record, met->id, out);
    rc = utils_output_measure(output, met->txn, met->record);
    return rc != FTK_OK ? rc : utils_interrupt_status();
}

/* An error of standard output ends the dump, and is reported when the command ends. */
static ftk_status
lines_print(void *context, struct ftk_span bytes, uint64_t count)
{
    struct dump *dump = context;

    if (bytes.size > 0)
        fwrite(bytes.bytes, 1, bytes.size, stdout);
    if (dump->total > 0 && dump->result == NULL)
        utils_progress_show(&dump->progress, dump->done += count, dump->total);
    return ferror(stdout) ? FTK_ANSWER(FTK_IO, "cannot write the output")
                          : utils_interrupt_status();
}

static ftk_status
records_visit(struct dump *dump, bool measuring)
{
    bool serial = measuring || dump->limit != UINT64_MAX || dump->result != NULL ||
                  dump->of[0].output.form == UTILS_FORM_TABLE;
    const struct utils_spans spans = {dump->session.db, serial ? 1 : dump->threads, record_visit,
                                      lines_print, dump};
    ftk_status rc;

    dump->measuring = measuring;
    dump->left = dump->limit;
    dump->limit_reached = false;
    if (dump->session.mirror != NULL)
        return utils_mirror_records_visit(&dump->session, dump->container, &spans, dump->limit);
    rc = utils_spans_run(&spans, dump->session.txn, dump->container);
    return dump->limit_reached && rc == FTK_CANCELED ? FTK_OK : rc;
}

static ftk_status
total_count(struct dump *dump)
{
    ftk_status rc = FTK_OK;

    if (utils_given(dump->call, UTILS_PROGRESS) && dump->session.mirror != NULL)
        dump->total = utils_mirror_count(dump->session.mirror, dump->call->arguments[1], true);
    else if (utils_given(dump->call, UTILS_PROGRESS))
        rc = kiln_container_count(dump->session.txn, dump->container, &dump->total);
    dump->total = dump->total < dump->limit ? dump->total : dump->limit;
    return rc;
}

/* The records of a table from CREATE TABLE have dates as texts, and only SQL knows their columns.
 * A container that SQL cannot read has no such types. */
static ftk_status
columns_declare(struct dump *dump)
{
    const char *name = dump->call->arguments[1];
    const kiln_sql_options options = utils_sql_options();
    kiln_sql_statement *statement = NULL;
    struct ftk_buffer text = {0};
    kiln_sql *sql = NULL;
    kiln_coll coll;
    ftk_status rc;

    if (kiln_coll_open(dump->session.txn, "kiln.sql", 0, &coll) != KILN_OK ||
        kiln_get(dump->session.txn, coll, name, strlen(name), &(kiln_slice){0}) != KILN_OK)
        return FTK_OK;
    ftk_buffer_printf(&text, "SELECT * FROM \"");
    for (; *name != 0; name++)
        ftk_buffer_printf(&text, *name == '"' ? "%c\"" : "%c", *name);
    ftk_buffer_u8(&text, '"');
    FTK_TRY(ftk_buffer_status(&text));
    FTK_TRY(kiln_sql_open(dump->session.db, &options, &sql));
    FTK_TRY(kiln_sql_use(sql, dump->session.txn));
    if (kiln_sql_prepare(sql, (const char *)text.bytes, text.size, NULL, &statement) != KILN_OK)
        goto out;
    for (uint32_t i = 0; i < kiln_sql_column_count(statement); i++)
        FTK_TRY(arrow_out_declare(dump->result, kiln_sql_column_name(statement, i),
                                  kiln_sql_column_type(statement, i)));
out:
    kiln_sql_finalize(statement);
    kiln_sql_close(sql);
    ftk_buffer_release(&text);
    return rc;
}

static ftk_status
columnar_dump(struct dump *dump)
{
    ftk_status rc;

    FTK_TRY(utils_columnar_begin(&dump->of[0].output, NULL, &dump->result));
    FTK_TRY(arrow_out_recall(dump->result, dump->session.txn, dump->call->arguments[1]));
    FTK_TRY(columns_declare(dump));
    FTK_TRY(total_count(dump));
    FTK_TRY(records_visit(dump, false));
    FTK_TRY(arrow_out_finish(dump->result));
    rc = utils_columnar_print(dump->result);
out:
    arrow_out_release(dump->result);
    return rc;
}

static ftk_status
dump_run(struct dump *dump)
{
    struct utils_output *output = &dump->of[0].output;
    const char *list = dump->call->values[UTILS_FIELDS];
    kiln_txn *txn = dump->session.txn;
    struct ftk_buffer text = {0};
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, dump->call->arguments[1], &dump->container));
    if (list != NULL)
        FTK_TRY(utils_output_select(output, txn, dump->container, list));
    if (output->form == UTILS_FORM_COLUMNAR) {
        rc = columnar_dump(dump);
        goto out;
    }
    if (utils_output_needs_measuring(output)) {
        FTK_TRY(utils_output_seed(output, txn, dump->container));
        FTK_TRY(records_visit(dump, true));
        FTK_TRY(utils_output_group(output));
    }
    FTK_TRY(utils_output_begin(output, &text));
    FTK_TRY(lines_print(dump, ftk_buffer_span(&text), 0));
    for (size_t i = 1; i <= UTILS_SPAN_THREADS_MAX; i++)
        FTK_TRY(utils_output_copy(&dump->of[i].output, output));
    FTK_TRY(total_count(dump));
    FTK_TRY(records_visit(dump, false));
    ftk_buffer_clear(&text);
    FTK_TRY(utils_output_end(output, &text));
    if (text.size > 0)
        fwrite(text.bytes, 1, text.size, stdout);
out:
    ftk_buffer_release(&text);
    return ferror(stdout) ? FTK_OK : rc;
}

int
utils_record_dump(const struct utils_call *call)
{
    static const struct ftk_number_rule limit = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    struct dump dump = {
        .call = call, .progress = utils_progress_begin(call, "records"), .limit = UINT64_MAX};
    struct utils_output *output = &dump.of[0].output;
    ftk_status status;
    int result;

    if (!utils_output_options(call, output) || !utils_threads_take(call, &dump.threads) ||
        !utils_number(call, UTILS_LIMIT, limit, &dump.limit))
        return UTILS_USAGE;
    result = utils_begin_database(call, KILN_READ, &dump.session);
    if (result != UTILS_OK)
        return result;
    status = dump_run(&dump);
    utils_progress_end(&dump.progress);
    result = utils_end_with(call, &dump.session, status);
    for (size_t i = 0; i <= UTILS_SPAN_THREADS_MAX; i++)
        utils_output_release(&dump.of[i].output);
    return result;
}
