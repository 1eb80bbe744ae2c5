/* SPDX-License-Identifier: Apache-2.0 */
/*
 * gigatest/giga_cluster_verify.c -- checks every record and index entry on every copy.
 *
 * If a copy moves away meanwhile, its partition is checked again with the new map.
 */
#include <stdlib.h>
#include <string.h>

#include "ftk/clock.h"
#include "gigatest/giga_cluster_internal.h"

enum { PAGE = 10000, LINE_BYTES = 160, COPIES_MAX = 16, THREADS_MAX = 8, MOVES_MAX = 100 };
#define PAGE_TEXT "10000"

enum outcome { GOOD, BAD, MOVED };

struct member {
    char address[GIGA_ADDRESS_BYTES];
    uint64_t records;
    bool bad;
};

struct survey {
    struct giga_cluster *cluster;
    bool checks;

    /* Guarded by the cluster's mutex. */
    uint32_t partition_next;
    struct ftk_buffer members;
    bool failed;
};

/* The reading of one copy's records (index 0) or of one index. */
struct scan {
    const struct giga_cluster *cluster;
    uint32_t partition, index;
    const char *node;
    uint64_t seen, id, key; /* the lines so far, and the id and sort key of the last */
    char position[KILN_INDEX_POSITION_MAX];
    size_t position_size;
};

/* Write the record (index 0) or index entry that the model expects.  Returns its sort key. */
static uint64_t
expected(const struct giga_cluster *cluster, uint32_t index, uint64_t id, char line[LINE_BYTES])
{
    struct giga_state state;
    const char *first, *last;

    giga_model_state(&cluster->model, id, 0, &state);
    first = cluster->names->given[state.given].text;
    last = cluster->names->family[state.family].text;
    if (index == GIGA_INDEX_NAME) {
        snprintf(line, LINE_BYTES, "[%" PRIu64 ",\"%s\",\"%s\"]", id, last, first);
        return (uint64_t)state.family * GIGA_GIVEN_COUNT + state.given;
    }
    if (index == GIGA_INDEX_AGE) {
        snprintf(line, LINE_BYTES, "[%" PRIu64 ",%u]", id, state.age);
        return state.age;
    }
    snprintf(line, LINE_BYTES, "{\"$id\":%" PRIu64 ",\"first\":\"%s\",\"last\":\"%s\",\"age\":%u}",
             id, first, last, state.age);
    return 0;
}

static enum outcome
call_failed(const char *node, kiln_status status)
{
    if (status == KILN_STATE)
        return MOVED;
    (void)giga_cluster__fail(node, NULL);
    return BAD;
}

static kiln_status
page_read(const struct scan *scan, kiln_reply **reply_out)
{
    const kiln_client_call call = {.size = sizeof(call),
                                   .flags = KILN_CLIENT_PARTITION | KILN_CLIENT_STALE,
                                   .partition = scan->partition,
                                   .node = scan->node};
    char from[24];
    const char *const records[] = {"SCAN", "person", from, PAGE_TEXT};
    const char *const entries[] = {
        "ENTRIES", giga_indexes_text(scan->index), "{}", "{}", "{}", PAGE_TEXT, scan->position};
    const size_t sizes[] = {7, strlen(entries[1]), 2, 2, 2, strlen(PAGE_TEXT), scan->position_size};

    snprintf(from, sizeof(from), "%" PRIu64, scan->id + 1);
    return scan->index == 0 ? giga_cluster__run(scan->cluster, &call, 4, records, NULL, reply_out)
                            : giga_cluster__run(scan->cluster, &call, 7, entries, sizes, reply_out);
}

static bool
line_check(struct scan *scan, const char *got)
{
    const struct giga_cluster *cluster = scan->cluster;
    uint64_t id = strtoull(got + strcspn(got, "0123456789"), NULL, 10);
    char line[LINE_BYTES];
    uint64_t key =
        expected(cluster, scan->index, id >= 1 && id <= cluster->model.plan.count ? id : 1, line);

    if (strcmp(got, line) != 0 || id % cluster->partitions != scan->partition || key < scan->key ||
        (key == scan->key && id <= scan->id)) {
        fprintf(stderr, "gigatest: %s: wrong or out of order: %.200s\n", scan->node, got);
        return false;
    }
    scan->seen++;
    scan->id = id;
    scan->key = key;
    return true;
}

/* Each line must be as the model says and follow the one before, and their number must be the
 * partition's share.  So every object is there exactly once. */
static enum outcome
lines_verify(struct scan *scan)
{
    uint64_t share = giga_cluster__share(scan->cluster, scan->partition);
    char which[40] = "";
    bool good = true;

    for (size_t count = PAGE; good && count == PAGE;) {
        kiln_reply *reply;
        kiln_status status = page_read(scan, &reply);
        const kiln_reply *lines = status == KILN_OK ? reply->elements : NULL;

        if (status != KILN_OK)
            return call_failed(scan->node, status);
        if (scan->index != 0 && lines->count == 2 &&
            lines->elements[0].size <= sizeof(scan->position)) {
            scan->position_size = lines->elements[0].size;
            memcpy(scan->position, lines->elements[0].data, scan->position_size);
            lines = &lines->elements[1];
        }
        count = lines->count;
        for (size_t i = 0; good && i < count; i++)
            good = line_check(scan, lines->elements[i].data);
        kiln_client_reply_free(reply);
    }
    if (scan->cluster->partitioned)
        snprintf(which, sizeof(which), " of partition %" PRIu32, scan->partition);
    if (good && scan->seen != share)
        fprintf(stderr, "gigatest: %s has %" PRIu64 " of %" PRIu64 " %s%s\n", scan->node,
                scan->seen, share, scan->index == 0 ? "records" : "index entries", which);
    return good && scan->seen == share ? GOOD : BAD;
}

static enum outcome
copy_verify(const struct giga_cluster *cluster, uint32_t partition, const char *node,
            uint64_t committed)
{
    uint64_t deadline_ns = ftk_clock_ns() + (uint64_t)GIGA_PATIENCE_MS * 1000000, count;
    enum outcome outcome = GOOD;
    kiln_status status;

    /* A copy that lags may even lack the container. */
    while (((status = giga_cluster__count(cluster, partition, node, &count)) == KILN_NOTFOUND ||
            (status == KILN_OK && count < committed)) &&
           ftk_clock_ns() < deadline_ns)
        ftk_clock_sleep_ns(10000000);
    if (status != KILN_OK)
        return call_failed(node, status);
    for (uint32_t index = 0; outcome == GOOD && index <= GIGA_INDEX_AGE; index++) {
        struct scan scan = {
            .cluster = cluster, .partition = partition, .index = index, .node = node};

        if (index == 0 || (cluster->model.plan.indexes & index))
            outcome = lines_verify(&scan);
    }
    return outcome;
}

static void
member_note(struct survey *survey, const char *address, uint64_t records, bool bad)
{
    struct member *member = NULL, fresh = {0};

    ftk_mutex_lock(&survey->cluster->mutex);
    for (size_t at = 0; member == NULL && at < survey->members.size; at += sizeof(fresh))
        if (strcmp((const char *)survey->members.bytes + at, address) == 0)
            member = (void *)(survey->members.bytes + at);
    if (member == NULL) {
        member = &fresh;
        snprintf(fresh.address, sizeof(fresh.address), "%s", address);
    }
    member->records += records;
    member->bad |= bad;
    if (member == &fresh)
        ftk_buffer_add(&survey->members, &fresh, sizeof(fresh));
    ftk_mutex_unlock(&survey->cluster->mutex);
}

/* BAD is a failure that concerns no member in particular. */
static enum outcome
partition_verify(struct survey *survey, uint32_t partition)
{
    const struct giga_cluster *cluster = survey->cluster;
    enum outcome outcomes[COPIES_MAX] = {GOOD};
    const kiln_reply *copies;
    kiln_reply *where = NULL;
    uint64_t committed = 0;
    bool moved = false;

    if ((survey->checks && giga_cluster__count(cluster, partition, NULL, &committed) != KILN_OK) ||
        kiln_client_where(cluster->client, NULL, 0, partition, &where) != KILN_OK)
        return giga_cluster__fail("cannot count the records", NULL) ? GOOD : BAD;
    copies = &where->elements[1];
    for (size_t i = 0; survey->checks && !moved && i < copies->count; i++) {
        outcomes[i] = copy_verify(cluster, partition, copies->elements[i].data, committed);
        moved = outcomes[i] == MOVED;
    }
    for (size_t i = 0; i < copies->count; i++)
        if (!moved || outcomes[i] == BAD)
            member_note(survey, copies->elements[i].data, giga_cluster__share(cluster, partition),
                        outcomes[i] == BAD);
    kiln_client_reply_free(where);
    return moved ? MOVED : GOOD;
}

static void
work(void *context)
{
    struct survey *survey = context;
    struct giga_cluster *cluster = survey->cluster;

    ftk_mutex_lock(&cluster->mutex);
    while (!survey->failed && survey->partition_next < cluster->partitions) {
        uint32_t partition = survey->partition_next++, ignored;
        enum outcome outcome;

        ftk_mutex_unlock(&cluster->mutex);
        for (int moves = 0;
             (outcome = partition_verify(survey, partition)) == MOVED && moves < MOVES_MAX;
             moves++) {
            ftk_clock_sleep_ns(100000000);
            (void)kiln_client_partitions(cluster->client, &ignored); /* it fetches the map */
        }
        if (outcome == MOVED)
            (void)giga_cluster__fail("cannot verify", "a node lacks a copy that the map gives it");
        ftk_mutex_lock(&cluster->mutex);
        survey->failed |= outcome != GOOD;
    }
    ftk_mutex_unlock(&cluster->mutex);
}

bool
giga_cluster__survey(struct giga_cluster *cluster, bool checks)
{
    struct survey survey = {.cluster = cluster, .checks = checks};
    struct ftk_thread threads[THREADS_MAX] = {0};
    uint64_t indexes = (uint64_t)__builtin_popcount(cluster->model.plan.indexes);
    const struct member *members;
    uint32_t ignored;

    if (kiln_client_partitions(cluster->client, &ignored) != KILN_OK)
        return giga_cluster__fail("cannot list the members", NULL);
    for (uint32_t i = 1; checks && i < THREADS_MAX && i < cluster->partitions; i++)
        (void)ftk_thread_start(&threads[i], "giga-verify", work, &survey); /* fewer will do */
    work(&survey);
    for (size_t i = 0; i < THREADS_MAX; i++)
        ftk_thread_join(&threads[i]);
    survey.failed |= survey.members.failed && !giga_cluster__fail("cannot verify", "out of memory");
    members = (const void *)survey.members.bytes;
    cluster->members = survey.members.size / sizeof(*members);
    for (size_t i = 0; checks && !survey.failed && i < cluster->members; i++) {
        cluster->verified += !members[i].bad;
        if (!members[i].bad && !cluster->options->quiet)
            printf("verified on %s: %" PRIu64 " records, %" PRIu64 " index entries\n",
                   members[i].address, members[i].records, members[i].records * indexes);
    }
    ftk_buffer_release(&survey.members);
    return !survey.failed && (!checks || cluster->verified == cluster->members);
}
