/* SPDX-License-Identifier: Apache-2.0 */
/* utils/commands/kiln_expire.c -- see kiln_expire.h. */
#include "utils/commands/kiln_expire.h"

#include <inttypes.h>

#include "kiln_expiry.h"
#include "utils/base/kiln_terminal.h"
#include "utils/mirror/kiln_mirror.h"

struct listing {
    const struct utils_call *call;
    const struct utils_session *session;
    kiln_container only; /* 0: all that have expiry */
    ftk_status status;
};

struct counts {
    bool is_known;
    uint64_t due, unreadable;
};

/* A partition that is down, or runs a release that cannot count, does not prevent the setting. */
static ftk_status
records_count(const struct listing *listing, const char *name, kiln_container container,
              const kiln_expiry_info *info, struct counts *counts_out)
{
    const struct utils_session *session = listing->session;
    char field[KILN_NAME_MAX + 1];
    ftk_status rc;

    if (session->mirror == NULL)
        rc = kiln_expiry_count(session->txn, container, info->field, info->after_seconds,
                               &counts_out->due, &counts_out->unreadable);
    else if ((rc = kiln_field_name(session->txn, info->field, field, sizeof(field))) == FTK_OK)
        rc = utils_mirror_expiry_count(session->mirror, name, field, info->after_seconds,
                                       &counts_out->due, &counts_out->unreadable);
    counts_out->is_known = rc == FTK_OK;
    if (rc == FTK_OK || !utils_mirror_is_partitioned(session->mirror))
        return rc;
    utils_complain(listing->call, "warning: cannot count the due records of '%s': %s", name,
                   ftk_error_last()->text);
    return FTK_OK;
}

static void
counts_print(const struct utils_call *call, const char *name, struct counts counts, bool prints_due)
{
    if (counts.is_known && prints_due)
        printf("%s: %" PRIu64 " due, %" PRIu64 " with an unreadable time\n", name, counts.due,
               counts.unreadable);
    if (counts.unreadable > 0)
        utils_complain(call,
                       "warning: cannot read the time of %" PRIu64 " record%s of '%s', which will "
                       "never expire; store seconds since 1970, or ISO 8601 text",
                       counts.unreadable, counts.unreadable == 1 ? "" : "s", name);
}

static ftk_status
setting_print(const struct listing *listing, const kiln_container_info *container)
{
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    kiln_txn *txn = listing->session->txn;
    char field[KILN_NAME_MAX + 1];
    struct counts counts = {0};
    ftk_status rc;

    FTK_TRY(kiln_container_expiry(txn, container->container, &info));
    if (info.field == 0)
        goto out;
    FTK_TRY(kiln_field_name(txn, info.field, field, sizeof(field)));
    printf("%s\t%s\t%" PRIu64 "s%s\n", container->name, field, info.after_seconds,
           info.index == 0 ? "\twaits for its index" : "");
    if (!utils_given(listing->call, UTILS_OFF))
        FTK_TRY(records_count(listing, container->name, container->container, &info, &counts));
    counts_print(listing->call, container->name, counts, false);
out:
    return rc;
}

static int
container_visit(void *context, const kiln_container_info *container)
{
    struct listing *listing = context;

    if (listing->only == 0 || listing->only == container->container)
        listing->status = setting_print(listing, container);
    return listing->status != FTK_OK;
}

static int
expiring_find(void *context, const kiln_container_info *container)
{
    struct listing *listing = context;
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;

    listing->status = kiln_container_expiry(listing->session->txn, container->container, &info);
    listing->only = info.field != 0 ? container->container : 0;
    return listing->status != FTK_OK || listing->only != 0;
}

/* A definition must not happen inside kiln_container_each, so each search begins again. */
static ftk_status
settings_remove(const struct utils_session *session)
{
    for (;;) {
        struct listing listing = {.session = session};
        ftk_status rc = kiln_container_each(session->txn, expiring_find, &listing);

        if (listing.only == 0)
            return listing.status != FTK_OK ? listing.status : rc;
        if ((rc = kiln_container_expire(session->txn, listing.only, 0, 0)) != FTK_OK)
            return rc;
    }
}

static ftk_status
settings_print(const struct utils_call *call, const struct utils_session *session)
{
    struct listing listing = {call, session, session->container, FTK_OK};
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    kiln_txn *txn = session->txn;
    ftk_status rc = kiln_container_each(txn, container_visit, &listing);

    FTK_TRY(listing.status != FTK_OK ? listing.status : rc);
    FTK_TRY(kiln_container_expiry(txn, 0, &info));
    if (info.lag_seconds > 0 && session->mirror == NULL) /* the nodes have other clocks */
        utils_complain(call,
                       "warning: expiry is %" PRIu64 " seconds behind the system clock, which has "
                       "jumped; if the clock is right, use --accept-clock",
                       info.lag_seconds);
out:
    return rc;
}

/* If another process is the owner, it does the work, and the first step finds none. */
static ftk_status
due_delete(kiln_db *db)
{
    ftk_status rc = FTK_OK;

    for (bool more = true; more;) {
        FTK_TRY(kiln_tasks_step(db, 0, &more));
        FTK_TRY(utils_interrupt_status());
    }
out:
    return rc;
}

static const char *
usage_fault(const struct utils_call *call)
{
    if (utils_given(call, UTILS_ALL) && !utils_given(call, UTILS_OFF))
        return "--all needs --off";
    if (utils_given(call, UTILS_OFF) && call->argument_count + utils_given(call, UTILS_ALL) != 2)
        return "--off needs either a container or --all, and takes no field";
    if (utils_given(call, UTILS_AFTER) && call->argument_count != 3)
        return "--after needs a container and a field";
    if ((utils_given(call, UTILS_ACCEPT_CLOCK) || utils_given(call, UTILS_NOW)) &&
        call->argument_count != 1)
        return "--accept-clock and --now apply to the whole database, and take no container";
    return NULL;
}

int
utils_expire(const struct utils_call *call)
{
    static const struct ftk_number_rule rule = {FTK_NUMBER_AGE, 0, KILN_EXPIRY_SECONDS_MAX * 1000};
    const bool sets = call->argument_count == 3 || utils_given(call, UTILS_OFF);
    const bool accepts = utils_given(call, UTILS_ACCEPT_CLOCK);
    const bool writes = sets || accepts || utils_given(call, UTILS_NOW);
    const char *what = call->arguments[0];
    struct utils_session session;
    struct counts counts = {0};
    kiln_field field = 0;
    uint64_t after_ms = 0;
    ftk_status rc = FTK_OK;
    int result;

    if (usage_fault(call) != NULL)
        return utils_usage_fault(call, usage_fault(call));
    if (!utils_number(call, UTILS_AFTER, rule, &after_ms))
        return UTILS_USAGE;
    if (after_ms % 1000 != 0)
        return utils_usage_fault(call, "--after takes whole seconds");
    result = utils_begin_database(call, writes ? KILN_WRITE : KILN_READ, &session);
    if (result != UTILS_OK)
        return result;
    if (call->argument_count > 1)
        FTK_TRY(kiln_container_find(session.txn, call->arguments[1], &session.container));
    if (!writes || utils_given(call, UTILS_ALL))
        FTK_TRY(settings_print(call, &session));
    if (!writes)
        goto out;
    if (call->argument_count > 2)
        FTK_TRY(kiln_container_field_find(session.txn, session.container, call->arguments[2],
                                          &field, &(kiln_type){0}));
    const kiln_expiry_info wanted = {.field = field, .after_seconds = after_ms / 1000};

    if (utils_given(call, UTILS_ALL))
        FTK_TRY(settings_remove(&session));
    else if (sets)
        FTK_TRY(kiln_container_expire(session.txn, session.container, field, wanted.after_seconds));
    if (field != 0)
        FTK_TRY(records_count(&(struct listing){.call = call, .session = &session},
                              call->arguments[1], session.container, &wanted, &counts));
    if (accepts)
        FTK_TRY(kiln_expiry_accept_clock(session.txn));
    FTK_TRY(utils_txn_commit(&session));
    if (field != 0) /* only now, because a conflict on partitions repeats the command */
        counts_print(call, call->arguments[1], counts, true);
    what = "not all due records are deleted; continue with --now";
    if (!utils_given(call, UTILS_BACKGROUND) && !utils_given(call, UTILS_OFF) && !session.db_lent &&
        session.mirror == NULL)
        rc = due_delete(session.db);
out:
    return utils_end(call, &session, rc == FTK_OK ? UTILS_OK : utils_fail(call, rc, what));
}
