/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_run.c -- running a batch or SQL: as one request, as a schema change, or divided.
 *
 * A *round* plans and sends the batch with one map.  If that map turns out to be obsolete before
 * anything has taken effect, the call fetches a new one and starts another round.  It does the same
 * once if the client itself has refused the batch, because a cached map may be the only reason.
 */
#include <inttypes.h>
#include <stdio.h>

#include "client/client_internal.h"
#include "client/client_query.h"
#include "client/client_stream.h"
#include "client/sql/client_sql_page.h"
#include "ftk/checksum.h"
#include "ftk/mem.h"
#include "internal/kiln_client_frontend.h"
#include "kiln_sql.h"

enum {
    CALL_FLAGS = KILN_CLIENT_STALE | KILN_CLIENT_PARTITION | KILN_CLIENT_WRITE |
                 KILN_CLIENT_SNAPSHOT | CLIENT_SQL_TYPED,
};

struct run {
    struct client_divider divider; /* first */
    struct client_call *call;
    enum client_mode mode;
    uint32_t pinned;
    const struct ftk_span *words;
    size_t count, operations;
    size_t scopes[BATCH_BY_SCHEMA + 1]; /* operations of each */
    size_t guards;                      /* that follow the operations in `words` */
    size_t acrosses;                    /* operations ACROSS, which are optional */
    bool writes;
    bool only_indexes;  /* its text is CREATE INDEX */
    bool has_holder;    /* an operation is HOLDER */
    uint32_t partition; /* of its first write, or else of its first operation */
    bool is_written;    /* that partition is a write's */
    bool spans;         /* it has operations of several */
    bool refused;       /* it writes, and has an operation on all partitions */
    bool effect;        /* something may have changed */
    bool doubts_map;    /* the round's error may be due to an old schema */
};

ftk_status
client__call_begin(kiln_client *client, const kiln_client_call *given, struct client_call *call,
                   uint32_t *pinned_out)
{
    kiln_client_call options;
    ftk_status rc = client__options_copy(given, &options, sizeof(options));

    *call = (struct client_call){
        .client = client,
        .deadline_ms =
            client__now_ms() + (options.timeout_ms != 0 ? options.timeout_ms : client->timeout_ms),
        .stale = (options.flags & KILN_CLIENT_STALE) != 0,
        .asks_snapshot = (options.flags & KILN_CLIENT_SNAPSHOT) != 0,
        .node = options.node};
    call->stale &= !call->asks_snapshot;
    call->wants_snapshot = !call->stale;
    call->snapshot = call->asks_snapshot ? client->shared : NULL;
    call->shares_snapshot = call->snapshot != NULL;
    *pinned_out = options.flags & KILN_CLIENT_PARTITION ? options.partition : PARTITION_NONE;
    if (rc != FTK_OK || (rc = client__process_check(client)) != FTK_OK)
        return rc;
    if ((options.flags & ~(uint32_t)CALL_FLAGS) != 0)
        return FTK_FAIL(FTK_INVALID, "the call has unknown flags");
    if ((options.flags & KILN_CLIENT_PARTITION) && options.partition >= PARTITIONS_MAX)
        return FTK_FAIL(FTK_INVALID, "there is no partition %" PRIu32, options.partition);
    if (call->node != NULL && call->asks_snapshot)
        return FTK_FAIL(FTK_INVALID, "a call with KILN_CLIENT_SNAPSHOT cannot name a node");
    if (call->node != NULL && !call->stale)
        return FTK_FAIL(FTK_INVALID, "a call that names a node needs KILN_CLIENT_STALE");
    return FTK_OK;
}

static ftk_status
operations_check(struct run *run)
{
    const struct batch_operation *operation;
    ftk_status rc = FTK_OK;

    for (size_t n = 0; n < run->count; n += 1 + operation->arity) {
        FTK_TRY(client__operation(run->words + n, run->count - n, &operation));
        run->operations++;
        run->scopes[operation->scope]++;
        run->acrosses += operation->id == BATCH_OP_ACROSS;
        run->has_holder |= operation->id == BATCH_OP_HOLDER;
        run->writes |= operation->writes;
    }
out:
    return rc;
}

/* ---- one request ---- */

/* The reply of a split batch whose only part has failed. */
static kiln_reply *
errors_spread(const kiln_reply *error, size_t count)
{
    struct ftk_buffer bytes = {0};
    kiln_reply *reply = NULL;

    resp_array((struct resp_out){&bytes, true}, count);
    for (size_t i = 0; i < count; i++)
        client_reply_write(error, (struct resp_out){&bytes, true});
    if (!bytes.failed)
        (void)client_reply_parse(ftk_buffer_span(&bytes), &reply);
    ftk_buffer_release(&bytes);
    return reply;
}

static ftk_status
whole_send(struct run *run, enum client_command command, uint32_t partition, kiln_reply **reply_out)
{
    struct client_request request = {.command = command,
                                     .partition = partition,
                                     .writes = run->writes,
                                     .arguments = run->words,
                                     .count = run->count};
    ftk_status rc = client_send(run->call, &request, 1);

    run->doubts_map = false;
    run->effect = rc == FTK_OK || rc == FTK_IN_DOUBT;
    if (rc == FTK_OK && request.reply->count == run->operations + run->guards)
        request.reply->count = run->operations;
    if (rc == FTK_OK && (request.reply->type != KILN_REPLY_ARRAY ||
                         (command != CLIENT_SQL && request.reply->count != run->operations)))
        rc = FTK_FAIL(run->writes ? FTK_IN_DOUBT : FTK_CORRUPT, "the reply does not fit the batch");
    if (rc == FTK_OK) {
        *reply_out = request.reply;
        return FTK_OK;
    }
    if (run->mode == CLIENT_RUN_SPLIT && request.reply != NULL && request.reply->status != KILN_OK)
        *reply_out = errors_spread(request.reply, run->operations);
    kiln_client_reply_free(request.reply);
    return rc;
}

/*
 * Send SQL as one request.  If that exceeds the node's own time limit, it has had no effect, and is
 * sent again with the call's.
 */
static ftk_status
sql_send(struct run *run, uint32_t partition, kiln_reply **reply_out)
{
    const struct ftk_span *given = run->words;
    ftk_status rc = whole_send(run, CLIENT_SQL, partition, reply_out);
    const uint64_t now_ms = client__now_ms();
    struct ftk_buffer text = {0};
    struct ftk_span *words = NULL;

    if (run->call->cursor != NULL || client__is_local(run->call->client))
        return rc;
    if (!client_request_expired(run->call, rc) || run->call->client->interrupted)
        return rc;
    ftk_buffer_printf(&text, BATCH_SQL_WITHIN "%" PRIu64 "*/", run->call->deadline_ms - now_ms);
    ftk_buffer_add(&text, given[0].bytes, given[0].size);
    FTK_TRY(ftk_buffer_status(&text));
    FTK_TRY(FTK_NEW_ARRAY(&words, run->count));
    run->words = memcpy(words, given, run->count * sizeof(*words));
    words[0] = ftk_buffer_span(&text);
    rc = whole_send(run, CLIENT_SQL, partition, reply_out);
out:
    run->words = given;
    ftk_free(words);
    ftk_buffer_release(&text);
    return rc;
}

static ftk_status
schema_change(struct run *run, kiln_reply **reply_out)
{
    ftk_status rc;

    if (run->scopes[BATCH_BY_SCHEMA] != run->operations)
        return FTK_FAIL(FTK_INVALID, "CROSSPARTITION a schema change concerns all partitions, so "
                                     "its batch cannot have other operations");
    rc = whole_send(run, CLIENT_ALTER, 0, reply_out);
    client__map_expire(run->call->client);
    return rc;
}

static ftk_status
partition_join(struct client_divider *divider, uint32_t partition,
               const struct batch_operation *operation, const struct ftk_span *words)
{
    struct run *run = (struct run *)(void *)divider;

    (void)words;
    run->spans |=
        partition != CLIENT_ANY && run->partition != CLIENT_ANY && partition != run->partition;
    if (partition == CLIENT_ALL) {
        run->spans = true;
        run->refused = run->writes;
        return run->refused ? FTK_FAIL(FTK_INVALID, "concerns all partitions") : FTK_OK;
    }
    if (partition != CLIENT_ANY &&
        (run->partition == CLIENT_ANY || (operation->writes && !run->is_written))) {
        run->partition = partition;
        run->is_written = operation->writes;
    }
    return FTK_OK;
}

/* A request id that the program chose must lead to the same slot from every client. */
static uint32_t
partition_choose(struct run *run)
{
    const struct client_call *call = run->call;

    if (call->id_client.size == 0)
        return client__spread(&run->divider, call->client);
    return partition_map_of_id(
        call->map, ftk_checksum(call->id_client.bytes, call->id_client.size, 0) % PARTITIONS_MAX +
                       call->id_sequence % partition_map_modulus(call->map));
}

/* Send a transaction, followed by a guard for each read that a partition key has routed. */
static ftk_status
guarded_send(struct run *run, uint32_t partition, kiln_reply **reply_out)
{
    const struct ftk_span *given = run->words;
    size_t count = run->count, ranges = run->scopes[BATCH_BY_RANGE];
    const struct batch_operation *operation;
    struct client_guard *guards = NULL;
    struct ftk_span *words = NULL;
    ftk_status rc;

    if (ranges == 0)
        return whole_send(run, CLIENT_TXN, partition, reply_out);
    FTK_TRY(FTK_NEW_ARRAY(&guards, ranges));
    FTK_TRY(FTK_NEW_ARRAY(&words, count + ranges * CLIENT_GUARD_WORDS));
    run->words = memcpy(words, given, count * sizeof(*words));
    for (size_t n = 0; n < count; n += 1 + operation->arity) {
        (void)client__operation(given + n, count - n, &operation);
        if (operation->scope != BATCH_BY_RANGE)
            continue;
        client_query_guard(&run->divider.view->schema, given + n, &guards[run->guards]);
        if (client_guard_words(&guards[run->guards], words + run->count) > 0) {
            run->count += CLIENT_GUARD_WORDS;
            run->guards++;
        }
    }
    rc = whole_send(run, CLIENT_TXN, partition, reply_out);
out:
    run->words = given;
    run->count = count;
    run->guards = 0;
    ftk_free(words);
    ftk_free(guards);
    return rc;
}

static ftk_status
across_run(struct run *run, kiln_reply **reply_out)
{
    ftk_status rc;

    if (run->scopes[BATCH_BY_OTHERS] > run->acrosses)
        return FTK_FAIL(FTK_INVALID, "CROSSPARTITION each partition has its own tokens, so TOKEN "
                                     "and AFTER need a transaction in one partition");
    rc = client__across(run->call, run->words, run->count, run->divider.lenient, run->partition,
                        reply_out);
    run->doubts_map = false;
    run->effect = rc == FTK_OK || rc == FTK_IN_DOUBT;
    return rc;
}

static ftk_status
transaction_run(struct run *run, kiln_reply **reply_out)
{
    const struct batch_operation *operation;

    run->partition = CLIENT_ANY;
    run->spans = run->refused = run->is_written = false;
    for (size_t n = 0, index = 0; n < run->count; n += 1 + operation->arity, index++) {
        ftk_status rc;

        (void)client__operation(run->words + n, run->count - n, &operation);
        rc = client__divide(&run->divider, operation, run->words + n);
        if (run->refused)
            return FTK_FAIL(rc, "CROSSPARTITION operation %zu (%s) %.100s", index + 1,
                            operation->name, ftk_error_last()->text);
        if (rc != FTK_OK)
            return client__operation_failed(rc, index, operation);
    }
    if (run->spans || (run->has_holder && run->writes)) /* the second commits with claims */
        return across_run(run, reply_out);
    if (run->scopes[BATCH_BY_OTHERS] == run->operations && run->acrosses < run->operations)
        return FTK_FAIL(FTK_INVALID, "CROSSPARTITION each partition has its own tokens, so TOKEN "
                                     "and AFTER need an operation on a key or record");
    return guarded_send(run, run->partition != CLIENT_ANY ? run->partition : partition_choose(run),
                        reply_out);
}

/* ---- rounds ---- */

static ftk_status
sql_gather(struct run *run, kiln_reply **reply_out)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    FTK_TRY(client_query_sql(run->call, run->words, run->count, (struct resp_out){&bytes, true}));
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = client_reply_parse(ftk_buffer_span(&bytes), reply_out);
out:
    run->doubts_map = client_map_may_cause(rc);
    ftk_buffer_release(&bytes);
    return rc;
}

/* It makes its own rounds, unless it finds that the database now has no partitions. */
static ftk_status
sql_write(struct run *run, kiln_reply **reply_out)
{
    struct client_call *call = run->call;
    ftk_status rc = client_sql_write(call, run->words, run->count, reply_out);

    run->effect = rc != FTK_STATE || call->map == NULL || call->map->partitioned;
    call->outdated |= !run->effect;
    return rc;
}

static ftk_status
sql_route(struct run *run, kiln_reply **reply_out)
{
    if (!run->writes && !run->call->needs_workspace) {
        ftk_status rc = sql_gather(run, reply_out);

        if (rc == FTK_OK || !run->call->needs_workspace)
            return rc;
    }
    return sql_write(run, reply_out);
}

/* A session has its own request ids, and talks to the leader. */
static bool
may_use_session(const struct client_call *call)
{
    if (call->map->partitioned || client__is_local(call->client))
        return false;
    return call->id_client.size == 0 && call->node == NULL;
}

static ftk_status
round_run(struct run *run, kiln_reply **reply_out)
{
    const struct partition_map *map = run->call->map;
    const uint32_t only = map->partitioned ? run->pinned : 0;
    ftk_status rc;

    run->divider.view = client__view(run->call);
    run->call->outdated = false;
    run->doubts_map = true; /* until a node has answered */
    if (run->pinned != PARTITION_NONE && run->pinned >= map->partition_count)
        return FTK_FAIL(FTK_INVALID, "there is no partition %" PRIu32, run->pinned);
    if (run->only_indexes && may_use_session(run->call)) {
        run->effect = true; /* the session follows the leader itself */
        return client_sql_index_run(run->call, run->words[0], reply_out);
    }
    if (only != PARTITION_NONE)
        return run->mode == CLIENT_RUN_SQL ? sql_send(run, only, reply_out)
                                           : whole_send(run, CLIENT_TXN, only, reply_out);
    if (run->mode == CLIENT_RUN_SQL)
        return sql_route(run, reply_out);
    if (run->scopes[BATCH_BY_SCHEMA] > 0)
        return schema_change(run, reply_out);
    if (map->partition_count == 1)
        return whole_send(run, CLIENT_TXN, 0, reply_out);
    if (run->mode == CLIENT_RUN_TRANSACT || run->scopes[BATCH_BY_OTHERS] > 0)
        return transaction_run(run, reply_out);
    rc = client__split(run->call, run->words, run->count, run->divider.lenient, reply_out,
                       &run->effect);
    run->doubts_map =
        (*reply_out == NULL || run->scopes[BATCH_BY_RANGE] > 0) && client_map_may_cause(rc);
    return rc;
}

static ftk_status
rounds_run(struct run *run, kiln_reply **reply_out)
{
    struct client_call *call = run->call;
    bool has_range =
        (run->mode == CLIENT_RUN_SQL && !run->writes) || run->scopes[BATCH_BY_RANGE] > 0;
    bool alters = run->scopes[BATCH_BY_SCHEMA] > 0; /* ALTER does not report an obsolete map */
    ftk_status rc;

    FTK_TRY(client__map_take(call, UINT64_MAX));
    if ((has_range || alters) && call->map->partitioned && run->pinned == PARTITION_NONE)
        FTK_TRY(client__map_take(call, alters ? 0 : CLIENT_SCHEMA_AGE_MS));
    for (uint32_t round = 0;; round++) {
        rc = round_run(run, reply_out);
        if (call->outdated)
            client__map_expire(call->client);
        if (rc == FTK_OK || run->effect)
            break;
        const bool suspects_map = call->outdated || (run->doubts_map && round == 0);

        if (!suspects_map || !client_round_wait(call, round))
            break;
        kiln_client_reply_free(*reply_out);
        *reply_out = NULL;
        run->divider.lenient = true; /* the partition knows best whether a container exists */
        FTK_TRY(client__map_take(call, 0));
    }
out:
    client__map_release(call);
    return rc;
}

/* A node shortens a page only for its own operation. */
static ftk_status
pages_run(struct run *run, kiln_reply **reply_out)
{
    ftk_status rc = rounds_run(run, reply_out);
    struct ftk_span *words;

    if (rc != FTK_TOOBIG || run->writes || run->scopes[BATCH_BY_RANGE] == 0 ||
        FTK_NEW_ARRAY(&words, run->count) != FTK_OK)
        return rc;
    run->words = memcpy(words, run->words, run->count * sizeof(*words));
    while (rc == FTK_TOOBIG && client_query_shorten(words, run->count)) {
        kiln_client_reply_free(*reply_out);
        *reply_out = NULL;
        rc = rounds_run(run, reply_out);
    }
    ftk_free(words);
    return rc;
}

ftk_status
client_run(struct client_call *call, enum client_mode mode, uint32_t pinned,
           const struct ftk_span *words, size_t count, kiln_reply **reply_out)
{
    struct run run = {.divider = {.pinned = PARTITION_NONE, .piece = partition_join},
                      .call = call,
                      .mode = mode,
                      .pinned = pinned,
                      .words = words,
                      .count = count};
    struct ftk_buffer *scratch = &run.divider.scratch;
    ftk_status rc;

    *reply_out = NULL;
    if (count == 0)
        return client_reply_parse(client__text("*0\r\n"), reply_out);
    if (mode == CLIENT_RUN_SQL) {
        ftk_buffer_add(scratch, words[0].bytes, words[0].size);
        ftk_buffer_u8(scratch, 0);
        FTK_TRY(ftk_buffer_status(scratch));
        run.writes = kiln_sql_text_writes((const char *)scratch->bytes);
        run.only_indexes = count == 1 && client_sql_only_indexes((const char *)scratch->bytes);
        call->wants_snapshot &= !run.writes; /* it must read what it changes, not an older state */
    } else {
        FTK_TRY(operations_check(&run));
    }
    if (mode == CLIENT_RUN_GATEWAY)
        run.mode = run.writes ? CLIENT_RUN_TRANSACT : CLIENT_RUN_SPLIT;
    rc = pages_run(&run, reply_out);
out:
    ftk_buffer_release(scratch);
    return rc;
}

/* ---- the public calls ---- */

static kiln_status
batch_submit(kiln_client *client, const kiln_client_batch *batch, const kiln_client_call *options,
             enum client_mode mode, kiln_reply **reply_out)
{
    const struct ftk_span *words;
    kiln_reply *reply = NULL;
    struct client_call call;
    uint32_t pinned;
    size_t count;
    ftk_status rc;

    client__enter();
    FTK_TRY(client__batch_words(batch, &words, &count));
    FTK_TRY(client__call_begin(client, options, &call, &pinned));
    rc = client_run(&call, mode, pinned, words, count, &reply);
out:
    if (reply_out != NULL)
        *reply_out = reply;
    else
        kiln_client_reply_free(reply);
    return client__leave(rc);
}

kiln_status
kiln_client_transact(kiln_client *client, const kiln_client_batch *batch,
                     const kiln_client_call *call, kiln_reply **reply_out)
{
    return batch_submit(client, batch, call, CLIENT_RUN_TRANSACT, reply_out);
}

kiln_status
kiln_client_split(kiln_client *client, const kiln_client_batch *batch, const kiln_client_call *call,
                  kiln_reply **reply_out)
{
    return batch_submit(client, batch, call, CLIENT_RUN_SPLIT, reply_out);
}
