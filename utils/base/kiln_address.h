/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/base/kiln_address.h -- the address of a replicated database, which a command takes in
 * place of a directory: kiln://HOST:PORT[,HOST:PORT...]/DATABASE.
 */
#ifndef UTILS_KILN_ADDRESS_H
#define UTILS_KILN_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>

#include "ftk/status.h"

enum {
    UTILS_URL_NODES_MAX = 16,
    UTILS_URL_NODE_BYTES = 128,    /* of "host:port", with the terminating zero */
    UTILS_URL_DATABASE_BYTES = 64, /* of a name, with the terminating zero */
};

struct utils_url {
    size_t count;                                          /* at least 1 */
    char nodes[UTILS_URL_NODES_MAX][UTILS_URL_NODE_BYTES]; /* "host:port" or "[host]:port" */
    char database[UTILS_URL_DATABASE_BYTES];               /* empty: the address names none */
    char partition[sizeof(".1023")]; /* what follows the name; empty: the whole database */
};

/* True if the text begins with "kiln://".  A directory of that name is written "./kiln:/...". */
bool utils_is_url(const char *text);

/* The "/DATABASE" part may be absent; a caller that needs one checks.  errors: FTK_INVALID. */
ftk_status utils_url_parse(const char *text, struct utils_url *url_out);
/* The same, but the address may name one partition, as in "/shop.3". */
ftk_status utils_url_parse_partition(const char *text, struct utils_url *url_out);

#endif
