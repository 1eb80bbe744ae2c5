/* SPDX-License-Identifier: Apache-2.0 */
/*
 * protocol/resp/resp_write.h -- replies in RESP2 and RESP3, added to a buffer.
 * source: the Redis serialization protocol specification.
 */
#ifndef REPLICATION_RESP_WRITE_H
#define REPLICATION_RESP_WRITE_H

#include "ftk/buffer.h"

struct resp_out {
    struct ftk_buffer *buffer;
    bool resp3;
};

void resp_status(struct resp_out out, const char *text);
/* The text begins with its code, such as "ERR"; line ends in it become blanks. */
void resp_error(struct resp_out out, const char *format, ...) __attribute__((format(printf, 2, 3)));
void resp_integer(struct resp_out out, int64_t number);
void resp_bulk(struct resp_out out, const void *bytes, size_t size);
void resp_text(struct resp_out out, const char *text); /* as a bulk string */
/* The caller adds the bytes, and then the end. */
void resp_bulk_begin(struct resp_out out, uint64_t size);
void resp_bulk_end(struct resp_out out);
void resp_verbatim_begin(struct resp_out out, uint64_t size);  /* it ends as a bulk string does */
void resp_blob(struct resp_out out, struct ftk_span bytes); /* as verbatim, in the format "bin" */
void resp_verbatim(struct resp_out out, struct ftk_span text); /* RESP2: a bulk string */
void resp_null(struct resp_out out);                           /* in place of a string */
void resp_null_array(struct resp_out out);
/* The elements follow.  In RESP2 all three are arrays. */
void resp_array(struct resp_out out, uint64_t count);
void resp_map(struct resp_out out, uint64_t pairs);
void resp_set(struct resp_out out, uint64_t count);

#endif
