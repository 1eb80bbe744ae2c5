/* SPDX-License-Identifier: Apache-2.0 */
/* utils/cluster/kiln_change.c -- see a change of a cluster's members or leader through. */
#include "utils/cluster/kiln_change.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ftk/clock.h"
#include "ftk/number.h"

enum {
    LOOK_EVERY_NS = 25 * 1000 * 1000,
    /* A leader that was just elected has not heard every member yet, and may refuse what it will
     * grant a moment later.  So a refusal counts when it has been given at so many looks. */
    REFUSALS_MAX = 20,
};

enum stage { TO_BE_ASKED, UNDER_WAY, THROUGH, IMPOSSIBLE };

struct run {
    struct utils_remote *remote;
    const struct load_change *change;
    struct utils_view leader, joiner;
    uint64_t leader_first; /* who led at the first look */
    uint64_t id;           /* the member that it is about, once the cluster has named it */
    char address_first[UTILS_ADDRESS_MAX]; /* ... and where */
    unsigned refusals;
    uint64_t deadline_ns;
    bool outrun;        /* a member has reported that; the remedy stays in the message */
    uint64_t outrun_ns; /* when the members are next asked */
    char words[FTK_ERROR_TEXT_MAX]; /* what it waits for */
};

#define WAITS(run, ...) snprintf((run)->words, sizeof((run)->words), __VA_ARGS__)

/* Each database has its own leader, and only that one knows. */
static bool
is_outrun(struct run *run, const struct utils_member *member)
{
    struct utils_view view;

    run->outrun |= member->outrun != 0;
    if (run->outrun || member->pending == 0 || ftk_clock_ns() < run->outrun_ns)
        return run->outrun;
    for (size_t i = 0; i < run->leader.count; i++) {
        const struct utils_member *other = &run->leader.members[i], *seen = NULL;

        if (other->voter && other->connected && other->id != run->leader.id &&
            utils_view_ask(run->remote, other->client, false, &view) == FTK_OK)
            seen = utils_view_member(&view, member->id);
        run->outrun |= seen != NULL && seen->outrun != 0;
    }
    run->outrun_ns = ftk_clock_ns() + 1000000000;
    return run->outrun;
}

/* In every database too.  A node that has no databases may not report `pending`. */
static bool
has_its_role(const struct utils_member *member)
{
    return member->pending == 0 && member->voter != (member->read_replica || member->standby);
}

static void
learner_describe(struct run *run, const struct utils_member *member)
{
    const char *address = run->change->address != NULL ? run->change->address : member->client;
    struct utils_view own;
    bool answers =
        member->connected &&
        utils_view_ask(run->remote, address, run->change->address != NULL, &own) == FTK_OK;
    char bytes[FTK_NUMBER_TEXT_MAX];

    if (!member->connected)
        WAITS(run, "the leader cannot reach node %" PRIu64 " at %s", member->id, member->peer);
    else if (answers && own.lacks_bytes > 0)
        WAITS(run, "node %" PRIu64 " needs disk space for a snapshot: free %s more", member->id,
              ftk_bytes_text(bytes, own.lacks_bytes));
    else if (is_outrun(run, member))
        WAITS(run, "node %" PRIu64 " cannot catch up, because " UTILS_OUTRUN_TEXT, member->id);
    else if (answers && own.behind > 0 && strchr(own.behind_list, '*') == NULL)
        WAITS(run, "node %" PRIu64 " is catching up with databases: %.150s", member->id,
              own.behind_list);
    else if (member->voter)
        WAITS(run, "node %" PRIu64 " does not have its role in every database yet", member->id);
    else if (answers && own.fetching)
        WAITS(run, "node %" PRIu64 " is fetching a snapshot of %" PRIu64 " keys", member->id,
              run->leader.keys);
    else
        WAITS(run, "node %" PRIu64 " is catching up: entry %" PRIu64 " of %" PRIu64, member->id,
              member->match, run->leader.last);
}

static enum stage
join_stage(struct run *run)
{
    const struct utils_member *old = utils_view_member(&run->leader, run->change->id);
    const struct utils_member *member = NULL;

    for (size_t i = 0; i < run->leader.count; i++) {
        if (strcmp(run->leader.members[i].uuid, run->joiner.uuid) == 0)
            member = &run->leader.members[i];
    }
    if (member == NULL || member->leaving)
        return TO_BE_ASKED;
    run->id = member->id;
    if (old != NULL && !old->leaving && member->replaces != old->id) {
        WAITS(run,
              "%s is already a member, node %" PRIu64 "; use kiln cluster remove for node "
              "%" PRIu64,
              run->change->address, member->id, old->id);
        return IMPOSSIBLE;
    }
    if (run->change->id == 0 && (member->read_replica != 0) != run->change->read_replica) {
        WAITS(run, "%s is already a member, node %" PRIu64 "; use kiln cluster %s",
              run->change->address, member->id, member->read_replica ? "promote" : "demote");
        return IMPOSSIBLE;
    }
    if (!member->voter && !member->connected && strcmp(member->peer, run->joiner.peer_address) != 0)
        return TO_BE_ASKED; /* it was started again with another address */
    if (!has_its_role(member))
        learner_describe(run, member);
    else if (old != NULL)
        WAITS(run, "node %" PRIu64 " has caught up; node %" PRIu64 " is leaving", member->id,
              old->id);
    return has_its_role(member) && old == NULL ? THROUGH : UNDER_WAY;
}

static enum stage
role_stage(struct run *run)
{
    const struct utils_member *member = utils_view_member(&run->leader, run->change->id);

    if (member == NULL || (member->read_replica != 0) != run->change->read_replica)
        return TO_BE_ASKED;
    run->id = member->id;
    if (has_its_role(member))
        return THROUGH;
    learner_describe(run, member);
    return UNDER_WAY;
}

static enum stage
remove_stage(struct run *run)
{
    const struct utils_member *member = utils_view_member(&run->leader, run->change->id);

    /* Only the cluster knows whether an id that no member has was ever given. */
    if (member == NULL)
        return run->id != 0 ? THROUGH : TO_BE_ASKED;
    run->id = member->id;
    WAITS(run, "node %" PRIu64 " is leaving", member->id);
    return member->leaving ? UNDER_WAY : TO_BE_ASKED;
}

/* The old leader hands over what it leads, and the new one asks for the other databases. */
static enum stage
transfer_stage(struct run *run)
{
    uint64_t wanted = run->change->id;
    struct utils_view old;

    run->id = run->leader.leader;
    if (wanted != 0 ? run->id != wanted : run->id == run->leader_first)
        return TO_BE_ASKED;
    if (run->id != run->leader_first &&
        utils_view_ask(run->remote, run->address_first, false, &old) == FTK_OK &&
        old.yielding[0] != 0) {
        WAITS(run, "node %" PRIu64 " still leads %s", old.id, old.yielding);
        return UNDER_WAY;
    }
    if (!utils_view_leads(&run->leader) || run->leader.unled[0] == 0)
        return THROUGH;
    WAITS(run, "node %" PRIu64 " does not lead database %s yet", run->id, run->leader.unled);
    (void)client_node_ask(&run->remote->channel, run->leader.address,
                          CLIENT_WORDS("KILN.CLUSTER", "TRANSFER", UTILS_WORD(run->id)),
                          KILN_REPLY_INT);
    return UNDER_WAY;
}

/* The member that is to ask an embedded leader for the leadership.  If the wanted member is
 * embedded too, a server takes over first.  errors: FTK_STATE. */
static ftk_status
heir_choose(const struct run *run, const struct utils_member **heir_out)
{
    const struct utils_view *view = &run->leader;
    const struct utils_member *wanted = utils_view_member(view, run->change->id);

    *heir_out = wanted;
    if (run->change->id != 0 && wanted == NULL)
        return FTK_FAIL(FTK_STATE, "there is no node %" PRIu64, run->change->id);
    if (wanted != NULL && (!wanted->voter || wanted->leaving))
        return FTK_FAIL(FTK_STATE, "node %" PRIu64 " is not a voter, or is leaving", wanted->id);
    if (wanted != NULL && !wanted->embedded)
        return FTK_OK;
    for (size_t i = 0; i < view->count; i++) {
        const struct utils_member *member = *heir_out = &view->members[i];

        if (member->voter && member->connected && !member->embedded && !member->leaving)
            return FTK_OK;
    }
    return FTK_FAIL(FTK_STATE,
                    "node %" PRIu64 " leads and is embedded, and no server can take over from it",
                    view->leader);
}

static ftk_status
request_send(struct run *run, const struct utils_member *heir)
{
    const struct load_change *change = run->change;
    const struct utils_view *node = &run->joiner;
    const char *to =
        heir == NULL || heir->id == run->leader.id ? run->leader.address : heir->client;
    const char *id = UTILS_WORD(heir != NULL ? heir->id : change->id);
    const char *words[8] = {"KILN.CLUSTER", "TRANSFER",
                            heir != NULL || change->id != 0 ? id : NULL};

    if (change->kind == UTILS_REMOVE) {
        words[1] = "REMOVE";
    } else if (change->kind == UTILS_ROLE) {
        words[1] = change->read_replica ? "DEMOTE" : "PROMOTE";
    } else if (change->kind == UTILS_JOIN) {
        words[1] = "JOIN";
        words[2] = node->uuid;
        words[3] = node->peer_address;
        words[4] = node->client_address;
        words[5] = change->read_replica ? "READREPLICA" : change->id != 0 ? "REPLACES" : NULL;
        words[6] = change->read_replica ? NULL : id;
    }
    return client_node_ask(&run->remote->channel, to, (struct client_words){.texts = words},
                           KILN_REPLY_INT);
}

/* errors: FTK_STATE, FTK_BAD_SECRET.  Any other failure is tried again at the next look. */
static ftk_status
request(struct run *run)
{
    const struct utils_member *heir = NULL;
    const struct client_channel *channel = &run->remote->channel;
    ftk_status rc = utils_view_leads(&run->leader) ? FTK_OK : heir_choose(run, &heir);

    if (rc != FTK_OK)
        return rc;
    if (run->change->kind == UTILS_JOIN && run->joiner.encrypted != run->leader.encrypted)
        return FTK_FAIL(FTK_BAD_SECRET,
                        "%.80s is %sencrypted, but the cluster is%s: empty the node's directory, "
                        "and start it %s key",
                        run->change->address, run->joiner.encrypted ? "" : "not ",
                        run->joiner.encrypted ? " not" : "",
                        run->joiner.encrypted ? "without a" : "with the cluster's");
    if (request_send(run, heir) == FTK_OK) {
        run->id = (uint64_t)channel->reply->integer;
        WAITS(run, "node %" PRIu64 ", the leader, has started the change", run->leader.leader);
    } else if (channel->reply == NULL) {
        WAITS(run, "%s", ftk_error_last()->text);
    } else if (channel->outcome == ROUTE_NOTLEADER) {
        WAITS(run, "the leader has changed");
    } else if (utils_reply_is(channel->reply, kiln_status_name(KILN_BAD_SECRET))) {
        rc = FTK_FAIL(FTK_BAD_SECRET, "%s", utils_reply_message(channel->reply));
    } else if (client_channel_may_retry(channel)) {
        WAITS(run, "%s", utils_reply_message(channel->reply));
    } else {
        WAITS(run, "the cluster refused the change: %s",
              channel->outcome == ROUTE_ERROR ? utils_reply_message(channel->reply)
                                              : "its reply is not a member id");
        if (++run->refusals == REFUSALS_MAX || ftk_clock_ns() >= run->change->deadline_ns)
            rc = FTK_FAIL(FTK_STATE, "%s", run->words);
    }
    return rc;
}

/* A node that leaves, or becomes a read replica, first loses its copies of partitions. */
static void
copies_describe(struct run *run)
{
    const struct utils_member *old = utils_view_member(&run->leader, run->change->id);

    if (old == NULL || old->copies == 0 || !(old->leaving || old->read_replica))
        return;
    WAITS(run, "copies left to move off node %" PRIu64 ": %" PRIu64, old->id, old->copies);
    if (run->change->patience_ns != 0)
        run->deadline_ns = ftk_clock_ns() + run->change->patience_ns;
}

static ftk_status
look(struct run *run, bool *through_out)
{
    enum utils_change_kind kind = run->change->kind;
    enum stage stage;

    *through_out = false;
    if (run->leader_first == 0) {
        run->leader_first = run->leader.leader;
        memcpy(run->address_first, run->leader.address, UTILS_ADDRESS_MAX);
    }
    stage = kind == UTILS_JOIN     ? join_stage(run)
            : kind == UTILS_REMOVE ? remove_stage(run)
            : kind == UTILS_ROLE   ? role_stage(run)
                                   : transfer_stage(run);
    if (stage == IMPOSSIBLE)
        return FTK_FAIL(FTK_STATE, "%s", run->words);
    if (stage == UNDER_WAY && kind != UTILS_TRANSFER)
        copies_describe(run);
    if (stage == THROUGH && run->leader.changing && kind != UTILS_TRANSFER)
        WAITS(run, "the new configuration is not committed yet");
    else
        *through_out = stage == THROUGH;
    return stage == TO_BE_ASKED ? request(run) : FTK_OK;
}

static ftk_status
joiner_ask(struct run *run)
{
    const char *address = run->change->address;
    ftk_status rc = utils_view_ask(run->remote, address, true, &run->joiner);

    if (rc != FTK_OK || run->joiner.id == 0)
        return rc;
    if (strcmp(run->joiner.cluster, run->remote->cluster) != 0)
        return FTK_FAIL(FTK_STATE,
                        "%s is a member of another cluster; start a new node with an empty "
                        "directory and without --new",
                        address);
    if (run->joiner.id == run->change->id)
        return FTK_FAIL(FTK_STATE, "%s is node %" PRIu64 " itself", address, run->joiner.id);
    return FTK_OK;
}

ftk_status
utils_change_run(struct utils_remote *remote, const struct load_change *change, uint64_t *id_out)
{
    struct run run = {.remote = remote, .change = change, .deadline_ns = change->deadline_ns};
    bool through = false;
    ftk_status rc = utils_leader_view(remote, &run.leader);

    *id_out = 0;
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        return rc;
    rc = change->kind == UTILS_JOIN ? joiner_ask(&run) : FTK_OK;
    while (rc == FTK_OK) {
        ftk_status found = utils_leader_view(remote, &run.leader);

        if (found == FTK_OK || (found == FTK_NOTFOUND && change->kind == UTILS_TRANSFER &&
                                utils_view_follows_embedded(&run.leader)))
            rc = look(&run, &through);
        else
            WAITS(&run, "%s", ftk_error_last()->text);
        if (rc != FTK_OK || through)
            break;
        if (change->progress != NULL)
            change->progress(change->context, run.words);
        if (ftk_clock_ns() >= run.deadline_ns)
            return FTK_FAIL(FTK_TIMEOUT, "%s", run.words);
        ftk_clock_sleep_ns(LOOK_EVERY_NS);
    }
    if (rc == FTK_OK)
        *id_out = run.id;
    return rc;
}
