/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/client_feed_shares.h -- a reader of the feeds of all partitions.
 *
 * It has a cursor for each share.  Both successors of a split have the whole feed of their source.
 * So a cursor *forks* once its partition was split: each half of its share continues from the same
 * position.  That keeps the order of each record and key.
 */
#ifndef CLIENT_FEED_SHARES_H
#define CLIENT_FEED_SHARES_H

#include "client/client_feed.h"

struct client_shares;

/* `call` has a map.  `query` is borrowed until the close.  If `position` is empty, it fixes one in every
 * partition.  errors: as kiln_client_feed_open. */
ftk_status client_shares_open(const struct client_feed_query *query, struct client_call *call,
                              const char *position, struct client_shares **shares_out);
/* If it returns true, so does the next client_shares_ready. */
bool client_shares_is_buffered(const struct client_shares *shares);
/* The next change of the pages that have arrived.  It does no I/O.  false: there is none. */
bool client_shares_ready(struct client_shares *shares, kiln_change *change_out);
/* The next change of any partition.  *found_out is false only after `wait_ms`, and once every
 * partition has reported that it has no more.  A partition that is unavailable delays no other.
 * errors: those of client_feed_cursor_take, and FTK_CANCELED. */
ftk_status client_shares_next(struct client_shares *shares, struct client_call *call,
                              uint32_t wait_ms, kiln_change *change_out, bool *found_out);
/* It is borrowed until the next call.  Without memory it is a text that no reader accepts. */
const char *client_shares_position(struct client_shares *shares);
void client_shares_close(struct client_shares *shares); /* NULL is fine */

#endif
