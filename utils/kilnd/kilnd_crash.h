/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/kilnd/kilnd_crash.h -- delays the end of a crashing process until the client whose request
 * has crashed is told so (replication/server/server_crash.h).
 *
 * Only the loop may use a client's socket.  So the signal handler of another thread wakes the loop,
 * and waits.  The loop sends the error and stops, without another turn of the node.  The signal
 * then has its usual effect.  If the loop is stuck, the process ends after two seconds.
 */
#ifndef KILND_CRASH_H
#define KILND_CRASH_H

#include "replication/server/server.h"

/* Call both on the loop's thread.  `bell` wakes the loop, which then calls the second. */
void kilnd_crash_begin(struct server *server, int bell);
void kilnd_crash_turn(void); /* it does not return if a request has crashed */

/* Give the calling thread a second stack, so that an overflow of its own is reported too.  The
 * thread passes the result to the second function before it ends. */
void *kilnd_crash_stack_begin(void);
void kilnd_crash_stack_end(void *stack);

#endif
