/* SPDX-License-Identifier: Apache-2.0 */
/* utils/kiln_serve.c -- see kiln_serve.h. */
#include "utils/kiln_serve.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ftk/cpus.h"
#include "ftk/thread.h"
#include "sql/sql_classify.h"
#include "utils/base/kiln_address.h"
#include "utils/base/kiln_streams.h"
#include "utils/kiln_table.h"

/*
 * A mark is its kind (1 byte) and a number (8): the items committed, or the exit status.  Held
 * output follows as frames: the stream (1), the size (4) and the bytes.
 */
enum { MARK_PARTIAL, MARK_FINISHED, MARK_OUTPUT_LOST };
enum { MARK_HEAD_BYTES = 9, FRAME_HEAD_BYTES = 5, OUTPUT_BUFFER_BYTES = 64 << 10 };

#define THREADS_MAX "4"
#define RECORD_BYTES_MAX (UINT64_C(256) << 20)

struct run;

struct outlet {
    struct run *run;
    int stream;
};

struct run {
    struct utils_service service; /* first */
    const struct utils_request *request;
    struct utils_shell *shell;
    struct outlet outlets[2];
    bool holds;             /* output waits for the commit */
    struct ftk_buffer held; /* frames */
    bool overflowed;        /* some output has left before the commit */
    bool began;             /* the mark has been read */
    bool repeated;          /* `held` and `exit_status` are those of an earlier attempt */
    int exit_status;
    uint64_t committed;
    ftk_status failure;       /* of the server's own transaction */
    struct ftk_error refusal; /* of its request id, with FTK_GAP */
};

/* ---- output ---- */

static void
held_release(struct run *run)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&run->held)};

    while (reader.left.size > 0 && !reader.failed) {
        int stream = ftk_reader_u8(&reader) == STDOUT_FILENO ? STDOUT_FILENO : STDERR_FILENO;
        struct ftk_span bytes = ftk_reader_span(&reader, ftk_reader_u32(&reader));

        run->request->emit(run->request->context, stream, bytes);
    }
    ftk_buffer_clear(&run->held);
}

/* A progress line, which begins with a carriage return, is not held. */
static ssize_t
outlet_write(void *cookie, const char *bytes, size_t size)
{
    const struct outlet *outlet = cookie;
    struct run *run = outlet->run;
    bool progress = outlet->stream == STDERR_FILENO && size > 0 && bytes[0] == '\r';
    size_t frame = FRAME_HEAD_BYTES + size;

    if (run->repeated)
        return (ssize_t)size;
    if (run->holds && !progress &&
        MARK_HEAD_BYTES + run->held.size + frame <= UTILS_SERVE_MARK_BYTES_MAX &&
        ftk_buffer_reserve(&run->held, frame) != NULL) {
        ftk_buffer_u8(&run->held, (uint8_t)outlet->stream);
        ftk_buffer_u32(&run->held, (uint32_t)size);
        ftk_buffer_add(&run->held, bytes, size);
        return (ssize_t)size;
    }
    run->overflowed |= !progress;
    held_release(run);
    run->request->emit(run->request->context, outlet->stream,
                       (struct ftk_span){(const uint8_t *)bytes, size});
    return (ssize_t)size;
}

/* ---- marks and the server's transaction ---- */

static ftk_status
mark_store(struct run *run, uint8_t kind, uint64_t number)
{
    struct ftk_buffer mark = {0};
    ftk_status rc;

    if (run->request->remember == NULL)
        return FTK_OK;
    ftk_buffer_u8(&mark, kind);
    ftk_buffer_u64(&mark, number);
    if (kind == MARK_FINISHED)
        ftk_buffer_add(&mark, run->held.bytes, run->held.size);
    FTK_TRY(ftk_buffer_status(&mark));
    rc = run->request->remember(run->request->context, run->shell->txn, ftk_buffer_span(&mark));
    if (rc == FTK_GAP)
        ftk_error_copy(&run->refusal, rc);
out:
    ftk_buffer_release(&mark);
    return rc;
}

/* Later in a load, another mark than its own means that another attempt has overtaken it. */
static ftk_status
mark_read(struct run *run)
{
    static const char lost[] = "the command has finished, but its output is lost\n";
    struct ftk_reader reader = {0};
    uint64_t number;
    uint8_t kind;
    ftk_status rc;

    if (run->request->recall == NULL)
        return FTK_OK;
    rc = run->request->recall(run->request->context, run->shell->txn, &reader.left);
    if (rc == FTK_GAP && run->began) /* the client must not begin again with a new id */
        rc = FTK_FAIL(FTK_IN_DOUBT, "the command's progress is no longer stored");
    if (rc == FTK_GAP)
        ftk_error_copy(&run->refusal, rc);
    FTK_TRY(rc);
    kind = ftk_reader_u8(&reader);
    number = ftk_reader_u64(&reader);
    if (run->began && (kind != MARK_PARTIAL || number != run->committed))
        FTK_TRY(FTK_FAIL(FTK_NOT_LEADER, "another attempt continues the command"));
    run->began = true;
    if (kind == MARK_PARTIAL) {
        run->service.resumed = run->committed = number;
        goto out;
    }
    ftk_buffer_clear(&run->held);
    ftk_buffer_add(&run->held, reader.left.bytes, reader.left.size);
    if (kind != MARK_FINISHED)
        outlet_write(&run->outlets[1], lost, strlen(lost));
    run->exit_status = kind == MARK_FINISHED ? (int)(number & 255) : UTILS_FAILED;
    run->repeated = true;
    rc = ftk_buffer_status(&run->held);
out:
    return rc;
}

static ftk_status
txn_commit(struct run *run)
{
    kiln_txn *txn = run->shell->txn;

    run->shell->txn = NULL;
    return kiln_txn_commit(txn);
}

static ftk_status
service_begin(struct utils_service *service)
{
    struct run *run = (struct run *)service;
    ftk_status rc;

    service->owns_txn = run->shell->txn_writes = true;
    FTK_TRY(kiln_txn_begin(run->shell->db, KILN_WRITE, &run->shell->txn));
    rc = mark_read(run);
out:
    run->failure = rc;
    return rc == FTK_OK && run->repeated ? FTK_FAIL(FTK_CANCELED, "it has run already") : rc;
}

static ftk_status
service_commit(struct utils_service *service, uint64_t count)
{
    struct run *run = (struct run *)service;
    ftk_status rc;

    if (count <= run->committed && count > 0)
        return FTK_OK;
    FTK_TRY(mark_store(run, MARK_PARTIAL, count));
    FTK_TRY(txn_commit(run));
    run->committed = count;
    if (run->request->advanced != NULL)
        run->request->advanced(run->request->context);
    rc = service_begin(service);
out:
    run->failure = rc;
    return rc;
}

/* A command that failed commits too, which confirms the state that it has read. */
static ftk_status
service_finish(struct run *run)
{
    bool changed = !run->repeated && (run->exit_status == UTILS_OK || run->committed > 0);
    ftk_status rc;

    if (changed)
        FTK_TRY(mark_store(run, run->overflowed ? MARK_OUTPUT_LOST : MARK_FINISHED,
                           (uint64_t)run->exit_status));
    rc = txn_commit(run);
out:
    return rc;
}

/* ---- commands ---- */

/* Without a transaction, this repeats a commit whose connection broke. */
static int
commit_run(struct run *run, const struct utils_call *call)
{
    struct utils_shell *shell = run->shell;

    if (shell->txn != NULL && shell->txn_writes) {
        run->service.owns_txn = true;
        shell->savepoints = 0;
        return UTILS_OK;
    }
    if (shell->txn != NULL)
        return utils_call_run(call);
    if (run->request->writes)
        (void)service_begin(&run->service);
    return utils_complain(call, "the transaction is lost, and has no effect");
}

/* Every command that takes a collection takes it first, and only a rename takes two. */
static bool
names_requests(const struct utils_call *call)
{
    int last = call->command->run == utils_collection_rename ? 2 : 1;

    if (strncmp(call->command->synopsis, "DIR COLLECTION", strlen("DIR COLLECTION")) != 0)
        return false;
    for (int i = 1; i <= last && i < call->argument_count; i++)
        if (utils_coll_is_reserved(call->arguments[i]))
            return true;
    return false;
}

/* Why the command cannot run; NULL: it can. */
static const char *
obstacle(const struct utils_call *call)
{
    static const struct ftk_number_rule record = {FTK_NUMBER_SIZE, 0, RECORD_BYTES_MAX};
    uint32_t flags = call->command->flags;
    char words[FTK_NUMBER_ERROR_MAX];
    uint64_t bytes;

    if ((flags & (UTILS_SERVED_READ | UTILS_SERVED_WRITE)) == 0)
        return "this command needs a directory, not an address";
    for (int i = 0; i < UTILS_OPTION_COUNT; i++) {
        const char *argument = utils_options[i].argument;

        if (call->values[i] != NULL && i != UTILS_FILE && argument != NULL &&
            (strcmp(argument, "FILE") == 0 || strcmp(argument, "DIR") == 0))
            return "an option that names a file needs a directory, not an address";
    }
    if (utils_given(call, UTILS_MAX_RECORD) &&
        !ftk_number_parse(&record, call->values[UTILS_MAX_RECORD], &bytes, words))
        return "with an address, --max-record is a size of at most 256M";
    if (names_requests(call))
        return "the collection of request ids is reserved";
    if ((flags & UTILS_NOT_IN_TXN) != 0 && call->shell->txn != NULL)
        return "a transaction is open; commit or abort it first";
    if ((flags & UTILS_ONLY_IN_TXN) != 0 && call->shell->txn == NULL &&
        call->command->run != utils_shell_commit)
        return "no transaction is open; see begin";
    if (!call->shell->service->may_write && call->shell->txn != NULL && call->shell->txn_writes)
        return "a write transaction takes only KILN.SHELL WRITE";
    return NULL;
}

/* Bound the command's use of the server's memory and threads. */
static void
limits_apply(struct utils_call *call)
{
    const char *threads = call->values[UTILS_THREADS];

    if (threads == NULL ? ftk_cpus() > 4 : strtol(threads, NULL, 10) != 1)
        call->values[UTILS_THREADS] = THREADS_MAX;
    if (!utils_given(call, UTILS_MAX_RECORD))
        call->values[UTILS_MAX_RECORD] = "64M";
    if (!call->shell->service->may_write)
        call->values[UTILS_READ_ONLY] = "";
}

static bool
adds_data(const struct utils_call *call)
{
    static int (*const harmless[])(const struct utils_call *) = {
        utils_delete,          utils_collection_clear,
        utils_collection_drop, utils_collection_rename,
        utils_record_delete,   utils_drop,
        utils_alter,           utils_shell_begin};

    if (!call->shell->service->may_write || (call->command->flags & UTILS_SERVED_WRITE) == 0 ||
        utils_given(call, UTILS_DRY_RUN))
        return false;
    if (call->command->run == utils_sql)
        return call->argument_count == 1 || sql_text_adds(call->arguments[1]);
    for (size_t i = 0; i < sizeof(harmless) / sizeof(harmless[0]); i++)
        if (call->command->run == harmless[i])
            return false;
    return true;
}

/* Run a command that adds data.  A refusal reads the mark, because the command may have run. */
static int
adder_run(struct run *run, const struct utils_call *call)
{
    const struct utils_request *request = run->request;
    int result = UTILS_FAILED;
    bool refused;

    *request->adding = true;
    refused = *request->full;
    if (!refused)
        result = utils_call_run(call);
    else if (run->shell->txn == NULL)
        (void)service_begin(&run->service);
    *request->adding = false;
    if (result == UTILS_OK || !(refused || (*request->full && *request->canceled)))
        return result;
    return utils_complain(call, "cannot add data, because the disks are nearly full (OOM); delete "
                                "data or add disk space");
}

static int
command_run(struct run *run, struct utils_call *call)
{
    static struct ftk_mutex getopt_mutex = FTK_MUTEX_INIT;
    const struct utils_request *request = run->request;
    int result;

    if (request->count == 3)
        return UTILS_OK;
    run->holds = true; /* so that no message waits for the client under the mutex */
    ftk_mutex_lock(&getopt_mutex);
    result = utils_words_parse(run->shell, request->count - 3, request->words + 3, call);
    ftk_mutex_unlock(&getopt_mutex);
    if (result != UTILS_OK)
        return result;
    if (obstacle(call) != NULL)
        return utils_complain(call, "%s", obstacle(call));
    limits_apply(call);
    if (request->describe != NULL)
        request->describe(call->command->run == utils_sql && call->argument_count > 1
                              ? call->arguments[1]
                              : call->command->name);
    if (call->command->run == utils_shell_commit)
        return commit_run(run, call);
    run->holds = request->writes && run->shell->txn == NULL;
    result = adds_data(call) ? adder_run(run, call) : utils_call_run(call);
    if (call->command->run == utils_shell_begin && result != UTILS_OK &&
        kiln_error_last()->status == KILN_NOT_LEADER)
        run->failure = FTK_NOT_LEADER;
    return result;
}

static ftk_status
run_whole(struct run *run)
{
    struct utils_call call = {.shell = run->shell};
    int result = command_run(run, &call);
    ftk_status rc = run->failure;

    fflush(stdout);
    if (!run->repeated)
        run->exit_status = result;
    if (run->service.owns_txn && rc == FTK_OK && (rc = service_finish(run)) != FTK_OK) {
        FTK_ASSERT(call.command != NULL);
        ftk_buffer_clear(&run->held);
        run->repeated = false;
        run->exit_status = utils_fail(
            &call, rc,
            call.command->run == utils_shell_commit ? "the transaction has ended" : "commit");
    }
    if (run->service.owns_txn) {
        kiln_txn_abort(run->shell->txn);
        run->shell->txn = NULL;
    }
    if (rc == FTK_NOT_LEADER || rc == FTK_IN_DOUBT)
        return FTK_FAIL(FTK_NOT_LEADER, "the leader is changing");
    if (rc == FTK_GAP) {
        ftk_error_set(&run->refusal);
        return rc;
    }
    held_release(run);
    return FTK_OK;
}

/* The address stands in for the shell's directory, so it must not lead to a file of the node. */
static bool
address_is_plain(const char *address)
{
    for (const char *at = address; *at != 0; at++)
        if (*at <= ' ' || *at > '~' || (at[0] == '/' && at[1] == '.'))
            return false;
    return utils_is_url(address) && strlen(address) < PATH_MAX;
}

static ftk_status
head_take(struct run *run, struct utils_thread *thread)
{
    static const struct ftk_number_rule line = {FTK_NUMBER_COUNT, 0, INT64_MAX};
    char *const *words = run->request->words;
    char error[FTK_NUMBER_ERROR_MAX];

    if (run->request->count < 3 || !address_is_plain(words[0]))
        return FTK_FAIL(FTK_INVALID, "the address must have the form kiln://HOST:PORT/DATABASE");
    run->shell->dir = words[0];
    run->shell->line = 0;
    run->service.single = strcmp(words[1], "-1") == 0;
    if (!run->service.single && !ftk_number_parse(&line, words[1], &run->shell->line, error))
        return FTK_FAIL(FTK_INVALID, "the line number must be -1 or more");
    if (words[2][0] < '0' || words[2][0] > '7' || words[2][1] != 0)
        return FTK_FAIL(FTK_INVALID, "the terminals must be a number from 0 to 7");
    thread->terminals = (unsigned)(words[2][0] - '0');
    return FTK_OK;
}

ftk_status
utils_serve(struct utils_shell *shell, const struct utils_request *request, int *exit_status_out)
{
    static const struct utils_call no_options;
    struct run run = {.service = {.may_write = request->writes,
                                  .backup_lag = request->backup_lag,
                                  .begin = service_begin,
                                  .commit = service_commit},
                      .request = request,
                      .shell = shell,
                      .outlets = {{&run, STDOUT_FILENO}, {&run, STDERR_FILENO}}};
    struct utils_thread thread = {.streams = {request->input}, .interrupted = request->canceled};
    ftk_status rc;

    FTK_TRY(head_take(&run, &thread));
    for (int i = 1; i <= 2; i++) {
        thread.streams[i] =
            fopencookie(&run.outlets[i - 1], "w", (cookie_io_functions_t){.write = outlet_write});
        if (thread.streams[i] == NULL)
            FTK_TRY(FTK_FAIL(FTK_NOMEM, "out of memory for the output"));
        setvbuf(thread.streams[i], NULL, i == STDOUT_FILENO ? _IOFBF : _IONBF, OUTPUT_BUFFER_BYTES);
    }
    shell->call = &no_options;
    shell->writable = true;
    shell->service = &run.service;
    utils_thread = &thread;
    rc = run_whole(&run);
    utils_thread = NULL;
    shell->service = NULL;
out:
    for (int i = 1; i <= 2; i++)
        if (thread.streams[i] != NULL)
            fclose(thread.streams[i]);
    ftk_buffer_release(&run.held);
    *exit_status_out = run.exit_status;
    return rc;
}
