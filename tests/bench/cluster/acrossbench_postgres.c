/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/bench/cluster/acrossbench_postgres.c -- acrossbench.h for two PostgreSQL servers.
 *
 * The target is their connection strings, separated by a semicolon.  Each thread has a connection
 * to both, in pipeline mode, and every statement is prepared.  A transaction on one server takes
 * one round trip.  A transaction on two takes two, each to both servers in parallel:
 *
 *     1. BEGIN, UPDATE, PREPARE TRANSACTION
 *     2. COMMIT PREPARED
 *
 * A real coordinator would also store its decision between the two.  This one does not, which
 * favours PostgreSQL.
 */
#include <inttypes.h>
#include <postgresql/libpq-fe.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/bench/cluster/acrossbench.h"

enum { SERVERS = 2, STATEMENT_BYTES = 256 };

struct writer {
    PGconn *servers[SERVERS];
};

static void
check(PGconn *server, int is_done)
{
    if (!is_done)
        across_die(PQerrorMessage(server));
}

static void
expect(PGconn *server, PGresult *result)
{
    check(server, PQresultStatus(result) == PGRES_COMMAND_OK);
    PQclear(result);
}

static PGconn *
server_connect(const char *target, int server)
{
    const char *second = strchr(target, ';');
    PGconn *connection;
    char *text;

    if (second == NULL)
        across_die("the target needs two connection strings, separated by a semicolon");
    text = server == 0 ? strndup(target, (size_t)(second - target)) : strdup(second + 1);
    if (text == NULL)
        across_die("out of memory");
    connection = PQconnectdb(text);
    free(text);
    check(connection, PQstatus(connection) == CONNECTION_OK);
    return connection;
}

/* Both servers get all ids.  The low fill factor keeps updates in their page, without the index. */
void
across_fill(const char *target)
{
    char text[STATEMENT_BYTES];

    snprintf(text, sizeof(text),
             "CREATE TABLE records (id int8 PRIMARY KEY, n int8) WITH (fillfactor = 20);"
             "INSERT INTO records SELECT generate_series(1, %d), 0; ANALYZE records",
             ACROSS_RECORDS);
    for (int i = 0; i < SERVERS; i++) {
        PGconn *server = server_connect(target, i);

        expect(server, PQexec(server, text));
        PQfinish(server);
    }
}

/* A thread has one prepared transaction at a time, so the thread's number can name it. */
void *
across_open(const char *target, uint64_t thread)
{
    struct writer *writer = calloc(1, sizeof(*writer));
    char prepare[STATEMENT_BYTES], commit[STATEMENT_BYTES];
    const char *const statements[][2] = {
        {"both", "UPDATE records SET n = $1 WHERE id IN ($2, $3)"},
        {"update", "UPDATE records SET n = $1 WHERE id = $2"},
        {"begin", "BEGIN"},
        {"prepare", prepare},
        {"commit", commit},
    };

    if (writer == NULL)
        across_die("out of memory");
    snprintf(prepare, sizeof(prepare), "PREPARE TRANSACTION '%" PRIu64 "'", thread);
    snprintf(commit, sizeof(commit), "COMMIT PREPARED '%" PRIu64 "'", thread);
    for (int i = 0; i < SERVERS; i++) {
        PGconn *server = writer->servers[i] = server_connect(target, i);

        expect(server, PQexec(server, "SET plan_cache_mode = force_generic_plan"));
        for (size_t n = 0; n < sizeof(statements) / sizeof(statements[0]); n++)
            expect(server, PQprepare(server, statements[n][0], statements[n][1], 0, NULL));
        check(server, PQenterPipelineMode(server));
    }
    return writer;
}

void
across_close(void *writer)
{
    for (int i = 0; i < SERVERS; i++)
        PQfinish(((struct writer *)writer)->servers[i]);
    free(writer);
}

static void
statement_add(PGconn *server, const char *name, int count, const char *const *values)
{
    check(server, PQsendQueryPrepared(server, name, count, values, NULL, NULL, 0));
}

/* Read the results of one round trip.  Their command tags must be these, up to a NULL. */
static void
results_read(PGconn *server, const char *const *tags)
{
    PGresult *result;

    for (; *tags != NULL; tags++) {
        result = PQgetResult(server);
        check(server, PQresultStatus(result) == PGRES_COMMAND_OK);
        if (strcmp(PQcmdStatus(result), *tags) != 0)
            across_die(PQcmdStatus(result));
        PQclear(result);
        check(server, PQgetResult(server) == NULL);
    }
    result = PQgetResult(server);
    check(server, PQresultStatus(result) == PGRES_PIPELINE_SYNC);
    PQclear(result);
}

void
across_commit(void *writer, enum across_row row, const uint64_t ids[2], uint64_t value)
{
    PGconn *const *servers = ((struct writer *)writer)->servers;
    char words[3][24];

    snprintf(words[0], sizeof(words[0]), "%" PRIu64, value);
    snprintf(words[1], sizeof(words[1]), "%" PRIu64, ids[0]);
    snprintf(words[2], sizeof(words[2]), "%" PRIu64, ids[1]);
    if (row == ACROSS_HOT)
        across_die("PostgreSQL has no row 'hot': it does not detect a deadlock across servers");
    if (row == ACROSS_ONE) {
        PGconn *server = servers[ids[0] % SERVERS];

        statement_add(server, "both", 3, (const char *[]){words[0], words[1], words[2]});
        check(server, PQpipelineSync(server));
        results_read(server, (const char *[]){"UPDATE 2", NULL});
        return;
    }
    for (int i = 0; i < SERVERS; i++) {
        statement_add(servers[i], "begin", 0, NULL);
        statement_add(servers[i], "update", 2, (const char *[]){words[0], words[1 + i]});
        statement_add(servers[i], "prepare", 0, NULL);
        check(servers[i], PQpipelineSync(servers[i]));
    }
    for (int i = 0; i < SERVERS; i++)
        results_read(servers[i],
                     (const char *[]){"BEGIN", "UPDATE 1", "PREPARE TRANSACTION", NULL});
    for (int i = 0; i < SERVERS; i++) {
        statement_add(servers[i], "commit", 0, NULL);
        check(servers[i], PQpipelineSync(servers[i]));
    }
    for (int i = 0; i < SERVERS; i++)
        results_read(servers[i], (const char *[]){"COMMIT PREPARED", NULL});
}
