/* SPDX-License-Identifier: Apache-2.0 */
/* load/sink/load_spool.c -- see load_spool.h. */
#include "load/sink/load_spool.h"

#include <errno.h>

#include "batch/batch_load.h"
#include "client/sql/client_sql_script.h"
#include "ftk/clock.h"
#include "ftk/interrupt.h"
#include "load/base/load_interrupt.h"
#include "load/sink/load_sender.h"

enum {
    WORD_BYTES_MAX = 8 << 20, /* a larger one is uploaded */
    ATTEMPTS_MAX = 16,
    WAIT_MS_MAX = INT32_MAX, /* for the writer lock */
};

void
load_spool_discard(struct load_spool *spool)
{
    ftk_temp_close(spool->file);
    spool->file = NULL;
    spool->upload = NULL;
    spool->upload_bytes = 0;
    spool->error.status = FTK_OK;
    ftk_buffer_clear(&spool->words);
}

void
load_spool_release(struct load_spool *spool)
{
    load_spool_discard(spool);
    ftk_buffer_release(&spool->words);
    kiln_client_session_close(spool->own);
    spool->own = NULL;
}

/* ---- adding ---- */

static ftk_status
batch_spill(struct load_spool *spool)
{
    uint8_t size[sizeof(uint32_t)];
    ftk_status rc;

    if (spool->file == NULL)
        FTK_TRY(ftk_temp_open(NULL, true, &spool->file));
    ftk_put_le32(size, (uint32_t)spool->words.size);
    FTK_TRY(ftk_temp_write(spool->file, size, sizeof(size), ftk_temp_size(spool->file)));
    FTK_TRY(ftk_temp_write(spool->file, spool->words.bytes, spool->words.size,
                           ftk_temp_size(spool->file)));
    ftk_buffer_clear(&spool->words);
out:
    return rc;
}

static ftk_status
operation_add(struct load_spool *spool, const struct ftk_span *words, size_t count)
{
    size_t size = 0;
    ftk_status rc;

    for (size_t i = 0; i < count; i++)
        size += sizeof(uint32_t) + words[i].size;
    /* Small operations join a full batch, so that the last one needs no request of its own. */
    if (spool->words.size > 0 && spool->words.size + size > load_spool_batch_bytes(spool) * 5 / 4)
        FTK_TRY(batch_spill(spool));
    for (size_t i = 0; i < count; i++) {
        ftk_buffer_u32(&spool->words, (uint32_t)words[i].size);
        ftk_buffer_add(&spool->words, words[i].bytes, words[i].size);
    }
    rc = ftk_buffer_status(&spool->words);
out:
    return rc;
}

static void
piece_words(struct ftk_span piece, bool is_first, struct ftk_span words_out[3])
{
    words_out[0] = load_text("UPLOAD");
    words_out[1] = load_text(is_first ? "FIRST" : "NEXT");
    words_out[2] = piece;
}

static ftk_status
large_add(struct load_spool *spool, const struct ftk_span *given, size_t count)
{
    struct ftk_reader data = {.left = given[count - 1]};
    struct ftk_span words[1 + BATCH_ARITY_MAX];
    ftk_status rc;

    for (bool is_first = true; data.left.size > 0; is_first = false) {
        const size_t size =
            data.left.size < LOAD_SPOOL_BATCH_BYTES ? data.left.size : LOAD_SPOOL_BATCH_BYTES;

        piece_words(ftk_reader_span(&data, size), is_first, words);
        FTK_TRY(operation_add(spool, words, 3));
    }
    memcpy(words, given, count * sizeof(*words));
    words[count - 1] = load_text(BATCH_ENTRIES_UPLOADED);
    rc = operation_add(spool, words, count);
out:
    return rc;
}

ftk_status
load_spool_add(struct load_spool *spool, const struct ftk_span *words, size_t count)
{
    const size_t last_size = words[count - 1].size;
    ftk_status rc = spool->error.status;

    FTK_ASSERT(count <= 1 + BATCH_ARITY_MAX);
    if (rc != FTK_OK)
        ftk_error_set(&spool->error);
    else if (last_size > BATCH_ENTRIES_BYTES_MAX)
        rc = FTK_FAIL(FTK_TOOBIG, "with an address, a record or value is limited to 256 MiB");
    else if (last_size > WORD_BYTES_MAX)
        rc = large_add(spool, words, count);
    else
        rc = operation_add(spool, words, count);
    if (rc != FTK_OK)
        ftk_error_copy(&spool->error, rc);
    return rc;
}

/* Read the next piece of a stream into the buffer, which is empty at the end. */
static ftk_status
piece_read(FILE *in, struct ftk_buffer *piece)
{
    ftk_buffer_clear(piece);
    if (ftk_buffer_reserve(piece, LOAD_SPOOL_BATCH_BYTES) == NULL)
        return ftk_buffer_status(piece);
    piece->size = fread(piece->bytes, 1, LOAD_SPOOL_BATCH_BYTES, in);
    if (load_interrupted())
        return load_interrupt_status();
    return ferror(in) ? FTK_FAIL(FTK_IO, "cannot read the input: %s", strerror(errno)) : FTK_OK;
}

ftk_status
load_spool_upload(struct load_spool *spool, FILE *in)
{
    const off_t start = ftello(in);
    struct ftk_buffer piece = {0};
    struct ftk_span words[3];
    bool is_first = true;
    ftk_status rc;

    FTK_ASSERT(spool->words.size == 0 && spool->file == NULL);
    if (start >= 0 && fseeko(in, 0, SEEK_END) == 0 && ftello(in) > start) {
        spool->upload = in;
        spool->upload_start = start;
        spool->upload_bytes = (uint64_t)(ftello(in) - start);
        return FTK_OK;
    }
    do {
        FTK_TRY(piece_read(in, &piece));
        piece_words(ftk_buffer_span(&piece), is_first, words);
        FTK_TRY(load_spool_add(spool, words, 3));
        is_first = false;
    } while (!feof(in));
out:
    ftk_buffer_release(&piece);
    return rc;
}

/* ---- one attempt ---- */

struct attempt {
    struct load_spool *spool;
    kiln_client_session *session;
    kiln_client_batch *batch;
    kiln_reply *reply; /* of the last batch */
    struct ftk_buffer bytes;
    uint64_t done_bytes;
    bool has_begun;
    bool checks_rows; /* it only looks for a duplicate */
    uint64_t due_ms;  /* of the last request; 0: it has no limit */
};

/* `outer` is the thread's callback before the commit. */
static int
is_interrupted(void *outer)
{
    const struct ftk_interrupt *callback = outer;

    if (load_interrupted())
        return true;
    return callback->interrupted != NULL && callback->interrupted(callback->context);
}

static uint64_t
due_renew(struct attempt *attempt)
{
    const uint32_t timeout_ms = attempt->spool->timeout_ms;

    attempt->due_ms = timeout_ms != 0 ? ftk_clock_ns() / 1000000 + timeout_ms : 0;
    return attempt->due_ms;
}

static ftk_status
statement_run(struct attempt *attempt, const char *text)
{
    struct client_statement statement = {.text = text, .due_ms = due_renew(attempt)};

    return client_session_run(attempt->session, &statement);
}

/* The reply of a ROWS has three elements for each refused record. */
static ftk_status
refusals_take(const struct load_refusals *refusals, const kiln_reply *replies)
{
    ftk_status rc = FTK_OK;

    for (const kiln_reply *reply = replies->elements; reply < replies->elements + replies->count;
         reply++) {
        for (size_t i = 0; reply->type == KILN_REPLY_ARRAY && i + 3 <= reply->count; i += 3) {
            const kiln_reply *refusal = &reply->elements[i];
            const struct ftk_span label = {(const uint8_t *)refusal[0].data, refusal[0].size};
            const ftk_status status = (ftk_status)refusal[1].integer;

            FTK_TRY(FTK_CHECK(batch_load_is_refusal(status)));
            FTK_TRY(refusals->add(refusals->context, label, status, refusal[2].data));
        }
    }
out:
    return rc;
}

/* Send attempt->batch, which has `size` bytes of the spool. */
static ftk_status
batch_send(struct attempt *attempt, size_t size)
{
    const struct load_spool *spool = attempt->spool;
    const uint64_t file_bytes = spool->file != NULL ? ftk_temp_size(spool->file) : 0;
    ftk_status rc;

    kiln_client_reply_free(attempt->reply);
    attempt->reply = NULL;
    FTK_TRY(load_interrupt_status());
    FTK_TRY(client_session_batch(attempt->session, attempt->batch, due_renew(attempt),
                                 &attempt->reply));
    if (spool->refusals != NULL)
        FTK_TRY(refusals_take(spool->refusals, attempt->reply));
    attempt->done_bytes += size;
    if (spool->advanced != NULL && size > 0)
        spool->advanced(spool->context, attempt->done_bytes, spool->upload_bytes + file_bytes);
out:
    kiln_client_batch_clear(attempt->batch);
    return rc;
}

static void
words_take(struct attempt *attempt, struct ftk_span bytes)
{
    for (struct ftk_reader reader = {.left = bytes}; reader.left.size > 0;) {
        const struct ftk_span word = ftk_reader_span(&reader, ftk_reader_u32(&reader));

        FTK_ASSERT(!reader.failed);
        client_batch_add(attempt->batch, &word, 1);
    }
}

static ftk_status
upload_send(struct attempt *attempt)
{
    FILE *in = attempt->spool->upload;
    struct ftk_span words[3];
    ftk_status rc = FTK_OK;

    if (fseeko(in, attempt->spool->upload_start, SEEK_SET) != 0)
        return FTK_FAIL(FTK_IO, "cannot read the input again: %s", strerror(errno));
    for (bool is_first = true; !feof(in); is_first = false) {
        FTK_TRY(piece_read(in, &attempt->bytes));
        piece_words(ftk_buffer_span(&attempt->bytes), is_first, words);
        client_batch_add(attempt->batch, words, 3);
        FTK_TRY(batch_send(attempt, attempt->bytes.size));
    }
out:
    return rc;
}

static ftk_status
file_send(struct attempt *attempt)
{
    struct ftk_temp *file = attempt->spool->file;
    struct ftk_buffer *bytes = &attempt->bytes;
    ftk_status rc = FTK_OK;

    for (uint64_t at = 0; at < ftk_temp_size(file);) {
        uint8_t head[sizeof(uint32_t)];

        FTK_TRY(ftk_temp_read(file, head, sizeof(head), at));
        const size_t size = ftk_get_le32(head);

        ftk_buffer_clear(bytes);
        (void)ftk_buffer_reserve(bytes, size);
        FTK_TRY(ftk_buffer_status(bytes));
        FTK_TRY(ftk_temp_read(file, bytes->bytes, size, at + sizeof(head)));
        words_take(attempt, (struct ftk_span){bytes->bytes, size});
        FTK_TRY(batch_send(attempt, sizeof(head) + size));
        at += sizeof(head) + size;
    }
out:
    return rc;
}

static ftk_status
checks_send(struct attempt *attempt)
{
    char flags[LOAD_NUMBER_BYTES];
    const struct ftk_span words[] = {load_text("ROWS"), load_text(attempt->spool->container),
                                     load_number(flags, BATCH_LOAD_CHECKS), load_text(""),
                                     load_text("")};

    client_batch_add(attempt->batch, words, sizeof(words) / sizeof(words[0]));
    return batch_send(attempt, 0);
}

static ftk_status
attempt_run(struct attempt *attempt, const char *begin, const char *commit)
{
    const struct load_spool *spool = attempt->spool;
    ftk_status rc;

    attempt->has_begun = false;
    attempt->done_bytes = 0;
    if (spool->refusals != NULL)
        FTK_TRY(spool->refusals->withdraw(spool->refusals->context));
    FTK_TRY(statement_run(attempt, begin));
    attempt->has_begun = true;
    if (attempt->checks_rows)
        FTK_TRY(checks_send(attempt));
    if (spool->upload != NULL)
        FTK_TRY(upload_send(attempt));
    if (spool->file != NULL)
        FTK_TRY(file_send(attempt));
    words_take(attempt, ftk_buffer_span(&spool->words));
    FTK_TRY(batch_send(attempt, 0));
    if (spool->refusals != NULL)
        FTK_TRY(spool->refusals->sync(spool->refusals->context));
    rc = statement_run(attempt, commit);
out:
    return rc;
}

/* ---- committing ---- */

ftk_status
load_session_open(kiln_client *client, const kiln_client_call *call, const char *settings,
                  kiln_client_session **session_out)
{
    kiln_reply *reply = NULL;
    char setting[128];
    ftk_status rc;

    rc = kiln_client_session_open(client, call, session_out);
    for (const char *at = settings; rc == FTK_OK && at != NULL && *at != 0; at += strspn(at, ";")) {
        snprintf(setting, sizeof(setting), "%.*s", (int)strcspn(at, ";"), at);
        at += strcspn(at, ";");
        rc = kiln_client_session_sql(*session_out, setting, NULL, 0, &reply);
        kiln_client_reply_free(reply);
    }
    return rc;
}

/* The session itself repeats a BEGIN, and resolves a commit whose reply is lost. */
static bool
is_lost(const struct attempt *attempt, ftk_status status)
{
    if (!attempt->has_begun)
        return false;
    if (status != FTK_NOT_LEADER && client_session_in_transaction(attempt->session))
        return false;
    if (attempt->due_ms != 0 && ftk_clock_ns() / 1000000 >= attempt->due_ms)
        return false;
    return client_is_unavailable(status);
}

/* Closing a session rolls its transaction back. */
static ftk_status
own_commit(struct attempt *attempt)
{
    struct load_spool *spool = attempt->spool;
    const char *begin = spool->only_reads ? "BEGIN" : "BEGIN EXCLUSIVE";
    const char *end = spool->only_reads || attempt->checks_rows ? "ROLLBACK" : "COMMIT";
    kiln_client_call call = KILN_CLIENT_CALL_INIT;
    ftk_status rc = FTK_OK;
    bool repeats = true;

    call.flags = spool->is_read_only ? 0 : KILN_CLIENT_WRITE;
    call.timeout_ms = WAIT_MS_MAX;
    for (unsigned count = 0; repeats && count < ATTEMPTS_MAX; count++) {
        attempt->has_begun = false;
        if (spool->own == NULL)
            rc = load_session_open(spool->client, &call, spool->settings, &spool->own);
        else
            rc = FTK_OK;
        attempt->session = spool->own;
        if (rc == FTK_OK)
            rc = attempt_run(attempt, begin, end);
        if (rc == FTK_OK)
            break;
        const struct ftk_error error = *ftk_error_last();

        repeats = is_lost(attempt, rc);
        kiln_client_session_close(spool->own);
        spool->own = NULL;
        ftk_error_set(&error);
    }
    return rc;
}

/* A container's unique index knows only the id of a duplicate.  Run the operations again with a check of
 * each record, whose error names the file and the line.  Then roll them back. */
static void
duplicate_locate(struct attempt *attempt)
{
    const struct ftk_error error = *ftk_error_last();

    attempt->checks_rows = true;
    if (own_commit(attempt) != FTK_EXISTS)
        ftk_error_set(&error);
}

static ftk_status
nested_commit(struct attempt *attempt)
{
    const ftk_status rc = attempt_run(attempt, "SAVEPOINT kiln_load", "RELEASE kiln_load");
    const struct ftk_error error = *ftk_error_last();

    if (rc == FTK_OK || !attempt->has_begun || !client_session_in_transaction(attempt->session))
        return rc;
    (void)ftk_interrupt_set(NULL, NULL); /* nothing may stop the rollback */
    if (statement_run(attempt, "ROLLBACK TO kiln_load") == FTK_OK)
        (void)statement_run(attempt, "RELEASE kiln_load");
    ftk_error_set(&error);
    return rc;
}

ftk_status
load_spool_commit(struct load_spool *spool, kiln_reply **reply_out)
{
    struct attempt attempt = {.spool = spool, .session = spool->outer};
    struct ftk_interrupt outer = {0};
    ftk_status rc = spool->error.status;

    if (rc != FTK_OK) {
        ftk_error_set(&spool->error);
        goto out;
    }
    FTK_TRY(kiln_client_batch_new(&attempt.batch));
    outer = ftk_interrupt_set(is_interrupted, &outer);
    rc = spool->outer != NULL ? nested_commit(&attempt) : own_commit(&attempt);
    const bool may_locate = spool->container != NULL && spool->refusals == NULL;

    if (rc == FTK_EXISTS && may_locate && spool->outer == NULL)
        duplicate_locate(&attempt);
    (void)ftk_interrupt_set(outer.interrupted, outer.context);
out:
    if (rc == FTK_OK && reply_out != NULL)
        *reply_out = attempt.reply;
    else
        kiln_client_reply_free(attempt.reply);
    kiln_client_batch_free(attempt.batch);
    ftk_buffer_release(&attempt.bytes);
    load_spool_discard(spool);
    return rc;
}
