/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tests/cluster/support/rig.h -- real kilnd processes for one case of a test.
 *
 * There is one rig at a time, and only the thread of the case calls it.  Nodes are known by their
 * places, from 0; after rig_form the node at place i has the id i + 1.  A function that does not
 * get what it waits for shows what the nodes have printed, closes the rig and ends the case.
 */
#ifndef TESTS_CLUSTER_SUPPORT_RIG_H
#define TESTS_CLUSTER_SUPPORT_RIG_H

#include "ftk/clock.h"
#include "tests/cluster/support/redis_client.h"
#include "tests/support/test.h"
#include "utils/cluster/kiln_local.h"

#define RIG_NODES 5
#define RIG_PATIENCE_MS 60000 /* of every wait; on an idle machine none takes two seconds */

/* `options` of each kilnd end with NULL, and are borrowed; NULL: none.  No node is started. */
void rig_open(const char *const *options);
/* The first three nodes are started and made a cluster. */
void rig_form(void);
/* A node that has ended unasked is a failure.  All are killed. */
void rig_close(void);
/* Called before the nodes are killed (`early`) or after; forgotten then. */
void rig_at_close(bool early, void (*call)(void));

struct utils_local *rig_node(int place);

__attribute__((noreturn, format(printf, 3, 4))) void rig_fail(const char *file, int line,
                                                              const char *format, ...);
#define RIG_REQUIRE(x, ...) ((x) ? (void)0 : rig_fail(__FILE__, __LINE__, __VA_ARGS__))
#define RIG_REQUIRE_OK(call) RIG_REQUIRE((call) == FTK_OK, "%s: %s", #call, ftk_error_last()->text)

/* Look again and again until it holds. */
#define RIG_UNTIL(x)                                                                               \
    for (uint64_t since_ = ftk_clock_ns(); !(x);)                                                  \
    rig_pause(since_, #x, __FILE__, __LINE__)
void rig_pause(uint64_t since_ns, const char *words, const char *file, int line);

/* ---- processes ---- */

void rig_start(int place);            /* and wait until it answers */
void rig_found(int place);            /* the same with --new */
void rig_launch(int place);           /* a node that is expected to end by itself: see rig_end */
void rig_adopt(int place, pid_t pid); /* this child process is the node there */
void rig_kill(int place);             /* SIGKILL */
void rig_lose(int place);             /* it freezes, and is killed later (README.md, rule 6) */
void rig_freeze(int place);           /* SIGSTOP, and it has stopped */
void rig_thaw(int place);             /* SIGCONT */
void rig_may_end(int place);          /* from now on that is no failure */
int rig_end(int place);               /* wait for its end; the exit status */
int rig_stop(int place);              /* SIGTERM and rig_end */
void rig_wipe(int place);             /* remove its directory */
bool rig_has_said(int place, const char *words);
uint64_t rig_resident_bytes(int place);

/* ---- the cluster ---- */

bool rig_view(int place, struct utils_view *view_out); /* false: it does not answer */
bool rig_digest(int place, struct utils_digest *digest_out);
struct utils_view rig_view_of(int place);              /* waits for an answer */
/* The place of a node that leads and has committed all its configuration, but `other` (or -1). */
int rig_leader_but(int other);
int rig_leader(void);
/* Until the node knows a leader and has applied all that is committed now. */
void rig_level(int place);
/* A number of INFO. */
uint64_t rig_info(int place, const char *name);
/* A command to the leader, repeated until it is answered by no error; so it may be done twice. */
void rig_write(const char *format, ...);
/* So many values of 64 KiB, under at most 64 keys that begin with "ballast". */
void rig_ballast(unsigned count);

/* ---- commands ---- */

/* A command of the shell in the directory of the case; "$KILN" is the kiln command. */
pid_t rig_shell_begin(const char *format, ...) __attribute__((format(printf, 1, 2)));
int rig_shell_end(pid_t pid); /* the exit status, or 128 and the signal */
#define rig_shell(...) rig_shell_end(rig_shell_begin(__VA_ARGS__))
const char *rig_shell_output(void); /* of the last one; borrowed */
/* It must end with this status. */
#define RIG_SHELL(status, ...)                                                                     \
    RIG_REQUIRE(rig_shell(__VA_ARGS__) == (status), "the status is not %d: %s", (status),          \
                rig_shell_output())

/* This process, which must have one thread, gets a namespace of its own (CLONE_NEWNS or
 * CLONE_NEWNET), if need be as root of a user namespace.  false: that is not permitted. */
bool rig_unshare(int kind);
/* Say that the case cannot be run here, and close the rig. */
void rig_not_permitted(const char *what);

/* Before rig_form: each of the first three nodes gets a network namespace, as 10.0.PLACE.2.  This
 * process moves to a further one, which routes between them.  false: after rig_not_permitted. */
bool rig_network_begin(void);
/* The verb "add" makes packets from one place to another vanish, and "del" restores the route. */
void rig_way(const char *verb, int from, int to);
void rig_ways_around(const char *verb, int place, bool outward, bool inward);

#endif
