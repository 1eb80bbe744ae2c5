/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_bundle.c -- the manifest and the paths of a bundle: see kiln_bundle.h. */
#include "utils/cluster/kiln_bundle.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "utils/cluster/kiln_backup_set.h"

#define BUNDLE_MAGIC "kilnclus"

enum {
    BUNDLE_VERSION = 1,
    MAGIC_BYTES = 8,
    CHECKSUM_BYTES = 8,
    PARTS_MAX = 1 << 16,
    MANIFEST_BYTES_MAX = 8 << 20, /* a part takes at most 1 + 63 + 1 + 8 bytes */
};

/* ---- paths ---- */

static ftk_status
path_join(const char *dir, const char *start, const char *name, char path_out[PATH_MAX])
{
    if (snprintf(path_out, PATH_MAX, "%s/%s%s", dir, start, name) >= PATH_MAX)
        return FTK_ANSWER(FTK_INVALID, "the path of the backup is too long");
    return FTK_OK;
}

ftk_status
utils_bundle_path(const char *dir, const char *name, char path_out[PATH_MAX])
{
    if (name[0] == 0)
        return path_join(dir, UTILS_BUNDLE_REDIS, "", path_out);
    return path_join(dir, UTILS_BUNDLE_DATABASES "/", name, path_out);
}

ftk_status
utils_bundle_url(const char *cluster_url, const char *name, struct ftk_buffer *url)
{
    const bool has_slash = cluster_url[strlen(cluster_url) - 1] == '/';

    ftk_buffer_printf(url, "%s%s%s%c", cluster_url, has_slash ? "" : "/", name, 0);
    return ftk_buffer_status(url);
}

bool
utils_is_bundle(const char *path)
{
    char databases[PATH_MAX];

    return utils_is_set(path) && path_join(path, UTILS_BUNDLE_DATABASES, "", databases) == FTK_OK &&
           access(databases, F_OK) == 0;
}

/* ---- parts ---- */

const struct utils_bundle_part *
utils_bundle_find(const struct utils_bundle *bundle, const char *name)
{
    for (uint32_t n = 0; n < bundle->count; n++)
        if (strcmp(bundle->parts[n].name, name) == 0)
            return &bundle->parts[n];
    return NULL;
}

static ftk_status
file_part_read(const char *path, struct utils_bundle_part *part)
{
    kiln_backup_info info = {.size = sizeof(info)};
    uint8_t head[KILN_BACKUP_MANIFEST_BYTES];
    size_t size = sizeof(head);
    uint64_t file_bytes;
    ftk_status rc;

    FTK_TRY(utils_file_start_read(path, head, &size, &file_bytes));
    part->id = ftk_checksum(head, size, 0);
    if (kiln_backup_info_decode(head, size, &info) != KILN_OK)
        FTK_TRY(FTK_FAIL(FTK_CORRUPT, "%.150s is damaged, or is no backup", path));
    part->incremental = (info.flags & KILN_BACKUP_INCREMENTAL) != 0;
out:
    return rc;
}

ftk_status
utils_bundle_part_read(const char *dir, struct utils_bundle_part *part)
{
    char path[PATH_MAX];
    struct utils_set set;
    ftk_status rc = utils_bundle_path(dir, part->name, path);

    if (rc != FTK_OK)
        return rc;
    if (!utils_is_set(path))
        return file_part_read(path, part);
    rc = utils_set_read(path, &set);
    part->id = set.id;
    part->incremental = set.since != 0;
    utils_set_release(&set);
    return rc;
}

/* ---- the manifest ---- */

ftk_status
utils_bundle_write(struct utils_bundle *bundle)
{
    struct ftk_buffer bytes = {0};
    char path[PATH_MAX];
    ftk_status rc;

    FTK_ASSERT(bundle->count > 0 && bundle->count <= PARTS_MAX && bundle->parts[0].name[0] == 0);
    ftk_buffer_add(&bytes, BUNDLE_MAGIC, MAGIC_BYTES);
    ftk_buffer_u32(&bytes, BUNDLE_VERSION);
    ftk_buffer_u32(&bytes, bundle->count);
    ftk_buffer_u64(&bytes, bundle->begun_ns);
    ftk_buffer_u64(&bytes, bundle->since);
    ftk_buffer_u8(&bytes, bundle->has_redis_data);
    for (uint32_t n = 0; n < bundle->count; n++) {
        const struct utils_bundle_part *part = &bundle->parts[n];

        ftk_buffer_u8(&bytes, (uint8_t)strlen(part->name));
        ftk_buffer_add(&bytes, part->name, strlen(part->name));
        ftk_buffer_u8(&bytes, part->incremental);
        ftk_buffer_u64(&bytes, part->id);
    }
    bundle->id = ftk_checksum(bytes.bytes, bytes.size, 0);
    ftk_buffer_u64(&bytes, bundle->id);
    FTK_TRY(ftk_buffer_status(&bytes));
    FTK_TRY(path_join(bundle->path, UTILS_BUNDLE_MANIFEST, "", path));
    rc = utils_file_write(path, ftk_buffer_span(&bytes));
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static ftk_status
damaged(const struct utils_bundle *bundle)
{
    return FTK_FAIL(FTK_CORRUPT, "the manifest of %.150s is damaged", bundle->path);
}

/* A name becomes a path, so only that of a database passes. */
static bool
part_decode(struct ftk_reader *reader, bool is_first, struct utils_bundle_part *part)
{
    const struct ftk_span text = ftk_reader_span(reader, ftk_reader_u8(reader));
    struct partition_name name;

    part->incremental = ftk_reader_u8(reader) != 0;
    part->id = ftk_reader_u64(reader);
    if (is_first)
        return text.size == 0;
    if (partition_name_parse(text, &name) != FTK_OK || name.partition != PARTITION_NONE)
        return false;
    memcpy(part->name, name.database, sizeof(part->name));
    return true;
}

static ftk_status
manifest_decode(struct ftk_span bytes, struct utils_bundle *bundle)
{
    struct ftk_reader reader = {.left = bytes};
    const struct ftk_span magic = ftk_reader_span(&reader, MAGIC_BYTES);
    const uint32_t version = ftk_reader_u32(&reader), count = ftk_reader_u32(&reader);
    ftk_status rc;

    if (reader.failed || memcmp(magic.bytes, BUNDLE_MAGIC, MAGIC_BYTES) != 0)
        return damaged(bundle);
    if (version != BUNDLE_VERSION)
        return FTK_FAIL(FTK_VERSION, "%.150s has format version %" PRIu32 ": upgrade kiln",
                        bundle->path, version);
    if (count == 0 || count > PARTS_MAX)
        return damaged(bundle);
    bundle->begun_ns = ftk_reader_u64(&reader);
    bundle->since = ftk_reader_u64(&reader);
    bundle->has_redis_data = ftk_reader_u8(&reader) != 0;
    FTK_TRY(FTK_NEW_ARRAY(&bundle->parts, count));
    bundle->count = count;
    for (uint32_t n = 0; n < count; n++)
        if (!part_decode(&reader, n == 0, &bundle->parts[n]))
            FTK_TRY(damaged(bundle));
    bundle->id = ftk_reader_u64(&reader);
    if (!ftk_reader_ended(&reader) ||
        bundle->id != ftk_checksum(bytes.bytes, bytes.size - CHECKSUM_BYTES, 0))
        rc = damaged(bundle);
out:
    return rc;
}

ftk_status
utils_bundle_read(const char *path, struct utils_bundle *bundle_out)
{
    size_t size = MANIFEST_BYTES_MAX;
    char manifest[PATH_MAX];
    uint8_t *bytes = NULL;
    uint64_t file_bytes;
    ftk_status rc;

    *bundle_out = (struct utils_bundle){.path = path};
    if (access(path, F_OK) != 0)
        return utils_file_fail(path);
    if (!utils_is_bundle(path))
        return FTK_FAIL(FTK_FOREIGN, "%.150s is not a backup of a cluster and its databases", path);
    FTK_TRY(path_join(path, UTILS_BUNDLE_MANIFEST, "", manifest));
    FTK_TRY(ftk_alloc(size, (void **)&bytes));
    FTK_TRY(utils_file_start_read(manifest, bytes, &size, &file_bytes));
    rc = manifest_decode((struct ftk_span){bytes, size}, bundle_out);
out:
    ftk_free(bytes);
    return rc;
}

void
utils_bundle_release(struct utils_bundle *bundle)
{
    ftk_free(bundle->parts);
    bundle->parts = NULL;
    bundle->count = 0;
}

/* ---- output ---- */

static int
json_show(const struct utils_call *call, const struct utils_bundle *bundle, const char *time,
          bool verified)
{
    json_t *names = json_array();

    for (uint32_t n = 1; n < bundle->count; n++)
        if (json_array_append_new(names, json_string(bundle->parts[n].name)) != 0) {
            json_decref(names);
            return utils_complain(call, "out of memory for JSON");
        }
    return utils_json_print(call, json_pack("{sb so sb ss sb}", "ok", true, "databases", names,
                                            "incremental", bundle->since != 0, "begun", time,
                                            "verified", verified));
}

int
utils_bundle_show(const struct utils_call *call, const struct utils_bundle *bundle, bool verified)
{
    const kiln_item begun = {.type = KILN_DATETIME, .integer = (int64_t)(bundle->begun_ns / 1000)};
    char time[64] = "";
    size_t time_size;

    (void)kiln_item_to_text(&begun, time, sizeof(time), &time_size);
    if (utils_given(call, UTILS_JSON))
        return json_show(call, bundle, time, verified);
    printf("%s: %s backup of a cluster\n", bundle->path,
           bundle->since != 0 ? "incremental" : "full");
    printf("begun:    %s\n", time);
    for (uint32_t n = 0; n < bundle->count; n++)
        printf("%-9s %s%s%s\n", verified ? "verified:" : "saved:",
               n == 0 ? "the Redis data and the users" : "database ", bundle->parts[n].name,
               bundle->parts[n].incremental ? ", incremental" : "");
    return UTILS_OK;
}
