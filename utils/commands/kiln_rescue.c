/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/commands/kiln_rescue.c -- kiln copy and kiln rescue: a new database is made from another
 * one.
 */
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/json.h"
#include "load/base/kiln_text.h"
#include "utils/base/kiln_command.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/formats/kiln_record_json.h"

struct report {
    const struct utils_call *call;
    struct utils_progress progress;
    bool failed; /* a line could not be made */
};

/* The first signal cancels, so that nothing is left behind; a second one ends the program. */
static struct report
report_begin(const struct utils_call *call, const char *unit)
{
    if (call->shell == NULL)
        utils_endings_catch();
    return (struct report){call, utils_progress_begin(call, unit), false};
}

static int
report_progress(void *context, uint64_t done, uint64_t total)
{
    return utils_progress_show(&((struct report *)context)->progress, done, total);
}

static void
report_warn(void *context, const char *text)
{
    const struct report *report = context;

    utils_progress_end(&report->progress);
    (void)utils_complain(report->call, "warning: %s", text);
}

int
utils_copy(const struct utils_call *call)
{
    const struct ftk_number_rule sizes = {FTK_NUMBER_SIZE, 4096, 65536};
    kiln_copy_options options = KILN_COPY_OPTIONS_INIT;
    struct utils_call source = *call;
    struct utils_session session;
    struct report report;
    uint64_t page_bytes = 0;
    kiln_status status;
    int result;

    if (!utils_number(call, UTILS_PAGE_SIZE, sizes, &page_bytes))
        return UTILS_USAGE;
    options.page_bytes = (uint32_t)page_bytes;
    options.progress = report_progress;
    options.warn = report_warn;
    options.context = &report;
    source.argument_count = 1; /* the second is no collection */
    result = utils_begin(&source, KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    options.flags = utils_given(call, UTILS_DECRYPT) ? KILN_COPY_DECRYPTED : 0;
    status = utils_secret_new(call, &options.secret);
    report = report_begin(call, "keys");
    if (status == KILN_OK)
        status = kiln_copy(session.db, call->arguments[1], &options);
    utils_progress_end(&report.progress);
    if (status != KILN_OK)
        result = utils_fail(call, status, call->arguments[1]);
    return utils_end(call, &session, result);
}

/* ---- rescue ---------------------------------------------------------------------------------- */

static const char *const kind_names[] = {
    [KILN_LOSS_NONE] = "harmless",        [KILN_LOSS_KEYS] = "keys",
    [KILN_LOSS_VALUE] = "value",          [KILN_LOSS_COLLECTIONS] = "collections",
    [KILN_LOSS_UNPLACED] = "unplaced",    [KILN_LOSS_COMMITS] = "commits",
    [KILN_LOSS_HEADER] = "header",        [KILN_LOSS_RECORDS] = "records",
    [KILN_LOSS_DEFINITION] = "definition"};

static void
key_write(const char *before, kiln_slice key, const char *open_end)
{
    printf("%s%s", before, key.data == NULL ? open_end : "\"");
    if (key.data == NULL)
        return;
    load_write_escaped(stdout, key.data, key.size);
    putchar('"');
}

static void
loss_write(void *context, const kiln_loss *loss)
{
    unsigned long long first = loss->first, last = loss->last, count = loss->count;

    (void)context;
    printf("%s: ", kind_names[loss->kind]);
    if (loss->container != 0)
        printf("container %u: ", loss->container);
    else if (loss->coll != 0)
        key_write("collection ", (kiln_slice){loss->name, strlen(loss->name)}, ""), printf(": ");
    if (loss->kind == KILN_LOSS_KEYS) {
        key_write("from ", loss->low, "the first");
        key_write(loss->high.data != NULL ? " to before " : " to ", loss->high, "the last");
    } else if (loss->kind == KILN_LOSS_VALUE) {
        key_write("key ", loss->low, "");
    } else if (loss->kind == KILN_LOSS_RECORDS || loss->kind == KILN_LOSS_COLLECTIONS) {
        printf("%s %llu to ", loss->kind == KILN_LOSS_RECORDS ? "ids" : "numbers", first);
        printf(last == UINT64_MAX ? "the last" : "%llu", last);
    } else if (loss->kind == KILN_LOSS_COMMITS) {
        printf("from LSN %llu on, with %llu intact commits after the gap", first, count);
    } else {
        printf("%s\n", loss->text);
        return;
    }
    if (count > 0 && loss->kind != KILN_LOSS_COMMITS)
        printf(", %llu missing", count);
    printf(": %s\n", loss->text);
}

/* Two digits a byte; null: an open end. */
static json_t *
key_to_json(kiln_slice key)
{
    char text[2 * KILN_KEY_MAX + 1] = "";

    if (key.data == NULL)
        return json_null();
    load_put_hex(text, key.data, key.size < KILN_KEY_MAX ? key.size : KILN_KEY_MAX);
    return json_string(text);
}

/* A name is any bytes, and words may have one: what is no UTF-8 is given as a key is. */
static json_t *
text_to_json(const char *text)
{
    json_t *string = json_string(text);

    return string != NULL ? string
                          : json_pack("{so}", "hex", key_to_json((kiln_slice){text, strlen(text)}));
}

static void
line_write(struct report *report, json_t *object)
{
    report->failed |= !ftk_json_print(stdout, object, 0);
}

static void
loss_write_json(void *context, const kiln_loss *loss)
{
    line_write(context,
               json_pack("{ss sI so so so sI so so sI so}", "loss", kind_names[loss->kind],
                         "collection", (json_int_t)loss->coll, "name", text_to_json(loss->name),
                         "low", key_to_json(loss->low), "high", key_to_json(loss->high),
                         "container", (json_int_t)loss->container, "first",
                         utils_id_to_json(loss->first), "last", utils_id_to_json(loss->last),
                         "count", (json_int_t)loss->count, "text", text_to_json(loss->text)));
}

static void
result_write(const struct utils_call *call, struct report *report, const kiln_rescue_result *result)
{
    if (utils_given(call, UTILS_JSON)) {
        line_write(report,
                   json_pack("{sI sI sI sI sI sI}", "losses", (json_int_t)result->losses,
                             "collections", (json_int_t)result->collections, "keys",
                             (json_int_t)result->keys, "keys_found", (json_int_t)result->keys_found,
                             "keys_unplaced", (json_int_t)result->keys_unplaced, "commits",
                             (json_int_t)result->commits));
        return;
    }
    printf(
        "%s: %llu keys and records (%llu found by a scan), %llu more in lost+found, %llu commits "
        "of the log; ",
        call->arguments[1], (unsigned long long)result->keys,
        (unsigned long long)result->keys_found, (unsigned long long)result->keys_unplaced,
        (unsigned long long)result->commits);
    if (result->losses == 0)
        puts("nothing is lost");
    else
        printf("losses: %llu\n", (unsigned long long)result->losses);
}

static kiln_status
rescue_when_free(const struct utils_call *call, const kiln_rescue_options *options,
                 kiln_rescue_result *result)
{
    const uint64_t ms = 1000000, until = ftk_clock_ns() + call->wait_ms * ms;

    for (;;) {
        kiln_status status = kiln_rescue(call->arguments[0], call->arguments[1], options, result);
        if (status != KILN_INUSE || ftk_clock_ns() >= until || utils_interrupted())
            return status;
        ftk_clock_sleep_ns(20 * ms);
    }
}

int
utils_rescue(const struct utils_call *call)
{
    struct report report = report_begin(call, "bytes");
    kiln_rescue_options options = KILN_RESCUE_OPTIONS_INIT;
    kiln_rescue_result result = KILN_RESCUE_RESULT_INIT;
    kiln_status status;

    options.rfl_dir = call->values[UTILS_RFL_DIR];
    options.loss = utils_given(call, UTILS_JSON) ? loss_write_json : loss_write;
    options.progress = report_progress;
    options.warn = report_warn;
    options.context = &report;
    status = utils_secret_of_dir(call, call->arguments[0], UTILS_SECRET_OPENS, &options.secret);
    if (status == KILN_OK)
        status = rescue_when_free(call, &options, &result);
    utils_progress_end(&report.progress);
    if (status != KILN_OK)
        return utils_fail(call, status, call->arguments[0]);
    result_write(call, &report, &result);
    if (report.failed)
        return utils_complain(call, "%s was created, but the report is incomplete",
                              call->arguments[1]);
    return result.losses == 0 ? UTILS_OK : UTILS_LOSSES;
}
