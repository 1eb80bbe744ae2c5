/* SPDX-License-Identifier: Apache-2.0 */
/* utils/input/kiln_record_load.c -- kiln record load: from the reader into a container. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/json.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_gain.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_streams.h"
#include "utils/base/kiln_terminal.h"
#include "utils/formats/kiln_value.h"
#include "utils/input/input_table.h"
#include "utils/input/kiln_input.h"
#include "utils/mirror/kiln_mirror.h"

enum { PROGRESS_BYTES_MIN = 32 << 20 }; /* a terminal shows the progress of a larger input */
#define GAIN_WORTH_A_NOTE 2.0

struct load {
    struct utils_call call; /* a copy: naming a file implies --create */
    struct utils_input_options options;
    struct utils_input *input;
    struct utils_session session;
    kiln_container container;
    struct input_table *table; /* NULL unless CREATE TABLE has declared the container */
    struct utils_progress progress;
    struct utils_gain gain;
    bool dry_run, loading;
    bool may_suggest;         /* compression: it is off, and a person is likely to read the notes */
    uint64_t done, committed; /* records */
};

/* ---- options --------------------------------------------------------------------------------- */

/* An option whose value is one character, or one of two words for one.  false: reported. */
static bool
character_take(const struct utils_call *call, enum utils_option option, char *character_out)
{
    static const struct {
        const char *word;
        enum utils_option option;
        char character;
    } words[] = {{"tab", UTILS_SEPARATOR, '\t'},
                 {"\\t", UTILS_SEPARATOR, '\t'},
                 {"spaces", UTILS_SEPARATOR, UTILS_INPUT_SPACES},
                 {"none", UTILS_QUOTE, UTILS_INPUT_NO_QUOTE},
                 {"comma", UTILS_DECIMAL, ','},
                 {"point", UTILS_DECIMAL, '.'}};
    const char *value = call->values[option];
    bool good;

    if (value == NULL)
        return true;
    *character_out = value[0];
    good = strlen(value) == 1 && (value[0] & 0x80) == 0 &&
           (option == UTILS_SEPARATOR
                ? strchr("\"\r\n", value[0]) == NULL
                : strchr(option == UTILS_QUOTE ? "\"'" : ",.", value[0]) != NULL);
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (words[i].option == option && strcmp(value, words[i].word) == 0) {
            *character_out = words[i].character;
            good = true;
        }
    }
    if (!good)
        utils_complain(call, "--%s: %s", utils_options[option].name,
                       option == UTILS_SEPARATOR ? "tab, spaces, or one ASCII character other than "
                                                   "a quotation mark or a line end"
                       : option == UTILS_QUOTE   ? "\", ' or none"
                                                 : "comma or point");
    return good;
}

/* An option whose value is one of the words between spaces in `list`.  *number_out is its number,
 * from 1, or 0 without the option.  false: reported. */
static bool
word_take(const struct utils_call *call, enum utils_option option, const char *list,
          int *number_out)
{
    const char *value = call->values[option];

    *number_out = 0;
    if (value == NULL)
        return true;
    for (const char *at = list, *end; *at != 0; at = end + (*end != 0)) {
        end = strchrnul(at, ' ');
        ++*number_out;
        if (strlen(value) == (size_t)(end - at) && strncmp(at, value, strlen(value)) == 0)
            return true;
    }
    utils_complain(call, "--%s is one of: %s", utils_options[option].name, list);
    return false;
}

/* --escape, --orient and --comment.  false: reported. */
static bool
form_take(const struct utils_call *call, struct utils_input_options *options)
{
    const char *comment = call->values[UTILS_COMMENT];
    int escape, orient;

    if (!word_take(call, UTILS_ESCAPE, "double backslash none postgres mysql", &escape) ||
        !word_take(call, UTILS_ORIENT, "records index columns split values table", &orient))
        return false;
    if (orient > UTILS_INPUT_ORIENT_VALUES) {
        orient = UTILS_INPUT_ORIENT_RECORDS;
        options->member = options->member != NULL ? options->member : "data";
    }
    options->escape = (enum utils_input_escape)escape;
    options->orient = (enum utils_input_orient)orient;
    options->comment = comment != NULL && strcmp(comment, "none") == 0 ? "" : comment;
    return true;
}

/* On a terminal the progress of a large input is shown without --progress. */
static ftk_status
progress_show(void *context, uint64_t done, uint64_t total)
{
    struct load *load = context;

    if (!load->progress.wanted && load->options.infer && utils_is_terminal(STDERR_FILENO))
        load->progress.wanted = (total > done ? total : done) >= PROGRESS_BYTES_MIN;
    if (total > 0) {
        utils_progress_show(&load->progress, done, total);
    } else if (load->progress.wanted && load->loading) {
        load->progress.percent = 0;
        fprintf(stderr, "\r%" PRIu64 " records", load->done);
    }
    return utils_interrupt_status();
}

/* false: reported. */
static bool
options_take(struct load *load, const char *path)
{
    static const struct ftk_number_rule skip = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    static const struct ftk_number_rule limit = {FTK_NUMBER_SIZE, 1, SIZE_MAX / 8};
    const struct utils_call *call = &load->call;
    struct utils_input_options *options = &load->options;
    bool of_csv = utils_given(call, UTILS_FIELDS) || utils_given(call, UTILS_SEPARATOR) ||
                  utils_given(call, UTILS_NO_HEADER) || utils_given(call, UTILS_QUOTE) ||
                  utils_given(call, UTILS_ESCAPE) || utils_given(call, UTILS_COMMENT);

    *options = (struct utils_input_options){
        .infer = path != NULL,
        .csv = utils_given(call, UTILS_CSV) || (path != NULL && of_csv),
        .create = utils_given(call, UTILS_CREATE),
        .name = path,
        .encoding = call->values[UTILS_ENCODING],
        .types = call->values[UTILS_TYPE],
        .nulls = call->values[UTILS_NULL],
        .date_format = call->values[UTILS_DATE_FORMAT],
        .member = call->values[UTILS_MEMBER],
        .fields = call->values[UTILS_FIELDS],
        .no_header = utils_given(call, UTILS_NO_HEADER) && !utils_given(call, UTILS_FIELDS),
        .keep_spaces = utils_given(call, UTILS_KEEP_SPACES),
        .short_rows = utils_given(call, UTILS_SHORT_ROWS),
        .long_rows = utils_given(call, UTILS_LONG_ROWS),
        .skip_given = utils_given(call, UTILS_SKIP),
        .batch = utils_given(call, UTILS_BATCH) ? call->batch : 0,
        .progress = progress_show,
        .context = load};
    if (options->csv ? options->member != NULL || utils_given(call, UTILS_ORIENT) : of_csv) {
        utils_complain(call,
                       "--fields, --separator, --quote, --escape, --comment and --no-header need "
                       "--csv, and --member and --orient need JSON");
        return false;
    }
    return form_take(call, options) && character_take(call, UTILS_SEPARATOR, &options->separator) &&
           character_take(call, UTILS_QUOTE, &options->quote) &&
           character_take(call, UTILS_DECIMAL, &options->decimal) &&
           utils_number(call, UTILS_SKIP, skip, &options->skip) &&
           utils_number(call, UTILS_MAX_RECORD, limit, &options->record_bytes_max) &&
           utils_threads_take(call, &options->threads);
}

/* ---- the load -------------------------------------------------------------------------------- */

/* End the transaction and begin the next. */
static ftk_status
batch_commit(struct load *load)
{
    ftk_status rc = input_table_use(load->table, NULL);

    if (rc == FTK_OK)
        rc = utils_batch_commit(&load->session, load->done);
    if (rc == FTK_FAILED)
        return utils_error_at(rc, "the next %" PRIu64 " are either all committed or all absent",
                              load->done - load->committed);
    if (rc != FTK_OK)
        return rc;
    load->committed = load->done;
    rc = utils_txn_begin(&load->session);
    return rc == FTK_OK ? input_table_use(load->table, load->session.txn) : rc;
}

static ftk_status
record_store(const struct load *load, const kiln_record *record, uint64_t id)
{
    bool insert = utils_given(&load->call, UTILS_INSERT);

    if (load->session.mirror != NULL)
        return utils_mirror_record_load(&load->session, load->container, record, id, insert);
    if (load->table != NULL)
        return input_table_store(load->table, record, id, !insert);
    if (id == 0 || insert)
        return kiln_record_add(load->session.txn, load->container, record, &id);
    return kiln_record_upsert(load->session.txn, load->container, id, record, NULL);
}

static ftk_status
records_store(struct load *load)
{
    uint64_t batch = load->options.batch, id;
    const kiln_record *record;
    ftk_status rc;

    while ((rc = utils_input_next(load->input, load->session.txn, &record, &id)) == FTK_OK &&
           record != NULL) {
        load->done++;
        if (load->may_suggest)
            utils_gain_add(&load->gain, record);
        if (load->dry_run)
            continue;
        if (load->done <= utils_batch_resumed(&load->session)) {
            load->committed = load->done;
            continue;
        }
        rc = record_store(load, record, utils_given(&load->call, UTILS_NEW_IDS) ? 0 : id);
        if (utils_mirror_load_failed(load->session.mirror))
            break;
        if (rc != FTK_OK)
            FTK_TRY(utils_error_at(rc, "%s %" PRIu64, utils_input_line_unit(load->input),
                                   utils_input_line(load->input)));
        if (batch != 0 && load->done % batch == 0)
            FTK_TRY(batch_commit(load));
    }
    if (rc == FTK_OK && !load->dry_run)
        rc = batch_commit(load);
out:
    return rc;
}

static ftk_status
compression_prepare(struct load *load)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn = load->session.txn;
    ftk_status rc;

    if (utils_given(&load->call, UTILS_COMPRESS)) /* its first use changes the data format */
        return load->dry_run ? FTK_OK
                             : kiln_container_compress(txn, load->container, KILN_COMPRESS_ON);
    rc = kiln_container_compression(txn, load->container, KILN_MEASURE_NONE, &info);
    load->may_suggest = !info.enabled && !utils_given(&load->call, UTILS_JSON) &&
                        (load->options.infer || utils_is_terminal(STDERR_FILENO));
    return rc;
}

static void
compression_suggest(const struct load *load)
{
    const double factor = utils_gain_estimate(&load->gain);

    if (factor >= GAIN_WORTH_A_NOTE)
        fprintf(stderr, "note: compression would shrink these records about %.1f times; %s\n",
                factor, load->dry_run ? "add --compress" : "see kiln help compress");
}

static ftk_status
records_load(struct load *load)
{
    kiln_txn *txn = load->session.txn;
    ftk_status rc;

    FTK_TRY((load->options.create ? kiln_container_define : kiln_container_find)(
        txn, load->call.arguments[1], &load->container));
    FTK_TRY(compression_prepare(load));
    FTK_TRY(utils_input_bind(load->input, txn, load->container));
    if (!utils_given(&load->call, UTILS_JSON) && (load->options.infer || load->dry_run))
        utils_input_report(load->input, load->dry_run ? stdout : stderr);
    load->progress = utils_progress_begin(&load->call, "bytes");
    load->loading = true;
    FTK_TRY(input_table_open(load->session.db, txn, load->call.arguments[1], &load->table));
    rc = records_store(load);
    utils_progress_end(&load->progress);
out:
    input_table_close(load->table);
    return rc;
}

/* A dry run defines its fields in a transaction that it aborts.  It creates no database. */
static int
session_begin(struct load *load)
{
    kiln_options options = KILN_OPTIONS_INIT;
    struct utils_session *session = &load->session;
    char data[PATH_MAX];
    struct stat info;
    kiln_status status;

    snprintf(data, sizeof(data), "%s/data.kdb", load->call.arguments[0]);
    if (!load->dry_run || !load->options.create || load->call.shell != NULL ||
        load->call.mirror != NULL || stat(data, &info) == 0)
        return utils_begin_database(&load->call, KILN_WRITE, session);
    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    *session = (struct utils_session){.kind = KILN_WRITE};
    status = kiln_open("dry-run", &options, &session->db);
    if (status != KILN_OK)
        return utils_fail(&load->call, status, "--dry-run");
    status = utils_txn_begin(session);
    return status == KILN_OK ? UTILS_OK : utils_end_with(&load->call, session, status);
}

static int
answer_print(const struct load *load)
{
    json_t *report;

    if (!load->dry_run)
        return utils_change_answer(&load->call, "count", load->committed);
    if (!utils_given(&load->call, UTILS_JSON)) {
        printf("records    %" PRIu64 "\n", load->done);
        return UTILS_OK;
    }
    report = utils_input_report_json(load->input);
    ftk_json_set(&report, "count", ftk_json_count(load->done));
    return utils_json_print(&load->call, report);
}

static int
load_fail(const struct load *load, ftk_status status)
{
    const char *path = load->options.name;
    uint64_t committed = load->committed, open = 0;
    char others[64] = "";

    if (load->session.mirror != NULL)
        open = utils_mirror_load_settle(load->session.mirror, &committed);
    if (open > 0)
        snprintf(others, sizeof(others), ", and any of the next %" PRIu64 " may be", open);
    /* Not through utils_error_at, which would truncate a long message before its remedy. */
    return utils_complain(&load->call, "%s: %" PRIu64 " records are committed%s: %s (%s)",
                          path != NULL ? path : load->call.arguments[0], committed, others,
                          ftk_error_last()->status == status ? ftk_error_last()->text
                                                             : kiln_status_text(status),
                          kiln_status_name(status));
}

/* The survey comes first, so a malformed file creates no database and keeps no writer waiting. */
static int
load_run(struct load *load, int fd)
{
    ftk_status status;
    int result;

    load->progress = utils_progress_begin(&load->call, "bytes");
    load->progress.stage = "checking ";
    status = utils_input_open(fd, &load->options, &load->input);
    utils_progress_end(&load->progress);
    if (status != FTK_OK)
        return load_fail(load, status);
    result = session_begin(load);
    if (result != UTILS_OK)
        return result;
    status = records_load(load);
    if (status != FTK_OK)
        result = load_fail(load, status);
    utils_txn_abort(&load->session);
    if (result == UTILS_OK && !load->dry_run)
        utils_compression_finish_or_warn(&load->call, &load->session);
    result = utils_end(&load->call, &load->session, result);
    if (result == UTILS_OK)
        result = answer_print(load);
    if (result == UTILS_OK) {
        fflush(stdout);
        utils_input_notes(load->input, stderr);
        compression_suggest(load);
    }
    return result;
}

int
utils_record_load(const struct utils_call *call)
{
    const char *path = call->argument_count > 2 ? call->arguments[2] : NULL;
    struct load load = {.call = *call, .dry_run = utils_given(call, UTILS_DRY_RUN)};
    bool named = path != NULL && strcmp(path, "-") != 0 && !utils_is_served(call);
    int fd, result;

    if (path != NULL)
        load.call.values[UTILS_CREATE] = "";
    if (!options_take(&load, path))
        return UTILS_USAGE;
    fd = named ? open(path, O_RDONLY | O_CLOEXEC) : fileno(stdin);
    if (fd < 0)
        return utils_complain(call, "%s: %s", named ? path : "standard input", strerror(errno));
    result = load_run(&load, fd);
    utils_input_close(load.input);
    utils_gain_release(&load.gain);
    if (named)
        close(fd);
    return result;
}
