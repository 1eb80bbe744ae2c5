/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_record_commands.c -- kiln record show, get, put and delete. */
#include <inttypes.h>
#include <string.h>

#include "utils/base/kiln_command.h"
#include "load/base/kiln_text.h"
#include "utils/formats/kiln_record_json.h"
#include "load/base/kiln_value.h"
#include "utils/mirror/kiln_mirror.h"

/* A command on the records of the container that its second argument names. */
struct work {
    const struct utils_call *call;
    struct utils_session session;
    kiln_container container;
    struct utils_reader reader; /* its txn is the session's, its record the one in hand */
    struct ftk_buffer out;      /* what is to be printed next */
    const char *answer_name;    /* NULL: the command answers with no number */
    uint64_t answer;
};

/* What `run` leaves in work->out, and its answer, are printed when the transaction is committed. */
static int
work_run(const struct utils_call *call, uint32_t kind, ftk_status (*run)(struct work *work))
{
    struct work work = {.call = call};
    ftk_status status;
    int result;

    result = utils_begin_database(call, kind, &work.session);
    if (result != UTILS_OK)
        return result;
    work.reader.txn = work.session.txn;
    work.reader.learn = utils_given(call, UTILS_CREATE);
    status = (work.reader.learn ? kiln_container_define : kiln_container_find)(
        work.session.txn, call->arguments[1], &work.container);
    work.reader.container = work.container;
    if (status == FTK_OK)
        status = kiln_record_new(&work.reader.record);
    if (status == FTK_OK)
        status = run(&work);
    if (status != FTK_OK)
        result = utils_fail(call, status, call->arguments[0]);
    result = utils_end(call, &work.session, result);
    if (result == UTILS_OK && work.out.size > 0)
        fwrite(work.out.bytes, 1, work.out.size, stdout);
    if (result == UTILS_OK && work.answer_name != NULL)
        result = utils_change_answer(call, work.answer_name, work.answer);
    kiln_record_free(work.reader.record);
    utils_reader_release(&work.reader);
    ftk_buffer_release(&work.out);
    return result;
}

/* An error of standard output is told when the command ends. */
static void
out_print(struct work *work)
{
    if (work->out.size > 0)
        fwrite(work->out.bytes, 1, work->out.size, stdout);
    ftk_buffer_clear(&work->out);
}

/* ---- show, get, delete ----------------------------------------------------------------------- */

static ftk_status
line_write(struct work *work, uint64_t id)
{
    return utils_record_line(&work->out, work->session.txn, work->reader.record, id);
}

/* A line for each item, indented by its depth. */
static ftk_status
tree_print(struct work *work, uint64_t id)
{
    kiln_field_info info = {.size = sizeof(info)};
    kiln_walk walk;
    kiln_item item;
    ftk_status rc;

    printf("%s %" PRIu64, work->call->arguments[1], id);
    if (kiln_record_version(work->reader.record) != 0)
        printf(", version %" PRIu64, kiln_record_version(work->reader.record));
    putchar('\n');
    kiln_walk_begin(&walk, work->reader.record);
    while ((rc = kiln_walk_next(&walk, &item)) == FTK_OK) {
        FTK_TRY(kiln_field_describe(work->session.txn, item.field, &info));
        if (item.type != KILN_GROUP)
            load_value_write(&work->out, &item);
        FTK_TRY(ftk_buffer_status(&work->out));
        printf("%*s%s (%s)%s", 2 + 2 * (int)item.depth, "", info.name, load_type_name(item.type),
               work->out.size > 0 ? ": " : "");
        load_write_escaped(stdout, work->out.bytes, work->out.size);
        putchar('\n');
        ftk_buffer_clear(&work->out);
    }
    if (rc == FTK_NOTFOUND)
        rc = FTK_OK;
out:
    return rc;
}

/* The records that the arguments name: each is read and given to `write`, or deleted without
 * one. */
static ftk_status
ids_visit(struct work *work, ftk_status (*write)(struct work *work, uint64_t id))
{
    ftk_status rc = FTK_OK;
    uint64_t id;

    for (int i = 2; i < work->call->argument_count; i++) {
        const char *word = work->call->arguments[i];

        FTK_TRY(load_id_read(word, strlen(word), &id));
        if (write == NULL) {
            FTK_TRY(kiln_record_delete(work->session.txn, work->container, id));
            continue;
        }
        FTK_TRY(kiln_record_get(work->session.txn, work->container, id, work->reader.record));
        FTK_TRY(write(work, id));
        out_print(work);
    }
out:
    return rc;
}

static ftk_status
records_show(struct work *work)
{
    return ids_visit(work, tree_print);
}

static ftk_status
records_get(struct work *work)
{
    return ids_visit(work, line_write);
}

static ftk_status
records_delete(struct work *work)
{
    return ids_visit(work, NULL);
}

int
utils_record_show(const struct utils_call *call)
{
    return work_run(call, KILN_READ, records_show);
}

int
utils_record_get(const struct utils_call *call)
{
    return work_run(call, KILN_READ, records_get);
}

int
utils_record_delete(const struct utils_call *call)
{
    return work_run(call, KILN_WRITE, records_delete);
}

/* ---- put ------------------------------------------------------------------------------------- */

/* The record that was read; one without an id gets it. */
static ftk_status
record_store(struct work *work)
{
    struct utils_reader *reader = &work->reader;

    if (reader->id == 0 && work->session.mirror != NULL)
        return utils_mirror_record_add(&work->session, work->container, reader->record,
                                       &reader->id);
    if (reader->id == 0 || utils_given(work->call, UTILS_INSERT))
        return kiln_record_add(reader->txn, work->container, reader->record, &reader->id);
    return kiln_record_upsert(reader->txn, work->container, reader->id, reader->record, NULL);
}

static ftk_status
place_tell(const struct work *work, ftk_status status)
{
    return load_error_at(status, "line %" PRIu64 ", column %" PRIu64, work->reader.line,
                         work->reader.column);
}

/* A record that says its version replaces only that one. */
static ftk_status
record_put(struct work *work)
{
    kiln_container_info info = {.size = sizeof(info)};
    struct utils_reader *reader = &work->reader;
    const char *text = work->call->arguments[2];
    ftk_status rc;

    FTK_TRY(place_tell(work, utils_record_from_json(&work->reader, text, strlen(text))));
    FTK_TRY(kiln_container_describe(reader->txn, work->container, &info));
    if (reader->id != 0 && reader->version != 0 && (info.flags & KILN_CONTAINER_VERSIONS) != 0 &&
        !utils_given(work->call, UTILS_INSERT))
        FTK_TRY(kiln_record_update_if(reader->txn, work->container, reader->id, reader->record,
                                      &reader->version));
    else
        FTK_TRY(record_store(work));
    work->answer_name = "id";
    work->answer = reader->id;
out:
    return rc;
}

int
utils_record_put(const struct utils_call *call)
{
    return work_run(call, KILN_WRITE, record_put);
}
