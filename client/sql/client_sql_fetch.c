/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_fetch.c -- brings records into a workspace, and notes what was read. */
#include "client/client_holders.h"
#include "client/sql/client_sql_locks.h"
#include "ftk/mem.h"
#include "internal/kiln_frontend.h"
#include "protocol/partitions/partition_page.h"

enum {
    FETCHED_BYTES_MAX = 256 << 20, /* with the filters, and RECORD_BYTES for each record and read */
    RECORD_BYTES = WORKSPACE_RECORD_BYTES,
    BASE_FETCH_BYTES_MAX = 4 << 20, /* with more, the transaction takes the writer lock */
    ROUND_BYTES = 32 << 20,         /* of one page from each partition */
    PAGE_BYTES_MAX = 2 << 20,
    PAGE_IDS_MAX = 8192, /* that a request for a further page names */
    MARKED_FILTER_BYTES_MAX = 400,
    MARK_HEAD_BYTES = 5,
    GUARD_WORDS = 3,
    REQUEST_WORDS = GUARD_WORDS + 5,
};

/* One partition's answer to a filter.  Its first page lists the ids of the other records. */
struct source {
    uint32_t partition;
    struct ftk_buffer records; /* of all pages so far */
    struct ftk_buffer rest;    /* the ids that are yet to be fetched, 8 bytes each */
    struct ftk_buffer filter;  /* of the next page */
    uint8_t bookmark[WORKSPACE_BOOKMARK_BYTES];
    bool has_bookmark, is_paged;
    uint32_t count; /* of the records, once they are noted */
    struct ftk_span words[REQUEST_WORDS + LOCK_WORDS];
};

struct fetch {
    struct client_workspace *workspace;
    const struct partition_container *container;
    struct sql_filter filter;
    struct ftk_buffer ids;  /* the list of a filter by id */
    struct ftk_buffer mark; /* the key MARK_FILTER, which ends with the encoded filter */
    struct lock_ride ride;
    bool rides; /* its requests have that LOCK */

    /* The present round.  It begins again if a partition is split. */
    struct words guard_words;
    const struct ftk_span *guard;
    struct client_holders holders; /* if it is used, `sent` names those records */
    struct ftk_buffer sent;        /* the filter that the sources get */
    struct source *sources;
    uint32_t source_count;
    uint64_t bytes;          /* of their records */
    uint64_t found, last_id; /* of the records */
};

/* ---- operations ---- */

static void
place_add(uint32_t partition, uint32_t partition_count, struct words *words)
{
    uint8_t place[8];

    ftk_put_le32(place, partition);
    ftk_put_le32(place + 4, partition_count);
    client_words_add(words, (struct ftk_span){place, sizeof(place)});
}

void
client_sql_guard_add(const struct client_workspace *workspace, uint32_t partition,
                     struct words *words)
{
    uint8_t guard[16];

    ftk_put_le64(guard, workspace->version);
    ftk_put_le64(guard + 8, workspace->stamp);
    client_words_texts(words, "SQLGUARD", NULL);
    client_words_add(words, (struct ftk_span){guard, sizeof(guard)});
    place_add(partition, workspace->reading.call->map->partition_count, words);
}

static struct ftk_span
filter_of(const struct client_workspace *workspace, const struct workspace_read *read)
{
    return (struct ftk_span){workspace->filters.bytes + read->filter_offset, read->filter_size};
}

/* Check the part of a read that is in this partition of the call's map. */
static void
check_add(const struct client_workspace *workspace, const struct workspace_read *read,
          uint32_t partition, struct words *words)
{
    const struct partition_map *map = workspace->reading.call->map;
    const struct workspace_row *rows = (const void *)workspace->rows.bytes;
    bool was_split = partition_map_share(map, partition).modulus != read->share.modulus;
    struct ftk_buffer expected = {0};
    uint64_t sum = 0, previous = 0;

    for (uint32_t i = read->row_first; i < read->row_first + read->row_count; i++)
        if (!was_split || partition_map_of_id(map, rows[i].id) == partition)
            sum += rows[i].digest;
    ftk_buffer_u64(&expected, sum);
    if (read->has_bookmark && !was_split) {
        ftk_buffer_add(&expected, read->bookmark, sizeof(read->bookmark));
        for (uint32_t i = read->row_first; i < read->row_first + read->row_count; i++) {
            partition_id_step_put(&expected, previous, rows[i].id);
            previous = rows[i].id;
        }
    }
    if (expected.size > CLIENT_BATCH_BYTES_MAX / 2) /* the partition scans again instead */
        expected.size = sizeof(sum);
    client_words_texts(words, "SQLREAD",
                       partition_container_of(&workspace->schema, read->container)->name);
    place_add(partition, map->partition_count, words);
    client_words_add(words, filter_of(workspace, read));
    client_words_add(words, ftk_buffer_span(&expected));
    words->bytes.failed |= expected.failed;
    ftk_buffer_release(&expected);
}

void
client_sql_check_add(const struct client_workspace *workspace, const struct workspace_read *read,
                     struct words *words)
{
    const struct partition_map *map = workspace->reading.call->map;

    FTK_ASSERT(read->partition < map->partition_count);
    if (read->is_claim) {
        client_words_texts(words, "HOLDER", "NONE");
        client_words_add(words, filter_of(workspace, read));
        return;
    }
    check_add(workspace, read, read->partition, words);
    if (partition_map_share(map, read->partition).modulus == read->share.modulus)
        return;
    for (uint32_t p = read->partition + 1; p < map->partition_count; p++)
        if (partition_share_covers(read->share, partition_map_share(map, p)))
            check_add(workspace, read, p, words);
}

void
client_sql_checks_add(const struct client_workspace *workspace, bool all, struct words *words)
{
    const struct workspace_read *reads = (const void *)workspace->reads.bytes;

    for (size_t i = 0; i < workspace->reads.size / sizeof(*reads); i++)
        if (all || !reads[i].is_implied)
            client_sql_check_add(workspace, &reads[i], words);
}

ftk_status
client_sql_checks_run(struct client_workspace *workspace)
{
    const struct workspace_read *reads = (const void *)workspace->reads.bytes;
    const struct workspace_row *rows = (const void *)workspace->rows.bytes;
    struct batch_step *step = &workspace->base->step;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; rc == FTK_OK && i < workspace->reads.size / sizeof(*reads); i++) {
        uint64_t digest;

        step->container = reads[i].container;
        rc = batch_sql_select(step, filter_of(workspace, &reads[i]), 0, NULL, &digest);
        for (uint32_t n = 0; n < reads[i].row_count; n++)
            digest -= rows[reads[i].row_first + n].digest;
        rc = rc == FTK_OK && digest != 0 ? FTK_CONFLICT : rc;
    }
    return rc;
}

/* ---- the filter ---- */

/* The values that an equality or a list allows for a field, or with 0 for the id.  NULL: the match
 * is of another kind, or a value is neither null nor of this type. */
static const kiln_datum *
values_of(const struct sql_match *match, kiln_field field, uint32_t type, uint32_t *count_out)
{
    bool is_list = match->value.type == KILN_DATUM_LIST;
    const kiln_datum *values = is_list ? match->value.list : &match->value;

    *count_out = is_list ? match->value.size : 1;
    if ((match->op != KILN_OP_EQ && match->op != KILN_OP_IN) || match->path.collation != 0 ||
        match->path.count != (field != 0) || (field != 0 && match->path.fields[0] != field))
        return NULL;
    for (uint32_t i = 0; i < *count_out; i++)
        if (values[i].type != type && values[i].type != KILN_DATUM_NULL)
            return NULL;
    return values;
}

/* A filter that names ids becomes the list of those that the transaction has not had yet. */
static ftk_status
ids_choose(struct fetch *fetch, const struct sql_match *match, bool *chosen_out)
{
    kiln_field field = match->path.count > 0 ? fetch->container->id_field : 0;
    uint32_t count;
    const kiln_datum *values = values_of(match, field, KILN_INT, &count);
    ftk_status rc = FTK_OK;

    *chosen_out = values != NULL;
    for (uint32_t i = 0; values != NULL && i < count; i++) {
        int64_t id =
            field != 0 ? (int64_t)partition_id_of_key(values[i].integer) : values[i].integer;
        uint8_t key[MARK_BYTES];
        bool known;

        if (values[i].type != KILN_INT || id <= 0)
            continue;
        client_mark(MARK_SEEN, fetch->container->id, (uint64_t)id, key);
        FTK_TRY(client_mark_find(fetch->workspace, key, &known, NULL));
        key[0] = MARK_CHANGED;
        if (!known)
            FTK_TRY(client_mark_find(fetch->workspace, key, &known, NULL));
        if (!known)
            ftk_buffer_add(&fetch->ids, &(kiln_datum){KILN_INT, .integer = id}, sizeof(kiln_datum));
    }
    rc = ftk_buffer_status(&fetch->ids);
out:
    return rc;
}

static ftk_status
filter_encode(struct fetch *fetch)
{
    ftk_buffer_clear(&fetch->mark);
    ftk_buffer_u8(&fetch->mark, MARK_FILTER);
    ftk_buffer_u32(&fetch->mark, fetch->container->id);
    batch_sql_filter_write(&fetch->filter, &fetch->mark);
    return ftk_buffer_status(&fetch->mark);
}

static struct ftk_span
filter_bytes(const struct fetch *fetch)
{
    return (struct ftk_span){fetch->mark.bytes + MARK_HEAD_BYTES,
                             fetch->mark.size - MARK_HEAD_BYTES};
}

static bool
field_is_known(const struct client_workspace *workspace, kiln_field field)
{
    char name[KILN_NAME_MAX + 1];

    if (workspace->base != NULL)
        return kiln_field_name(workspace->base->step.txn, field, name, sizeof(name)) == KILN_OK;
    return partition_field_of(&workspace->schema, field) != NULL;
}

/* Each record that the transaction has changed may have left the first ones, so one more is needed.
 * The limit then doubles, so that most rounds of a loop have the filter of an earlier one. */
static void
limit_choose(struct fetch *fetch, const struct sql_filter *given)
{
    struct client_workspace *workspace = fetch->workspace;

    if (given->first.limit == 0 || fetch->filter.count < given->count || workspace->txn.has_defined)
        return;
    for (uint32_t i = 0; i < given->first.count; i++)
        if (given->first.keys[i] != 0 && !field_is_known(workspace, given->first.keys[i]))
            return;
    fetch->filter.first = given->first;
    const uint64_t changed = workspace->txn.changed[fetch->container->id % 64];

    if (changed > 0)
        fetch->filter.first.limit = UINT64_C(2)
                                    << (63 - __builtin_clzll(given->first.limit + changed - 1));
}

/* A match is left out if it has a field that only this transaction has defined.
 * Returns FTK_NOTFOUND if nothing needs to be fetched. */
static ftk_status
filter_choose(struct fetch *fetch, const struct sql_filter *given)
{
    struct client_workspace *workspace = fetch->workspace;
    uint8_t all[MARK_HEAD_BYTES + 1] = {MARK_FILTER};
    bool by_id = false;
    kiln_slice value;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < given->count && !by_id; i++) {
        const struct sql_match *match = &given->matches[i];
        bool known = true;

        for (uint32_t n = 0; n < match->path.count; n++)
            known &= field_is_known(workspace, match->path.fields[n]);
        if (known)
            fetch->filter.matches[fetch->filter.count++] = *match;
        FTK_TRY(ids_choose(fetch, match, &by_id));
    }
    if (by_id && fetch->ids.size == 0)
        return FTK_NOTFOUND;
    if (by_id)
        fetch->filter = (struct sql_filter){
            1, .matches = {
                   {.op = KILN_OP_IN,
                    .value = {KILN_DATUM_LIST, (uint32_t)(fetch->ids.size / sizeof(kiln_datum)),
                              .list = (const void *)fetch->ids.bytes}}}};
    else
        limit_choose(fetch, given);
    FTK_TRY(filter_encode(fetch));
    if (fetch->ride.missing.key.container != 0 && fetch->ride.missing.mode != ROW_WEAK)
        goto out; /* the lock needs a read that follows it */
    ftk_put_le32(all + 1, fetch->container->id);
    rc = kiln_get(workspace->txn.handle, workspace->marks, all, sizeof(all), &value);
    if (rc == FTK_NOTFOUND && fetch->mark.size <= MARKED_FILTER_BYTES_MAX)
        rc = kiln_get(workspace->txn.handle, workspace->marks, fetch->mark.bytes, fetch->mark.size,
                      &value);
    rc = rc == FTK_OK ? FTK_NOTFOUND : rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    return rc;
}

/* Returns false if the records may be in any partition. */
static bool
partitions_choose(const struct fetch *fetch, struct client_partitions *set)
{
    const struct partition_map *map = fetch->workspace->reading.call->map;
    const struct partition_field *key =
        partition_field_of(&fetch->workspace->schema, fetch->container->key);

    for (uint32_t m = 0; m < fetch->filter.count; m++) {
        const struct sql_match *match = &fetch->filter.matches[m];
        bool by_key = key != NULL && match->path.count > 0;
        uint32_t count;
        const kiln_datum *values = values_of(match, by_key ? key->number : 0,
                                             by_key ? (uint32_t)key->type : KILN_INT, &count);

        for (uint32_t i = 0; values != NULL && i < count; i++) {
            kiln_item item = {.type = (kiln_type)values[i].type, .integer = values[i].integer};

            if (item.type == KILN_TEXT || item.type == KILN_BYTES)
                item.data = (kiln_slice){values[i].data, values[i].size};
            if (item.type != 0)
                client_partitions_add(set, by_key
                                               ? client_sql_partition_of(map, &item)
                                               : partition_map_of_id(map, (uint64_t)item.integer));
        }
        if (values != NULL)
            return true;
    }
    return false;
}

/* Does at most one key of the index part satisfy the match? */
static bool
fixes_part(const struct sql_match *match, const struct partition_index_part *part)
{
    const uint32_t collation = match->path.collation;

    if (match->op != KILN_OP_EQ || match->path.count != 1 || part->path_count != 0)
        return false;
    if (match->path.fields[0] != part->field)
        return false;
    return collation == 0 || strcmp(kiln_transform_name(collation), part->transform) == 0;
}

/* The bits of the equalities that a filter has for all parts of a unique index; 0: it has none. */
static uint32_t
key_mask(const struct fetch *fetch, const struct sql_filter *filter)
{
    const struct partition_schema *schema = &fetch->workspace->schema;

    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];
        bool fixed =
            index->container == fetch->container->id && index->unique && !index->background;
        uint32_t mask = 0;

        for (uint32_t p = 0; fixed && p < index->part_count; p++) {
            fixed = false;
            for (uint32_t m = 0; m < filter->count && !fixed; m++) {
                fixed = fixes_part(&filter->matches[m], &index->parts[p]);
                mask |= (uint32_t)fixed << m;
            }
        }
        if (fixed)
            return mask;
    }
    return 0;
}

static bool
selects_one(const struct fetch *fetch)
{
    return key_mask(fetch, &fetch->filter) != 0;
}

/* ---- locks ---- */

/* The lock of the one id or unique value that a filter names.  Returns false if it names none. */
static bool
value_key_find(const struct fetch *fetch, const struct sql_filter *given, struct row_key *key_out)
{
    const struct partition_container *container = fetch->container;

    for (uint32_t m = 0; m < given->count; m++) {
        const struct sql_match *match = &given->matches[m];
        const kiln_field field = match->path.count > 0 ? container->id_field : 0;
        uint32_t count;

        if (match->op != KILN_OP_EQ || values_of(match, field, KILN_INT, &count) == NULL)
            continue;
        const int64_t number = match->value.integer;

        *key_out = (struct row_key){field != 0 ? partition_id_of_key(number) : (uint64_t)number,
                                    container->id, true};
        return true;
    }
    const uint32_t mask = given->is_stored_key ? UINT32_MAX : key_mask(fetch, given);

    return client_locks_value_key(container->id, given, mask, key_out);
}

/* A lookup of one key locks the row that it finds, or else the value, without a further request. */
static void
ride_choose(struct fetch *fetch, const struct sql_filter *given)
{
    const struct client_locks *locks = fetch->workspace->kept.locks;
    struct lock_ride *ride = &fetch->ride;
    struct row_key key;

    if (locks->purpose == LOCKS_NOTHING ||
        (fetch->workspace->base != NULL && !given->is_stored_key))
        return;
    if (!value_key_find(fetch, given, &key))
        return;
    if (!client_locks_on_missing(locks, key, given->is_stored_key, &ride->missing))
        ride->missing = (struct lock_wanted){0};
    if (locks->purpose == LOCKS_READ || (locks->finds_target && !given->is_stored_key))
        ride->found = (struct lock_wanted){.key.container = key.container,
                                           .mode = locks->finds_target ? ROW_WAIT : ROW_WEAK};
}

/* Locks are taken in order, and only by a read of the current rows. */
static bool
may_ride(const struct fetch *fetch)
{
    const struct client_workspace *workspace = fetch->workspace;

    return workspace->reading.call->snapshot == NULL && workspace->kept.locks->wanted.size == 0;
}

/* If the value may be in several partitions, its hash chooses the one with its lock. */
static bool
has_value_lock(const struct fetch *fetch, const struct source *source)
{
    return source == &fetch->sources[fetch->ride.missing.key.item % fetch->source_count];
}

static ftk_status
claim_lock_take(void *context, uint32_t partition, const kiln_reply *reply)
{
    struct fetch *fetch = context;
    struct lock_ride ride = fetch->ride;

    ride.missing.is_claim = true;
    return client_ride_take(fetch->workspace, &ride, partition, reply);
}

/* The read has found nothing, and its requests have had no LOCK. */
static void
missing_want(const struct fetch *fetch)
{
    const struct client_workspace *workspace = fetch->workspace;
    const struct partition_claim *claim = (const void *)fetch->holders.claims.bytes;
    struct lock_wanted wanted = fetch->ride.missing;

    if (workspace->base != NULL) {
        wanted.filter_size = (uint32_t)fetch->sent.size;
        wanted.filter_offset = (uint32_t)workspace->filters.size - wanted.filter_size;
    } else if ((wanted.is_claim = fetch->holders.used != 0)) {
        wanted.partition =
            partition_map_of_key(workspace->reading.call->map, partition_claim_key(claim));
    } else if (fetch->source_count > 0) {
        wanted.partition = fetch->sources[wanted.key.item % fetch->source_count].partition;
    }
    client_locks_want(workspace->kept.locks, wanted);
}

/* ---- asking ---- */

static ftk_status
too_much(void)
{
    return FTK_FAIL(FTK_TOOBIG,
                    "a transaction over partitions may read %d MiB, whatever its LIMIT or "
                    "aggregates; narrow the WHERE clause, or read outside the transaction",
                    FETCHED_BYTES_MAX >> 20);
}

static void
sources_release(struct fetch *fetch)
{
    for (uint32_t i = 0; i < fetch->source_count; i++) {
        ftk_buffer_release(&fetch->sources[i].records);
        ftk_buffer_release(&fetch->sources[i].rest);
        ftk_buffer_release(&fetch->sources[i].filter);
    }
    ftk_free(fetch->sources);
    fetch->sources = NULL;
    fetch->source_count = 0;
    fetch->bytes = 0;
}

static void
round_release(struct fetch *fetch)
{
    sources_release(fetch);
    client_words_release(&fetch->guard_words);
    ftk_buffer_release(&fetch->holders.claims);
    ftk_buffer_release(&fetch->sent);
    fetch->holders = (struct client_holders){0};
}

/* Append the filter that has `matches`, and also needs one of these ids. */
static void
ids_filter_write(struct sql_filter matches, const uint64_t *ids, size_t count,
                 struct ftk_buffer *bytes)
{
    kiln_datum *list;

    FTK_ASSERT(matches.count < SQL_MATCHES_MAX && count > 0);
    if ((bytes->failed |= FTK_NEW_ARRAY(&list, count) != FTK_OK))
        return;
    for (size_t i = 0; i < count; i++)
        list[i] = (kiln_datum){KILN_INT, .integer = (int64_t)ids[i]};
    matches.matches[matches.count++] = (struct sql_match){
        .op = KILN_OP_IN, .value = {KILN_DATUM_LIST, (uint32_t)count, .list = list}};
    batch_sql_filter_write(&matches, bytes);
    ftk_free(list);
}

static ftk_status
page_take(struct fetch *fetch, struct source *source, const kiln_reply *reply)
{
    const kiln_reply *page = reply->count >= 2 ? &reply->elements[1] : NULL;
    struct ftk_reader rest = {0};
    struct ftk_span records;

    if (page == NULL || page->type != KILN_REPLY_ARRAY || page->count != 3)
        return client_answer_malformed();
    records = client_reply_span(&page->elements[0]);
    ftk_buffer_add(&source->records, records.bytes, records.size);
    rest.left = client_reply_span(&page->elements[1]);
    for (uint64_t id = 0; rest.left.size > 0 && !rest.failed;) {
        id = partition_id_step_get(&rest, id);
        ftk_buffer_add(&source->rest, &id, sizeof(id));
    }
    if (rest.failed || (page->elements[1].size > 0 && records.size == 0))
        return client_answer_malformed();
    if (!source->is_paged && page->elements[2].size == sizeof(source->bookmark)) {
        memcpy(source->bookmark, page->elements[2].data, sizeof(source->bookmark));
        source->has_bookmark = true;
    }
    source->is_paged |= source->rest.size > 0;
    if (fetch->workspace->txn.fetched_bytes + (fetch->bytes += records.size) > FETCHED_BYTES_MAX)
        return too_much();
    source->records.failed |= source->rest.failed;
    return ftk_buffer_status(&source->records);
}

/* The first page is for fetch->sent.  A further one is for the last ids of the rest. */
static ftk_status
request_build(struct fetch *fetch, struct source *source, struct ftk_span page_bytes,
              struct client_request *request)
{
    const size_t left = source->rest.size / sizeof(uint64_t);
    const size_t count = left < PAGE_IDS_MAX ? left : PAGE_IDS_MAX;
    struct ftk_span *words = source->words + GUARD_WORDS;

    ftk_buffer_clear(&source->filter);
    source->rest.size -= count * sizeof(uint64_t);
    if (count > 0)
        ids_filter_write((struct sql_filter){0},
                         (const void *)(source->rest.bytes + source->rest.size), count,
                         &source->filter);
    memcpy(source->words, fetch->guard, GUARD_WORDS * sizeof(*words));
    words[0] = client__text("SQLREAD");
    words[1] = client__text(fetch->container->name);
    words[2] = page_bytes;
    words[3] = ftk_buffer_span(count > 0 ? &source->filter : &fetch->sent);
    words[4] = client__text("");
    *request = (struct client_request){CLIENT_TXN, source->partition, .arguments = source->words,
                                       .count = REQUEST_WORDS};
    if (fetch->rides && count == 0)
        request->count +=
            client_ride_words(fetch->workspace, &fetch->ride, has_value_lock(fetch, source),
                              source->words + REQUEST_WORDS);
    return ftk_buffer_status(&source->filter);
}

/* Ask for a page of each source that is `first`, or has a rest.  *more_out: some still have one. */
static ftk_status
pages_fetch(struct fetch *fetch, bool first, bool *more_out)
{
    const uint32_t share = ROUND_BYTES / fetch->source_count;
    struct client_request *requests = NULL;
    uint8_t page_bytes[sizeof(uint32_t)];
    uint32_t count = 0;
    ftk_status rc;

    *more_out = false;
    ftk_put_le32(page_bytes, share < PAGE_BYTES_MAX ? share : PAGE_BYTES_MAX);
    FTK_TRY(FTK_NEW_ARRAY(&requests, fetch->source_count));
    for (uint32_t i = 0; i < fetch->source_count; i++)
        if (first || fetch->sources[i].rest.size > 0)
            FTK_TRY(request_build(fetch, &fetch->sources[i],
                                  (struct ftk_span){page_bytes, sizeof(page_bytes)},
                                  &requests[count++]));
    FTK_TRY(client_send(fetch->workspace->reading.call, requests, count));
    for (uint32_t i = 0, n = 0; n < count; i++) {
        struct source *source = &fetch->sources[i];

        if (source->partition != requests[n].partition)
            continue;
        const kiln_reply *reply = requests[n++].reply;

        FTK_TRY(page_take(fetch, source, reply));
        if (reply->count == 3)
            FTK_TRY(client_ride_take(fetch->workspace, &fetch->ride, source->partition,
                                     &reply->elements[2]));
        *more_out |= source->rest.size > 0;
    }
out:
    for (uint32_t n = 0; n < count; n++)
        kiln_client_reply_free(requests[n].reply);
    ftk_free(requests);
    return rc;
}

/* Fetch the records of fetch->sent.  `set` is NULL for all partitions. */
static ftk_status
sources_fetch(struct fetch *fetch, const struct client_partitions *set)
{
    const uint32_t partition_count = fetch->workspace->reading.call->map->partition_count;
    uint32_t count = 0;
    bool more;
    ftk_status rc;

    sources_release(fetch);
    FTK_TRY(ftk_buffer_status(&fetch->sent));
    for (uint32_t p = 0; p < partition_count; p++)
        count += client_partitions_have(set, p);
    if (count == 0)
        goto out;
    FTK_TRY(FTK_NEW_ARRAY(&fetch->sources, count));
    for (uint32_t p = 0; p < partition_count; p++)
        if (client_partitions_have(set, p))
            fetch->sources[fetch->source_count++].partition = p;
    FTK_TRY(pages_fetch(fetch, true, &more));
    while (more)
        FTK_TRY(pages_fetch(fetch, false, &more));
out:
    return rc;
}

static size_t
records_count(const struct fetch *fetch)
{
    size_t count = 0;

    for (uint32_t i = 0; i < fetch->source_count; i++) {
        struct ftk_reader records = {.left = ftk_buffer_span(&fetch->sources[i].records)};

        for (; records.left.size > 0 && !records.failed; count++) {
            (void)ftk_reader_varint(&records);
            (void)partition_span_get(&records);
        }
    }
    return count;
}

/* Ask the owners of the filter's unique values.  `used` gets the matches that name those. */
static ftk_status
holders_find(struct fetch *fetch, struct sql_filter *used)
{
    struct client_equality equalities[SQL_MATCHES_MAX] = {0};
    struct lock_ride ride = {.missing = fetch->ride.missing};
    struct ftk_span lock[LOCK_WORDS];
    ftk_status rc;

    for (uint32_t m = 0; m < fetch->filter.count; m++) {
        const struct sql_match *match = &fetch->filter.matches[m];
        const bool is_list = match->value.type == KILN_DATUM_LIST;

        if ((match->op == KILN_OP_EQ || match->op == KILN_OP_IN) && match->path.count == 1)
            equalities[m] = (struct client_equality){match->path.fields[0], match->path.collation,
                                                     is_list ? match->value.list : &match->value,
                                                     is_list ? match->value.size : 1};
    }
    fetch->holders = (struct client_holders){.call = fetch->workspace->reading.call,
                                             .schema = &fetch->workspace->schema,
                                             .container = fetch->container->id,
                                             .guard = fetch->guard,
                                             .guard_count = GUARD_WORDS,
                                             .rider = lock,
                                             .rider_take = claim_lock_take,
                                             .context = fetch};
    if (fetch->rides)
        fetch->holders.rider_count = client_ride_words(fetch->workspace, &ride, true, lock);
    rc = client_holders_find(&fetch->holders, equalities, fetch->filter.count);
    fetch->holders.rider = NULL;
    ftk_buffer_release(&ride.bytes);
    for (uint32_t m = 0; m < fetch->filter.count; m++)
        if ((fetch->holders.used >> m & 1) != 0)
            used->matches[used->count++] = fetch->filter.matches[m];
    if (used->count == SQL_MATCHES_MAX)
        fetch->holders.used = 0;
    return rc;
}

/*
 * Fetch the holders of the filter's unique values, or else set holders.used to 0.
 *
 * While a record has a unique value, no other can.  So if as many records have the values as there
 * are holders, the commit must check only those records, and the claims that have no holder.
 * Otherwise a value has just moved.
 */
static ftk_status
holders_fetch(struct fetch *fetch)
{
    const struct partition_map *map = fetch->workspace->reading.call->map;
    const struct partition_claim *claims;
    struct client_partitions set = {0};
    uint64_t ids[PARTITIONS_MAX / 2];
    struct sql_filter used = {0};
    size_t count = 0;
    ftk_status rc = holders_find(fetch, &used);

    if (rc != FTK_OK || fetch->holders.used == 0)
        return rc;
    claims = (const void *)fetch->holders.claims.bytes;
    FTK_REQUIRE(fetch->holders.claims.size / sizeof(*claims) <= PARTITIONS_MAX / 2);
    for (size_t i = 0; i < fetch->holders.claims.size / sizeof(*claims); i++)
        if ((ids[count] = ftk_get_be64(claims[i].id)) != 0)
            client_partitions_add(&set, partition_map_of_id(map, ids[count++]));
    if (count > 0)
        ids_filter_write(used, ids, count, &fetch->sent);
    rc = sources_fetch(fetch, &set);
    if (records_count(fetch) != count)
        fetch->holders.used = 0;
    return rc;
}

static ftk_status
round_send(struct fetch *fetch)
{
    struct client_partitions set = {0};
    const bool routed = partitions_choose(fetch, &set);
    size_t count;
    ftk_status rc;

    client_sql_guard_add(fetch->workspace, 0, &fetch->guard_words); /* a node ignores the place */
    FTK_TRY(client_words_end(&fetch->guard_words, &fetch->guard, &count));
    FTK_TRY(FTK_CHECK(count == GUARD_WORDS));
    if (!routed)
        FTK_TRY(holders_fetch(fetch));
    if (fetch->holders.used != 0)
        goto out;
    ftk_buffer_clear(&fetch->sent);
    ftk_buffer_add(&fetch->sent, filter_bytes(fetch).bytes, filter_bytes(fetch).size);
    rc = sources_fetch(fetch, routed ? &set : NULL);
out:
    return rc;
}

/* The lookup of a unique value usually ends as one read. */
static ftk_status
pins_enter(const struct fetch *fetch)
{
    struct client_partitions set = {0};

    if (!partitions_choose(fetch, &set))
        return client_sql_pins_enter(fetch->workspace, NULL, !selects_one(fetch));
    return client_sql_pins_enter(fetch->workspace, &set, client_partitions_count(&set) > 1);
}

static ftk_status
requests_send(struct fetch *fetch)
{
    struct client_workspace *workspace = fetch->workspace;
    uint32_t round = 0;
    ftk_status rc;

    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    FTK_TRY(pins_enter(fetch));
    fetch->rides = may_ride(fetch);
    do {
        round_release(fetch);
        rc = round_send(fetch);
        if (client_sites_refuse(rc) && fetch->rides && !workspace->reading.call->outdated) {
            fetch->rides = false;
            round_release(fetch);
            rc = round_send(fetch);
        }
    } while (client_workspace_follow(workspace, round++, &rc));
    if (rc != FTK_OK)
        rc = client_workspace_failure_check(workspace, client_error_unnumber(rc, "operation "));
out:
    return rc;
}

/* A base is the only source, and has one page. */
static ftk_status
base_ask(struct fetch *fetch)
{
    struct workspace_base *base = fetch->workspace->base;
    ftk_status rc;

    ftk_buffer_add(&fetch->sent, filter_bytes(fetch).bytes, filter_bytes(fetch).size);
    FTK_TRY(ftk_buffer_status(&fetch->sent));
    FTK_TRY(FTK_NEW(&fetch->sources));
    fetch->source_count = 1;
    base->step.container = fetch->container->id;
    rc = batch_sql_select(&base->step, filter_bytes(fetch), BASE_FETCH_BYTES_MAX,
                          &fetch->sources->records, &(uint64_t){0});
    const uint64_t bytes = fetch->sources->records.size + (1 + records_count(fetch)) * RECORD_BYTES;

    if (rc == FTK_OK && bytes > BASE_FETCH_BYTES_MAX)
        rc = FTK_FAIL(FTK_TOOBIG, "the statement reads too many rows for a workspace");
    if (rc == FTK_OK)
        rc = base->charge(base, bytes + fetch->sent.size);
out:
    return rc;
}

/* ---- taking the records ---- */

bool
client_sql_items_are_known(const struct client_workspace *workspace)
{
    const kiln_item *items = (const void *)workspace->items.bytes;

    for (size_t i = 0; i < workspace->items.size / sizeof(*items); i++)
        if (items[i].field != 0 && partition_field_of(&workspace->schema, items[i].field) == NULL)
            return false;
    return true;
}

static ftk_status
record_take(struct fetch *fetch, uint64_t id, struct ftk_span bytes, uint64_t digest)
{
    struct client_workspace *workspace = fetch->workspace;
    kiln_container container = fetch->container->id;
    kiln_txn *txn = workspace->txn.handle;
    uint8_t key[MARK_BYTES];
    uint64_t before = 0;
    bool found;
    ftk_status rc;

    FTK_TRY(
        client_mark_find(workspace, client_mark(MARK_SEEN, container, id, key), &found, &before));
    if (found)
        return before == digest ? FTK_OK : client_workspace_conflict("a row that it has read");
    FTK_TRY(
        client_mark_find(workspace, client_mark(MARK_CHANGED, container, id, key), &found, NULL));
    if (found && workspace->txn.has_new_keys)
        client_sql_keys_discard(workspace);
    if (found)
        return client_workspace_conflict("a row that it has inserted");
    FTK_TRY(batch_sql_record_read(bytes, &workspace->items, workspace->records[0]));
    if (workspace->base == NULL && !client_sql_items_are_known(workspace)) {
        client__map_expire(workspace->reading.call->client);
        return client_workspace_conflict("the schema");
    }
    /* It may be the duplicate of a new row, and be deleted or changed before the commit. */
    workspace->txn.has_undone |= (workspace->txn.unique_tables >> container % 64 & 1) != 0;
    (void)kiln_txn_exempt(txn, true); /* a workspace has only stored rows and those of SQL */
    FTK_TRY(kiln_record_add(txn, container, workspace->records[0], &id));
    rc = kiln_put(txn, workspace->marks, client_mark(MARK_SEEN, container, id, key), MARK_BYTES,
                  &digest, sizeof(digest), 0);
    workspace->is_stale |= rc != FTK_OK;
out:
    return rc;
}

static ftk_status
rows_note(struct fetch *fetch, struct source *source)
{
    struct ftk_reader records = {.left = ftk_buffer_span(&source->records)};

    for (; records.left.size > 0 && !records.failed; source->count++) {
        struct workspace_row row = {.id = ftk_reader_varint(&records)};

        row.digest = batch_sql_digest(row.id, partition_span_get(&records));
        ftk_buffer_add(&fetch->workspace->rows, &row, sizeof(row));
        fetch->last_id = row.id;
    }
    fetch->found += source->count;
    return records.failed ? client_answer_malformed() : ftk_buffer_status(&fetch->workspace->rows);
}

/* Returns a read that has this filter. */
static struct workspace_read
filter_note(struct fetch *fetch, struct ftk_span filter)
{
    struct client_workspace *workspace = fetch->workspace;
    const struct workspace_read read = {.container = fetch->container->id,
                                        .filter_offset = (uint32_t)workspace->filters.size,
                                        .filter_size = (uint32_t)filter.size};

    ftk_buffer_add(&workspace->filters, filter.bytes, filter.size);
    workspace->txn.fetched_bytes += filter.size;
    return read;
}

/* A read is noted only with its filter. */
static void
read_note(struct client_workspace *workspace, struct workspace_read read)
{
    if (workspace->base == NULL)
        read.share = partition_map_share(workspace->reading.call->map, read.partition);
    read.is_pinned = workspace->txn.snapshot != NULL && workspace->reading.call->snapshot != NULL;
    workspace->txn.fetched_bytes += RECORD_BYTES;
    if (!workspace->filters.failed)
        ftk_buffer_add(&workspace->reads, &read, sizeof(read));
}

static void
claims_note(struct fetch *fetch, enum sql_need need)
{
    const struct partition_claim *claims = (const void *)fetch->holders.claims.bytes;

    for (size_t i = 0; i < fetch->holders.claims.size / sizeof(*claims); i++) {
        const struct ftk_span key = partition_claim_key(&claims[i]);
        struct workspace_read read;

        if (ftk_get_be64(claims[i].id) != 0)
            continue;
        read = filter_note(fetch, key);
        read.partition = partition_map_of_key(fetch->workspace->reading.call->map, key);
        read.is_claim = true;
        read.is_implied = need == SQL_NEED_UNIQUE;
        read_note(fetch->workspace, read);
    }
}

/* The reads are noted before any record is added, so that an error leaves no record unchecked. */
static ftk_status
reads_note(struct fetch *fetch, enum sql_need need)
{
    struct client_workspace *workspace = fetch->workspace;
    const uint32_t row_first = (uint32_t)(workspace->rows.size / sizeof(struct workspace_row));
    struct workspace_read read;
    bool is_single;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < fetch->source_count; i++)
        FTK_TRY(rows_note(fetch, &fetch->sources[i]));
    workspace->txn.fetched_bytes += fetch->bytes + fetch->found * RECORD_BYTES;
    if (workspace->txn.fetched_bytes > FETCHED_BYTES_MAX)
        return too_much();
    /* While that record stays as it is, no other can have its unique key. */
    if ((is_single = fetch->found == 1 && fetch->source_count > 1 && selects_one(fetch))) {
        ftk_buffer_clear(&fetch->sent);
        ids_filter_write((struct sql_filter){0}, &fetch->last_id, 1, &fetch->sent);
        FTK_TRY(ftk_buffer_status(&fetch->sent));
    }
    if (fetch->holders.used != 0)
        claims_note(fetch, need);
    read = filter_note(fetch, ftk_buffer_span(&fetch->sent));
    read.row_first = row_first;
    read.is_implied = need == SQL_NEED_UNIQUE && fetch->found == 0;
    for (uint32_t i = 0; i < fetch->source_count; i++) {
        const struct source *source = &fetch->sources[i];

        read.partition = source->partition;
        read.row_first += read.row_count;
        read.row_count = source->count;
        read.is_paged = source->is_paged;
        read.has_bookmark = source->has_bookmark && !is_single;
        memcpy(read.bookmark, source->bookmark, sizeof(read.bookmark));
        if (!is_single || source->count > 0)
            read_note(workspace, read);
    }
    FTK_TRY(ftk_buffer_status(&workspace->filters));
    rc = ftk_buffer_status(&workspace->reads);
out:
    return rc;
}

static ftk_status
records_take(struct fetch *fetch)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < fetch->source_count; i++) {
        struct ftk_reader records = {.left = ftk_buffer_span(&fetch->sources[i].records)};

        while (records.left.size > 0) {
            uint64_t id = ftk_reader_varint(&records);
            struct ftk_span bytes = partition_span_get(&records);

            FTK_TRY(record_take(fetch, id, bytes, batch_sql_digest(id, bytes)));
        }
        ftk_buffer_release(&fetch->sources[i].records);
    }
out:
    return rc;
}

kiln_status
client_sql_fetch(void *context, kiln_container container, const struct sql_filter *filter,
                 enum sql_need need)
{
    struct client_workspace *workspace = context;
    const struct partition_container whole = {.id = container};
    struct fetch fetch = {.workspace = workspace,
                          .container = workspace->base != NULL
                                           ? &whole
                                           : partition_container_of(&workspace->schema, container)};
    ftk_status rc;

    if (fetch.container == NULL || workspace->txn.is_ending) /* the transaction has defined it */
        return KILN_OK;
    if (need == SQL_NEED_UNIQUE)
        workspace->txn.unique_tables |= UINT64_C(1) << container % 64;
    if (need == SQL_NEED_UNIQUE && workspace->txn.is_blind) {
        workspace->txn.has_omitted = true;
        return KILN_OK;
    }
    ride_choose(&fetch, filter);
    if ((rc = filter_choose(&fetch, filter)) == FTK_NOTFOUND) {
        rc = FTK_OK;
        goto out;
    }
    FTK_TRY(rc);
    FTK_TRY(workspace->base != NULL ? base_ask(&fetch) : requests_send(&fetch));
    FTK_TRY(reads_note(&fetch, need));
    if (fetch.found == 0 && !fetch.rides && fetch.ride.missing.key.container != 0)
        missing_want(&fetch);
    FTK_TRY(records_take(&fetch));
    if (need == SQL_NEED_ROWS && fetch.mark.size <= MARKED_FILTER_BYTES_MAX)
        rc = kiln_put(workspace->txn.handle, workspace->marks, fetch.mark.bytes, fetch.mark.size,
                      "", 0, 0);
out:
    workspace->kept.locks->finds_target = false;
    ftk_buffer_release(&fetch.ride.bytes);
    round_release(&fetch);
    ftk_buffer_release(&fetch.ids);
    ftk_buffer_release(&fetch.mark);
    return client_sql_pins_leave(workspace, rc);
}
