/* SPDX-License-Identifier: Apache-2.0 */
/* utils/objects/objects_s3.c -- a prefix in an S3 bucket as an object store. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ftk/mem.h"
#include "ftk/random.h"
#include "ftk/text.h"
#include "utils/objects/s3_internal.h"

enum {
    KEY_BYTES_MAX = 1024,
    /* An upload has at most 10,000 parts of 5 MiB to 5 GiB.  R2 requires that all but the last
     * have one size. */
    PARTS_MAX = 10000,
    PART_BYTES_MIN = 8 << 20,
};

struct s3_writer {
    struct objects_writer base;
    struct ftk_buffer part; /* not sent yet */
    struct ftk_buffer list; /* the XML that names the parts that were sent */
    uint32_t part_count;
    char *upload_id; /* NULL unless a multipart upload is open */
    char mark[17];
};

struct s3_reader {
    struct objects_reader base;
    struct s3_request request; /* its reply holds the bytes from `start` */
    uint64_t start;
    char etag[S3_HEADER_BYTES];
};

static struct s3_store *
s3_of(struct objects *store)
{
    FTK_ASSERT(store->kind == &objects__s3);
    return (struct s3_store *)store;
}

static ftk_status
malformed(const struct objects *store, const char *reply)
{
    return FTK_FAIL(FTK_IO, "%s: the server sent a malformed %s", store->target, reply);
}

/* Servers and libcurl would rewrite a path with the parts "", "." or "..". */
static bool
prefix_is_valid(const char *prefix)
{
    for (const char *at = prefix; *at != '\0'; at += ftk_utf8_bytes(at))
        if ((unsigned char)*at < ' ' || ftk_utf8_bytes(at) == 0 ||
            ((at == prefix || at[-1] == '/') && strspn(at, ".") <= 2 && at[strspn(at, ".")] == '/'))
            return false;
    return true;
}

/* A wrong URL is not quoted, because it may contain credentials. */
static ftk_status
s3_open(struct objects *base)
{
    struct s3_store *store = s3_of(base);
    const char *bucket = base->target + strlen("s3://");
    size_t size = strspn(bucket, OBJECTS_NAME_CHARACTERS);
    const char *prefix = bucket + size + (bucket[size] == '/');
    size_t prefix_size = strlen(prefix);
    ftk_status rc;

    ftk_mutex_init(&store->renew_mutex);
    ftk_mutex_init(&store->mutex);
    if (size == 0 || size >= sizeof(store->bucket) || bucket[0] == '.' ||
        (bucket[size] != '\0' && bucket[size] != '/'))
        return FTK_FAIL(FTK_INVALID, "an S3 URL is s3://BUCKET/PREFIX, without credentials or a "
                                     "port; set AWS_ENDPOINT_URL to choose a server");
    memcpy(store->bucket, bucket, size);
    while (prefix_size > 0 && prefix[prefix_size - 1] == '/')
        prefix_size--;
    if (prefix_size >= KEY_BYTES_MAX - OBJECTS_NAME_BYTES_MAX)
        return FTK_FAIL(FTK_INVALID, "the prefix of an S3 URL is limited to %d bytes",
                        KEY_BYTES_MAX - OBJECTS_NAME_BYTES_MAX - 1);
    snprintf(store->prefix, sizeof(store->prefix), "%.*s%s", (int)prefix_size, prefix,
             prefix_size > 0 ? "/" : "");
    if (!prefix_is_valid(store->prefix))
        return FTK_FAIL(FTK_INVALID, "the prefix of an S3 URL must be UTF-8 without control "
                                     "characters, and no part of it may be empty, '.' or '..'");
    FTK_TRY(s3_settings_load(store));
    FTK_TRY(s3_curl_load());
    FTK_TRY(s3_xml_load());
out:
    return rc;
}

static void
s3_close(struct objects *base)
{
    s3_connections_close(s3_of(base));
    ftk_mutex_release(&s3_of(base)->mutex);
    ftk_mutex_release(&s3_of(base)->renew_mutex);
}

static ftk_status
s3_remove(struct objects *base, const char *name)
{
    struct s3_request request = {.verb = "delete", .method = "DELETE", .name = name};
    ftk_status rc = s3_send(s3_of(base), &request);

    s3_request_release(&request);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- listing --------------------------------------------------------------------------------- */

static void
key_add(struct s3_request *request, const char *parameter, const struct s3_store *store,
        const char *name)
{
    char key[2 * KEY_BYTES_MAX];

    snprintf(key, sizeof(key), "%s%s", store->prefix, name);
    s3_query_add(request, parameter, key);
}

/*
 * Let the server start shortly before `after`; page_take drops the surplus.
 *
 * SeaweedFS compares the start with the names of folders, without their '/'.  It would omit "a/1"
 * after "a" and after "a-b".  So the start is cut before any character that sorts below '/', and
 * then moved back.  It also omits names unless the prefix is a folder, so others get no start.
 */
static void
start_add(struct s3_request *request, const struct s3_store *store,
          const struct objects_listing *listing)
{
    size_t fixed = strlen(listing->prefix), size = fixed;
    char start[OBJECTS_NAME_BYTES_MAX + 2];

    if (strncmp(listing->after, listing->prefix, fixed) != 0 ||
        (fixed > 0 && listing->prefix[fixed - 1] != '/'))
        return;
    while (listing->after[size] >= '/' && listing->after[size] <= 'z')
        size++;
    while (size > fixed && listing->after[size - 1] == '/')
        size--;
    if (size == fixed || size > OBJECTS_NAME_BYTES_MAX)
        return;
    snprintf(start, sizeof(start), "%.*s%c~", (int)size - 1, listing->after,
             listing->after[size - 1] == '0' ? '.' : listing->after[size - 1] - 1);
    FTK_ASSERT(strcmp(start, listing->after) < 0);
    key_add(request, "start-after", store, start);
}

/* The name of a key, if it begins with `prefix`; else NULL. */
static const char *
name_of(const struct s3_store *store, const char *key, const char *prefix)
{
    size_t size = strlen(store->prefix);

    if (key == NULL || strncmp(key, store->prefix, size) != 0)
        return NULL;
    return strncmp(key + size, prefix, strlen(prefix)) == 0 ? key + size : NULL;
}

/* Append a name with its zero, and a size of 8 bytes, for each entry of the page. */
static ftk_status
page_take(const struct s3_store *store, const struct ftk_buffer *page,
          const struct objects_listing *listing, struct ftk_buffer *entries, size_t *count)
{
    const char *key = NULL, *size = NULL, *name;

    for (struct s3_element element = {0}; s3_xml_next(page, &element);) {
        if (strcmp(element.path, "/ListBucketResult/Contents/Key") == 0)
            key = element.text;
        if (strcmp(element.path, "/ListBucketResult/Contents/Size") == 0)
            size = element.text;
        if (strcmp(element.path, "/ListBucketResult/Contents") != 0)
            continue;
        name = name_of(store, key, listing->prefix);
        if (name == NULL || size == NULL || size[0] == '\0' || size[strspn(size, "0123456789")])
            return malformed(&store->base, "listing");
        /* Consoles mark a folder with an object whose key ends with '/'. */
        if (strcmp(name, listing->after) > 0 && name[strlen(name) - 1] != '/') {
            ftk_buffer_add(entries, name, strlen(name) + 1);
            ftk_buffer_u64(entries, strtoull(size, NULL, 10));
            ++*count;
        }
        key = size = NULL;
    }
    return ftk_buffer_status(entries);
}

static ftk_status
pages_read(struct s3_store *store, const struct objects_listing *listing,
           struct ftk_buffer *entries_out, size_t *count_out)
{
    struct s3_request request = {.verb = "list", .method = "GET", .root = "/ListBucketResult"};
    struct ftk_buffer token = {0};
    ftk_status rc = FTK_OK;

    *count_out = 0;
    while (listing->count_max == 0 || *count_out < listing->count_max) {
        const char *more, *next;

        ftk_buffer_clear(&request.query);
        if (token.size > 0)
            s3_query_add(&request, "continuation-token", (const char *)token.bytes);
        s3_query_add(&request, "list-type", "2");
        key_add(&request, "prefix", store, listing->prefix);
        if (token.size == 0)
            start_add(&request, store, listing);
        FTK_TRY(s3_send(store, &request));
        FTK_TRY(page_take(store, &request.elements, listing, entries_out, count_out));
        more = s3_xml_find(&request.elements, "/ListBucketResult/IsTruncated");
        next = s3_xml_find(&request.elements, "/ListBucketResult/NextContinuationToken");
        if (more != NULL && strcmp(more, "false") == 0)
            break;
        if (next == NULL || strcmp(next, token.size > 0 ? (const char *)token.bytes : "") == 0 ||
            next[0] == '\0')
            FTK_TRY(malformed(&store->base, "listing"));
        ftk_buffer_clear(&token);
        ftk_buffer_printf(&token, "%s", next);
        FTK_TRY(ftk_buffer_status(&token));
    }
out:
    ftk_buffer_release(&token);
    s3_request_release(&request);
    return rc;
}

/* The entries are sorted here, because servers that store folders list "a/b" before "a-b". */
static ftk_status
s3_list(struct objects *base, const struct objects_listing *listing)
{
    struct ftk_buffer entries = {0};
    char **names = NULL;
    size_t count;
    ftk_status rc;

    FTK_TRY(pages_read(s3_of(base), listing, &entries, &count));
    FTK_TRY(objects__names_sort(&entries, count, sizeof(uint64_t), &names));
    for (size_t i = 0; i < count; i++)
        if (i == 0 || strcmp(names[i - 1], names[i]) != 0)
            FTK_TRY(listing->each(listing->context, names[i],
                                  ftk_get_le64((uint8_t *)names[i] + strlen(names[i]) + 1)));
out:
    ftk_free(names);
    ftk_buffer_release(&entries);
    return rc;
}

static ftk_status
upload_abort(struct s3_store *store, const char *name, const char *id, bool cleanup)
{
    struct s3_request request = {
        .verb = "abort the upload of", .method = "DELETE", .name = name, .cleanup = cleanup};
    ftk_status rc;

    s3_query_add(&request, "uploadId", id);
    rc = s3_send(store, &request);
    s3_request_release(&request);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* One page has up to 1,000 uploads.  The next call takes any that are left. */
static ftk_status
s3_discard_unfinished(struct objects *base, const char *prefix)
{
    struct s3_request request = {
        .verb = "list the uploads of", .method = "GET", .root = "/ListMultipartUploadsResult"};
    struct s3_store *store = s3_of(base);
    const char *name = NULL, *id = NULL;
    ftk_status rc;

    key_add(&request, "prefix", store, prefix);
    s3_query_add(&request, "uploads", "");
    FTK_TRY(s3_send(store, &request));
    for (struct s3_element element = {0}; s3_xml_next(&request.elements, &element);) {
        if (strcmp(element.path, "/ListMultipartUploadsResult/Upload/Key") == 0)
            name = name_of(store, element.text, prefix);
        if (strcmp(element.path, "/ListMultipartUploadsResult/Upload/UploadId") == 0)
            id = element.text;
        if (strcmp(element.path, "/ListMultipartUploadsResult/Upload") != 0)
            continue;
        /* Without an id, the request would delete the object. */
        if (name != NULL && id != NULL && id[0] != '\0' && objects__name_is_valid(name))
            FTK_TRY(upload_abort(store, name, id, false));
        name = id = NULL;
    }
out:
    s3_request_release(&request);
    return rc;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Request `size` bytes from `offset`.  The reply may have fewer. */
static ftk_status
range_get(struct s3_store *store, const char *name, uint64_t offset, uint64_t size,
          struct s3_request *request)
{
    char header[64];
    ftk_status rc;

    snprintf(header, sizeof(header), "bytes=%" PRIu64 "-%" PRIu64, offset, offset + size - 1);
    request->verb = "read";
    request->method = "GET";
    request->name = name;
    request->header = (struct s3_header){"Range", header};
    request->ranged = true;
    rc = s3_send(store, request);
    request->header.name = NULL;
    /* The object ends before the offset, which for offset 0 means that it is empty. */
    if (rc == FTK_INVALID && request->status == 416) {
        request->reply.size = 0;
        rc = FTK_OK;
    }
    return rc;
}

/* Fetch the bytes at the reader's offset, and get the size of the object. */
static ftk_status
reader_fill(struct s3_reader *reader, uint64_t *size_out)
{
    struct objects *store = reader->base.store;
    const struct s3_request *request = &reader->request;
    const char *total;
    char expected[32], *end = NULL;
    ftk_status rc;

    *size_out = 0;
    reader->start = reader->base.offset;
    FTK_TRY(range_get(s3_of(store), reader->base.name, reader->start, S3_RANGE_BYTES,
                      &reader->request));
    *size_out = request->reply.size;
    if (request->status == 416 || (request->status == 200 && reader->start == 0))
        goto out;
    snprintf(expected, sizeof(expected), "bytes %" PRIu64 "-", reader->start);
    if ((total = strchr(request->range, '/')) != NULL)
        *size_out = strtoull(total + 1, &end, 10);
    if (request->status != 206 || strncmp(request->range, expected, strlen(expected)) != 0 ||
        end == NULL || *end != '\0' || *size_out < reader->start + request->reply.size)
        rc = malformed(store, "range of an object");
out:
    if (rc != FTK_OK)
        reader->request.reply.size = 0;
    return rc;
}

static ftk_status
s3_reader_open(struct objects_reader *base)
{
    struct s3_reader *reader = (struct s3_reader *)base;
    ftk_status rc = reader_fill(reader, &base->size);

    memcpy(reader->etag, reader->request.etag, sizeof(reader->etag));
    return rc;
}

static ftk_status
s3_read(struct objects_reader *base, void *bytes_out, size_t capacity, size_t *size_out)
{
    struct s3_reader *reader = (struct s3_reader *)base;
    struct ftk_buffer *held = &reader->request.reply;
    uint64_t size;
    ftk_status rc = FTK_OK;

    *size_out = 0;
    if (base->offset == reader->start + held->size) {
        FTK_TRY(reader_fill(reader, &size));
        if (size != base->size || strcmp(reader->etag, reader->request.etag) != 0) {
            held->size = 0;
            FTK_TRY(FTK_FAIL(FTK_CONFLICT, "%s/%s was replaced while it was being read",
                             base->store->target, base->name));
        }
    }
    FTK_ASSERT(base->offset >= reader->start && base->offset < reader->start + held->size);
    size = reader->start + held->size - base->offset;
    *size_out = size < capacity ? (size_t)size : capacity;
    memcpy(bytes_out, held->bytes + (base->offset - reader->start), *size_out);
out:
    return rc;
}

static void
s3_reader_close(struct objects_reader *base)
{
    s3_request_release(&((struct s3_reader *)base)->request);
}

/* ---- writing --------------------------------------------------------------------------------- */

/*
 * Some servers ignore or refuse If-None-Match.  Until this one has been seen to obey it, check for
 * the object first.  The second put, of the same bytes, is the test.
 */
static ftk_status
put_new(struct s3_store *store, struct s3_request *put)
{
    struct s3_request get = {0};
    const bool trusted = store->conditions == S3_OBEYED;
    enum s3_conditions untested = S3_UNTESTED;
    ftk_status rc = trusted ? FTK_NOTFOUND : range_get(store, put->name, 0, 1, &get);

    s3_request_release(&get);
    if (rc != FTK_NOTFOUND)
        return rc == FTK_OK ? FTK_FAIL(FTK_EXISTS, "%s already exists", put->name) : rc;
    if (store->conditions == S3_REFUSED)
        return s3_send(store, put);
    put->header = (struct s3_header){"If-None-Match", "*"};
    rc = s3_send(store, put);
    if (rc == FTK_INVALID && (put->status == 501 || strcmp(put->code, "NotImplemented") == 0)) {
        put->header.name = NULL;
        if ((rc = s3_send(store, put)) == FTK_OK)
            store->conditions = S3_REFUSED;
        return rc;
    }
    if (rc == FTK_INVALID && put->status == 412)
        rc = FTK_FAIL(FTK_EXISTS, "%s already exists", put->name);
    if (rc == FTK_OK && atomic_compare_exchange_strong(&store->conditions, &untested, S3_DOUBTED)) {
        put->cleanup = true;
        (void)s3_send(store, put);
    }
    if (put->status == 412)
        store->conditions = S3_OBEYED;
    return rc;
}

static ftk_status
upload_begin(struct s3_writer *writer)
{
    struct s3_request request = {.verb = "write",
                                 .method = "POST",
                                 .name = writer->base.name,
                                 .root = "/InitiateMultipartUploadResult/UploadId",
                                 .header = {S3_UPLOAD_MARK, writer->mark},
                                 .creates = true};
    const char *id;
    uint64_t random;
    ftk_status rc;

    ftk_random_system(&random, sizeof(random));
    snprintf(writer->mark, sizeof(writer->mark), "%016" PRIx64, random);
    s3_query_add(&request, "uploads", "");
    FTK_TRY(s3_send(s3_of(writer->base.store), &request));
    id = s3_xml_find(&request.elements, request.root);
    rc = id[0] != '\0' ? ftk_strdup(id, &writer->upload_id)
                       : malformed(writer->base.store, "upload id");
    ftk_buffer_printf(&writer->list, "<CompleteMultipartUpload>");
out:
    s3_request_release(&request);
    return rc;
}

static ftk_status
upload_lost(const struct s3_writer *writer)
{
    return FTK_FAIL(FTK_IO, "cannot write %s/%s: the server has discarded the upload",
                    writer->base.store->target, writer->base.name);
}

static ftk_status
part_send(struct s3_writer *writer)
{
    struct s3_request request = {.verb = "write",
                                 .method = "PUT",
                                 .name = writer->base.name,
                                 .body = ftk_buffer_span(&writer->part)};
    char number[16];
    ftk_status rc;

    if (writer->part_count == PARTS_MAX)
        return FTK_FAIL(FTK_TOOBIG, "%s exceeds the size limit of an S3 object", request.name);
    if (writer->upload_id == NULL)
        FTK_TRY(upload_begin(writer));
    snprintf(number, sizeof(number), "%" PRIu32, ++writer->part_count);
    s3_query_add(&request, "partNumber", number);
    s3_query_add(&request, "uploadId", writer->upload_id);
    FTK_TRY(s3_send(s3_of(writer->base.store), &request));
    ftk_buffer_printf(&writer->list, "<Part><PartNumber>%s</PartNumber><ETag>", number);
    for (const char *at = request.etag; *at != '\0'; at++)
        ftk_buffer_printf(&writer->list, strchr("<>&", *at) != NULL ? "&#%d;" : "%c", *at);
    ftk_buffer_printf(&writer->list, "</ETag></Part>");
    ftk_buffer_clear(&writer->part);
    rc = ftk_buffer_status(&writer->list);
out:
    s3_request_release(&request);
    return rc == FTK_NOTFOUND ? upload_lost(writer) : rc;
}

static ftk_status
upload_complete(struct s3_writer *writer)
{
    struct s3_store *store = s3_of(writer->base.store);
    struct s3_request get = {0}, request = {.verb = "write",
                                            .method = "POST",
                                            .name = writer->base.name,
                                            .root = "/CompleteMultipartUploadResult",
                                            .slow = true};
    ftk_status rc;

    ftk_buffer_printf(&writer->list, "</CompleteMultipartUpload>");
    FTK_TRY(ftk_buffer_status(&writer->list));
    request.body = ftk_buffer_span(&writer->list);
    s3_query_add(&request, "uploadId", writer->upload_id);
    rc = s3_send(store, &request);
    /* The upload is gone also if an attempt completed it and its reply was lost. */
    if (rc == FTK_NOTFOUND) {
        rc = range_get(store, request.name, 0, 1, &get);
        if (rc == FTK_NOTFOUND || (rc == FTK_OK && strcmp(get.upload_mark, writer->mark) != 0))
            rc = upload_lost(writer);
    }
    if (rc == FTK_OK) {
        ftk_free(writer->upload_id);
        writer->upload_id = NULL;
    }
out:
    s3_request_release(&get);
    s3_request_release(&request);
    return rc;
}

static ftk_status
s3_writer_open(struct objects_writer *base)
{
    (void)base;
    return FTK_OK;
}

/* A full part is sent only when more bytes follow, so the last part is never empty. */
static ftk_status
s3_write(struct objects_writer *base, struct ftk_span bytes)
{
    struct s3_writer *writer = (struct s3_writer *)base;
    const uint64_t needed = base->expected_bytes / (PARTS_MAX / 2);
    const uint64_t part_bytes = needed > PART_BYTES_MIN ? needed : PART_BYTES_MIN;
    ftk_status rc = FTK_OK;

    while (bytes.size > 0 && rc == FTK_OK) {
        uint64_t space = part_bytes - writer->part.size;
        size_t size = space < bytes.size ? (size_t)space : bytes.size;

        ftk_buffer_add(&writer->part, bytes.bytes, size);
        bytes = (struct ftk_span){bytes.bytes + size, bytes.size - size};
        rc = space == 0 ? part_send(writer) : ftk_buffer_status(&writer->part);
    }
    return rc;
}

static ftk_status
s3_finish(struct objects_writer *base, struct ftk_span last)
{
    struct s3_writer *writer = (struct s3_writer *)base;
    struct s3_request put = {
        .verb = "write", .method = "PUT", .name = base->name, .body = last, .creates = true};
    ftk_status rc;

    FTK_ASSERT(writer->part.size == 0 || (last.size == 0 && !base->only_new));
    if (writer->upload_id != NULL) {
        FTK_TRY(part_send(writer));
        FTK_TRY(upload_complete(writer));
    } else {
        put.body = writer->part.size > 0 ? ftk_buffer_span(&writer->part) : last;
        rc = base->only_new ? put_new(s3_of(base->store), &put) : s3_send(s3_of(base->store), &put);
    }
out:
    s3_request_release(&put);
    return rc;
}

static void
s3_writer_close(struct objects_writer *base)
{
    struct s3_writer *writer = (struct s3_writer *)base;

    if (writer->upload_id != NULL)
        (void)upload_abort(s3_of(base->store), base->name, writer->upload_id, true);
    ftk_free(writer->upload_id);
    ftk_buffer_release(&writer->part);
    ftk_buffer_release(&writer->list);
}

const struct objects_kind objects__s3 = {
    .store_bytes = sizeof(struct s3_store),
    .writer_bytes = sizeof(struct s3_writer),
    .reader_bytes = sizeof(struct s3_reader),
    .open = s3_open,
    .close = s3_close,
    .remove = s3_remove,
    .list = s3_list,
    .discard_unfinished = s3_discard_unfinished,
    .writer_open = s3_writer_open,
    .write = s3_write,
    .finish = s3_finish,
    .writer_close = s3_writer_close,
    .reader_open = s3_reader_open,
    .read = s3_read,
    .reader_close = s3_reader_close,
};
