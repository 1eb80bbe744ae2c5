/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_layout.c -- see utils/follow/follow_layout.h. */
#include "utils/follow/follow_layout.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <zlib.h>

#include "engine/backup/backup_format.h"
#include "engine/page/header.h"
#include "ftk/checksum.h"
#include "ftk/disk.h"
#include "ftk/mem.h"
#include "load/base/kiln_text.h"

#define MARKER_NAME "kiln-backup"
#define MARKER_HEAD "kiln continuous backup "
#define PIECE_MAGIC "KILNLOG\n"

enum { VERSION = 2, MARKER_BYTES_MAX = 256, IDENTITY_DIGITS = 32 };
enum { PIECE_CHECKSUM = 8, PIECE_CHECKED = 16, PIECE_LOG_BYTES = FOLLOW_PIECE_HEADER_1 + 16 };

static const char *const kind_names[] = {NULL, "directory", "replicated", "partitioned"};

/* Reads the last digits of the text.  The caller encodes the result again, and compares. */
static void
identity_parse(const char *text, size_t size, uint8_t identity_out[16])
{
    for (size_t i = 0; i < 16 && size >= IDENTITY_DIGITS; i++) {
        const char *pair = text + size - IDENTITY_DIGITS + 2 * i;

        identity_out[i] = (uint8_t)strtoul((char[3]){pair[0], pair[1], 0}, NULL, 16);
    }
}

/* ---- the marker ------------------------------------------------------------------------------ */

static struct ftk_span
marker_encode(const struct follow_prefix *prefix, long version, char text[MARKER_BYTES_MAX])
{
    size_t size = (size_t)sprintf(text, MARKER_HEAD "%ld %s ", version, kind_names[prefix->kind]);

    size += load_put_hex(text + size, prefix->identity, sizeof(prefix->identity));
    text[size++] = '\n';
    return (struct ftk_span){(const uint8_t *)text, size};
}

static ftk_status
marker_decode(const char *text, struct follow_prefix *prefix, long *version_out)
{
    const size_t size = strlen(text);
    char again[MARKER_BYTES_MAX];

    if (strncmp(text, MARKER_HEAD, strlen(MARKER_HEAD)) == 0)
        *version_out = strtol(text + strlen(MARKER_HEAD), NULL, 10);
    if (*version_out > VERSION)
        return FTK_FAIL(FTK_VERSION, "the backup was written by a later release of kiln");
    for (int kind = FOLLOW_DIRECTORY; kind <= FOLLOW_PARTITIONED && *version_out > 0; kind++) {
        identity_parse(text, size - 1, prefix->identity);
        prefix->kind = (enum follow_kind)kind;
        if (marker_encode(prefix, *version_out, again).size == size &&
            memcmp(again, text, size) == 0)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_CORRUPT, "the object " MARKER_NAME " is damaged; delete it");
}

/* A missing marker has version 0, and leaves the prefix unchanged. */
static ftk_status
marker_read(struct follow_prefix *prefix, long *version_out)
{
    struct ftk_buffer text = {0};
    ftk_status rc = objects_get(prefix->store, MARKER_NAME, MARKER_BYTES_MAX, &text);

    *version_out = 0;
    if (rc == FTK_TOOBIG)
        rc = marker_decode("", prefix, version_out);
    if (rc != FTK_OK)
        goto out;
    ftk_buffer_u8(&text, 0);
    FTK_TRY(ftk_buffer_status(&text));
    rc = marker_decode((const char *)text.bytes, prefix, version_out);
out:
    ftk_buffer_release(&text);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A base of version 1 has its identity only in its manifest, and only if it is a directory's. */
static ftk_status
manifest_identify(struct objects *store, struct follow_entry *base)
{
    uint8_t manifest[KILN_BACKUP_MANIFEST_BYTES];
    struct objects_reader *reader = NULL;
    char name[FOLLOW_NAME_BYTES];
    struct header header;
    size_t size;
    ftk_status rc;

    FTK_TRY(objects_reader_open(store, follow_base_name(name, base), &reader));
    FTK_TRY(objects_read(reader, manifest, sizeof(manifest), &size));
    if (size < sizeof(manifest) ||
        header_block_decode(manifest + MANIFEST_HEADER, &header) != FTK_OK ||
        (header.flags & HEADER_EXTERNAL_LOG))
        FTK_TRY(FTK_FAIL(FTK_CORRUPT,
                         "the object " MARKER_NAME " is missing, and %s does not name its database",
                         name));
    base->kind = FOLLOW_DIRECTORY;
    memcpy(base->identity, header.identity, sizeof(base->identity));
out:
    objects_reader_close(reader);
    return rc;
}

ftk_status
follow_prefix_read(struct follow_prefix *prefix, struct follow_catalog *catalog)
{
    long version;
    ftk_status rc;

    FTK_TRY(marker_read(prefix, &version));
    FTK_TRY(follow_bases_list(prefix, catalog));
    if (catalog->count == 0)
        goto out;
    if (version == 0) {
        if (catalog->bases[0].version == 1)
            FTK_TRY(manifest_identify(prefix->store, &catalog->bases[0]));
        prefix->kind = catalog->bases[0].kind;
        memcpy(prefix->identity, catalog->bases[0].identity, sizeof(prefix->identity));
        FTK_TRY(follow_bases_list(prefix, catalog));
    }
    if (catalog->count > 0)
        prefix->kind = follow_base_newest(catalog).kind;
out:
    return rc;
}

ftk_status
follow_prefix_mark(const struct follow_prefix *prefix)
{
    struct follow_prefix found = *prefix;
    char text[MARKER_BYTES_MAX];
    long version;
    ftk_status rc = marker_read(&found, &version);

    if (rc == FTK_OK && version == 0)
        rc = objects_put_new(prefix->store, MARKER_NAME, marker_encode(prefix, VERSION, text));
    else if (rc == FTK_OK && version < VERSION) /* earlier releases would overlook new bases */
        rc = objects_put(prefix->store, MARKER_NAME, marker_encode(&found, VERSION, text));
    if (rc == FTK_EXISTS)
        rc = FTK_FAIL(FTK_FOREIGN, "the prefix belongs to another database; use another prefix");
    return rc;
}

static ftk_status
piece_seen(void *context, uint64_t number, uint64_t bytes)
{
    (void)context, (void)number, (void)bytes;
    return FTK_ANSWER(FTK_EXISTS, "the prefix has log");
}

bool
follow_is_prefix(const char *target)
{
    struct follow_prefix prefix = {0};
    struct follow_catalog catalog = {0};
    ftk_status rc;

    if (objects_is_url(target))
        return true;
    if (objects_open(target, &(struct objects_options){0}, &prefix.store) != FTK_OK)
        return false;
    rc = follow_prefix_read(&prefix, &catalog);
    if (rc == FTK_OK && prefix.kind == 0)
        rc = follow_pieces_list(&prefix, 1, 0, piece_seen, NULL);
    objects_close(prefix.store);
    ftk_free(catalog.bases);
    return prefix.kind != 0 || rc != FTK_OK; /* the command then meets the error, and reports it */
}

static ftk_status
name_seen(void *context, const char *name)
{
    (void)context;
    return strcmp(name, "lost+found") == 0 ? FTK_OK : FTK_EXISTS;
}

bool
follow_is_empty_folder(const char *target)
{
    struct ftk_dir *dir = NULL;
    const bool is_empty = ftk_dir_open(ftk_disk_native(), target, &dir) == FTK_OK &&
                          ftk_dir_list(dir, name_seen, NULL) == FTK_OK;

    ftk_dir_close(dir);
    return is_empty;
}

/* ---- bases ----------------------------------------------------------------------------------- */

const char *
follow_base_name(char name_out[FOLLOW_NAME_BYTES], const struct follow_entry *base)
{
    char *at =
        name_out + sprintf(name_out,
                           "bases/%010" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64,
                           base->number, base->time_ns, base->first, base->position.order,
                           base->position.detail);

    if (base->version != 1) {
        at += sprintf(at, "-%d-", (int)base->kind);
        at[load_put_hex(at, base->identity, sizeof(base->identity))] = 0;
    }
    return name_out;
}

/* Objects with other names are not ours, and are left alone. */
static ftk_status
base_note(void *context, const char *name, uint64_t size)
{
    struct follow_entry base = {.bytes = size, .version = 1};
    uint64_t *const fields[] = {&base.number, &base.time_ns, &base.first, &base.position.order,
                                &base.position.detail};
    const char *at = strchr(name, '/');
    char again[FOLLOW_NAME_BYTES], *end;

    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields) && at != NULL && *at != 0; i++) {
        *fields[i] = strtoull(at + 1, &end, 10);
        at = end;
    }
    if (at != NULL && at[0] == '-' && at[1] >= '0' + FOLLOW_DIRECTORY &&
        at[1] <= '0' + FOLLOW_PARTITIONED) {
        base.version = VERSION;
        base.kind = (enum follow_kind)(at[1] - '0');
        identity_parse(name, strlen(name), base.identity);
    }
    if (strcmp(name, follow_base_name(again, &base)) == 0)
        ftk_buffer_add(context, &base, sizeof(base));
    return ftk_buffer_status(context);
}

ftk_status
follow_bases_list(const struct follow_prefix *prefix, struct follow_catalog *catalog)
{
    struct ftk_buffer bases = {0};
    const struct objects_listing listing = {
        .prefix = "bases/", .each = base_note, .context = &bases};
    const ftk_status rc = objects_list(prefix->store, &listing);

    if (rc != FTK_OK) {
        ftk_buffer_release(&bases);
        return rc;
    }
    ftk_free(catalog->bases);
    catalog->bases = (void *)bases.bytes;
    catalog->count = bases.size / sizeof(*catalog->bases);
    for (size_t i = 0; i < catalog->count; i++) {
        if (catalog->bases[i].version != 1)
            continue;
        catalog->bases[i].kind = prefix->kind;
        memcpy(catalog->bases[i].identity, prefix->identity, sizeof(prefix->identity));
    }
    return FTK_OK;
}

const struct follow_entry *
follow_base_at(const struct follow_catalog *catalog, uint64_t time_ns)
{
    const struct follow_entry *best = NULL;

    for (size_t i = 0; i < catalog->count; i++) {
        const struct follow_entry *base = &catalog->bases[i];

        /* Times are printed in microseconds. */
        if (base->time_ns / 1000 <= time_ns / 1000 &&
            (best == NULL || base->time_ns >= best->time_ns))
            best = base;
    }
    return best;
}

/* ---- pieces ---------------------------------------------------------------------------------- */

const char *
follow_piece_name(char name_out[FOLLOW_NAME_BYTES], uint64_t number)
{
    snprintf(name_out, FOLLOW_NAME_BYTES, "log/%012" PRIu64, number);
    return name_out;
}

static uint64_t
piece_checksum(const uint8_t identity[16], struct ftk_span object)
{
    return ftk_checksum(object.bytes + PIECE_CHECKED, object.size - PIECE_CHECKED,
                        ftk_checksum(identity, 16, 0));
}

/* Without a gain, or without memory, the log stays as it is. */
static void
log_compress(struct ftk_buffer *object)
{
    uint8_t *log = object->bytes + FOLLOW_PIECE_HEADER, *packed = NULL;
    const size_t size = object->size - FOLLOW_PIECE_HEADER;
    uLongf packed_size = size - 1;

    if (size > 0 && ftk_alloc(size, (void **)&packed) == FTK_OK &&
        compress2(packed, &packed_size, log, size, Z_BEST_SPEED) == Z_OK) {
        memcpy(log, packed, packed_size);
        object->size = FOLLOW_PIECE_HEADER + packed_size;
    }
    ftk_free(packed);
}

static ftk_status
log_expand(struct ftk_buffer *bytes_inout, size_t size)
{
    struct ftk_buffer log = {0};
    uLongf got = size;
    const int result = ftk_buffer_reserve(&log, size) == NULL
                           ? Z_MEM_ERROR
                           : uncompress(log.bytes, &got, bytes_inout->bytes, bytes_inout->size);

    ftk_buffer_release(bytes_inout);
    *bytes_inout = log;
    if (result == Z_MEM_ERROR)
        return FTK_FAIL(FTK_NOMEM, "out of memory for a piece of log");
    bytes_inout->size = result == Z_OK ? got : 0;
    return FTK_OK;
}

void
follow_piece_encode(const struct follow_piece *piece, bool compresses, struct ftk_buffer *object)
{
    const uint64_t fields[] = {VERSION | (uint64_t)piece->flags << 32,
                               piece->number,
                               piece->chain,
                               piece->from.order,
                               piece->from.detail,
                               piece->to.order,
                               piece->to.detail,
                               piece->time_ns,
                               piece->place};

    static_assert(PIECE_CHECKED + sizeof(fields) == FOLLOW_PIECE_HEADER_1, "fields are packed");
    FTK_ASSERT(object->size == FOLLOW_PIECE_HEADER + piece->log_bytes);
    FTK_ASSERT(piece->chain != 0 && piece->chain <= piece->number);
    memcpy(object->bytes, PIECE_MAGIC, PIECE_CHECKSUM);
    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++)
        ftk_put_le64(object->bytes + PIECE_CHECKED + 8 * i, fields[i]);
    memcpy(object->bytes + FOLLOW_PIECE_HEADER_1, piece->identity, sizeof(piece->identity));
    ftk_put_le64(object->bytes + PIECE_LOG_BYTES, piece->log_bytes);
    if (compresses)
        log_compress(object);
    ftk_put_le64(object->bytes + PIECE_CHECKSUM,
                 piece_checksum(piece->identity, ftk_buffer_span(object)));
}

ftk_status
follow_piece_decode(const struct follow_prefix *prefix, uint64_t number,
                    struct ftk_buffer *bytes_inout, struct follow_piece *piece_out)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(bytes_inout)};
    const struct ftk_span magic = ftk_reader_span(&reader, PIECE_CHECKSUM);
    const uint64_t checksum = ftk_reader_u64(&reader);
    const uint32_t version = ftk_reader_u32(&reader);
    struct follow_piece piece = {.flags = ftk_reader_u32(&reader)};
    uint64_t *const fields[] = {&piece.number,      &piece.chain,    &piece.from.order,
                                &piece.from.detail, &piece.to.order, &piece.to.detail,
                                &piece.time_ns,     &piece.place};
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc;

    *piece_out = (struct follow_piece){0};
    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++)
        *fields[i] = ftk_reader_u64(&reader);
    if (version == 1) {
        memcpy(piece.identity, prefix->identity, sizeof(piece.identity));
        piece.log_bytes = reader.left.size;
        piece.flags |= FOLLOW_HAD_BASE; /* it may have had one */
    } else {
        ftk_reader_copy(&reader, piece.identity, sizeof(piece.identity));
        piece.log_bytes = ftk_reader_u64(&reader);
    }
    follow_piece_name(name, number);
    if (reader.failed || memcmp(magic.bytes, PIECE_MAGIC, magic.size) != 0 ||
        checksum != piece_checksum(piece.identity, ftk_buffer_span(bytes_inout)) ||
        piece.number != number || piece.chain == 0 || piece.chain > number)
        return FTK_FAIL(FTK_CORRUPT, "the object %s is damaged", name);
    if (version == 0 || version > VERSION || piece.flags >= 2 * FOLLOW_HAD_BASE)
        return FTK_FAIL(FTK_VERSION, "the object %s was written by a later release of kiln", name);
    ftk_buffer_consume(bytes_inout, bytes_inout->size - reader.left.size);
    if (bytes_inout->size < piece.log_bytes && piece.log_bytes <= FOLLOW_READ_BYTES_MAX &&
        (rc = log_expand(bytes_inout, (size_t)piece.log_bytes)) != FTK_OK)
        return rc;
    if (bytes_inout->size != piece.log_bytes)
        return FTK_FAIL(FTK_CORRUPT, "the object %s is damaged", name);
    *piece_out = piece;
    return FTK_OK;
}

ftk_status
follow_piece_get(const struct follow_prefix *prefix, uint64_t number, struct ftk_buffer *log_out,
                 struct follow_piece *piece_out)
{
    struct ftk_buffer own = {0}, *object = log_out != NULL ? log_out : &own;
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc = objects_get(prefix->store, follow_piece_name(name, number),
                                FOLLOW_PIECE_HEADER + FOLLOW_READ_BYTES_MAX, object);

    *piece_out = (struct follow_piece){0};
    if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(FTK_NOTFOUND, "the object %s is missing", name);
    else if (rc == FTK_TOOBIG)
        rc = FTK_FAIL(FTK_CORRUPT, "the object %s is damaged", name);
    else if (rc == FTK_OK)
        rc = follow_piece_decode(prefix, number, object, piece_out);
    ftk_buffer_release(&own);
    return rc;
}

struct piece_listing {
    ftk_status (*each)(void *context, uint64_t number, uint64_t bytes);
    void *context;
};

static ftk_status
piece_note(void *context, const char *name, uint64_t size)
{
    const struct piece_listing *listing = context;
    const uint64_t number = strtoull(name + strlen("log/"), NULL, 10);
    char again[FOLLOW_NAME_BYTES];

    if (number == 0 || number > INT64_MAX || strcmp(name, follow_piece_name(again, number)) != 0)
        return FTK_OK;
    return listing->each(listing->context, number, size);
}

ftk_status
follow_pieces_list(const struct follow_prefix *prefix, uint64_t first, uint64_t count_max,
                   ftk_status (*each)(void *context, uint64_t number, uint64_t bytes),
                   void *context)
{
    char after[FOLLOW_NAME_BYTES];
    const struct objects_listing listing = {.prefix = "log/",
                                            .after = first > 1 ? follow_piece_name(after, first - 1)
                                                               : NULL,
                                            .count_max = count_max,
                                            .each = piece_note,
                                            .context = &(struct piece_listing){each, context}};

    return objects_list(prefix->store, &listing);
}

const char *
follow_time_text(char text_out[FOLLOW_TIME_BYTES], uint64_t ns)
{
    const time_t seconds = (time_t)(ns / FOLLOW_SECOND);
    struct tm parts;
    const size_t size =
        strftime(text_out, FOLLOW_TIME_BYTES, "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &parts));

    snprintf(text_out + size, FOLLOW_TIME_BYTES - size, ".%06uZ",
             (unsigned)(ns % FOLLOW_SECOND / 1000));
    return text_out;
}
