/* SPDX-License-Identifier: Apache-2.0 */
/* Clients of one directory in several processes. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ftk/clock.h"
#include "kiln_client.h"
#include "tests/support/test.h"

enum { LARGE_BYTES = 700 << 10, POLLS_MAX = 60000 };

#define MUST(call) REQUIRE_MSG((call) == KILN_OK, "%s", kiln_client_error()->text)

/* A child process that runs each SQL text that it receives, and returns the status. */
struct peer {
    pid_t pid;
    int socket;
};

static kiln_status
sql(kiln_client *client, const char *text)
{
    return kiln_client_sql(client, text, NULL, 0, NULL, NULL);
}

static void
peer_serve(int socket)
{
    kiln_client *client = NULL;
    char text[256];

    while (read(socket, text, sizeof(text)) > 0 && text[0] != 0) {
        kiln_status status = KILN_OK;

        if (client == NULL)
            status = kiln_client_open(test_path("db"), NULL, &client);
        if (status == KILN_OK)
            status =
                strcmp(text, "create") == 0 ? kiln_client_create(client, 0, 0) : sql(client, text);
        if (write(socket, &status, sizeof(status)) < 0)
            break;
    }
    kiln_client_close(client);
    _exit(0);
}

/* Call it before this process has threads. */
static struct peer
peer_start(void)
{
    int sockets[2];
    pid_t pid;

    (void)test_dir(); /* the first call creates it */
    REQUIRE(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, sockets) == 0);
    REQUIRE((pid = fork()) >= 0);
    close(sockets[pid != 0]);
    if (pid == 0)
        peer_serve(sockets[1]);
    return (struct peer){pid, sockets[0]};
}

static void
peer_send(struct peer peer, const char *text)
{
    REQUIRE(write(peer.socket, text, strlen(text) + 1) > 0);
}

static kiln_status
peer_receive(struct peer peer)
{
    kiln_status status = KILN_IO;

    REQUIRE(read(peer.socket, &status, sizeof(status)) == sizeof(status));
    return status;
}

static kiln_status
peer_run(struct peer peer, const char *text)
{
    peer_send(peer, text);
    return peer_receive(peer);
}

static void
peer_stop(struct peer peer)
{
    int status = -1;

    peer_send(peer, "");
    CHECK(waitpid(peer.pid, &status, 0) == peer.pid && status == 0);
    close(peer.socket);
}

/* SQLite's abs() fails on the smallest integer. */
#define HOLDS(condition) "SELECT abs(-9223372036854775807 - (NOT (" condition ")))"

static void
processes_alternate_schema_changes_and_writes(void)
{
    struct peer peer = peer_start();
    kiln_client *client;

    REQUIRE_OK(peer_run(peer, "create"));
    MUST(kiln_client_open(test_path("db"), NULL, &client));
    CHECK_STATUS(kiln_client_create(client, 0, 0), KILN_EXISTS);
    MUST(sql(client, "CREATE TABLE t(id INTEGER PRIMARY KEY, a INT)"));
    CHECK_OK(peer_run(peer, "INSERT INTO t(a) VALUES (1)"));
    MUST(sql(client, "INSERT INTO t(a) VALUES (2)"));
    CHECK_OK(peer_run(peer, "ALTER TABLE t ADD b INT DEFAULT 5"));
    MUST(sql(client, "INSERT INTO t(a) VALUES (3)"));
    MUST(sql(client, "CREATE UNIQUE INDEX by_a ON t(a)"));
    CHECK_STATUS(peer_run(peer, "INSERT INTO t(a) VALUES (3)"), KILN_EXISTS);
    CHECK_OK(peer_run(peer, HOLDS("(SELECT sum(id * a + b) FROM t) = 29")));
    CHECK(peer_run(peer, HOLDS("(SELECT count(*) FROM t) = 0")) != KILN_OK);
    peer_stop(peer);
    MUST(sql(client, "DELETE FROM t WHERE a = 1"));
    MUST(sql(client, HOLDS("(SELECT count(*) FROM t) = 2")));
    kiln_client_close(client);
}

static void
a_drop_needs_the_database_alone(void)
{
    for (int peer_owns = 0; peer_owns <= 1; peer_owns++) {
        struct peer peer = peer_start();
        kiln_client *client;

        MUST(kiln_client_open(test_path("db"), NULL, &client));
        REQUIRE_OK(peer_owns ? peer_run(peer, "create") : kiln_client_create(client, 0, 0));
        MUST(sql(client, "CREATE TABLE t(a INT)"));
        CHECK_OK(peer_run(peer, "INSERT INTO t VALUES (1)"));
        CHECK_STATUS(kiln_client_drop(client), KILN_INUSE);
        CHECK_HAS(kiln_client_error()->text, "every other process");
        CHECK_OK(peer_run(peer, "INSERT INTO t VALUES (2)"));
        MUST(sql(client, HOLDS("(SELECT sum(a) FROM t) = 3")));
        peer_stop(peer);
        MUST(kiln_client_drop(client));
        CHECK(access(test_path("db"), F_OK) != 0);
        kiln_client_close(client);
    }
}

/* The owner rejects a large commit whose spool file is gone. */
static void
a_rejected_commit_runs_again(void)
{
    struct peer owner = peer_start(), guest = peer_start();
    char text[128];
    int status;

    REQUIRE_OK(peer_run(owner, "create"));
    REQUIRE_OK(peer_run(guest, "CREATE TABLE t(a BLOB)"));
    REQUIRE(kill(owner.pid, SIGSTOP) == 0 && waitpid(owner.pid, &status, WUNTRACED) == owner.pid);
    snprintf(text, sizeof(text), "INSERT INTO t VALUES (randomblob(%d))", LARGE_BYTES);
    peer_send(guest, text);
    for (int i = 0; i < POLLS_MAX && access(test_path("db/data.kdb.spool"), F_OK) != 0; i++)
        ftk_clock_sleep_ns(1000000);
    CHECK(unlink(test_path("db/data.kdb.spool")) == 0);
    REQUIRE(kill(owner.pid, SIGCONT) == 0);
    CHECK_OK(peer_receive(guest));
    CHECK_OK(peer_run(owner, HOLDS("(SELECT count(*) FROM t) = 1")));
    peer_stop(guest);
    peer_stop(owner);
}

TEST_MAIN("client_processes", TEST(processes_alternate_schema_changes_and_writes),
          TEST(a_drop_needs_the_database_alone), TEST(a_rejected_commit_runs_again))
