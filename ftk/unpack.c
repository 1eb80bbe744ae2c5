/* SPDX-License-Identifier: Apache-2.0 */
/* ftk/unpack.c -- see unpack.h. */
#include "ftk/unpack.h"

#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>
#include <zlib.h>

#include "ftk/mem.h"
#include "ftk/text.h"

enum {
    BLOCK_BYTES = 64 << 10,
    WAIT_MS = 50, /* between two checks for a cancellation */
    READ_BYTES_MAX = 1 << 30,
    SIGNATURE_BYTES_MAX = 10,     /* of all formats but tar */
    GZIP_WINDOW = 16 + MAX_WBITS, /* zlib's way to ask for a gzip header */
};

/* As in checksum.c. */
XXH_errorcode XXH3_64bits_update_dispatch(XXH3_state_t *state, const void *memory, size_t size)
    __attribute__((weak, visibility("default")));

/* ---- the content ----------------------------------------------------------------------------- */

/* Hash the next bytes of the content. */
static void
content_add(struct ftk_unpacker *unpacker, const uint8_t *bytes, size_t size)
{
    struct ftk_content *content = unpacker->options.content;
    const uint64_t head_bytes = unpacker->options.head_bytes;

    if (content->hash != 0) /* another unpacker has been faster */
        return;
    for (size_t count; size > 0; bytes += count, size -= count) {
        const uint64_t missing = head_bytes - unpacker->hashed_bytes; /* wraps past the head */

        count = missing > 0 && missing < size ? (size_t)missing : size;
        (void)(XXH3_64bits_update_dispatch != NULL
                   ? XXH3_64bits_update_dispatch
                   : XXH3_64bits_update)(unpacker->hasher, bytes, count);
        unpacker->hashed_bytes += count;
        if (unpacker->hashed_bytes == head_bytes)
            content->head = XXH3_64bits_digest(unpacker->hasher);
    }
    if (!unpacker->hashed->ended)
        return;
    content->size = unpacker->hashed_bytes;
    content->hash = XXH3_64bits_digest(unpacker->hasher);
    content->head = content->size < head_bytes ? content->hash : content->head;
}

/* The top layer is not compressed, and its head has all that it has produced. */
static ftk_status
content_begin(struct ftk_unpacker *unpacker)
{
    struct ftk_unpack_options *options = &unpacker->options;

    if (options->content == NULL || unpacker->hasher != NULL || options->content->hash != 0)
        return FTK_OK;
    if ((unpacker->hasher = XXH3_createState()) == NULL)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a checksum");
    (void)XXH3_64bits_reset(unpacker->hasher);
    options->head_bytes = options->head_bytes != 0 ? options->head_bytes : FTK_CONTENT_HEAD_BYTES;
    unpacker->hashed = &unpacker->layers[unpacker->depth];
    FTK_ASSERT(unpacker->hashed->produced == unpacker->hashed->head.size);
    content_add(unpacker, unpacker->hashed->head.bytes, unpacker->hashed->head.size);
    return FTK_OK;
}

/* ---- reading a layer ------------------------------------------------------------------------- */

/* Wait until a read does not block.  Returns false if the wait is canceled. */
static bool
descriptor_wait(struct ftk_unpacker *unpacker)
{
    struct pollfd wanted = {.fd = unpacker->options.fd, .events = POLLIN};

    while (!unpacker->options.interrupted()) {
        int ready = poll(&wanted, 1, WAIT_MS);

        if (ready > 0 || (ready < 0 && errno != EINTR))
            return true;
    }
    return false;
}

static ftk_status
read_fail(void)
{
    return FTK_FAIL_OS(errno == EINTR ? FTK_CANCELED : FTK_IO, errno,
                       "the input cannot be read: %s", strerror(errno));
}

static ftk_status
file_read(struct ftk_unpacker *unpacker, uint8_t *to, size_t size, size_t *count_out)
{
    const off_t offset = unpacker->options.offset + (off_t)unpacker->bytes_read;
    const ssize_t count = pread(unpacker->options.fd, to, size, offset);

    if (count < 0)
        return read_fail();
    if (count == 0) /* a later reader of the descriptor finds it consumed */
        (void)lseek(unpacker->options.fd, offset, SEEK_SET);
    *count_out = (size_t)count;
    return FTK_OK;
}

/* The spool grows only as far as the input is read, so a malformed pipe is refused early. */
static ftk_status
pipe_read(struct ftk_unpacker *unpacker, uint8_t *to, size_t size, size_t *count_out)
{
    struct ftk_pipe_spool *spool = unpacker->options.spool;
    ssize_t count;

    if (spool != NULL && (unpacker->bytes_read < spool->size || spool->is_complete))
        return ftk_pipe_spool_read(spool, unpacker->bytes_read, to, size, count_out);
    if (unpacker->options.interrupted != NULL && !descriptor_wait(unpacker))
        return FTK_FAIL(FTK_CANCELED, "interrupted");
    if ((count = read(unpacker->options.fd, to, size)) < 0)
        return read_fail();
    *count_out = (size_t)count;
    return spool != NULL ? ftk_pipe_spool_add(spool, to, *count_out) : FTK_OK;
}

static ftk_status
descriptor_read(struct ftk_unpacker *unpacker, uint8_t *to, size_t size, size_t *count_out)
{
    const bool is_file = unpacker->options.offset >= 0 && unpacker->options.spool == NULL;
    const ftk_status rc = (is_file ? file_read : pipe_read)(unpacker, to, size, count_out);

    unpacker->bytes_read += *count_out;
    return rc;
}

/* Append new bytes of the layer, without regard to its head. */
static ftk_status
layer_produce(struct ftk_unpack_layer *layer, struct ftk_buffer *out, size_t size)
{
    struct ftk_unpacker *unpacker = layer->unpacker;
    size_t count = 0;
    uint8_t *to;
    ftk_status rc;

    FTK_ASSERT(size > 0);
    if (layer->ended)
        return FTK_OK;
    size = size < READ_BYTES_MAX ? size : READ_BYTES_MAX;
    if ((to = ftk_buffer_reserve(out, size)) == NULL)
        return ftk_buffer_status(out);
    struct ftk_unpack_layer *source = layer->target != NULL ? layer->target : layer;

    FTK_TRY(layer->format != NULL ? layer->format->read(source, to, size, &count)
                                  : descriptor_read(unpacker, to, size, &count));
    FTK_ASSERT(count <= size);
    out->size += count;
    layer->ended = count == 0;
    layer->produced += count;
    if (layer == unpacker->hashed)
        content_add(unpacker, to, count);
    if (layer->produced > FTK_UNPACK_ALLOWANCE_BYTES + FTK_UNPACK_RATIO_MAX * unpacker->bytes_read)
        rc = FTK_FAIL(FTK_INVALID,
                      "the input unpacks to more than the limit of 256 MiB plus %d times its size; "
                      "if that is intended, unpack it into a pipe",
                      FTK_UNPACK_RATIO_MAX);
out:
    return rc;
}

static ftk_status
layer_read(struct ftk_unpack_layer *layer, struct ftk_buffer *out, size_t size)
{
    if (layer->head.size == 0)
        return layer_produce(layer, out, size);
    size = size < layer->head.size ? size : layer->head.size;
    ftk_buffer_add(out, layer->head.bytes, size);
    ftk_buffer_consume(&layer->head, size);
    return ftk_buffer_status(out);
}

ftk_status
ftk_unpack_below(struct ftk_unpack_layer *layer, struct ftk_buffer *out, size_t size)
{
    FTK_ASSERT(layer > layer->unpacker->layers);
    return layer_read(layer - 1, out, size);
}

/* ---- gzip ------------------------------------------------------------------------------------ */

/* zlib is used directly, because libarchive does not verify the checksum of gzip. */
struct gzip {
    z_stream stream;
    struct ftk_buffer packed;
    bool in_member;
};

static bool
gzip_detect(struct ftk_span head)
{
    return head.size >= 3 && memcmp(head.bytes, "\x1f\x8b\x08", 3) == 0;
}

static ftk_status
gzip_open(struct ftk_unpack_layer *layer)
{
    struct gzip *gzip;
    ftk_status rc;

    FTK_TRY(FTK_NEW(&gzip));
    layer->state = gzip;
    if (inflateInit2(&gzip->stream, GZIP_WINDOW) != Z_OK)
        rc = FTK_FAIL(FTK_NOMEM, "out of memory for gzip");
out:
    return rc;
}

/* One call of inflate.  A file may hold several gzip members, one after the other. */
static ftk_status
gzip_step(struct gzip *gzip, bool input_ended)
{
    int result = inflate(&gzip->stream, Z_NO_FLUSH);

    gzip->in_member = result != Z_STREAM_END;
    if (result == Z_STREAM_END)
        result = inflateReset(&gzip->stream);
    if (result == Z_MEM_ERROR)
        return FTK_FAIL(FTK_NOMEM, "out of memory for gzip");
    if (result == Z_BUF_ERROR && input_ended)
        return FTK_FAIL(FTK_INVALID, "the gzip data is truncated");
    if (result != Z_OK && result != Z_BUF_ERROR)
        return FTK_FAIL(FTK_INVALID, "the gzip data is damaged: %s",
                        gzip->stream.msg != NULL ? gzip->stream.msg : "unknown cause");
    return FTK_OK;
}

static ftk_status
gzip_read(struct ftk_unpack_layer *layer, uint8_t *to, size_t size, size_t *count_out)
{
    struct gzip *gzip = layer->state;
    z_stream *stream = &gzip->stream;
    bool input_ended = false;
    ftk_status rc = FTK_OK;

    stream->next_out = to;
    stream->avail_out = (uInt)size;
    while (stream->avail_out == size && (gzip->in_member || !input_ended)) {
        if (stream->avail_in == 0) {
            ftk_buffer_clear(&gzip->packed);
            FTK_TRY(ftk_unpack_below(layer, &gzip->packed, BLOCK_BYTES));
            stream->next_in = gzip->packed.bytes;
            stream->avail_in = (uInt)gzip->packed.size;
            input_ended = gzip->packed.size == 0;
        }
        /* Tapes and block copies put zero bytes after a member. */
        for (; !gzip->in_member && stream->avail_in > 0 && *stream->next_in == 0;
             stream->avail_in--)
            stream->next_in++;
        if (stream->avail_in > 0 || gzip->in_member)
            FTK_TRY(gzip_step(gzip, input_ended));
    }
    *count_out = size - stream->avail_out;
out:
    return rc;
}

static void
gzip_close(struct ftk_unpack_layer *layer)
{
    struct gzip *gzip = layer->state;

    if (gzip == NULL)
        return;
    inflateEnd(&gzip->stream);
    ftk_buffer_release(&gzip->packed);
    ftk_free(gzip);
}

static const struct ftk_unpack_format gzip_format = {.name = "gzip",
                                                     .detect = gzip_detect,
                                                     .open = gzip_open,
                                                     .read = gzip_read,
                                                     .close = gzip_close};

/* ---- the stack of layers --------------------------------------------------------------------- */

/* No signature has a line feed, and a tar header has zero bytes early.  So a line of text is
 * enough, and a slow pipe does not delay it. */
static bool
head_is_enough(const struct ftk_buffer *head)
{
    if (head->size == 0)
        return false;
    return head->size >= FTK_UNPACK_HEAD_BYTES || memchr(head->bytes, '\n', head->size) != NULL ||
           (head->size >= SIGNATURE_BYTES_MAX && memchr(head->bytes, 0, head->size) == NULL);
}

const struct ftk_unpack_format *
ftk_unpack_detect(const struct ftk_unpack_format *const *formats, struct ftk_span head)
{
    if (gzip_detect(head))
        return &gzip_format;
    while (formats != NULL && *formats != NULL && !(*formats)->detect(head))
        formats++;
    return formats != NULL ? *formats : NULL;
}

/* The format of the top layer's bytes, or NULL if they are plain. */
static ftk_status
format_detect(struct ftk_unpacker *unpacker, const struct ftk_unpack_format **format_out)
{
    struct ftk_unpack_layer *top = &unpacker->layers[unpacker->depth];
    ftk_status rc = FTK_OK;

    while (rc == FTK_OK && !top->ended && !head_is_enough(&top->head))
        rc = layer_produce(top, &top->head, BLOCK_BYTES);
    *format_out = ftk_unpack_detect(unpacker->options.formats, ftk_buffer_span(&top->head));
    return rc;
}

static ftk_status
layer_push(struct ftk_unpacker *unpacker, const struct ftk_unpack_format *format)
{
    struct ftk_unpack_layer *layer;

    if (unpacker->depth == FTK_UNPACK_DEPTH_MAX)
        return FTK_FAIL(FTK_INVALID, "the input is packed more than the limit of %d times",
                        FTK_UNPACK_DEPTH_MAX);
    layer = &unpacker->layers[++unpacker->depth];
    *layer = (struct ftk_unpack_layer){format, .unpacker = unpacker, .produced = layer->produced,
                                       .path_size = unpacker->path.size};
    return format->open(layer);
}

static void
target_close(struct ftk_unpack_layer *layer) /* NOLINT(*recursion): a target has no target */
{
    if (layer->target != NULL)
        ftk_unpack_close(layer->target->unpacker);
    layer->target = NULL;
}

static void /* NOLINTNEXTLINE(*recursion) */
layer_pop(struct ftk_unpacker *unpacker)
{
    struct ftk_unpack_layer *layer = &unpacker->layers[unpacker->depth];

    FTK_ASSERT(unpacker->depth > 0);
    unpacker->hashed = layer == unpacker->hashed ? NULL : unpacker->hashed;
    target_close(layer);
    layer->format->close(layer);
    ftk_buffer_release(&layer->head);
    unpacker->depth--;
}

/* ---- members --------------------------------------------------------------------------------- */

/* Whether the name matches one of the patterns, which `list` separates by spaces. */
static bool
is_listed(const char *name, const char *list)
{
    char pattern[32];

    for (size_t size; *list != 0; list += size + (list[size] != 0)) {
        size = strcspn(list, " ");
        FTK_ASSERT(size < sizeof(pattern));
        *(char *)mempcpy(pattern, list, size) = 0;
        if (fnmatch(pattern, name, FNM_CASEFOLD) == 0)
            return true;
    }
    return false;
}

enum ftk_name_kind
ftk_name_kind(const char *name, bool is_folder)
{
    const bool has_value = strchr(name, '=') != NULL;

    if (is_folder && has_value && name[0] != '.') /* page=index.html is data */
        return FTK_NAME_DATA;
    if (is_listed(name, ".* _SUCCESS _metadata _common_metadata _temporary _started_*[0-9] "
                        "_committed_*[0-9] *.crc *_$folder$ __MACOSX"))
        return FTK_NAME_MARKER;
    if ((name[0] == '_' && !has_value) ||
        is_listed(name, "*~ *.bak *.orig *.tmp *.crdownload *.part *.partial"))
        return FTK_NAME_OTHER;
    if (!is_folder &&
        is_listed(name, "README README.* CITATION CITATION.* "
                        "LICEN[CS]E LICEN[CS]E.txt NOTICE NOTICE.txt COPYING COPYING.* CHANGELOG "
                        "CHANGELOG.txt *.md *.rst *.pdf *.html *[0-9]SUMS MD5SUMS.* SHA*SUMS* "
                        "CHECKSUMS *.md5 *.sha1 *.sha256 *.sha512 Thumbs.db desktop.ini"))
        return FTK_NAME_OTHER;
    return FTK_NAME_DATA;
}

/* Keep the end of a name, without what a terminal would act on. */
static void
name_keep(char kept[FTK_UNPACK_NAME_MAX + 1], const char *name)
{
    size_t size = strlen(name), count;

    name += size > FTK_UNPACK_NAME_MAX ? size - FTK_UNPACK_NAME_MAX : 0;
    for (; *name != 0; name += count, kept += count) {
        uint8_t first = (uint8_t)name[0];
        bool control = first < ' ' || first == 0x7f || (first == 0xc2 && (uint8_t)name[1] < 0xa0);

        count = first < 0x80 ? 1 : ftk_utf8_bytes(name);
        if (control || count == 0) {
            count = 1;
            *kept = '?';
        } else {
            memcpy(kept, name, count);
        }
    }
    *kept = 0;
}

static void
left_out_add(struct ftk_unpacker *unpacker, const char *name)
{
    char kept[FTK_UNPACK_NAME_MAX + 1], *list = unpacker->left_out;
    size_t used = strlen(list);
    bool fits;

    name_keep(kept, name);
    fits = used + strlen(kept) + sizeof(", , ...") <= sizeof(unpacker->left_out);
    if (used < 3 || strcmp(list + used - 3, "...") != 0)
        snprintf(list + used, sizeof(unpacker->left_out) - used, "%s%s", used > 0 ? ", " : "",
                 fits ? kept : "...");
}

/* As in a search of folders, the first name of the path that is no data decides. */
static ftk_status
path_check(struct ftk_unpacker *unpacker, const char *path, bool *data_out)
{
    enum ftk_name_kind kind = FTK_NAME_DATA;
    char name[NAME_MAX + 1];

    for (size_t size; *path != 0 && kind == FTK_NAME_DATA; path += size + (path[size] != 0)) {
        size = strcspn(path, "/");
        snprintf(name, sizeof(name), "%.*s", (int)size, path);
        if (strcmp(name, FTK_DELTA_LOG) == 0)
            return FTK_FAIL(FTK_INVALID, FTK_DELTA_PROBLEM "; unpack the archive, and export the "
                                                           "table or load each current file alone");
        if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0)
            kind = ftk_name_kind(name, path[size] != 0);
    }
    if (kind == FTK_NAME_OTHER)
        left_out_add(unpacker, name);
    *data_out = kind == FTK_NAME_DATA;
    return FTK_OK;
}

/* Append the names of a path to a string, each after a slash, and resolve "." and "..". */
static void
path_resolve(struct ftk_buffer *resolved, const char *path)
{
    ftk_buffer_printf(resolved, "%s", "");
    for (size_t size; *path != 0 && !resolved->failed; path += size + (path[size] != 0)) {
        char *last = strrchr((char *)resolved->bytes, '/');

        size = strcspn(path, "/");
        const bool is_parent = size == 2 && memcmp(path, "..", 2) == 0;

        if (is_parent && last != NULL && strcmp(last, "/..") != 0) {
            *last = 0;
            resolved->size = (size_t)(last - (char *)resolved->bytes);
        } else if (size > 1 || (size == 1 && *path != '.')) {
            ftk_buffer_printf(resolved, "/%.*s", (int)size, path);
        }
    }
}

/* Read the archive again, with another unpacker, up to the file with this resolved path or the
 * first file below it.  That becomes top->target.  Returns FTK_NOTFOUND if there is none. */
static ftk_status
target_find(struct ftk_unpack_layer *top, struct ftk_span wanted, bool *is_folder_out)
{
    struct ftk_unpack_options options = top->unpacker->options;
    const struct ftk_unpack_format *format = NULL;
    struct ftk_unpacker *second = NULL;
    struct ftk_buffer path = {0};
    const char *name;
    ftk_status rc;

    options.content = NULL;
    FTK_TRY(ftk_unpack_open(&options, &second));
    while (second->depth < top->unpacker->depth) {
        FTK_TRY(format_detect(second, &format));
        FTK_TRY(format != NULL ? layer_push(second, format)
                               : FTK_FAIL(FTK_IO, "the input has changed while it was read"));
    }
    struct ftk_unpack_layer *archive = &second->layers[second->depth];

    for (bool found = false; !found;) {
        name = NULL;
        if (archive->format == top->format)
            FTK_TRY(archive->format->next(archive, &name));
        FTK_TRY(name != NULL ? FTK_OK : FTK_ANSWER(FTK_NOTFOUND, "the link has no target"));
        ftk_buffer_clear(&path);
        path_resolve(&path, name);
        FTK_TRY(ftk_buffer_status(&path));
        *is_folder_out = path.size > wanted.size && path.bytes[wanted.size] == '/';
        found = (*is_folder_out || path.size == wanted.size) &&
                memcmp(path.bytes, wanted.bytes, wanted.size) == 0;
    }
    top->target = archive;
    second = NULL;
out:
    ftk_unpack_close(second);
    ftk_buffer_release(&path);
    return rc;
}

static ftk_status
link_refuse(const char *name, const char *problem)
{
    char kept[FTK_UNPACK_NAME_MAX + 1];

    name_keep(kept, name);
    return FTK_FAIL(FTK_INVALID,
                    "%.60s is a link %s; unpack the archive, or pack it with tar -h "
                    "--hard-dereference or without zip -y",
                    kept, problem);
}

/*
 * The archive's current file is a link with the name of a data file.  As in a folder:
 *
 *   - A hard link is a file of its own, with the bytes of its target.
 *   - A symbolic link to data is skipped, because that data is loaded under its own name.
 *   - Any other symbolic link has the bytes of its target.
 */
static ftk_status
link_follow(struct ftk_unpack_layer *top, const char *name, bool *data_out)
{
    struct ftk_buffer wanted = {0};
    bool is_folder = false, is_loaded = false;
    ftk_status rc;

    if (top->unpacker->options.offset < 0 || top->path_size > 0)
        return link_refuse(name, "in an inner archive, or in a pipe that is loaded in batches");
    if (top->is_symbolic) {
        path_resolve(&wanted, name);
        path_resolve(&wanted, "..");
    }
    path_resolve(&wanted, top->link);
    FTK_TRY(ftk_buffer_status(&wanted));
    rc = top->is_symbolic && top->link[0] == '/'
             ? FTK_NOTFOUND
             : target_find(top, ftk_buffer_span(&wanted), &is_folder);
    FTK_TRY(rc == FTK_NOTFOUND ? link_refuse(name, "to a file outside of the archive") : rc);
    if (top->is_symbolic)
        FTK_TRY(path_check(top->target->unpacker, (const char *)wanted.bytes, &is_loaded));
    *data_out = !is_loaded;
    if (is_loaded)
        target_close(top);
    else if (is_folder || top->target->link != NULL)
        rc = link_refuse(name, "to a skipped folder or to another link");
out:
    ftk_buffer_release(&wanted);
    return rc;
}

/* Read an archive's current file to its end.  That verifies it, and counts it against the limit. */
static ftk_status
file_drain(struct ftk_unpack_layer *layer)
{
    ftk_status rc = FTK_OK;

    do {
        ftk_buffer_clear(&layer->head);
        rc = layer_produce(layer, &layer->head, BLOCK_BYTES);
    } while (rc == FTK_OK && !layer->ended);
    return rc;
}

/* Move to the next data file of the innermost archive that has one, or set `exhausted`. */
static ftk_status
file_next(struct ftk_unpacker *unpacker, bool in_file)
{
    ftk_status rc = FTK_OK;

    for (; unpacker->depth > 0; in_file = true) {
        struct ftk_unpack_layer *top = &unpacker->layers[unpacker->depth];
        const char *name = NULL;
        bool data = false;

        if (top->format->next != NULL) {
            FTK_TRY(in_file ? file_drain(top) : FTK_OK);
            target_close(top);
            FTK_TRY(top->format->next(top, &name));
        }
        if (name == NULL) {
            layer_pop(unpacker);
            continue;
        }
        top->ended = false;
        FTK_TRY(path_check(unpacker, name, &data));
        if (data && top->link != NULL)
            FTK_TRY(link_follow(top, name, &data));
        if (!data)
            continue;
        unpacker->path.size = top->path_size;
        ftk_buffer_printf(&unpacker->path, "%s%s", top->path_size > 0 ? "/" : "", name);
        FTK_TRY(ftk_buffer_status(&unpacker->path));
        name_keep(unpacker->member.name, name);
        FTK_TRY(layer_produce(top, &top->head, BLOCK_BYTES));
        if (!top->ended)
            goto out;
        unpacker->has_empty = true;
    }
    unpacker->exhausted = unpacker->begun = true;
out:
    return rc;
}

static void
member_describe(struct ftk_unpacker *unpacker)
{
    struct ftk_unpack_member *member = &unpacker->member;
    size_t used = 0;

    member->archive = NULL;
    for (size_t depth = unpacker->depth; depth > 0; depth--) {
        const struct ftk_unpack_format *format = unpacker->layers[depth].format;

        used += (size_t)snprintf(member->formats + used, sizeof(member->formats) - used, ", %s",
                                 format->name);
        FTK_ASSERT(used < sizeof(member->formats));
        if (member->archive == NULL && format->next != NULL)
            member->archive = format->name;
    }
}

/* Returns FTK_OK also if it sets `exhausted`. */
static ftk_status
member_next(struct ftk_unpacker *unpacker)
{
    const struct ftk_unpack_format *format = NULL;
    ftk_status rc = unpacker->member_count > 0 ? file_next(unpacker, true) : FTK_OK;

    while (rc == FTK_OK && !unpacker->exhausted) {
        FTK_TRY(format_detect(unpacker, &format));
        if (format == NULL || format->next != NULL)
            FTK_TRY(content_begin(unpacker));
        if (format == NULL) {
            member_describe(unpacker);
            unpacker->member_count++;
            unpacker->begun = false;
            break;
        }
        FTK_TRY(layer_push(unpacker, format));
        if (format->next != NULL)
            FTK_TRY(file_next(unpacker, false));
    }
    if (rc != FTK_OK || unpacker->member_count > 0)
        goto out;
    if (!unpacker->has_empty)
        FTK_TRY(FTK_FAIL(FTK_INVALID, "the archive has no data file, by the names in it; to load "
                                      "one anyway, unpack it and name it"));
    FTK_ASSERT(unpacker->depth == 0); /* the rest of the descriptor is the empty member */
    ftk_buffer_clear(&unpacker->layers[0].head);
    unpacker->layers[0].ended = true;
    unpacker->member_count = 1;
    unpacker->exhausted = unpacker->begun = false;
out:
    return rc;
}

/* The one member that is allowed has ended: read the rest of the input. */
static ftk_status
rest_check(struct ftk_unpacker *unpacker)
{
    const struct ftk_unpack_member first = unpacker->member;
    ftk_status rc = member_next(unpacker);

    if (rc == FTK_OK && !unpacker->exhausted)
        rc = FTK_FAIL(FTK_INVALID,
                      "the %s archive has several files, such as %.50s and %.50s; unpack it, and "
                      "load each file",
                      first.archive, first.name, unpacker->member.name);
    unpacker->member = first;
    return rc;
}

/* ---- the interface --------------------------------------------------------------------------- */

/* Remember the first error, and return it for all later calls. */
static ftk_status
status_keep(struct ftk_unpacker *unpacker, ftk_status status)
{
    if (unpacker->error.status != FTK_OK)
        ftk_error_set(&unpacker->error);
    else if (status != FTK_OK)
        ftk_error_copy(&unpacker->error, status);
    return unpacker->error.status;
}

ftk_status
ftk_unpack_open(const struct ftk_unpack_options *options, struct ftk_unpacker **unpacker_out)
{
    ftk_status rc = FTK_NEW(unpacker_out);

    if (rc != FTK_OK)
        return rc;
    (*unpacker_out)->options = *options;
    (*unpacker_out)->layers[0].unpacker = *unpacker_out;
    return FTK_OK;
}

void
ftk_unpack_close(struct ftk_unpacker *unpacker) /* NOLINT(*recursion) */
{
    if (unpacker == NULL)
        return;
    while (unpacker->depth > 0)
        layer_pop(unpacker);
    ftk_buffer_release(&unpacker->layers[0].head);
    ftk_buffer_release(&unpacker->path);
    (void)XXH3_freeState(unpacker->hasher);
    ftk_free(unpacker);
}

ftk_status
ftk_unpack_next(struct ftk_unpacker *unpacker)
{
    bool usable = unpacker->error.status == FTK_OK && !unpacker->exhausted;
    ftk_status rc = status_keep(unpacker, usable ? member_next(unpacker) : FTK_OK);

    return rc == FTK_OK && unpacker->exhausted ? FTK_ANSWER(FTK_NOTFOUND, "no more members") : rc;
}

struct ftk_span
ftk_unpack_peek(const struct ftk_unpacker *unpacker)
{
    return ftk_buffer_span(&unpacker->layers[unpacker->depth].head);
}

ftk_status
ftk_unpack_read(struct ftk_unpacker *unpacker, struct ftk_buffer *out, size_t size)
{
    size_t before = out->size;
    ftk_status rc = FTK_OK;

    unpacker->begun = true;
    if (unpacker->error.status == FTK_OK && !unpacker->exhausted) {
        FTK_ASSERT(unpacker->member_count > 0);
        rc = layer_read(&unpacker->layers[unpacker->depth], out, size);
        if (rc == FTK_OK && out->size == before && !unpacker->options.several)
            rc = rest_check(unpacker);
    }
    return status_keep(unpacker, rc);
}
