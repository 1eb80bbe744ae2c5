/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_calls.c -- a session's requests on their way through the node: in which
 * order they may go (rules 3 to 7), stages (rule 8), and their replies in order (rule 2).
 */
#include "ftk/mem.h"
#include "protocol/resp/resp_code.h"
#include "replication/server/server_internal.h"

enum {
    SPARE_MAX = 4096,                /* calls that are kept for use again, */
    SPARE_BYTES_MAX = 512,           /* each with a buffer of up to this capacity: 3 MiB in all */
    REPLY_BYTES_GUESS_MIN = 2 << 10, /* so that at most 1,024 requests of a session are under way */
    /* A reply holds some 80 KiB before it refers to the store.  With one read under way for each
     * 160 KiB of client_bytes_max, their replies cannot take more than half of it. */
    READ_RESERVE_BYTES = 160 << 10,
    /* The node may end them all at once, in 0.1 us each.  Beyond it each session has one. */
    UNDER_WAY_MAX = 16384,
    COSTLY_RUN_MAX = 32, /* replies of 4 MiB each then take half of the clients' default memory */
    SEND_BYTES = 256 << 10, /* gathered for a session in one turn */
};

/* ---- calls ---- */

static struct call *
call_new(struct session *session, enum call_kind kind)
{
    struct server *server = session->server;
    struct call *call = server->spare;
    struct ftk_buffer bytes = {0};

    if (call != NULL) {
        server->spare = call->next;
        server->spare_count--;
        bytes = call->bytes;
    } else if (FTK_NEW(&call) != FTK_OK) {
        server__cut(session, "out of memory for its request");
        return NULL;
    }
    *call = (struct call){.session = session, .kind = kind, .bytes = bytes};
    return call;
}

static void
call_free(struct server *server, struct call *call)
{
    FTK_ASSERT(!call->under_way);
    call->session->call_bytes -= call->charged;
    machine_reply_release(&call->request.reply);
    if (call->bytes.capacity > SPARE_BYTES_MAX || server->spare_count == SPARE_MAX)
        ftk_buffer_release(&call->bytes);
    if (server->spare_count == SPARE_MAX) {
        ftk_free(call);
        return;
    }
    ftk_buffer_clear(&call->bytes);
    call->next = server->spare;
    server->spare = call;
    server->spare_count++;
}

/* Not while the node has the call, for then its reply is another thread's. */
void
server__call_charge(struct call *call)
{
    size_t bytes =
        sizeof(*call) + call->bytes.capacity + machine_reply_held_bytes(&call->request.reply);

    call->session->call_bytes += bytes - call->charged;
    call->charged = bytes;
}

static void
enqueue(struct call *call)
{
    struct session *session = call->session;

    FTK_ASSERT(call->next == NULL);
    if (session->first == NULL)
        session->first = call;
    else
        session->last->next = call;
    session->last = call;
}

/* A request without keys is about the first group that this node leads. */
static struct route
route_settled(const struct server *server, struct route route)
{
    struct node_group_status status;

    if (route.group != 0)
        return route;
    route.group = 1;
    for (uint32_t group = server->groups; group > 0; group--)
        if (node_leader(server->options.node, group) == server->id)
            route.group = group;
    node_group_status(server->options.node, route.group, &status);
    route.slot = status.slot_first;
    return route;
}

struct call *
server__call(struct command *command, enum call_kind kind, struct route route)
{
    struct session *session = command->session;
    struct call *call = call_new(session, kind);
    struct request_head head = command->head;

    FTK_ASSERT(session->next == NULL && session->whole == NULL && !route.crossed);
    if (call == NULL)
        return NULL;
    route = route_settled(command->server, route);
    call->request.group = route.group;
    call->slot = route.slot;
    call->timer =
        latency_begin(&command->server->latency, kind == CALL_WRITE ? LATENCY_WRITE : LATENCY_READ);
    call->resp3 = session->resp3;
    call->silent = command->silent;
    if (kind != CALL_WRITE) /* what changes nothing can be done again */
        head = (struct request_head){.flags = head.flags};
    head.flags |= session->resp3 ? REQUEST_RESP3 : 0;
    request_begin(&call->bytes, &head);
    session->next = call;
    return call;
}

struct call *
server__own_call_begin(struct command *command, struct ftk_buffer bytes)
{
    struct session *session = command->session;
    struct call *call = call_new(session, CALL_READ);

    if (call == NULL)
        return NULL;
    ftk_buffer_release(&call->bytes);
    call->bytes = bytes;
    call->timer = latency_begin(&session->server->latency, latency_kind_of(session->command_last));
    call->resp3 = session->resp3;
    call->silent = command->silent;
    server__call_charge(call);
    enqueue(call);
    call->under_way = session->alone = true;
    session->under_way++;
    session->server->under_way++;
    return call;
}

struct call *
server__call_enqueued(struct command *command)
{
    struct call *call = call_new(command->session, CALL_READ);

    if (call != NULL) {
        call->timer = latency_begin(&command->server->latency,
                                    latency_kind_of(command->session->command_last));
        call->resp3 = command->session->resp3;
        call->silent = command->silent;
        enqueue(call);
    }
    return call;
}

void
server__own_call_end(struct call *call)
{
    struct session *session = call->session;

    call->under_way = session->alone = false;
    session->under_way--;
    session->server->under_way--;
    ftk_buffer_release(&call->bytes);
    if (call->request.reply.bytes.failed)
        server__cut(session, "out of memory for its reply");
    if (call->silent)
        machine_reply_release(&call->request.reply);
    server__call_charge(call);
    server__account(session);
    server__ready(session);
}

void
server__call_cancel(struct session *session)
{
    if (session->next != NULL)
        call_free(session->server, session->next);
    if (session->unfinished != NULL)
        call_free(session->server, session->unfinished);
    session->next = session->unfinished = NULL;
    session->busy_ms = UINT64_MAX;
}

void
server__calls_abandon(struct session *session)
{
    struct call *call = session->first;

    server__call_cancel(session);
    if (session->whole != NULL)
        call_free(session->server, session->whole);
    session->whole = session->first = session->last = NULL;
    while (call != NULL) {
        struct call *next = call->next;

        call->next = NULL;
        if (call->under_way)
            enqueue(call);
        else
            call_free(session->server, call);
        call = next;
    }
}

void
server__reply(struct session *session, const struct ftk_buffer *reply)
{
    struct call *call = session->first != NULL ? session->last : NULL;

    if (call == NULL || call->kind != CALL_REPLY || call->bytes.size >= SERVER_SHARE_BYTES) {
        if ((call = call_new(session, CALL_REPLY)) == NULL)
            return;
        enqueue(call);
    }
    ftk_buffer_add(&call->bytes, reply->bytes, reply->size);
    server__call_charge(call);
    if (reply->failed || call->bytes.failed)
        server__cut(session, "out of memory for its reply");
}

void
server__gathered_give(struct session *session)
{
    struct ftk_buffer *gathered = &session->gathered;
    size_t left = gathered->size - session->gathered_given;
    size_t size = left < SERVER_STEP_BYTES ? left : SERVER_STEP_BYTES;

    if (gathered->failed) {
        server__cut(session, "out of memory for its reply");
        return;
    }
    server__reply(session, &(struct ftk_buffer){.bytes = gathered->bytes + session->gathered_given,
                                                .size = size});
    session->server->work -= (int64_t)(size >> 10);
    session->giving = size < left;
    session->gathered_given = session->giving ? session->gathered_given + size : 0;
    if (!session->giving)
        ftk_buffer_release(gathered);
}

/* Rule 9.  A session that holds nothing always has room. */
bool
server__has_room(struct session *session)
{
    const struct server *server = session->server;
    uint64_t bytes_max = server->options.client_bytes_max;
    uint64_t window =
        session->call_bytes + (uint64_t)session->under_way * session->reply_bytes_guess;

    if (session->under_way > 0 &&
        (server->reads * READ_RESERVE_BYTES >= bytes_max || server->under_way >= UNDER_WAY_MAX))
        return false;
    if (server->held_bytes > bytes_max - bytes_max / 4)
        return window + session->queued == 0;
    if (server->held_bytes > bytes_max / 2 || !server__is_authenticated(session))
        return window + session->queued < SERVER_SHARE_BYTES;
    return window < SERVER_WINDOW_BYTES && window + session->queued <= bytes_max / 8;
}

/* ---- who serves a request ---- */

static bool
leads(const struct server *server, uint32_t group)
{
    return server->id != 0 && node_leader(server->options.node, group) == server->id &&
           node_failure(server->options.node) == NULL;
}

static bool
may_serve(const struct session *session, uint32_t group, bool writes)
{
    const struct server *server = session->server;

    if (session->read_only && !writes)
        return server->id != 0 && node_failure(server->options.node) == NULL;
    return leads(server, group);
}

static void
try_again(struct server *server, struct resp_out out, const char *reason)
{
    server->counts.try_again++;
    resp_error(out, "TRYAGAIN %s", reason);
}

void
server__redirect(struct server *server, struct resp_out out, struct route route)
{
    struct node_group_status status;
    const struct member *leader = server__group(server, route.group, &status);
    struct node_status node;

    if (leader == NULL) {
        server->counts.cluster_down++;
        resp_error(out, "CLUSTERDOWN %s",
                   server->id == 0 ? "Hash slot not served" : "The cluster is down");
    } else if (leader->id == server->id) {
        node_status(server->options.node, &node);
        try_again(server, out,
                  node.stalled ? "The leader cannot write to its disk" : "The leader is changing");
    } else {
        struct endpoint endpoint = server__endpoint(leader->client_address);

        server->counts.moved++;
        resp_error(out, "MOVED %u %s:%d", route.slot, endpoint.host, endpoint.port);
    }
}

bool
server__serves(struct command *command, struct route route, bool writes)
{
    route = route_settled(command->server, route);
    if (may_serve(command->session, route.group, writes) || server__forwards(command->session))
        return true;
    server__redirect(command->server, command->out, route);
    return false;
}

/* ---- stages ---- */

void
server__stage_begin(struct session *session, uint32_t group)
{
    session->stage = (struct stage){0, group};
    session->stage_offset = 0;
    if (!leads(session->server, group))
        return;
    session->stage.number = ftk_random_next(&session->server->random) | 1;
    ftk_buffer_add(&session->stages, &session->stage, sizeof(session->stage));
    if (session->stages.failed)
        server__cut(session, "out of memory for its request");
}

void
server__stage_piece(struct session *session, struct ftk_span piece)
{
    FTK_ASSERT(session->next == NULL && piece.size <= REQUEST_PIECE_BYTES);
    if (session->stage.number != 0 && (session->next = call_new(session, CALL_PIECE)) != NULL) {
        session->next->request.group = session->stage.group;
        session->next->stage = session->stage.number;
        session->next->silent = true;
        request_piece(&session->next->bytes, session->stage.number, session->stage_offset, piece);
    }
    session->incomplete |= session->stage.number == 0;
    session->stage_offset += piece.size;
    session->active_ms = session->server->now_ms;
}

/* If memory is short they are not dropped, and end with the leader's term. */
void
server__stages_drop(struct session *session)
{
    struct ftk_buffer *drops = &session->server->drops;

    ftk_buffer_add(drops, session->stages.bytes, session->stages.size);
    drops->failed = false;
    ftk_buffer_release(&session->stages);
    session->staged_bytes = 0;
    session->stage.number = 0;
    session->incomplete = session->starved = false;
}

static void
drop_done(struct node_request *request)
{
    machine_reply_release(&request->reply);
    ((struct call *)(void *)request)->under_way = false;
}

void
server__drops_submit(struct server *server)
{
    struct call *call = &server->drop;
    struct stage stage;

    while (server->drops.size > 0 && !call->under_way) {
        memcpy(&stage, server->drops.bytes + server->drops.size - sizeof(stage), sizeof(stage));
        if (leads(server, stage.group)) {
            ftk_buffer_clear(&call->bytes);
            request_drop(&call->bytes, stage.number);
            call->request = (struct node_request){.kind = NODE_WRITE,
                                                  .group = stage.group,
                                                  .bytes = ftk_buffer_span(&call->bytes),
                                                  .done = drop_done};
            if (call->bytes.failed || !node_submit(server->options.node, &call->request))
                return;
            call->under_way = server->submitted = true;
        }
        server->drops.size -= sizeof(stage);
    }
}

/* The next piece of session.whole becomes session.next; behind the last, the request does. */
static void
stage_whole(struct session *session)
{
    struct call *call = session->whole;
    size_t size = call->bytes.size, left = size - (size_t)session->stage_offset;

    if (left > 0 && session->stage.number != 0) {
        session->server->work -= REQUEST_PIECE_BYTES >> 10;
        server__stage_piece(
            session, (struct ftk_span){call->bytes.bytes + session->stage_offset,
                                       left < REQUEST_PIECE_BYTES ? left : REQUEST_PIECE_BYTES});
        return;
    }
    ftk_buffer_release(&call->bytes);
    call->incomplete |= session->stage.number == 0;
    if (!call->incomplete)
        request_staged(&call->bytes, session->stage.number, size);
    session->whole = NULL;
    session->next = call;
}

/* ---- outcomes ---- */

static struct resp_out
own_reply(struct call *call)
{
    machine_reply_release(&call->request.reply);
    return (struct resp_out){&call->request.reply.bytes, call->resp3};
}

static void
redirect(struct call *call)
{
    server__redirect(call->session->server, own_reply(call),
                     (struct route){.group = call->request.group, .slot = call->slot});
}

/* Not in `done`, for a node that loses its lead ends all its requests in one turn (rule 1). */
static void
word_outcome(struct call *call)
{
    struct server *server = call->session->server;
    enum node_outcome outcome = call->request.outcome;

    if (call->last)
        resp_error(own_reply(call), "UNKNOWN The write may or may not have taken effect");
    else if (outcome == NODE_FAILED)
        try_again(server, own_reply(call), "The node cannot read its data");
    else if (outcome == NODE_STALE && leads(server, call->request.group))
        try_again(server, own_reply(call), "The node is not up to date");
    else
        redirect(call);
    server->work--;
    if (call->request.reply.bytes.failed)
        server__cut(call->session, "out of memory for its reply");
}

/* A linearizable read's index covers all writes that were acknowledged before it. */
static void
index_reply(struct call *call)
{
    struct session *session = call->session;
    uint64_t *after = &session->groups[call->request.group - 1].after;

    if (*after < call->request.index)
        *after = call->request.index;
    session->wrote_elsewhere = false;
    resp_integer(own_reply(call), (int64_t)call->request.index);
}

void
server__call_conclude(struct call *call, bool refused)
{
    struct session *session = call->session;

    if (call->kind == CALL_PIECE && refused && call->stage == session->stage.number)
        session->stage.number = 0;
    if (refused && (call->kind == CALL_WRITE || call->kind == CALL_WATCH))
        session->refused_bytes = session->received_bytes;
    if (call->kind == CALL_WATCH) {
        server__watch_done(session, !refused, call->request.index);
        if (!refused && call->wants_index)
            index_reply(call);
        else if (!refused)
            resp_status(own_reply(call), "OK");
    }
    if (call->alone && call->kind != CALL_WATCH) {
        if (!refused) /* it has used them up */
            session->stages.size = 0;
        server__stages_drop(session);
    }
    if (call->request.reply.bytes.failed)
        server__cut(session, "out of memory for its reply");
    if (call->silent)
        machine_reply_release(&call->request.reply);
    if (call->bytes.capacity > SPARE_BYTES_MAX)
        ftk_buffer_release(&call->bytes);
    server__call_charge(call);
}

static bool
reply_says_try_again(const struct call *call)
{
    return resp_code_is(ftk_buffer_span(&call->request.reply.bytes), "-TRYAGAIN");
}

static void
note_done(struct call *call)
{
    struct session *session = call->session;
    uint32_t n = call->request.group - 1;
    size_t guess = session->reply_bytes_guess - session->reply_bytes_guess / 16;
    const struct machine_reply *reply = &call->request.reply;
    size_t size = reply->rest != NULL ? machine_reply_held_bytes(reply) : reply->bytes.size;

    if (call->kind == CALL_WRITE) {
        session->groups[n].written = call->request.index;
        if (session->groups[n].after < call->request.index)
            session->groups[n].after = call->request.index;
    }
    if (guess < size)
        guess = size;
    session->reply_bytes_guess = guess > REPLY_BYTES_GUESS_MIN ? guess : REPLY_BYTES_GUESS_MIN;
}

static void
call_done(struct node_request *request)
{
    struct call *call = (struct call *)(void *)request;
    struct session *session = call->session;
    bool refused = request->outcome != NODE_DONE;

    FTK_ASSERT(call->under_way && session->under_way > 0);
    call->under_way = false;
    session->under_way--;
    session->server->under_way--;
    server__ready(session);
    if (request->kind == NODE_READ_MORE) {
        server__call_charge(call);
        if (refused)
            server__cut(session, "the rest of its reply cannot be read");
        return;
    }
    if (request->kind != NODE_WRITE)
        session->reads--;
    else if (call->kind != CALL_PIECE)
        session->writes--;
    session->work -= request->work;
    session->server->reads -= call->kind == CALL_READ;
    if (request->outcome == NODE_NOT_LEADER && call->kind != CALL_PIECE &&
        server__forwards(session)) {
        call->reclaimed = session->reclaims = true;
        return;
    }
    session->alone &= !call->alone;
    if (request->outcome == NODE_DONE) {
        note_done(call);
        refused = call->kind == CALL_WRITE && reply_says_try_again(call);
    } else if (request->outcome == NODE_UNKNOWN && call->kind == CALL_WRITE) {
        session->server->counts.unknown++;
        call->last = true;
        server__end(session);
    }
    call->unworded = request->outcome != NODE_DONE;
    server__call_conclude(call, refused);
    server__account(session);
}

/* ---- submitting ---- */

/* Rule 3: whoever writes behind this session's writes waits for the work of one request at most. */
static bool
work_fits(struct call *call)
{
    if (call->request.work == 0 && call->bytes.size <= REQUEST_BYTES_MAX)
        call->request.work = request_work_bound(ftk_buffer_span(&call->bytes));
    return call->session->writes == 0 ||
           call->session->work + call->request.work <= REQUEST_WORK_MAX;
}

/* Rules 3 to 5.  false: it has to wait for those before it. */
static bool
choose_kind(struct call *call)
{
    struct session *session = call->session;
    struct node_request *request = &call->request;
    bool same_group = session->run_group == request->group;

    request->kind = NODE_WRITE;
    if (call->kind == CALL_PIECE)
        return true;
    if (session->reads + session->writes > 0 && !same_group)
        return false;
    if (call->costly && (session->writes > 0 || session->reads >= COSTLY_RUN_MAX))
        return false;
    if (call->kind == CALL_WRITE)
        return session->reads == 0 && work_fits(call);
    if (session->writes > 0)
        return call->kind == CALL_READ && !call->whole_shard &&
               call->bytes.size <= REQUEST_PIECE_BYTES && work_fits(call);
    request->kind = session->read_only ? NODE_READ_LOCAL : NODE_READ;
    request->index_min = session->read_only ? session->groups[request->group - 1].after : 0;
    request->stale_ms_max =
        session->read_only && !session->takes_any_lag ? session->server->options.stale_ms_max : 0;
    return session->reads == 0 || (session->run == session->server->pass && !call->whole_shard);
}

static bool
follows_a_refusal(const struct session *session)
{
    size_t unparsed = session->input.size - session->input_offset;

    return session->received_bytes - unparsed <= session->refused_bytes;
}

void
server__note_refusal(struct session *session)
{
    if (!follows_a_refusal(session))
        session->refused_bytes = session->received_bytes;
}

/* session.next goes no further.  reason: for -TRYAGAIN; NULL: it belongs to another node. */
static void
refuse(struct session *session, const char *reason)
{
    struct call *call = session->next;
    uint64_t refused_bytes = session->refused_bytes;
    bool follows = follows_a_refusal(session);

    if (call->kind != CALL_PIECE && reason != NULL)
        try_again(session->server, own_reply(call), reason);
    else if (call->kind != CALL_PIECE)
        redirect(call);
    server__call_conclude(call, true);
    if (follows) /* else a client that never stops sending would be refused for ever */
        session->refused_bytes = refused_bytes;
    enqueue(call);
    session->next = NULL;
    session->busy_ms = UINT64_MAX;
}

static bool
offer(struct session *session)
{
    struct server *server = session->server;
    struct call *call = session->next;

    call->request.bytes = ftk_buffer_span(&call->bytes);
    call->request.done = call_done;
    call->request.client = session;
    if (!node_submit(server->options.node, &call->request))
        return false;
    call->charged = sizeof(*call) + call->bytes.capacity;
    session->call_bytes += call->charged;
    call->under_way = server->submitted = true;
    session->under_way++;
    session->work += call->request.work;
    server->under_way++;
    server->reads += call->kind == CALL_READ;
    session->alone |= call->alone;
    if (call->kind != CALL_PIECE) {
        *(call->request.kind == NODE_WRITE ? &session->writes : &session->reads) += 1;
        session->run = server->pass;
        session->run_group = call->request.group;
    }
    enqueue(call);
    session->next = NULL;
    session->busy_ms = UINT64_MAX;
    return true;
}

/* Rule 18.  Returns true if session.next is forwarded or, with *waits_out, has to wait. */
static bool
forward_next(struct session *session, bool *waits_out)
{
    struct call *call = session->next;
    bool elsewhere = !leads(session->server, call->request.group) && server__forwards(session);

    *waits_out = session->reclaims || (elsewhere && session->reads + session->writes > 0);
    if (!*waits_out && elsewhere && (call->kind != CALL_WRITE || !follows_a_refusal(session)) &&
        server__forward_request(call)) {
        enqueue(call);
        session->next = NULL;
    } else if (!(*waits_out |= session->forwarded > 0)) {
        return false;
    }
    session->busy_ms = UINT64_MAX;
    return true;
}

/* One step with session.next, or else with session.whole. */
bool
server__submit(struct session *session)
{
    struct server *server = session->server;
    struct call *call = session->next;
    bool waits;

    if (call == NULL) {
        if (!server__has_room(session))
            return false;
        stage_whole(session);
        return true;
    }
    if (call->bytes.failed) {
        server__cut(session, "out of memory for its request");
        return false;
    }
    if (forward_next(session, &waits))
        return !waits;
    if (!choose_kind(call)) {
        session->busy_ms = UINT64_MAX;
        return false;
    }
    if (!may_serve(session, call->request.group, call->request.kind == NODE_WRITE)) {
        refuse(session, NULL);
    } else if (call->kind == CALL_WRITE && follows_a_refusal(session)) {
        refuse(session, "An earlier command of this pipeline was refused");
    } else if (call->incomplete) {
        refuse(session, "A part of the request could not be written");
    } else if (call->kind == CALL_WRITE && call->bytes.size > REQUEST_BYTES_MAX) {
        call->alone = true;
        session->whole = call;
        session->next = NULL;
        server__stage_begin(session, call->request.group);
    } else if (!offer(session)) {
        if (session->busy_ms == UINT64_MAX)
            session->busy_ms = server->now_ms;
        if (server->now_ms - session->busy_ms < SERVER_BUSY_MS)
            return false;
        refuse(session, "The node has too much to do");
    }
    return true;
}

/* ---- replies ---- */

static void
send_bytes(struct session *session, struct ftk_span bytes)
{
    struct server *server = session->server;

    if (bytes.size == 0)
        return;
    server->options.host.send(server->options.host.context, session->socket, bytes);
    server->counts.output_bytes += bytes.size;
    server->work -= (int64_t)(bytes.size >> 9); /* the system's copy is the slower one */
    session->queued = server->options.host.queued(server->options.host.context, session->socket);
}

/* Small replies are gathered; a large one is not copied once more. */
static void
emit(struct session *session, struct ftk_buffer *reply)
{
    struct ftk_buffer *output = &session->server->output;

    if (reply->size < SERVER_SHARE_BYTES) {
        ftk_buffer_add(output, reply->bytes, reply->size);
    } else if (!output->failed) {
        send_bytes(session, ftk_buffer_span(output));
        output->size = 0;
        send_bytes(session, ftk_buffer_span(reply));
    }
    reply->size = 0;
}

/* Rule 9.  A client whose socket is paused may read nothing until it has sent its whole pipeline,
 * and the rest of that waits behind the large reply.  So that goes to the host ahead of need. */
static bool
host_takes_more(const struct session *session)
{
    const struct server *server = session->server;
    uint64_t bytes_max = server->options.client_bytes_max;

    if (session->queued < SERVER_STREAM_BYTES)
        return true;
    return session->paused && server->held_bytes <= bytes_max / 4 &&
           session->queued <= bytes_max / 8;
}

bool
server__wants_more(const struct session *session)
{
    const struct call *call = session->first;

    return call != NULL && !call->under_way && call->request.reply.rest != NULL &&
           call->request.reply.bytes.size == 0 && host_takes_more(session);
}

static void
fetch_more(struct session *session)
{
    struct call *call = session->first;

    call->request.kind = NODE_READ_MORE;
    if (node_submit(session->server->options.node, &call->request)) {
        call->under_way = session->server->submitted = true;
        session->under_way++;
        session->server->under_way++;
    }
}

/* Nothing follows -UNKNOWN: the later calls lose their replies, now or when they are done. */
static void
silence(struct session *session)
{
    server__calls_abandon(session);
    for (struct call *call = session->first; call != NULL; call = call->next)
        call->silent = true;
}

bool
server__deliver(struct session *session)
{
    struct server *server = session->server;
    struct call *call;
    size_t bytes = 0;

    ftk_buffer_clear(&server->output);
    while ((call = session->first) != NULL && (!call->under_way || call->streaming) &&
           !call->reclaimed && bytes < SEND_BYTES && session->state < SESSION_CUT) {
        struct ftk_buffer *reply =
            call->kind == CALL_REPLY ? &call->bytes : &call->request.reply.bytes;
        bool last = call->last;

        if (call->unworded && !call->silent)
            word_outcome(call);
        bytes += reply->size;
        emit(session, reply);
        if (call->request.reply.rest != NULL || call->streaming)
            break;
        session->first = call->next;
        latency_end(&server->latency, call->timer);
        call_free(server, call);
        if (last)
            silence(session);
    }
    if (server->output.failed)
        server__cut(session, "out of memory for its replies");
    if (session->state >= SESSION_CUT)
        return false;
    send_bytes(session, ftk_buffer_span(&server->output));
    if (server__wants_more(session))
        fetch_more(session);
    return bytes >= SEND_BYTES;
}
