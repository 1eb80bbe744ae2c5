/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/same_data/same_data_adder.c -- the C client of same_data.py.
 *
 * It adds each line of its input to the container `things` of the target.  For each it prints the
 * id and the record that it reads back, or the status.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kiln_client.h"

static kiln_status
record_add(kiln_client *client, kiln_client_batch *batch, const char *json)
{
    kiln_reply *added = NULL, *read = NULL;
    kiln_status status;

    kiln_client_batch_clear(batch);
    (void)kiln_client_batch_add(batch, "things", json); /* the batch keeps an error */
    status = kiln_client_transact(client, batch, NULL, &added);
    if (status == KILN_OK) {
        kiln_client_batch_clear(batch);
        (void)kiln_client_batch_get(batch, "things", (uint64_t)added->elements->integer);
        status = kiln_client_transact(client, batch, NULL, &read);
    }
    if (status == KILN_OK)
        printf("%" PRId64 " %s\n", added->elements->integer, strchr(read->elements->data, ','));
    kiln_client_reply_free(added);
    kiln_client_reply_free(read);
    return status;
}

int
main(int count, char **arguments)
{
    kiln_client_batch *batch;
    kiln_client *client;
    char *line = NULL;
    size_t capacity = 0;

    if (count != 2 || kiln_client_open(arguments[1], NULL, &client) != KILN_OK ||
        kiln_client_batch_new(&batch) != KILN_OK)
        return 1;
    while (getline(&line, &capacity, stdin) > 0) {
        const kiln_status status = record_add(client, batch, line);

        if (status != KILN_OK)
            printf("0 %s\n", kiln_client_status_name(status));
    }
    free(line);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
    return 0;
}
