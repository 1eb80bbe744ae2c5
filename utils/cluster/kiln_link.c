/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_link.c -- see kiln_link.h. */
#include "utils/cluster/kiln_link.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/client_command.h"
#include "client/sql/client_sql_script.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "ftk/temp_file.h"
#include "utils/base/kiln_diversion.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_remote.h"
#include "utils/mirror/kiln_mirror.h"

#define SAVEPOINT "kiln_shell"

enum { REPLY_MS = 10000 }; /* of a node, to the first request */

struct utils_link {
    struct utils_remote remote;
    kiln_client_session *session; /* NULL until its first use */
    bool creates;                 /* the database, if it is missing */
    bool is_partitioned;          /* and the address names no single partition */
    enum utils_link_txn txn;      /* as the user has begun it; never UTILS_LINK_LOST */
    bool could_write;             /* the session's setting before that transaction */
};

/* ---- opening ---- */

/* The map also has the members, so a command survives the loss of the only node it was given. */
static ftk_status
map_learn(struct utils_link *link, struct client_target target)
{
    struct client_channel *channel = &link->remote.channel;
    const struct partition_name *name = &link->remote.name;
    struct partition_map map = {0};
    ftk_status rc;

    FTK_TRY(client_channel_route(channel, target, CLIENT_WORDS("KILN.DB", "MAP", name->database),
                                 KILN_REPLY_BYTES));
    FTK_TRY(partition_map_decode(client_reply_span(channel->reply), &map));
    link->is_partitioned = map.partitioned && name->partition == PARTITION_NONE;
    for (uint32_t i = 0; i < map.node_count; i++)
        (void)client_member_add(channel->client, map.nodes[i].address);
out:
    partition_map_release(&map);
    return rc;
}

static ftk_status
database_find(struct utils_link *link, uint64_t patience_ms)
{
    const struct client_target leader = {CLIENT_TO_LEADER, .patience_ms = patience_ms};
    char name[PARTITION_NAME_BYTES];
    ftk_status rc =
        map_learn(link, (struct client_target){CLIENT_TO_MEMBERS, .patience_ms = patience_ms});

    if (rc != FTK_NOTFOUND || !link->creates)
        return rc;
    partition_name_format(&link->remote.name, name);
    rc = client_channel_route(&link->remote.channel, leader,
                              CLIENT_WORDS("KILN.DB", "CREATE", name), KILN_REPLY_NULL);
    if (rc != FTK_OK && rc != FTK_EXISTS)
        return rc;
    return map_learn(link, leader);
}

static bool
is_uninterrupted(void *context)
{
    (void)context;
    return !utils_interrupted();
}

/* Unlike the client's calls, this gives up at once if no node can be reached. */
static int
database_reach(const struct utils_call *call, struct utils_link *link)
{
    const bool is_bounded = utils_given(call, UTILS_TIMEOUT);
    const uint64_t patience_ms = is_bounded ? call->timeout_ms : UTILS_PATIENCE_MS;
    struct client_channel *channel = &link->remote.channel;
    const char *cause;
    int result = UTILS_OK;

    channel->continues = is_uninterrupted;
    channel->deadline_ms = ftk_clock_ns() / 1000000 + patience_ms;
    if (database_find(link, patience_ms) != FTK_OK) {
        cause = ftk_error_last()->text;
        if (channel->reply != NULL && channel->reply->type == KILN_REPLY_ERROR)
            cause = utils_reply_message(channel->reply);
        result = utils_complain(call, "%s: %s", call->arguments[0], cause);
    }
    client_channel_close(channel);
    return result;
}

static bool
names_input(const struct utils_call *call)
{
    return (call->command->flags & UTILS_NAMES_INPUT) != 0 &&
           call->argument_count > call->command->arguments_min;
}

static int
link_prepare(const struct utils_call *call, struct utils_link *link)
{
    static const enum utils_option local[] = {UTILS_CACHE, UTILS_RFL_DIR, UTILS_WAIT};
    int result;

    for (size_t i = 0; i < sizeof(local) / sizeof(local[0]); i++) {
        if (utils_given(call, local[i])) {
            utils_complain(call, "--%s needs a directory, not an address",
                           utils_options[local[i]].name);
            return UTILS_USAGE;
        }
    }
    result = utils_remote_open_url(call, call->arguments[0], REPLY_MS, &link->remote);
    if (result != UTILS_OK)
        return result;
    if (link->remote.name.database[0] == 0) {
        utils_complain(call, "%s: the address must end with /DATABASE", call->arguments[0]);
        return UTILS_USAGE;
    }
    client_any_lag_take(utils_link_client(link)); /* only --stale makes stale reads */
    link->creates =
        (utils_given(call, UTILS_CREATE) || names_input(call)) && !utils_given(call, UTILS_DRY_RUN);
    return database_reach(call, link);
}

int
utils_link_open(const struct utils_call *call, struct utils_link **link_out)
{
    int result;

    if ((*link_out = calloc(1, sizeof(**link_out))) == NULL)
        return utils_complain(call, "out of memory for a connection");
    if ((result = link_prepare(call, *link_out)) != UTILS_OK) {
        utils_link_close(*link_out);
        *link_out = NULL;
    }
    return result;
}

void
utils_link_close(struct utils_link *link)
{
    if (link == NULL)
        return;
    kiln_client_session_close(link->session);
    utils_remote_close(&link->remote);
    free(link);
}

kiln_client *
utils_link_client(const struct utils_link *link)
{
    return link->remote.channel.client;
}

int
utils_link_session(const struct utils_call *call, struct utils_link *link,
                   kiln_client_session **session_out)
{
    const struct utils_call *outer = call->shell != NULL ? call->shell->call : call;
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    ftk_status rc = FTK_OK;

    if (!utils_given(outer, UTILS_READ_ONLY))
        options.flags |= KILN_CLIENT_WRITE;
    if (utils_given(outer, UTILS_STALE))
        options.flags |= KILN_CLIENT_STALE;
    if (link->remote.name.partition != PARTITION_NONE) {
        options.flags |= KILN_CLIENT_PARTITION;
        options.partition = link->remote.name.partition;
    }
    if (link->session == NULL)
        rc = client_session_open(utils_link_client(link), &options, &link->session);
    *session_out = link->session;
    return rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, outer->arguments[0]);
}

bool
utils_link_is_encrypted(struct utils_link *link)
{
    return client_is_encrypted(utils_link_client(link));
}

/* ---- the shell's transaction ---- */

enum utils_link_txn
utils_link_txn(const struct utils_link *link)
{
    if (link->txn != UTILS_LINK_IDLE && !client_session_in_transaction(link->session))
        return UTILS_LINK_LOST;
    return link->txn;
}

static uint64_t
due_ms_of(const struct utils_call *call)
{
    return utils_given(call, UTILS_TIMEOUT) ? ftk_clock_ns() / 1000000 + call->timeout_ms : 0;
}

static ftk_status
statement_run(const struct utils_call *call, struct utils_link *link, const char *text)
{
    return client_session_run(link->session,
                              &(struct client_statement){.text = text, .due_ms = due_ms_of(call)});
}

/* A rollback that fails has lost the connection, which ends the transaction too. */
static void
txn_end(const struct utils_call *call, struct utils_link *link)
{
    if (client_session_in_transaction(link->session))
        (void)statement_run(call, link, "ROLLBACK");
    (void)client_session_allow_writes(link->session, link->could_write);
    link->txn = UTILS_LINK_IDLE;
    call->shell->savepoints = 0;
}

/* SQL would take its snapshot only at the first read. */
static ftk_status
snapshot_pin(const struct utils_call *call, struct utils_link *link)
{
    kiln_client_batch *batch = NULL;
    kiln_reply *reply = NULL;
    ftk_status rc;

    FTK_TRY(kiln_client_batch_new(&batch));
    client_batch_add(batch, &(struct ftk_span){(const uint8_t *)"TOKEN", strlen("TOKEN")}, 1);
    rc = client_session_batch(link->session, batch, due_ms_of(call), &reply);
out:
    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    return rc;
}

static int
txn_begin(const struct utils_call *call, struct utils_link *link)
{
    const bool writes =
        !utils_given(call, UTILS_READ_ONLY) && !utils_given(call->shell->call, UTILS_READ_ONLY);
    const bool locks = writes && !link->is_partitioned;
    ftk_status rc;
    int result;

    link->could_write = client_session_allow_writes(link->session, writes);
    link->txn = writes ? UTILS_LINK_WRITING : UTILS_LINK_READING;
    rc = statement_run(call, link, locks ? "BEGIN EXCLUSIVE" : "BEGIN");
    if (rc == FTK_OK && !writes && !link->is_partitioned)
        rc = snapshot_pin(call, link);
    if (rc == FTK_OK)
        return UTILS_OK;
    result = utils_fail(call, rc, call->shell->dir);
    txn_end(call, link);
    return result;
}

static int
txn_finish(const struct utils_call *call, struct utils_link *link, bool commits)
{
    int result = UTILS_OK;
    ftk_status rc;

    if (commits && utils_link_txn(link) == UTILS_LINK_LOST)
        result = utils_complain(call, "the transaction is lost, and has no effect");
    else if (commits && (rc = statement_run(call, link, "COMMIT")) != FTK_OK)
        result = utils_fail(call, rc, "the transaction has ended");
    txn_end(call, link);
    return result;
}

static int
savepoint_change(const struct utils_call *call, struct utils_link *link)
{
    struct utils_shell *shell = call->shell;
    const bool sets = call->command->run == utils_shell_savepoint;
    ftk_status rc;

    if (!sets && shell->savepoints == 0)
        return utils_complain(call, "there is no savepoint; commit and abort end the transaction");
    if (call->command->run == utils_shell_rollback)
        FTK_TRY(statement_run(call, link, "ROLLBACK TO " SAVEPOINT));
    FTK_TRY(statement_run(call, link, sets ? "SAVEPOINT " SAVEPOINT : "RELEASE " SAVEPOINT));
    shell->savepoints = sets ? shell->savepoints + 1 : shell->savepoints - 1;
out:
    return rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, shell->dir);
}

static int
txn_command_run(const struct utils_call *call, struct utils_link *link)
{
    if (call->command->run == utils_shell_begin)
        return txn_begin(call, link);
    if (call->command->run == utils_shell_commit || call->command->run == utils_shell_abort)
        return txn_finish(call, link, call->command->run == utils_shell_commit);
    return savepoint_change(call, link);
}

/* ---- commands ---- */

/* Why the command cannot run now; NULL: it can. */
static const char *
obstacle(const struct utils_call *call, const struct utils_link *link)
{
    if (link->txn != UTILS_LINK_IDLE && link->is_partitioned)
        return "a transaction on a partitioned database takes only SQL; commit or abort it first";
    if (!utils_mirror_writes(call))
        return NULL;
    if (call->shell != NULL && utils_given(call->shell->call, UTILS_READ_ONLY))
        return "this shell is read-only";
    if (link->txn == UTILS_LINK_READING)
        return "this transaction is read-only";
    if (link->remote.name.partition != PARTITION_NONE)
        return "this command can only read a partition; write through the name of its database";
    return NULL;
}

static int
command_run(const struct utils_call *call, struct utils_link *link)
{
    const struct utils_cluster cluster = {
        .client = utils_link_client(link),
        .outer = link->txn != UTILS_LINK_IDLE ? link->session : NULL,
        .timeout_ms = utils_given(call, UTILS_TIMEOUT) ? (uint32_t)call->timeout_ms : 0};
    kiln_client_session *replicas = NULL;
    struct utils_call own = *call;
    int result = UTILS_OK;

    if (call->command->run == utils_record_load)
        return utils_record_load_remote(call, &cluster);
    if (call->command->run == utils_load && !link->is_partitioned)
        return utils_load_remote(call, &cluster);
    if (call->command->run == utils_import && !link->is_partitioned)
        return utils_import_remote(call, &cluster);
    if (link->is_partitioned)
        own.conceals = utils_link_is_encrypted(link);
    else /* its mirror is in memory */
        result = utils_link_session(call, link, &replicas);
    if (result != UTILS_OK)
        return result;
    return utils_mirror_run(&own, cluster.client, replicas, link->remote.name.database);
}

static int
spooled_run(const struct utils_call *call, struct utils_link *link,
            const struct utils_link_input *input)
{
    struct utils_diversion in = {&stdin, STDIN_FILENO, .path = ftk_temp_dir()};
    const bool encrypts = utils_link_is_encrypted(link);
    FILE *spool;
    ftk_status status;
    int result;

    if ((status = ftk_temp_stream_open(NULL, encrypts, &spool)) != FTK_OK)
        return utils_fail(call, status, "nothing was changed");
    result = input->write(call, input->context, spool, encrypts);
    if (result == UTILS_OK && (ferror(spool) || fseek(spool, 0, SEEK_SET) != 0))
        result = utils_complain(call, "cannot write a temporary file in %s: %s", in.path,
                                strerror(errno));
    if (result != UTILS_OK) {
        (void)fclose(spool);
        return result;
    }
    result = utils_diversion_begin(call, &in, spool);
    return result != UTILS_OK ? result : utils_diversion_end(call, &in, command_run(call, link));
}

/* One byte more than a value may have shows the command that it is too large. */
static int
value_spool(const struct utils_call *call, void *name, FILE *spool, bool encrypted)
{
    const bool is_named = strcmp(name, "-") != 0;
    FILE *in = is_named ? fopen(name, "re") : stdin;
    char piece[64 << 10];
    int result = UTILS_OK;
    size_t size;

    (void)encrypted;
    if (in == NULL)
        return utils_complain(call, "%s: %s", (char *)name, strerror(errno));
    for (uint64_t total = 0; total <= KILN_VALUE_MAX && !ferror(spool); total += size) {
        if ((size = fread(piece, 1, sizeof(piece), in)) == 0)
            break;
        fwrite(piece, 1, size, spool);
    }
    if (ferror(in))
        result = utils_complain(call, "%s: %s", (char *)name, strerror(errno));
    if (is_named)
        (void)fclose(in);
    return result;
}

/* A put on replicas holds the writer lock, and runs again if it loses its leader.  So it must not
 * wait for a pipe, or find it consumed. */
static bool
needs_value_spool(const struct utils_call *call, const struct utils_link *link)
{
    const char *file = call->values[UTILS_FILE];
    struct stat info;

    if (call->command->run != utils_put || file == NULL || link->is_partitioned)
        return false;
    return strcmp(file, "-") == 0 || (stat(file, &info) == 0 && !S_ISREG(info.st_mode));
}

/* While a shell is open, its database may be dropped and created again as the other kind. */
static int
kind_refresh(const struct utils_call *call, struct utils_link *link)
{
    uint32_t count;
    const kiln_status status = kiln_client_partitions(utils_link_client(link), &count);
    const bool is_partitioned = count > 0 && link->remote.name.partition == PARTITION_NONE;

    if (status != KILN_OK)
        return utils_fail(call, status, call->shell->dir);
    if (is_partitioned != link->is_partitioned) {
        kiln_client_session_close(link->session);
        link->session = NULL;
    }
    link->is_partitioned = is_partitioned;
    return UTILS_OK;
}

static int
linked_run(const struct utils_call *call, struct utils_link *link,
           const struct utils_link_input *input)
{
    struct utils_call own = *call;
    kiln_client_session *session;
    int result;

    if (call->shell != NULL && link->txn == UTILS_LINK_IDLE &&
        (result = kind_refresh(call, link)) != UTILS_OK)
        return result;
    if ((call->command->flags & UTILS_ONLY_IN_SHELL) != 0) {
        result = utils_link_session(call, link, &session);
        return result != UTILS_OK ? result : txn_command_run(call, link);
    }
    if (obstacle(call, link) != NULL)
        return utils_complain(call, "%s", obstacle(call, link));
    if (input != NULL)
        return spooled_run(call, link, input);
    if (!needs_value_spool(call, link))
        return command_run(call, link);
    own.values[UTILS_FILE] = "-";
    return spooled_run(
        &own, link,
        &(struct utils_link_input){value_spool, (void *)(uintptr_t)call->values[UTILS_FILE]});
}

int
utils_link_run(const struct utils_call *call)
{
    return utils_link_run_with(call, NULL);
}

int
utils_link_run_with(const struct utils_call *call, const struct utils_link_input *input)
{
    const struct ftk_interrupt outer = ftk_interrupt_set(utils_interrupt_poll, NULL);
    struct utils_link *own = NULL;
    int result = call->shell == NULL ? utils_link_open(call, &own) : UTILS_OK;

    if (result == UTILS_OK)
        result = linked_run(call, call->shell != NULL ? call->shell->link : own, input);
    utils_link_close(own);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
    return result;
}
