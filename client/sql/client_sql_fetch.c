/* SPDX-License-Identifier: Apache-2.0 */
/* client/sql/client_sql_fetch.c -- brings records into a workspace, and notes what was read. */
#include "client/sql/client_sql_write_internal.h"
#include "ftk/mem.h"

enum {
    READS_MAX = 20000,
    FETCHED_BYTES_MAX = 64 << 20, /* with the filters, and RECORD_BYTES for each record */
    RECORD_BYTES = 64,
    MARKED_FILTER_BYTES_MAX = 400,
    MARK_HEAD_BYTES = 5,
    REQUEST_WORDS = 8,
};

struct fetch {
    struct client_workspace *workspace;
    const struct partition_container *container;
    struct sql_filter filter;
    struct ftk_buffer ids;  /* the list of a filter by id */
    struct ftk_buffer mark; /* the key MARK_FILTER, which ends with the encoded filter */
    struct client_request requests[CLIENT_ACROSS_PARTITIONS_MAX];
    uint32_t request_count;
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

/* Check the part of a read that is in this partition of the call's map. */
static void
check_add(const struct client_workspace *workspace, const struct workspace_read *read,
          uint32_t partition, struct words *words)
{
    const struct partition_map *map = workspace->reading.call->map;
    const struct workspace_row *rows = (const void *)workspace->rows.bytes;
    bool was_split = partition_map_share(map, partition).modulus != read->share.modulus;
    uint8_t digest[8];
    uint64_t sum = 0;

    for (uint32_t i = read->row_first; i < read->row_first + read->row_count; i++)
        if (!was_split || partition_map_of_id(map, rows[i].id) == partition)
            sum += rows[i].digest;
    ftk_put_le64(digest, sum);
    client_words_texts(words, "SQLREAD",
                       partition_container_of(&workspace->schema, read->container)->name);
    place_add(partition, map->partition_count, words);
    client_words_add(words, (struct ftk_span){workspace->filters.bytes + read->filter_offset,
                                              read->filter_size});
    client_words_add(words, (struct ftk_span){digest, sizeof(digest)});
}

void
client_sql_checks_add(const struct client_workspace *workspace, bool all, struct words *words)
{
    const struct partition_map *map = workspace->reading.call->map;
    const struct workspace_read *reads = (const void *)workspace->reads.bytes;

    for (size_t i = 0; i < workspace->reads.size / sizeof(*reads); i++) {
        const struct workspace_read *read = &reads[i];

        FTK_ASSERT(read->partition < map->partition_count);
        if (read->is_implied && !all)
            continue;
        check_add(workspace, read, read->partition, words);
        if (partition_map_share(map, read->partition).modulus == read->share.modulus)
            continue;
        for (uint32_t p = read->partition + 1; p < map->partition_count; p++)
            if (partition_share_covers(read->share, partition_map_share(map, p)))
                check_add(workspace, read, p, words);
    }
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
            known &= partition_field_of(&workspace->schema, match->path.fields[n]) != NULL;
        if (known)
            fetch->filter.matches[fetch->filter.count++] = *match;
        FTK_TRY(ids_choose(fetch, match, &by_id));
    }
    if (by_id && fetch->ids.size == 0)
        return FTK_NOTFOUND;
    if (by_id)
        fetch->filter = (struct sql_filter){
            1,
            {{.op = KILN_OP_IN,
              .value = {KILN_DATUM_LIST, (uint32_t)(fetch->ids.size / sizeof(kiln_datum)),
                        .list = (const void *)fetch->ids.bytes}}}};
    FTK_TRY(filter_encode(fetch));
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
        const kiln_datum *values =
            values_of(match, by_key ? key->number : 0, by_key ? key->type : KILN_INT, &count);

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

/* Does the filter have an equality for each part of a unique index? */
static bool
selects_one(const struct fetch *fetch)
{
    const struct partition_schema *schema = &fetch->workspace->schema;

    for (uint32_t i = 0; i < schema->index_count; i++) {
        const struct partition_index *index = &schema->indexes[i];
        bool fixed =
            index->container == fetch->container->id && index->unique && !index->background;

        for (uint32_t p = 0; fixed && p < index->part_count; p++) {
            fixed = false;
            for (uint32_t m = 0; m < fetch->filter.count; m++) {
                const struct sql_match *match = &fetch->filter.matches[m];

                fixed |= match->op == KILN_OP_EQ && match->path.count == 1 &&
                         match->path.collation == 0 && index->parts[p].path_count == 0 &&
                         match->path.fields[0] == index->parts[p].field;
            }
        }
        if (fixed)
            return true;
    }
    return false;
}

/* ---- asking ---- */

static void
replies_free(struct fetch *fetch)
{
    while (fetch->request_count > 0)
        kiln_client_reply_free(fetch->requests[--fetch->request_count].reply);
}

static ftk_status
round_send(struct fetch *fetch, enum sql_need need)
{
    struct client_call *call = fetch->workspace->reading.call;
    struct client_partitions set = {0};
    bool routed = partitions_choose(fetch, &set);
    const struct ftk_span *spans;
    struct words words = {0};
    size_t count;
    ftk_status rc = FTK_OK;

    for (uint32_t p = 0; p < call->map->partition_count; p++) {
        if (routed && !client_partitions_have(&set, p))
            continue;
        if (fetch->request_count == CLIENT_ACROSS_PARTITIONS_MAX) {
            fetch->request_count = 0;
            if (need == SQL_NEED_ROWS)
                rc = FTK_FAIL(FTK_TOOBIG,
                              "a transaction may touch %d partitions; compare the "
                              "partition key",
                              CLIENT_ACROSS_PARTITIONS_MAX);
            goto out;
        }
        fetch->requests[fetch->request_count++] =
            (struct client_request){CLIENT_TXN, p, .count = REQUEST_WORDS};
    }
    client_sql_guard_add(fetch->workspace, 0, &words); /* a node ignores the place */
    client_words_texts(&words, "SQLREAD", fetch->container->name);
    client_words_texts(&words, "", NULL);
    client_words_add(&words, filter_bytes(fetch));
    client_words_texts(&words, "", NULL);
    FTK_TRY(client_words_end(&words, &spans, &count));
    FTK_ASSERT(count == REQUEST_WORDS);
    for (uint32_t i = 0; i < fetch->request_count; i++)
        fetch->requests[i].arguments = spans;
    if (fetch->request_count > 0)
        rc = client_send(call, fetch->requests, fetch->request_count);
out:
    client_words_release(&words);
    return rc;
}

static ftk_status
requests_send(struct fetch *fetch, enum sql_need need)
{
    struct client_workspace *workspace = fetch->workspace;
    uint32_t round = 0;
    ftk_status rc;

    FTK_TRY(client_workspace_map(workspace, UINT64_MAX));
    do {
        replies_free(fetch);
        rc = round_send(fetch, need);
    } while (client_workspace_follow(workspace, round++, &rc));
    if (rc != FTK_OK)
        rc = client_workspace_failure_check(workspace, client_error_unnumber(rc, "operation "));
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
    if (!client_sql_items_are_known(workspace)) {
        client__map_expire(workspace->reading.call->client);
        return client_workspace_conflict("the schema");
    }
    /* It may be the duplicate of a new row, and be deleted or changed before the commit. */
    workspace->txn.has_undone |= (workspace->txn.unique_tables >> container % 64 & 1) != 0;
    FTK_TRY(kiln_record_add(txn, container, workspace->records[0], &id));
    rc = kiln_put(txn, workspace->marks, client_mark(MARK_SEEN, container, id, key), MARK_BYTES,
                  &digest, sizeof(digest), 0);
    workspace->is_stale |= rc != FTK_OK;
out:
    return rc;
}

static struct ftk_reader
records_of(const struct client_request *request)
{
    return request->reply != NULL && request->reply->count == 2
               ? (struct ftk_reader){.left = client_reply_span(&request->reply->elements[1])}
               : (struct ftk_reader){.failed = true};
}

/* The reads are noted before any record is added, so that an error leaves no record unchecked. */
static ftk_status
reads_note(struct fetch *fetch, enum sql_need need)
{
    struct client_workspace *workspace = fetch->workspace;
    const struct partition_map *map = workspace->reading.call->map;
    uint32_t counts[CLIENT_ACROSS_PARTITIONS_MAX] = {0};
    struct workspace_read read = {
        .container = fetch->container->id,
        .row_first = (uint32_t)(workspace->rows.size / sizeof(struct workspace_row))};
    uint32_t only = PARTITION_NONE;
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < fetch->request_count; i++) {
        struct ftk_reader records = records_of(&fetch->requests[i]);

        workspace->txn.fetched_bytes += records.left.size + 1;
        for (; records.left.size > 0 && !records.failed; fetch->found++) {
            struct workspace_row row = {.id = ftk_reader_varint(&records)};

            row.digest = batch_sql_digest(row.id, partition_span_get(&records));
            ftk_buffer_add(&workspace->rows, &row, sizeof(row));
            fetch->last_id = row.id;
            counts[i]++;
            only = i;
        }
        if (records.failed)
            return client_answer_malformed();
    }
    /* While that record stays as it is, no other can have its unique key. */
    if (fetch->found == 1 && fetch->request_count > 1 && selects_one(fetch)) {
        fetch->filter = (struct sql_filter){
            1, {{.op = KILN_OP_EQ, .value = {KILN_INT, .integer = (int64_t)fetch->last_id}}}};
    } else {
        only = PARTITION_NONE;
    }
    read.filter_offset = (uint32_t)workspace->filters.size;
    batch_sql_filter_write(&fetch->filter, &workspace->filters);
    read.filter_size = (uint32_t)workspace->filters.size - read.filter_offset;
    read.is_implied = need == SQL_NEED_UNIQUE && fetch->found == 0;
    workspace->txn.fetched_bytes += read.filter_size + fetch->found * RECORD_BYTES;
    if (workspace->txn.fetched_bytes > FETCHED_BYTES_MAX ||
        workspace->reads.size >= READS_MAX * sizeof(read))
        return FTK_FAIL(FTK_TOOBIG, "a transaction over partitions may read %d MiB in %d requests",
                        FETCHED_BYTES_MAX >> 20, READS_MAX);
    FTK_TRY(ftk_buffer_status(&workspace->filters));
    FTK_TRY(ftk_buffer_status(&workspace->rows));
    for (uint32_t i = 0; i < fetch->request_count; i++) {
        read.partition = fetch->requests[i].partition;
        read.share = partition_map_share(map, read.partition);
        read.row_first += read.row_count;
        read.row_count = counts[i];
        if (only == PARTITION_NONE || only == i)
            ftk_buffer_add(&workspace->reads, &read, sizeof(read));
    }
    rc = ftk_buffer_status(&workspace->reads);
out:
    return rc;
}

static ftk_status
records_take(struct fetch *fetch)
{
    ftk_status rc = FTK_OK;

    for (uint32_t i = 0; i < fetch->request_count; i++) {
        struct ftk_reader records = records_of(&fetch->requests[i]);

        while (records.left.size > 0) {
            uint64_t id = ftk_reader_varint(&records);
            struct ftk_span bytes = partition_span_get(&records);

            FTK_TRY(record_take(fetch, id, bytes, batch_sql_digest(id, bytes)));
        }
    }
out:
    return rc;
}

kiln_status
client_sql_fetch(void *context, kiln_container container, const struct sql_filter *filter,
                 enum sql_need need)
{
    struct client_workspace *workspace = context;
    struct fetch fetch = {.workspace = workspace,
                          .container = partition_container_of(&workspace->schema, container)};
    ftk_status rc;

    if (fetch.container == NULL || workspace->txn.is_ending) /* the transaction has defined it */
        return KILN_OK;
    if (need == SQL_NEED_UNIQUE)
        workspace->txn.unique_tables |= UINT64_C(1) << container % 64;
    if (need == SQL_NEED_UNIQUE && workspace->txn.is_blind) {
        workspace->txn.has_omitted = true;
        return KILN_OK;
    }
    if ((rc = filter_choose(&fetch, filter)) == FTK_NOTFOUND) {
        rc = FTK_OK;
        goto out;
    }
    FTK_TRY(rc);
    FTK_TRY(requests_send(&fetch, need));
    FTK_TRY(reads_note(&fetch, need));
    FTK_TRY(records_take(&fetch));
    if (need == SQL_NEED_ROWS && fetch.mark.size <= MARKED_FILTER_BYTES_MAX)
        rc = kiln_put(workspace->txn.handle, workspace->marks, fetch.mark.bytes, fetch.mark.size,
                      "", 0, 0);
out:
    replies_free(&fetch);
    ftk_buffer_release(&fetch.ids);
    ftk_buffer_release(&fetch.mark);
    return rc;
}
