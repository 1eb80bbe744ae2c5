/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_commit.c -- turns the changes of a workspace into one batch. */
#include "batch/schema_lists.h"
#include "client/client_stage.h"
#include "client/sql/client_sql_locks.h"
#include "client/sql/client_sql_script.h"
#include "internal/kiln_frontend.h"

enum { UNLOCKED_ATTEMPTS_MAX = 2 }; /* of a commit, until it waits for the locks of all its rows */
enum { CHANGES_MAX = 250000 };      /* so that a commit holds its locks for seconds at most */

struct commit {
    struct client_workspace *workspace;
    struct words removals, writes;
    struct client_partitions written;
    struct ftk_buffer json, again;

    /* The current record.  It is in workspace->records[0], ->items and ->bytes, after its id. */
    const struct partition_container *container;
    uint64_t id; /* 0: its partition chooses one */
    size_t id_bytes;
};

ftk_status
client_sql_mixture_refuse(const struct client_workspace *workspace)
{
    const struct workspace_txn *txn = &workspace->txn;
    const char *remedy = "use two transactions";

    if (txn->defines && txn->changes == 0) /* the definition itself writes rows */
        remedy = txn->drops ? "first delete the rows of the table, and those that refer to it"
                            : "create the table, and then fill it in another transaction";
    return FTK_FAIL(FTK_UNSUPPORTED,
                    "a transaction on a partitioned database cannot change both the schema and "
                    "rows; %s",
                    remedy);
}

/* On a leader, a replay is cheap.  So a row is locked only if the program may have its values. */
static bool
locks_changes(const struct client_workspace *workspace, kiln_container container)
{
    if (workspace->kept.locks->purpose != LOCKS_WRITE)
        return false;
    return workspace->base == NULL || (workspace->base->shown >> container % 64 & 1) != 0;
}

kiln_status
client_sql_change(void *context, kiln_container container, uint64_t id)
{
    struct client_workspace *workspace = context;
    uint8_t key[MARK_BYTES];
    bool found;
    ftk_status rc;

    FTK_REQUIRE(id != 0);
    if (workspace->txn.defines || workspace->txn.has_defined)
        return client_sql_mixture_refuse(workspace);
    if (++workspace->txn.changes > CHANGES_MAX)
        return FTK_FAIL(
            FTK_TOOBIG,
            "a %s may write rows %d times; commit more often, or narrow the WHERE clause",
            workspace->base != NULL ? "concurrent transaction"
                                    : "transaction on a partitioned database",
            CHANGES_MAX);
    FTK_TRY(
        client_mark_find(workspace, client_mark(MARK_CHANGED, container, id, key), &found, NULL));
    workspace->txn.has_undone |= found;
    if (found)
        goto out;
    workspace->txn.changed[container % 64]++;
    if (locks_changes(workspace, container))
        client_locks_want_change(workspace, container, id);
    rc = kiln_put(workspace->txn.handle, workspace->marks, key, MARK_BYTES, "", 0, 0);
out:
    return rc;
}

ftk_status
client_sql_changes_each(struct client_workspace *workspace, kiln_container container,
                        ftk_status (*visit)(void *context, kiln_container container, uint64_t id),
                        void *context)
{
    uint8_t prefix[MARK_BYTES];
    kiln_cursor *cursor = NULL;
    kiln_slice key, value;
    ftk_status rc;

    FTK_TRY(kiln_cursor_open(workspace->txn.handle, workspace->marks, 0, &cursor));
    FTK_TRY(kiln_cursor_prefix(cursor, client_mark(MARK_CHANGED, container, 0, prefix),
                               container != 0 ? 5 : 1));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &key, &value));
        FTK_TRY(FTK_CHECK(key.size == MARK_BYTES));
        FTK_TRY(visit(context, ftk_get_le32((const uint8_t *)key.data + 1),
                      ftk_get_be64((const uint8_t *)key.data + 5)));
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
change_refuse(void *workspace, kiln_container container, uint64_t id)
{
    (void)container, (void)id;
    return client_sql_mixture_refuse(workspace);
}

ftk_status
client_sql_may_define(struct client_workspace *workspace)
{
    if (workspace->txn.replaces_counter)
        return client_sql_mixture_refuse(workspace);
    return client_sql_changes_each(workspace, 0, change_refuse, workspace);
}

/* ---- one record ---- */

static struct ftk_span
record_bytes(const struct commit *commit)
{
    const struct ftk_buffer *bytes = &commit->workspace->bytes;

    return (struct ftk_span){bytes->bytes + commit->id_bytes, bytes->size - commit->id_bytes};
}

/* Has a member of a document another type than its field has in the partitions? */
static bool
may_widen(const struct commit *commit, const kiln_item *item)
{
    const struct partition_schema *schema = &commit->workspace->schema;
    const struct partition_field *field =
        item->depth > 0 ? partition_field_of(schema, item->field) : NULL;

    if (field == NULL)
        return false;
    const kiln_type type = schema_lists_type(schema, commit->container->id, field);

    return type != KILN_ANY && type != item->type;
}

/* Nodes of an earlier release take marks only as JSON. */
static bool
has_marks(const struct client_workspace *workspace)
{
    const kiln_item *items = (const void *)workspace->items.bytes;

    for (size_t i = 0; i < workspace->items.size / sizeof(*items); i++)
        if (items[i].type == KILN_MARK)
            return true;
    return false;
}

/* LOAD neither defines nor widens fields. */
static bool
can_load(const struct commit *commit)
{
    const struct client_workspace *workspace = commit->workspace;
    const kiln_item *items = (const void *)workspace->items.bytes;

    for (size_t i = 0; i < workspace->items.size / sizeof(*items); i++)
        if (items[i].type != KILN_MARK && may_widen(commit, &items[i]))
            return false;
    return client_sql_items_are_known(workspace);
}

/* Set commit->json.  *exact_out: it gives the same record again, as it may not for an infinity. */
static ftk_status
json_build(struct commit *commit, bool *exact_out)
{
    struct client_workspace *workspace = commit->workspace;
    kiln_json_reading reading = {.size = sizeof(reading), .container = commit->container->id};
    struct ftk_span bytes = record_bytes(commit);
    kiln_txn *txn = workspace->txn.handle;
    size_t size = 2 * bytes.size + 256;
    ftk_status rc;

    *exact_out = false;
    do {
        ftk_buffer_clear(&commit->json);
        if (ftk_buffer_reserve(&commit->json, size + 1) == NULL)
            return ftk_buffer_status(&commit->json);
        rc = kiln_record_to_json(txn, workspace->records[0], commit->id, (char *)commit->json.bytes,
                                 size + 1, &size);
    } while (rc == FTK_TRUNCATED);
    if (rc == FTK_OK) {
        commit->json.size = size;
        rc = kiln_record_from_json(txn, (char *)commit->json.bytes, size, &reading,
                                   workspace->records[1]);
    }
    if (rc != FTK_OK)
        return rc == FTK_NOMEM ? rc : FTK_OK;
    ftk_buffer_clear(&commit->again);
    FTK_TRY(batch_sql_record_write(workspace->records[1], &workspace->items, &commit->again));
    *exact_out =
        ftk_bytes_compare(bytes.bytes, bytes.size, commit->again.bytes, commit->again.size) == 0;
out:
    return rc;
}

static void
delete_add(struct commit *commit, struct words *words)
{
    client_words_texts(words, "DELETE", commit->container->name);
    client_words_number(words, commit->id);
}

static ftk_status
record_add(struct commit *commit, bool replaces)
{
    bool loads = can_load(commit), has_json = false;
    const bool prefers_json = replaces || !loads || has_marks(commit->workspace);
    ftk_status rc = prefers_json ? json_build(commit, &has_json) : FTK_OK;

    if (rc != FTK_OK)
        return rc;
    if (!has_json && !loads)
        return FTK_FAIL(FTK_UNSUPPORTED,
                        "a row of table %.64s has both a new field and a value that "
                        "JSON cannot hold, which cannot be sent to a partition",
                        commit->container->name);
    if (replaces && !has_json)
        delete_add(commit, &commit->writes);
    client_words_texts(&commit->writes,
                       !has_json  ? "LOAD"
                       : replaces ? "PUT"
                                  : "ADD",
                       commit->container->name);
    if (replaces && has_json)
        client_words_number(&commit->writes, commit->id);
    client_words_add(&commit->writes,
                     ftk_buffer_span(has_json ? &commit->json : &commit->workspace->bytes));
    return FTK_OK;
}

static ftk_status
change_add(void *context, kiln_container container, uint64_t id)
{
    struct commit *commit = context;
    struct client_workspace *workspace = commit->workspace;
    const struct partition_map *map = workspace->reading.call->map;
    uint8_t mark[MARK_BYTES];
    uint64_t digest = 0;
    kiln_item key;
    bool existed;
    ftk_status rc;

    commit->container = partition_container_of(&workspace->schema, container);
    FTK_REQUIRE(commit->container != NULL);
    FTK_TRY(client_mark_find(workspace, client_mark(MARK_SEEN, container, id, mark), &existed,
                             &digest));
    commit->id = existed || commit->container->key == 0 || id < WORKSPACE_PROVISIONAL_ID ? id : 0;
    rc = kiln_record_get(workspace->txn.handle, container, id, workspace->records[0]);
    if (rc == FTK_NOTFOUND && existed) {
        delete_add(commit, &commit->removals);
        client_partitions_add(&commit->written, partition_map_of_id(map, id));
    }
    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    ftk_buffer_clear(&workspace->bytes);
    ftk_buffer_varint(&workspace->bytes, commit->id);
    commit->id_bytes = workspace->bytes.size;
    FTK_TRY(batch_sql_record_write(workspace->records[0], &workspace->items, &workspace->bytes));
    if (existed && batch_sql_digest(id, record_bytes(commit)) == digest)
        goto out;
    if (commit->id == 0)
        FTK_TRY(kiln_record_find(workspace->records[0], commit->container->key, 0, &key));
    client_partitions_add(&commit->written, commit->id != 0 ? partition_map_of_id(map, id)
                                                            : client_sql_partition_of(map, &key));
    FTK_TRY(record_add(commit, existed));
    rc = client_stage_size_check(commit->writes.bytes.size);
out:
    return rc;
}

/* ---- the batch ---- */

static void
words_append(struct words *words, const struct words *more)
{
    client_sql_append(&words->bytes, &more->bytes);
    client_sql_append(&words->spans, &more->spans);
}

static void
spans_append(struct words *words, const struct ftk_span *spans, size_t count)
{
    for (size_t i = 0; i < count; i++)
        client_words_add(words, spans[i]);
}

/* The batch stays empty if it would write nothing. */
static ftk_status
batch_build(struct client_workspace *workspace, struct words *batch)
{
    static const struct client_rider none;
    const struct client_rider *rider = workspace->txn.rider != NULL ? workspace->txn.rider : &none;
    struct commit commit = {.workspace = workspace};
    ftk_status rc;

    FTK_TRY(client_sql_counters_settle(workspace, &commit.writes));
    FTK_TRY(client_sql_changes_each(workspace, 0, change_add, &commit));
    spans_append(&commit.writes, rider->writes, rider->write_count);
    commit.writes.bytes.failed |= commit.removals.bytes.failed;
    FTK_TRY(ftk_buffer_status(&commit.writes.bytes));
    if (commit.removals.bytes.size + commit.writes.bytes.size == 0)
        goto out;
    client_words_texts(batch, "ACROSS", NULL);
    for (uint32_t p = 0; p < workspace->reading.call->map->partition_count; p++)
        if (client_partitions_have(&commit.written, p))
            client_sql_guard_add(workspace, p, batch);
    client_sites_commit_add(workspace, batch);
    client_sql_checks_add(workspace, workspace->txn.has_undone, batch);
    spans_append(batch, rider->checks, rider->check_count);
    words_append(batch, &commit.removals);
    words_append(batch, &commit.writes);
out:
    client_words_release(&commit.removals);
    client_words_release(&commit.writes);
    ftk_buffer_release(&commit.json);
    ftk_buffer_release(&commit.again);
    return rc;
}

static ftk_status
checks_build(struct client_workspace *workspace, struct words *batch)
{
    client_sql_checks_add(workspace, true, batch);
    return FTK_OK;
}

static ftk_status
words_send(struct client_workspace *workspace, struct words *batch)
{
    const struct ftk_span *spans;
    size_t count;
    ftk_status rc = client_words_end(batch, &spans, &count);

    if (rc == FTK_OK)
        rc = client_workspace_send(workspace, spans, count, true);
    client_words_release(batch);
    return rc;
}

/* A batch names partitions, so it is refused without effect after a split, and is built again.
 * *is_empty_out: `build` has added nothing. */
static ftk_status
rounds_send(struct client_workspace *workspace,
            ftk_status (*build)(struct client_workspace *workspace, struct words *batch),
            bool *is_empty_out)
{
    struct client_call *call = workspace->reading.call;
    struct words batch = {0};
    uint32_t round = 0;
    ftk_status rc;

    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    do {
        uint32_t partition_count = call->map->partition_count;

        FTK_TRY(build(workspace, &batch));
        if ((*is_empty_out = batch.bytes.size == 0 && !batch.bytes.failed))
            break;
        if ((rc = words_send(workspace, &batch)) == FTK_CONFLICT) {
            FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
            call->outdated = call->map->partition_count != partition_count;
            rc = FTK_CONFLICT;
        }
    } while (client_workspace_follow(workspace, round++, &rc));
out:
    client_words_release(&batch);
    return rc;
}

/* An error that an outdated schema has caused is a conflict. */
static ftk_status
batch_send(struct client_workspace *workspace,
           ftk_status (*build)(struct client_workspace *workspace, struct words *batch),
           bool *is_empty_out)
{
    ftk_status rc = rounds_send(workspace, build, is_empty_out);

    if (rc == FTK_CONFLICT)
        return client_workspace_conflict("rows that it has read");
    if (rc == FTK_TOOBIG)
        return FTK_FAIL(rc,
                        "the transaction is too large for a partitioned database (%.130s); use "
                        "fewer rows or smaller values",
                        ftk_error_last()->text);
    return client_workspace_failure_check(workspace, rc);
}

ftk_status
client_sql_reads_check(struct client_workspace *workspace)
{
    if (workspace->reads.size == 0)
        return client_workspace_schema_check(workspace, false);
    return client_sql_reads_confirm(workspace, true);
}

/* A partition has refused a duplicate.  The statement must report that itself, if it can. */
static ftk_status
duplicate_explain(struct client_workspace *workspace)
{
    struct ftk_error cause;
    bool is_empty;
    ftk_status rc;

    ftk_error_copy(&cause, FTK_EXISTS);
    if (workspace->txn.has_omitted)
        return client_workspace_conflict("a unique key");
    if (workspace->reads.size > 0)
        FTK_TRY(batch_send(workspace, checks_build, &is_empty));
    if (workspace->txn.has_new_keys && workspace->kept.collisions++ < WORKSPACE_COLLISIONS_MAX) {
        client_sql_keys_discard(workspace);
        return client_workspace_conflict("a row that it has inserted");
    }
    rc = FTK_FAIL(FTK_EXISTS, "UNIQUE constraint failed (%.200s)", cause.text);
out:
    return rc;
}

static ftk_status
change_want(void *workspace, kiln_container container, uint64_t id)
{
    client_locks_want_change(workspace, container, id);
    return FTK_OK;
}

/* The last conflict may come from a lock that is lost, or that another transaction has. */
static ftk_status
locks_recover(struct client_workspace *workspace)
{
    struct client_locks *locks = workspace->kept.locks;
    bool is_stale;
    ftk_status rc = FTK_OK;

    if (locks->txn.has_promised)
        FTK_TRY(client_sites_renew(workspace, false));
    if (locks->txn.commit_conflicts < UNLOCKED_ATTEMPTS_MAX)
        goto out;
    locks->txn.held_count = 0;
    FTK_TRY(client_sql_changes_each(workspace, 0, change_want, workspace));
    FTK_TRY(client_locks_take(workspace, &is_stale));
    if (is_stale)
        rc = client_workspace_conflict("rows that it has read");
out:
    return rc;
}

static ftk_status
changes_send(struct client_workspace *workspace, bool *is_empty_out)
{
    struct client_locks *locks = workspace->kept.locks;
    ftk_status rc = locks->txn.commit_conflicts > 0 ? locks_recover(workspace) : FTK_OK;

    if (rc != FTK_OK)
        return rc;
    rc = batch_send(workspace, batch_build, is_empty_out);
    locks->txn.commit_conflicts += rc == FTK_CONFLICT;
    if (rc == FTK_OK && !*is_empty_out)
        client_sites_committed(locks);
    if (client_sites_refuse(rc) && locks->sites.size > 0) { /* a new leader may know no UNLOCK */
        FTK_TRY(client_locks_release(workspace, true));
        rc = client_workspace_conflict("the leader of a partition");
    }
out:
    return rc;
}

ftk_status
client_sql_commit(struct client_workspace *workspace)
{
    bool is_empty = false;
    ftk_status rc;

    if (workspace->txn.has_omitted && workspace->txn.has_undone)
        return client_workspace_conflict("a unique key");
    if (workspace->txn.has_defined) {
        if (workspace->reads.size > 0)
            FTK_TRY(batch_send(workspace, checks_build, &is_empty));
        FTK_TRY(client_locks_release(workspace, true));
        return client_sql_define(workspace);
    }
    rc = changes_send(workspace, &is_empty);
    if (rc == FTK_OK && is_empty) {
        FTK_TRY(client_sql_reads_check(workspace));
        return client_locks_release(workspace, true);
    }
    if (rc == FTK_EXISTS)
        rc = duplicate_explain(workspace);
    if (rc != FTK_CONFLICT)
        workspace->kept.collisions = 0;
out:
    return rc;
}
