/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_transaction.c -- MULTI, EXEC, DISCARD, WATCH and UNWATCH (rule 12).
 *
 * A transaction is kept in the session until EXEC makes one request of it.  `commands` has, for
 * each of the server's own, the count of its arguments and then stage, size and bytes of each; for
 * each piece of those of the state machine, a count of 0, its size, and its bytes as the request
 * will have them.  `watched` has, for each key, an index of 8 bytes, its size and its bytes.
 * Neither leaves this file.
 */
#include "replication/server/server_internal.h"

enum {
    WATCH_STEP_BYTES = 256 << 10,    /* of keys whose slots are found at a time, in 0.6 ms */
    LOCAL_REPLY_BYTES_MAX = 4 << 20, /* of the replies that EXEC has to make on the loop */
};

static void
forget_watched(struct transaction *transaction)
{
    ftk_buffer_release(&transaction->watched);
    transaction->watched_size = 0;
    transaction->watched_route = (struct route){0};
}

void
server__transaction_end(struct session *session)
{
    if (session->unfinished != NULL) {
        FTK_ASSERT(session->next == NULL);
        server__call_cancel(session);
    }
    ftk_buffer_release(&session->transaction.commands);
    ftk_buffer_release(&session->transaction.watched);
    session->transaction = (struct transaction){0};
}

static bool
has_room(const struct session *session)
{
    const struct transaction *transaction = &session->transaction;

    return transaction->commands.size + transaction->watched.size + session->parser.bytes.size +
               session->parser.arguments.size <=
           SERVER_COMMAND_BYTES_MAX;
}

/* ---- watched keys ---- */

void
server__watch(struct command *command)
{
    struct transaction *transaction = &command->session->transaction;
    struct progress *progress = &command->session->progress;
    struct route route;
    struct call *call;

    if (transaction->open) {
        resp_error(command->out, "ERR WATCH inside MULTI is not allowed");
        return;
    }
    for (size_t bytes = 0; progress->routed + 1 < command->count;) {
        struct ftk_span key = command->arguments[++progress->routed].bytes;

        server__route_key(command->server, &progress->route, key);
        if ((bytes += key.size + 1) >= WATCH_STEP_BYTES) {
            command->again = command->stepping = true;
            return;
        }
    }
    route = progress->route;
    /* Keys of several WATCH commands need only be in one shard, as for Redis on one node. */
    if (route.crossed ||
        (transaction->watched.size > 0 && route.group != transaction->watched_route.group)) {
        resp_error(command->out, "CROSSSLOT Keys in request don't hash to the same slot");
    } else if (!has_room(command->session)) {
        resp_error(command->out, "ERR request is too large");
    } else if ((call = server__call(command, CALL_WATCH, route)) != NULL) {
        call->alone = true;
        transaction->watched_route = route;
        for (size_t n = 1; n < command->count; n++) {
            struct ftk_span key = command->arguments[n].bytes;

            ftk_buffer_u64(&transaction->watched, 0);
            ftk_buffer_varint(&transaction->watched, key.size);
            ftk_buffer_add(&transaction->watched, key.bytes, key.size);
        }
        call->bytes.failed |= transaction->watched.failed;
    }
}

/* WATCH in two halves, so that a node can forward a transaction without a state at the leader. */
void
server__kiln_watch(struct command *command)
{
    struct transaction *transaction = &command->session->transaction;
    struct call *call;
    int64_t index;

    if (command->count == 1 && !transaction->open) {
        if ((call = server__call(command, CALL_WATCH, (struct route){0})) != NULL)
            call->alone = call->wants_index = true;
    } else if (command->count != 3 || !transaction->open ||
               !resp_number(command->arguments[1].bytes, &index) || index < 0) {
        transaction->spoilt |= transaction->open;
        server__syntax_error(command);
    } else if (server__transaction_takes(command)) {
        struct ftk_span key = command->arguments[2].bytes;

        server__route_key(command->server, &transaction->watched_route, key);
        ftk_buffer_u64(&transaction->watched, (uint64_t)index);
        ftk_buffer_varint(&transaction->watched, key.size);
        ftk_buffer_add(&transaction->watched, key.bytes, key.size);
        transaction->watched_route.crossed = false; /* as with several WATCH commands */
        transaction->watched_size = transaction->watched.size;
        if (transaction->watched.failed)
            server__cut(command->session, "out of memory for its transaction");
        resp_status(command->out, "OK");
    }
}

/* The keys of the last WATCH get the index of the state that it has seen, or are taken back. */
void
server__watch_done(struct session *session, bool done, uint64_t index)
{
    struct transaction *transaction = &session->transaction;
    struct ftk_buffer *watched = &transaction->watched;

    if (!done)
        watched->size = transaction->watched_size;
    while (transaction->watched_size < watched->size) {
        uint8_t *at = watched->bytes + transaction->watched_size;
        struct ftk_reader reader = {{at, watched->size - transaction->watched_size}, false};

        ftk_put_le64(at, index);
        ftk_reader_u64(&reader);
        ftk_reader_span(&reader, ftk_reader_varint(&reader));
        FTK_ASSERT(!reader.failed);
        transaction->watched_size = watched->size - reader.left.size;
    }
}

void
server__unwatch(struct command *command)
{
    if (!command->in_transaction)
        forget_watched(&command->session->transaction);
    resp_status(command->out, "OK");
}

/* ---- queueing ---- */

void
server__multi(struct command *command)
{
    if (command->session->transaction.open) {
        resp_error(command->out, "ERR MULTI calls can not be nested");
        return;
    }
    command->session->transaction.open = true;
    resp_status(command->out, "OK");
}

void
server__discard(struct command *command)
{
    if (!command->session->transaction.open) {
        resp_error(command->out, "ERR DISCARD without MULTI");
        return;
    }
    server__transaction_end(command->session);
    resp_status(command->out, "OK");
}

bool
server__transaction_takes(struct command *command)
{
    struct transaction *transaction = &command->session->transaction;

    FTK_ASSERT(transaction->open);
    if (!has_room(command->session)) {
        transaction->spoilt = true;
        resp_error(command->out, "ERR request is too large");
    } else if (transaction->spoilt) {
        resp_status(command->out, "QUEUED");
    }
    return !transaction->spoilt;
}

static void
count_queued(struct command *command)
{
    if (command->session->transaction.commands.failed)
        server__cut(command->session, "out of memory for its transaction");
    command->session->transaction.count++;
    resp_status(command->out, "QUEUED");
}

void
server__transaction_queue_local(struct command *command)
{
    struct ftk_buffer *commands = &command->session->transaction.commands;

    ftk_buffer_varint(commands, command->count);
    for (size_t n = 0; n < command->count; n++) {
        const struct request_argument *argument = &command->arguments[n];

        ftk_buffer_varint(commands, argument->stage);
        ftk_buffer_varint(commands, argument->bytes.size);
        if (argument->stage == 0)
            ftk_buffer_add(commands, argument->bytes.bytes, argument->bytes.size);
    }
    count_queued(command);
}

void
server__transaction_add(struct session *session, const struct ftk_buffer *piece)
{
    struct ftk_buffer *commands = &session->transaction.commands;

    ftk_buffer_varint(commands, 0);
    ftk_buffer_varint(commands, piece->size);
    ftk_buffer_add(commands, piece->bytes, piece->size);
    commands->failed |= piece->failed;
}

void
server__transaction_queued(struct command *command, const struct request_command *of_shard,
                           struct route route)
{
    struct transaction *transaction = &command->session->transaction;

    transaction->count_of_shard++;
    transaction->writes |= (of_shard->flags & REQUEST_WRITES) != 0;
    transaction->whole_shard |= (of_shard->flags & REQUEST_WHOLE_SHARD) != 0;
    transaction->costly |= (of_shard->flags & REQUEST_COSTLY) != 0;
    server__route_join(command->server, &transaction->route, route);
    count_queued(command);
}

/* ---- EXEC ---- */

/* false: what comes next is no piece of the request, but a command of the server's own. */
static bool
take_piece(struct ftk_reader *reader, struct ftk_buffer *request)
{
    struct ftk_span piece;

    if (reader->left.bytes[0] != 0)
        return false;
    ftk_reader_u8(reader);
    piece = ftk_reader_span(reader, ftk_reader_varint(reader));
    FTK_ASSERT(request != NULL && !reader->failed);
    ftk_buffer_add(request, piece.bytes, piece.size);
    return true;
}

/* The next queued command, with its arguments in `memory`.  false: no memory. */
static bool
take_queued(struct ftk_reader *reader, struct ftk_buffer *memory, struct command *command)
{
    size_t count = (size_t)ftk_reader_varint(reader);
    struct request_argument *arguments =
        (void *)ftk_buffer_reserve(memory, count * sizeof(*arguments));

    for (size_t n = 0; n < count && arguments != NULL; n++) {
        uint64_t stage = ftk_reader_varint(reader), size = ftk_reader_varint(reader);

        arguments[n].stage = stage;
        arguments[n].bytes =
            stage == 0 ? ftk_reader_span(reader, size) : (struct ftk_span){NULL, (size_t)size};
    }
    FTK_ASSERT(!reader->failed && count > 0);
    command->arguments = arguments;
    command->count = count;
    return arguments != NULL;
}

static void
run_queued_local(struct command *command)
{
    const struct local_command *local = server__local_find(command->arguments[0].bytes);

    if ((local->flags & LOCAL_CONTAINER) && command->count > 1)
        local = server__local_find_sub(local, command->arguments[1].bytes);
    local->run(command);
}

/* The next commands go into `request`; without one, their replies are gathered.
 * false: the replies of the server's own commands are too large. */
static bool
add_queued(struct command *exec, struct ftk_buffer *request)
{
    struct transaction *transaction = &exec->session->transaction;
    struct ftk_reader reader = {ftk_buffer_span(&transaction->commands), false};
    struct ftk_buffer memory = {0}, reply = {0};
    struct command command = {.server = exec->server,
                              .session = exec->session,
                              .out = {&reply, exec->out.resp3},
                              .in_transaction = true};
    size_t begin = transaction->commands_added, left = transaction->commands.size - begin;
    int64_t work_end = exec->server->work - SERVER_STEP_WORK;

    ftk_reader_span(&reader, begin);
    while (reader.left.size > 0 && transaction->reply_bytes <= LOCAL_REPLY_BYTES_MAX &&
           left - reader.left.size < SERVER_STEP_BYTES && exec->server->work > work_end &&
           !reply.failed) {
        exec->server->work--;
        if (take_piece(&reader, request))
            continue;
        if (!take_queued(&reader, &memory, &command))
            break;
        reply.size = 0;
        run_queued_local(&command);
        transaction->reply_bytes += reply.size;
        exec->server->work -= (int64_t)(reply.size >> 7);
        if (request != NULL)
            request_add_reply(request, ftk_buffer_span(&reply));
        else
            ftk_buffer_add(&exec->session->gathered, reply.bytes, reply.size);
    }
    if (memory.failed || reply.failed)
        server__cut(exec->session, "out of memory for its transaction");
    transaction->commands_added += left - reader.left.size;
    exec->server->work -= (int64_t)((left - reader.left.size) >> 10);
    ftk_buffer_release(&memory);
    ftk_buffer_release(&reply);
    return transaction->reply_bytes <= LOCAL_REPLY_BYTES_MAX;
}

/* The next watched keys go into `request`.  true: all are there. */
static bool
add_watched(struct session *session, struct ftk_buffer *request)
{
    struct transaction *transaction = &session->transaction;
    struct ftk_reader reader = {ftk_buffer_span(&transaction->watched), false};
    size_t left = transaction->watched.size - transaction->watched_added;

    FTK_ASSERT(transaction->watched_size == transaction->watched.size);
    if (left == 0)
        return true;
    ftk_reader_span(&reader, transaction->watched_added);
    while (reader.left.size > 0 && left - reader.left.size < SERVER_STEP_BYTES) {
        uint64_t index = ftk_reader_u64(&reader);

        request_watch(request, ftk_reader_span(&reader, ftk_reader_varint(&reader)), index);
    }
    transaction->watched_added += left - reader.left.size;
    session->server->work -= (int64_t)((left - reader.left.size) >> 8);
    return reader.left.size == 0;
}

/* One step; command->again says that more are needed.  false: it is too large. */
static bool
exec_on_shard(struct command *command, struct route route)
{
    struct session *session = command->session;
    struct transaction *transaction = &session->transaction;
    struct call *call = session->unfinished;

    if (call == NULL) {
        command->head.flags |= REQUEST_TRANSACTION;
        if ((call = server__call(command, transaction->writes ? CALL_WRITE : CALL_READ, route)) ==
            NULL)
            return true;
        session->next = NULL;
        session->unfinished = call;
        call->whole_shard = transaction->whole_shard;
        call->costly = transaction->costly;
        /* So that it seldom moves. */
        ftk_buffer_reserve(&call->bytes, transaction->watched.size + transaction->commands.size);
    }
    if (!add_watched(session, &call->bytes)) {
        command->again = command->stepping = true;
        return true;
    }
    if (!add_queued(command, &call->bytes) || call->bytes.size > REQUEST_STAGED_MAX)
        return false;
    command->again = command->stepping = transaction->commands_added < transaction->commands.size;
    if (!command->again) {
        session->unfinished = NULL;
        session->next = call;
        server__use_stages(session);
    }
    return true;
}

void
server__exec(struct command *command)
{
    struct transaction *transaction = &command->session->transaction;
    bool watches = transaction->watched.size > 0, fits = true;
    struct route route = transaction->route;

    if (!transaction->open) {
        resp_error(command->out, "ERR EXEC without MULTI");
        return;
    }
    if (watches && route.group == 0)
        route = transaction->watched_route;
    if (transaction->spoilt) {
        resp_error(command->out, "EXECABORT Transaction discarded because of previous errors.");
    } else if (route.crossed || (watches && route.group != transaction->watched_route.group)) {
        resp_error(command->out, "CROSSSLOT Keys in request don't hash to the same slot");
    } else if (transaction->count_of_shard > 0 || watches) {
        fits = exec_on_shard(command, route);
    } else {
        fits = add_queued(command, NULL);
        command->again = command->stepping =
            fits && transaction->commands_added < transaction->commands.size;
        if (fits && !command->again)
            resp_array(command->out, transaction->count);
    }
    if (!fits) {
        ftk_buffer_release(&command->session->gathered);
        resp_error(command->out,
                   "EXECABORT Transaction discarded because of: request is too large");
    }
    if (!command->again)
        server__transaction_end(command->session);
}
