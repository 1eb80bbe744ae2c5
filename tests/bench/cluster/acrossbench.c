/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/acrossbench.c -- acrossbench.h for kiln.
 *
 * The target is the URL of a database with ACROSS_PARTITIONS partitions.  All threads share one
 * client.
 */
#include "tests/bench/cluster/acrossbench.h"

#include <inttypes.h>
#include <stdio.h>

#include "kiln_client.h"

static kiln_client *client;
static unsigned writer_count;

static void
check(kiln_status status)
{
    if (status != KILN_OK)
        across_die(kiln_client_error()->text);
}

void *
across_open(const char *target, uint64_t thread)
{
    kiln_client_batch *batch;

    (void)thread;
    if (writer_count++ == 0)
        check(kiln_client_open(target, NULL, &client));
    check(kiln_client_batch_new(&batch));
    return batch;
}

void
across_close(void *writer)
{
    kiln_client_batch_free(writer);
    if (--writer_count == 0)
        kiln_client_close(client);
}

void
across_fill(const char *target)
{
    kiln_client_batch *batch = across_open(target, 0);

    kiln_client_batch_words(batch, 5, (const char *[]){"CONTAINER", "records", "FIELD", "n", "int"},
                            NULL);
    check(kiln_client_transact(client, batch, NULL, NULL));
    kiln_client_batch_clear(batch);
    for (uint64_t id = 1; id <= ACROSS_RECORDS; id++)
        kiln_client_batch_put(batch, "records", id, "{\"n\":0}");
    check(kiln_client_split(client, batch, NULL, NULL));
    across_close(batch);
}

void
across_commit(void *writer, enum across_row row, const uint64_t ids[2], uint64_t value)
{
    kiln_client_batch *batch = writer;
    char record[32];

    snprintf(record, sizeof(record), "{\"n\":%" PRIu64 "}", value);
    kiln_client_batch_clear(batch);
    kiln_client_batch_put(batch, "records", ids[0], record);
    kiln_client_batch_put(batch, "records", ids[1], record);
    if (row != ACROSS_ONE)
        kiln_client_batch_words(batch, 1, (const char *[]){"ACROSS"}, NULL);
    check(kiln_client_transact(client, batch, NULL, NULL));
}
