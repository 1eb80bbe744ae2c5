/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_marks.h -- how far each file has been loaded.
 *
 * A *mark* is one pair of the collection LOAD_MARKS.  A load writes it in the transaction that
 * stores the file's records, so the two cannot disagree.  docs/internals/format.md has the layout.
 */
#ifndef LOAD_MARKS_H
#define LOAD_MARKS_H

#include "ftk/unpack.h"
#include "load/source/input_source.h"

enum {
    LOAD_KEY_BYTES = 16,
    LOAD_SURVEY_BYTES_MAX = 56 << 10, /* with a path, a mark stays below 64 KiB */
};

/* A hash of a file's real path. */
struct load_key {
    uint8_t bytes[LOAD_KEY_BYTES];
};

/* What the file system says about a file.  With an equal stamp, it is taken as unchanged. */
struct load_stamp {
    uint64_t size, modified_ns, changed_ns, inode;
};

enum {
    LOAD_MARK_DONE = 1,    /* all of its records are stored */
    LOAD_MARK_STOPPED = 2, /* a load has ended with an error in it, so the user may correct it */
    LOAD_MARK_UNUSED = 4,  /* stored marks may have it */
    LOAD_MARK_NAMED = 8,   /* its digest has the names of the fields, not their numbers */
    LOAD_MARK_FLAGS = 15,
};

struct load_census {
    uint64_t count;    /* of records */
    uint64_t id, hash; /* of the one with the highest id; 0: there is none, or it is not known */
};

/* What a load has added to its container, over all of its files and runs; see load_extent.c. */
struct load_extent {
    uint64_t run; /* a random number of the load's first run; 0: the extent is not known */
    struct load_census before, after;
    uint64_t appends; /* records that would not replace themselves if they were stored again */
};

struct load_mark {
    uint8_t flags;
    kiln_container container; /* 0: it did not exist yet, or its number is not known */
    uint64_t load;            /* equal for the files that were loaded together; 0: it was alone */
    uint64_t options;         /* a hash of those that decide how the file is read */
    struct load_stamp stamp;
    struct ftk_content content; /* all 0: it is not known */
    struct input_position position;
    uint64_t digest;  /* of the records before the position; 0: it is not known */
    uint64_t id_last; /* of the container, when the mark was written */
    struct load_extent extent;
};

/* The parts of a mark whose size varies.  Those that are read are borrowed from the transaction. */
struct load_mark_tail {
    struct ftk_span path;          /* the real one */
    struct ftk_span columns, memo; /* of the survey; no columns: it was not kept */
    struct ftk_span parts;         /* only in stored marks of earlier releases */
};

struct load_key load_key_of(const char *real_path);

/* The key of a mark in the collection. */
struct load_stored_key {
    uint8_t bytes[KILN_NAME_MAX + 1 + LOAD_KEY_BYTES];
    size_t size;
};
struct load_stored_key load_key_build(const char *container, const struct load_key *key);

/* Is this stored value the mark of a file of which some records are stored, but not all? */
bool load_mark_is_open(struct ftk_span value);
/* Is it the mark of a file of which a load of several files has stored records? */
bool load_mark_is_of_several(struct ftk_span value);
/* Was the file read under the header of another file?  A load would now read it differently. */
bool load_mark_has_borrowed_header(const struct load_mark_tail *tail);

/* These return the errors of the database, and FTK_VERSION for a mark that is malformed. */

/* *found_out is false, and the mark is zero, if there is none. */
ftk_status load_mark_get(kiln_txn *txn, const char *container, const struct load_key *key,
                         struct load_mark *mark_out, struct load_mark_tail *tail_out,
                         bool *found_out);
ftk_status load_mark_put(kiln_txn *txn, const char *container, const struct load_key *key,
                         const struct load_mark *mark, const struct load_mark_tail *tail);
/* A missing mark is no error. */
ftk_status load_mark_delete(kiln_txn *txn, const char *container, const struct load_key *key);

/* A mark as it is read.  Its container is borrowed until the visit ends. */
struct load_entry {
    const char *container;
    struct load_key key;
    struct load_mark mark;
    struct load_mark_tail tail;
};

/* `visit` gets the marks of one container or, with NULL, of all.  It may change or delete the one
 * that it gets, which invalidates the tail. */
ftk_status load_marks_each(kiln_txn *txn, const char *container,
                           ftk_status (*visit)(void *context, const struct load_entry *entry),
                           void *context);

#endif
