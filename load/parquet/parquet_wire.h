/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/parquet/parquet_wire.h -- carries Arrow's C structs between the kiln command and the
 * plug-in.
 *
 * A *transfer* is one SCHEMA message, any number of BATCH messages, and END.  ERROR may replace any
 * of them, and ends the transfer.  A message is a header and a body, in the machine's byte order.
 * A body holds the members and buffers of a struct, followed by its children and its dictionary.
 * Nothing of this is stored, but a node sends it to a client for --parquet and --arrow.
 */
#ifndef PARQUET_WIRE_H
#define PARQUET_WIRE_H

#include "ftk/buffer.h"
#include "internal/kiln_arrow.h"

enum { PARQUET_MAGIC = 0x3152414b, PARQUET_DEPTH_MAX = 128, PARQUET_ALIGNMENT = 8 };
#define PARQUET_ABSENT UINT64_MAX /* the size of a NULL pointer; an unknown number of rows */

enum parquet_kind {
    PARQUET_SCHEMA = 1, /* the body begins with the number of rows */
    PARQUET_BATCH,
    PARQUET_END,
    PARQUET_ERROR, /* the body is a status and a text */
    /* Requests to the plug-in.  The body of each is a parquet_request. */
    PARQUET_OPEN,  /* comes with a descriptor; the reply is SCHEMA */
    PARQUET_ROWS,  /* the reply is the rest of the transfer */
    PARQUET_WRITE, /* comes with a descriptor; a transfer follows; END answers each of them */
};

struct parquet_header {
    uint32_t magic, kind;
    uint64_t size; /* of the body */
};

struct parquet_request {
    uint64_t format;       /* see parquet_host.h; a pipe is opened as a stream */
    uint64_t memory_bytes; /* OPEN: what the plug-in may allocate */
    uint64_t skip;         /* ROWS: the rows to leave out */
};

/* ---- sending ---- */

/* Set the first two members, and release `buffer` after use. */
struct parquet_sender {
    ftk_status (*put)(void *context, struct ftk_span bytes);
    void *context;
    struct ftk_buffer buffer;
    uint64_t sent; /* rows */
};

/* Each returns the errors of `put`, FTK_NOMEM, or FTK_UNSUPPORTED for an unknown Arrow type. */
ftk_status parquet_message_send(struct parquet_sender *sender, enum parquet_kind kind,
                                struct ftk_span body);
ftk_status parquet_schema_send(struct parquet_sender *sender, const struct ArrowSchema *schema,
                               uint64_t rows);
/* Send the rows from `first` on, in messages of a few megabytes.  The batch must be valid. */
ftk_status parquet_batch_send(struct parquet_sender *sender, const struct ArrowSchema *schema,
                              const struct ArrowArray *batch, int64_t first);

/* ---- receiving ---- */

/* Counts its references: the receiver has one, and so has each struct that points into it. */
struct parquet_message {
    _Atomic uint64_t references;
    struct parquet_header header;
    int descriptor; /* that came with it, or -1; the receiver closes it */
    alignas(16) uint8_t body[];
};

/*
 * Read a message from a socket.  `interrupted` may be NULL; it is asked after a signal.
 *
 * Returns:
 *   FTK_NOTFOUND  the other process has closed the socket
 *   FTK_VERSION   the bytes are no message
 *   the status of an ERROR message, with its text
 */
ftk_status parquet_message_receive(int socket, ftk_status (*interrupted)(void),
                                   struct parquet_message **message_out);
void parquet_message_release(struct parquet_message *message); /* NULL is fine */

/* The caller releases the struct, if it has a `release`, also after an error.
 * errors: FTK_NOMEM; FTK_VERSION if the message is of another kind, or malformed. */
ftk_status parquet_schema_take(struct parquet_message *message, struct ArrowSchema *schema_out,
                               uint64_t *rows_out);
ftk_status parquet_batch_take(struct parquet_message *message, struct ArrowArray *batch_out);

#endif
