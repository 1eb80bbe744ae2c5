/* SPDX-License-Identifier: Apache-2.0 */
/* utils/base/kiln_secret.c -- see kiln_secret.h. */
#include "utils/base/kiln_secret.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "engine/open/secret.h"
#include "engine/open/secret_kind.h"
#include "ftk/random.h"
#include "utils/base/kiln_passphrase.h"
#include "utils/base/kiln_streams.h"

/* A place that a secret comes from. */
enum source {
    FROM_KEY_FILE,
    FROM_PASSPHRASE_FILE,
    FROM_TERMINAL,
    FROM_NEW_KEY_FILE,
    FROM_NEW_PASSPHRASE_FILE,
    FROM_NEW_TERMINAL,
    FROM_KEY_VARIABLE,
    FROM_PASSPHRASE_VARIABLE,
    FROM_RANDOM,
    SOURCES,
    FROM_NOWHERE = SOURCES,
};

static const struct {
    const char *name;
    enum utils_option option; /* UTILS_OPTION_COUNT: it is no option */
    bool is_key;
} sources[SOURCES] = {
    {"--key-file", UTILS_KEY_FILE, true},
    {"--passphrase-file", UTILS_PASSPHRASE_FILE, false},
    {"--ask-passphrase", UTILS_ASK_PASSPHRASE, false},
    {"--new-key-file", UTILS_NEW_KEY_FILE, true},
    {"--new-passphrase-file", UTILS_NEW_PASSPHRASE_FILE, false},
    {"--ask-new-passphrase", UTILS_ASK_NEW_PASSPHRASE, false},
    {"KILN_KEY_FILE", UTILS_OPTION_COUNT, true},
    {"KILN_PASSPHRASE_FILE", UTILS_OPTION_COUNT, false},
    {"a random key", UTILS_OPTION_COUNT, true},
};

static struct {
    kiln_secret secret;
    void *memory; /* SECRET_BYTES; NULL: the source has not been read */
} held[SOURCES];
static const char *advice = "";
static bool has_noted;

/* ---- reading a source ---- */

static enum secret_kind
kind_of(enum source source)
{
    return sources[source].is_key ? SECRET_KEY : SECRET_PASSPHRASE;
}

static bool
is_given(const struct utils_call *call, enum source source)
{
    if (sources[source].option != UTILS_OPTION_COUNT)
        return utils_given(call, sources[source].option);
    return secret_default_variable(kind_of(source)) != NULL;
}

static enum source
first_given(const struct utils_call *call, enum source first, enum source last)
{
    for (enum source source = first; source <= last; source++)
        if (is_given(call, source))
            return source;
    return FROM_NOWHERE;
}

static ftk_status
source_read(const struct utils_call *call, enum source source, bool is_new, void *memory)
{
    const char *path;

    if (source == FROM_RANDOM) {
        ftk_random_system(memory, KILN_SECRET_KEY_BYTES);
        return FTK_OK;
    }
    if (source == FROM_TERMINAL || source == FROM_NEW_TERMINAL)
        return utils_passphrase_ask(is_new, memory);
    if (source == FROM_KEY_VARIABLE || source == FROM_PASSPHRASE_VARIABLE)
        return secret_default_read(kind_of(source), memory);
    path = call->values[sources[source].option];
    FTK_ASSERT(path != NULL);
    if (access(path, F_OK) != 0)
        return FTK_FAIL(FTK_BAD_SECRET, "%s must name a file: %s", sources[source].name,
                        strerror(errno));
    return secret_file_read(kind_of(source), path, memory);
}

/* The terminal is asked twice for a passphrase that `is_new`. */
static ftk_status
source_get(const struct utils_call *call, enum source source, bool is_new,
           const kiln_secret **secret_out)
{
    void *memory = NULL;
    ftk_status rc = FTK_OK;

    *secret_out = NULL;
    if (source == FROM_NOWHERE)
        return FTK_OK;
    if (held[source].memory == NULL) {
        FTK_TRY(ftk_secret_alloc(SECRET_BYTES, &memory));
        FTK_TRY(source_read(call, source, is_new, memory));
        held[source].secret = secret_of_bytes(kind_of(source), memory);
        held[source].memory = memory;
        memory = NULL;
    }
    *secret_out = &held[source].secret;
out:
    ftk_secret_free(memory, SECRET_BYTES);
    return rc;
}

/* ---- choosing a source ---- */

bool
utils_secret_given(const struct utils_call *call)
{
    return first_given(call, FROM_KEY_FILE, FROM_TERMINAL) != FROM_NOWHERE;
}

bool
utils_new_secret_given(const struct utils_call *call)
{
    return first_given(call, FROM_NEW_KEY_FILE, FROM_NEW_TERMINAL) != FROM_NOWHERE;
}

bool
utils_dir_is_encrypted(const char *dir)
{
    enum secret_kind kind = secret_kind_of(dir);

    return kind == SECRET_KEY || kind == SECRET_PASSPHRASE;
}

static bool
only_reads(const struct utils_call *call)
{
    return (call->command->flags & (UTILS_LINK_READS | UTILS_ONLY_READS)) != 0 ||
           utils_given(call, UTILS_READ_ONLY) || utils_given(call, UTILS_DRY_RUN) ||
           call->shell != NULL;
}

static ftk_status
plain_accept(const struct utils_call *call, const char *name)
{
    enum source option = first_given(call, FROM_KEY_FILE, FROM_TERMINAL);
    enum source variable = first_given(call, FROM_KEY_VARIABLE, FROM_PASSPHRASE_VARIABLE);

    if (option != FROM_NOWHERE)
        return FTK_FAIL(FTK_BAD_SECRET, "%s is not encrypted; omit %s, and see kiln help encrypt",
                        name, sources[option].name);
    if (variable != FROM_NOWHERE && !only_reads(call) && !has_noted &&
        !utils_new_secret_given(call)) {
        utils_complain(call, "note: %s is not encrypted, although %s is set; see kiln help encrypt",
                       name, sources[variable].name);
        has_noted = true;
    }
    return FTK_OK;
}

static ftk_status
new_choose(const struct utils_call *call, const char *dir, bool notes,
           const kiln_secret **secret_out)
{
    enum source source = first_given(call, FROM_KEY_FILE, FROM_TERMINAL);
    enum secret_kind kind;
    ftk_status rc;

    if (source != FROM_NOWHERE)
        return source_get(call, source, true, secret_out);
    if ((rc = secret_default_kind(&kind)) != FTK_OK || kind == SECRET_NONE)
        return rc;
    source = kind == SECRET_KEY ? FROM_KEY_VARIABLE : FROM_PASSPHRASE_VARIABLE;
    rc = source_get(call, source, true, secret_out);
    if (*secret_out != NULL && notes && !has_noted) {
        utils_complain(call, "note: %s is new, and is encrypted because %s is set", dir,
                       sources[source].name);
        has_noted = true;
    }
    return rc;
}

/* `kind` is SECRET_UNKNOWN if either kind may fit.  Then both variables are tried. */
static ftk_status
existing_choose(const struct utils_call *call, enum secret_kind kind, bool may_ask,
                const kiln_secret **secret_out)
{
    enum source source = first_given(call, FROM_KEY_FILE, FROM_TERMINAL);
    const kiln_secret *second = NULL;
    ftk_status rc;

    if (source == FROM_NOWHERE)
        source = first_given(
            call, kind == SECRET_PASSPHRASE ? FROM_PASSPHRASE_VARIABLE : FROM_KEY_VARIABLE,
            kind == SECRET_KEY ? FROM_KEY_VARIABLE : FROM_PASSPHRASE_VARIABLE);
    if (source == FROM_NOWHERE && kind != SECRET_KEY && may_ask && utils_passphrase_can_ask())
        source = FROM_TERMINAL;
    FTK_TRY(source_get(call, source, false, secret_out));
    if (source == FROM_KEY_VARIABLE && kind == SECRET_UNKNOWN &&
        is_given(call, FROM_PASSPHRASE_VARIABLE)) {
        FTK_TRY(source_get(call, FROM_PASSPHRASE_VARIABLE, false, &second));
        held[source].secret.fallback = second;
    }
    if (source == FROM_KEY_VARIABLE)
        advice = "; it came from KILN_KEY_FILE";
    else if (source == FROM_PASSPHRASE_VARIABLE)
        advice = "; it came from KILN_PASSPHRASE_FILE";
    else if (source == FROM_NOWHERE && kind == SECRET_KEY)
        advice = "; give --key-file, or set KILN_KEY_FILE";
    else if (source == FROM_NOWHERE && kind == SECRET_PASSPHRASE)
        advice = "; give --passphrase-file, or set KILN_PASSPHRASE_FILE";
    else if (source == FROM_NOWHERE)
        advice = "; give --key-file, --passphrase-file or --ask-passphrase";
out:
    return rc;
}

ftk_status
utils_secret_of_dir(const struct utils_call *call, const char *dir, enum utils_secret_use use,
                    const kiln_secret **secret_out)
{
    enum secret_kind kind = secret_kind_of(dir);

    *secret_out = NULL;
    advice = "";
    if (use == UTILS_SECRET_ENCRYPTS || (kind == SECRET_UNKNOWN && use == UTILS_SECRET_CREATES))
        return new_choose(call, dir, use == UTILS_SECRET_CREATES, secret_out);
    if (kind == SECRET_NONE)
        return plain_accept(call, dir);
    if (kind != SECRET_UNKNOWN || utils_secret_given(call))
        return existing_choose(call, kind, true, secret_out);
    advice = "; give --key-file, --passphrase-file or --ask-passphrase";
    return FTK_OK;
}

/* A manifest does not say which kind of secret it needs, so the terminal is asked on request. */
ftk_status
utils_secret_of_backup(const struct utils_call *call, const kiln_backup_info *info,
                       const kiln_secret **secret_out)
{
    *secret_out = NULL;
    advice = "";
    if (info->flags & KILN_BACKUP_ENCRYPTED)
        return existing_choose(call, SECRET_UNKNOWN, false, secret_out);
    return utils_secret_given(call) ? plain_accept(call, "the backup") : FTK_OK;
}

ftk_status
utils_secret_at_hand(const struct utils_shell *shell, const char *dir,
                     const kiln_secret **secret_out)
{
    static const struct utils_call no_options;

    *secret_out = NULL;
    if (secret_kind_of(dir) != SECRET_KEY)
        return FTK_OK;
    return existing_choose(shell != NULL ? shell->call : &no_options, SECRET_KEY, false,
                           secret_out);
}

ftk_status
utils_secret_new(const struct utils_call *call, const kiln_secret **secret_out)
{
    enum source source = first_given(call, FROM_NEW_KEY_FILE, FROM_NEW_TERMINAL);
    ftk_status rc = source_get(call, source, true, secret_out);

    if (rc != FTK_OK)
        advice = "";
    return rc;
}

ftk_status
utils_secret_accept_new(const struct utils_call *call, const char *dir)
{
    const kiln_secret *old = NULL;
    ftk_status rc = FTK_OK;

    if (!utils_dir_is_encrypted(dir) ||
        first_given(call, FROM_NEW_KEY_FILE, FROM_NEW_PASSPHRASE_FILE) == FROM_NOWHERE)
        return FTK_OK;
    FTK_TRY(utils_secret_of_dir(call, dir, UTILS_SECRET_OPENS, &old));
    for (size_t i = 0; i < SOURCES; i++)
        if (old == &held[i].secret)
            FTK_TRY(utils_secret_new(call, &held[i].secret.fallback));
out:
    return rc;
}

ftk_status
utils_secret_random(const kiln_secret **secret_out)
{
    return source_get(NULL, FROM_RANDOM, true, secret_out);
}

bool
utils_secrets_equal(const kiln_secret *a, const kiln_secret *b)
{
    const volatile uint8_t *left = a->context, *right = b->context;
    const size_t size = a->passphrase != NULL ? strlen(a->passphrase) + 1 : KILN_SECRET_KEY_BYTES;
    bool equal = (a->passphrase != NULL) == (b->passphrase != NULL);

    for (size_t i = 0; equal && i < size; i++)
        equal = left[i] == right[i];
    return equal;
}

const char *
utils_secret_variable(const kiln_secret *secret)
{
    for (enum source source = FROM_KEY_VARIABLE; source <= FROM_PASSPHRASE_VARIABLE; source++)
        if (secret == &held[source].secret)
            return sources[source].name;
    return NULL;
}

const char *
utils_secret_advice(void)
{
    return advice;
}

void
utils_secrets_forget(void)
{
    for (size_t i = 0; i < SOURCES; i++)
        ftk_secret_free(held[i].memory, SECRET_BYTES);
    memset(held, 0, sizeof(held));
}
