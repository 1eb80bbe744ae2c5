/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/batch_load.h -- the operations by which a client loads data into a database without
 * partitions: ROWS, PAIRS and IMPORT.  They run in a session's transaction, which may have any
 * number of them.  docs/internals/wire.md has their arguments.
 *
 * The client has chosen the fields of its records on a copy of the dictionary, which may be
 * outdated.  So each ROWS names the fields that it uses, and the leader maps them to its own.
 */
#ifndef BATCH_LOAD_H
#define BATCH_LOAD_H

#include <string.h>

#include "batch/batch.h"

#define BATCH_LOADS "kiln.loads" /* the collection with the progress of loads */

/* The last argument of ROWS and PAIRS is a sequence of *entries*.  Each has a kind (1 byte), a
 * number (varint) and a string. */
enum batch_entry_kind {
    /* Each comment has the number; the string. */
    BATCH_ENTRY_FIELD = 'F',   /* the client's number; its type (1), flags (1) and name */
    BATCH_ENTRY_COLUMNS = 'C', /* 0; named columns (schema_lists.h) */
    BATCH_ENTRY_GIVEN = 'G',   /* `lenient` of sql_load.h; the fields (4 each) of the next rows */
    BATCH_ENTRY_FILE = 'P',    /* 0; the name of the next records' file */
    BATCH_ENTRY_LINE = 'N',    /* the next record's line, from which later ones count; its unit */
    BATCH_ENTRY_LABEL = 'L',   /* 0; what the reply returns if the next record is refused */
    BATCH_ENTRY_BODY = 'B',    /* an id, or 0; a stored body without marks or boxes */
    BATCH_ENTRY_ITEMS = 'I',   /* an id, or 0; items, as SQLREAD returns them */
    BATCH_ENTRY_KEY = 'K',     /* its line; a key */
    BATCH_ENTRY_VALUE = 'V',   /* 0; the value of that key */
};

/* In place of entries, this word stands for the session's upload. */
#define BATCH_ENTRIES_UPLOADED "UPLOADED"
enum { BATCH_ENTRIES_BYTES_MAX = 272 << 20 }; /* a batch of entries, and then one of 256 MiB */

enum { /* the flags of BATCH_ENTRY_FIELD */
       BATCH_FIELD_LOCAL = 1,
       BATCH_FIELD_INFERRED = 2,
       BATCH_FIELD_NEW = 4,    /* the load has defined it */
       BATCH_FIELD_WIDENED = 8 /* its nested values may have any type */
};

enum { /* the flags of ROWS and PAIRS, as a decimal number */
       BATCH_LOAD_REPLACES = 1,
       BATCH_LOAD_INSERTS = 2, /* a stored pair is an error even if it has the same value */
       BATCH_LOAD_CREATES = 4, /* the collection */
       BATCH_LOAD_CHECKS =
           8, /* the rest of the transaction checks unique indexes for each record */
       BATCH_LOAD_FLAGS = 15,
};

/* The error of a ROWS whose records are for a type that another writer has changed.  It is not
 * FTK_CONFLICT, which in a load's transaction means only that a condition on a key has failed. */
#define BATCH_LOAD_RETYPED FTK_FOREIGN

/* Whether storing a record has failed because of that record. */
static inline bool
batch_load_is_refusal(ftk_status status)
{
    switch (status) {
    case FTK_CONSTRAINT:
    case FTK_EXISTS:
    case FTK_INVALID:
    case FTK_TOOBIG: return true;
    default: return false;
    }
}

struct batch_entry {
    enum batch_entry_kind kind;
    uint64_t number;
    struct ftk_span string;
};

static inline void
batch_entry_write(struct ftk_buffer *bytes, struct batch_entry entry)
{
    uint8_t *at = ftk_buffer_reserve(bytes, 1 + 2 * (size_t)FTK_VARINT_MAX + entry.string.size);

    if (at == NULL)
        return;
    *at++ = (uint8_t)entry.kind;
    at = ftk_varint_put(ftk_varint_put(at, entry.number), entry.string.size);
    if (entry.string.size > 0)
        memcpy(at, entry.string.bytes, entry.string.size);
    bytes->size = (size_t)(at - bytes->bytes) + entry.string.size;
}

/* The string is borrowed.  A truncated entry has the kind 0. */
static inline struct batch_entry
batch_entry_read(struct ftk_reader *reader)
{
    struct batch_entry entry = {.kind = ftk_reader_u8(reader)};

    entry.number = ftk_reader_varint(reader);
    entry.string = ftk_reader_span(reader, ftk_reader_varint(reader));
    return reader->failed ? (struct batch_entry){0} : entry;
}

/* Put a record's items, with its marks, into a buffer. */
ftk_status batch_items_take(const kiln_record *record, struct ftk_buffer *items);
/* Note a field's type for records_loader_body and its inverse.  A failure shows in `types`. */
void batch_body_type_note(struct ftk_buffer *types, kiln_field field, uint8_t type);

#define BATCH_PAIR_EXISTS "the key already exists; --replace replaces its value"
/* Store one pair of a load.  Unless the flags say otherwise, a pair that is already stored is no
 * error, so an interrupted load can be repeated.  errors: FTK_EXISTS, those of kiln_put. */
ftk_status batch_pair_store(kiln_txn *txn, kiln_coll coll, kiln_slice key, kiln_slice value,
                            uint32_t flags);

ftk_status batch__rows_run(struct batch_step *step);
ftk_status batch__pairs_run(struct batch_step *step);
ftk_status batch__import_run(struct batch_step *step);

ftk_status batch__load_flags(const struct batch_step *step, uint32_t *flags_out);
/* The entries that a word has or stands for.  Those of the upload are read into `uploaded`. */
ftk_status batch__load_entries(const struct batch_step *step, struct ftk_span word,
                               struct ftk_buffer *uploaded, struct ftk_span *entries_out);
ftk_status batch__load_malformed(void);

#endif
