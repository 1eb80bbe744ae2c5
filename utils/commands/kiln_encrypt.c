/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_encrypt.c -- kiln key create, key change, encrypt and decrypt. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/open/secret_kind.h"
#include "engine/rescue/recrypt.h"
#include "ftk/cipher.h"
#include "ftk/descriptor.h"
#include "ftk/random.h"
#include "utils/base/kiln_beside.h"
#include "utils/base/kiln_progress.h"
#include "utils/base/kiln_secret.h"
#include "utils/base/kiln_terminal.h"
#include "utils/base/kiln_text.h"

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
    text->line[utils_put_hex(text->line, text->key, sizeof(text->key))] = '\n';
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
    const kiln_secret *secret;
    struct utils_session session;
    kiln_status status;
    int result;

    if (!utils_new_secret_given(call))
        return utils_usage_fault(call, "the new key or passphrase is missing");
    if (secret_kind_of(dir) == SECRET_NONE)
        return utils_complain(call, "%s is not encrypted; see kiln help encrypt", dir);
    result = utils_begin_database(call, KILN_WRITE, &session);
    if (result != UTILS_OK)
        return result;
    utils_txn_abort(&session); /* others write while the user types */
    status = utils_secret_new(call, &secret);
    if (status == KILN_OK)
        status = kiln_secret_change(session.db, secret);
    result = utils_end_with(call, &session, status);
    if (result == UTILS_OK)
        printf("%s: it now opens only with the new %s; earlier backups need the old secret\n", dir,
               secret->passphrase != NULL ? "passphrase" : "key");
    return result;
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
    const char *archive = call->values[UTILS_ARCHIVE];
    kiln_status status;

    options.secret = from;
    if (archive != NULL) {
        options.archive = kiln_archive_to_dir;
        options.archive_context = (void *)(uintptr_t)archive;
    }
    copy.secret = to;
    copy.flags = to == NULL ? KILN_COPY_DECRYPTED : 0;
    copy.progress = utils_progress_show;
    copy.warn = conversion_warn;
    copy.context = &conversion;
    utils_endings_catch();
    status = db_recrypt(call->arguments[0], &options, &copy);
    utils_progress_end(&conversion.progress);
    return status == KILN_OK ? UTILS_OK : utils_fail(call, status, call->arguments[0]);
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
    if (status == KILN_OK && has_new)
        status = utils_secret_new(call, &to);
    if (status != KILN_OK)
        return utils_fail(call, status, dir);
    if (!was_encrypted && to == NULL)
        return utils_usage_fault(call, "give --key-file, --passphrase-file or --ask-passphrase");
    result = convert(call, from, to != NULL ? to : from);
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
