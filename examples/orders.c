/* SPDX-License-Identifier: Apache-2.0 */
/*
 * orders.c -- an application: one client program for a directory and for a cluster.
 *
 *     cc orders.c -lkiln-client
 *     ./a.out shop.db                          a directory
 *     ./a.out kiln://127.0.0.1:7379/shop       a replicated database
 *     ./a.out kiln://127.0.0.1:7379/shop 8     a database with 8 partitions
 *
 * It creates the database, loads orders, and reads them back.  With partitions, all orders of a
 * customer are in one, because `customer` is the partition key.
 */
#include <inttypes.h>
#include <kiln_client.h>
#include <stdio.h>
#include <stdlib.h>

static void
check(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "orders: %s: %s\n", kiln_client_status_name(status), kiln_client_error()->text);
    exit(1);
}

static void
define(kiln_client *client, kiln_client_batch *batch)
{
    static const char *const words[] = {"CONTAINER", "orders",       "FIELD",  "customer",
                                        "text",      "PARTITIONKEY", "orders", "customer"};

    kiln_client_batch_words(batch, sizeof(words) / sizeof(words[0]), words, NULL);
    check(kiln_client_transact(client, batch, NULL, NULL));
}

static void
load(kiln_client *client, kiln_client_batch *batch)
{
    kiln_client_loader *loader;
    char json[64];

    check(kiln_client_loader_open(client, NULL, &loader));
    for (int n = 0; n < 1000; n++) {
        snprintf(json, sizeof(json), "{\"customer\":\"c%d\",\"cents\":%d}", n % 100, n);
        kiln_client_batch_clear(batch);
        kiln_client_batch_add(batch, "orders", json);
        check(kiln_client_loader_add(loader, batch));
    }
    check(kiln_client_loader_flush(loader));
    kiln_client_loader_close(loader);
}

int
main(int argc, char **argv)
{
    static const char *const count[] = {"COUNT", "orders"};
    kiln_client_batch *batch;
    kiln_client *client;
    kiln_reply *reply;

    if (argc != 2 && argc != 3) {
        fprintf(stderr, "usage: orders DIRECTORY | kiln://HOST:PORT/DATABASE [PARTITIONS]\n");
        return 2;
    }
    check(kiln_client_open(argv[1], NULL, &client));
    check(kiln_client_create(client, argc == 3 ? (uint32_t)strtoul(argv[2], NULL, 10) : 0, 0));
    check(kiln_client_batch_new(&batch));
    define(client, batch);
    load(client, batch);

    /* Both orders commit, or neither does. */
    kiln_client_batch_clear(batch);
    kiln_client_batch_add(batch, "orders", "{\"customer\":\"ada\",\"cents\":250}");
    kiln_client_batch_add(batch, "orders", "{\"customer\":\"ada\",\"cents\":-250}");
    check(kiln_client_transact(client, batch, NULL, &reply));

    /* A split batch may use many partitions. */
    kiln_client_batch_clear(batch);
    kiln_client_batch_get(batch, "orders", (uint64_t)reply->elements[0].integer);
    kiln_client_batch_words(batch, 2, count, NULL);
    kiln_client_reply_free(reply);
    check(kiln_client_split(client, batch, NULL, &reply));
    printf("%s is one of %" PRId64 " orders\n", reply->elements[0].data,
           reply->elements[1].integer);

    kiln_client_reply_free(reply);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
    return 0;
}
