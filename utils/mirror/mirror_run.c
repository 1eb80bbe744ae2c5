/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_run.c -- what each command needs in its mirror, and the mirror's life. */
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>

#include "ftk/clock.h"
#include "ftk/mem.h"
#include "ftk/random.h"
#include "ftk/temp_file.h"
#include "load/base/load_interrupt.h"
#include "sql/sql_partitions.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/mirror_internal.h"

enum { ATTEMPTS_MAX = 100, PAUSE_NS_MAX = 1000 * 1000 };

enum {
    FIELDS = CLIENT_MIRROR_FIELDS,
    INDEXES = CLIENT_MIRROR_INDEXES, /* all as if they were built */
    TEXTS = CLIENT_MIRROR_TEXTS,
    SETTINGS = CLIENT_MIRROR_SETTINGS,
    LISTING = 16, /* it has all collections, which takes a request to every partition */
    ON_DISK = 32, /* it holds a whole database */
    PRINTS = 64,  /* it prints before its last request */
    WAITS = 128,  /* for the builds of indexes, before anything is fetched */
    PAGES = 256,  /* it reads partitions with many calls */
    SCHEMA = FIELDS | INDEXES,
    ALL = SCHEMA | LISTING,
};

struct plan {
    const char *command;
    uint32_t flags;
    ftk_status (*fetch)(struct mirror *mirror, kiln_txn *txn); /* before the command runs */
    ftk_status (*send)(struct mirror *mirror, kiln_txn *txn);  /* when it commits a change */
};

/* A replicated database has its own plan where the command needs less there, or can do more. */
static const struct plan replica_plans[] = {
    {"stat", FIELDS, mirror__collection_fetch, NULL},
    {"check", SCHEMA | TEXTS | ON_DISK, mirror__replicas_records_fetch, NULL},
    {"get", 0, mirror__value_fetch, NULL},
    {"put", 0, mirror__value_fetch, NULL},
    {"delete", 0, mirror__value_fetch, mirror__key_send},
    {"scan", PRINTS, mirror__collection_fetch, NULL},
    {"collection clear", 0, mirror__collection_fetch, mirror__collection_clear},
    {"collection drop", 0, mirror__collection_fetch, mirror__collection_drop_send},
    {"collection rename", 0, mirror__collection_fetch, mirror__collection_rename},
    {"container define", SCHEMA, NULL, mirror__container_define},
    {"container rename", SCHEMA, NULL, mirror__definition_alter},
    {"container drop", SCHEMA, NULL, mirror__definition_alter},
    {"compress", FIELDS, mirror__collection_fetch, mirror__compress_send},
    {"expire", SCHEMA | PRINTS, mirror__expiry_fetch, mirror__expiry_set},
    {"field define", SCHEMA, NULL, mirror__fields_define},
    {"field rename", SCHEMA, NULL, mirror__definition_alter},
    {"field drop", SCHEMA, NULL, mirror__definition_alter},
    {"index define", SCHEMA, NULL, mirror__index_define},
    {"index rename", SCHEMA, NULL, mirror__definition_alter},
    {"index drop", SCHEMA, NULL, mirror__definition_alter},
    {"index status", SCHEMA, NULL, NULL},
    {"index suspend", SCHEMA, NULL, mirror__definition_alter},
    {"index resume", SCHEMA, NULL, mirror__definition_alter},
    {"dump", PRINTS, mirror__collection_fetch, NULL},
    {"export", ALL | SETTINGS | PRINTS, NULL, NULL},
    {NULL, 0, NULL, NULL},
};

static const struct plan plans[] = {
    {"list", ALL | SETTINGS | PRINTS, NULL, NULL},
    {"check", ON_DISK, mirror__partitions_records_fetch, NULL},
    {"get", 0, mirror__key_fetch, NULL},
    {"put", 0, mirror__key_fetch, mirror__key_send},
    {"delete", 0, mirror__key_fetch, mirror__key_send},
    {"scan", LISTING | PAGES, NULL, NULL},
    {"count", ALL, NULL, NULL},
    {"collection clear", LISTING, NULL, mirror__clear_send},
    {"collection drop", LISTING, NULL, mirror__collection_drop_send},
    {"record show", FIELDS, mirror__records_fetch, NULL},
    {"record get", FIELDS, mirror__records_fetch, NULL},
    {"record put", FIELDS, mirror__records_fetch, mirror__records_send},
    {"record patch", FIELDS, mirror__records_fetch, mirror__records_send},
    {"record delete", FIELDS, mirror__records_fetch, mirror__records_send},
    {"record dump", ALL | PRINTS | PAGES, mirror__arrow_fetch, NULL},
    {"index search", SCHEMA | TEXTS | PRINTS | PAGES, NULL, NULL},
    {"index count", SCHEMA | TEXTS, NULL, NULL},
    {"container define", SCHEMA, NULL, mirror__schema_send},
    {"container drop", SCHEMA, NULL, mirror__drop_send},
    {"compress", FIELDS | LISTING, NULL, mirror__compress_send},
    {"expire", SCHEMA | SETTINGS, mirror__expiry_fetch, mirror__schema_send},
    {"field define", SCHEMA, NULL, mirror__field_declare},
    {"index define", SCHEMA, NULL, mirror__schema_send},
    {"index drop", SCHEMA, NULL, mirror__drop_send},
    {"index status", ALL, NULL, NULL},
    {"index wait", SCHEMA | WAITS, NULL, NULL},
    {"dump", LISTING | PAGES, NULL, NULL},
    {"load", LISTING, NULL, mirror__load_send},
    {"export", LISTING | ON_DISK, mirror__all_fetch, NULL},
    {"import", ALL | TEXTS | ON_DISK, NULL, mirror__all_send},
    {NULL, 0, NULL, NULL},
};

static const struct plan *
plan_find(const struct plan *plan, const struct utils_call *call)
{
    while (plan->command != NULL && strcmp(plan->command, call->command->name) != 0)
        plan++;
    return plan->command != NULL ? plan : NULL;
}

/* kiln expire without a field or an action prints the settings. */
bool
utils_mirror_writes(const struct utils_call *call)
{
    if (strcmp(call->command->name, "expire") != 0)
        return (call->command->flags & UTILS_LINK_WRITES) != 0 && !utils_given(call, UTILS_DRY_RUN);
    return call->argument_count == 3 || utils_given(call, UTILS_OFF) ||
           utils_given(call, UTILS_NOW) || utils_given(call, UTILS_ACCEPT_CLOCK);
}

bool
utils_mirror_is_partitioned(const struct utils_mirror *mirror)
{
    return mirror != NULL && mirror__of_const(mirror)->replicas == NULL;
}

bool
utils_mirror_is_replicated(const struct utils_mirror *mirror)
{
    return mirror != NULL && mirror__of_const(mirror)->replicas != NULL;
}

/* ---- refusals ---- */

#define NO_RENAME "a partitioned database cannot rename with this command; "

static const struct {
    const char *command;
    enum utils_option option; /* UTILS_HELP: with any options */
    const char *reason;
} refusals[] = {
    {"stat", UTILS_HELP,
     "each partition has its own statistics; name one by adding .0, .1, ... to the address, or "
     "see kiln cluster status"},
    {"collection rename", UTILS_HELP, NO_RENAME "copy the keys with dump and load"},
    {"container rename", UTILS_HELP,
     NO_RENAME "use ALTER TABLE ... RENAME TO, or record dump and record load"},
    {"field rename", UTILS_HELP,
     NO_RENAME
     "use ALTER TABLE ... RENAME COLUMN, or export it and rename the field in a directory"},
    {"index rename", UTILS_HELP, NO_RENAME "drop the index and define it again"},
    {"field drop", UTILS_HELP,
     "a partitioned database cannot drop a field with this command; use ALTER TABLE ... DROP "
     "COLUMN, or export it and drop the field in a directory"},
    {"index suspend", UTILS_HELP, "a partitioned database cannot pause a build; drop the index"},
    {"index resume", UTILS_HELP,
     "a partitioned database cannot restart a build; drop the index and define it again"},
    {"container define", UTILS_DEFAULTS,
     "a partitioned database has no defaults; put the values into each record"},
    {"expire", UTILS_NOW, "the leaders of the partitions delete due records by themselves"},
    {"load", UTILS_INSERT,
     "a load into a partitioned database accepts a pair that is already stored, and refuses "
     "another value for a key; omit --insert"},
};

static const char *
refusal_of(const struct utils_call *call)
{
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++)
        if (strcmp(refusals[i].command, call->command->name) == 0 &&
            (refusals[i].option == UTILS_HELP || utils_given(call, refusals[i].option)))
            return refusals[i].reason;
    return NULL;
}

/* ---- one attempt ---- */

static ftk_status
changes_send(struct utils_mirror *base, kiln_txn *txn)
{
    struct mirror *mirror = mirror__of(base);
    ftk_status rc = mirror->send != NULL ? mirror->send(mirror, txn) : FTK_OK;

    if (mirror->replicas != NULL)
        return rc == FTK_OK ? mirror__transaction_commit(mirror) : rc;
    base->repeats = rc == FTK_CONFLICT && mirror->may_repeat;
    return rc;
}

static ftk_status
partitions_fill(struct mirror *mirror, uint32_t flags, kiln_txn *txn)
{
    ftk_status rc = FTK_OK;

    if (flags & FIELDS) {
        FTK_TRY(load_sender_schema_fetch(&mirror->to));
        rc = client_mirror_fill(&mirror->to.copy, txn, flags & (SCHEMA | TEXTS | SETTINGS));
    }
out:
    return rc;
}

/* The mirror already has the dictionary. */
static ftk_status
replicas_fill(struct mirror *mirror, uint32_t flags, kiln_txn *txn)
{
    ftk_status rc = FTK_OK;

    if (flags & TEXTS) {
        FTK_TRY(mirror__collection_copy(mirror, txn, SQL_DECLARATIONS, UINT64_MAX));
        FTK_TRY(mirror__collection_copy(mirror, txn, SQL_OBJECTS, UINT64_MAX));
    }
    if (flags & SETTINGS)
        rc = mirror__settings_copy(mirror, txn);
out:
    return rc;
}

/* Any other command reads its data with one call, which takes its own snapshot if it needs one. */
static bool
needs_snapshot(const struct mirror *mirror, const struct plan *plan)
{
    const struct utils_call *call = mirror->call;
    const bool names_several = plan->fetch == mirror__records_fetch && call->argument_count > 3;

    if (mirror->replicas != NULL || mirror->writes)
        return false;
    if (utils_given(call, UTILS_SNAPSHOT))
        return true;
    return !utils_given(call, UTILS_STALE) && ((plan->flags & PAGES) != 0 || names_several);
}

static ftk_status
mirror_fill(struct mirror *mirror, const struct plan *plan, const char *dir)
{
    kiln_txn *txn = NULL;
    ftk_status rc;

    mirror->to.copy =
        (struct client_mirror){.omits = mirror__awaits_import,
                               .builds_in_background = utils_given(mirror->call, UTILS_BACKGROUND),
                               .has_settings = (plan->flags & SETTINGS) != 0};
    FTK_TRY(load_sender_open(&mirror->to));
    FTK_TRY(client_mirror_open(dir, mirror->call->conceals, 0, &mirror->base.db));
    if (plan->flags & WAITS)
        FTK_TRY(mirror__indexes_wait(mirror));
    if (mirror->replicas != NULL && (plan->flags & FIELDS))
        FTK_TRY(mirror__dictionary_fetch(mirror, (plan->flags & INDEXES) != 0));
    FTK_TRY(kiln_txn_begin(mirror->base.db, KILN_WRITE, &txn));
    if (needs_snapshot(mirror, plan))
        FTK_TRY(mirror__snapshot_take(mirror, CLIENT_SNAPSHOT_QUERY));
    if (plan->flags & LISTING) {
        FTK_TRY(mirror__listing_fetch(mirror));
        FTK_TRY(mirror__collections_copy(mirror, txn));
    }
    FTK_TRY((mirror->replicas != NULL ? replicas_fill : partitions_fill)(mirror, plan->flags, txn));
    if (plan->fetch != NULL)
        FTK_TRY(plan->fetch(mirror, txn));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    return rc;
}

static void
mirror_release(struct mirror *mirror)
{
    mirror__transaction_end(mirror);
    client_snapshot_release(&mirror->snapshot);
    load_sender_release(&mirror->to);
    kiln_client_reply_free(mirror->listing);
    kiln_client_reply_free(mirror->fetched);
    ftk_buffer_release(&mirror->key);
    ftk_buffer_release(&mirror->ids);
    ftk_buffer_release(&mirror->tables);
    if (mirror->base.db != NULL)
        (void)kiln_close(mirror->base.db); /* it is discarded */
}

/* Commands decode their arguments in place, so each attempt gets a copy. */
static ftk_status
arguments_copy(const struct utils_call *call, char ***copy_out)
{
    ftk_status rc;

    FTK_TRY(ftk_zalloc_array(sizeof(char *), (size_t)call->argument_count + 1, (void **)copy_out));
    for (int i = 0; i < call->argument_count; i++)
        FTK_TRY(ftk_strdup(call->arguments[i], &(*copy_out)[i]));
out:
    return rc;
}

static int
attempt(struct mirror *mirror, const struct plan *plan, const char *dir)
{
    struct utils_call call = *mirror->call;
    char **arguments = NULL;
    ftk_status rc = arguments_copy(&call, &arguments);
    int result;

    if (rc == FTK_OK)
        rc = mirror_fill(mirror, plan, dir);
    if (rc == FTK_OK) {
        call.arguments = arguments;
        call.mirror = &mirror->base;
        mirror->has_printed =
            (plan->flags & PRINTS) && (!mirror->writes || utils_given(&call, UTILS_ALL));
        result = call.command->run(&call);
    } else if (mirror->base.repeats) {
        result = UTILS_UNFINISHED;
    } else {
        result = utils_fail(&call, rc, call.arguments[0]);
        if (rc == FTK_TIMEOUT && call.command->run == utils_index_wait)
            result = UTILS_UNFINISHED;
    }
    mirror_release(mirror);
    for (size_t i = 0; arguments != NULL && arguments[i] != NULL; i++)
        ftk_free(arguments[i]);
    ftk_free((void *)arguments);
    return result;
}

/* ---- all attempts ---- */

/* Returns false if the input of put --file cannot be read again. */
static bool
input_rewind(const struct utils_call *call)
{
    const char *file = call->values[UTILS_FILE];

    return file == NULL || strcmp(file, "-") != 0 || fseek(stdin, 0, SEEK_SET) == 0;
}

/* A command runs again if another client has changed what it fetched from partitions, or if its
 * transaction on replicas was lost.  `model` has what all attempts share. */
static int
attempts(struct mirror model, const struct plan *plan, const char *dir)
{
    const struct utils_call *call = model.call;
    const bool is_bounded = utils_given(call, UTILS_TIMEOUT);
    const bool depends = plan->fetch != NULL && !utils_given(call, UTILS_FILE);

    model.base.commit = changes_send;
    model.send = plan->send;
    model.writes = utils_mirror_writes(call);
    model.repeats_until_ns = is_bounded ? ftk_clock_ns() + call->timeout_ms * 1000000 : UINT64_MAX;
    model.to.options = (kiln_client_call)KILN_CLIENT_CALL_INIT;
    model.to.options.flags =
        !model.writes && utils_given(call, UTILS_STALE) ? KILN_CLIENT_STALE : 0;
    if (is_bounded && call->command->run != utils_index_wait)
        model.to.options.timeout_ms = (uint32_t)call->timeout_ms;
    model.to.id_remedy = call->command->run == utils_record_put ? "omit \"$id\"" : NULL;
    for (uint64_t count = 1;; count++) {
        struct mirror mirror = model;
        uint64_t random;
        int result;

        mirror.attempt = count;
        mirror.may_repeat =
            count < ATTEMPTS_MAX && (mirror.replicas != NULL ? input_rewind(call) : depends);
        result = attempt(&mirror, plan, dir);
        if (!mirror.base.repeats)
            return result;
        ftk_random_system(&random, sizeof(random));
        ftk_clock_sleep_ns(random % (count * PAUSE_NS_MAX));
    }
}

/* Signals are caught meanwhile, so that the directory is removed. */
static int
on_disk_run(struct mirror model, const struct plan *plan)
{
    const struct utils_call *call = model.call;
    void (*before)(int);
    char dir[PATH_MAX];
    int result;

    if (ftk_temp_dir_create(NULL, "mirror", dir) != FTK_OK)
        return utils_complain(call, "%s", ftk_error_last()->text);
    before = signal(SIGPIPE, SIG_IGN);
    if (call->shell == NULL)
        utils_endings_catch();
    result = attempts(model, plan, dir);
    if (ftk_tree_remove(dir) != FTK_OK)
        utils_complain(call, "warning: %s", ftk_error_last()->text);
    signal(SIGPIPE, before);
    return result;
}

int
utils_mirror_run(const struct utils_call *call, struct kiln_client *client,
                 struct kiln_client_session *replicas, const char *database)
{
    const struct mirror model = {
        .call = call, .database = database, .to.client = client, .replicas = replicas};
    const struct plan *plan = replicas != NULL ? plan_find(replica_plans, call) : NULL;
    const char *refusal = replicas == NULL ? refusal_of(call) : NULL;

    if (refusal != NULL) {
        utils_complain(call, "%s", refusal);
        return UTILS_USAGE;
    }
    if (plan == NULL)
        plan = plan_find(plans, call);
    FTK_ASSERT(plan != NULL);
    load_interrupt_set(utils_interrupted);
    return plan->flags & ON_DISK ? on_disk_run(model, plan) : attempts(model, plan, NULL);
}
