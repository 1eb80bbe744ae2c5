/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ftk/text_decode.h -- read a text file as a stream of UTF-8, however it was saved.
 *
 *     descriptor -> ftk/unpack.h -> iconv (unless it is UTF-8) -> bytes or lines
 *
 * The first bytes select the stages.  A byte order mark selects UTF-8, UTF-16 or UTF-32 and is
 * removed.  Without one the caller's encoding applies.  Without either, the input passes through
 * unchanged and unvalidated, unless it starts with the alternating zero bytes of UTF-16.
 *
 * A read returns what the descriptor has ready, so a slow pipe does not delay complete lines.
 */
#ifndef FTK_TEXT_DECODE_H
#define FTK_TEXT_DECODE_H

#include <iconv.h>

#include "ftk/buffer.h"
#include "ftk/unpack.h"

/* The bytes that decoders have unpacked from a pipe, so that a later one can read them again. */
struct ftk_decoder_replay {
    struct ftk_buffer bytes;
    size_t size_max; /* the caller sets it, and lowers it to 0 when no decoder will follow */
    bool lost;       /* more was read than size_max, or memory was refused; `bytes` is empty */
};

/* Callers read the members before the empty line; the others are private. */
struct ftk_decoder {
    const char *encoding; /* such as "UTF-16LE"; static, or borrowed from the caller */
    bool marked;          /* the text began with a byte order mark */
    struct ftk_unpack_member member;
    bool ended;          /* ftk_decoder_read has returned all of the text */
    uint64_t bytes_read; /* from the descriptor */

    struct ftk_unpacker *unpacker, *owned;
    uint64_t plain_bytes;
    struct ftk_decoder_replay *replay;
    bool plain_ended, converts;
    iconv_t converter;
    struct ftk_buffer plain; /* the input of iconv */
    struct ftk_buffer lines;
    size_t line_start;
    char line_end; /* '\n' or '\r'; 0 before the first line */
};

/*
 * Start decoding at the descriptor's position.  `encoding` is a name that iconv knows, or NULL.
 * The caller keeps the descriptor, and releases the decoder also after an error.
 *
 * Returns:
 *   FTK_INVALID  the encoding is unknown, UTF-16 is not named, or the packed data is damaged
 *   FTK_IO, FTK_NOMEM
 */
ftk_status ftk_decoder_open(struct ftk_decoder *decoder, int fd, const char *encoding);
/* The same, for input that may also be packed in one of these formats. */
ftk_status ftk_decoder_open_packed(struct ftk_decoder *decoder, int fd,
                                   const struct ftk_unpack_format *const *formats,
                                   const char *encoding);
/* The same, for the current member of a borrowed unpacker.  Start with the bytes of `replay`, and
 * add to them.  It is borrowed, or NULL. */
ftk_status ftk_decoder_open_member(struct ftk_decoder *decoder, struct ftk_unpacker *unpacker,
                                   const char *encoding, struct ftk_decoder_replay *replay);
void ftk_decoder_release(struct ftk_decoder *decoder); /* an all-zero decoder is fine */

/*
 * Append about `size` bytes of text to `out`: at least one, unless decoder->ended is set.  Line
 * ends are left as they are.
 *
 * Returns:
 *   FTK_INVALID   the input is not in its encoding, or ftk_unpack_read refuses it
 *   FTK_CANCELED  a signal interrupted the read
 *   FTK_IO, FTK_NOMEM
 */
ftk_status ftk_decoder_read(struct ftk_decoder *decoder, struct ftk_buffer *out, size_t size);

struct ftk_line {
    char *text;  /* NULL after the last line; borrowed and writable until the next call */
    size_t size; /* without the line end; a zero byte follows */
    bool whole;  /* a line end followed; only the last line can lack one */
};

/*
 * Read the next line.  Lines end in LF or CR LF, or in CR if the text starts with no LF in sight.
 * Do not mix this call with ftk_decoder_read.
 *
 * Returns the errors of ftk_decoder_read, and:
 *   FTK_TOOBIG  the line is longer than `size_max`; the rest of it has not been read
 */
ftk_status ftk_decoder_line(struct ftk_decoder *decoder, size_t size_max,
                            struct ftk_line *line_out);

/* The number of bytes at the start of `text` that are valid UTF-8. */
size_t ftk_utf8_prefix(const void *text, size_t size);

#endif
