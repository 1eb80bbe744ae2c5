/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/source/kiln_archive.c -- see kiln_archive.h.
 *
 * Each layer has a reader of its own that knows only one format, so ftk/unpack.c sees and limits
 * every step.  libarchive accepts some incomplete input, and the checks at the end of a layer
 * refuse it:
 *
 *     streams it takes an error before the first byte for the format "empty"
 *     bzip2   it stops at a later stream whose signature is damaged or truncated
 *     tar     it takes the end of the input between two files for the end of the archive
 *     zip     it passes over a file whose signature is damaged, and reads no central directory
 */
#include "load/source/kiln_archive.h"

#include <archive.h>
#include <archive_entry.h>
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <locale.h>
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/mem.h"
#include "ftk/zstd_block.h"

#define LIBRARY "libarchive.so.13"

enum {
    BLOCK_BYTES = 256 << 10,
    TAR_BLOCK_BYTES = 512,
    TAR_CHECKSUM_OFFSET = 148,
    TAR_CHECKSUM_BYTES = 8,
    /* A zip archive ends with: [Zip64 end record, its locator,] end record, comment. */
    ZIP_END_BYTES = 22,
    ZIP64_END_BYTES = 56 + 20,
    ZIP_TAIL_BYTES = ZIP64_END_BYTES + ZIP_END_BYTES + UINT16_MAX,
    ZIP_DIRECTORY_BYTES_MAX = 16 << 20, /* links are found in a directory up to this size */
    ZIP_ENTRY_BYTES = 46,               /* of the directory, before its name */
};

/* ---- the library ----------------------------------------------------------------------------- */

/* packaging/bundle_libraries.sh reads this list. */
#define FUNCTIONS(F)                                                                               \
    F(archive_entry_filetype)                                                                      \
    F(archive_entry_hardlink)                                                                      \
    F(archive_entry_pathname)                                                                      \
    F(archive_entry_symlink)                                                                       \
    F(archive_errno)                                                                               \
    F(archive_error_string)                                                                        \
    F(archive_filter_bytes)                                                                        \
    F(archive_read_append_filter)                                                                  \
    F(archive_read_data)                                                                           \
    F(archive_read_free)                                                                           \
    F(archive_read_header_position)                                                                \
    F(archive_read_new)                                                                            \
    F(archive_read_next_header)                                                                    \
    F(archive_read_open)                                                                           \
    F(archive_read_set_format_option)                                                              \
    F(archive_read_support_format_empty)                                                           \
    F(archive_read_support_format_raw)                                                             \
    F(archive_read_support_format_tar)                                                             \
    F(archive_read_support_format_zip_streamable)
#define MEMBER(name) typeof(name) *(name);
#define FIND(name)                                                                                 \
    lib.name = (typeof(name) *)dlsym(library, #name);                                              \
    complete &= lib.name != NULL;

static struct {
    FUNCTIONS(MEMBER)
    bool loaded;
    locale_t utf8; /* libarchive converts names to the thread's locale; 0 if there is none */
} lib;

static void
library_load(void)
{
    void *library;
    bool complete = true;

    /* libarchive needs libzstd, and would load it without the flags that compression needs. */
    (void)ftk_zstd_load();
    /* A package has its own copy under this name: see packaging/bundle_libraries.sh. */
    library = dlopen("kiln-" LIBRARY, RTLD_NOW | RTLD_LOCAL);
    if (library == NULL && (library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL)) == NULL)
        return;
    FUNCTIONS(FIND)
    lib.loaded = complete;
    lib.utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
}

/* ---- a reader -------------------------------------------------------------------------------- */

struct reader {
    struct ftk_unpack_layer *layer;
    struct archive *archive;
    struct ftk_buffer input; /* the last block, after the `tail_bytes` that precede it */
    size_t tail_bytes;
    uint64_t input_bytes, file_count;
    bool input_ended;
    struct ftk_error input_error;

    struct ftk_buffer links; /* of a zip: the uint64_t numbers of its symbolic links, from 1 */
    size_t links_taken;
    char link[PATH_MAX];
};

static la_ssize_t
input_read(struct archive *archive, void *context, const void **block_out)
{
    struct reader *reader = context;
    struct ftk_buffer *input = &reader->input;
    size_t before;
    ftk_status rc;

    (void)archive;
    if (input->size > reader->tail_bytes)
        ftk_buffer_consume(input, input->size - reader->tail_bytes);
    before = input->size;
    if (reader->input_error.status != FTK_OK)
        return ARCHIVE_FATAL;
    if ((rc = ftk_unpack_below(reader->layer, input, BLOCK_BYTES)) != FTK_OK) {
        ftk_error_copy(&reader->input_error, rc);
        return ARCHIVE_FATAL;
    }
    *block_out = input->size > before ? input->bytes + before : NULL;
    reader->input_bytes += input->size - before;
    reader->input_ended = input->size == before;
    return (la_ssize_t)(input->size - before);
}

/* The error of the layer below, or else `cause`, or else that of libarchive. */
static ftk_status
reader_fail(const struct reader *reader, const char *cause)
{
    const struct ftk_unpack_format *format = reader->layer->format;
    int size = 0;

    if (reader->input_error.status != FTK_OK) {
        ftk_error_set(&reader->input_error);
        return reader->input_error.status;
    }
    if (cause == NULL && lib.archive_errno(reader->archive) == ENOMEM)
        return FTK_FAIL(FTK_NOMEM, "out of memory for %s", format->name);
    if (cause == NULL && (cause = lib.archive_error_string(reader->archive)) == NULL)
        cause = "unexpected end";
    while (size < 120 && cause[size] >= ' ' && cause[size] < 0x7f)
        size++;
    return FTK_FAIL(FTK_INVALID, "the %s %s %s: %.*s", format->name,
                    format->next != NULL ? "archive" : "data",
                    reader->input_ended ? "is truncated or damaged" : "is damaged or not supported",
                    size, cause);
}

/* Read the input that libarchive has left. */
static ftk_status
input_drain(struct reader *reader)
{
    const void *block;

    while (!reader->input_ended && input_read(reader->archive, reader, &block) >= 0)
        continue;
    return reader->input_error.status == FTK_OK ? FTK_OK : reader_fail(reader, NULL);
}

static ftk_status
reader_new(struct ftk_unpack_layer *layer, struct reader **reader_out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    ftk_status rc;

    *reader_out = NULL;
    (void)pthread_once(&once, library_load);
    if (!lib.loaded)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "reading %s needs " LIBRARY ", which cannot be loaded; install "
                        "libarchive13, or unpack the input into a pipe",
                        layer->format->name);
    FTK_TRY(FTK_NEW(reader_out));
    layer->state = *reader_out;
    (*reader_out)->layer = layer;
    if (((*reader_out)->archive = lib.archive_read_new()) == NULL)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for %s", layer->format->name);
out:
    return rc;
}

/* `prepared`: the result of choosing the format. */
static ftk_status
reader_start(struct reader *reader, int prepared)
{
    if (prepared != ARCHIVE_OK ||
        lib.archive_read_open(reader->archive, reader, NULL, input_read, NULL) != ARCHIVE_OK)
        return reader_fail(reader, NULL);
    return FTK_OK;
}

static ftk_status
reader_read(struct ftk_unpack_layer *layer, uint8_t *to, size_t size, size_t *count_out)
{
    struct reader *reader = layer->state;
    la_ssize_t count = lib.archive_read_data(reader->archive, to, size);

    *count_out = count > 0 ? (size_t)count : 0;
    return count < 0 || reader->input_error.status != FTK_OK ? reader_fail(reader, NULL) : FTK_OK;
}

/* Returns whether the entry is a regular file or a link. */
static bool
entry_take(struct ftk_unpack_layer *layer, struct archive_entry *entry)
{
    layer->is_symbolic = lib.archive_entry_filetype(entry) == AE_IFLNK;
    layer->link =
        layer->is_symbolic ? lib.archive_entry_symlink(entry) : lib.archive_entry_hardlink(entry);
    return layer->link != NULL || lib.archive_entry_filetype(entry) == AE_IFREG;
}

/* The name of the next regular file or link, or NULL. */
static ftk_status
reader_next(struct reader *reader, const char **name_out)
{
    locale_t before = uselocale(lib.utf8);
    struct archive_entry *entry;
    int result;

    *name_out = NULL;
    do { /* a warning is about a name or an attribute, not about the contents */
        result = lib.archive_read_next_header(reader->archive, &entry);
        result = result == ARCHIVE_WARN ? ARCHIVE_OK : result;
        reader->file_count += result == ARCHIVE_OK;
    } while (result == ARCHIVE_OK && !entry_take(reader->layer, entry));
    if (result == ARCHIVE_OK && (*name_out = lib.archive_entry_pathname(entry)) == NULL)
        *name_out = "?";
    uselocale(before);
    return result == ARCHIVE_OK || result == ARCHIVE_EOF ? FTK_OK : reader_fail(reader, NULL);
}

static void
reader_close(struct ftk_unpack_layer *layer)
{
    struct reader *reader = layer->state;

    if (reader == NULL)
        return;
    if (reader->archive != NULL)
        lib.archive_read_free(reader->archive);
    ftk_buffer_release(&reader->input);
    ftk_buffer_release(&reader->links);
    ftk_free(reader);
}

static bool
has_bytes(struct ftk_span head, size_t offset, const char *bytes, size_t size)
{
    return head.size >= offset + size && memcmp(head.bytes + offset, bytes, size) == 0;
}

/* ---- compressed streams ---------------------------------------------------------------------- */

/* pzstd starts with a skippable frame. */
static bool
zstd_detect(struct ftk_span head)
{
    return has_bytes(head, 0, "\x28\xb5\x2f\xfd", 4) ||
           (has_bytes(head, 1, "\x2a\x4d\x18", 3) && (head.bytes[0] & 0xf0) == 0x50);
}

static bool
xz_detect(struct ftk_span head)
{
    return has_bytes(head, 0, "\xfd\x37zXZ", 5);
}

/* The first block, or the end of an empty stream, follows the digit of the block size. */
static bool
bzip2_detect(struct ftk_span head)
{
    return has_bytes(head, 0, "BZh", 3) &&
           (has_bytes(head, 4, "1AY&SY", 6) || has_bytes(head, 4, "\x17rE8P\x90", 6));
}

static ftk_status
stream_open(struct ftk_unpack_layer *layer)
{
    int filter = layer->format->detect == zstd_detect ? ARCHIVE_FILTER_ZSTD
                 : layer->format->detect == xz_detect ? ARCHIVE_FILTER_XZ
                                                      : ARCHIVE_FILTER_BZIP2;
    struct reader *reader;
    const char *name;
    ftk_status rc;

    FTK_TRY(reader_new(layer, &reader));
    if (lib.archive_read_support_format_raw(reader->archive) != ARCHIVE_OK ||
        lib.archive_read_support_format_empty(reader->archive) != ARCHIVE_OK)
        FTK_TRY(reader_fail(reader, NULL));
    FTK_TRY(reader_start(reader, lib.archive_read_append_filter(reader->archive, filter)));
    if (lib.archive_error_string(reader->archive) != NULL)
        FTK_TRY(reader_fail(reader, NULL));
    FTK_TRY(reader_next(reader, &name));
out:
    return rc;
}

static ftk_status
stream_read(struct ftk_unpack_layer *layer, uint8_t *to, size_t size, size_t *count_out)
{
    struct reader *reader = layer->state;
    ftk_status rc = FTK_OK;

    *count_out = 0;
    if (reader->file_count > 0) /* an empty stream has no file */
        rc = reader_read(layer, to, size, count_out);
    if (rc == FTK_OK && *count_out == 0 &&
        (!reader->input_ended ||
         (uint64_t)lib.archive_filter_bytes(reader->archive, -1) != reader->input_bytes))
        return reader_fail(reader, "what follows the last complete stream is no stream");
    return rc;
}

/* ---- tar ------------------------------------------------------------------------------------- */

/* The oldest format has no signature, but every header has a checksum in octal digits. */
static bool
tar_detect(struct ftk_span head)
{
    const size_t end = TAR_CHECKSUM_OFFSET + TAR_CHECKSUM_BYTES;
    size_t sum = 0, stored = 0, at = TAR_CHECKSUM_OFFSET;

    if (head.size < TAR_BLOCK_BYTES || head.bytes[TAR_BLOCK_BYTES - 1] != 0)
        return false;
    for (size_t i = 0; i < TAR_BLOCK_BYTES; i++)
        sum += i >= TAR_CHECKSUM_OFFSET && i < end ? ' ' : head.bytes[i];
    while (at < end && head.bytes[at] == ' ')
        at++;
    for (; at < end && head.bytes[at] >= '0' && head.bytes[at] <= '7'; at++)
        stored = stored * 8 + (size_t)(head.bytes[at] - '0');
    return sum == stored || has_bytes(head, 257, "ustar", 5);
}

static ftk_status
tar_open(struct ftk_unpack_layer *layer)
{
    struct reader *reader;
    ftk_status rc;

    FTK_TRY(reader_new(layer, &reader));
    if (lib.archive_read_support_format_tar(reader->archive) != ARCHIVE_OK)
        FTK_TRY(reader_fail(reader, NULL));
    rc = reader_start(reader, lib.archive_read_set_format_option(
                                  reader->archive, "tar", "read_concatenated_archives", "1"));
out:
    return rc;
}

static ftk_status
tar_next(struct ftk_unpack_layer *layer, const char **name_out)
{
    struct reader *reader = layer->state;
    ftk_status rc = reader_next(reader, name_out);

    if (rc != FTK_OK || *name_out != NULL)
        return rc;
    FTK_TRY(input_drain(reader));
    if ((uint64_t)lib.archive_read_header_position(reader->archive) + TAR_BLOCK_BYTES >
        reader->input_bytes)
        rc = reader_fail(reader, "its end marker is missing");
out:
    return rc;
}

/* ---- zip ------------------------------------------------------------------------------------- */

static bool
zip_detect(struct ftk_span head)
{
    return has_bytes(head, 0, "PK\x03\x04", 4) || has_bytes(head, 0, "PK\x05\x06", 4);
}

/* The central directory, if all of it is in these last bytes of the archive. */
static struct ftk_span
zip_directory_find(struct ftk_span tail)
{
    for (size_t end = tail.size; end >= ZIP_END_BYTES; end--) {
        size_t at = end - ZIP_END_BYTES;

        if (!has_bytes(tail, at, "PK\x05\x06", 4))
            continue;
        uint64_t size = ftk_get_le32(tail.bytes + at + 12);

        if (at >= ZIP64_END_BYTES && has_bytes(tail, at - ZIP64_END_BYTES, "PK\x06\x06", 4)) {
            at -= ZIP64_END_BYTES;
            size = ftk_get_le64(tail.bytes + at + 40);
        }
        if (size <= at)
            return (struct ftk_span){tail.bytes + at - size, (size_t)size};
        break;
    }
    return (struct ftk_span){NULL, 0};
}

/* Only the central directory shows that a file is a symbolic link, whose content is its target.
 * It lists the files in their order. */
static ftk_status
zip_links_find(struct reader *reader, struct ftk_span tail)
{
    enum { SYSTEM_UNIX = 3 };
    const struct ftk_span directory = zip_directory_find(tail);
    size_t at = 0;

    ftk_buffer_clear(&reader->links);
    for (uint64_t number = 1;
         at + ZIP_ENTRY_BYTES <= directory.size && has_bytes(directory, at, "PK\x01\x02", 4);
         number++) {
        const uint8_t *entry = directory.bytes + at;

        if (entry[5] == SYSTEM_UNIX && S_ISLNK(ftk_get_le16(entry + 40)))
            ftk_buffer_add(&reader->links, &number, sizeof(number));
        at += (size_t)ZIP_ENTRY_BYTES + ftk_get_le16(entry + 28) + ftk_get_le16(entry + 30) +
              ftk_get_le16(entry + 32);
    }
    return ftk_buffer_status(&reader->links);
}

/* Find the links in advance, if the archive is a regular file.  zip_end_check refuses others. */
static ftk_status
zip_links_read(struct reader *reader)
{
    const struct ftk_unpacker *unpacker = reader->layer->unpacker;
    struct ftk_buffer tail = {0};
    struct stat info;
    ftk_status rc = FTK_OK;

    if (unpacker->depth > 1 || fstat(unpacker->options.fd, &info) != 0 || !S_ISREG(info.st_mode))
        return FTK_OK;
    for (off_t wanted = ZIP_TAIL_BYTES; wanted <= 2 * (off_t)ZIP_DIRECTORY_BYTES_MAX; wanted *= 4) {
        const off_t size = wanted < info.st_size ? wanted : info.st_size;
        uint8_t *bytes = ftk_buffer_reserve(&tail, (size_t)size);
        const struct ftk_span span = {bytes, (size_t)size};

        FTK_TRY(ftk_buffer_status(&tail));
        if (pread(unpacker->options.fd, bytes, span.size, info.st_size - size) != size)
            break;
        if (zip_directory_find(span).bytes != NULL || size == info.st_size) {
            rc = zip_links_find(reader, span);
            break;
        }
    }
out:
    ftk_buffer_release(&tail);
    return rc;
}

/* If the current file is the next link, read its target. */
static ftk_status
zip_link_take(struct reader *reader)
{
    const uint64_t *links = (const void *)reader->links.bytes;
    size_t size = 0, count;
    ftk_status rc;

    if (reader->links_taken == reader->links.size / sizeof(*links) ||
        links[reader->links_taken] != reader->file_count)
        return FTK_OK;
    reader->links_taken++;
    do {
        FTK_TRY(reader_read(reader->layer, (uint8_t *)reader->link + size,
                            sizeof(reader->link) - 1 - size, &count));
        size += count;
    } while (count > 0 && size < sizeof(reader->link) - 1);
    reader->link[size] = 0;
    reader->layer->link = reader->link;
    reader->layer->is_symbolic = true;
out:
    return rc;
}

static ftk_status
zip_open(struct ftk_unpack_layer *layer)
{
    struct reader *reader;
    ftk_status rc;

    FTK_TRY(reader_new(layer, &reader));
    reader->tail_bytes = ZIP_TAIL_BYTES;
    FTK_TRY(zip_links_read(reader));
    rc = reader_start(reader, lib.archive_read_support_format_zip_streamable(reader->archive));
out:
    return rc;
}

/* Whether an end record at this offset of the tail describes exactly the archive that was read:
 * it has the number of files, and its central directory ends where the end records begin. */
static bool
zip_end_matches(const struct reader *reader, size_t at)
{
    const struct ftk_span tail = ftk_buffer_span(&reader->input);
    const uint8_t *end = tail.bytes + at;
    uint64_t offset = reader->input_bytes - tail.size + at;
    size_t after = at + ZIP_END_BYTES + ftk_get_le16(end + 20);

    while (after < tail.size && tail.bytes[after] == 0) /* the padding of a tape block */
        after++;
    if (after != tail.size)
        return false;
    if (at < ZIP64_END_BYTES || !has_bytes(tail, at - ZIP64_END_BYTES, "PK\x06\x06", 4))
        return ftk_get_le16(end + 10) == (uint16_t)reader->file_count &&
               (uint64_t)ftk_get_le32(end + 12) + ftk_get_le32(end + 16) == offset;
    end -= ZIP64_END_BYTES;
    return ftk_get_le64(end + 32) == reader->file_count &&
           ftk_get_le64(end + 40) + ftk_get_le64(end + 48) == offset - ZIP64_END_BYTES;
}

static ftk_status
zip_end_check(struct reader *reader)
{
    bool matches = false;
    ftk_status rc;

    reader->tail_bytes = ZIP_DIRECTORY_BYTES_MAX;
    FTK_TRY(input_drain(reader));
    for (size_t end = reader->input.size; !matches && end >= ZIP_END_BYTES; end--)
        matches =
            has_bytes(ftk_buffer_span(&reader->input), end - ZIP_END_BYTES, "PK\x05\x06", 4) &&
            zip_end_matches(reader, end - ZIP_END_BYTES);
    if (!matches)
        FTK_TRY(reader_fail(reader, "its directory is missing, or does not match its files"));
    FTK_TRY(zip_links_find(reader, ftk_buffer_span(&reader->input)));
    if (reader->links.size / sizeof(uint64_t) > reader->links_taken)
        rc = FTK_FAIL(FTK_INVALID, "the zip archive has a symbolic link, and is piped or packed "
                                   "again; load it from a plain file, or unpack it");
out:
    return rc;
}

static ftk_status
zip_next(struct ftk_unpack_layer *layer, const char **name_out)
{
    static const char *const office[] = {"[Content_Types].xml", "_rels/.rels", "docProps/app.xml",
                                         "xl/workbook.xml", "mimetype"};
    struct reader *reader = layer->state;
    ftk_status rc = reader_next(reader, name_out);

    if (rc == FTK_INVALID && reader->file_count == 0)
        return FTK_FAIL(rc, "%s; if it is a spreadsheet, save it as CSV", ftk_error_last()->text);
    if (rc != FTK_OK)
        return rc;
    for (size_t i = 0; *name_out != NULL && i < sizeof(office) / sizeof(office[0]); i++)
        if (strcmp(*name_out, office[i]) == 0)
            return FTK_FAIL(FTK_INVALID, "the input is a spreadsheet or another office document; "
                                         "save it as CSV");
    return *name_out != NULL ? zip_link_take(reader) : zip_end_check(reader);
}

/* ---- the formats ----------------------------------------------------------------------------- */

#define FORMAT(...) (&(const struct ftk_unpack_format){__VA_ARGS__, reader_close})
#define STREAM(name) FORMAT(#name, name##_detect, stream_open, stream_read, NULL)

const struct ftk_unpack_format *const load_stream_formats[] = {STREAM(zstd), STREAM(xz),
                                                               STREAM(bzip2), NULL};
const struct ftk_unpack_format *const load_archive_formats[] = {
    STREAM(zstd),
    STREAM(xz),
    STREAM(bzip2),
    FORMAT("zip", zip_detect, zip_open, reader_read, zip_next),
    FORMAT("tar", tar_detect, tar_open, reader_read, tar_next),
    NULL};
