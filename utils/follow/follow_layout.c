/* SPDX-License-Identifier: Apache-2.0 */
/* utils/follow/follow_layout.c -- see utils/follow/follow_layout.h. */
#include "utils/follow/follow_layout.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "ftk/checksum.h"
#include "ftk/mem.h"

#define MARKER_NAME "kiln-backup"
#define MARKER_HEAD "kiln continuous backup "
#define PIECE_MAGIC "KILNLOG\n"

enum { VERSION = 1, MARKER_BYTES_MAX = 256, PIECE_CHECKSUM = 8, PIECE_CHECKED = 16 };

static const char *const kind_names[] = {NULL, "directory", "replicated", "partitioned"};

/* ---- the marker ------------------------------------------------------------------------------ */

static struct ftk_span
marker_encode(const struct follow_prefix *prefix, char text[MARKER_BYTES_MAX])
{
    size_t size = (size_t)sprintf(text, MARKER_HEAD "%d %s ", VERSION, kind_names[prefix->kind]);

    for (size_t i = 0; i < sizeof(prefix->identity); i++)
        size += (size_t)sprintf(text + size, "%02x", prefix->identity[i]);
    text[size++] = '\n';
    return (struct ftk_span){(const uint8_t *)text, size};
}

static ftk_status
marker_decode(const char *text, struct follow_prefix *prefix)
{
    const size_t size = strlen(text), digits = 2 * sizeof(prefix->identity);
    char again[MARKER_BYTES_MAX];

    if (strncmp(text, MARKER_HEAD, strlen(MARKER_HEAD)) == 0 &&
        strtol(text + strlen(MARKER_HEAD), NULL, 10) > VERSION)
        return FTK_FAIL(FTK_VERSION, "the backup was written by a later release of kiln");
    for (size_t i = 0; i < sizeof(prefix->identity) && size > digits; i++) {
        const char *pair = text + size - 1 - digits + 2 * i;

        prefix->identity[i] = (uint8_t)strtoul((char[3]){pair[0], pair[1], 0}, NULL, 16);
    }
    for (int kind = FOLLOW_DIRECTORY; kind <= FOLLOW_PARTITIONED; kind++) {
        prefix->kind = (enum follow_kind)kind;
        if (marker_encode(prefix, again).size == size && memcmp(again, text, size) == 0)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_CORRUPT, "the object " MARKER_NAME " is damaged");
}

ftk_status
follow_prefix_read(struct follow_prefix *prefix)
{
    struct ftk_buffer text = {0};
    ftk_status rc = objects_get(prefix->store, MARKER_NAME, MARKER_BYTES_MAX, &text);

    if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(rc, "there is no backup here: the object " MARKER_NAME " is missing");
    if (rc == FTK_TOOBIG)
        rc = marker_decode("", prefix);
    if (rc != FTK_OK)
        goto out;
    ftk_buffer_u8(&text, 0);
    FTK_TRY(ftk_buffer_status(&text));
    rc = marker_decode((const char *)text.bytes, prefix);
out:
    ftk_buffer_release(&text);
    return rc;
}

ftk_status
follow_prefix_claim(const struct follow_prefix *prefix)
{
    struct follow_prefix found = {.store = prefix->store};
    struct follow_catalog catalog = {0};
    char text[MARKER_BYTES_MAX];
    ftk_status rc = follow_prefix_read(&found);

    if (rc == FTK_NOTFOUND) {
        FTK_TRY(follow_bases_list(prefix, &catalog));
        if (catalog.count > 0)
            FTK_TRY(FTK_FAIL(FTK_FOREIGN, "the prefix has bases of an unknown database, because "
                                          "its object " MARKER_NAME " is missing; use another"));
        rc = objects_put_new(prefix->store, MARKER_NAME, marker_encode(prefix, text));
    } else if (rc == FTK_OK &&
               (found.kind != prefix->kind || memcmp(found.identity, prefix->identity, 16) != 0)) {
        rc = FTK_EXISTS;
    }
    if (rc == FTK_EXISTS)
        rc = FTK_FAIL(FTK_FOREIGN, "the prefix belongs to another database; use a new prefix, as "
                                   "also a restored database must");
    if (rc == FTK_CORRUPT)
        rc = FTK_FAIL(FTK_FOREIGN, "the object " MARKER_NAME " is damaged; use another prefix");
out:
    ftk_free(catalog.bases);
    return rc;
}

bool
follow_is_prefix(const char *target)
{
    struct follow_prefix prefix = {0};
    ftk_status rc;

    if (objects_is_url(target))
        return true;
    if (objects_open(target, &(struct objects_options){0}, &prefix.store) != FTK_OK)
        return false;
    rc = follow_prefix_read(&prefix);
    objects_close(prefix.store);
    return rc == FTK_OK || rc == FTK_CORRUPT || rc == FTK_VERSION;
}

/* ---- bases ----------------------------------------------------------------------------------- */

const char *
follow_base_name(char name_out[FOLLOW_NAME_BYTES], const struct follow_entry *base)
{
    snprintf(name_out, FOLLOW_NAME_BYTES,
             "bases/%010" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64, base->number,
             base->time_ns, base->first, base->position.order, base->position.detail);
    return name_out;
}

/* Objects with other names are not ours, and are left alone. */
static ftk_status
base_note(void *context, const char *name, uint64_t size)
{
    struct follow_entry base = {.bytes = size};
    uint64_t *const fields[] = {&base.number, &base.time_ns, &base.first, &base.position.order,
                                &base.position.detail};
    const char *at = strchr(name, '/');
    char again[FOLLOW_NAME_BYTES], *end;

    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields) && at != NULL && *at != 0; i++) {
        *fields[i] = strtoull(at + 1, &end, 10);
        at = end;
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
piece_checksum(const struct follow_prefix *prefix, struct ftk_span object)
{
    return ftk_checksum(object.bytes + PIECE_CHECKED, object.size - PIECE_CHECKED,
                        ftk_checksum(prefix->identity, sizeof(prefix->identity), 0));
}

void
follow_piece_encode(const struct follow_prefix *prefix, const struct follow_piece *piece,
                    struct ftk_buffer *object)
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

    static_assert(PIECE_CHECKED + sizeof(fields) == FOLLOW_PIECE_HEADER, "fields are packed");
    FTK_ASSERT(object->size >= FOLLOW_PIECE_HEADER);
    FTK_ASSERT(piece->chain != 0 && piece->chain <= piece->number);
    memcpy(object->bytes, PIECE_MAGIC, PIECE_CHECKSUM);
    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++)
        ftk_put_le64(object->bytes + PIECE_CHECKED + 8 * i, fields[i]);
    ftk_put_le64(object->bytes + PIECE_CHECKSUM, piece_checksum(prefix, ftk_buffer_span(object)));
}

ftk_status
follow_piece_decode(const struct follow_prefix *prefix, uint64_t number, struct ftk_span object,
                    struct follow_piece *piece_out)
{
    struct ftk_reader reader = {.left = object};
    const struct ftk_span magic = ftk_reader_span(&reader, PIECE_CHECKSUM);
    const uint64_t checksum = ftk_reader_u64(&reader);
    const uint32_t version = ftk_reader_u32(&reader);
    struct follow_piece piece = {.flags = ftk_reader_u32(&reader)};
    uint64_t *const fields[] = {&piece.number,      &piece.chain,    &piece.from.order,
                                &piece.from.detail, &piece.to.order, &piece.to.detail,
                                &piece.time_ns,     &piece.place};
    char name[FOLLOW_NAME_BYTES];

    *piece_out = (struct follow_piece){0};
    for (size_t i = 0; i < sizeof(fields) / sizeof(*fields); i++)
        *fields[i] = ftk_reader_u64(&reader);
    follow_piece_name(name, number);
    if (reader.failed || memcmp(magic.bytes, PIECE_MAGIC, magic.size) != 0 ||
        checksum != piece_checksum(prefix, object) || piece.number != number || piece.chain == 0 ||
        piece.chain > number)
        return FTK_FAIL(FTK_CORRUPT, "the object %s is damaged", name);
    if (version != VERSION || (piece.flags & ~(uint32_t)(FOLLOW_PARTIAL | FOLLOW_STOPPED)) != 0)
        return FTK_FAIL(FTK_VERSION, "the object %s was written by a later release of kiln", name);
    *piece_out = piece;
    return FTK_OK;
}

ftk_status
follow_piece_get(const struct follow_prefix *prefix, uint64_t number, struct ftk_buffer *object_out,
                 struct follow_piece *piece_out)
{
    struct ftk_buffer own = {0}, *object = object_out != NULL ? object_out : &own;
    char name[FOLLOW_NAME_BYTES];
    ftk_status rc = objects_get(prefix->store, follow_piece_name(name, number),
                                FOLLOW_PIECE_HEADER + FOLLOW_READ_BYTES_MAX, object);

    *piece_out = (struct follow_piece){0};
    if (rc == FTK_NOTFOUND)
        rc = FTK_FAIL(FTK_NOTFOUND, "the object %s is missing", name);
    else if (rc == FTK_TOOBIG)
        rc = FTK_FAIL(FTK_CORRUPT, "the object %s is damaged", name);
    else if (rc == FTK_OK)
        rc = follow_piece_decode(prefix, number, ftk_buffer_span(object), piece_out);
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
