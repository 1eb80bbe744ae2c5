/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_dictionary.c -- the schema and the statistics of a replicated database.
 *
 * The mirror gets an exact copy of the dictionary.  The command's transaction keeps that copy
 * current, so a change is sent as the command has given it.
 */
#include "batch/batch_define.h"
#include "client/client_channel.h"
#include "engine/records/schema/dict_numbers.h"
#include "utils/mirror/mirror_internal.h"

/* ---- in ---- */

ftk_status
mirror__dictionary_fetch(struct mirror *mirror, bool has_indexes)
{
    kiln_reply *reply = NULL;
    kiln_txn *txn = NULL;
    ftk_status rc;

    MIRROR_ADD(mirror, load_text("DICTIONARY"), load_text(has_indexes ? "ALL" : "FIELDS"));
    FTK_TRY(mirror__split(mirror, &reply));
    FTK_TRY(kiln_txn_begin(mirror->base.db, KILN_WRITE, &txn));
    FTK_TRY(dict_rows_store(txn, client_reply_span(reply->elements)));
    rc = kiln_txn_commit(txn);
    txn = NULL;
out:
    kiln_txn_abort(txn);
    kiln_client_reply_free(reply);
    return rc;
}

static void
stat_add(struct mirror *mirror, enum batch_stat_subject subject, const char *name,
         enum batch_stat_detail detail)
{
    MIRROR_ADD(mirror, load_text("STAT"), load_text(batch_stat_subjects[subject]), load_text(name),
               load_text(batch_stat_details[detail]));
}

static void
stat_read(const kiln_reply *map, struct batch_stat *stat_out)
{
    *stat_out = (struct batch_stat){0};
    for (size_t i = 0; i + 1 < map->count; i += 2) {
        const kiln_reply *entry = &map->elements[i];

        batch_stat_set(stat_out, entry[0].data, entry[1].integer, entry[1].data);
    }
}

ftk_status
utils_mirror_stat(struct utils_mirror *base, enum batch_stat_subject subject, const char *name,
                  enum batch_stat_detail detail, struct batch_stat *stat_out)
{
    struct mirror *mirror = mirror__of(base);
    kiln_reply *reply = NULL;
    ftk_status rc;

    *stat_out = (struct batch_stat){0};
    stat_add(mirror, subject, name, detail);
    FTK_TRY(mirror__split(mirror, &reply));
    stat_read(reply->elements, stat_out);
out:
    kiln_client_reply_free(reply);
    return rc;
}

ftk_status
utils_mirror_tasks_count(struct utils_mirror *base, uint64_t *count_out)
{
    struct batch_stat stat;
    const ftk_status rc =
        utils_mirror_stat(base, BATCH_STAT_DATABASE, "", BATCH_STAT_COUNTERS, &stat);

    *count_out = stat.tasks;
    return rc;
}

/* `database` is an element of the status as JSON (docs/reference/metrics.md). */
static json_t *
lag_of(const json_t *database)
{
    const json_t *lag_ms = json_object_get(database, "backup_lag_ms");
    const char *problem = json_string_value(json_object_get(database, "backup_error"));

    if (lag_ms == NULL || problem == NULL)
        return NULL;
    return json_pack("{si sf sI so}", "running",
                     json_is_true(json_object_get(database, "backup_running")), "lag_seconds",
                     (double)json_integer_value(lag_ms) / 1000, "lag_bytes",
                     json_integer_value(json_object_get(database, "backup_lag_bytes")), "error",
                     json_is_null(lag_ms) ? json_sprintf("no base is known to be stored%s%s",
                                                         *problem != 0 ? ": " : "", problem)
                                          : json_string(problem));
}

/* A continuous backup reports to every member, so the first that answers will do. */
json_t *
utils_mirror_backup_lag(struct utils_mirror *base)
{
    enum { ASK_MS = 2000 };
    const struct mirror *mirror = mirror__of(base);
    struct client_channel channel = {.client = mirror->to.client, .wait_ms = ASK_MS};
    struct client_tour tour = {.channel = &channel};
    json_t *status = NULL, *lag;

    while (status == NULL && client_tour_next(&tour))
        if (client_node_ask(&channel, tour.address,
                            CLIENT_WORDS("KILN.DB", "STATUS", mirror->database),
                            KILN_REPLY_BYTES) == FTK_OK)
            status = json_loadb(channel.reply->data, channel.reply->size, 0, NULL);
    client_channel_close(&channel);
    lag = lag_of(json_array_get(json_object_get(status, "databases"), 0));
    json_decref(status);
    return lag;
}

/* `row` is the container's in the listing, and `map` is its reply to STAT. */
static ftk_status
container_settings_copy(kiln_txn *txn, const kiln_reply *row, const kiln_reply *map)
{
    const char *name = mirror__member(row, "name")->data;
    kiln_container container;
    struct batch_stat stat;
    ftk_status rc;

    stat_read(map, &stat);
    FTK_TRY(kiln_container_find(txn, name, &container));
    if (stat.id_last != 0)
        FTK_TRY(kiln_container_id_reserve(txn, container, stat.id_last));
    if (stat.version_gone != 0)
        FTK_TRY(kiln_container_keep_versions(txn, container, stat.version_gone));
    if (mirror__member(row, "compressed")->integer != 0)
        FTK_TRY(kiln_container_compress(txn, container, KILN_COMPRESS_ON));
    if (mirror__feed_mode(row) != KILN_FEED_OFF)
        rc = kiln_container_feed(txn, container, mirror__feed_mode(row));
out:
    return rc;
}

static ftk_status
containers_copy(struct mirror *mirror, kiln_txn *txn)
{
    const kiln_reply *containers = mirror__list(mirror, "containers");
    kiln_reply *reply = NULL;
    ftk_status rc = FTK_OK;

    for (size_t first = 0; first < containers->count; first += LOAD_PAGE_ROWS) {
        const kiln_reply *rows = &containers->elements[first];
        const size_t left = containers->count - first;
        const size_t count = left < LOAD_PAGE_ROWS ? left : LOAD_PAGE_ROWS;

        for (size_t i = 0; i < count; i++)
            stat_add(mirror, BATCH_STAT_CONTAINER, mirror__member(&rows[i], "name")->data,
                     BATCH_STAT_COUNTERS);
        FTK_TRY(mirror__split(mirror, &reply));
        FTK_TRY(load_array_check(reply, count));
        for (size_t i = 0; i < count; i++)
            FTK_TRY(container_settings_copy(txn, &rows[i], &reply->elements[i]));
    }
out:
    kiln_client_reply_free(reply);
    return rc;
}

/* The first row of kiln.loads tells the loader's collection from a user's of that name. */
ftk_status
mirror__settings_copy(struct mirror *mirror, kiln_txn *txn)
{
    const kiln_reply *collections = mirror__list(mirror, "collections");
    const kiln_reply *feed = mirror__row(mirror, "feed", "feed");
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(mirror__collection_copy(mirror, txn, UTILS_LOADS,
                                    mirror->call->command->run == utils_export ? UINT64_MAX : 1));
    if (feed != NULL)
        FTK_TRY(kiln_feed_keep(txn, (uint64_t)mirror__member(feed, "keep_seconds")->integer,
                               (uint64_t)mirror__member(feed, "keep_bytes")->integer));
    FTK_TRY(containers_copy(mirror, txn));
    for (size_t i = 0; i < collections->count; i++) {
        const kiln_reply *row = &collections->elements[i];

        if (mirror__feed_mode(row) == KILN_FEED_OFF)
            continue;
        FTK_TRY(kiln_coll_open(txn, mirror__member(row, "name")->data, 0, &coll));
        FTK_TRY(kiln_coll_feed(txn, coll, mirror__feed_mode(row)));
    }
out:
    return rc;
}

/* ---- out ---- */

static struct ftk_span
argument(const struct mirror *mirror, int n)
{
    return load_text(mirror->call->arguments[n]);
}

ftk_status
mirror__container_define(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const struct ftk_span name = argument(mirror, 1);

    (void)txn;
    MIRROR_ADD(mirror, load_text("CONTAINER"), name);
    if (utils_given(call, UTILS_VERSIONS))
        MIRROR_ADD(mirror, load_text("VERSIONS"), name);
    if (utils_given(call, UTILS_COMPRESS))
        MIRROR_ADD(mirror, load_text("COMPRESS"), name, load_text("ON"));
    if (utils_given(call, UTILS_DEFAULTS))
        MIRROR_ADD(mirror, load_text("DEFAULTS"), name, load_text(call->values[UTILS_DEFAULTS]));
    return mirror__change(mirror);
}

/* The command has checked that each argument is NAME:TYPE. */
ftk_status
mirror__fields_define(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const char *owner = call->values[UTILS_CONTAINER];

    (void)txn;
    if (owner != NULL)
        MIRROR_ADD(mirror, load_text("CONTAINER"), load_text(owner));
    for (int i = 1; i < call->argument_count; i++) {
        const char *word = call->arguments[i], *colon = strrchr(word, ':');
        const struct ftk_span name = {(const uint8_t *)word, (size_t)(colon - word)};

        if (owner != NULL)
            MIRROR_ADD(mirror, load_text("LOCALFIELD"), load_text(owner), name,
                       load_text(colon + 1));
        else
            MIRROR_ADD(mirror, load_text("FIELD"), name, load_text(colon + 1));
    }
    return mirror__change(mirror);
}

ftk_status
mirror__index_define(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    kiln_index_info info = {.size = sizeof(info)};
    struct ftk_buffer *definition = &mirror->to.text;
    uint32_t flags = utils_given(call, UTILS_UNIQUE) ? KILN_UNIQUE : 0;
    kiln_index index;
    ftk_status rc;

    flags |= utils_given(call, UTILS_BACKGROUND) ? KILN_BACKGROUND : 0;
    FTK_TRY(kiln_index_find(txn, call->arguments[1], &index));
    FTK_TRY(kiln_index_describe(txn, index, &info));
    ftk_buffer_clear(definition);
    batch_index_write(&info, flags, definition);
    FTK_TRY(ftk_buffer_status(definition));
    MIRROR_ADD(mirror, load_text("DEFINEINDEX"), argument(mirror, 1), ftk_buffer_span(definition));
    rc = mirror__change(mirror);
out:
    return rc;
}

void
utils_mirror_alter_note(struct utils_mirror *base, uint32_t number)
{
    if (base != NULL)
        mirror__of(base)->altered = number;
}

ftk_status
mirror__definition_alter(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    char number[LOAD_NUMBER_BYTES];

    (void)txn;
    MIRROR_ADD(mirror, load_text("ALTER"), load_text(call->command->name),
               load_number(number, mirror->altered),
               load_text(call->argument_count > 2 ? call->arguments[2] : ""));
    return mirror__change(mirror);
}

ftk_status
mirror__collection_clear(struct mirror *mirror, kiln_txn *txn)
{
    (void)txn;
    MIRROR_ADD(mirror, load_text("CLEARCOLLECTION"), argument(mirror, 1));
    return mirror__change(mirror);
}

ftk_status
mirror__collection_rename(struct mirror *mirror, kiln_txn *txn)
{
    (void)txn;
    MIRROR_ADD(mirror, load_text("RENAMECOLLECTION"), argument(mirror, 1), argument(mirror, 2));
    return mirror__change(mirror);
}

/* With --off --all, mirror->listing has the containers whose expiry was on. */
ftk_status
mirror__expiry_set(struct mirror *mirror, kiln_txn *txn)
{
    const struct utils_call *call = mirror->call;
    const kiln_reply *rows = mirror__list(mirror, "containers");
    kiln_expiry_info info = KILN_EXPIRY_INFO_INIT;
    char seconds[LOAD_NUMBER_BYTES];
    kiln_container container;
    size_t count = 0;
    ftk_status rc;

    for (size_t i = 0; utils_given(call, UTILS_ALL) && i < rows->count; i++) {
        if (mirror__member(&rows->elements[i], "expiry_field")->size == 0)
            continue;
        MIRROR_ADD(mirror, load_text("EXPIRE"),
                   client_reply_span(mirror__member(&rows->elements[i], "name")), load_text(""),
                   load_text("0"));
        count++;
    }
    if (call->argument_count == 1)
        return count > 0 ? mirror__change(mirror) : FTK_OK;
    FTK_TRY(kiln_container_find(txn, call->arguments[1], &container));
    FTK_TRY(kiln_container_expiry(txn, container, &info));
    MIRROR_ADD(mirror, load_text("EXPIRE"), argument(mirror, 1),
               load_text(call->argument_count > 2 ? call->arguments[2] : ""),
               load_number(seconds, info.after_seconds));
    rc = mirror__change(mirror);
out:
    return rc;
}
