/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/cluster/kiln_backup_stream.h -- the bytes of one KILN.BACKUP or KILN.RESTORE, of a database
 * or of a partition.  Chunks are pipelined, so a slow link does not cost a round trip for each.
 */
#ifndef UTILS_KILN_BACKUP_STREAM_H
#define UTILS_KILN_BACKUP_STREAM_H

#include "utils/base/kiln_command.h"
#include "utils/cluster/kiln_remote.h"

/* Set the first members; the others start as zero. */
struct utils_stream {
    const struct utils_call *call;
    struct client_channel *channel;
    uint64_t level, rate; /* of a backup; the rate is in bytes a second, or 0 */
    uint64_t pin;         /* of a backup: the snapshot that it reads, or 0 */
    bool sealed;          /* of a backup: it is a part of a set that is sealed if it is encrypted */
    uint64_t patience_ms; /* for a node that does not begin a backup; 0: it is asked once */
    /* Called for each chunk, and with an empty one while it waits.  An error ends the stream. */
    ftk_status (*moved)(struct utils_stream *stream, struct ftk_span chunk);
    void *context;

    uint64_t bytes;         /* before the current chunk */
    bool ending;            /* KILN.RESTORE END may have been sent */
    struct ftk_error error; /* of a callback, which the engine does not pass on */
};

/* How long a reply within a stream may take. */
uint64_t utils_stream_reply_ms(const struct utils_call *call);

/* An empty name means the Redis data.  `since` is the manifest of the base, or has NULL bytes.
 * The channel's reply is the node's lag. */
ftk_status utils_stream_backup_begin(struct utils_stream *stream, const char *name,
                                     struct ftk_span since);
/* With the descriptor -1, only `moved` gets the bytes. */
ftk_status utils_stream_receive(struct utils_stream *stream, int descriptor);

/* After KILN.RESTORE BEGIN: send a backup of `db` with these flags, or if `db` is NULL the file.
 * Returns when the node has completed the restore. */
ftk_status utils_stream_send(struct utils_stream *stream, kiln_db *db, uint32_t flags,
                             int descriptor);

#endif
