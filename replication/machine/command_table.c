/* SPDX-License-Identifier: Apache-2.0 */
/* replication/machine/command_table.c -- the commands that the state machine has. */
#include "replication/machine/machine_internal.h"

enum {
    W = REQUEST_WRITES,
    F = REQUEST_FAST,
    G = REQUEST_GROWS,
    ALL = REQUEST_WHOLE_SHARD,
    C = REQUEST_COSTLY,
    S = TIME_SECONDS,
    AT = TIME_ABSOLUTE,
};

/* They are searched in this order, so the most used ones come first. */
/* clang-format off */
static const struct command commands[] = {
    {{"get", 2, F, 1, 1, 1, "string", "Read a value"}, command__get, 0},
    {{"set", -3, W | G, 1, 1, 1, "string", "Write a value"}, command__set, 0},
    {{"del", -2, W, 1, -1, 1, "generic", "Delete keys"}, command__del, 0},
    {{"incr", 2, W | G | F, 1, 1, 1, "string", "Add one to an integer"}, command__incr, 1},
    {{"mget", -2, F, 1, -1, 1, "string", "Read several values"}, command__mget, 0},
    {{"mset", -3, W | G, 1, -1, 2, "string", "Write several values"}, command__mset, 0},
    {{"kiln.get", -3, F, 1, 1, 1, "kiln", "Read an item of a collection"}, command__item_get, 0},
    {{"kiln.put", -4, W | G, 1, 1, 1, "kiln", "Write an item of a collection"},
     command__item_change, 1},
    {{"kiln.del", -3, W, 1, 1, 1, "kiln", "Delete an item of a collection"},
     command__item_change, 0},
    {{"append", 3, W | G | F, 1, 1, 1, "string", "Append to a value"}, command__append, 0},
    {{"exists", -2, F, 1, -1, 1, "generic", "Count the keys that exist"}, command__exists, 0},
    {{"expire", -3, W | F, 1, 1, 1, "generic", "Set a time to live in seconds"},
     command__expire, S},
    {{"setex", 4, W | G, 1, 1, 1, "string", "Write a value with a time to live in seconds"},
     command__setex, S},
    {{"psetex", 4, W | G, 1, 1, 1, "string", "Write a value with a time to live in milliseconds"},
     command__setex, 0},
    {{"setnx", 3, W | G | F, 1, 1, 1, "string", "Write a value if the key is new"},
     command__setnx, 0},
    {{"msetnx", -3, W | G, 1, -1, 2, "string", "Write several values if all keys are new"},
     command__mset, 1},
    {{"getset", 3, W | G | F, 1, 1, 1, "string", "Write a value and return the old one"},
     command__getset, 0},
    {{"getdel", 2, W | F, 1, 1, 1, "string", "Read a value and delete its key"},
     command__getdel, 0},
    {{"getex", -2, W | F, 1, 1, 1, "string", "Read a value and change its time to live"},
     command__getex, 0},
    {{"strlen", 2, F, 1, 1, 1, "string", "Return the length of a value"}, command__strlen, 0},
    {{"getrange", 4, 0, 1, 1, 1, "string", "Read a part of a value"}, command__getrange, 0},
    {{"substr", 4, 0, 1, 1, 1, "string", "Read a part of a value"}, command__getrange, 0},
    {{"setrange", 4, W | G, 1, 1, 1, "string", "Write a part of a value"}, command__setrange, 0},
    {{"decr", 2, W | G | F, 1, 1, 1, "string", "Subtract one from an integer"}, command__incr, -1},
    {{"incrby", 3, W | G | F, 1, 1, 1, "string", "Add to an integer"}, command__incr, 1},
    {{"decrby", 3, W | G | F, 1, 1, 1, "string", "Subtract from an integer"}, command__incr, -1},
    {{"incrbyfloat", 3, W | G | F, 1, 1, 1, "string", "Add to a floating-point number"},
     command__incrbyfloat, 0},
    {{"lcs", -3, C, 1, 2, 1, "string", "Find the longest common subsequence of two values"},
     command__lcs, 0},
    {{"unlink", -2, W | F, 1, -1, 1, "generic", "Delete keys"}, command__del, 0},
    {{"touch", -2, F, 1, -1, 1, "generic", "Count the keys that exist"}, command__exists, 0},
    {{"type", 2, F, 1, 1, 1, "generic", "Return the type of a value"}, command__type, 0},
    {{"rename", 3, W, 1, 2, 1, "generic", "Rename a key"}, command__rename, 0},
    {{"renamenx", 3, W | F, 1, 2, 1, "generic", "Rename a key if the new name does not exist"},
     command__rename, 1},
    {{"copy", -3, W | G, 1, 2, 1, "generic", "Copy a value to another key"}, command__copy, 0},
    {{"pexpire", -3, W | F, 1, 1, 1, "generic", "Set a time to live in milliseconds"},
     command__expire, 0},
    {{"expireat", -3, W | F, 1, 1, 1, "generic", "Set the expiry time in Unix seconds"},
     command__expire, S | AT},
    {{"pexpireat", -3, W | F, 1, 1, 1, "generic", "Set the expiry time in Unix milliseconds"},
     command__expire, AT},
    {{"ttl", 2, F, 1, 1, 1, "generic", "Return a time to live in seconds"}, command__ttl, S},
    {{"pttl", 2, F, 1, 1, 1, "generic", "Return a time to live in milliseconds"}, command__ttl, 0},
    {{"expiretime", 2, F, 1, 1, 1, "generic", "Return the expiry time in Unix seconds"},
     command__ttl, S | AT},
    {{"pexpiretime", 2, F, 1, 1, 1, "generic", "Return the expiry time in Unix milliseconds"},
     command__ttl, AT},
    {{"persist", 2, W | F, 1, 1, 1, "generic", "Remove a time to live"}, command__persist, 0},
    {{"object", -2, 0, 2, 2, 1, "generic", "Inspect a value"}, command__object, 0},
    {{"keys", 2, ALL | C, 0, 0, 0, "generic", "List the keys that match a pattern"},
     command__keys, 0},
    {{"scan", -2, ALL | C, 0, 0, 0, "generic", "List the keys, a page at a time"},
     command__scan, 0},
    {{"randomkey", 1, ALL, 0, 0, 0, "generic", "Return a random key"}, command__randomkey, 0},
    {{"dbsize", 1, F | ALL, 0, 0, 0, "server", "Count all keys"}, command__dbsize, 0},
    {{"flushdb", -1, W | ALL, 0, 0, 0, "server", "Delete all keys"}, command__flush, 0},
    {{"flushall", -1, W | ALL, 0, 0, 0, "server", "Delete all keys"}, command__flush, 0},
    {{"kiln.batch", -4, W | G, 1, 1, 1, "kiln", "Change several items if all conditions hold"},
     command__batch, 0},
    {{"kiln.range", -4, C, 1, 1, 1, "kiln", "Read items in the order of their keys"},
     command__range, 0},
    {{"kiln.count", -2, C, 1, 1, 1, "kiln", "Count the items of a collection, or of a range"},
     command__range, 1},
    {{"kiln.drop", 2, W | F, 1, 1, 1, "kiln", "Delete a collection"}, command__drop, 0},
    {{"kiln.collections", 1, ALL | C, 0, 0, 0, "kiln", "List the collections"},
     command__collections, 0},
    {{"kiln.digest", 1, ALL | C, 0, 0, 0, "kiln", "Hash all data of the shard"},
     command__digest, 0},
    /* The last one is not public: the server has CLUSTER, and hands two subcommands down. */
    {{"cluster", -2, ALL, 0, 0, 0, "cluster", "List or count the keys of a slot"},
     command__cluster, 0},
};
/* clang-format on */
enum { COMMANDS = sizeof(commands) / sizeof(*commands), PUBLIC = COMMANDS - 1 };

const struct command *
command__find(struct ftk_span name)
{
    for (size_t n = 0; n < COMMANDS && name.size > 0; n++)
        if ((name.bytes[0] | 0x20) == commands[n].public.name[0] &&
            text__is(name, commands[n].public.name))
            return &commands[n];
    return NULL;
}

size_t
command__key_last(const struct request_command *command, size_t count)
{
    return command->key_last < 0 ? count - 1 : machine__min((size_t)command->key_last, count - 1);
}

static uint64_t
key_bound(const struct command *command, size_t count)
{
    void (*run)(struct run *) = command->run;

    if (run == command__incrbyfloat)
        return BOUND_FLOAT;
    if ((run == command__set && count == 3) || run == command__mset || run == command__setex ||
        run == command__setnx || run == command__incr || run == command__del ||
        run == command__exists || run == command__item_change || run == command__batch)
        return BOUND_KEY;
    return BOUND_VALUE;
}

/* Without what its bytes add. */
uint64_t
command__work_bound(const struct part *part)
{
    struct ftk_reader reader = {.left = part->bytes};
    struct request_argument name = request__argument_read(&reader);
    const struct command *command = name.stage == 0 ? command__find(name.bytes) : NULL;
    size_t count = (size_t)part->number, keys;

    if (command == NULL)
        return BOUND_KEY * count;
    if ((command->public.flags & (ALL | C)) || command->run == command__copy)
        return REQUEST_WORK_MAX + 1;
    if (part->staged) /* the stages are claimed, and APPEND and SETRANGE copy theirs */
        return REQUEST_WORK_MAX + 1;
    keys = command->run == command__batch
               ? count / 2
               : command__key_last(&command->public, count) / (size_t)command->public.key_step;
    return key_bound(command, count) * (keys > 0 ? keys : 1) + WORK_ARGUMENT * count;
}

const struct request_command *
request_command_find(struct ftk_span name)
{
    const struct command *command = command__find(name);

    return command != NULL && command < commands + PUBLIC ? &command->public : NULL;
}

const struct request_command *
request_command_at(size_t n)
{
    return n < PUBLIC ? &commands[n].public : NULL;
}

bool
request_may_stage(const struct request_command *command, size_t n, size_t count)
{
    const struct command *whole = (const struct command *)command;
    void (*run)(struct run *) = whole->run;

    if (n >= count)
        return false;
    if (run == command__mset)
        return n > 0 && n % 2 == 0;
    if (run == command__setex || run == command__setrange ||
        (run == command__item_change && whole->variant == 1))
        return n == 3;
    return n == 2 && (run == command__set || run == command__setnx || run == command__getset ||
                      run == command__append);
}
