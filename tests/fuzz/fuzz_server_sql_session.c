/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_server_sql_session.c -- any request of a SQL session is refused or gets one
 * well-formed reply, and one that may only read commits nothing.
 *
 * The input is requests, separated by the byte 0xff.  The first byte of each selects its form:
 *   '*'       RESP, as a shell's thread receives it
 *   other     the words of KILN.SESSION, separated by '|'
 */
#include <stdlib.h>
#include <string.h>

#include "protocol/resp/resp_scan.h"
#include "utils/kilnd/kilnd_sessions.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { REQUESTS_MAX = 16, EMITTED_BYTES_MAX = 1 << 20 };

static kiln_db *db; /* opening is slow, so it is kept for many inputs */
static atomic_bool canceled, full, adding;

static void
emit(void *context, struct ftk_span rows)
{
    struct ftk_buffer *emitted = context;

    ftk_buffer_add(emitted, rows.bytes, rows.size);
    canceled = emitted->size > EMITTED_BYTES_MAX;
}

static uint64_t
last_commit(void)
{
    kiln_txn *txn;
    uint64_t id;

    FTK_ASSERT(kiln_txn_begin(db, KILN_READ, &txn) == KILN_OK);
    id = kiln_txn_id(txn);
    kiln_txn_abort(txn);
    return id;
}

/* `text` has a terminating zero. */
static bool
request_decode(char *text, size_t size, struct resp_parser *parser,
               struct batch_sql_request *request_out)
{
    const struct batch_sql_request first = {
        .database = {(const uint8_t *)"d", 1}, .writes = true, .resp3 = true};
    struct ftk_span words[BATCH_SQL_REQUEST_WORDS] = {{(uint8_t *)text, 0}};
    size_t count = 1;

    if (text[0] == '*')
        return kilnd_session_continues(&first, (struct ftk_span){(uint8_t *)text, size}, parser,
                                       request_out);
    for (size_t i = 0; i < size; i++) {
        if (text[i] == '|' && count < BATCH_SQL_REQUEST_WORDS) {
            words[count++] = (struct ftk_span){(uint8_t *)text + i + 1, 0};
        } else {
            words[count - 1].size++;
        }
    }
    return count == BATCH_SQL_REQUEST_WORDS && batch_sql_request_read(words, request_out) == FTK_OK;
}

/* A recursive query may never end, so it is only compiled. */
static bool
may_be_endless(struct ftk_span text)
{
    for (size_t i = 0; i + 4 <= text.size; i++)
        if (strncasecmp((const char *)text.bytes + i, "WITH", 4) == 0)
            return true;
    return false;
}

static void
request_run(struct batch_sql_session *session, const struct batch_sql_request *request)
{
    struct ftk_buffer *emitted = session->context, reply = {0};
    struct resp_scanner scanner = {0};
    uint64_t before = last_commit();
    struct ftk_span rest;

    ftk_buffer_clear(emitted);
    canceled = may_be_endless(request->text);
    if (batch_sql_session_run(session, request) != FTK_OK)
        return;
    FTK_ASSERT(request->writes || last_commit() == before);
    ftk_buffer_add(&reply, session->head.bytes, session->head.size);
    if (!session->has_failed)
        ftk_buffer_add(&reply, emitted->bytes, emitted->size);
    ftk_buffer_add(&reply, session->rows.bytes, session->rows.size);
    rest = ftk_buffer_span(&reply);
    FTK_ASSERT(resp_scan(&scanner, &rest) == RESP_SCAN_END && rest.size == 0);
    ftk_buffer_release(&reply);
}

static void
db_close(void)
{
    FTK_ASSERT(db == NULL || kiln_close(db) == KILN_OK);
    db = NULL;
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static unsigned runs;
    kiln_options options = KILN_OPTIONS_INIT;
    struct ftk_buffer text = {0}, emitted = {0};
    struct resp_parser parser = {0};
    struct batch_sql_session session = {
        .canceled = &canceled, .full = &full, .adding = &adding, .emit = emit, .context = &emitted};

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    if (runs == 0)
        FTK_ASSERT(atexit(db_close) == 0);
    if (runs++ % 64 == 0) {
        db_close();
        FTK_ASSERT(kiln_open("fuzz", &options, &db) == KILN_OK);
    }
    session.client = (struct batch_sql_client){.db = db, .is_session = true};
    for (size_t at = 0, n = 0; at < size && n < REQUESTS_MAX; at += text.size, n++) {
        const uint8_t *end = memchr(data + at, 0xff, size - at);
        struct batch_sql_request request;

        ftk_buffer_clear(&text);
        ftk_buffer_add(&text, data + at, end != NULL ? (size_t)(end - data) - at : size - at);
        ftk_buffer_u8(&text, 0);
        if (request_decode((char *)text.bytes, text.size - 1, &parser, &request))
            request_run(&session, &request);
    }
    batch_sql_session_end(&session);
    resp_release(&parser);
    ftk_buffer_release(&text);
    ftk_buffer_release(&emitted);
    return 0;
}
