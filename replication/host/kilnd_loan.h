/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/host/kilnd_loan.h -- lets one other thread use a client's socket for a while.
 *
 * Passing a request from the loop to a thread and its reply back wakes two threads, which takes
 * longer than a simple SQL statement.  So the loop *lends* the socket to the thread, its
 * *borrower*.  The borrower sends a reply itself.  It may also *listen*: then it receives the next
 * request, and the loop does not watch the socket.
 *
 * 1. The socket stays its owner's.  An event on it, or any call of the owner that uses it, ends the
 *    loan first.  From then on the borrower's calls do nothing.
 * 2. No byte is lost or reordered.  The loop sends what the kernel has not taken from the borrower,
 *    and delivers the input that the borrower has not accepted.
 * 3. The loop never waits for the client.  The borrower holds the mutex only for calls that do not
 *    block, and takes no other lock under it.
 */
#ifndef REPLICATION_KILND_LOAN_H
#define REPLICATION_KILND_LOAN_H

#include "ftk/buffer.h"
#include "ftk/spin_poll.h"
#include "ftk/thread.h"
#include "protocol/net/net_tls.h"

struct kilnd_socket;

/* The TLS records that OpenSSL reads and writes. */
struct net_sealed {
    struct ftk_span input;    /* that it has not taken yet */
    struct ftk_buffer output; /* that is not sent yet */
};

/* Its members are private.  It can serve one loan after the other. */
struct kilnd_loan {
    struct kilnd_socket *socket; /* NULL: the loan has ended.  Only the loop changes it */
    struct ftk_mutex mutex;      /* guards the rest, and changes of `socket` */
    int descriptor, poller;
    SSL *ssl;
    bool listens;             /* the poller does not have the descriptor */
    int error;                /* of the connection, as libuv numbers it; 0: none */
    struct net_sealed sealed; /* without TLS too, its output is what the kernel has not taken */
    struct ftk_buffer unread;
};

/* ---- for the loop ---- */

void kilnd_loan_init(struct kilnd_loan *loan);
void kilnd_loan_release(struct kilnd_loan *loan); /* it has ended, and has no borrower */
/* It does nothing unless the socket is open and read, and has no output or input waiting. */
void kilnd_loan_begin(struct kilnd_loan *loan, struct kilnd_socket *socket);
void kilnd_loan_end(struct kilnd_loan *loan); /* it may have ended already */

/* ---- for the borrower ---- */

/* Send all these bytes, and choose whether to listen.  false: the loan has ended; none was sent. */
bool kilnd_loan_send(struct kilnd_loan *loan, struct ftk_span bytes, bool listens);
/*
 * Wait up to wait_ms for input, and offer what one read returns to `accept`.  That must not block.
 * Returns true if it has accepted all the bytes.  Otherwise the borrower no longer listens.  `spin`
 * may be NULL.
 */
bool kilnd_loan_receive(struct kilnd_loan *loan, uint32_t wait_ms, struct ftk_spin_poll *spin,
                        bool (*accept)(void *context, struct ftk_span bytes), void *context);
/* The loan lasts, the loop watches the socket, and nothing waits for the loop.  Otherwise a
 * borrower that is done must wake the loop. */
bool kilnd_loan_is_calm(struct kilnd_loan *loan);

#endif
