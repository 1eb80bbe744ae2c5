/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_enforce.c -- hands a write to SQL: see records_rules.h. */
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "engine/db/extension_owner.h"
#include "engine/records/store/records_state.h"

static _Atomic(const kiln_enforcer *) enforcer;

void
kiln_enforcer_offer(const kiln_enforcer *offered)
{
    const kiln_enforcer *none = NULL;

    (void)atomic_compare_exchange_strong(&enforcer, &none, offered);
}

/* libkiln-sql offers its enforcer when it is loaded.  Only the shared libkiln loads it, from its
 * own folder.  In a program that contains the engine, it might bring a second one. */
static char library_path[PATH_MAX]; /* empty: it is not to be loaded */

/* libkiln's own path may be relative, so it is resolved before the program can change directory. */
__attribute__((constructor)) static void
library_locate(void)
{
    static const char own[] = "libkiln.so";
    char current[PATH_MAX] = "";
    Dl_info info = {0};

    if (dladdr(&enforcer, &info) == 0 || info.dli_fname == NULL)
        return;
    const char *slash = strrchr(info.dli_fname, '/');
    const char *file = slash != NULL ? slash + 1 : info.dli_fname;
    const bool is_relative = info.dli_fname[0] != '/';

    if (strncmp(file, own, strlen(own)) != 0)
        return;
    if (is_relative && getcwd(current, sizeof(current)) == NULL)
        return;
    const int size = snprintf(library_path, sizeof(library_path), "%s%s%.*slibkiln-sql.so.%d",
                              current, is_relative ? "/" : "", (int)(file - info.dli_fname),
                              info.dli_fname, KILN_VERSION_MAJOR);

    if (size >= (int)sizeof(library_path))
        library_path[0] = '\0';
}

bool
records_enforcer_exists(void)
{
    static atomic_bool has_tried;

    if (enforcer == NULL && library_path[0] != '\0' && !has_tried) {
        (void)dlopen(library_path, RTLD_NOW | RTLD_LOCAL);
        has_tried = true;
    }
    return enforcer != NULL;
}

void
records_rules_db_end(struct records_rules_db *db)
{
    for (size_t i = 0; i < ENFORCER_SESSIONS; i++) {
        if (db->sessions[i] != NULL)
            atomic_load(&enforcer)->close(db->sessions[i]);
        db->sessions[i] = NULL;
    }
    table_catalog_close(db->catalog);
    db->catalog = NULL;
}

/* SQL's own calls of the engine are exempt, and it handles their errors. */
struct lending {
    bool was_exempt, deferred;
};

static struct lending
txn_lend(struct records_txn *state)
{
    return (struct lending){kiln_txn_exempt(state->txn, true),
                            kiln_txn_confirm_defer(state->txn, true)};
}

/* `status` is that of the session's call. */
static ftk_status
txn_regain(struct records_txn *state, struct lending lending, const void *session,
           kiln_status status)
{
    (void)kiln_txn_confirm_defer(state->txn, lending.deferred);
    (void)kiln_txn_exempt(state->txn, lending.was_exempt);
    if (status != KILN_OK)
        return FTK_FAIL((ftk_status)status, "%s", atomic_load(&enforcer)->error(session));
    return FTK_OK;
}

/* A trigger may have changed the record again, or deleted it. */
static ftk_status
version_read(struct records_txn *state, const kiln_row_write *write, uint64_t *version_out)
{
    const struct dict_container *container;
    ftk_status rc;

    *version_out = 0;
    FTK_TRY(records_enter(state->txn, &state));
    FTK_TRY(records_container(state, write->container, &container));
    if (container->versions) {
        FTK_TRY(records_read_head(state, container, write->id, &state->record_old));
        *version_out = state->record_old.stored.version;
    }
out:
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
records_enforce(struct records_txn *state, uint64_t *id_out, uint64_t *version_out)
{
    const kiln_enforcer *calls = enforcer;
    kiln_rules_client *client = state->rules.client;
    void **session = &records_rules_db_of(state)->sessions[client != NULL];
    uint64_t *enforced = &state->rules.enforced[client != NULL];
    kiln_row_write write = state->rules.diverted;
    ftk_status rc;

    FTK_ASSERT(calls != NULL && !state->rules.is_exempt && !state->dict_own);
    if (*session == NULL) {
        rc = (ftk_status)calls->open(extension_owner(state->txn), client, session);
        if (rc != FTK_OK)
            return FTK_FAIL(rc, "%s", calls->error(NULL));
    }
    if (*enforced == 0)
        calls->restart(*session);
    /* The diverted write has counted as one change. */
    const bool follows = *enforced == state->changes;
    const struct lending lending = txn_lend(state);

    rc = txn_regain(state, lending, *session,
                    calls->write(*session, state->txn, client, follows, &write));
    *enforced = state->changes + 1;
    FTK_TRY(rc);
    if (client != NULL)
        client->enforced++;
    if (id_out != NULL)
        *id_out = write.id;
    if (version_out != NULL)
        rc = version_read(state, &write, version_out);
out:
    return rc;
}

ftk_status
records_deferred_check(struct records_txn *state)
{
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < ENFORCER_SESSIONS && rc == FTK_OK; i++) {
        if (state->rules.enforced[i] == 0)
            continue;
        void *session = records_rules_db_of(state)->sessions[i];
        const struct lending lending = txn_lend(state);

        rc =
            txn_regain(state, lending, session, atomic_load(&enforcer)->check(session, state->txn));
    }
    return rc;
}
