/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/fuzz/fuzz_server_batch.c -- any batch gets one reply, and one that fails changes nothing.
 * The input is the batch's arguments, separated by spaces.
 */
#include <stdlib.h>
#include <string.h>

#include "batch/batch.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { ARGUMENTS_MAX = 64 };

static kiln_db *db; /* kept until a batch changes it, because opening is slow */

/* The caller releases the reply. */
static struct ftk_buffer
run(const void *text, size_t size, size_t client_size, bool *writes_out)
{
    struct ftk_span arguments[ARGUMENTS_MAX] = {{text, 0}};
    struct batch batch = {.arguments = arguments, .count = 1, .client = {text, client_size}};
    struct ftk_buffer reply = {0};
    const uint8_t *bytes = text;

    for (size_t i = 0; i < size; i++) {
        if (bytes[i] == ' ' && batch.count < ARGUMENTS_MAX)
            arguments[batch.count++] = (struct ftk_span){bytes + i + 1, 0};
        else
            arguments[batch.count - 1].size++;
    }
    if (batch_check(&batch, (struct resp_out){&reply, false}))
        batch_run(&batch, db, (struct resp_out){&reply, false});
    FTK_ASSERT(reply.size > 2 && memcmp(reply.bytes + reply.size - 2, "\r\n", 2) == 0);
    *writes_out = batch.writes;
    return reply;
}

static void
db_close(void)
{
    FTK_ASSERT(db == NULL || kiln_close(db) == KILN_OK);
    db = NULL;
}

static void
db_open(void)
{
    static const char schema[] = "CONTAINER c VERSIONS c FIELD t text FIELD n int UNIQUE c i t,-n "
                                 "ADD c {\"t\":\"a\",\"n\":1}";
    static bool registered;
    kiln_options options = KILN_OPTIONS_INIT;
    struct ftk_buffer reply;
    bool writes;

    options.flags = KILN_CREATE | KILN_MEMORY | KILN_MANUAL_TASKS;
    FTK_ASSERT(kiln_open("fuzz", &options, &db) == KILN_OK);
    registered = registered || atexit(db_close) == 0;
    reply = run(schema, strlen(schema), 0, &writes);
    FTK_ASSERT(reply.bytes[0] == '*');
    ftk_buffer_release(&reply);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char contents[] = "SCAN c 1 9 SEARCH i {} {} {} 9 ";
    struct ftk_buffer before, reply, after;
    bool writes;

    if (size == 0)
        return 0;
    if (db == NULL)
        db_open();
    before = run(contents, strlen(contents), 0, &writes);
    reply = run(data, size, size % 2, &writes);
    FTK_ASSERT(before.bytes[0] == '*');
    FTK_ASSERT(reply.bytes[0] == '*' || memchr(reply.bytes, '\n', reply.size - 1) == NULL);
    if (reply.bytes[0] == '*' && writes) {
        db_close();
    } else {
        after = run(contents, strlen(contents), 0, &writes);
        FTK_ASSERT(before.size == after.size && memcmp(before.bytes, after.bytes, after.size) == 0);
        ftk_buffer_release(&after);
    }
    ftk_buffer_release(&before);
    ftk_buffer_release(&reply);
    return 0;
}
