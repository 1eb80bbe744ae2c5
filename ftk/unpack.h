/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/unpack.h -- the data files in a compressed file or an archive, as streams of bytes.
 *
 * A layer decodes the bytes of the layer below it.  The lowest is the descriptor, and the first
 * bytes of each layer select the next:
 *
 *     descriptor -> zstd -> tar -> gzip -> the bytes of the member 2025/a.csv.gz
 *
 * A member is a file of an archive that is not empty, and whose path has only names of the kind
 * FTK_NAME_DATA.  Input without an archive is one member without a name, and so is an archive whose
 * data files are all empty.  Nothing is written to disk, so no name is used as a path.
 *
 * The library knows gzip.  A program passes other formats in, with the libraries that they need.
 */
#ifndef FTK_UNPACK_H
#define FTK_UNPACK_H

#include <sys/types.h>

#include "ftk/buffer.h"
#include "ftk/pipe_spool.h"

enum {
    FTK_UNPACK_DEPTH_MAX = 6, /* layers above the descriptor */
    FTK_UNPACK_NAME_MAX = 100,
    FTK_UNPACK_LIST_BYTES = 256,
    FTK_CONTENT_HEAD_BYTES = 64 << 10,
    FTK_UNPACK_HEAD_BYTES = 512, /* a format is detected from so many, or from a line of text */
    /* A layer may produce the allowance, plus the ratio times the bytes read from the descriptor.
     * The highest ratio of deflate is 1,032, so the limit never refuses a gzip file. */
    FTK_UNPACK_ALLOWANCE_BYTES = 256 << 20,
    FTK_UNPACK_RATIO_MAX = 1100,
};

/* What the name of a file or a folder says about it, in an archive and on disk alike. */
enum ftk_name_kind {
    FTK_NAME_DATA,
    FTK_NAME_MARKER, /* it is hidden, or the writer of a data set has left it, as _SUCCESS */
    FTK_NAME_OTHER,  /* documentation, a checksum or a temporary file; the user gets a note */
};

enum ftk_name_kind ftk_name_kind(const char *name, bool is_folder);

#define FTK_DELTA_LOG "_delta_log"
#define FTK_DELTA_PROBLEM "a Delta Lake table also keeps deleted rows in its files"

struct ftk_unpack_layer {
    const struct ftk_unpack_format *format; /* NULL: the descriptor */
    void *state;                            /* of the format */
    const char *link; /* `next` sets it: the path to which the file links, or NULL */
    bool is_symbolic;

    struct ftk_unpack_layer *target; /* of that link, in an unpacker that this layer owns */
    struct ftk_unpacker *unpacker;
    struct ftk_buffer head; /* was read to detect the next layer, and is returned first */
    bool ended;
    uint64_t produced; /* by all layers that have had this depth */
    size_t path_size;  /* of the file that holds this layer */
};

/* A function returns FTK_INVALID for damaged or truncated data, and no call follows an error. */
struct ftk_unpack_format {
    const char *name;
    bool (*detect)(struct ftk_span head);
    ftk_status (*open)(struct ftk_unpack_layer *layer);
    /* *count_out is 0 only at the end of the stream, or of an archive's current file. */
    ftk_status (*read)(struct ftk_unpack_layer *layer, uint8_t *to, size_t size, size_t *count_out);
    /* Of an archive; otherwise NULL.  Move to the next file, and borrow its name until the next
     * call.  The name is NULL after the last file, once the archive is known to be complete. */
    ftk_status (*next)(struct ftk_unpack_layer *layer, const char **name_out);
    void (*close)(struct ftk_unpack_layer *layer); /* also after a failed open */
};

/* The format that starts with these bytes, or NULL.  `formats` is as in the options. */
const struct ftk_unpack_format *ftk_unpack_detect(const struct ftk_unpack_format *const *formats,
                                                  struct ftk_span head);

/* For a format: append up to `size` bytes of the layer below.  It appends none only at the end. */
ftk_status ftk_unpack_below(struct ftk_unpack_layer *layer, struct ftk_buffer *out, size_t size);

/* What a member is called, and how it is packed. */
struct ftk_unpack_member {
    char name[FTK_UNPACK_NAME_MAX + 1];     /* the end of its path, printable; "": no archive */
    char formats[8 * FTK_UNPACK_DEPTH_MAX]; /* such as ", tar, gzip", from the inside out */
    const char *archive;                    /* the innermost archive's format, or NULL */
};

/* The content of an input is its bytes after decompression, down to the first archive.  So a.csv
 * and a.csv.gz have one content, and so have a.tar and a.tar.xz.  The hashes are XXH3. */
struct ftk_content {
    uint64_t size, hash; /* hash 0: the end has not been read */
    uint64_t head;       /* a hash of the first bytes, or of all if there are fewer; 0: not read */
};

struct ftk_unpack_options {
    int fd;       /* the caller keeps it */
    off_t offset; /* of the input in a regular file; -1: read from the descriptor's position */
    struct ftk_pipe_spool *spool; /* if not NULL, `fd` is a pipe, and `offset` is 0 in this spool */
    const struct ftk_unpack_format *const
        *formats; /* besides gzip; it ends with NULL, or is NULL */
    bool several; /* otherwise a second member is an error at the end of the first */
    /* If not NULL, a wait for a pipe ends when it returns true, on any thread. */
    bool (*interrupted)(void);
    /* If not NULL and its hash is 0, the thread that reads fills it in. */
    struct ftk_content *content;
    uint64_t head_bytes; /* for content->head; 0: FTK_CONTENT_HEAD_BYTES */
};

/* Callers read the members before the empty line.  Any one thread at a time may use it. */
struct ftk_unpacker {
    struct ftk_unpack_member member;      /* the current one */
    uint64_t member_count;                /* so far, with the current one */
    bool begun;                           /* the current member has been read from, or passed */
    uint64_t bytes_read;                  /* from the descriptor */
    char left_out[FTK_UNPACK_LIST_BYTES]; /* the names of FTK_NAME_OTHER so far, as many as fit */
    /* The member's whole path, after those of the archives around it.  It is a string, or empty. */
    struct ftk_buffer path;

    struct ftk_unpack_options options;
    struct ftk_unpack_layer layers[FTK_UNPACK_DEPTH_MAX + 1];
    size_t depth;
    struct ftk_unpack_layer *hashed; /* the layer whose bytes are the content, or NULL */
    struct XXH3_state_s *hasher;
    uint64_t hashed_bytes;
    bool exhausted, has_empty;
    struct ftk_error error; /* every later call returns it again */
};

/* The unpacker starts before the first member, and has read nothing.  Returns FTK_NOMEM. */
ftk_status ftk_unpack_open(const struct ftk_unpack_options *options,
                           struct ftk_unpacker **unpacker_out);
void ftk_unpack_close(struct ftk_unpacker *unpacker); /* NULL is fine */

/*
 * Move to the next member.
 *
 * Returns:
 *   FTK_NOTFOUND     the last member has been passed, and the input is complete
 *   FTK_INVALID      the data is damaged or truncated, exceeds a limit above, has no data file or
 *                    a link that cannot be followed, or is a Delta Lake table
 *   FTK_UNSUPPORTED  the library for a format cannot be loaded
 *   FTK_CANCELED     a signal interrupted the read
 *   FTK_NOSPACE      for the spool
 *   FTK_IO, FTK_NOMEM
 */
ftk_status ftk_unpack_next(struct ftk_unpacker *unpacker);

/* The first bytes of a member that is not begun, borrowed until the next call. */
struct ftk_span ftk_unpack_peek(const struct ftk_unpacker *unpacker);

/* Append up to `size` bytes of the current member.  It appends none only at the member's end.  Of
 * plain text and gzip it returns what the descriptor has ready.  Errors are as above. */
ftk_status ftk_unpack_read(struct ftk_unpacker *unpacker, struct ftk_buffer *out, size_t size);

#endif
