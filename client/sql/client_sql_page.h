/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/sql/client_sql_page.h -- a cursor's rows as values, for the Python binding and the kiln
 * command.  It needs only the public headers.
 *
 * Every source of rows fills a *typed page*.  The public form of a page is printed from it.
 */
#ifndef CLIENT_SQL_PAGE_H
#define CLIENT_SQL_PAGE_H

#include "kiln_client.h"
#include "kiln_query.h"

enum { /* internal flags of kiln_client_sql_open */
       /* Each page of kiln_client_sql_next is a struct client_sql_page. */
       CLIENT_SQL_TYPED = 1 << 25
};

/* The type of a reply for an instant in a packed row.  `integer` has its microseconds. */
#define CLIENT_REPLY_INSTANT ((kiln_reply_type)64)

/* One allocation, which refers to nothing else.  Every text is followed by a zero. */
struct client_sql_page {
    kiln_reply reply;        /* a null, for kiln_client_reply_free */
    const kiln_datum *names; /* [width] */
    const kiln_datum *types; /* [width], declared or empty; NULL: the reply has none */
    size_t width, row_count;
    int64_t changes, last_id;
    bool has_more;
    kiln_datum values[]; /* [row_count][width], as after kiln_sql_keep_instants */
};

#endif
