/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_input.c -- from a session's bytes to its commands, and from each
 * command to a reply, a place in a transaction, or a call.  The checks come in the order of Redis:
 * name, arity, password, rights, slots, leader.
 */
#include <stdarg.h>
#include <stdio.h>

#include "protocol/partitions/partition_claim.h"
#include "replication/server/server_crash.h"
#include "replication/server/server_internal.h"

enum {
    SESSION_WORK = 512,     /* of one session in one pass; see PASS_WORK */
    PARSE_BYTES = 32 << 10, /* that the parser is given at a time */
    /* Those that dispatch may look at: an unknown command's error quotes up to 3 + 1 + 128 / 3. */
    FIRST_ARGUMENTS = 48,
    ARGUMENT_COST = 16, /* of a step's bytes, for each argument besides its own */
    /* A larger value goes into a stage; one of this size, with its key, still fits an entry. */
    LARGE_BYTES = REQUEST_BYTES_MAX / 2,
    /* Of the arguments of a local command, whose reply may be hundreds of times as large. */
    LOCAL_BYTES_MAX = 20 << 10,
    /* Of those of one with LOCAL_LARGE, which are copied a few times while the loop waits. */
    LOCAL_LARGE_BYTES_MAX = 2 << 20,
};
#define STAGED_BYTES_MAX (UINT64_C(1) << 30) /* of one request: Redis's limit on a client's input */
#define MARK_THROWN_AWAY 2u                  /* no stage has an even number */

/* ---- arguments and keys ---- */

/* Argument n of the command, which is the end of the parser's. */
static struct request_argument
argument_at(const struct command *command, size_t n)
{
    const struct resp_parser *parser = &command->session->parser;

    n += resp_count(parser) - command->count;
    return (struct request_argument){resp_bytes(parser, n), resp_argument(parser, n)->mark};
}

/* command->arguments gets the first `count`.  false: the session is cut. */
static bool
list_arguments(struct command *command, size_t count)
{
    struct ftk_buffer *memory = &command->server->arguments;
    struct request_argument *arguments;

    ftk_buffer_clear(memory);
    arguments = (void *)ftk_buffer_reserve(memory, count * sizeof(*arguments));
    if (arguments == NULL) {
        server__cut(command->session, "out of memory for its request");
        return false;
    }
    for (size_t n = 0; n < count; n++)
        arguments[n] = argument_at(command, n);
    command->arguments = arguments;
    return true;
}

bool
server__arity_fits(int arity, size_t count)
{
    return arity >= 0 ? count == (size_t)arity : count >= (size_t)-arity;
}

bool
server__is_key(const struct request_command *command, size_t n, size_t count)
{
    int64_t last = command->key_last >= 0 ? command->key_last : (int64_t)count + command->key_last;

    return command->key_first > 0 && n >= (size_t)command->key_first && (int64_t)n <= last &&
           (n - (size_t)command->key_first) % (size_t)command->key_step == 0;
}

void
server__route_join(const struct server *server, struct route *route, struct route other)
{
    if (route->group == 0)
        *route = other;
    else if (other.group != 0)
        route->crossed |= other.crossed || other.group != route->group ||
                          (other.slot != route->slot && !server->options.cross_slot);
}

void
server__route_key(const struct server *server, struct route *route, struct ftk_span key)
{
    struct route of_key = {0};

    if (key.size > REQUEST_KEY_MAX) /* it will be refused, and is not worth its checksum */
        key.size = REQUEST_KEY_MAX;
    of_key.slot = request_slot(key);
    of_key.group = node_group_of_slot(server->options.node, of_key.slot);
    server__route_join(server, route, of_key);
}

/* ---- commands that are refused ---- */

static void
spoil(struct session *session)
{
    session->transaction.spoilt |= session->transaction.open;
}

/* A refusal spoils the transaction, and that of EXEC ends it. */
__attribute__((format(printf, 3, 4))) static void
reject(struct command *command, const char *code, const char *format, ...)
{
    char text[400];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (server__is(command->arguments[0].bytes, "exec")) {
        bool plain = strcmp(code, "ERR") == 0;

        resp_error(command->out, "EXECABORT Transaction discarded because of: %s%s%s",
                   plain ? "" : code, plain ? "" : " ", text);
        server__transaction_end(command->session);
    } else {
        resp_error(command->out, "%s %s", code, text);
        spoil(command->session);
    }
}

static void
reject_unknown(struct command *command)
{
    char quoted[128 + 4] = "";
    int size = 0;

    if (server__is(command->arguments[0].bytes, "post") ||
        server__is(command->arguments[0].bytes, "host:")) {
        command->server->counts.protocol_errors++;
        server__cut(command->session, "it sent HTTP, which suggests an attack from a web page");
        return;
    }
    for (size_t n = 1; n < command->count && size < 128; n++) {
        struct ftk_span argument = command->arguments[n].bytes;

        if (argument.size > (size_t)(128 - size))
            argument.size = (size_t)(128 - size);
        size += snprintf(quoted + size, sizeof(quoted) - (size_t)size, "'%.*s' ",
                         SERVER_QUOTE(argument));
    }
    reject(command, "ERR", "unknown command '%.*s', with args beginning with: %s",
           SERVER_QUOTE(command->arguments[0].bytes), quoted);
}

static void
reject_subcommand(struct command *command, const char *container)
{
    char capitals[SERVER_NAME_MAX];

    reject(command, "ERR", "unknown subcommand '%.*s'. Try %s HELP.",
           SERVER_QUOTE(command->arguments[1].bytes), server__capitals(container, capitals));
}

static bool
admit(struct command *command, const char *name, int arity, enum needs needs)
{
    struct session *session = command->session;
    const char *denial;

    session->command_last = name;
    if (!server__arity_fits(arity, command->count))
        reject(command, "ERR", "wrong number of arguments for '%s' command", name);
    else if (!session->progress.admitted && (denial = server__denial(command, name, needs)) != NULL)
        reject(command, denial, "%s", ftk_error_last()->text);
    else if (session->too_large)
        reject(command, "ERR", "request is too large");
    else
        return true;
    return false;
}

/* ---- commands of the state machine ---- */

void
server__use_stages(struct session *session)
{
    session->next->alone = session->staged_bytes > 0;
    session->next->incomplete = session->incomplete;
}

/* The next keys go into the route.  true: all are there. */
static bool
route_step(struct command *command, const struct request_command *found)
{
    struct progress *progress = &command->session->progress;
    size_t bytes = 0;

    for (; progress->routed < command->count && bytes < SERVER_STEP_BYTES; progress->routed++) {
        bytes += ARGUMENT_COST;
        if (server__is_key(found, progress->routed, command->count)) {
            struct ftk_span key = argument_at(command, progress->routed).bytes;

            server__route_key(command->server, &progress->route, key);
            bytes += key.size < REQUEST_KEY_MAX ? key.size : REQUEST_KEY_MAX;
        }
    }
    command->server->work -= (int64_t)(bytes >> 8);
    return progress->routed == command->count;
}

/* The next arguments go into `request`; a long one in parts.  true: all are there. */
static bool
add_step(struct command *command, struct ftk_buffer *request)
{
    struct progress *progress = &command->session->progress;
    size_t bytes = 0;

    if (progress->added == 0)
        request_command_begin(request, command->count);
    while (progress->added < command->count && bytes < SERVER_STEP_BYTES) {
        struct request_argument argument = argument_at(command, progress->added);
        size_t left = argument.stage == 0 ? argument.bytes.size - progress->offset : 0;
        size_t size = left < SERVER_STEP_BYTES ? left : SERVER_STEP_BYTES;

        if (progress->offset == 0)
            request_argument_begin(request, &argument);
        if (size > 0)
            ftk_buffer_add(request, argument.bytes.bytes + progress->offset, size);
        progress->offset = size < left ? progress->offset + size : 0;
        progress->added += size == left;
        bytes += ARGUMENT_COST + size;
    }
    command->server->work -= (int64_t)(bytes >> 10);
    return progress->added == command->count;
}

/* Outside a transaction it gets session.unfinished.  false: it is answered, or the session cut. */
static bool
accept_routed(struct command *command, const struct request_command *found)
{
    struct session *session = command->session;
    struct route route = session->progress.route;
    bool writes = (found->flags & REQUEST_WRITES) != 0;

    if (route.crossed) {
        reject(command, "CROSSSLOT", "Keys in request don't hash to the same slot");
        return false;
    }
    if ((found->flags & REQUEST_GROWS) &&
        (session->starved || node_is_full(command->server->options.node, route.group))) {
        reject(command, "OOM", "command not allowed when the disks are nearly full");
        server__note_refusal(session);
        return false;
    }
    if (session->transaction.open) {
        if (server__serves(command, route, writes))
            return server__transaction_takes(command);
        if (writes)
            server__note_refusal(session);
        spoil(session);
        return false;
    }
    session->unfinished = server__call(command, writes ? CALL_WRITE : CALL_READ, route);
    session->next = NULL;
    if (session->unfinished == NULL)
        return false;
    if (session->parser.bytes.size + command->count >
        SERVER_STEP_BYTES) /* so that it seldom moves */
        ftk_buffer_reserve(&session->unfinished->bytes,
                           session->parser.bytes.size + 3 * command->count + SERVER_STEP_BYTES);
    session->unfinished->whole_shard = (found->flags & REQUEST_WHOLE_SHARD) != 0;
    session->unfinished->costly = (found->flags & REQUEST_COSTLY) != 0;
    return true;
}

/* One step, which is all that most commands need.  false: more are needed. */
static bool
step_of_shard(struct command *command, const struct request_command *found)
{
    struct session *session = command->session;
    struct progress *progress = &session->progress;
    struct ftk_buffer *piece = &command->server->piece;
    bool whole;

    if (!progress->accepted && !route_step(command, found))
        return false;
    if (!progress->accepted && !accept_routed(command, found))
        return true;
    progress->accepted = true;
    if (!session->transaction.open) {
        if (!add_step(command, &session->unfinished->bytes))
            return false;
        session->next = session->unfinished;
        session->unfinished = NULL;
        server__use_stages(session);
        return true;
    }
    ftk_buffer_clear(piece);
    whole = add_step(command, piece);
    server__transaction_add(session, piece);
    if (whole)
        server__transaction_queued(command, found, progress->route);
    return whole;
}

static void
run_of_shard(struct command *command, const struct request_command *found)
{
    enum needs needs = !(found->flags & REQUEST_WRITES)       ? NEEDS_REDIS_READ
                       : (found->flags & REQUEST_WHOLE_SHARD) ? NEEDS_REDIS_ADMIN
                                                              : NEEDS_REDIS_WRITE;

    if (!admit(command, found->name, found->arity, needs))
        return;
    command->session->progress.admitted = true;
    command->again = command->stepping = !step_of_shard(command, found);
}

/* ---- commands of the server ---- */

/* An owner gets the claims of a whole transaction in one batch, so that they share their locks. */
static size_t
local_bytes_max(const struct command *command, const struct local_command *found)
{
    if (found->run == server__batch && command->arguments[2].bytes.bytes != NULL &&
        server__is(command->arguments[2].bytes, "claim"))
        return PARTITION_CLAIM_BATCH_BYTES_MAX;
    return found->flags & LOCAL_LARGE ? LOCAL_LARGE_BYTES_MAX : LOCAL_BYTES_MAX;
}

static void
run_local(struct command *command, const struct local_command *found)
{
    struct session *session = command->session;
    const struct transaction *transaction = &session->transaction;
    size_t bytes = session->parser.bytes.size + session->parser.arguments.size;

    if (!admit(command, found->name, found->arity, found->needs))
        return;
    if (bytes > local_bytes_max(command, found)) {
        reject(command, "ERR", "request is too large");
        return;
    }
    if (resp_count(&session->parser) > FIRST_ARGUMENTS && !list_arguments(command, command->count))
        return;
    command->server->work -= (int64_t)(bytes >> 8);
    if (!transaction->open || (found->flags & LOCAL_AT_ONCE)) {
        command->again =
            !(found->flags & LOCAL_PIPELINED) &&
            (session->reads + session->writes + session->forwarded > 0 || session->reclaims);
        session->progress.admitted = !command->again;
        if (!command->again && !server__forward_local(command, found))
            found->run(command);
        session->direct |= !command->again && server__shows_cluster_support(found);
    } else if ((found->flags & LOCAL_NO_MULTI) ||
               ((found->flags & LOCAL_CHANGES) && transaction->watched.size > 0)) {
        reject(command, "ERR", "Command not allowed inside a transaction");
    } else if (server__transaction_takes(command)) {
        server__transaction_queue_local(command);
    }
}

/* KILN.ONCE CLIENT SEQUENCE is taken off the front.  false: the command is answered. */
static bool
take_request_id(struct command *command, const struct local_command *once)
{
    const struct request_argument *arguments = command->arguments;
    const struct local_command *local;
    int64_t sequence;
    bool is_exec;

    if (!admit(command, once->name, once->arity, once->needs))
        return false;
    is_exec = server__is(arguments[SERVER_ONCE_ARGUMENTS].bytes, "exec");
    local = server__local_find(arguments[SERVER_ONCE_ARGUMENTS].bytes);
    if (local != NULL && (local->flags & (LOCAL_CONTAINER | LOCAL_ONCE)) == LOCAL_CONTAINER &&
        command->count > SERVER_ONCE_ARGUMENTS + 1) {
        const struct local_command *sub =
            server__local_find_sub(local, arguments[SERVER_ONCE_ARGUMENTS + 1].bytes);

        local = sub != NULL ? sub : local;
    }
    if (arguments[1].bytes.size == 0 || arguments[1].bytes.size > REQUEST_CLIENT_MAX) {
        reject(command, "ERR", "the client of a request id has 1 to %u bytes", REQUEST_CLIENT_MAX);
    } else if (!resp_number(arguments[2].bytes, &sequence) || sequence < 0) {
        reject(command, "ERR", "value is not an integer or out of range");
    } else if (!is_exec && command->session->transaction.open) {
        reject(command, "ERR", "in a transaction only EXEC takes a request id");
    } else if (!is_exec && local != NULL && !(local->flags & LOCAL_ONCE)) {
        reject(command, "ERR", "this command takes no request id");
    } else {
        command->head.client = arguments[1].bytes;
        command->head.sequence = (uint64_t)sequence;
        command->arguments += SERVER_ONCE_ARGUMENTS;
        command->count -= SERVER_ONCE_ARGUMENTS;
        return true;
    }
    return false;
}

static void
dispatch(struct command *command)
{
    struct ftk_span name = command->arguments[0].bytes;
    const struct request_command *of_shard = name.bytes != NULL ? request_command_find(name) : NULL;
    const struct local_command *local = of_shard == NULL ? server__local_find(name) : NULL;
    const struct local_command *sub;

    if (of_shard != NULL) {
        run_of_shard(command, of_shard);
    } else if (local == NULL) {
        reject_unknown(command);
    } else if (local->flags & LOCAL_PREFIX) {
        if (take_request_id(command, local))
            dispatch(command);
    } else if (!(local->flags & LOCAL_CONTAINER) || command->count == 1) {
        run_local(command, local);
    } else if ((sub = server__local_find_sub(local, command->arguments[1].bytes)) != NULL) {
        run_local(command, sub);
    } else {
        reject_subcommand(command, local->name);
    }
}

/* The parser's command, which stays there until it is finished.  false: it has to wait. */
static bool
execute(struct session *session)
{
    struct server *server = session->server;
    struct command command = {.server = server,
                              .session = session,
                              .count = resp_count(&session->parser),
                              .out = {&server->reply, session->resp3},
                              .silent = session->replies != REPLIES_ON};
    bool skips = session->replies == REPLIES_SKIP;

    ftk_buffer_clear(&server->reply);
    if (!list_arguments(&command,
                        command.count < FIRST_ARGUMENTS ? command.count : FIRST_ARGUMENTS))
        return false;
    if (skips)
        session->replies = REPLIES_ON;
    server_work_set(session);
    dispatch(&command);
    server_work_set(NULL);
    if (command.again) {
        session->replies = skips ? REPLIES_SKIP : session->replies;
        return command.stepping;
    }
    if (!command.silent && (server->reply.size > 0 || server->reply.failed))
        server__reply(session, &server->reply);
    if (command.silent)
        ftk_buffer_release(&session->gathered);
    session->giving = session->gathered.size > 0 || session->gathered.failed;
    if (!session->transaction.open && session->next == NULL && session->staged_bytes > 0)
        server__stages_drop(session);
    server->work -= (int64_t)(server->reply.size >> 7); /* words cost more than bytes do */
    server->counts.commands++;
    session->active_ms = server->now_ms;
    session->too_large = false;
    session->progress = (struct progress){0};
    resp_next(&session->parser);
    return true;
}

/* ---- large arguments ---- */

/* The command, if the argument that is announced may go into a stage and its first key has come. */
static const struct request_command *
stageable(const struct resp_parser *parser, struct ftk_span *key_out)
{
    size_t n = resp_count(parser) - 1, first = 0;
    const struct request_command *found;

    if (n > 0 && server__is(resp_bytes(parser, 0), "kiln.once"))
        first = SERVER_ONCE_ARGUMENTS;
    if (n <= first || resp_argument(parser, first)->mark != 0)
        return NULL;
    found = request_command_find(resp_bytes(parser, first));
    if (found == NULL || found->key_first <= 0 || first + (size_t)found->key_first >= n ||
        !server__arity_fits(found->arity, parser->announced - first) ||
        !request_may_stage(found, n - first, parser->announced - first))
        return NULL;
    *key_out = resp_bytes(parser, first + (size_t)found->key_first);
    return key_out->bytes != NULL ? found : NULL;
}

/* Rule 8: it goes into a stage, is kept, or is thrown away while it arrives. */
static void
begin_large(struct session *session)
{
    struct resp_parser *parser = &session->parser;
    uint64_t size = resp_argument(parser, resp_count(parser) - 1)->size;
    struct route route = session->transaction.route;
    bool fits = !session->too_large &&
                parser->bytes.size + parser->arguments.size + size <= SERVER_COMMAND_BYTES_MAX;
    struct ftk_span key;

    if (fits && server__forwards(session) && !server__leads_any(session->server))
        return;
    if (stageable(parser, &key) != NULL) {
        session->staged_bytes += size;
        session->too_large |= session->staged_bytes > STAGED_BYTES_MAX;
        server__route_key(session->server, &route, key);
        if (session->too_large || route.crossed || session->incomplete ||
            session->transaction.spoilt ||
            server__right_on(session, users_span(USERS_REDIS)) < USERS_WRITE)
            session->stage.number = 0;
        else
            server__stage_begin(session, route.group);
    } else if (!fits) {
        session->too_large = true;
        session->staged_bytes += size;
        session->stage.number = 0;
    } else {
        return;
    }
    resp_divert(parser, session->stage.number != 0 ? session->stage.number : MARK_THROWN_AWAY);
}

/* ---- input ---- */

static void
protocol_error(struct session *session)
{
    struct server *server = session->server;
    struct resp_out out = {&server->reply, session->resp3};

    server->counts.protocol_errors++;
    ftk_log(server->options.log, FTK_LOG_DEBUG, "client %s: %s", session->address,
            session->parser.error);
    ftk_buffer_clear(&server->reply);
    /* Until a new node knows whether the cluster has users, it parses only short commands. */
    if (server->options.password == NULL && !node_knows_users(server->options.node))
        resp_error(out, "TRYAGAIN This node has not received the cluster's users yet");
    else if (server__is_signed_out(session)) /* a client then connects again */
        resp_error(out, "NOAUTH The connection was signed out");
    else
        resp_error(out, "ERR %s", session->parser.error);
    server__reply(session, &server->reply);
    server__end(session);
}

/* false: the session waits for more bytes, or for its calls. */
static bool
parse(struct session *session)
{
    const struct resp_limits limits = {.guarded = !server__is_authenticated(session),
                                       .large_bytes = LARGE_BYTES,
                                       .piece_bytes = REQUEST_PIECE_BYTES,
                                       .command_bytes = SERVER_COMMAND_BYTES_MAX};
    size_t unparsed = session->input.size - session->input_offset;
    size_t offered = unparsed < PARSE_BYTES ? unparsed : PARSE_BYTES;
    struct ftk_span input = {offered > 0 ? session->input.bytes + session->input_offset : NULL,
                             offered};
    enum resp_event event = resp_parse(&session->parser, &limits, &input);

    session->input_offset += offered - input.size;
    session->server->work -= (int64_t)((offered - input.size) >> 10) + (session->parser.steps >> 6);
    switch (event) {
    case RESP_COMMAND: return execute(session);
    case RESP_LARGE: begin_large(session); return true;
    case RESP_PIECE:
        if (session->stage.number != 0 &&
            node_is_full(session->server->options.node, session->stage.group)) {
            session->stage.number = 0;
            session->starved = true;
        }
        server__stage_piece(session, ftk_buffer_span(&session->parser.piece));
        return true;
    case RESP_ERROR: protocol_error(session); return false;
    default:
        if (offered == unparsed && session->input_ended)
            server__end(session);
        return offered < unparsed;
    }
}

bool
server__input(struct session *session)
{
    struct server *server = session->server;
    int64_t work_end = server->work - SESSION_WORK;
    bool going = true;

    while (going && session->state == SESSION_OPEN) {
        if (server->work <= work_end)
            return true;
        if (session->next != NULL || session->whole != NULL) {
            going = server__submit(session);
        } else if (session->giving) {
            if ((going = server__has_room(session)))
                server__gathered_give(session);
        } else {
            server->work--;
            going = !session->alone && server__has_room(session) && parse(session);
        }
    }
    if (session->state != SESSION_OPEN) {
        session->waiting = false;
        server__call_cancel(session);
    }
    return false;
}
