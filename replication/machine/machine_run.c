/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/machine/machine_run.c -- one request: its form is checked, its stages are claimed,
 * the reply table and the watched keys are asked, and its commands run.
 */
#include "replication/machine/machine_internal.h"

enum { COMMANDS_AHEAD = 8192 }; /* of a long transaction, whose keys are fetched together */

/* ---- for commands ---- */

bool
run__is_spent(const struct run *run)
{
    return run->view.rc != FTK_OK || (run->limited && (run->work > REQUEST_WORK_MAX ||
                                                       reply__held_bytes(run) > REPLY_HELD_MAX));
}

bool
run__visit(struct run *run, size_t bytes)
{
    *(run->unhurried ? &run->passed : &run->work) += WORK_VISIT + bytes;
    return !run__is_spent(run);
}

bool
run__integer(struct run *run, size_t n, int64_t *number_out)
{
    if (text__integer(run->args[n].bytes, number_out))
        return true;
    resp_error(run->out, "ERR value is not an integer or out of range");
    return false;
}

void
run__syntax_error(struct run *run)
{
    resp_error(run->out, "ERR syntax error");
}

void
run__arity_error(struct run *run, const char *name)
{
    resp_error(run->out, "ERR wrong number of arguments for '%s' command", name);
}

/* ---- fetching ahead ---- */

void
run__want_stored(struct run *run, enum table table, struct ftk_span stored)
{
    size_t before = run->overlay.cell_count;
    struct cell *cell = overlay__cell(&run->overlay, table, stored, true);

    if (run->overlay.cell_count > before)
        ftk_buffer_add(&run->wanted, &cell, sizeof(struct cell *));
}

static void
want_command(struct run *run, const struct part *part)
{
    struct ftk_reader reader = {.left = part->bytes};
    struct request_argument name = request__argument_read(&reader);
    const struct command *command = name.stage == 0 ? command__find(name.bytes) : NULL;
    size_t next = command != NULL ? (size_t)command->public.key_first : 0;
    size_t last = next > 0 ? command__key_last(&command->public, (size_t)part->number) : 0;

    if (last > 0 && strncmp(command->public.name, "kiln.", 5) == 0) {
        struct request_argument collection = request__argument_read(&reader);
        struct request_argument key = request__argument_read(&reader);

        if ((command->run == command__item_get || command->run == command__item_change) &&
            collection.stage == 0 && key.stage == 0)
            command__want_item(run, collection.bytes, key.bytes);
        return;
    }
    if (last > 0 && last / (size_t)command->public.key_step > KEYS_FEW) /* key__next fetches them */
        return;
    for (size_t n = 1; n <= last && !overlay__is_full(&run->overlay); n++) {
        struct request_argument key = request__argument_read(&reader);
        uint8_t stored[KEY_STORED_MAX];

        if (n != next)
            continue;
        next += (size_t)command->public.key_step;
        if (key.stage == 0 && key.bytes.size <= KEY_SHORT_MAX)
            run__want_stored(run, TABLE_KEYS, key__stored(key.bytes, stored));
    }
}

static void
want_parts(struct run *run, struct ftk_reader reader)
{
    struct part part;

    for (size_t n = 0; n < COMMANDS_AHEAD && !overlay__is_full(&run->overlay) &&
                       request__part_read(&reader, &part);
         n++)
        if (part.kind == PART_COMMAND)
            want_command(run, &part);
}

void
run__want(struct run *run, struct ftk_span request)
{
    struct ftk_reader reader = {.left = request};
    struct request_head head;

    request__head_read(&reader, &head);
    want_parts(run, reader);
}

void
run__fetch(struct run *run)
{
    struct cell **cells = (void *)run->wanted.bytes;
    size_t count = run->wanted.size / sizeof(struct cell *);

    view__fail(&run->view, ftk_buffer_status(&run->wanted));
    if (count > 1) {
        overlay__fetch(&run->overlay, TABLE_KEYS, cells, count);
        overlay__fetch(&run->overlay, TABLE_ITEMS, cells, count);
    }
    run->wanted.size = 0;
}

/* ---- commands ---- */

/* Whether the command can run with these arguments; else an error is replied. */
static bool
command_check(struct run *run)
{
    const struct request_command *command = &run->command->public;
    size_t count = run->count, last = command__key_last(command, count);

    if (command->arity >= 0 ? count != (size_t)command->arity : count < (size_t)-command->arity) {
        run__arity_error(run, command->name);
        return false;
    }
    if ((command->flags & REQUEST_WRITES) && !run->applying) {
        resp_error(run->out, "ERR '%s' writes, and has come as a read", command->name);
        return false;
    }
    for (size_t n = 1; n < count; n++)
        if (run->args[n].row != 0 && !request_may_stage(command, n, count)) {
            resp_error(run->out, "ERR argument %zu of '%s' is too large", n, command->name);
            return false;
        }
    for (size_t n = (size_t)command->key_first; n > 0 && n <= last; n += (size_t)command->key_step)
        if (run->args[n].bytes.size > KEY_MAX) {
            resp_error(run->out, "ERR key exceeds maximum allowed size (%u bytes)", KEY_MAX);
            return false;
        }
    return true;
}

/* `rows` reads those of the stages that the request has claimed. */
static void
command_run(struct run *run, const struct part *part, struct ftk_reader *rows)
{
    struct ftk_reader reader = {.left = part->bytes};
    size_t count = (size_t)part->number;
    struct value *args = (void *)ftk_buffer_reserve(&run->arguments, count * sizeof(*args));

    view__fail(&run->view, ftk_buffer_status(&run->arguments));
    if (run->view.rc != FTK_OK)
        return;
    for (size_t n = 0; n < count; n++) {
        struct request_argument argument = request__argument_read(&reader);

        args[n] = (struct value){argument.bytes, argument.stage != 0 ? ftk_reader_u64(rows) : 0};
        FTK_ASSERT(argument.stage == 0 || args[n].row != 0);
    }
    run->work += WORK_COMMAND + WORK_ARGUMENT * (uint64_t)count + 2 * (uint64_t)part->bytes.size;
    run->args = args;
    run->count = count;
    run->command = args[0].row == 0 ? command__find(args[0].bytes) : NULL;
    overlay__trim(&run->overlay);
    if (run->command != NULL && (run->command->public.flags & REQUEST_COSTLY) != 0)
        (void)view__spend(&run->view, UINT64_MAX);
    if (run->command == NULL)
        run__unknown(run, "command");
    if (run->command == NULL)
        resp_error(run->out, "ERR unknown command");
    else if (command_check(run))
        run->command->run(run);
}

/* ---- requests ---- */

struct shape {
    uint64_t replies, watches;
    bool staged, crowded;
};

/* false: it is malformed. */
static bool
shape_of(struct ftk_reader reader, const struct request_head *head, struct shape *shape_out)
{
    struct part part;

    *shape_out = (struct shape){0};
    while (request__part_read(&reader, &part)) {
        if (part.kind == PART_WATCH && shape_out->replies > 0)
            return false;
        *(part.kind == PART_WATCH ? &shape_out->watches : &shape_out->replies) += 1;
        shape_out->staged |= part.staged;
        shape_out->crowded |= part.kind == PART_COMMAND && part.number > ARGUMENTS_MAX;
    }
    return !reader.failed && ((head->flags & REQUEST_TRANSACTION) ||
                              (shape_out->watches == 0 && shape_out->replies <= 1));
}

/* Ends every stage that the request names; false: one of them was not whole. */
static bool
stages_claim(struct run *run, struct ftk_reader reader)
{
    struct part part;
    bool whole = true;

    while (request__part_read(&reader, &part)) {
        struct ftk_reader arguments = {.left = part.bytes};

        for (uint64_t n = 0; part.staged && n < part.number; n++) {
            struct request_argument argument = request__argument_read(&arguments);
            struct value value = {0};

            if (argument.stage == 0)
                continue;
            whole &= stage__claim(run, argument.stage, &value) && value.row != 0 &&
                     value.bytes.size == argument.bytes.size;
            ftk_buffer_u64(&run->claimed, value.row);
        }
    }
    view__fail(&run->view, ftk_buffer_status(&run->claimed));
    return whole;
}

static void
refuse_malformed(struct run *run)
{
    resp_error(run->out, "ERR malformed request");
}

static void
refuse_stage(struct run *run)
{
    resp_error(run->out, "TRYAGAIN a large argument has not reached the shard whole");
}

static void
parts_run(struct run *run, struct ftk_reader reader, const struct shape *shape, bool transaction)
{
    struct ftk_reader rows = {.left = ftk_buffer_span(&run->claimed)};
    struct part part;

    for (uint64_t n = 0; n < shape->watches && request__part_read(&reader, &part); n++) {
        overlay__trim(&run->overlay);
        if (run__is_spent(run) || key__changed_since(run, part.bytes, part.number)) {
            resp_null_array(run->out);
            return;
        }
    }
    if (transaction)
        resp_array(run->out, shape->replies);
    for (size_t n = 1; !run__is_spent(run) && request__part_read(&reader, &part); n++) {
        if (part.kind == PART_COMMAND)
            command_run(run, &part, &rows);
        else
            ftk_buffer_add(run->out.buffer, part.bytes.bytes, part.bytes.size);
        if (n % COMMANDS_AHEAD == 0) {
            overlay__make_room(&run->overlay);
            want_parts(run, reader);
            run__fetch(run);
        }
    }
}

/* Rule 6: all of it, or if that is too much, nothing. */
static void
parts_try(struct run *run, struct ftk_reader reader, const struct shape *shape, bool transaction)
{
    struct head head = run->head;
    uint64_t entry_writes = run->entry_writes;
    bool spent, large;

    if (run->applying) {
        overlay__flush(&run->overlay);
        view__savepoint(&run->view);
    }
    run->limited = true;
    parts_run(run, reader, shape, transaction);
    spent = run__is_spent(run);
    large = reply__held_bytes(run) > REPLY_HELD_MAX;
    run->limited = false;
    if (run->applying)
        view__savepoint_end(&run->view, !spent);
    if (!spent)
        return;
    run->head = head;
    run->entry_writes = entry_writes;
    overlay__release(&run->overlay);
    reply__undo(run);
    if (large)
        resp_error(run->out,
                   "ERR the reply would hold more than %u MiB in memory; nothing was done",
                   REPLY_HELD_MAX >> 20);
    else
        resp_error(run->out, "ERR the request is more work than one may be; nothing was done");
}

static void
commands_request(struct run *run, struct ftk_span request)
{
    struct ftk_reader reader = {.left = request};
    struct request_head head;
    struct shape shape;
    bool whole, once, transaction;

    if (!request__head_read(&reader, &head) || !shape_of(reader, &head, &shape) ||
        (shape.staged && !run->applying)) {
        refuse_malformed(run);
        return;
    }
    transaction = (head.flags & REQUEST_TRANSACTION) != 0;
    once = run->applying && head.client.size > 0 && (transaction || shape.replies > 0);
    run->out.resp3 = (head.flags & REQUEST_RESP3) != 0;
    run->unhurried = !run->applying && !transaction;
    whole = !shape.staged || stages_claim(run, reader);
    if (once && once__answer(run, &head))
        return;
    if (!whole) {
        refuse_stage(run);
    } else if (shape.crowded || shape.replies > ARGUMENTS_MAX / 2) {
        resp_error(run->out, "ERR too many arguments or commands in one request");
    } else if (run->entry_work > REQUEST_WORK_MAX && (transaction || shape.replies > 0)) {
        resp_error(run->out, "TRYAGAIN the requests before this one were too much work");
    } else {
        if (run->applying && request_work_bound(request) <= REQUEST_WORK_MAX)
            parts_run(run, reader, &shape, transaction);
        else
            parts_try(run, reader, &shape, transaction);
        if (once)
            once__keep(run, &head);
    }
}

static void
staged_request(struct run *run, uint64_t stage, uint64_t size)
{
    struct ftk_buffer request = {0};
    struct value value;

    if (!stage__claim(run, stage, &value) || value.bytes.size != size || value.row == 0) {
        refuse_stage(run);
    } else if (size > REQUEST_STAGED_MAX) {
        refuse_malformed(run);
    } else if (ftk_buffer_reserve(&request, (size_t)size) != NULL) {
        request.size = (size_t)size;
        value__load(run, &value, 0, request.size, request.bytes);
        run__want(run, ftk_buffer_span(&request));
        run__fetch(run);
        commands_request(run, ftk_buffer_span(&request));
    }
    view__fail(&run->view, ftk_buffer_status(&request));
    ftk_buffer_release(&request);
}

static void
stage_request(struct run *run, struct ftk_span request)
{
    struct ftk_reader reader = {.left = request};
    uint8_t kind = ftk_reader_u8(&reader);
    uint64_t stage = ftk_reader_u64(&reader);
    uint64_t number = kind != KIND_DROP ? ftk_reader_u64(&reader) : 0;
    struct value ended;

    if (kind > KIND_STAGED)
        run__unknown(run, "kind of request");
    if (kind == KIND_PIECE && !reader.failed)
        stage__piece(run, stage, number, reader.left);
    else if (kind == KIND_DROP && ftk_reader_ended(&reader))
        stage__claim(run, stage, &ended);
    else if (kind == KIND_STAGED && ftk_reader_ended(&reader))
        staged_request(run, stage, number);
    else
        refuse_malformed(run);
}

/* A reply that nobody waits for is made all the same: the reply table and the limits need it. */
void
run__request(struct run *run, struct ftk_span request, struct machine_reply *reply)
{
    FTK_ASSERT(reply == NULL || (reply->bytes.size == 0 && reply->rest == NULL));
    run->heard = reply != NULL;
    run->out = (struct resp_out){.buffer = reply != NULL ? &reply->bytes : &run->unheard};
    run->unheard.size = run->references.size = run->claimed.size = 0;
    run->work = run->referred = run->fresh = 0;
    if (run->applying && request.size > 0 && request.bytes[0] != KIND_COMMANDS)
        stage_request(run, request);
    else
        commands_request(run, request);
    view__fail(&run->view, ftk_buffer_status(run->out.buffer));
    run->work += run->out.buffer->size;
    if (run->applying)
        run->entry_work += run->work;
    if (reply != NULL)
        reply__finish(run, reply);
}

void
run__release(struct run *run)
{
    reply__unpin(run);
    overlay__release(&run->overlay);
    overlay__release(&run->written);
    ftk_buffer_release(&run->references);
    ftk_buffer_release(&run->claimed);
    ftk_buffer_release(&run->arguments);
    ftk_buffer_release(&run->chunk);
    ftk_buffer_release(&run->order);
    ftk_buffer_release(&run->unheard);
    ftk_buffer_release(&run->wanted);
}
