/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_stat.c -- see batch_stat.h. */
#include "batch/batch_stat.h"

#include <stdio.h>
#include <string.h>

#include "batch/batch_internal.h"

const char *const batch_stat_subjects[] = {"DATABASE", "COLLECTION", "CONTAINER", "INDEX"};
const char *const batch_stat_details[] = {"COUNTERS", "PAGES", "COMPRESSION"};

/* ---- gathering ---- */

static void
stat_init(struct batch_stat *stat)
{
    *stat = (struct batch_stat){.database.size = sizeof(stat->database),
                                .report.size = sizeof(stat->report),
                                .expiry.size = sizeof(stat->expiry),
                                .feed.size = sizeof(stat->feed),
                                .tree.size = sizeof(stat->tree),
                                .compression.size = sizeof(stat->compression)};
}

static ftk_status
pages_add(kiln_txn *txn, kiln_coll coll, kiln_coll_stat *sum)
{
    kiln_coll_stat stat = {.size = sizeof(stat)};
    const ftk_status rc = kiln_coll_stat_get(txn, coll, &stat);

    sum->leaf_pages += stat.leaf_pages;
    sum->inner_pages += stat.inner_pages;
    sum->large_pages += stat.large_pages;
    sum->key_bytes += stat.key_bytes;
    sum->value_bytes += stat.value_bytes;
    sum->used_bytes += stat.used_bytes;
    return rc;
}

static ftk_status
container_gather(kiln_txn *txn, const char *name, enum batch_stat_detail detail,
                 struct batch_stat *stat)
{
    kiln_compression_info *compression = &stat->compression;
    kiln_container_info info = {.size = sizeof(info)};
    kiln_container container;
    ftk_status rc;

    FTK_TRY(kiln_container_find(txn, name, &container));
    FTK_TRY(kiln_container_describe(txn, container, &info));
    FTK_TRY(kiln_container_id_last(txn, container, &stat->id_last));
    stat->version_gone = info.version_gone;
    if (detail == BATCH_STAT_COUNTERS)
        goto out;
    FTK_TRY(kiln_coll_stat_get(txn, info.coll, &stat->tree));
    FTK_TRY(kiln_container_count(txn, container, &stat->tree.keys));
    if (info.parts_coll != 0)
        FTK_TRY(pages_add(txn, info.parts_coll, &stat->tree));
    if (detail == BATCH_STAT_COMPRESSION)
        FTK_TRY(kiln_container_compression(txn, container, KILN_MEASURE_NONE, compression));
    if (compression->enabled || compression->pending)
        rc = kiln_container_compression(txn, container, KILN_MEASURE_ALL, compression);
out:
    return rc;
}

static ftk_status
collection_gather(kiln_txn *txn, const char *name, enum batch_stat_detail detail,
                  struct batch_stat *stat)
{
    kiln_compression_info *compression = &stat->compression;
    kiln_coll coll;
    ftk_status rc;

    FTK_TRY(kiln_coll_open(txn, name, 0, &coll));
    if (detail != BATCH_STAT_COUNTERS)
        FTK_TRY(kiln_coll_stat_get(txn, coll, &stat->tree));
    if (detail == BATCH_STAT_COMPRESSION)
        FTK_TRY(kiln_coll_compression(txn, coll, KILN_MEASURE_NONE, compression));
    if (compression->enabled || compression->pending)
        rc = kiln_coll_compression(txn, coll, KILN_MEASURE_ALL, compression);
out:
    return rc;
}

static ftk_status
index_gather(kiln_txn *txn, const char *name, enum batch_stat_detail detail,
             struct batch_stat *stat)
{
    kiln_index_info info = {.size = sizeof(info)};
    kiln_index index;
    ftk_status rc;

    FTK_TRY(kiln_index_find(txn, name, &index));
    FTK_TRY(kiln_index_describe(txn, index, &info));
    if (detail != BATCH_STAT_COUNTERS)
        rc = kiln_coll_stat_get(txn, info.coll, &stat->tree);
out:
    return rc;
}

ftk_status
batch_stat_of_tree(kiln_txn *txn, enum batch_stat_subject subject, const char *name,
                   enum batch_stat_detail detail, struct batch_stat *stat_out)
{
    FTK_ASSERT(subject != BATCH_STAT_DATABASE);
    stat_init(stat_out);
    if (subject == BATCH_STAT_COLLECTION)
        return collection_gather(txn, name, detail, stat_out);
    if (subject == BATCH_STAT_CONTAINER)
        return container_gather(txn, name, detail, stat_out);
    return index_gather(txn, name, detail, stat_out);
}

static ftk_status
database_gather(struct batch_step *step, enum batch_stat_detail detail, struct batch_stat *stat)
{
    ftk_status rc;

    stat_init(stat);
    FTK_TRY(kiln_report_get(step->db, &stat->report, &stat->database));
    FTK_TRY(kiln_tasks_count(step->txn, &stat->tasks));
    FTK_TRY(kiln_container_expiry(step->txn, 0, &stat->expiry));
    FTK_TRY(kiln_feed_describe(step->txn, 0, 0, &stat->feed));
    if (detail == BATCH_STAT_COMPRESSION)
        rc = kiln_coll_compression(step->txn, 0, KILN_MEASURE_SAMPLE, &stat->compression);
out:
    return rc;
}

/* ---- the reply ---- */

/* clang-format off */
#define SIZE_OF(path) sizeof(((struct batch_stat *)0)->path)
#define NUMBER(path) {#path, offsetof(struct batch_stat, path), SIZE_OF(path), false}
#define TEXT(path) {#path, offsetof(struct batch_stat, path), SIZE_OF(path), true}
#define STALL(n) \
    NUMBER(database.stalls[n].waits), NUMBER(database.stalls[n].wait_ns), \
    NUMBER(database.stalls[n].stalls), NUMBER(database.stalls[n].stall_ns), \
    NUMBER(database.stalls[n].stall_max_ns)

static_assert(KILN_STALLS_MAX == 16, "each has a row");

/* What kiln stat, list and export show. */
static const struct member {
    const char *name;
    size_t offset, size;
    bool is_text;
} members[] = {
    NUMBER(database.page_bytes), NUMBER(database.file_bytes), NUMBER(database.file_pages_free),
    NUMBER(database.pages_pending), NUMBER(database.txn_id), NUMBER(database.checkpoint_wall_ns),
    NUMBER(database.rfl_disk_bytes), NUMBER(database.rfl_since_checkpoint_bytes),
    NUMBER(database.recovered_txns), NUMBER(database.recovered_ops), NUMBER(database.recovery_ns),
    NUMBER(database.recovery_estimate_ns), NUMBER(database.cache_limit_bytes),
    NUMBER(database.cache_used_bytes), NUMBER(database.cache_hits), NUMBER(database.cache_misses),
    NUMBER(database.cache_ahead), NUMBER(database.cache_ahead_used), NUMBER(database.heap_bytes),
    NUMBER(database.archive_waiting), NUMBER(database.layers), NUMBER(database.encrypted),
    STALL(0), STALL(1), STALL(2), STALL(3), STALL(4), STALL(5), STALL(6), STALL(7),
    STALL(8), STALL(9), STALL(10), STALL(11), STALL(12), STALL(13), STALL(14), STALL(15),
    NUMBER(report.failure), TEXT(report.failure_text), TEXT(report.rfl_dir),
    NUMBER(expiry.containers), NUMBER(expiry.lag_seconds),
    NUMBER(feed.sources), NUMBER(feed.keep_seconds), NUMBER(feed.keep_bytes), NUMBER(feed.changes),
    NUMBER(feed.bytes), NUMBER(feed.oldest_ns),
    NUMBER(tasks),
    NUMBER(tree.keys), NUMBER(tree.height), NUMBER(tree.leaf_pages), NUMBER(tree.inner_pages),
    NUMBER(tree.large_pages), NUMBER(tree.key_bytes), NUMBER(tree.value_bytes),
    NUMBER(tree.used_bytes),
    NUMBER(id_last), NUMBER(version_gone),
    NUMBER(compression.enabled), NUMBER(compression.pending), NUMBER(compression.plain_bytes),
    NUMBER(compression.stored_bytes), NUMBER(compression.dictionary_bytes),
    NUMBER(compression.plain_space_bytes), NUMBER(compression.stored_space_bytes),
};
/* clang-format on */

enum { MEMBERS = sizeof(members) / sizeof(members[0]) };

static const void *
place_of(const struct batch_stat *stat, const struct member *member)
{
    return (const char *)stat + member->offset;
}

/* A text counts as 0 if it is empty. */
static uint64_t
number_of(const struct batch_stat *stat, const struct member *member)
{
    const void *place = place_of(stat, member);

    if (member->is_text)
        return strlen(place);
    return member->size == sizeof(uint32_t) ? *(const uint32_t *)place : *(const uint64_t *)place;
}

static void
stat_reply(const struct batch_stat *stat, struct resp_out out)
{
    uint64_t count = 0;

    for (const struct member *member = members; member < members + MEMBERS; member++)
        count += number_of(stat, member) != 0;
    resp_map(out, count);
    for (const struct member *member = members; member < members + MEMBERS; member++) {
        if (number_of(stat, member) == 0)
            continue;
        resp_text(out, member->name);
        if (member->is_text)
            resp_text(out, place_of(stat, member));
        else
            resp_integer(out, (int64_t)number_of(stat, member));
    }
}

void
batch_stat_set(struct batch_stat *stat, const char *name, int64_t number, const char *text)
{
    for (const struct member *member = members; member < members + MEMBERS; member++) {
        void *place = (char *)stat + member->offset;

        if (strcmp(member->name, name) != 0)
            continue;
        if (member->is_text)
            snprintf(place, member->size, "%s", text);
        else if (member->size == sizeof(uint32_t))
            *(uint32_t *)place = (uint32_t)number;
        else
            *(uint64_t *)place = (uint64_t)number;
    }
}

/* Returns `count` if the word is none of them. */
static int
word_find(struct ftk_span word, const char *const *words, int count)
{
    int found = 0;

    while (found < count && !batch__is_word(word, words[found]))
        found++;
    return found;
}

ftk_status
batch__stat_run(struct batch_step *step)
{
    const enum batch_stat_subject subject =
        word_find(step->arguments[0], batch_stat_subjects, BATCH_STAT_SUBJECTS);
    const enum batch_stat_detail detail =
        word_find(step->arguments[2], batch_stat_details, BATCH_STAT_DETAILS);
    char name[KILN_NAME_MAX + 1];
    struct batch_stat stat;
    ftk_status rc;

    if (subject == BATCH_STAT_SUBJECTS || detail == BATCH_STAT_DETAILS)
        return FTK_FAIL(FTK_INVALID, "there are no such statistics");
    if (subject == BATCH_STAT_DATABASE) {
        FTK_TRY(database_gather(step, detail, &stat));
    } else {
        FTK_TRY(batch__name(step->arguments[1], name));
        if (subject == BATCH_STAT_COLLECTION)
            FTK_TRY(batch__collection_check(step, name));
        FTK_TRY(batch_stat_of_tree(step->txn, subject, name, detail, &stat));
    }
    stat_reply(&stat, step->out);
out:
    return rc;
}
