/* SPDX-License-Identifier: Apache-2.0 */
/* replication/server/server_connection.c -- the commands that are about connections. */
#include <inttypes.h>

#include "ftk/mem.h"
#include "replication/server/server_cursors.h"
#include "replication/server/server_internal.h"
#include "replication/server/server_snapshot.h"

enum { LABEL_BYTES_MAX = 1024 }; /* of a client's name, its library's, and that one's version */

static struct ftk_span
argument(const struct command *command, size_t n)
{
    FTK_ASSERT(n < command->count);
    return command->arguments[n].bytes;
}

static bool
equals(struct ftk_span bytes, const char *text)
{
    return bytes.size == strlen(text) && memcmp(bytes.bytes, text, bytes.size) == 0;
}

void
server__ok(struct command *command)
{
    resp_status(command->out, "OK");
}

void
server__echo(struct command *command)
{
    resp_bulk(command->out, argument(command, 1).bytes, argument(command, 1).size);
}

void
server__ping(struct command *command)
{
    if (command->count > 2)
        resp_error(command->out, "ERR wrong number of arguments for 'ping' command");
    else if (command->count == 2)
        server__echo(command);
    else
        resp_status(command->out, "PONG");
}

void
server__select(struct command *command)
{
    int64_t number;

    if (!server__integer(command, 1, &number))
        return;
    if (number < INT32_MIN || number > INT32_MAX)
        resp_error(command->out, "ERR value is out of range, value must between %d and %d",
                   INT32_MIN, INT32_MAX);
    else if (number != 0)
        resp_error(command->out, "ERR SELECT is not allowed in cluster mode");
    else
        server__ok(command);
}

void
server__quit(struct command *command)
{
    server__ok(command);
    server__end(command->session);
}

void
server__reset(struct command *command)
{
    struct session *session = command->session;

    server__transaction_end(session);
    server__shell_close(session);
    server__stream_abandon(session);
    server__hold_abandon(session);
    server__pins_close(session);
    server__cursor_close(session);
    ftk_free(session->name);
    session->name = NULL;
    session->resp3 = session->read_only = session->no_evict = command->silent = false;
    session->replies = REPLIES_ON;
    server__sign_out(session);
    server__forward_login(session, (struct ftk_span){0}, (struct ftk_span){0});
    session->direct = session->snapshots_on = session->snapshots_off = false;
    for (uint32_t n = 0; n < command->server->groups; n++)
        session->groups[n].after = session->groups[n].written;
    resp_status(command->out, "RESET");
}

void
server__readonly(struct command *command)
{
    const bool takes_any = command->count == 2 && server__is(command->arguments[1].bytes, "any");

    if (command->count > 1 && !takes_any) {
        server__syntax_error(command);
        return;
    }
    if (!server__knows_writes(command))
        return;
    command->session->read_only = true;
    command->session->takes_any_lag = takes_any;
    server__ok(command);
}

void
server__readwrite(struct command *command)
{
    command->session->read_only = false;
    server__ok(command);
}

/* ---- the password ---- */

void
server__auth(struct command *command)
{
    if (command->count > 3)
        server__syntax_error(command);
    else if (command->count == 2 && command->server->options.password == NULL)
        resp_error(command->out, "ERR AUTH <password> called without any password configured for "
                                 "the default user. Are you sure your configuration is correct?");
    else if (server__authenticate(
                 command, command->count == 2 ? users_span("default") : argument(command, 1),
                 argument(command, command->count - 1)))
        server__ok(command);
}

/* ---- names ---- */

/* false: the error is written, in which `what` is the subject. */
static bool
label_is_sound(struct command *command, struct ftk_span text, const char *what)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.bytes[i] < '!' || text.bytes[i] > '~') {
            resp_error(command->out,
                       "ERR %s cannot contain spaces, newlines or special characters.", what);
            return false;
        }
    }
    if (text.size > LABEL_BYTES_MAX)
        resp_error(command->out, "ERR %s cannot be longer than %d bytes.", what, LABEL_BYTES_MAX);
    return text.size <= LABEL_BYTES_MAX;
}

static void
label_set(struct command *command, char **label, struct ftk_span text)
{
    ftk_free(*label);
    *label = NULL;
    if (text.size == 0)
        return;
    if (ftk_zalloc(text.size + 1, (void **)label) == FTK_OK)
        memcpy(*label, text.bytes, text.size);
    else
        server__cut(command->session, "out of memory for its name");
}

void
server__client_setname(struct command *command)
{
    if (label_is_sound(command, argument(command, 2), "Client names")) {
        label_set(command, &command->session->name, argument(command, 2));
        server__ok(command);
    }
}

void
server__client_getname(struct command *command)
{
    if (command->session->name != NULL)
        resp_text(command->out, command->session->name);
    else
        resp_null(command->out);
}

void
server__client_setinfo(struct command *command)
{
    struct session *session = command->session;
    bool is_name = server__is(argument(command, 2), "lib-name");

    if (!is_name && !server__is(argument(command, 2), "lib-ver")) {
        resp_error(command->out, "ERR Unrecognized option '%.*s'",
                   SERVER_QUOTE(argument(command, 2)));
    } else if (label_is_sound(command, argument(command, 3), is_name ? "lib-name" : "lib-ver")) {
        label_set(command, is_name ? &session->library : &session->library_version,
                  argument(command, 3));
        server__ok(command);
    }
}

/* ---- HELLO ---- */

/* false: the error is written, or the command runs again. */
static bool
hello_options(struct command *command)
{
    size_t user = 0, name = 0;

    for (size_t n = 2; n < command->count; n++) {
        if (server__is(argument(command, n), "auth") && n + 2 < command->count) {
            user = n + 1;
            n += 2;
        } else if (server__is(argument(command, n), "setname") && n + 1 < command->count) {
            name = ++n;
            if (!label_is_sound(command, argument(command, name), "Client names"))
                return false;
        } else {
            resp_error(command->out, "ERR Syntax error in HELLO option '%.*s'",
                       SERVER_QUOTE(argument(command, n)));
            return false;
        }
    }
    if (user != 0 &&
        !server__authenticate(command, argument(command, user), argument(command, user + 1)))
        return false;
    if (!server__is_authenticated(command->session) && server__awaits_users(command->server)) {
        resp_error(command->out, "TRYAGAIN This node has not received the cluster's users yet");
        return false;
    }
    if (!server__is_authenticated(command->session)) {
        resp_error(command->out,
                   "NOAUTH HELLO must be called with the client already authenticated, otherwise "
                   "the HELLO AUTH <user> <pass> option can be used to authenticate the client and "
                   "select the RESP protocol version at the same time");
        return false;
    }
    if (name != 0)
        label_set(command, &command->session->name, argument(command, name));
    return true;
}

void
server__hello(struct command *command)
{
    int64_t version = command->session->resp3 ? 3 : 2;
    struct resp_out out = command->out;

    if (command->count > 1 && !resp_number(argument(command, 1), &version)) {
        resp_error(out, "ERR Protocol version is not an integer or out of range");
    } else if (version != 2 && version != 3) {
        resp_error(out, "NOPROTO unsupported protocol version");
    } else if (hello_options(command)) {
        out.resp3 = command->session->resp3 = version == 3;
        resp_map(out, 7);
        resp_text(out, "server");
        resp_text(out, "redis");
        resp_text(out, "version");
        resp_text(out, SERVER_REDIS_VERSION);
        resp_text(out, "proto");
        resp_integer(out, version);
        resp_text(out, "id");
        resp_integer(out, (int64_t)command->session->id);
        resp_text(out, "mode");
        resp_text(out, "cluster");
        resp_text(out, "role");
        resp_text(out, server__leads_any(command->server) ? "master" : "replica");
        resp_text(out, "modules");
        resp_array(out, 0);
    }
}

/* ---- CLIENT ---- */

void
server__client_id(struct command *command)
{
    resp_integer(command->out, (int64_t)command->session->id);
}

void
server__client_no_evict(struct command *command)
{
    bool on = server__is(argument(command, 2), "on");

    if (!on && !server__is(argument(command, 2), "off")) {
        server__syntax_error(command);
        return;
    }
    command->session->no_evict = on;
    server__ok(command);
}

void
server__client_reply(struct command *command)
{
    struct session *session = command->session;

    if (server__is(argument(command, 2), "on")) {
        session->replies = REPLIES_ON;
        command->silent = false;
        server__ok(command);
    } else if (server__is(argument(command, 2), "off")) {
        session->replies = REPLIES_OFF;
    } else if (!server__is(argument(command, 2), "skip")) {
        server__syntax_error(command);
    } else if (session->replies != REPLIES_OFF) {
        session->replies = REPLIES_SKIP;
    }
}

void
server__client_tracking(struct command *command)
{
    if (server__is(argument(command, 2), "off"))
        server__ok(command);
    else if (server__is(argument(command, 2), "on"))
        resp_error(command->out, "ERR client-side caching is not supported");
    else
        server__syntax_error(command);
}

void
server__client_getredir(struct command *command)
{
    resp_integer(command->out, -1);
}

/* The fields are those of Redis, which libraries expect to find; those without a meaning here are
 * 0.  The host does not tell a socket's own address, so `laddr` is the announced one. */
static void
describe(const struct session *session, const char *own_address, struct ftk_buffer *text)
{
    const struct transaction *transaction = &session->transaction;
    uint64_t now_ms = session->server->now_ms;
    bool plain =
        !transaction->open && !session->waiting && !session->read_only && !session->no_evict;

    ftk_buffer_printf(text,
                      "id=%" PRIu64 " addr=%s laddr=%s fd=-1 name=%s age=%" PRIu64 " idle=%" PRIu64
                      " flags=%s%s%s%s%s db=0 sub=0 psub=0 ssub=0 multi=%" PRId64,
                      session->id, session->address, own_address,
                      session->name != NULL ? session->name : "",
                      (now_ms - session->born_ms) / 1000, (now_ms - session->active_ms) / 1000,
                      transaction->open ? "x" : "", session->waiting ? "b" : "",
                      session->read_only ? "r" : "", session->no_evict ? "e" : "", plain ? "N" : "",
                      transaction->open ? (int64_t)transaction->count : -1);
    ftk_buffer_printf(text,
                      " qbuf=%zu qbuf-free=%zu argv-mem=%zu multi-mem=%zu rbs=0 rbp=0 obl=0"
                      " oll=0 omem=%zu tot-mem=%" PRIu64 " events=%s%s cmd=%s user=%s redir=-1"
                      " resp=%d",
                      session->input.size - session->input_offset,
                      session->input.capacity - session->input.size, session->parser.bytes.size,
                      transaction->commands.size, session->queued,
                      sizeof(*session) + session->held_bytes, session->paused ? "" : "r",
                      session->queued > 0 ? "w" : "", session->command_last,
                      server__user_name(session), session->resp3 ? 3 : 2);
    if (session->library != NULL)
        ftk_buffer_printf(text, " lib-name=%s", session->library);
    if (session->library_version != NULL)
        ftk_buffer_printf(text, " lib-ver=%s", session->library_version);
    ftk_buffer_u8(text, '\n');
}

static const char *
own_address(const struct server *server)
{
    struct node_status status;

    node_status(server->options.node, &status);
    return status.client_address;
}

void
server__client_info(struct command *command)
{
    struct ftk_buffer text = {0};

    describe(command->session, own_address(command->server), &text);
    server__text(command, &text, true);
}

/* All clients are of the type "normal".  false: it is no type, and the error is written. */
static bool
type_of(struct command *command, struct ftk_span type, bool *normal_out)
{
    *normal_out = server__is(type, "normal");
    if (*normal_out || server__is(type, "master") || server__is(type, "replica") ||
        server__is(type, "slave") || server__is(type, "pubsub"))
        return true;
    resp_error(command->out, "ERR Unknown client type '%.*s'", SERVER_QUOTE(type));
    return false;
}

/* The ids of CLIENT LIST ID, as int64_t.  false: the error is written. */
static bool
list_ids(struct command *command, struct ftk_buffer *ids)
{
    for (size_t n = 3; n < command->count; n++) {
        int64_t id;

        if (!resp_number(argument(command, n), &id)) {
            resp_error(command->out, "ERR Invalid client ID");
            return false;
        }
        ftk_buffer_add(ids, &id, sizeof(id));
    }
    return true;
}

static bool
is_listed(const struct ftk_buffer *ids, uint64_t id)
{
    for (size_t offset = 0; offset < ids->size; offset += sizeof(id))
        if (memcmp(ids->bytes + offset, &id, sizeof(id)) == 0)
            return true;
    return ids->size == 0;
}

/* false: all are seen; or the step has had its share of work, and the command is run again. */
static bool
walk_on(struct command *command, int64_t work_end, struct session **session_out)
{
    command->again = command->stepping = --command->server->work < work_end;
    return !command->again && (*session_out = server__walk(command->session)) != NULL;
}

void
server__client_list(struct command *command)
{
    const char *address = own_address(command->server);
    struct ftk_buffer *text = &command->session->gathered, ids = {0};
    int64_t work_end = command->server->work - SERVER_STEP_WORK;
    bool normal = true, sound = command->count == 2;
    struct session *session;

    if (command->count == 4 && server__is(argument(command, 2), "type"))
        sound = type_of(command, argument(command, 3), &normal);
    else if (command->count > 3 && server__is(argument(command, 2), "id"))
        sound = list_ids(command, &ids);
    else if (!sound)
        server__syntax_error(command);
    while (sound && normal && walk_on(command, work_end, &session)) {
        size_t size = text->size;

        if (session->state < SESSION_CUT && is_listed(&ids, session->id))
            describe(session, address, text);
        command->server->work -= (int64_t)((text->size - size) >> 8);
    }
    text->failed |= ids.failed;
    if (sound && !command->again) {
        resp_verbatim_begin(command->out, text->size);
        resp_bulk_end((struct resp_out){text, command->out.resp3});
    }
    ftk_buffer_release(&ids);
}

struct kill_filter {
    struct ftk_span user;
    int64_t id;              /* 0: any */
    struct ftk_span address; /* no bytes: any */
    bool nobody, spares_caller;
};

/* One pair of arguments of CLIENT KILL.  false: the error is written. */
static bool
kill_option(struct command *command, size_t n, struct kill_filter *filter)
{
    struct ftk_span option = argument(command, n), value = argument(command, n + 1);
    bool normal;

    if (server__is(option, "id")) {
        if (resp_number(value, &filter->id) && filter->id > 0)
            return true;
        resp_error(command->out, "ERR client-id should be greater than 0");
    } else if (server__is(option, "type")) {
        if (!type_of(command, value, &normal))
            return false;
        filter->nobody |= !normal;
        return true;
    } else if (server__is(option, "addr")) {
        filter->address = value;
        return true;
    } else if (server__is(option, "laddr")) {
        filter->nobody |= !equals(value, own_address(command->server));
        return true;
    } else if (server__is(option, "user")) {
        filter->user = value;
        if (equals(value, "default") ||
            users_find(server__users(command->server), value, &(struct user){0}))
            return true;
        resp_error(command->out, "ERR No such user '%.*s'", SERVER_QUOTE(value));
    } else if (server__is(option, "skipme") &&
               (server__is(value, "yes") || server__is(value, "no"))) {
        filter->spares_caller = server__is(value, "yes");
        return true;
    } else {
        server__syntax_error(command);
    }
    return false;
}

void
server__client_kill(struct command *command)
{
    bool by_address = command->count == 3;
    struct kill_filter filter = {.spares_caller = !by_address};
    int64_t work_end = command->server->work - SERVER_STEP_WORK;
    int64_t *killed = &command->session->progress.killed;
    struct session *session;

    if (by_address)
        filter.address = argument(command, 2);
    for (size_t n = 2; n < command->count && !by_address; n += 2) {
        if (n + 1 == command->count)
            server__syntax_error(command);
        if (n + 1 == command->count || !kill_option(command, n, &filter))
            return;
    }
    while (!filter.nobody && walk_on(command, work_end, &session)) {
        if (session->state >= SESSION_CUT ||
            (filter.id != 0 && session->id != (uint64_t)filter.id) ||
            (filter.address.bytes != NULL && !equals(filter.address, session->address)) ||
            (filter.user.bytes != NULL && !equals(filter.user, server__user_name(session))) ||
            (filter.spares_caller && session == command->session))
            continue;
        ++*killed;
        if (session == command->session)
            session->progress.killed_itself = true;
        else
            server__cut(session, NULL);
    }
    if (command->again)
        return;
    if (command->session->progress.killed_itself)
        server__end(command->session);
    if (!by_address)
        resp_integer(command->out, *killed);
    else if (*killed == 0)
        resp_error(command->out, "ERR No such client");
    else
        server__ok(command);
}
