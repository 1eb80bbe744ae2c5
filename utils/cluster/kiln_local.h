/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_local.h -- kilnd as a child of this process, for the demonstration and for
 * tests.
 *
 * A child is killed by the system when the thread that has started it ends, however that ends.  It
 * is in a process group of its own, so that Ctrl-C reaches the parent alone.
 */
#ifndef UTILS_KILN_LOCAL_H
#define UTILS_KILN_LOCAL_H

#include <limits.h>
#include <sys/types.h>

#include "utils/cluster/kiln_remote.h"

struct utils_local {
    pid_t pid;    /* 0: it does not run */
    int ended;    /* how it ended last: its exit status, or 128 and the signal */
    int network;  /* the descriptor of a network namespace in which it starts; or -1 */
    int ports[2]; /* sockets that keep its ports from other programs, also while it is down */
    char address[UTILS_ADDRESS_MAX], peer_address[UTILS_ADDRESS_MAX];
    char dir[PATH_MAX], output[PATH_MAX]; /* what it prints is added to the file `output` */
};

/* A node in parent/name, with two free ports of the loopback address; nothing is started.  Release
 * it after a failure too. */
ftk_status utils_local_init(struct utils_local *node, const char *parent, const char *name);
void utils_local_release(struct utils_local *node); /* it is killed; its files stay */

/* `options` end with NULL, and follow those for directory and addresses. */
ftk_status utils_local_start(struct utils_local *node, const char *program,
                             const char *const *options);
/* Wait until it answers.  errors: FTK_FAILED (it has ended; with its last words), FTK_TIMEOUT. */
ftk_status utils_local_await(struct utils_local *node, uint64_t wait_ms);
bool utils_local_runs(struct utils_local *node);
void utils_local_kill(struct utils_local *node); /* SIGKILL, and it is gone */

/* Start any program, by a path or from PATH, with both of its outputs added to a file. */
ftk_status utils_spawn(const char *const *arguments, const char *output, int network,
                       pid_t *pid_out);

#endif
