/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/text_decode.c -- see text_decode.h. */
#include "ftk/text_decode.h"

#include <errno.h>
#include <string.h>
#include <strings.h>

#include "ftk/number.h"
#include "ftk/text.h"

enum {
    BLOCK_BYTES = 64 << 10,
    MARK_BYTES_MAX = 4,
};

/* ---- unpacked bytes -------------------------------------------------------------------------- */

static void
replay_add(struct ftk_decoder_replay *replay, const uint8_t *bytes, size_t size)
{
    replay->lost |= replay->bytes.size + size > replay->size_max;
    if (!replay->lost)
        ftk_buffer_add(&replay->bytes, bytes, size);
    replay->lost |= replay->bytes.failed;
    if (replay->lost)
        ftk_buffer_release(&replay->bytes);
}

/* Append up to `size` unpacked bytes: at least one, unless plain_ended is set. */
static ftk_status
plain_read(struct ftk_decoder *decoder, struct ftk_buffer *out, size_t size)
{
    struct ftk_decoder_replay *replay = decoder->replay;
    size_t before = out->size;
    ftk_status rc;

    if (replay != NULL && decoder->plain_bytes < replay->bytes.size) {
        size_t left = replay->bytes.size - (size_t)decoder->plain_bytes;

        ftk_buffer_add(out, replay->bytes.bytes + decoder->plain_bytes, size < left ? size : left);
        FTK_TRY(ftk_buffer_status(out));
    } else {
        FTK_TRY(ftk_unpack_read(decoder->unpacker, out, size));
        if (replay != NULL && out->size > before)
            replay_add(replay, out->bytes + before, out->size - before);
    }
    decoder->plain_bytes += out->size - before;
    decoder->plain_ended = out->size == before;
    decoder->bytes_read = decoder->unpacker->bytes_read;
out:
    return rc;
}

/* ---- open ------------------------------------------------------------------------------------ */

static bool
starts_with(const struct ftk_buffer *buffer, const char *bytes, size_t size)
{
    return buffer->size >= size && memcmp(buffer->bytes, bytes, size) == 0;
}

/* Read enough to recognize a mark.  No mark contains a line feed, so a short line is enough. */
static ftk_status
head_read(struct ftk_decoder *decoder)
{
    struct ftk_buffer *head = &decoder->plain;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && head->size < MARK_BYTES_MAX && !decoder->plain_ended &&
           (head->size == 0 || head->bytes[head->size - 1] != '\n'))
        rc = plain_read(decoder, head, BLOCK_BYTES);
    return rc;
}

/* The encoding that a byte order mark names, or else `given`. */
static const char *
encoding_detect(struct ftk_decoder *decoder, const char *given)
{
    static const struct {
        const char *bytes;
        size_t size;
        const char *encoding;
    } marks[] = {{"\xef\xbb\xbf", 3, "UTF-8"},
                 {"\xff\xfe\0\0", 4, "UTF-32LE"},
                 {"\0\0\xfe\xff", 4, "UTF-32BE"},
                 {"\xff\xfe", 2, "UTF-16LE"},
                 {"\xfe\xff", 2, "UTF-16BE"}};

    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
        if (starts_with(&decoder->plain, marks[i].bytes, marks[i].size)) {
            ftk_buffer_consume(&decoder->plain, marks[i].size);
            decoder->marked = true;
            return marks[i].encoding;
        }
    }
    return given;
}

/* UTF-16 of ASCII is also valid UTF-8, so no later check would refuse it. */
static ftk_status
utf16_refuse(const struct ftk_buffer *plain)
{
    const uint8_t *head = plain->bytes;

    if (plain->size < MARK_BYTES_MAX)
        return FTK_OK;
    const bool even_zeros = head[0] == 0 && head[2] == 0, odd_zeros = head[1] == 0 && head[3] == 0;

    if (even_zeros == odd_zeros)
        return FTK_OK;
    return FTK_FAIL(FTK_INVALID,
                    "the first line has zero bytes; if the text is UTF-16, use --encoding %s",
                    odd_zeros ? "UTF-16LE" : "UTF-16BE");
}

ftk_status
ftk_decoder_open(struct ftk_decoder *decoder, int fd, const char *encoding)
{
    return ftk_decoder_open_packed(decoder, fd, NULL, encoding);
}

ftk_status
ftk_decoder_open_packed(struct ftk_decoder *decoder, int fd,
                        const struct ftk_unpack_format *const *formats, const char *encoding)
{
    const struct ftk_unpack_options options = {.fd = fd, .offset = -1, .formats = formats};
    struct ftk_unpacker *unpacker;
    ftk_status rc;

    *decoder = (struct ftk_decoder){.encoding = "UTF-8"};
    FTK_TRY(ftk_unpack_open(&options, &unpacker));
    FTK_TRY(ftk_unpack_next(unpacker));
    rc = ftk_decoder_open_member(decoder, unpacker, encoding, NULL);
out:
    decoder->owned = unpacker;
    return rc;
}

ftk_status
ftk_decoder_open_member(struct ftk_decoder *decoder, struct ftk_unpacker *unpacker,
                        const char *encoding, struct ftk_decoder_replay *replay)
{
    ftk_status rc;

    FTK_ASSERT(replay == NULL || !replay->lost);
    *decoder = (struct ftk_decoder){
        .encoding = "UTF-8", .member = unpacker->member, .unpacker = unpacker, .replay = replay};
    FTK_TRY(head_read(decoder));
    encoding = encoding_detect(decoder, encoding);
    if (encoding == NULL)
        FTK_TRY(utf16_refuse(&decoder->plain));
    else
        decoder->encoding = encoding;
    if (strcasecmp(decoder->encoding, "UTF-8") != 0) {
        decoder->converter = iconv_open("UTF-8", decoder->encoding);
        decoder->converts = (intptr_t)decoder->converter != -1;
        if (!decoder->converts)
            rc = FTK_FAIL(FTK_INVALID, "unknown encoding \"%.40s\"; iconv --list prints the names",
                          decoder->encoding);
    }
out:
    return rc;
}

void
ftk_decoder_release(struct ftk_decoder *decoder)
{
    if (decoder->converts)
        iconv_close(decoder->converter);
    ftk_unpack_close(decoder->owned);
    ftk_buffer_release(&decoder->plain);
    ftk_buffer_release(&decoder->lines);
    *decoder = (struct ftk_decoder){0};
}

/* ---- bytes ----------------------------------------------------------------------------------- */

/* Convert what `plain` holds.  Text before a bad byte is returned first, so that the caller can
 * report the line of the error. */
static ftk_status
plain_convert(struct ftk_decoder *decoder, struct ftk_buffer *out)
{
    char *from = (char *)decoder->plain.bytes;
    size_t left = decoder->plain.size, capacity = 4 * left + 16, unused = capacity;
    char *to = (char *)ftk_buffer_reserve(out, capacity);
    int error = 0;

    if (to == NULL)
        return ftk_buffer_status(out);
    /* A null input flushes a character that the converter holds back to combine it. */
    if (iconv(decoder->converter, left > 0 ? &from : NULL, &left, &to, &unused) == (size_t)-1)
        error = errno;
    out->size += capacity - unused;
    ftk_buffer_consume(&decoder->plain, decoder->plain.size - left);
    if (unused == capacity && error == EILSEQ)
        return FTK_FAIL(FTK_INVALID, "the text is not in the encoding %.40s (byte 0x%02x)",
                        decoder->encoding, decoder->plain.bytes[0]);
    if (unused == capacity && error == EINVAL && decoder->plain_ended)
        return FTK_FAIL(FTK_INVALID, "the text is truncated inside a character of %.40s",
                        decoder->encoding);
    return FTK_OK;
}

ftk_status
ftk_decoder_read(struct ftk_decoder *decoder, struct ftk_buffer *out, size_t size)
{
    struct ftk_buffer *plain = &decoder->plain;
    size_t before = out->size;
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && out->size == before && !decoder->ended) {
        if (decoder->plain_ended && plain->size == 0) {
            rc = decoder->converts ? plain_convert(decoder, out) : FTK_OK;
            decoder->ended = true;
        } else if (decoder->converts) {
            if (plain->size > 0)
                rc = plain_convert(decoder, out);
            if (rc == FTK_OK && out->size == before)
                rc = plain_read(decoder, plain, size < BLOCK_BYTES ? size : BLOCK_BYTES);
        } else if (plain->size > 0) {
            ftk_buffer_add(out, plain->bytes, plain->size);
            ftk_buffer_clear(plain);
            rc = ftk_buffer_status(out);
        } else {
            rc = plain_read(decoder, out, size);
        }
    }
    return rc;
}

/* ---- lines ----------------------------------------------------------------------------------- */

/* Search the buffered text, from `from` on, for the end of a line; NULL if it has none yet. */
static uint8_t *
line_end_find(struct ftk_decoder *decoder, size_t from)
{
    const struct ftk_buffer *lines = &decoder->lines;

    if (lines->size == 0)
        return NULL;
    if (decoder->line_end == 0) {
        if (memchr(lines->bytes + from, '\n', lines->size - from) != NULL)
            decoder->line_end = '\n';
        else if (decoder->ended || lines->size >= BLOCK_BYTES)
            decoder->line_end = memchr(lines->bytes, '\r', lines->size - 1) != NULL ? '\r' : '\n';
        else
            return NULL;
        from = 0;
    }
    return memchr(lines->bytes + from, decoder->line_end, lines->size - from);
}

ftk_status
ftk_decoder_line(struct ftk_decoder *decoder, size_t size_max, struct ftk_line *line_out)
{
    struct ftk_buffer *lines = &decoder->lines;
    size_t from = decoder->line_start, size;
    char limit[FTK_NUMBER_TEXT_MAX], *text;
    ftk_status rc = FTK_OK;
    uint8_t *end;

    *line_out = (struct ftk_line){.text = NULL};
    while ((end = line_end_find(decoder, from)) == NULL && !decoder->ended &&
           lines->size - decoder->line_start <= size_max) {
        ftk_buffer_consume(lines, decoder->line_start);
        decoder->line_start = 0;
        from = lines->size;
        FTK_TRY(ftk_decoder_read(decoder, lines, BLOCK_BYTES));
    }
    size = (end != NULL ? (size_t)(end - lines->bytes) : lines->size) - decoder->line_start;
    if (size > size_max)
        FTK_TRY(FTK_FAIL(FTK_TOOBIG, "the line is longer than the limit of %s",
                         ftk_bytes_text(limit, size_max)));
    if (end == NULL && size == 0)
        goto out;
    if (end == NULL && ftk_buffer_reserve(lines, 1) == NULL)
        FTK_TRY(ftk_buffer_status(lines));
    text = (char *)lines->bytes + decoder->line_start;
    decoder->line_start += size + (end != NULL);
    if (size > 0 && text[0] == '\n') { /* the rest of a CR LF among lines that end in CR */
        text++;
        size--;
    }
    while (size > 0 && text[size - 1] == '\r')
        size--;
    text[size] = 0;
    *line_out = (struct ftk_line){text, size, end != NULL};
out:
    return rc;
}

size_t
ftk_utf8_prefix(const void *text, size_t size)
{
    const uint8_t *bytes = text;
    size_t at = 0, count = 1;

    while (at < size && count > 0) {
        char character[5] = {0};

        while (size - at >= 16 && ((ftk_get_le64(bytes + at) | ftk_get_le64(bytes + at + 8)) &
                                   UINT64_C(0x8080808080808080)) == 0)
            at += 16;
        while (at < size && bytes[at] < 0x80)
            at++;
        if (size - at >= 4) {
            count = ftk_utf8_bytes((const char *)bytes + at);
        } else {
            memcpy(character, bytes + at, size - at);
            count = at < size ? ftk_utf8_bytes(character) : 0;
        }
        at += count;
    }
    return at;
}
