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

    static_assert(sizeof(client->user) > USERS_NAME_MAX, "a name fits");
    static_assert(sizeof(client->database) > CATALOG_NAME_MAX, "a name fits");
    static_assert(sizeof(client->address) == sizeof(session->address), "an address fits");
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

const struct row_client *
server__row_client(const struct session *session, struct row_client *client)
{
    const char *user = server__user_name(session);

    static_assert(sizeof(client->user) > USERS_NAME_MAX, "a name fits");
    static_assert(sizeof(client->address) == sizeof(session->address), "an address fits");
    memcpy(client->user, user, strlen(user) + 1);
    memcpy(client->address, session->address, sizeof(client->address));
    return client;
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
    const bool waits = view->lock == WRITER_WAITS || view->waits_for_row;
    const char *state = waits ? "waiting" : view->runs ? "running" : "idle";
    uint64_t now_ns = ftk_clock_ns(), awaited = view->awaited;
    char statement[ACTIVITY_TEXT_BYTES];

    for (size_t i = 0; view->lock == WRITER_WAITS && i < holders->size / sizeof(*holder); i++)
        if (holder[i].client->group == view->client->group)
            awaited = holder[i].id;
    activity_statement(activity, statement);
    return json_pack("{so,ss,ss,ss,ss,sI,ss,sI,sb,sb,so,ss}", "id", id_json(server, view->id),
                     "database", view->client->database, "user", view->client->user, "address",
                     view->client->address, "kind", kinds[view->kind], "age_ms",
                     (json_int_t)((now_ns - view->begun_ns) / 1000000), "state", state, "state_ms",
                     (json_int_t)((now_ns - view->state_ns) / 1000000), "holds_lock",
                     view->lock == WRITER_HOLDS, "holds_rows", view->holds_rows, "waits_for",
                     id_json(server, awaited), "statement", statement);
}

/* A visit of the clients' transactions that have row locks in this node's partitions. */
struct owners_visit {
    struct command *command;
    json_t **list; /* NULL: cancel `id` */
    json_int_t *omitted;
    uint64_t id;
    bool has_found, is_refused;
};

static json_t *
owner_json(const struct server *server, const struct row_owner_view *view, const char *database)
{
    const json_int_t age_ms = (json_int_t)(server->now_ms - view->begun_ms);

    return json_pack(
        "{so,ss,ss,ss,ss,sI,ss,sI,sb,sb,so,ss}", "id", id_json(server, view->id), "database",
        database, "user", view->client.user, "address", view->client.address, "kind", "partition",
        "age_ms", age_ms, "state", view->waits ? "waiting" : "idle", "state_ms",
        (json_int_t)(server->now_ms - view->heard_ms), "holds_lock", false, "holds_rows",
        view->held > 0, "waits_for", id_json(server, view->awaited), "statement", "");
}

static void
owners_visit(void *context, uint32_t group, struct row_locks *locks)
{
    struct owners_visit *visit = context;
    struct server *server = visit->command->server;
    const struct layout_database *database =
        layout_find_group(node_layout(server->options.node), group);
    struct activity_client client = {0};
    struct ftk_buffer views = {0};

    if (database == NULL)
        return;
    snprintf(client.database, sizeof(client.database), "%s", database->name);
    row_locks_list(locks, server->now_ms, &views);
    for (size_t i = 0; i < views.size / sizeof(struct row_owner_view); i++) {
        const struct row_owner_view *view = (const struct row_owner_view *)(void *)views.bytes + i;

        memcpy(client.user, view->client.user, sizeof(client.user));
        const bool may_see = is_visible(visit->command->session, &client);

        visit->has_found |= view->id == visit->id;
        visit->is_refused |= view->id == visit->id && !may_see;
        if (!may_see)
            continue;
        if (view->id == visit->id)
            (void)row_locks_leave(locks, view->id);
        else if (visit->list != NULL && json_array_size(*visit->list) < LISTED_MAX)
            ftk_json_append(visit->list, owner_json(server, view, client.database));
        else if (visit->list != NULL)
            ++*visit->omitted;
    }
    ftk_buffer_release(&views);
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
    commit_driver_row_locks_each(&command->server->commits, owners_visit,
                                 &(struct owners_visit){command, &list, .omitted = &omitted});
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
    struct owners_visit owners = {command, .id = id};
    struct activity *at = NULL;

    while ((at = activity_next(at, &view)) != NULL && view.id != id)
        continue;
    if (at == NULL)
        commit_driver_row_locks_each(&command->server->commits, owners_visit, &owners);
    if (at == NULL && !owners.has_found) {
        resp_error(command->out, "NOTFOUND there is no such transaction; it may have ended");
    } else if (at != NULL ? !is_visible(command->session, view.client) : owners.is_refused) {
        resp_error(command->out, "NOPERM canceling another user's transaction needs the admin "
                                 "right on its database");
    } else if (at == NULL) {
        ftk_log(command->server->options.log, FTK_LOG_INFO,
                "user %s releases the row locks of transaction %" PRIu32 ".%" PRIu64,
                server__user_name(command->session), command->server->id, id);
        server__ok(command);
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
