/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/server/server_table.c -- the commands that the server carries out itself, and
 * COMMAND, which describes them and those of the state machine.
 */
#include <stdio.h>

#include "replication/server/server_snapshot.h"
#include "replication/server/server_tail.h"

enum {
    MATCH_STEPS_MAX = 512 << 10, /* a step is a byte of a pattern against one of a name: 5 ns */
    COMMAND_NAMES_BYTES = 2048,  /* of all together, about */
    NAMES_MAX = 256,             /* that COMMAND is asked about; there are fewer commands */
};

/* ---- for all commands ---- */

bool
server__is(struct ftk_span text, const char *word)
{
    size_t i = 0;

    for (; text.bytes != NULL && i < text.size && word[i] != 0; i++) {
        uint8_t byte = text.bytes[i];

        if ((byte >= 'A' && byte <= 'Z' ? byte - 'A' + 'a' : byte) != word[i])
            return false;
    }
    return i == text.size && word[i] == 0;
}

bool
server__integer(struct command *command, size_t n, int64_t *number_out)
{
    if (resp_number(command->arguments[n].bytes, number_out))
        return true;
    resp_error(command->out, "ERR value is not an integer or out of range");
    return false;
}

void
server__syntax_error(struct command *command)
{
    resp_error(command->out, "ERR syntax error");
}

bool
server__patterns_fit(struct command *command, size_t n, size_t bytes)
{
    size_t steps = 0;

    for (; n < command->count; n++)
        steps += (command->arguments[n].bytes.size + 1) * bytes;
    if (steps > MATCH_STEPS_MAX) {
        resp_error(command->out, "ERR request is too large");
        return false;
    }
    command->server->work -= (int64_t)(steps >> 7);
    return true;
}

void
server__text(struct command *command, struct ftk_buffer *text, bool verbatim)
{
    if (verbatim)
        resp_verbatim(command->out, ftk_buffer_span(text));
    else
        resp_bulk(command->out, text->bytes, text->size);
    command->out.buffer->failed |= text->failed;
    ftk_buffer_release(text);
}

void
server__elements(struct command *command, struct ftk_buffer *elements)
{
    ftk_buffer_add(command->out.buffer, elements->bytes, elements->size);
    command->out.buffer->failed |= elements->failed;
    ftk_buffer_release(elements);
}

/* ---- the table ---- */

static void help(struct command *command);
static void command_count(struct command *command);
static void command_docs(struct command *command);
static void command_getkeys(struct command *command);
static void command_info(struct command *command);
static void command_list(struct command *command);

enum {
    ALWAYS = LOCAL_LOADING | LOCAL_STALE,
    OWN = ALWAYS | LOCAL_NOSCRIPT,
    QUICK = ALWAYS | LOCAL_FAST,
    OPENING = OWN | LOCAL_FAST | LOCAL_NO_AUTH,
    CONTROL = OWN | LOCAL_FAST | LOCAL_AT_ONCE | LOCAL_PIPELINED,
    SHELL = LOCAL_NOSCRIPT | LOCAL_NO_MULTI | LOCAL_LARGE,
    MANAGING = OWN | LOCAL_ADMIN | LOCAL_NO_MULTI,
};

/* A subcommand has the group of its container.  The last column is the right that it requires. */
static const struct local_command commands[] = {
    {"ping", -1, LOCAL_FAST | LOCAL_PIPELINED | LOCAL_LARGE, server__ping, "connection",
     "Return PONG, or the message", NEEDS_LOGIN},
    {"multi", 1, CONTROL, server__multi, "transactions", "Start a transaction", NEEDS_LOGIN},
    {"exec", 1, CONTROL & ~LOCAL_FAST, server__exec, "transactions",
     "Execute the queued commands atomically", NEEDS_QUEUED},
    {"kiln.once", -4, LOCAL_PREFIX | LOCAL_LARGE, NULL, "server",
     "Run a command with a request id, so that it executes once however often it is sent",
     NEEDS_LOGIN},
    {"watch", -2, CONTROL | LOCAL_LARGE | LOCAL_KEYS, server__watch, "transactions",
     "Abort the next transaction if one of the keys changes", NEEDS_REDIS_READ},
    {"unwatch", 1, CONTROL & ~LOCAL_AT_ONCE, server__unwatch, "transactions",
     "Forget the watched keys", NEEDS_LOGIN},
    {"discard", 1, CONTROL, server__discard, "transactions",
     "Discard the queued commands and the watched keys", NEEDS_LOGIN},
    {"echo", 2, QUICK | LOCAL_PIPELINED | LOCAL_LARGE, server__echo, "connection",
     "Return the message", NEEDS_LOGIN},
    {"hello", -1, OPENING | LOCAL_NO_MULTI, server__hello, "connection",
     "Choose the protocol, authenticate, and return server information", NEEDS_NOTHING},
    {"auth", -2, OPENING | LOCAL_CHANGES, server__auth, "connection",
     "Authenticate: [USER] PASSWORD", NEEDS_NOTHING},
    {"quit", -1, OPENING | LOCAL_AT_ONCE, server__quit, "connection", "Close the connection",
     NEEDS_NOTHING},
    {"reset", 1, OPENING | LOCAL_AT_ONCE, server__reset, "connection",
     "Reset the connection to its initial state", NEEDS_NOTHING},
    {"select", 2, QUICK | LOCAL_PIPELINED, server__select, "connection",
     "Choose database 0, the only one", NEEDS_LOGIN},
    {"readonly", -1, QUICK | LOCAL_CONNECTION | LOCAL_CHANGES, server__readonly, "cluster",
     "Read this node's own state, which may lag the leader's", NEEDS_LOGIN},
    {"readwrite", 1, QUICK | LOCAL_CONNECTION | LOCAL_CHANGES, server__readwrite, "cluster",
     "Make reads linearizable again", NEEDS_LOGIN},
    {"asking", 1, LOCAL_FAST | LOCAL_CONNECTION | LOCAL_PIPELINED, server__ok, "cluster",
     "Do nothing, because slots never move", NEEDS_LOGIN},
    {"wait", 3, LOCAL_NOSCRIPT | LOCAL_CONNECTION, server__wait, "generic",
     "Wait until this connection's writes are durable on a number of followers", NEEDS_LOGIN},
    {"role", 1, OWN | LOCAL_FAST, server__role, "server",
     "Return whether this node is the leader or a follower", NEEDS_LOGIN},
    {"time", 1, QUICK, server__time, "server", "Return this node's time", NEEDS_LOGIN},
    {"info", -1, ALWAYS, server__info, "server", "Return the state and the counters of this node",
     NEEDS_LOGIN},
    {"shutdown", -1, MANAGING, server__shutdown, "server", "Stop this node gracefully",
     NEEDS_CLUSTER_ADMIN},

    {"client", -2, LOCAL_CONTAINER, NULL, "connection", "Commands about connections", NEEDS_LOGIN},
    {"client|getname", 2, OWN, server__client_getname, NULL, "Return this connection's name",
     NEEDS_LOGIN},
    {"client|getredir", 2, OWN, server__client_getredir, NULL, "Report that no keys are tracked",
     NEEDS_LOGIN},
    {"client|id", 2, OWN, server__client_id, NULL, "Return this connection's id", NEEDS_LOGIN},
    {"client|info", 2, OWN, server__client_info, NULL, "Describe this connection", NEEDS_LOGIN},
    {"client|kill", -3, MANAGING, server__client_kill, NULL,
     "Close connections, chosen by ID, ADDR, LADDR, TYPE, USER and SKIPME", NEEDS_CLUSTER_ADMIN},
    {"client|list", -2, MANAGING, server__client_list, NULL,
     "Describe all connections, or those of a TYPE or an ID", NEEDS_CLUSTER_ADMIN},
    {"client|no-evict", 3, OWN | LOCAL_ADMIN | LOCAL_CHANGES, server__client_no_evict, NULL,
     "Be disconnected last when memory is short (ON, OFF)", NEEDS_CLUSTER_ADMIN},
    {"client|reply", 3, OWN | LOCAL_NO_MULTI | LOCAL_PIPELINED, server__client_reply, NULL,
     "Enable or disable replies (ON, OFF, SKIP)", NEEDS_LOGIN},
    {"client|setinfo", 4, OWN | LOCAL_CHANGES, server__client_setinfo, NULL,
     "Name the client's library (LIB-NAME, LIB-VER)", NEEDS_LOGIN},
    {"client|setname", 3, OWN | LOCAL_CHANGES, server__client_setname, NULL,
     "Set this connection's name", NEEDS_LOGIN},
    {"client|tracking", -3, OWN, server__client_tracking, NULL, "Keep key tracking OFF",
     NEEDS_LOGIN},
    {"client|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},

    {"cluster", -2, LOCAL_CONTAINER, NULL, "cluster", "Commands about slots and nodes",
     NEEDS_LOGIN},
    {"cluster|countkeysinslot", 3, LOCAL_STALE | LOCAL_NO_MULTI, server__cluster_countkeysinslot,
     NULL, "Count the keys of a slot", NEEDS_REDIS_READ},
    {"cluster|getkeysinslot", 4, LOCAL_STALE | LOCAL_NO_MULTI, server__cluster_getkeysinslot, NULL,
     "List a number of keys of a slot", NEEDS_REDIS_READ},
    {"cluster|info", 2, LOCAL_STALE, server__cluster_info, NULL, "Return the state of the cluster",
     NEEDS_LOGIN},
    {"cluster|keyslot", 3, LOCAL_STALE | LOCAL_LARGE, server__cluster_keyslot, NULL,
     "Return the slot of a key", NEEDS_LOGIN},
    {"cluster|myid", 2, LOCAL_STALE, server__cluster_myid, NULL, "Return this node's name",
     NEEDS_LOGIN},
    {"cluster|nodes", 2, LOCAL_STALE, server__cluster_nodes, NULL, "Describe each node in a line",
     NEEDS_LOGIN},
    {"cluster|replicas", 3, LOCAL_STALE | LOCAL_ADMIN, server__cluster_replicas, NULL,
     "Describe the followers of a leader", NEEDS_LOGIN},
    {"cluster|slaves", 3, LOCAL_STALE | LOCAL_ADMIN, server__cluster_replicas, NULL,
     "The same as REPLICAS", NEEDS_LOGIN},
    {"cluster|shards", 2, LOCAL_STALE, server__cluster_shards, NULL,
     "List the shards with their slots and nodes", NEEDS_LOGIN},
    {"cluster|slots", 2, LOCAL_STALE, server__cluster_slots, NULL,
     "List the ranges of slots with their nodes", NEEDS_LOGIN},
    {"cluster|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},

    {"command", -1, ALWAYS | LOCAL_CONTAINER, command_info, "server", "Describe all commands",
     NEEDS_LOGIN},
    {"command|count", 2, ALWAYS, command_count, NULL, "Count the commands", NEEDS_LOGIN},
    {"command|docs", -2, ALWAYS, command_docs, NULL, "Return the documentation of commands",
     NEEDS_LOGIN},
    {"command|getkeys", -4, ALWAYS | LOCAL_LARGE, command_getkeys, NULL,
     "List the keys among the arguments of a command", NEEDS_LOGIN},
    {"command|info", -2, ALWAYS, command_info, NULL,
     "Return the arity, flags and key positions of commands", NEEDS_LOGIN},
    {"command|list", -2, ALWAYS, command_list, NULL,
     "List the names of commands (FILTERBY PATTERN, ACLCAT or MODULE)", NEEDS_LOGIN},
    {"command|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},

    {"config", -2, LOCAL_CONTAINER, NULL, "server", "Commands about settings", NEEDS_LOGIN},
    {"config|get", -3, OWN | LOCAL_ADMIN, server__config_get, NULL,
     "Return the settings that match the patterns", NEEDS_CLUSTER_ADMIN},
    {"config|resetstat", 2, OWN | LOCAL_ADMIN | LOCAL_CHANGES, server__config_resetstat, NULL,
     "Reset the counters of INFO STATS and of the event loop", NEEDS_CLUSTER_ADMIN},
    {"config|set", -4, OWN | LOCAL_ADMIN, server__config_set, NULL,
     "Confirm settings, none of which can be changed", NEEDS_CLUSTER_ADMIN},
    {"config|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},

    {"kiln.after", 2, QUICK | LOCAL_CHANGES, server__kiln_after, "cluster",
     "Make reads after READONLY see at least the writes of a token", NEEDS_LOGIN},
    {"kiln.token", 1, QUICK, server__kiln_token, "cluster",
     "Return a token for this connection's writes", NEEDS_LOGIN},
    {"kiln.watch", -1, CONTROL | LOCAL_LARGE, server__kiln_watch, "transactions",
     "Return the log index, or in a transaction watch a key since an index: INDEX KEY",
     NEEDS_REDIS_READ},
    {"kiln.node", 1, ALWAYS, server__kiln_node, "cluster", "Return this node's identity",
     NEEDS_LOGIN_IF_MEMBER},
    {"kiln.txn", -3, LOCAL_NOSCRIPT | LOCAL_NO_MULTI | LOCAL_LARGE | LOCAL_ONCE, server__batch,
     "server", "Run operations on the records of a named database as one transaction", NEEDS_READ},
    {"kiln.sql", -3, LOCAL_NOSCRIPT | LOCAL_NO_MULTI | LOCAL_LARGE | LOCAL_ONCE, server__batch,
     "server", "Run SQL statements on a named database as one transaction", NEEDS_READ},
    {"kiln.session", 8, SHELL | LOCAL_ONCE, server__shell_sql, "server",
     "Run one statement of a client's SQL session (internal)", NEEDS_READ},
    {"kiln.shell", -2, LOCAL_CONTAINER | LOCAL_ONCE, NULL, "server",
     "Carry the large and slow requests of a SQL session (internal)", NEEDS_LOGIN},
    {"kiln.shell|cancel", 2, SHELL, server__shell_cancel, NULL,
     "Interrupt the running statement, and continue as MORE", NEEDS_LOGIN},
    {"kiln.shell|input", 4, SHELL, server__shell_input, NULL,
     "Append to the next statement's values: DATABASE BYTES", NEEDS_WRITE},
    {"kiln.shell|more", 2, SHELL, server__shell_more, NULL,
     "Return more of the running statement's result", NEEDS_LOGIN},
    {"kiln.shell|read", -6, SHELL, server__shell_refuse, NULL,
     "Refused: the kiln program runs its commands itself", NEEDS_LOGIN},
    {"kiln.shell|write", -6, SHELL, server__shell_refuse, NULL,
     "Refused: the kiln program runs its commands itself", NEEDS_LOGIN},
    {"kiln.shell|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.db", -2, LOCAL_CONTAINER, NULL, "server", "Commands about named databases", NEEDS_LOGIN},
    {"kiln.db|alter", -4, LOCAL_NOSCRIPT | LOCAL_NO_MULTI | LOCAL_LARGE | LOCAL_ONCE,
     server__db_alter, NULL, "Change the schema of a partitioned database: NAME OPERATION ...",
     NEEDS_WRITE},
    {"kiln.db|create", -3, MANAGING, server__db_create, NULL,
     "Create a database: NAME [PARTITIONS N [COPIES N]]", NEEDS_ADMIN},
    {"kiln.db|drop", 3, MANAGING, server__db_drop, NULL, "Drop the database with this NAME",
     NEEDS_ADMIN},
    {"kiln.db|list", 2, ALWAYS | LOCAL_NO_MULTI, server__db_list, NULL,
     "Return the databases and their leaders", NEEDS_LOGIN},
    {"kiln.db|map", 3, ALWAYS | LOCAL_NO_MULTI, server__db_map, NULL,
     "Return the nodes of each partition of the database with this NAME", NEEDS_READ},
    {"kiln.db|where", 5, ALWAYS | LOCAL_NO_MULTI, server__db_where, NULL,
     "Return the partition and nodes of a key or record: NAME KEY KEY | NAME ID ID", NEEDS_READ},
    {"kiln.db|status", -2, ALWAYS | LOCAL_NO_MULTI, server__db_status, NULL,
     "Return the nodes, partitions and moves as JSON", NEEDS_LOGIN},
    {"kiln.db|transactions", -2, ALWAYS | LOCAL_NO_MULTI, server__db_transactions, NULL,
     "Return this node's open transactions as JSON, or CANCEL one by its NUMBER", NEEDS_LOGIN},
    {"kiln.db|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.backup", -2, LOCAL_CONTAINER, NULL, "server", "Commands that read a backup of this node",
     NEEDS_LOGIN},
    {"kiln.backup|database", -3, MANAGING, server__backup_database, NULL,
     "Begin a backup of a database: NAME [LEVEL N] [URGENT] [SINCE MANIFEST]", NEEDS_ADMIN},
    {"kiln.backup|log", -3, MANAGING, server__backup_log, NULL,
     "Internal: return a database's log after a position: NAME [INDEX CHECK]", NEEDS_ADMIN},
    {"kiln.backup|next", 2, MANAGING, server__backup_next, NULL,
     "Return the next bytes of the backup; none at its end", NEEDS_LOGIN},
    {"kiln.backup|redis", -2, MANAGING, server__backup_redis, NULL,
     "Begin a backup of the Redis data and users: [LEVEL N] [URGENT] [SINCE MANIFEST]",
     NEEDS_CLUSTER_ADMIN},
    {"kiln.backup|report", -4, MANAGING, server__backup_report, NULL,
     "Internal: say how far a continuous backup is: NAME OFF|BACKUP INDEX TIME ERROR", NEEDS_ADMIN},
    {"kiln.backup|seal", 4, MANAGING | LOCAL_LARGE, server__backup_seal, NULL,
     "Internal: encrypt the manifest of a partitioned database: NAME REQUEST", NEEDS_ADMIN},
    {"kiln.backup|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.snapshot", -2, LOCAL_CONTAINER, NULL, "server",
     "Commands about snapshots of all partitions", NEEDS_LOGIN},
    {"kiln.snapshot|adopt", 3, MANAGING, server__snapshot_adopt, NULL,
     "Internal: take the pins that a freeze has made for a joiner: ID", NEEDS_LOGIN},
    {"kiln.snapshot|cut", 5, MANAGING | LOCAL_LARGE, server__snapshot_cut, NULL,
     "Internal: pin the frozen partitions: JOINERS GUARD DECIDED", NEEDS_LOGIN},
    {"kiln.snapshot|freeze", 4, MANAGING, server__snapshot_freeze, NULL,
     "Internal: delay the commits of the joined partitions: ID ALL|SOME", NEEDS_LOGIN},
    {"kiln.snapshot|join", -5, MANAGING | LOCAL_LARGE, server__snapshot_join, NULL,
     "Internal: share a snapshot, or wait for the turn to take one: KEY MILLISECONDS PARTITION ...",
     NEEDS_LOGIN},
    {"kiln.snapshot|hold", -4, MANAGING | LOCAL_LARGE, server__snapshot_hold, NULL,
     "Internal: delay the writes to partitions: MILLISECONDS PARTITION ...", NEEDS_LOGIN},
    {"kiln.snapshot|lend", -3, MANAGING | LOCAL_LARGE, server__snapshot_lend, NULL,
     "Internal: offer some pins of this connection for ADOPT: PARTITION ...", NEEDS_LOGIN},
    {"kiln.snapshot|off", 2, OWN | LOCAL_CONNECTION | LOCAL_NO_MULTI, server__snapshot_mode, NULL,
     "Let the reads of this connection see each partition at its own time", NEEDS_LOGIN},
    {"kiln.snapshot|on", 2, OWN | LOCAL_CONNECTION | LOCAL_NO_MULTI, server__snapshot_mode, NULL,
     "Make each KILN.TXN and KILN.SQL read one snapshot, also after READONLY", NEEDS_LOGIN},
    {"kiln.snapshot|pin", -6, MANAGING | LOCAL_LARGE, server__snapshot_pin, NULL,
     "Internal: keep the state of copies: READ|BACKUP MILLISECONDS PARTITION SEQUENCE ...",
     NEEDS_LOGIN},
    {"kiln.snapshot|release", 2, MANAGING, server__snapshot_release, NULL,
     "Internal: end the hold, and confirm that it was unbroken", NEEDS_LOGIN},
    {"kiln.snapshot|unpin", 2, MANAGING, server__snapshot_unpin, NULL,
     "Internal: release the pins of this connection", NEEDS_LOGIN},
    {"kiln.snapshot|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.restore", -2, LOCAL_CONTAINER, NULL, "server",
     "Commands that create a database from a backup", NEEDS_LOGIN},
    {"kiln.restore|abort", 4, MANAGING, server__restore_abort, NULL,
     "Drop a partitioned database that is being restored: NAME GENERATION", NEEDS_ADMIN},
    {"kiln.restore|begin", 3, MANAGING, server__restore_begin, NULL,
     "Begin to restore the database with this NAME", NEEDS_ADMIN},
    {"kiln.restore|commit", 5, MANAGING | LOCAL_LARGE, server__restore_commit, NULL,
     "Build its indexes and open it to clients: NAME GENERATION SCHEMA", NEEDS_ADMIN},
    {"kiln.restore|create", 6, MANAGING | LOCAL_LARGE, server__restore_create, NULL,
     "Begin to restore a partitioned database: NAME PARTITIONS COPIES SCHEMA", NEEDS_ADMIN},
    {"kiln.restore|data", 3, MANAGING | LOCAL_LARGE, server__restore_data, NULL,
     "Append these BYTES of the backup", NEEDS_LOGIN},
    {"kiln.restore|end", 2, MANAGING, server__restore_end, NULL,
     "Create the database, and wait until a quorum has it", NEEDS_LOGIN},
    {"kiln.restore|renew", 4, MANAGING, server__restore_renew, NULL,
     "Keep the restore of a partitioned database alive: NAME GENERATION", NEEDS_ADMIN},
    {"kiln.restore|unseal", 5, MANAGING | LOCAL_LARGE, server__restore_unseal, NULL,
     "Internal: decrypt the manifest of a partitioned database: NAME ORIGIN REQUEST", NEEDS_ADMIN},
    {"kiln.restore|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.cluster", -2, LOCAL_CONTAINER, NULL, "cluster", "Commands about members", NEEDS_LOGIN},
    {"kiln.cluster|copy", 3, MANAGING, server__kiln_copy, NULL,
     "Internal: describe this node's copy of a PARTITION", NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|demote", 3, MANAGING, server__kiln_role, NULL,
     "Start making the member with this ID a read replica", NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|join", -5, MANAGING, server__kiln_join, NULL,
     "Start adding a member: UUID PEER_ADDRESS CLIENT_ADDRESS [REPLACES ID | READREPLICA]",
     NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|locate", 4, MANAGING, server__kiln_locate, NULL,
     "Give this node the new address of a member: ID PEER_ADDRESS", NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|plan", -2, MANAGING, server__kiln_plan, NULL,
     "Show or change where copies should be: [[DRYRUN] REBALANCE | CANCEL | NODE ... | PIN ...]",
     NEEDS_LOGIN},
    {"kiln.cluster|promote", 3, MANAGING, server__kiln_role, NULL,
     "Start making the read replica with this ID a voter", NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|remove", 3, MANAGING, server__kiln_remove, NULL,
     "Start removing the member with this ID", NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|status", 2, ALWAYS, server__kiln_status, NULL,
     "Return this node's view of the members", NEEDS_LOGIN},
    {"kiln.cluster|transfer", -2, MANAGING, server__kiln_transfer, NULL,
     "Start transferring leadership to the member with this ID, or to any", NEEDS_CLUSTER_ADMIN},
    {"kiln.cluster|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.user", -2, LOCAL_CONTAINER, NULL, "server", "Commands about users", NEEDS_LOGIN},
    {"kiln.user|add", -4, MANAGING, server__user_add, NULL,
     "Add a user: NAME PASSWORD [DATABASE RIGHT ...]", NEEDS_CLUSTER_ADMIN},
    {"kiln.user|grant", -5, MANAGING, server__user_grant, NULL,
     "Set rights to read, write, admin or none: NAME DATABASE RIGHT [DATABASE RIGHT ...]",
     NEEDS_CLUSTER_ADMIN},
    {"kiln.user|list", 2, MANAGING, server__user_list, NULL, "Return the users and their rights",
     NEEDS_CLUSTER_ADMIN},
    {"kiln.user|password", 4, OWN | LOCAL_NO_MULTI, server__user_password, NULL,
     "Change your own password or, as an administrator, another's: NAME PASSWORD", NEEDS_LOGIN},
    {"kiln.user|remove", 3, MANAGING, server__user_remove, NULL, "Remove the user with this NAME",
     NEEDS_CLUSTER_ADMIN},
    {"kiln.user|revision", 2, ALWAYS, server__user_revision, NULL,
     "Return how many changes of users this node has applied", NEEDS_LOGIN},
    {"kiln.user|whoami", 2, ALWAYS, server__user_whoami, NULL, "Return this connection's user",
     NEEDS_LOGIN},
    {"kiln.user|help", 2, ALWAYS, help, NULL, "List the subcommands", NEEDS_LOGIN},
    {"kiln.reload", 1, MANAGING, server__tls_reload, "server",
     "Read this node's TLS certificates again", NEEDS_CLUSTER_ADMIN},
};

#define COMMANDS_END (commands + sizeof(commands) / sizeof(commands[0]))

static const char *
sub_name(const char *name)
{
    const char *bar = strchr(name, '|');

    return bar != NULL ? bar + 1 : NULL;
}

const struct local_command *
server__local_find(struct ftk_span name)
{
    for (const struct local_command *at = commands; at < COMMANDS_END; at++)
        if (at->group != NULL && server__is(name, at->name))
            return at;
    return NULL;
}

const struct local_command *
server__local_find_sub(const struct local_command *container, struct ftk_span name)
{
    for (const struct local_command *at = container + 1; at < COMMANDS_END && at->group == NULL;
         at++)
        if (server__is(name, sub_name(at->name)))
            return at;
    return NULL;
}

const char *
server__capitals(const char *name, char capitals[SERVER_NAME_MAX])
{
    snprintf(capitals, SERVER_NAME_MAX, "%s", name);
    for (char *at = capitals; *at != 0; at++)
        *at = *at >= 'a' && *at <= 'z' ? (char)(*at - 'a' + 'A') : *at;
    return capitals;
}

static void
help(struct command *command)
{
    const struct local_command *container = server__local_find(command->arguments[0].bytes);
    const struct local_command *end = container + 1;
    char line[160], capitals[SERVER_NAME_MAX];

    while (end < COMMANDS_END && end->group == NULL)
        end++;
    resp_array(command->out, 2 * (uint64_t)(end - container) - 1);
    snprintf(line, sizeof(line), "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
             server__capitals(container->name, capitals));
    resp_status(command->out, line);
    for (const struct local_command *at = container + 1; at < end; at++) {
        resp_status(command->out, server__capitals(sub_name(at->name), capitals));
        snprintf(line, sizeof(line), "    %s.", at->summary);
        resp_status(command->out, line);
    }
}

/* ---- both tables as one ---- */

struct description {
    struct request_command command;
    bool is_local;
    unsigned local_flags;
};

/* The server's commands, then the state machine's; subcommands too.  false: behind the last. */
static bool
description_at(size_t n, struct description *out)
{
    const size_t locals = (size_t)(COMMANDS_END - commands);
    const struct local_command *local, *container;
    int keys;

    if (n >= locals) {
        const struct request_command *of_shard = request_command_at(n - locals);

        if (of_shard != NULL)
            *out = (struct description){.command = *of_shard};
        return of_shard != NULL;
    }
    local = &commands[n];
    for (container = local; container->group == NULL;)
        container--;
    keys = (local->flags & LOCAL_KEYS) != 0;
    *out = (struct description){{local->name, local->arity,
                                 local->flags & LOCAL_FAST ? REQUEST_FAST : 0, keys, -keys, keys,
                                 container->group, local->summary},
                                true,
                                local->flags};
    return true;
}

static bool
description_find(struct ftk_span name, struct description *out)
{
    for (size_t n = 0; description_at(n, out); n++)
        if (server__is(name, out->command.name))
            return true;
    return false;
}

/* Is it a subcommand of that container?  Of NULL are those that are no subcommands. */
static bool
belongs_to(const struct description *description, const char *container)
{
    const char *name = description->command.name;

    if (container == NULL)
        return sub_name(name) == NULL;
    return strncmp(name, container, strlen(container)) == 0 && name[strlen(container)] == '|';
}

static uint64_t
count_of(const char *container)
{
    struct description description;
    uint64_t count = 0;

    for (size_t n = 0; description_at(n, &description); n++)
        count += belongs_to(&description, container);
    return count;
}

/* false: the error is written. */
static bool
names_fit(struct command *command)
{
    if (command->count <= 2 + NAMES_MAX)
        return true;
    resp_error(command->out, "ERR request is too large");
    return false;
}

static uint64_t
subcommands_of(const struct description *description)
{
    return description->local_flags & LOCAL_CONTAINER ? count_of(description->command.name) : 0;
}

static void
command_count(struct command *command)
{
    resp_integer(command->out, (int64_t)count_of(NULL));
}

/* ---- COMMAND INFO ---- */

struct words {
    const char *at[12];
    size_t count;
};

static void
word_if(struct words *words, bool wanted, const char *word)
{
    FTK_ASSERT(words->count < sizeof(words->at) / sizeof(words->at[0]));
    if (wanted)
        words->at[words->count++] = word;
}

static void
words_write(struct resp_out out, struct words words)
{
    resp_set(out, words.count);
    for (size_t i = 0; i < words.count; i++)
        resp_status(out, words.at[i]);
}

static struct words
flags_of(const struct description *description)
{
    static const char *const local_names[] = {"admin", "noscript", "loading", "stale",
                                              "fast",  "no_auth",  "no_multi"};
    unsigned flags = description->command.flags;
    struct words words = {0};

    for (size_t bit = 0; bit < sizeof(local_names) / sizeof(local_names[0]); bit++)
        word_if(&words, description->local_flags & 1u << bit, local_names[bit]);
    word_if(&words, description->local_flags & LOCAL_PREFIX, "movablekeys");
    if (!description->is_local) {
        word_if(&words, true, flags & REQUEST_WRITES ? "write" : "readonly");
        word_if(&words, flags & REQUEST_GROWS, "denyoom");
        word_if(&words, flags & REQUEST_FAST, "fast");
    }
    return words;
}

static struct words
categories_of(const struct description *description)
{
    const struct request_command *command = &description->command;
    bool of_shard = !description->is_local, admin = description->local_flags & LOCAL_ADMIN;
    struct words words = {0};

    word_if(&words, of_shard && strcmp(command->group, "string") != 0, "@keyspace");
    word_if(&words, of_shard, command->flags & REQUEST_WRITES ? "@write" : "@read");
    word_if(&words, strcmp(command->group, "string") == 0, "@string");
    word_if(&words, admin, "@admin");
    word_if(&words, true, command->flags & REQUEST_FAST ? "@fast" : "@slow");
    word_if(&words, admin, "@dangerous");
    word_if(&words,
            description->local_flags & LOCAL_CONNECTION ||
                strcmp(command->group, "connection") == 0,
            "@connection");
    word_if(&words, strcmp(command->group, "transactions") == 0, "@transaction");
    return words;
}

/* The positions again, in the form that Redis 7 has added. */
static void
key_specification(struct resp_out out, const struct request_command *command)
{
    bool writes = command->flags & REQUEST_WRITES;

    resp_map(out, 3);
    resp_text(out, "flags");
    words_write(out, (struct words){{writes ? "RW" : "RO", "access", "update"}, writes ? 3 : 2});
    resp_text(out, "begin_search");
    resp_map(out, 2);
    resp_text(out, "type");
    resp_text(out, "index");
    resp_text(out, "spec");
    resp_map(out, 1);
    resp_text(out, "index");
    resp_integer(out, command->key_first);
    resp_text(out, "find_keys");
    resp_map(out, 2);
    resp_text(out, "type");
    resp_text(out, "range");
    resp_text(out, "spec");
    resp_map(out, 3);
    resp_text(out, "lastkey");
    resp_integer(out, command->key_last - (command->key_last < 0 ? 0 : command->key_first));
    resp_text(out, "keystep");
    resp_integer(out, command->key_step);
    resp_text(out, "limit");
    resp_integer(out, 0);
}

static void
write_info(struct resp_out out, const struct description *description)
{
    const struct request_command *command = &description->command;
    uint64_t subcommands = subcommands_of(description);
    struct description sub;

    resp_array(out, 10);
    resp_text(out, command->name);
    resp_integer(out, command->arity);
    words_write(out, flags_of(description));
    resp_integer(out, command->key_first);
    resp_integer(out, command->key_last);
    resp_integer(out, command->key_step);
    words_write(out, categories_of(description));
    resp_set(out, 0); /* tips */
    resp_set(out, command->key_first > 0);
    if (command->key_first > 0)
        key_specification(out, command);
    (subcommands > 0 ? resp_array : resp_set)(out, subcommands);
    for (size_t n = 0; subcommands > 0 && description_at(n, &sub); n++)
        if (belongs_to(&sub, command->name))
            write_info(out, &sub);
}

static void
command_info(struct command *command)
{
    struct description description;

    if (!names_fit(command))
        return;
    resp_array(command->out, command->count > 2 ? command->count - 2 : count_of(NULL));
    for (size_t n = 0; command->count <= 2 && description_at(n, &description); n++)
        if (belongs_to(&description, NULL))
            write_info(command->out, &description);
    for (size_t n = 2; n < command->count; n++) {
        if (description_find(command->arguments[n].bytes, &description))
            write_info(command->out, &description);
        else
            resp_null(command->out);
    }
}

/* ---- COMMAND DOCS, LIST and GETKEYS ---- */

static void
write_docs(struct resp_out out, const struct description *description)
{
    const struct request_command *command = &description->command;
    uint64_t subcommands = subcommands_of(description);
    struct description sub;

    resp_text(out, command->name);
    resp_map(out, subcommands > 0 ? 3 : 2);
    resp_text(out, "summary");
    resp_text(out, command->summary);
    resp_text(out, "group");
    resp_text(out, command->group);
    if (subcommands == 0)
        return;
    resp_text(out, "subcommands");
    resp_map(out, subcommands);
    for (size_t n = 0; description_at(n, &sub); n++)
        if (belongs_to(&sub, command->name))
            write_docs(out, &sub);
}

static void
command_docs(struct command *command)
{
    struct ftk_buffer pairs = {0};
    struct resp_out out = {&pairs, command->out.resp3};
    struct description description;
    uint64_t count = 0;

    if (!names_fit(command))
        return;
    for (size_t n = 0; command->count == 2 && description_at(n, &description); n++) {
        if (belongs_to(&description, NULL)) {
            write_docs(out, &description);
            count++;
        }
    }
    for (size_t n = 2; n < command->count; n++) {
        if (description_find(command->arguments[n].bytes, &description)) {
            write_docs(out, &description);
            count++;
        }
    }
    resp_map(command->out, count);
    server__elements(command, &pairs);
}

static bool
passes_filter(const struct command *command, const struct description *description)
{
    const char *name = description->command.name;
    struct words categories = categories_of(description);

    if (command->count == 2)
        return true;
    if (server__is(command->arguments[3].bytes, "pattern"))
        return request_glob(command->arguments[4].bytes,
                            (struct ftk_span){(const uint8_t *)name, strlen(name)}, true);
    for (size_t i = 0; i < categories.count; i++)
        if (server__is(command->arguments[4].bytes, categories.at[i] + 1))
            return server__is(command->arguments[3].bytes, "aclcat");
    return false;
}

static void
command_list(struct command *command)
{
    const struct request_argument *arguments = command->arguments;
    struct ftk_buffer names = {0};
    struct description description;
    uint64_t count = 0;

    if (command->count != 2 &&
        (command->count != 5 || !server__is(arguments[2].bytes, "filterby") ||
         !(server__is(arguments[3].bytes, "pattern") || server__is(arguments[3].bytes, "aclcat") ||
           server__is(arguments[3].bytes, "module")))) {
        server__syntax_error(command);
        return;
    }
    if (!server__patterns_fit(command, 4, COMMAND_NAMES_BYTES))
        return;
    for (size_t n = 0; description_at(n, &description); n++) {
        if (passes_filter(command, &description)) {
            resp_text((struct resp_out){&names, command->out.resp3}, description.command.name);
            count++;
        }
    }
    resp_array(command->out, count);
    server__elements(command, &names);
}

/* Of the command that these arguments make: its subcommand's, if it has such.  false: none. */
static bool
description_of_call(const struct request_argument *arguments, size_t count, struct description *out)
{
    const char *container;

    if (!description_find(arguments[0].bytes, out) || !belongs_to(out, NULL))
        return false;
    container = out->command.name;
    if (count == 1 || count_of(container) == 0)
        return true;
    for (size_t n = 0; description_at(n, out); n++)
        if (belongs_to(out, container) &&
            server__is(arguments[1].bytes, sub_name(out->command.name)))
            return true;
    return false;
}

static void
command_getkeys(struct command *command)
{
    bool once = command->count > 2 + SERVER_ONCE_ARGUMENTS &&
                server__is(command->arguments[2].bytes, "kiln.once");
    size_t first = once ? 2 + SERVER_ONCE_ARGUMENTS : 2, count = command->count - first, keys = 0;
    const struct request_argument *arguments = command->arguments + first;
    struct description description;

    if (!description_of_call(arguments, count, &description)) {
        resp_error(command->out, "ERR Invalid command specified");
    } else if (description.command.key_first == 0) {
        resp_error(command->out, "ERR The command has no key arguments");
    } else if (!server__arity_fits(description.command.arity, count)) {
        resp_error(command->out, "ERR Invalid number of arguments specified for command");
    } else {
        for (size_t n = 1; n < count; n++)
            keys += server__is_key(&description.command, n, count);
        resp_array(command->out, keys);
        for (size_t n = 1; n < count; n++)
            if (server__is_key(&description.command, n, count))
                resp_bulk(command->out, arguments[n].bytes.bytes, arguments[n].bytes.size);
    }
}
