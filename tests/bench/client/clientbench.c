/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/client/clientbench.c -- a get through the client on a directory, compared with a get
 * through kiln.h.  It is linked with the shared libraries, as a program is.
 *
 *     clientbench DIRECTORY [GETS [ROUNDS]]
 *
 * A get through kiln.h begins a reader, gets and ends the reader.  A get through the client builds
 * a batch, runs it and frees the reply.  Each side has its own database, with the same contents.
 * The rows fit the processor's cache, so that cache misses do not hide the cost of the client.
 */
#include <kiln_client.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { ROWS = 1000, KEY_BYTES = 16, VALUE_BYTES = 100, PATH_BYTES = 4096, JSON_BYTES = 128 };

static kiln_db *db;
static kiln_coll coll;
static kiln_container container;
static kiln_record *record;
static kiln_client *client;
static kiln_client_batch *batch;
static char keys[ROWS][KEY_BYTES];

static void
check(kiln_status status)
{
    if (status == KILN_OK)
        return;
    fprintf(stderr, "clientbench: %s: %s; %s\n", kiln_status_name(status),
            kiln_client_error()->text, kiln_error_last()->text);
    exit(1);
}

static void
fill(kiln_client *target)
{
    static const char *const define[] = {"CONTAINER", "orders"};
    char value[VALUE_BYTES] = {0}, json[JSON_BYTES];
    kiln_client_loader *loader;

    kiln_client_batch_clear(batch);
    kiln_client_batch_words(batch, 2, define, NULL);
    check(kiln_client_transact(target, batch, NULL, NULL));
    check(kiln_client_loader_open(target, NULL, &loader));
    for (unsigned n = 0; n < ROWS; n++) {
        snprintf(keys[n], KEY_BYTES, "key%012u", n);
        snprintf(json, sizeof(json), "{\"customer\":%u,\"item\":\"item %u\",\"cents\":%u}", n % 997,
                 n, n * 7);
        kiln_client_batch_clear(batch);
        kiln_client_batch_key_put(batch, "keys", keys[n], KEY_BYTES, value, sizeof(value));
        kiln_client_batch_put(batch, "orders", n + 1, json);
        check(kiln_client_loader_add(loader, batch));
    }
    check(kiln_client_loader_flush(loader));
    kiln_client_loader_close(loader);
}

static void
engine_get(bool of_record, unsigned row)
{
    kiln_slice value;
    kiln_txn *txn;

    check(kiln_txn_begin(db, KILN_READ, &txn));
    check(of_record ? kiln_record_get(txn, container, row + 1, record)
                    : kiln_get(txn, coll, keys[row], KEY_BYTES, &value));
    kiln_txn_abort(txn);
}

static void
client_get(bool of_record, unsigned row)
{
    kiln_reply *reply;

    kiln_client_batch_clear(batch);
    if (of_record)
        kiln_client_batch_get(batch, "orders", row + 1);
    else
        kiln_client_batch_key_get(batch, "keys", keys[row], KEY_BYTES);
    check(kiln_client_transact(client, batch, NULL, &reply));
    check(reply->elements[0].size > 0 ? KILN_OK : KILN_NOTFOUND);
    kiln_client_reply_free(reply);
}

/* Nanoseconds of this thread's CPU time for each get.  Both sides get the same random rows. */
static double
measure(void (*get)(bool, unsigned), bool of_record, long gets)
{
    struct timespec start, end;
    uint64_t state = 1;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &start);
    for (long n = 0; n < gets; n++) {
        state = state * UINT64_C(6364136223846793005) + 1;
        get(of_record, (unsigned)((state >> 33) % ROWS));
    }
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &end);
    return ((double)(end.tv_sec - start.tv_sec) * 1e9 + (double)(end.tv_nsec - start.tv_nsec)) /
           (double)gets;
}

static void
databases_open(const char *directory)
{
    kiln_options options = {.size = sizeof(options), .flags = KILN_CREATE | KILN_EXCLUSIVE};
    char path[PATH_BYTES];
    kiln_client *attached;
    kiln_txn *txn;

    snprintf(path, sizeof(path), "%s/client", directory);
    check(kiln_client_open(path, NULL, &client));
    check(kiln_client_create(client, 0, 0));
    fill(client);
    snprintf(path, sizeof(path), "%s/engine", directory);
    check(kiln_open(path, &options, &db));
    check(kiln_client_attach(db, NULL, &attached));
    fill(attached);
    kiln_client_close(attached);
    check(kiln_txn_begin(db, KILN_READ, &txn));
    check(kiln_coll_open(txn, "keys", 0, &coll));
    check(kiln_container_find(txn, "orders", &container));
    kiln_txn_abort(txn);
}

int
main(int argc, char **argv)
{
    long gets = argc > 2 ? strtol(argv[2], NULL, 10) : 1000000;
    long rounds = argc > 3 ? strtol(argv[3], NULL, 10) : 5;
    double worst[2] = {0, 0};

    if (argc < 2 || argc > 4 || gets < 1 || rounds < 1) {
        fprintf(stderr, "usage: clientbench DIRECTORY [GETS [ROUNDS]]\n");
        return 2;
    }
    check(kiln_client_batch_new(&batch));
    check(kiln_record_new(&record));
    databases_open(argv[1]);
    printf("round  get     kiln.h ns  client ns  ratio\n");
    for (long round = 1; round <= rounds; round++) {
        for (int of_record = 0; of_record < 2; of_record++) {
            double direct = measure(engine_get, of_record, gets);
            double through = measure(client_get, of_record, gets);

            printf("%5ld  %-6s  %9.0f  %9.0f  %5.2f\n", round, of_record ? "record" : "key", direct,
                   through, through / direct);
            if (through / direct > worst[of_record])
                worst[of_record] = through / direct;
        }
    }
    printf("worst ratio: %.2f for a key, %.2f for a record\n", worst[0], worst[1]);
    kiln_record_free(record);
    kiln_client_batch_free(batch);
    kiln_client_close(client);
    check(kiln_close(db));
    return 0;
}
