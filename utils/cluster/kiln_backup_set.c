/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_backup_set.c -- see kiln_backup_set.h. */
#include "utils/cluster/kiln_backup_set.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ftk/checksum.h"
#include "ftk/datetime.h"
#include "ftk/descriptor.h"
#include "ftk/disk.h"
#include "ftk/json.h"
#include "ftk/mem.h"
#include "ftk/number.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_terminal.h"
#include "utils/cluster/kiln_set_seal.h"

#define SET_MAGIC "kilnpart"

enum {
    SET_VERSION = 1,
    SET_VERSION_SHARES = 2, /* for a database that was split */
    SET_VERSION_SEALED = 3, /* for an encrypted one */
};
enum { MAGIC_BYTES = 8, MANIFEST_BYTES_MAX = 256 << 10 };

/* ---- files ---- */

ftk_status
utils_file_fail(const char *path)
{
    return FTK_FAIL_OS(ftk_status_of_errno(errno), errno, "%.150s: %s", path, strerror(errno));
}

ftk_status
utils_set_path(const struct utils_set *set, uint32_t partition, char path_out[PATH_MAX])
{
    int size = partition == PARTITION_NONE
                   ? snprintf(path_out, PATH_MAX, "%s/manifest", set->path)
                   : snprintf(path_out, PATH_MAX, "%s/%" PRIu32 ".backup", set->path, partition);

    return size < PATH_MAX ? FTK_OK : FTK_ANSWER(FTK_INVALID, "the path of the backup is too long");
}

bool
utils_is_set(const char *path)
{
    char manifest[PATH_MAX];

    return utils_set_path(&(struct utils_set){.path = path}, PARTITION_NONE, manifest) == FTK_OK &&
           access(manifest, F_OK) == 0;
}

ftk_status
utils_file_start_read(const char *path, uint8_t *bytes, size_t *size_inout,
                      uint64_t *file_bytes_out)
{
    int descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    size_t size = 0, part = 1;
    struct stat kind;
    ftk_status rc = FTK_OK;

    if (descriptor < 0)
        return utils_file_fail(path);
    if (fstat(descriptor, &kind) != 0 || !S_ISREG(kind.st_mode))
        FTK_TRY(FTK_FAIL(FTK_FOREIGN, "%.200s is not a regular file", path));
    for (; part > 0 && size < *size_inout; size += part)
        FTK_TRY(ftk_descriptor_read(descriptor, bytes + size, *size_inout - size, &part));
    *size_inout = size;
    *file_bytes_out = (uint64_t)kind.st_size;
out:
    close(descriptor);
    return rc;
}

ftk_status
utils_file_write(const char *path, struct ftk_span bytes)
{
    const int descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    ftk_status rc;

    if (descriptor < 0)
        return utils_file_fail(path);
    rc = ftk_descriptor_write(descriptor, bytes.bytes, bytes.size);
    if (rc == FTK_OK && fsync(descriptor) != 0)
        rc = utils_file_fail(path);
    close(descriptor);
    return rc;
}

ftk_status
utils_name_sync(const char *path)
{
    const char *slash = strrchr(path, '/');
    struct ftk_dir *dir = NULL;
    char parent[PATH_MAX] = ".";
    ftk_status rc;

    if (slash != NULL)
        snprintf(parent, sizeof(parent), "%.*s", (int)(slash + 1 - path), path);
    rc = ftk_dir_open(ftk_disk_native(), parent, &dir);
    if (rc == FTK_OK)
        rc = ftk_dir_sync(dir);
    ftk_dir_close(dir);
    return rc;
}

ftk_status
utils_directory_create(const char *path, const struct utils_contents *contents)
{
    size_t size = strlen(path);
    char partial[PATH_MAX];
    struct ftk_error cause;
    int descriptor;
    ftk_status rc;

    while (size > 1 && path[size - 1] == '/')
        size--;
    if (access(path, F_OK) == 0)
        return FTK_FAIL(FTK_EXISTS, "%.200s already exists and will not be overwritten", path);
    if (snprintf(partial, PATH_MAX, "%.*s.partial", (int)size, path) >= PATH_MAX)
        return FTK_ANSWER(FTK_INVALID, "the path of the backup is too long");
    if ((mkdir(partial, 0700) != 0 && errno != EEXIST) ||
        (descriptor = open(partial, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW)) < 0)
        return utils_file_fail(partial);
    if (flock(descriptor, LOCK_EX | LOCK_NB) != 0) {
        close(descriptor);
        return FTK_FAIL(FTK_INUSE, "another backup is writing %.200s", partial);
    }
    contents->remove(partial);
    rc = contents->write(contents->context, partial);
    if (rc == FTK_OK && (fsync(descriptor) != 0 || rename(partial, path) != 0))
        rc = utils_file_fail(path);
    if (rc != FTK_OK) {
        ftk_error_copy(&cause, rc);
        contents->remove(partial);
        rmdir(partial);
        ftk_error_set(&cause);
    }
    close(descriptor);
    return rc != FTK_OK ? rc : utils_name_sync(partial);
}

static ftk_status
part_check(const struct utils_set *set, uint32_t partition, bool whole,
           uint8_t head_out[KILN_BACKUP_MANIFEST_BYTES])
{
    const struct utils_set_part *part = &set->parts[partition];
    size_t size = KILN_BACKUP_MANIFEST_BYTES;
    char path[PATH_MAX];
    uint64_t bytes = 0;
    ftk_status rc;

    FTK_ASSERT(set->parts != NULL && partition < set->count);
    FTK_TRY(utils_set_path(set, partition, path));
    FTK_TRY(utils_file_start_read(path, head_out, &size, &bytes));
    if (whole && bytes != part->bytes)
        rc = FTK_FAIL(FTK_CORRUPT, "%.150s has %" PRIu64 " bytes, but the manifest says %" PRIu64,
                      path, bytes, part->bytes);
    else if (ftk_checksum(head_out, size, 0) != part->head)
        rc = FTK_FAIL(FTK_CORRUPT, "%.150s is damaged, or is not the file that the manifest lists",
                      path);
    else if (!set->sealed && size == KILN_BACKUP_MANIFEST_BYTES && set_part_is_marked(head_out))
        rc = FTK_FAIL(FTK_CORRUPT,
                      "%.150s was saved with an encrypted manifest, which a plain one has replaced",
                      path);
out:
    return rc;
}

ftk_status
utils_set_head(const struct utils_set *set, uint32_t partition,
               uint8_t head_out[KILN_BACKUP_MANIFEST_BYTES])
{
    return part_check(set, partition, false, head_out);
}

/* ---- the manifest ---- */

/* All that precedes the message of a sealed set, or the checksum of another. */
static void
fields_encode(const struct utils_set *set, struct ftk_buffer *bytes)
{
    const bool has_shares = set->parts[0].share.modulus != 0;

    ftk_buffer_add(bytes, SET_MAGIC, MAGIC_BYTES);
    ftk_buffer_u32(bytes, set->sealed  ? SET_VERSION_SEALED
                          : has_shares ? SET_VERSION_SHARES
                                       : SET_VERSION);
    ftk_buffer_u32(bytes, set->generation);
    ftk_buffer_u32(bytes, set->count);
    ftk_buffer_u32(bytes, set->copies);
    ftk_buffer_u64(bytes, set->begun_ns);
    ftk_buffer_u64(bytes, set->since);
    ftk_buffer_u8(bytes, (uint8_t)strlen(set->database));
    ftk_buffer_add(bytes, set->database, strlen(set->database));
    if (set->sealed) {
        ftk_buffer_add(bytes, set->base_digest, SET_DIGEST_BYTES);
        ftk_buffer_u8(bytes, has_shares);
    } else {
        ftk_buffer_u32(bytes, (uint32_t)set->schema.size);
        ftk_buffer_add(bytes, set->schema.bytes, set->schema.size);
    }
    for (uint32_t n = 0; n < set->count; n++) {
        FTK_ASSERT(set->sealed || !set->parts[n].marked);
        ftk_buffer_u32(bytes, set->parts[n].node);
        ftk_buffer_u8(bytes, set->parts[n].incremental);
        ftk_buffer_u64(bytes, set->parts[n].bytes);
        ftk_buffer_u64(bytes, set->parts[n].head);
        if (has_shares)
            partition_share_write(set->parts[n].share, bytes);
    }
}

static void
manifest_encode(struct utils_set *set, struct ftk_buffer *bytes)
{
    fields_encode(set, bytes);
    if (set->sealed) {
        ftk_buffer_u32(bytes, (uint32_t)set->message.size);
        ftk_buffer_add(bytes, set->message.bytes, set->message.size);
    }
    set->id = ftk_checksum(bytes->bytes, bytes->size, 0);
    ftk_buffer_u64(bytes, set->id);
}

static ftk_status
digest_compute(struct ftk_span bytes, uint8_t digest_out[SET_DIGEST_BYTES])
{
    if (!EVP_Digest(bytes.bytes, bytes.size, digest_out, NULL, EVP_sha256(), NULL))
        return FTK_FAIL(FTK_UNSUPPORTED, "OpenSSL cannot compute the SHA-256 of a manifest");
    return FTK_OK;
}

ftk_status
utils_set_fields_digest(const struct utils_set *set, uint8_t digest_out[SET_DIGEST_BYTES])
{
    struct ftk_buffer bytes = {0};
    ftk_status rc;

    fields_encode(set, &bytes);
    FTK_TRY(ftk_buffer_status(&bytes));
    rc = digest_compute(ftk_buffer_span(&bytes), digest_out);
out:
    ftk_buffer_release(&bytes);
    return rc;
}

static ftk_status
damaged(const struct utils_set *set)
{
    return FTK_FAIL(FTK_CORRUPT, "the manifest of %.150s is damaged", set->path);
}

/* The message authenticates the fields as they are encoded again, so no other encoding may pass. */
static ftk_status
encoding_check(struct ftk_span bytes, struct utils_set *set)
{
    struct ftk_buffer again = {0};
    ftk_status rc;

    manifest_encode(set, &again);
    FTK_TRY(ftk_buffer_status(&again));
    if (again.size != bytes.size || memcmp(again.bytes, bytes.bytes, bytes.size) != 0)
        rc = damaged(set);
out:
    ftk_buffer_release(&again);
    return rc;
}

static ftk_status
sized_read(struct ftk_reader *reader, struct ftk_buffer *to)
{
    const struct ftk_span bytes = ftk_reader_span(reader, ftk_reader_u32(reader));

    ftk_buffer_add(to, bytes.bytes, bytes.size);
    return ftk_buffer_status(to);
}

static ftk_status
manifest_decode(struct ftk_span bytes, struct utils_set *set)
{
    struct ftk_reader reader = {.left = bytes};
    struct ftk_span magic = ftk_reader_span(&reader, MAGIC_BYTES);
    uint32_t version = ftk_reader_u32(&reader);
    bool has_shares = version == SET_VERSION_SHARES;
    struct partition_name name;
    ftk_status rc;

    if (reader.failed || memcmp(magic.bytes, SET_MAGIC, MAGIC_BYTES) != 0)
        return FTK_FAIL(FTK_FOREIGN, "%.150s is not a backup of a partitioned database", set->path);
    if (version < SET_VERSION || version > SET_VERSION_SEALED)
        return FTK_FAIL(FTK_VERSION, "%.150s has format version %" PRIu32 ": upgrade kiln",
                        set->path, version);
    set->generation = ftk_reader_u32(&reader);
    set->count = ftk_reader_u32(&reader);
    set->copies = ftk_reader_u32(&reader);
    set->begun_ns = ftk_reader_u64(&reader);
    set->since = ftk_reader_u64(&reader);
    if (partition_name_parse(ftk_reader_span(&reader, ftk_reader_u8(&reader)), &name) != FTK_OK ||
        set->count == 0 || set->count > PARTITIONS_MAX || set->copies == 0 ||
        set->copies > PARTITION_COPIES_MAX)
        return damaged(set);
    memcpy(set->database, name.database, sizeof(set->database));
    set->sealed = version == SET_VERSION_SEALED;
    for (size_t i = 0; set->sealed && i < SET_DIGEST_BYTES; i++)
        set->base_digest[i] = ftk_reader_u8(&reader);
    if (set->sealed)
        has_shares = ftk_reader_u8(&reader) != 0;
    else
        FTK_TRY(sized_read(&reader, &set->schema));
    FTK_TRY(FTK_NEW_ARRAY(&set->parts, set->count));
    for (uint32_t n = 0; n < set->count; n++) {
        set->parts[n].node = ftk_reader_u32(&reader);
        set->parts[n].incremental = ftk_reader_u8(&reader) != 0;
        set->parts[n].bytes = ftk_reader_u64(&reader);
        set->parts[n].head = ftk_reader_u64(&reader);
        if (has_shares)
            set->parts[n].share = partition_share_read(&reader);
    }
    if (set->sealed)
        FTK_TRY(sized_read(&reader, &set->message));
    set->id = ftk_reader_u64(&reader);
    if (!ftk_reader_ended(&reader) || set->id != ftk_checksum(bytes.bytes, bytes.size - 8, 0))
        FTK_TRY(damaged(set));
    if (set->sealed)
        FTK_TRY(encoding_check(bytes, set));
    rc = digest_compute(bytes, set->digest);
out:
    return rc;
}

ftk_status
utils_set_read(const char *path, struct utils_set *set_out)
{
    size_t size = MANIFEST_BYTES_MAX;
    char manifest[PATH_MAX];
    uint8_t *bytes = NULL;
    uint64_t file_bytes;
    ftk_status rc;

    *set_out = (struct utils_set){.path = path};
    if (access(path, F_OK) != 0)
        return utils_file_fail(path);
    if (!utils_is_set(path))
        return FTK_FAIL(FTK_FOREIGN,
                        "%.150s is not a backup of a partitioned database, which is a directory "
                        "with a manifest",
                        path);
    FTK_TRY(utils_set_path(set_out, PARTITION_NONE, manifest));
    FTK_TRY(ftk_alloc(size, (void **)&bytes));
    FTK_TRY(utils_file_start_read(manifest, bytes, &size, &file_bytes));
    rc = manifest_decode((struct ftk_span){bytes, size}, set_out);
out:
    ftk_free(bytes);
    return rc;
}

ftk_status
utils_set_write(struct utils_set *set)
{
    struct ftk_buffer bytes = {0};
    char path[PATH_MAX];
    ftk_status rc;

    manifest_encode(set, &bytes);
    FTK_TRY(ftk_buffer_status(&bytes));
    FTK_TRY(utils_set_path(set, PARTITION_NONE, path));
    rc = utils_file_write(path, ftk_buffer_span(&bytes));
out:
    ftk_buffer_release(&bytes);
    return rc;
}

void
utils_set_release(struct utils_set *set)
{
    ftk_buffer_release(&set->schema);
    ftk_buffer_release(&set->message);
    ftk_free(set->parts);
    set->parts = NULL;
}

/* ---- chains ---- */

/* An unsealed set never follows a sealed one, so it cannot add a schema to a sealed set's data. */
static bool
is_based_on(const struct utils_set *set, const struct utils_set *base)
{
    if (set->since != base->id || set->count < base->count)
        return false;
    return set->sealed ? memcmp(set->base_digest, base->digest, SET_DIGEST_BYTES) == 0
                       : !base->sealed;
}

ftk_status
utils_chain_read(char *const *paths, size_t count, struct utils_chain *chain_out)
{
    uint8_t head[KILN_BACKUP_MANIFEST_BYTES];
    ftk_status rc;

    *chain_out = (struct utils_chain){0};
    FTK_TRY(FTK_NEW_ARRAY(&chain_out->sets, count));
    chain_out->count = count;
    for (size_t i = 0; i < count; i++) {
        struct utils_set *set = &chain_out->sets[i];

        FTK_TRY(utils_set_read(paths[i], set));
        if (i > 0 && !is_based_on(set, set - 1))
            FTK_TRY(
                FTK_FAIL(FTK_INVALID,
                         "%.80s is not based on %.80s; list a full backup, then its incremental "
                         "ones in order",
                         paths[i], paths[i - 1]));
        for (uint32_t n = 0; n < set->count; n++)
            FTK_TRY(part_check(set, n, true, head));
    }
out:
    return rc;
}

void
utils_chain_release(struct utils_chain *chain)
{
    for (size_t i = 0; i < chain->count; i++)
        utils_set_release(&chain->sets[i]);
    ftk_free(chain->sets);
    *chain = (struct utils_chain){0};
}

size_t
utils_chain_first(const struct utils_chain *chain, uint32_t partition)
{
    size_t first = chain->count - 1;

    while (first > 0 && chain->sets[first].parts[partition].incremental &&
           partition < chain->sets[first - 1].count)
        first--;
    return first;
}

ftk_status
utils_chain_secrets(const struct utils_call *call, const struct utils_chain *chain,
                    struct utils_secrets *secrets_out)
{
    char path[PATH_MAX];
    ftk_status rc = utils_set_path(&chain->sets[0], 0, path);

    *secrets_out = (struct utils_secrets){0};
    return rc != FTK_OK ? rc : utils_secrets_take(call, path, secrets_out);
}

ftk_status
utils_chain_restore(const struct utils_chain *chain, uint32_t partition,
                    const struct utils_secrets *secrets, struct utils_staging *staging)
{
    kiln_restore_options options = KILN_RESTORE_OPTIONS_INIT;
    size_t first = utils_chain_first(chain, partition);
    char(*texts)[PATH_MAX] = NULL;
    const char **paths = NULL;
    ftk_status rc;

    options.count = chain->count - first;
    FTK_TRY(FTK_NEW_ARRAY(&texts, options.count));
    FTK_TRY(FTK_NEW_ARRAY(&paths, options.count));
    for (size_t i = 0; i < options.count; i++) {
        FTK_TRY(utils_set_path(&chain->sets[first + i], partition, texts[i]));
        paths[i] = texts[i];
    }
    options.paths = paths;
    options.progress = utils_staging_is_interrupted;
    options.secret = secrets->old;
    rc = staging != NULL ? utils_staging_restore(staging, options, secrets)
                         : (ftk_status)kiln_backup_verify(&options, NULL);
out:
    ftk_free(paths);
    ftk_free(texts);
    return rc;
}

/* ---- backup info, backup verify ---- */

static int
set_show(const struct utils_call *call, const struct utils_set *set, bool verified)
{
    const kiln_item begun = {.type = KILN_DATETIME, .integer = (int64_t)(set->begun_ns / 1000)};
    char time[64] = "", size[FTK_NUMBER_TEXT_MAX];
    uint64_t bytes = 0, full = 0;
    size_t time_size;

    (void)kiln_item_to_text(&begun, time, sizeof(time), &time_size);
    for (uint32_t n = 0; n < set->count; n++) {
        bytes += set->parts[n].bytes;
        full += !set->parts[n].incremental;
    }
    if (utils_given(call, UTILS_JSON))
        return utils_json_print(
            call, json_pack("{sb ss so so sb so ss so sb}", "ok", true, "database", set->database,
                            "partitions", ftk_json_count(set->count), "copies",
                            ftk_json_count(set->copies), "incremental", set->since != 0,
                            "full_partitions", ftk_json_count(full), "begun", time, "stream_bytes",
                            ftk_json_count(bytes), "verified", verified));
    printf("%s: %s backup of partitioned database %s\n", set->path,
           set->since != 0 ? "incremental" : "full", set->database);
    printf("begun:    %s\n", time);
    printf("saved:    %" PRIu32 " partitions in %s\n", set->count, ftk_bytes_text(size, bytes));
    if (set->since != 0 && full > 0)
        printf("note:     %" PRIu64 " of them in full, because the copy that the base was taken "
               "from has moved or is down\n",
               full);
    if (verified)
        printf("verified: all partitions\n");
    return UTILS_OK;
}

static int
path_show(const struct utils_call *call, const char *path, bool verified)
{
    struct utils_set set;
    int result = utils_set_read(path, &set) == FTK_OK
                     ? set_show(call, &set, verified)
                     : utils_complain(call, "%s", ftk_error_last()->text);

    utils_set_release(&set);
    return result;
}

int
utils_set_info(const struct utils_call *call)
{
    return path_show(call, call->arguments[0], false);
}

/* A partition that a later set has in full leaves files that this chain does not need.  One that a
 * split has added is not in the earlier sets. */
static ftk_status
partition_verify(struct utils_chain chain, uint32_t partition, const struct utils_secrets *secrets)
{
    ftk_status rc = FTK_OK;

    for (; rc == FTK_OK && chain.count > 0 && partition < chain.sets[chain.count - 1].count;
         chain.count = utils_chain_first(&chain, partition))
        rc = utils_chain_restore(&chain, partition, secrets, NULL);
    return rc;
}

static int
chain_verify(const struct utils_call *call, struct utils_chain *chain,
             const struct utils_secrets *secrets)
{
    const uint32_t count = chain->sets[chain->count - 1].count;
    struct utils_progress progress = utils_progress_begin(call, "partitions");
    int result = UTILS_OK;
    ftk_status rc;

    for (size_t i = 0; result == UTILS_OK && i < chain->count; i++)
        if ((rc = utils_chain_unseal(call, chain, i, secrets->old)) == FTK_BAD_SECRET)
            result = utils_fail(call, rc, "not verified");
        else if (rc != FTK_OK)
            result = utils_complain(call, "not verified: %s: %s", chain->sets[i].path,
                                    ftk_error_last()->text);
    for (uint32_t n = 0; result == UTILS_OK && n < count; n++) {
        if ((rc = partition_verify(*chain, n, secrets)) == FTK_BAD_SECRET)
            result = utils_fail(call, rc, "not verified");
        else if (rc != FTK_OK)
            result = utils_complain(call, "not verified: partition %" PRIu32 ": %s", n,
                                    ftk_error_last()->text);
        (void)utils_progress_show(&progress, n + 1, count);
    }
    utils_progress_end(&progress);
    return result;
}

int
utils_chain_verify(const struct utils_call *call, char *const *paths, size_t count)
{
    struct utils_secrets secrets = {0};
    struct utils_chain chain;
    int result;
    ftk_status rc;

    if (utils_chain_read(paths, count, &chain) != FTK_OK)
        result = utils_complain(call, "not verified: %s", ftk_error_last()->text);
    else if ((rc = utils_chain_secrets(call, &chain, &secrets)) != FTK_OK)
        result = utils_fail(call, rc, "not verified");
    else
        result = chain_verify(call, &chain, &secrets);
    utils_secrets_release(&secrets);
    utils_chain_release(&chain);
    return result;
}

int
utils_set_verify(const struct utils_call *call)
{
    int result;

    if (utils_given(call, UTILS_ARCHIVE) || utils_given(call, UTILS_LOST_LOG))
        return utils_usage_fault(call, "a partitioned database has no archived log");
    result = utils_chain_verify(call, call->arguments, (size_t)call->argument_count);
    if (result != UTILS_OK)
        return result;
    return path_show(call, call->arguments[call->argument_count - 1], true);
}
