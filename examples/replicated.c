/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replicated.c -- an application: a guest book on several hosts.  Link with -lkiln-cluster.
 *
 * Unless all run on loopback, "kiln cluster certs tls host1 host2 host3" creates the files for TLS.
 * Each host names its own:
 *
 *     export TLS_CA=tls/ca.pem TLS_CERT=tls/node-host1.pem TLS_KEY=tls/node-host1.key
 *
 *     host1$ replicated dir host1:7400 new      then type: join host2:7400, join host3:7400
 *     host2$ replicated dir host2:7400
 *     host3$ replicated dir host3:7400
 *
 * Each copy reads commands from its standard input:
 *     sign NAME    add a record (on the leader)      list    print all names in order (anywhere)
 *     join ADDRESS add a new node to the cluster     lead    become the leader of the book
 */
#include <kiln_cluster.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static kiln_status
sign(kiln_db *db, const char *name)
{
    kiln_index_options by_name = KILN_INDEX_OPTIONS_INIT;
    kiln_index_part part = {0};
    kiln_record *record = NULL;
    kiln_index index;
    kiln_token token;
    kiln_txn *txn;
    uint64_t id = 0;
    kiln_status status = kiln_txn_begin(db, KILN_WRITE, &txn); /* KILN_NOT_LEADER on a follower */

    by_name.name = "by_name";
    by_name.parts = &part;
    by_name.part_count = 1;
    if (status == KILN_OK)
        status = kiln_container_define(txn, "guests", &by_name.container);
    if (status == KILN_OK)
        status = kiln_field_define(txn, "name", KILN_TEXT, &part.field);
    if (status == KILN_OK)
        status = kiln_index_define(txn, &by_name, &index);
    if (status == KILN_OK)
        status = kiln_record_new(&record);
    if (status == KILN_OK)
        status = kiln_record_text(record, part.field, name, strlen(name));
    if (status == KILN_OK)
        status = kiln_record_add(txn, by_name.container, record, &id);
    kiln_record_free(record);
    if (status != KILN_OK) {
        kiln_txn_abort(txn);
        return status;
    }
    status = kiln_txn_commit_token(txn, &token); /* returns when a quorum has synced it */
    if (status == KILN_IN_DOUBT)                 /* leadership was lost: ask what became of it */
        status = kiln_token_wait(db, token, 60000);
    return status;
}

/* A stale reader sees the local replica.  It works on every node, even without a quorum. */
static kiln_status
list(kiln_db *db)
{
    kiln_index_cursor *cursor = NULL;
    kiln_container container;
    kiln_index index;
    kiln_item name;
    kiln_txn *txn;
    uint64_t id;
    kiln_status status = kiln_txn_begin(db, KILN_READ_STALE, &txn);

    if (status == KILN_OK)
        status = kiln_index_find(txn, "by_name", &index);
    if (status == KILN_OK)
        status = kiln_index_cursor_open(txn, index, NULL, 0, &cursor);
    while (status == KILN_OK &&
           (status = kiln_index_cursor_next(cursor, &id, &container, &name, 1)) == KILN_OK)
        printf("%.*s ", (int)name.data.size, (const char *)name.data.data);
    kiln_index_cursor_close(cursor);
    kiln_txn_abort(txn);
    return status == KILN_NOTFOUND ? KILN_OK : status;
}

static kiln_status
join(kiln_node *node, const char *address)
{
    kiln_status status = kiln_node_lead(node, NULL, KILN_LEAD_ASK, 30000);

    return status == KILN_OK ? kiln_node_add(node, address, 0, NULL) : status;
}

static void
serve(kiln_node *node, kiln_db *db)
{
    char line[256];

    while (fgets(line, sizeof(line), stdin) != NULL) {
        kiln_status status;

        line[strcspn(line, "\n")] = '\0';
        if (strncmp(line, "sign ", 5) == 0)
            status = sign(db, line + 5);
        else if (strncmp(line, "join ", 5) == 0)
            status = join(node, line + 5);
        else if (strcmp(line, "lead") == 0)
            status = kiln_node_lead(node, "book", KILN_LEAD_ASK, 30000);
        else
            status = list(db);
        puts(status == KILN_OK ? "ok" : kiln_error_last()->text);
        fflush(stdout);
    }
}

int
main(int argc, char **argv)
{
    kiln_node_options options = KILN_NODE_OPTIONS_INIT;
    kiln_node *node = NULL;
    kiln_db *db = NULL;
    kiln_status status;

    if (argc != 3 && (argc != 4 || strcmp(argv[3], "new") != 0)) {
        fprintf(stderr, "usage: replicated DIRECTORY HOST:PORT [new]\n");
        return 2;
    }
    options.listen = argv[2];
    options.tls_ca = getenv("TLS_CA");
    options.tls_cert = getenv("TLS_CERT");
    options.tls_key = getenv("TLS_KEY");
    options.flags = argc == 4 ? KILN_NODE_FOUND : 0;
    status = kiln_node_open(argv[1], &options, &node);
    while (node != NULL && (status = kiln_node_db(node, "book", KILN_CREATE, &db)) == KILN_TIMEOUT)
        fprintf(stderr, "waiting: %s\n", kiln_error_last()->text);
    if (status == KILN_OK)
        serve(node, db);
    else
        fprintf(stderr, "replicated: %s\n", kiln_error_last()->text);
    kiln_close(db);
    return kiln_node_close(node) == KILN_OK && status == KILN_OK ? 0 : 1;
}
