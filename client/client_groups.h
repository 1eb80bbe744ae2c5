/* SPDX-License-Identifier: Apache-2.0 */
/* client/client_groups.h -- one page of a merged list, and the groups of a QUERY that fill it. */
#ifndef CLIENT_GROUPS_H
#define CLIENT_GROUPS_H

#include "client/client_stream.h"

enum {
    CLIENT_LIST_BYTES_MAX = 8 << 20, /* as for one database */
    CLIENT_GROUP_AFTER = 'g',        /* a position among groups that the client has sorted */
};

struct client_list {
    uint64_t limit, offset;
    struct ftk_span after; /* the caller's position, without its checksum */
    bool shortens;         /* a row that does not fit lowers `limit`, instead of failing */
    size_t page_bytes;     /* of a cursor: the row that reaches this size ends a page; else 0 */
    bool packs;            /* the query has asked for packed rows */

    uint64_t count;
    struct ftk_buffer rows;     /* as RESP */
    struct ftk_buffer position; /* after the last row */
};

static inline bool
client_list_is_full(const struct client_list *list)
{
    return list->count >= list->limit ||
           (list->page_bytes > 0 && list->rows.size >= list->page_bytes);
}

/* Skip the row, or add it.  Its position is `kind` and then `key`.  errors: FTK_TOOBIG, FTK_NOMEM. */
ftk_status client_list_add(struct client_list *list, struct ftk_span row, uint8_t kind,
                           struct ftk_span key);

struct client_groups;

/* Begin to combine a stream of partial groups for a list.  `head` is that of the pages, after the
 * offset.  Close the groups also after an error. */
ftk_status client_groups_open(struct client_stream *stream, struct ftk_reader head,
                              struct client_list *list, struct client_groups **groups_out);
/* Add the next groups to the list, until it is full or they end.
 * errors: those of the stream; FTK_TOOBIG (a sum, or the groups to sort). */
ftk_status client_groups_fill(struct client_groups *groups);
/* A cursor has too many groups to sort at once.  Once these end, it needs a new stream. */
bool client_groups_are_truncated(const struct client_groups *groups);
void client_groups_close(struct client_groups *groups); /* NULL is fine */

#endif
