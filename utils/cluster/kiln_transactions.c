/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_transactions.c -- lists the open transactions of a cluster, or cancels one.
 *
 * Each database has its own leader, and followers serve stale reads.  So the command asks every
 * member, and needs no leader.  A transaction's id is NODE.NUMBER.
 */
#include "utils/cluster/kiln_transactions.h"

#include <stdlib.h>
#include <string.h>

#include "ftk/json.h"
#include "ftk/number.h"
#include "utils/cluster/kiln_cluster_job.h"
#include "utils/formats/kiln_grid.h"

#define DIGITS "0123456789"

/* Each is a title, and the member of a transaction that it shows. */
static const char *const columns[][2] = {
    {"id", "id"},           {"database", "database"},   {"user", "user"},
    {"address", "address"}, {"kind", "kind"},           {"age", "age_ms"},
    {"state", "state"},     {"for", "state_ms"},        {"lock", "holds_lock"},
    {"rows", "holds_rows"}, {"waits for", "waits_for"}, {"statement", "statement"}};

/* Without a transaction, it adds the header. */
static void
row_add(struct utils_grid *grid, const json_t *transaction)
{
    for (size_t i = 0; i < sizeof(columns) / sizeof(*columns); i++) {
        const json_t *value = json_object_get(transaction, columns[i][1]);
        const char *text = transaction == NULL ? columns[i][0] : json_string_value(value);
        char number[FTK_NUMBER_TEXT_MAX];

        if (json_is_integer(value))
            text = ftk_seconds_text(number, json_number_value(value) / 1000);
        else if (text == NULL)
            text = json_is_true(value) ? "held" : "-";
        utils_grid_add(grid, (struct utils_grid_cell){i,
                                                      transaction == NULL,
                                                      json_is_integer(value),
                                                      {(const uint8_t *)text, strlen(text)}});
    }
}

static int
table_print(const struct utils_call *call, const json_t *list)
{
    struct utils_grid grid = {.width_max = 80};
    struct ftk_buffer text = {0};
    int result = UTILS_OK;

    row_add(&grid, NULL);
    for (size_t i = 0; i < json_array_size(list); i++) {
        row_add(&grid, json_array_get(list, i));
        (void)utils_grid_row_end(&grid);
    }
    if (utils_grid_write(&grid, &text) == FTK_OK)
        fwrite(text.bytes, 1, text.size, stdout);
    else
        result = utils_complain(call, "%s", ftk_error_last()->text);
    utils_grid_release(&grid);
    ftk_buffer_release(&text);
    return result;
}

/* With a `number` it cancels that transaction.  Otherwise it adds the member's to `list`. */
static int
member_ask(struct utils_job *job, const struct utils_view *view, const struct utils_member *member,
           const char *number, json_t *list)
{
    struct client_channel *channel = &job->remote.channel;
    json_t *reply = NULL, *own;
    json_int_t omitted;
    ftk_status rc = client_node_ask(
        channel, member->id == view->id ? view->address : member->client,
        CLIENT_WORDS("KILN.DB", "TRANSACTIONS", number != NULL ? "CANCEL" : NULL, number),
        number != NULL ? KILN_REPLY_NULL : KILN_REPLY_BYTES);

    if (rc == FTK_OK && number == NULL) {
        reply = json_loads(channel->reply->data, 0, NULL);
        if (json_unpack(reply, "{so,sI}", "transactions", &own, "omitted", &omitted) != 0 ||
            json_array_extend(list, own) != 0)
            rc = FTK_FAIL(FTK_INVALID, "cannot read the reply as a list of transactions");
        else if (omitted > 0)
            rc = FTK_FAIL(FTK_TOOBIG, "%" JSON_INTEGER_FORMAT " more are not listed", omitted);
    }
    json_decref(reply);
    if (rc == FTK_OK)
        return UTILS_OK;
    return utils_complain(job->call, "node %" PRIu64 ": %s", member->id, ftk_error_last()->text);
}

static int
transactions_list(struct utils_job *job, const struct utils_view *view)
{
    json_t *list = json_array();
    int result = UTILS_OK, printed;

    for (const struct utils_member *at = view->members; at < view->members + view->count; at++)
        if (!at->embedded && member_ask(job, view, at, NULL, list) != UTILS_OK)
            result = UTILS_FAILED;
    printed = utils_given(job->call, UTILS_JSON) ? utils_json_print(job->call, json_incref(list))
                                                 : table_print(job->call, list);
    json_decref(list);
    return result != UTILS_OK ? result : printed;
}

static int
transaction_cancel(struct utils_job *job, const struct utils_view *view, const char *id)
{
    const struct utils_member *member = utils_view_member(view, strtoull(id, NULL, 10));

    if (member == NULL)
        return utils_complain(job->call, "cannot cancel %s: the cluster has no such node", id);
    if (member_ask(job, view, member, strchr(id, '.') + 1, NULL) != UTILS_OK)
        return UTILS_FAILED;
    printf("transaction %s is canceled, unless it commits first\n", id);
    return UTILS_OK;
}

static bool
is_id(const char *text)
{
    const char *dot = text + strspn(text, DIGITS);

    return dot > text && dot[0] == '.' && dot[1] != 0 && dot[1 + strspn(dot + 1, DIGITS)] == 0;
}

int
utils_cluster_transactions(const struct utils_call *call)
{
    const char *id = call->argument_count > 1 ? call->arguments[1] : NULL;
    struct utils_view view;
    struct utils_job job;
    ftk_status rc;
    int result;

    if ((id != NULL) != utils_given(call, UTILS_CANCEL) ||
        (id != NULL && (!is_id(id) || utils_given(call, UTILS_JSON))))
        return utils_usage_fault(call, "to cancel a transaction, give only --cancel and its id, "
                                       "such as 1.25");
    if ((result = utils_job_begin(call, call->arguments[0], &job)) != UTILS_OK)
        return utils_job_end(&job, result);
    if ((rc = utils_leader_view(&job.remote, &view)) != FTK_OK && rc != FTK_NOTFOUND)
        result = utils_complain(call, "%s", ftk_error_last()->text);
    else
        result = id != NULL ? transaction_cancel(&job, &view, id) : transactions_list(&job, &view);
    return utils_job_end(&job, result);
}
