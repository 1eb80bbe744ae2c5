/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_activity.c -- KILN.DB TRANSACTIONS; see server_activity.h. */
#include "replication/server/server_activity.h"

#include "ftk/clock.h"
#include "ftk/json.h"
#include "replication/server/server_partitions.h"
#include "replication/server/server_status.h"

enum { LISTED_MAX = 1000 }; /* besides the holders of locks; it bounds the loop's work */

/* ---- opening ---- */

static struct activity *
client_open(const struct session *session, struct activity_client *client)
{
    const char *user = server__user_name(session);

    _Static_assert(sizeof(client->user) > USERS_NAME_MAX, "a name fits");
    _Static_assert(sizeof(client->database) > CATALOG_NAME_MAX, "a name fits");
    _Static_assert(sizeof(client->address) == sizeof(session->address), "an address fits");
    memcpy(client->user, user, strlen(user) + 1);
    memcpy(client->address, session->address, sizeof(client->address));
    return activity_open(client);
}

struct activity *
session_activity_open(const struct session *session, void (*cancel)(void *context), void *context)
{
    struct activity_client client = {
        .group = session->shell.group, .cancel = cancel, .context = context};

    (void)server__shell_database(session, client.database);
    return client_open(session, &client);
}

/* A writer that is only `canceled` would still commit if it is short. */
static void
task_cancel(void *context)
{
    struct server_task *task = context;

    task->revoked = true;
    task->canceled = true;
}

struct activity *
server__task_activity(const struct command *command, uint32_t group)
{
    struct server_task *task = command->session->task;
    bool is_sql = strcmp(command->session->command_last, "kiln.sql") == 0;

    if (!is_sql && !task->owner.writes)
        return NULL;
    struct activity_client client = {
        .group = group, .is_queued = task->owner.writes, .cancel = task_cancel, .context = task};
    struct activity *activity;

    memcpy(client.database, task->database, sizeof(task->database));
    activity = client_open(command->session, &client);
    activity_begin(activity, ACTIVITY_BATCH,
                   is_sql ? command->arguments[2].bytes : users_span("KILN.TXN"));
    return activity;
}

/* ---- the command ---- */

static bool
is_visible(struct session *session, const struct activity_client *client)
{
    return strcmp(client->user, server__user_name(session)) == 0 ||
           server__right_on(session, users_span(client->database)) == USERS_ADMIN;
}

static json_t *
id_json(const struct server *server, uint64_t id)
{
    return id != 0 ? json_sprintf("%" PRIu32 ".%" PRIu64, server->id, id) : json_null();
}

static json_t *
transaction_json(const struct server *server, struct activity *activity,
                 const struct activity_view *view, const struct ftk_buffer *holders)
{
    static const char *const kinds[] = {"sql", "concurrent", "batch"};
    const struct activity_view *holder = (const void *)holders->bytes;
    const char *state = view->lock == WRITER_WAITS ? "waiting" : view->runs ? "running" : "idle";
    uint64_t now_ns = ftk_clock_ns(), awaited = 0;
    char statement[ACTIVITY_TEXT_BYTES];

    for (size_t i = 0; view->lock == WRITER_WAITS && i < holders->size / sizeof(*holder); i++)
        if (holder[i].client->group == view->client->group)
            awaited = holder[i].id;
    activity_statement(activity, statement);
    return json_pack(
        "{so,ss,ss,ss,ss,sI,ss,sI,sb,so,ss}", "id", id_json(server, view->id), "database",
        view->client->database, "user", view->client->user, "address", view->client->address,
        "kind", kinds[view->kind], "age_ms", (json_int_t)((now_ns - view->begun_ns) / 1000000),
        "state", state, "state_ms", (json_int_t)((now_ns - view->state_ns) / 1000000), "holds_lock",
        view->lock == WRITER_HOLDS, "waits_for", id_json(server, awaited), "statement", statement);
}

static void
transactions_list(struct command *command)
{
    struct ftk_buffer holders = {0};
    struct activity_view view;
    json_t *list = json_array();
    json_int_t omitted = 0;

    for (struct activity *at = NULL; (at = activity_next(at, &view)) != NULL;)
        if (view.lock == WRITER_HOLDS)
            ftk_buffer_add(&holders, &view, sizeof(view));
    for (struct activity *at = NULL; (at = activity_next(at, &view)) != NULL;) {
        if (!is_visible(command->session, view.client))
            continue;
        if (json_array_size(list) < LISTED_MAX || view.lock == WRITER_HOLDS)
            ftk_json_append(&list, transaction_json(command->server, at, &view, &holders));
        else
            omitted++;
    }
    if (holders.failed)
        ftk_json_append(&list, NULL);
    command->server->work -= (int64_t)json_array_size(list);
    server__json(command, json_pack("{so,sI}", "transactions", list, "omitted", omitted));
    ftk_buffer_release(&holders);
}

static void
transaction_cancel(struct command *command, uint64_t id)
{
    struct activity_view view;
    struct activity *at = NULL;

    while ((at = activity_next(at, &view)) != NULL && view.id != id)
        continue;
    if (at == NULL) {
        resp_error(command->out, "NOTFOUND there is no such transaction; it may have ended");
    } else if (!is_visible(command->session, view.client)) {
        resp_error(command->out, "NOPERM canceling another user's transaction needs the admin "
                                 "right on its database");
    } else {
        ftk_log(command->server->options.log, FTK_LOG_INFO,
                "user %s cancels transaction %" PRIu32 ".%" PRIu64 " of user %s at %s on %s",
                server__user_name(command->session), command->server->id, id, view.client->user,
                view.client->address, view.client->database);
        activity_cancel(at);
        server__ok(command);
    }
}

void
server__db_transactions(struct command *command)
{
    int64_t id;

    if (command->count == 2)
        transactions_list(command);
    else if (command->count != 4 || !server__is(command->arguments[2].bytes, "cancel"))
        server__syntax_error(command);
    else if (server__integer(command, 3, &id))
        transaction_cancel(command, (uint64_t)id);
}
