/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_schema.c -- a batch's operations that define and list the schema. */
#include <string.h>

#include "batch/batch_feed.h"
#include "batch/batch_internal.h"
#include "kiln_expiry.h"
#include "protocol/partitions/partition_schema.h"

/* ---- containers and fields ---- */

static ftk_status
run_container(struct batch_step *step)
{
    char name[KILN_NAME_MAX + 1];
    ftk_status rc = batch__name(step->arguments[0], name);

    if (rc == FTK_OK)
        rc = kiln_container_define(step->txn, name, &step->container);
    return batch__ok_reply(step, rc);
}

static ftk_status
run_versions(struct batch_step *step)
{
    return batch__ok_reply(step, kiln_container_keep_versions(step->txn, step->container, 0));
}

static ftk_status
run_drop_container(struct batch_step *step)
{
    return batch__ok_reply(step, kiln_container_drop(step->txn, step->container));
}

/* It has no effect without partitions, so that one program fits every database. */
static ftk_status
run_partition_key(struct batch_step *step)
{
    char name[KILN_NAME_MAX + 1];
    kiln_field field;
    kiln_type type;
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[1], name));
    FTK_TRY(kiln_container_field_find(step->txn, step->container, name, &field, &type));
    if (type != KILN_TEXT && type != KILN_INT && type != KILN_BYTES)
        rc = FTK_FAIL(FTK_INVALID, "a partition key has type text, int or bytes; '%.80s' has %s",
                      name, partition_type_name((enum partition_type)type));
out:
    return batch__ok_reply(step, rc);
}

/* The arguments are the name and the type.  Container 0: the field is shared. */
static ftk_status
field_define(struct batch_step *step, kiln_container container, const struct ftk_span *arguments)
{
    char name[KILN_NAME_MAX + 1];
    enum partition_type type = partition_type_find(arguments[1]);
    kiln_field field;
    ftk_status rc;

    if (type == 0)
        return FTK_FAIL(FTK_INVALID,
                        "a type is text, int, double, bool, bytes, datetime, group or any");
    FTK_TRY(batch__name(arguments[0], name));
    FTK_TRY(kiln_container_field_define(step->txn, container, name, (kiln_type)type,
                                        container != 0 ? KILN_FIELD_LOCAL : 0, &field));
    resp_integer(step->out, field);
out:
    return rc;
}

static ftk_status
run_field(struct batch_step *step)
{
    return field_define(step, 0, step->arguments);
}

static ftk_status
run_local_field(struct batch_step *step)
{
    return field_define(step, step->container, step->arguments + 1);
}

/* ---- indexes ---- */

/* Take the text before the next `separator`, and the separator. */
static struct ftk_span
piece_take(struct ftk_reader *reader, uint8_t separator)
{
    struct ftk_span piece;
    size_t size = 0;

    while (size < reader->left.size && reader->left.bytes[size] != separator)
        size++;
    piece = ftk_reader_span(reader, size);
    if (reader->left.size > 0)
        ftk_reader_u8(reader);
    return piece;
}

/* Take ":TRANSFORM" off the end of a part, unless the whole is the name of a field. */
static ftk_status
transform_take(struct batch_step *step, struct ftk_span *text, kiln_index_part *part)
{
    const uint8_t *colon = text->size > 0 ? memrchr(text->bytes, ':', text->size) : NULL;
    char name[KILN_NAME_MAX + 1];
    uint32_t transform;
    size_t size;
    ftk_status rc;

    if (colon == NULL || batch__field(step, *text, &part->field) == FTK_OK)
        return FTK_OK;
    size = (size_t)(colon - text->bytes);
    FTK_TRY(batch__name((struct ftk_span){colon + 1, text->size - size - 1}, name));
    FTK_TRY(kiln_transform_find(name, &transform));
    part->flags |= transform;
    text->size = size;
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc; /* the colon may be in the name of a nested field */
}

/* A part is [-][GROUP.]NAME[:TRANSFORM].  A top-level field with a dot in its name is preferred. */
static ftk_status
part_take(struct batch_step *step, struct ftk_span text, kiln_field path[KILN_RECORD_DEPTH_MAX],
          kiln_index_part *part)
{
    struct ftk_reader reader = {.left = text};
    ftk_status rc;

    if (text.size > 0 && text.bytes[0] == '-' && ftk_reader_u8(&reader) != 0)
        part->flags = KILN_DESCENDING;
    FTK_TRY(transform_take(step, &reader.left, part));
    rc = batch__field(step, reader.left, &part->field);
    if (rc == FTK_OK || reader.left.size == 0 || text.bytes[text.size - 1] == '.')
        goto out;
    part->path = path;
    FTK_TRY(batch__field(step, piece_take(&reader, '.'), &part->field));
    while (reader.left.size > 0) {
        if (part->path_count == KILN_RECORD_DEPTH_MAX)
            FTK_TRY(FTK_FAIL(FTK_INVALID, "a path has at most %d groups", KILN_RECORD_DEPTH_MAX));
        path[part->path_count++] = part->field;
        FTK_TRY(batch__field(step, piece_take(&reader, '.'), &part->field));
    }
out:
    return rc;
}

ftk_status
batch__parts(struct batch_step *step, struct ftk_span text, struct batch_parts *parts)
{
    struct ftk_reader list = {.left = text};
    ftk_status rc = FTK_OK;

    *parts = (struct batch_parts){0};
    for (uint32_t n = 0; rc == FTK_OK && list.left.size > 0; n = ++parts->count) {
        if (n == KILN_INDEX_PARTS_MAX)
            return FTK_FAIL(FTK_INVALID, "an index has at most %d parts", KILN_INDEX_PARTS_MAX);
        rc = part_take(step, piece_take(&list, ','), parts->paths[n], &parts->at[n]);
    }
    return rc;
}

static ftk_status
index_define(struct batch_step *step, uint32_t flags)
{
    struct batch_parts parts;
    char name[KILN_NAME_MAX + 1];
    kiln_index_options options = {sizeof(options), name, step->container, parts.at, 0, flags};
    kiln_index index;
    ftk_status rc;

    FTK_TRY(batch__name(step->arguments[1], name));
    FTK_TRY(batch__parts(step, step->arguments[2], &parts));
    options.part_count = parts.count;
    rc = batch__ok_reply(step, kiln_index_define(step->txn, &options, &index));
out:
    return rc;
}

static ftk_status
run_index(struct batch_step *step)
{
    return index_define(step, 0);
}

static ftk_status
run_unique(struct batch_step *step)
{
    return index_define(step, KILN_UNIQUE);
}

static ftk_status
run_build_index(struct batch_step *step)
{
    return index_define(step, KILN_BACKGROUND);
}

static ftk_status
run_build_unique(struct batch_step *step)
{
    return index_define(step, KILN_UNIQUE | KILN_BACKGROUND);
}

static ftk_status
run_drop_index(struct batch_step *step)
{
    kiln_index index = 0;
    ftk_status rc = batch__index(step, &index);

    return rc != FTK_OK ? rc : batch__ok_reply(step, kiln_index_drop(step->txn, index));
}

/* ---- the listing ---- */

/* The rows of one list. */
struct listing {
    struct batch_step *step;
    struct ftk_buffer rows;
    struct resp_out out; /* to `rows` */
    uint64_t count;
    ftk_status status;
    bool has_feed; /* some source has one */
};

static void
text_member(struct listing *listing, const char *name, const char *text)
{
    resp_text(listing->out, name);
    if (text != NULL)
        resp_text(listing->out, text);
    else
        resp_null(listing->out);
}

static void
number_member(struct listing *listing, const char *name, uint64_t number)
{
    resp_text(listing->out, name);
    resp_integer(listing->out, (int64_t)number);
}

static void
container_member(struct listing *listing, kiln_container container)
{
    char name[KILN_NAME_MAX + 1] = "";

    if (container != 0 && listing->status == FTK_OK)
        listing->status = kiln_container_name(listing->step->txn, container, name, sizeof(name));
    text_member(listing, "container", container != 0 ? name : NULL);
}

static void
row_begin(struct listing *listing, const char *name, uint64_t members)
{
    listing->count++;
    resp_map(listing->out, 1 + members);
    text_member(listing, "name", name);
}

/* Returns nonzero to stop the listing. */
static int
row_end(struct listing *listing)
{
    if (listing->step->out.buffer->size + listing->rows.size > BATCH_REPLY_MAX)
        listing->status = FTK_ANSWER(FTK_TOOBIG, "the schema exceeds the size limit of a reply");
    return listing->status != FTK_OK;
}

static void
key_member(struct listing *listing, kiln_container container)
{
    kiln_field key = batch__key_of(listing->step, container);
    char name[KILN_NAME_MAX + 1] = "";

    if (key != 0 && listing->status == FTK_OK)
        listing->status = kiln_field_name(listing->step->txn, key, name, sizeof(name));
    text_member(listing, "partition_key", key != 0 ? name : NULL);
}

/* The mode of a source's feed; NULL: it is off. */
static const char *
feed_mode(struct listing *listing, kiln_container container, kiln_coll coll)
{
    kiln_feed_info feed = KILN_FEED_INFO_INIT;

    if (listing->status == FTK_OK && listing->has_feed)
        listing->status = kiln_feed_describe(listing->step->txn, container, coll, &feed);
    return feed.mode == KILN_FEED_OFF ? NULL : feed.mode == KILN_FEED_OLD ? "old" : "on";
}

static int
container_row(void *context, const kiln_container_info *info)
{
    struct listing *listing = context;
    bool partitioned = listing->step->rules.count > 0;
    kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn = listing->step->txn;
    kiln_expiry_info expiry = KILN_EXPIRY_INFO_INIT;
    char field[KILN_NAME_MAX + 1] = "";
    uint64_t count = 0;
    const char *feed;

    listing->status = kiln_container_count(txn, info->container, &count);
    if (listing->status == FTK_OK)
        listing->status =
            kiln_container_compression(txn, info->container, KILN_MEASURE_NONE, &compression);
    if (listing->status == FTK_OK)
        listing->status = kiln_container_expiry(txn, info->container, &expiry);
    if (expiry.field != 0)
        listing->status = kiln_field_name(txn, expiry.field, field, sizeof(field));
    feed = feed_mode(listing, info->container, 0);
    row_begin(listing, info->name,
              (partitioned ? 3 : 2) + compression.enabled + (feed != NULL) +
                  3 * (expiry.field != 0));
    number_member(listing, "records", count);
    number_member(listing, "versions", (info->flags & KILN_CONTAINER_VERSIONS) != 0);
    if (partitioned)
        key_member(listing, info->container);
    if (compression.enabled)
        number_member(listing, "compressed", 1);
    if (feed != NULL)
        text_member(listing, "feed", feed);
    if (expiry.field != 0) {
        text_member(listing, "expiry_field", field);
        number_member(listing, "expiry_seconds", expiry.after_seconds);
        number_member(listing, "expiry_lag", expiry.lag_seconds);
    }
    return row_end(listing);
}

static int
field_row(void *context, const kiln_field_info *info)
{
    struct listing *listing = context;

    row_begin(listing, info->name, 3);
    number_member(listing, "number", info->field);
    text_member(listing, "type", partition_type_name((enum partition_type)info->type));
    container_member(listing, info->container);
    return row_end(listing);
}

static void
parts_member(struct listing *listing, const kiln_index_info *info)
{
    struct ftk_buffer *text = &listing->step->text;
    char name[KILN_NAME_MAX + 1] = "";

    ftk_buffer_clear(text);
    for (uint32_t i = 0; i < info->part_count; i++) {
        const kiln_index_part *part = &info->parts[i];

        ftk_buffer_printf(text, "%s%s", i > 0 ? "," : "", part->flags & KILN_DESCENDING ? "-" : "");
        for (uint32_t n = 0; n <= part->path_count && listing->status == FTK_OK; n++) {
            listing->status = kiln_field_name(listing->step->txn,
                                              n < part->path_count ? part->path[n] : part->field,
                                              name, sizeof(name));
            ftk_buffer_printf(text, "%s%s", n > 0 ? "." : "", name);
        }
        if ((part->flags & KILN_TRANSFORM_MASK) != 0)
            ftk_buffer_printf(text, ":%s", kiln_transform_name(part->flags & KILN_TRANSFORM_MASK));
    }
    listing->rows.failed |= text->failed;
    resp_text(listing->out, "fields");
    resp_bulk(listing->out, text->bytes, text->size);
}

static int
index_row(void *context, const kiln_index_info *info)
{
    static const char *const states[] = {"ready", "building", "suspended", "failed"};
    struct listing *listing = context;

    row_begin(listing, info->name, 7 + (info->state == KILN_INDEX_FAILED));
    container_member(listing, info->container);
    parts_member(listing, info);
    number_member(listing, "unique", (info->flags & KILN_UNIQUE) != 0);
    text_member(listing, "state", states[info->state]);
    number_member(listing, "records_done", info->records_done);
    number_member(listing, "records_total", info->records_total);
    text_member(listing, "reason", info->state == KILN_INDEX_FAILED ? info->reason : NULL);
    if (info->state == KILN_INDEX_FAILED)
        text_member(listing, "failure", kiln_status_name(info->failure));
    return row_end(listing);
}

static ftk_status
collection_rows(struct listing *listing)
{
    char name[KILN_COLLECTION_NAME_MAX + 1];
    kiln_txn *txn = listing->step->txn;
    kiln_coll coll = 0;
    ftk_status rc;

    while ((rc = kiln_coll_next(txn, coll, name, sizeof(name), &coll)) == FTK_OK) {
        kiln_compression_info compression = KILN_COMPRESSION_INFO_INIT;
        uint64_t count = 0;
        const char *feed;

        if (batch__is_reserved(listing->step, name))
            continue;
        listing->status = kiln_coll_count(txn, coll, &count);
        if (listing->status == FTK_OK)
            listing->status = kiln_coll_compression(txn, coll, KILN_MEASURE_NONE, &compression);
        feed = feed_mode(listing, 0, coll);
        row_begin(listing, name, 1 + compression.enabled + (feed != NULL));
        number_member(listing, "keys", count);
        if (compression.enabled)
            number_member(listing, "compressed", 1);
        if (feed != NULL)
            text_member(listing, "feed", feed);
        if (row_end(listing))
            break;
    }
    return rc;
}

/* Add the gathered rows to the reply.  `status` is that of the iteration. */
static ftk_status
list_end(struct listing *listing, const char *name, ftk_status status)
{
    if (listing->status != FTK_OK)
        return listing->status == FTK_TOOBIG ? batch__too_big() : listing->status;
    resp_text(listing->step->out, name);
    status = batch__list_reply(listing->step, status, &listing->rows, listing->count);
    ftk_buffer_clear(&listing->rows);
    listing->count = 0;
    return status;
}

/* It is a list, because a client merges each entry of the partitions' replies as one. */
static ftk_status
feed_list(struct listing *listing, const kiln_feed_info *feed)
{
    row_begin(listing, "feed", 5);
    number_member(listing, "keep_seconds", feed->keep_seconds);
    number_member(listing, "keep_bytes", feed->keep_bytes);
    number_member(listing, "changes", feed->changes);
    number_member(listing, "bytes", feed->bytes);
    number_member(listing, "oldest_ms", feed->oldest_ns / 1000000);
    return list_end(listing, "feed", FTK_OK);
}

static ftk_status
run_schema(struct batch_step *step)
{
    struct listing listing = {.step = step, .out = {&listing.rows, step->out.resp3}};
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    bool shows_feed;
    ftk_status rc;

    FTK_TRY(kiln_feed_describe(step->txn, 0, 0, &feed));
    listing.has_feed = feed.sources > 0;
    shows_feed = listing.has_feed || feed.keep_seconds != BATCH_FEED_SECONDS ||
                 feed.keep_bytes != BATCH_FEED_BYTES;
    resp_map(step->out, 4 + shows_feed);
    FTK_TRY(list_end(&listing, "collections", collection_rows(&listing)));
    FTK_TRY(
        list_end(&listing, "containers", kiln_container_each(step->txn, container_row, &listing)));
    FTK_TRY(list_end(&listing, "fields", kiln_field_each(step->txn, field_row, &listing)));
    FTK_TRY(list_end(&listing, "indexes", kiln_index_each(step->txn, index_row, &listing)));
    if (shows_feed)
        rc = feed_list(&listing, &feed);
out:
    ftk_buffer_release(&listing.rows);
    return rc;
}

const batch_runner batch__schema_runners[BATCH_OPS] = {
    [BATCH_OP_CONTAINER] = run_container,
    [BATCH_OP_VERSIONS] = run_versions,
    [BATCH_OP_COMPRESS] = batch__compress_run,
    [BATCH_OP_KEYCOMPRESS] = batch__key_compress_run,
    [BATCH_OP_FEED] = batch__feed_run,
    [BATCH_OP_KEYFEED] = batch__key_feed_run,
    [BATCH_OP_FEEDKEEP] = batch__feed_keep_run,
    [BATCH_OP_CHANGES] = batch__changes_run,
    [BATCH_OP_PARTITIONKEY] = run_partition_key,
    [BATCH_OP_FIELD] = run_field,
    [BATCH_OP_LOCALFIELD] = run_local_field,
    [BATCH_OP_INDEX] = run_index,
    [BATCH_OP_UNIQUE] = run_unique,
    [BATCH_OP_BUILDINDEX] = run_build_index,
    [BATCH_OP_BUILDUNIQUE] = run_build_unique,
    [BATCH_OP_DROPCONTAINER] = run_drop_container,
    [BATCH_OP_DROPINDEX] = run_drop_index,
    [BATCH_OP_SCHEMA] = run_schema,
};
