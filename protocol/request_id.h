/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/request_id.h -- what clients and databases agree on about request ids.
 *
 * A *request id* is a client's name and a sequence number.  All attempts of a write carry the same
 * id.  A database stores the last reply to each of its recent clients.  When it evicts a client, it
 * must still refuse that client's requests, because they may have run:
 *
 * - For a *timed* name it raises its *horizon*: the highest sequence of all timed clients that it
 *   has evicted.  The sequences of such a name are the nodes' time in microseconds, so a new
 *   request lies above the horizon.  The horizon takes no space for each client.
 * - Any other name is *retired*: its last sequence is stored for good.
 *
 * A refusal depends only on the sequences that were stored, so no clock can make a write apply
 * twice.  A wrong clock only causes needless refusals.  Their error is TOOOLD, and its last word is
 * a sequence that new requests must exceed.
 */
#ifndef PROTOCOL_REQUEST_ID_H
#define PROTOCOL_REQUEST_ID_H

#include <string.h>

#define REQUEST_ID_TIMED "kiln@" /* the prefix of a timed name */

/* A database's own collections, which commit and replicate with the requests. */
#define REQUEST_ID_REPLIES "kiln.requests"
#define REQUEST_ID_RETIRED "kiln.retired"

static inline bool
request_id_is_collection(const char *name)
{
    return strcmp(name, REQUEST_ID_REPLIES) == 0 || strcmp(name, REQUEST_ID_RETIRED) == 0;
}

#endif
