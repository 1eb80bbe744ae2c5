/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_encrypt.c -- kiln key create, key change, encrypt and decrypt. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/open/secret_kind.h"
#include "engine/rescue/recrypt.h"
#include "ftk/cipher.h"
#include "ftk/descriptor.h"
#include "ftk/random.h"
#include "load/base/kiln_text.h"
#include "rfl/rfl_view.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/follow/follow.h"

/* ---- kiln key create ---- */

struct key_text {
    uint8_t key[KILN_SECRET_KEY_BYTES];
    char line[2 * KILN_SECRET_KEY_BYTES + 1];
};

/* A database may be encrypted with the key at once, so the file's name must be durable too. */
static ftk_status
name_sync(const char *path)
{
    struct ftk_dir *dir = NULL;
    char copy[PATH_MAX];
    ftk_status rc;

    (void)snprintf(copy, sizeof(copy), "%s", path);
    FTK_TRY(ftk_dir_open(ftk_disk_native(), dirname(copy), &dir));
    rc = ftk_dir_sync(dir);
out:
    ftk_dir_close(dir);
    return rc;
}

static ftk_status
key_write(int descriptor, const char *path)
{
    struct key_text *text = NULL;
    ftk_status rc;

    FTK_TRY(ftk_secret_alloc(sizeof(*text), (void **)&text));
    ftk_random_system(text->key, sizeof(text->key));
    text->line[load_put_hex(text->line, text->key, sizeof(text->key))] = '\n';
    FTK_TRY(ftk_descriptor_write(descriptor, text->line, sizeof(text->line)));
    rc = fsync(descriptor) == 0 ? name_sync(path)
                                : FTK_FAIL(FTK_IO, "cannot sync it: %s", strerror(errno));
out:
    ftk_secret_free(text, sizeof(*text));
    return rc;
}

int
utils_key_create(const struct utils_call *call)
{
    const char *path = call->arguments[0];
    int descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    ftk_status status;

    if (descriptor < 0)
        return utils_complain(call, "%s: %s", path,
                              errno == EEXIST ? "it exists, and a key file is never overwritten"
                                              : strerror(errno));
    status = key_write(descriptor, path);
    close(descriptor);
    if (status != FTK_OK) {
        unlink(path);
        return utils_fail(call, status, path);
    }
    printf("%s: a new key; keep a copy in a safe place, because nothing can recover data without "
           "it\n",
           path);
    return UTILS_OK;
}

/* ---- kiln key change ---- */

int
utils_key_change(const struct utils_call *call)
{
    const char *dir = call->arguments[0];
    const kiln_secret *old = NULL, *secret;
    struct utils_session session;
    kiln_status status;
    int result;

    if (!utils_new_secret_given(call))
        return utils_usage_fault(call, "the new key or passphrase is missing");
    if (secret_kind_of(dir) == SECRET_NONE)
        return utils_complain(call, "%s is not encrypted; see kiln help encrypt", dir);
    if ((status = utils_secret_accept_new(call, dir)) != KILN_OK)
        return utils_fail(call, status, dir);
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    utils_txn_abort(&session); /* others write while the user types */
    status = utils_secret_new(call, &secret);
    if (status == KILN_OK)
        status = utils_secret_of_dir(call, dir, UTILS_SECRET_OPENS, &old);
    if (status == KILN_OK && old != NULL && utils_secrets_equal(old, secret))
        status = FTK_FAIL(FTK_INVALID, "the new %s is the same as the old one; nothing was changed",
                          secret->passphrase != NULL ? "passphrase" : "key");
    if (status == KILN_OK)
        status = kiln_secret_change(session.db, secret);
    result = utils_end_with(call, &session, status);
    if (result != UTILS_OK)
        return result;
    printf("%s: it now opens only with the new %s; earlier backups need the old secret\n", dir,
           secret->passphrase != NULL ? "passphrase" : "key");
    json_t *lag = follow_directory_lag(dir);

    if (lag != NULL)
        utils_complain(call, "warning: the continuous backup needs the old secret for new commits "
                             "too; restart it with the new secret, and keep the old one for the "
                             "earlier bases");
    json_decref(lag);
    return result;
}

/* ---- the archive, which receives the end of the old log ---- */

enum { IDENTITY_DIGITS = 32 }; /* the start of an archived segment's name */

struct archive {
    const char *dir;
    char last[RFL_ARCHIVE_NAME_BYTES]; /* the name of the last segment that was stored */
    unsigned stored;
    bool had_segments; /* of this database, before the first was stored */
};

static bool
has_segments(const char *dir, const char *segment_name)
{
    DIR *listing = opendir(dir);
    bool found = false;

    if (listing == NULL)
        return false;
    for (const struct dirent *entry; !found && (entry = readdir(listing)) != NULL;)
        found = strncmp(entry->d_name, segment_name, IDENTITY_DIGITS) == 0;
    closedir(listing);
    return found;
}

static kiln_status
archive_store(void *context, const char *path)
{
    struct archive *archive = context;
    char name[RFL_ARCHIVE_NAME_BYTES];
    struct ftk_file *segment = NULL;
    ftk_status rc;

    FTK_TRY(ftk_file_open(ftk_disk_native(), path, FTK_OPEN_READ_ONLY, &segment));
    FTK_TRY(rfl_archive_name(segment, name));
    if (archive->stored == 0)
        archive->had_segments = has_segments(archive->dir, name);
    FTK_TRY(kiln_archive_to_dir((void *)(uintptr_t)archive->dir, path));
    memcpy(archive->last, name, sizeof(name));
    archive->stored++;
out:
    ftk_file_close(segment);
    return rc;
}

/* Archiving would create a mistyped directory, and the real archive would lack commits. */
static int
archive_check(const struct utils_call *call, const char *dir)
{
    DIR *listing = opendir(dir);

    if (listing == NULL)
        return utils_complain(call,
                              "--archive %s: %s; name the database's archive, or create the "
                              "directory if nothing has been archived yet",
                              dir, strerror(errno));
    closedir(listing);
    return UTILS_OK;
}

static void
archive_report(const struct utils_call *call, const struct archive *archive, bool is_plain)
{
    if (archive->stored == 0)
        return;
    printf("%s: received the end of the old log, %s: %u segment%s, up to %s\n", archive->dir,
           is_plain ? "which is plain" : "which needs the old key or passphrase", archive->stored,
           archive->stored == 1 ? "" : "s", archive->last);
    if (!archive->had_segments)
        utils_complain(call,
                       "warning: %s had no segment of this database; if its archive is another "
                       "directory, move the files %.*s* there",
                       archive->dir, IDENTITY_DIGITS, archive->last);
}

/* ---- kiln encrypt and decrypt ---- */

struct conversion {
    struct utils_progress progress; /* first */
    const struct utils_call *call;
};

static void
conversion_warn(void *context, const char *text)
{
    const struct conversion *conversion = context;

    utils_progress_end(&conversion->progress);
    (void)utils_complain(conversion->call, "warning: %s", text);
}

/* `to` is NULL to decrypt.  The first signal cancels, and the database stays as it was. */
static int
convert(const struct utils_call *call, const kiln_secret *from, const kiln_secret *to)
{
    struct conversion conversion = {utils_progress_begin(call, "keys"), call};
    kiln_options options = utils_open_options(call, 0);
    kiln_copy_options copy = KILN_COPY_OPTIONS_INIT;
    struct archive archive = {.dir = call->values[UTILS_ARCHIVE]};
    kiln_status status;
    int result;

    options.secret = from;
    if (archive.dir != NULL) {
        if ((result = archive_check(call, archive.dir)) != UTILS_OK)
            return result;
        options.archive = archive_store;
        options.archive_context = &archive;
    }
    copy.secret = to;
    copy.flags = to == NULL ? KILN_COPY_DECRYPTED : 0;
    copy.progress = utils_progress_show;
    copy.warn = conversion_warn;
    copy.context = &conversion;
    utils_endings_catch();
    status = db_recrypt(call->arguments[0], &options, &copy);
    utils_progress_end(&conversion.progress);
    result = status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
    archive_report(call, &archive, from == NULL);
    return result;
}

static void
variable_note(const struct utils_call *call, const kiln_secret *secret)
{
    const bool is_key = secret->passphrase == NULL;
    const char *variable = utils_secret_variable(secret);

    if (variable != NULL)
        utils_complain(call, "note: the %s is that in %s, because %s is set",
                       is_key ? "key" : "passphrase", getenv(variable), variable);
}

int
utils_encrypt(const struct utils_call *call)
{
    const char *dir = call->arguments[0];
    const bool was_encrypted = utils_dir_is_encrypted(dir), has_new = utils_new_secret_given(call);
    const kiln_secret *from = NULL, *to = NULL;
    kiln_status status = KILN_OK;
    int result;

    if (was_encrypted || has_new)
        status = utils_secret_of_dir(call, dir, UTILS_SECRET_OPENS, &from);
    else
        status = utils_secret_of_dir(call, dir, UTILS_SECRET_ENCRYPTS, &to);
    if (status == KILN_OK)
        status = utils_secret_accept_new(call, dir);
    if (status == KILN_OK && has_new)
        status = utils_secret_new(call, &to);
    if (status != KILN_OK)
        return utils_fail(call, status, dir);
    if (!was_encrypted && to == NULL)
        return utils_usage_fault(call, "give --key-file, --passphrase-file or --ask-passphrase");
    to = to != NULL ? to : from;
    result = convert(call, from, to);
    if (result == UTILS_OK && to != NULL)
        variable_note(call, to);
    if (result == UTILS_OK && was_encrypted)
        printf("%s: encrypted again, with a new data key; take a full backup\n", dir);
    else if (result == UTILS_OK)
        printf(
            "%s: encrypted; take a full backup, because earlier backups and archives are plain\n",
            dir);
    return result;
}

int
utils_decrypt(const struct utils_call *call)
{
    const char *dir = call->arguments[0];
    const kiln_secret *from;
    kiln_status status;
    int result;

    if (secret_kind_of(dir) == SECRET_NONE) { /* so that it can be repeated after a crash */
        printf("%s: it is not encrypted; nothing was changed\n", dir);
        return UTILS_OK;
    }
    status = utils_secret_of_dir(call, dir, UTILS_SECRET_OPENS, &from);
    result = status == KILN_OK ? convert(call, from, NULL) : utils_fail(call, status, dir);
    if (result == UTILS_OK)
        printf("%s: decrypted; earlier backups still need the key or passphrase\n", dir);
    return result;
}
