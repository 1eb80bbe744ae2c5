/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/changes/changes_format.h -- the bytes of the commit stream.  Also in
 * docs/internals/wire.md.
 *
 * An entry is the version byte and one or more pieces.  A piece is:
 *
 *   SIZE   FIELD     MEANING
 *   1      flags     PIECE_*
 *   varint sequence  the number that the transaction has if it commits
 *   varint size      at most PIECE_BYTES_MAX
 *   size   bytes     part of a log record: operations (engine/txn/log_ops.h)
 */
#ifndef ENGINE_CHANGES_FORMAT_H
#define ENGINE_CHANGES_FORMAT_H

#define CHANGES_VERSION 1
#define PIECE_BYTES_MAX (256u << 10)
#define CHANGES_RECORD_MAX (1u << 20) /* bytes of a log record, all pieces together */

/* A *void commit* takes a sequence that a follower may have tried to use, and changes nothing.  It
 * is one piece with these operations, alone in its entry.  Every release can apply it. */
#define CHANGES_VOID_OPS OP_NUMBER, 0

enum {
    PIECE_FIRST = 1,  /* of its transaction; an unfinished transaction before it is aborted */
    PIECE_RECORD = 2, /* the last piece of a log record */
    PIECE_COMMIT = 4, /* with PIECE_RECORD: the transaction commits */
    PIECE_ABORT = 8,  /* alone and empty: the transaction is aborted */
};

#endif
