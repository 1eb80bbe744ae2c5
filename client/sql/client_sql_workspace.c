/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_workspace.c -- the private database in which a transaction runs. */
#include <inttypes.h>
#include <stdio.h>

#include "client/client_mirror.h"
#include "client/client_stage.h"
#include "client/sql/client_sql_columns.h"
#include "ftk/clock.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "sql/sql_reuse.h"
#include "sql/sql_switches.h"

#define MARKS "kiln.marks"

enum { MEMORY_BYTES_MAX = 512 << 20, SURVEY_AGE_MS = 5000 };
enum { ROUNDS_MAX = 32, ROUND_PAUSE_NS = 20 * 1000 * 1000 }; /* each round has a newer map */

/* ---- words ---- */

void
client_words_add(struct words *words, struct ftk_span word)
{
    ftk_buffer_add(&words->bytes, word.bytes, word.size);
    ftk_buffer_add(&words->spans, &(struct ftk_span){NULL, word.size}, sizeof(word));
}

void
client_words_texts(struct words *words, const char *first, const char *second)
{
    client_words_add(words, client__text(first));
    if (second != NULL)
        client_words_add(words, client__text(second));
}

void
client_words_number(struct words *words, uint64_t number)
{
    char text[24];

    snprintf(text, sizeof(text), "%" PRIu64, number);
    client_words_add(words, client__text(text));
}

ftk_status
client_words_end(struct words *words, const struct ftk_span **spans_out, size_t *count_out)
{
    struct ftk_span *spans = (void *)words->spans.bytes;
    size_t offset = 0;

    *spans_out = spans;
    *count_out = words->spans.size / sizeof(*spans);
    words->bytes.failed |= words->spans.failed;
    for (size_t i = 0; i < *count_out && !words->bytes.failed; offset += spans[i++].size)
        spans[i].bytes = words->bytes.bytes + offset;
    return ftk_buffer_status(&words->bytes);
}

void
client_words_release(struct words *words)
{
    ftk_buffer_release(&words->bytes);
    ftk_buffer_release(&words->spans);
}

/* ---- marks ---- */

const uint8_t *
client_mark(uint8_t kind, kiln_container container, uint64_t id, uint8_t key[MARK_BYTES])
{
    key[0] = kind;
    ftk_put_le32(key + 1, container);
    ftk_put_le64(key + 5, __builtin_bswap64(id)); /* so that they ascend */
    return key;
}

ftk_status
client_mark_find(struct client_workspace *workspace, const uint8_t key[MARK_BYTES], bool *found_out,
                 uint64_t *digest_out)
{
    kiln_slice value;
    ftk_status rc = kiln_get(workspace->txn.handle, workspace->marks, key, MARK_BYTES, &value);

    *found_out = rc == FTK_OK;
    if (rc == FTK_OK && digest_out != NULL) {
        FTK_REQUIRE(value.size == sizeof(*digest_out));
        memcpy(digest_out, value.data, sizeof(*digest_out));
    }
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* ---- the schema ---- */

ftk_status
client_workspace_conflict(const char *cause)
{
    return FTK_FAIL(FTK_CONFLICT,
                    "the transaction conflicts with another, which has changed %s; roll back and "
                    "repeat it",
                    cause);
}

static bool
is_same_database(const struct client_workspace *workspace)
{
    const struct partition_map *map = workspace->reading.call->map;

    return map->cluster == workspace->cluster && map->generation == workspace->generation;
}

ftk_status
client_workspace_map(struct client_workspace *workspace, uint64_t age_ms)
{
    ftk_status rc = client__map_take(workspace->reading.call, age_ms);

    return rc != FTK_OK || is_same_database(workspace) ? rc
                                                       : client_workspace_conflict("the database");
}

ftk_status
client_workspace_send(struct client_workspace *workspace, const struct ftk_span *words,
                      size_t count, bool may_stage)
{
    struct client_call *call = workspace->reading.call;
    kiln_reply *reply = NULL;
    ftk_status rc;

    call->planned_cluster = workspace->cluster;
    call->planned_generation = workspace->generation;
    rc = client_run(call, CLIENT_RUN_TRANSACT, PARTITION_NONE, words, count, &reply);
    if (rc == FTK_TOOBIG && may_stage) {
        FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
        rc = client_stage_run(call, words, count);
    } else if (rc != FTK_OK) {
        rc = client_error_unnumber(rc, "operation ");
    }
out:
    call->planned_generation = 0;
    kiln_client_reply_free(reply);
    return rc;
}

bool
client_workspace_follow(struct client_workspace *workspace, uint32_t round,
                        ftk_status *status_inout)
{
    struct client_call *call = workspace->reading.call;
    bool outdated = call->outdated;

    call->outdated = false;
    if (*status_inout == FTK_OK || *status_inout == FTK_IN_DOUBT || !outdated ||
        round == ROUNDS_MAX)
        return false;
    ftk_clock_sleep_ns((uint64_t)round * ROUND_PAUSE_NS);
    *status_inout = client__map_take(call, 0);
    if (*status_inout == FTK_OK && workspace->txn.handle != NULL && !is_same_database(workspace))
        *status_inout = client_workspace_conflict("the database");
    return *status_inout == FTK_OK;
}

ftk_status
client_workspace_schema_check(struct client_workspace *workspace, bool fields)
{
    struct partition_schema_state state;
    const struct client_view *view;
    uint64_t stamp;
    ftk_status rc;

    FTK_TRY(client_workspace_map(workspace, 0));
    view = client__view(workspace->reading.call);
    FTK_TRY(partition_schema_state_decode(ftk_buffer_span(&view->map.schema), &state));
    FTK_TRY(partition_schema_stamp(&view->schema, &stamp));
    if (stamp != workspace->stamp || (fields && state.version != workspace->version))
        rc = client_workspace_conflict("the schema");
out:
    return rc;
}

ftk_status
client_workspace_failure_check(struct client_workspace *workspace, ftk_status status)
{
    struct ftk_error cause;
    ftk_status rc;

    /* SQLGUARD has failed.  No map can confirm that, because its node may lag behind. */
    workspace->txn.has_old_schema |= status == FTK_STATE;
    if (status == FTK_STATE) {
        client__map_expire(workspace->reading.call->client);
        return client_workspace_conflict("the schema");
    }
    if (!client_map_may_cause(status))
        return status;
    ftk_error_copy(&cause, status);
    FTK_TRY(client_workspace_schema_check(workspace, false));
    ftk_error_set(&cause);
    rc = status;
out:
    return rc;
}

/* ---- the callbacks that concern the schema ---- */

/* Records may have gained a field since the map was fetched. */
static ftk_status
survey_check(const struct client_workspace *workspace)
{
    const struct sql_survey_node *nodes = (const void *)workspace->nodes.bytes;

    for (size_t i = 0; i < workspace->nodes.size / sizeof(*nodes); i++) {
        if (partition_field_of(&workspace->schema, nodes[i].field) != NULL)
            continue;
        client__map_expire(workspace->reading.call->client);
        return client_workspace_conflict("the schema");
    }
    return FTK_OK;
}

static kiln_status
survey_take(void *context, kiln_container container, const char *table,
            struct sql_survey *survey_out)
{
    struct client_workspace *workspace = context;
    uint32_t round = 0;
    ftk_status rc = FTK_OK;

    ftk_buffer_clear(&workspace->nodes);
    if (partition_container_of(&workspace->schema, container) != NULL) {
        FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
        do
            rc = client_sql_survey_fetch(&workspace->reading, table, &workspace->nodes);
        while (client_workspace_follow(workspace, round++, &rc));
        FTK_TRY(rc);
        FTK_TRY(survey_check(workspace));
    }
    if (workspace->survey_ms == 0)
        workspace->survey_ms = client__now_ms();
out:
    *survey_out = (struct sql_survey){
        .nodes = (void *)workspace->nodes.bytes,
        .count = (uint32_t)(workspace->nodes.size / sizeof(struct sql_survey_node))};
    return rc;
}

/* ---- opening ---- */

static void
database_close(struct client_workspace *workspace)
{
    FTK_ASSERT(workspace->txn.handle == NULL);
    batch_sql_disconnect(workspace->connection);
    workspace->connection = NULL;
    if (workspace->db != NULL)
        (void)kiln_close(workspace->db); /* it is discarded */
    partition_schema_release(&workspace->schema);
    workspace->sql = NULL;
    workspace->db = NULL;
    workspace->survey_ms = workspace->applied = 0;
    workspace->is_stale = false;
}

static ftk_status
session_open(struct client_workspace *workspace)
{
    kiln_sql_options options = client_sql_options(&workspace->reading);
    ftk_status rc;

    options.flags = workspace->may_write ? 0 : KILN_SQL_READONLY;
    options.result_bytes_max = WORKSPACE_RESULT_BYTES_MAX;
    rc = batch_sql_connect(
        &(struct batch_sql_client){.db = workspace->db, .is_session = workspace->base != NULL},
        options, 0, &workspace->connection);
    if (rc != FTK_OK)
        return rc;
    workspace->sql = workspace->connection->sql;
    workspace->remote = (struct sql_remote){.context = workspace,
                                            .fetch = client_sql_lookup,
                                            .change = client_sql_change,
                                            .rewrite = client_sql_require_empty,
                                            .key_next = client_sql_key_next,
                                            .counter_get = client_sql_counter_get,
                                            .counter_set = client_sql_counter_set,
                                            .place = client_sql_place,
                                            .survey = survey_take};
    sql_remote_use(workspace->sql, &workspace->remote);
    return rc;
}

/* In a client its temporary files are encrypted, because the cluster may be. */
static ftk_status
mirror_open(struct client_workspace *workspace)
{
    const struct workspace_base *base = workspace->base;
    kiln_txn *txn = NULL;
    ftk_status rc;

    FTK_TRY(client_mirror_open(NULL, base == NULL || kiln_db_is_encrypted(base->step.db),
                               MEMORY_BYTES_MAX, &workspace->db));
    FTK_TRY(kiln_txn_begin(workspace->db, KILN_WRITE, &txn));
    FTK_TRY(base != NULL
                ? batch_sql_schema_copy(base->step.txn, txn)
                : client_mirror_fill(&(struct client_mirror){.schema = &workspace->schema}, txn,
                                     CLIENT_MIRROR_FIELDS | CLIENT_MIRROR_INDEXES |
                                         CLIENT_MIRROR_TEXTS | CLIENT_MIRROR_SETTINGS));
    FTK_TRY(kiln_coll_open(txn, MARKS, KILN_COLL_CREATE, &workspace->marks));
    rc = kiln_txn_commit(txn);
    txn = NULL;
    FTK_TRY(rc);
    rc = session_open(workspace);
out:
    kiln_txn_abort(txn);
    return rc;
}

static ftk_status
database_open(struct client_workspace *workspace, uint64_t version)
{
    const struct partition_map *map = workspace->reading.call->map;
    ftk_status rc;

    workspace->cluster = map->cluster;
    workspace->generation = map->generation;
    workspace->version = version;
    ftk_buffer_clear(&workspace->state);
    client_sql_append(&workspace->state, &map->schema);
    FTK_TRY(ftk_buffer_status(&workspace->state));
    FTK_TRY(partition_schema_decode(ftk_buffer_span(&workspace->state), &workspace->schema));
    FTK_TRY(partition_schema_stamp(&workspace->schema, &workspace->stamp));
    rc = mirror_open(workspace);
out:
    return rc;
}

ftk_status
client_workspace_new(bool may_write, struct client_workspace **workspace_out)
{
    struct client_workspace *workspace = NULL;
    ftk_status rc;

    *workspace_out = NULL;
    FTK_TRY(FTK_NEW(&workspace));
    workspace->may_write = may_write;
    FTK_TRY(kiln_record_new(&workspace->records[0]));
    FTK_TRY(kiln_record_new(&workspace->records[1]));
    *workspace_out = workspace;
    workspace = NULL;
out:
    client_workspaces_free(workspace);
    return rc;
}

void
client_workspaces_free(struct client_workspace *first)
{
    while (first != NULL) {
        struct client_workspace *workspace = first;
        struct ftk_buffer *buffers[] = {
            &workspace->kept.sequences, &workspace->kept.keys, &workspace->state, &workspace->reads,
            &workspace->filters,        &workspace->emptied,   &workspace->items, &workspace->bytes,
            &workspace->nodes,          &workspace->rows};

        first = workspace->next;
        database_close(workspace);
        for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
            ftk_buffer_release(buffers[i]);
        kiln_record_free(workspace->records[0]);
        kiln_record_free(workspace->records[1]);
        ftk_free(workspace);
    }
}

/* ---- transactions ---- */

static ftk_status
settings_apply(struct client_workspace *workspace)
{
    kiln_status status =
        sql_switches_apply(workspace->sql, workspace->applied, workspace->settings);

    workspace->applied = workspace->settings;
    workspace->is_stale |= status != KILN_OK;
    return client_sql_status(&workspace->reading, workspace->sql, status);
}

static ftk_status
txn_begin(struct client_workspace *workspace)
{
    ftk_status rc;

    FTK_TRY(settings_apply(workspace));
    sql_counters_set(workspace->sql, workspace->counters);
    workspace->txn = (struct workspace_txn){.begin_ms = client__now_ms()};
    client_sql_keys_begin(workspace);
    FTK_TRY(kiln_txn_begin(workspace->db, KILN_WRITE, &workspace->txn.handle));
    rc = client_sql_status(&workspace->reading, workspace->sql,
                           kiln_sql_use(workspace->sql, workspace->txn.handle));
out:
    return rc;
}

ftk_status
client_workspace_begin(struct client_workspace *workspace, uint64_t age_ms)
{
    struct client_call *call = workspace->reading.call;
    struct partition_schema_state state;
    ftk_status rc;

    FTK_REQUIRE(workspace->txn.handle == NULL);
    FTK_TRY(client__map_take(call, age_ms));
    if (!call->map->partitioned)
        return FTK_FAIL(FTK_STATE, "the database is no longer partitioned");
    FTK_TRY(partition_schema_state_decode(ftk_buffer_span(&call->map->schema), &state));
    if (workspace->sql == NULL || workspace->is_stale || !is_same_database(workspace) ||
        state.version != workspace->version ||
        (workspace->survey_ms != 0 && client__now_ms() > workspace->survey_ms + SURVEY_AGE_MS)) {
        database_close(workspace);
        FTK_TRY(database_open(workspace, state.version));
    }
    rc = txn_begin(workspace);
out:
    return rc;
}

ftk_status
client_workspace_begin_on_base(struct client_workspace *workspace)
{
    const struct workspace_base *base = workspace->base;
    const kiln_sql_options options = sql_base_options(base->connection->sql);
    uint64_t version;
    ftk_status rc;

    FTK_TRY(kiln_dictionary_version(base->step.txn, &version));
    if (workspace->sql == NULL || workspace->is_stale || version != workspace->version) {
        database_close(workspace);
        workspace->version = version;
        FTK_TRY(mirror_open(workspace));
        workspace->remote.base = base->connection->sql;
        workspace->remote.changed = base->change_note;
        sql_keys_watch(workspace->sql, client_sql_key_choose, workspace);
    }
    sql_reuse(workspace->sql, &options);
    workspace->settings = base->connection->settings;
    rc = txn_begin(workspace);
out:
    return rc;
}

void
client_workspace_end(struct client_workspace *workspace)
{
    struct ftk_error error = *ftk_error_last();

    if (workspace->txn.handle == NULL)
        return;
    /* After this, the session has no foreign keys to check, so it fetches nothing. */
    (void)sqlite3_exec(kiln_sql_sqlite(workspace->sql), "ROLLBACK", NULL, NULL, NULL);
    workspace->txn.is_ending = true;
    if (kiln_sql_use(workspace->sql, NULL) != KILN_OK) {
        batch_sql_disconnect(workspace->connection);
        workspace->connection = NULL;
        workspace->sql = NULL;
    }
    kiln_txn_abort(workspace->txn.handle);
    client_sql_pins_drop(workspace);
    workspace->txn = (struct workspace_txn){0};
    ftk_buffer_clear(&workspace->reads);
    ftk_buffer_release(&workspace->filters);
    ftk_buffer_release(&workspace->rows);
    ftk_buffer_clear(&workspace->emptied);
    ftk_error_set(&error);
}
