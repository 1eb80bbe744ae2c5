/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/resp/resp_scan.h -- finds the end of each reply in a stream, without buffering it.
 * source: the Redis serialization protocol specification.
 */
#ifndef REPLICATION_RESP_SCAN_H
#define REPLICATION_RESP_SCAN_H

#include "ftk/buffer.h"

/* All zero is a scanner before a reply. */
struct resp_scanner {
    uint64_t values; /* of the reply that have not ended; 0: it has not begun */
    uint64_t skip;   /* bytes of a string, with its line end, that are to come */
    uint64_t number; /* on the current line */
    uint8_t type;    /* of the current line; 0: it has not begun */
    bool negative;
};

enum resp_scan { RESP_SCAN_MORE, RESP_SCAN_END, RESP_SCAN_BROKEN };

/* Takes bytes from the front of *input, up to the end of the reply. */
enum resp_scan resp_scan(struct resp_scanner *scanner, struct ftk_span *input);

#endif
