/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/unit/bindings/one_engine.c -- the program that test_one_engine.sh links in every way.
 *
 * The macros ENGINE, SQL, CLUSTER and CLIENT select the interfaces that it calls.
 */
#include <kiln.h>
#include <kiln_client.h>
#include <kiln_cluster.h>
#include <kiln_sql.h>
#include <stdio.h>
#include <stdlib.h>

#define REQUIRE(condition) ((condition) ? (void)0 : (printf("false: %s\n", #condition), exit(1)))

/* The program's own functions have the names of internal ones.  kiln must never call them. */
#define OWN(name)                                                                                  \
    void name(void);                                                                               \
    void name(void)                                                                                \
    {                                                                                              \
        abort();                                                                                   \
    }
OWN(ftk_free)
OWN(ftk_error_set)
OWN(cache_get)
OWN(batch_run)
OWN(raft_init)

int
main(void)
{
#ifdef ENGINE
    kiln_options options = KILN_OPTIONS_INIT;
    kiln_db *db;

    options.flags = KILN_MEMORY;
    REQUIRE(kiln_open(NULL, &options, &db) == KILN_OK);
#endif
#ifdef SQL
    kiln_sql *session;

    REQUIRE(kiln_sql_open(db, NULL, &session) == KILN_OK);
    REQUIRE(kiln_sql_exec(session, "CREATE TABLE t(a INT); DROP TABLE t") == KILN_OK);
    kiln_sql_close(session);
#endif
#ifdef CLUSTER
    kiln_node *node;

    REQUIRE(kiln_node_open("", NULL, &node) == KILN_INVALID);
    REQUIRE(kiln_error_last()->status == KILN_INVALID);
#endif
#ifdef CLIENT
    kiln_client *client;

    REQUIRE(kiln_client_open("kiln://", NULL, &client) == KILN_INVALID);
#ifdef ENGINE
    REQUIRE(kiln_client_attach(db, NULL, &client) == KILN_OK);
    kiln_client_close(client);
#endif
#endif
#ifdef ENGINE
    REQUIRE(kiln_close(db) == KILN_OK);
#endif
    return 0;
}
