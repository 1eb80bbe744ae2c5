/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_progress.c -- the marks and witnesses of a load into a cluster.
 *
 * Without partitions, they have the keys that they have in a directory.  With partitions, the key
 * of a mark or a head (sink_tallies.h) begins with the container's id as a {tag}.  So they lie in
 * one partition, and a new container has none.
 */
#include <inttypes.h>

#include "batch/batch_witness.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"
#include "protocol/partitions/partition_page.h"

enum { TAG_BYTES = 16, CHANGES_BYTES = 512 << 10, CHANGE_BYTES = 1024 };

static struct ftk_span
span_of(kiln_slice slice)
{
    return (struct ftk_span){slice.data, slice.size};
}

/* `kind` is p for a mark, and h for a head.  Without partitions the tag is empty. */
static const char *
tag_write(const struct sink_cluster *cluster, char kind, char tag[TAG_BYTES])
{
    if (!cluster->sink->stores_early)
        return "";
    FTK_ASSERT(cluster->tag != 0);
    snprintf(tag, TAG_BYTES, "{%" PRIu32 "}%c", cluster->tag, kind);
    return tag;
}

static struct ftk_span
key_write(const struct sink_cluster *cluster, char kind, struct ftk_span key,
          struct ftk_buffer *bytes)
{
    char tag[TAG_BYTES];

    ftk_buffer_clear(bytes);
    ftk_buffer_printf(bytes, "%s", tag_write(cluster, kind, tag));
    ftk_buffer_add(bytes, key.bytes, key.size);
    return bytes->failed ? load_text("") : ftk_buffer_span(bytes);
}

/* The id of a container that this load has created is not in cluster->to.schema. */
static ftk_status
tag_learn(struct sink_cluster *cluster)
{
    const struct partition_container *container;
    struct partition_schema schema = {0};
    struct partition_map map = {0};
    ftk_status rc = FTK_OK;

    if (cluster->tag != 0 || !cluster->sink->stores_early)
        return rc;
    FTK_TRY(client_map_fetch(cluster->to.client, &cluster->to.options, &map));
    FTK_TRY(partition_schema_decode(ftk_buffer_span(&map.schema), &schema));
    container = partition_container_find(&schema, load_text(cluster->sink->name));
    if (container == NULL)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "the container was dropped during the load"));
    cluster->tag = container->id;
out:
    partition_schema_release(&schema);
    partition_map_release(&map);
    return rc;
}

/* `heads` has the key and the value of each.  Tallies without their head are harmless. */
static ftk_status
heads_delete(struct sink_ledger *ledger, struct ftk_span heads)
{
    ftk_status rc = FTK_OK;

    for (int pass = 0; pass < 2; pass++) {
        struct ftk_reader reader = {.left = heads};

        for (size_t count = 1; reader.left.size > 0; count++) {
            const struct ftk_span key = partition_span_get(&reader);
            const struct ftk_span head = partition_span_get(&reader);

            if (pass == 0)
                sink__ledger_add(ledger, "KEYDELETE", key, (struct ftk_span){0});
            else
                sink__tallies_delete(ledger, head);
            if (reader.left.size == 0 || count % (CHANGES_BYTES / CHANGE_BYTES) == 0)
                FTK_TRY(sink__ledger_run(ledger, NULL));
        }
    }
out:
    return rc;
}

ftk_status
sink__count_fetch(struct sink_cluster *cluster)
{
    struct load_sink *sink = cluster->sink;
    kiln_reply *reply = NULL;
    const ftk_status rc = SINK_READ(sink, &reply, load_text("COUNT"), load_text(sink->name));

    sink->count = rc == FTK_OK ? (uint64_t)reply->elements->integer : 0;
    kiln_client_reply_free(reply);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* A killed run may have a request in flight, so the tallies are claimed before the count that
 * decides whether its records are deleted.  An empty key stands for all files. */
ftk_status
load_sink_claim(struct load_sink *sink, kiln_slice file, bool *begun_inout)
{
    struct sink_cluster *cluster = sink->cluster;
    struct ftk_reader reader = {0};
    bool claimed = false;
    ftk_status rc = FTK_OK;

    if (cluster != NULL)
        reader.left = ftk_buffer_span(&cluster->heads);
    while (reader.left.size > 0 && rc == FTK_OK) {
        const struct ftk_span key = partition_span_get(&reader);
        const struct ftk_span head = partition_span_get(&reader);
        struct sink_tallies tallies = {0};

        if (memmem(key.bytes, key.size, file.data, file.size) == NULL)
            continue;
        claimed = true;
        ftk_buffer_add(&tallies.head_key, key.bytes, key.size);
        ftk_buffer_add(&tallies.head, head.bytes, head.size);
        rc = sink__ledger_open(&tallies.ledger, cluster->to.client, &cluster->to.options);
        if (rc == FTK_OK)
            rc = sink__tallies_claim(&tallies);
        for (uint32_t i = 0; rc == FTK_OK && i < tallies.map.partition_count; i++)
            *begun_inout |= tallies.tallies[i].next > 0;
        sink__tallies_release(&tallies);
    }
    return rc == FTK_OK && claimed ? sink__count_fetch(cluster) : rc;
}

/* Give the mirror the marks whose keys have this prefix.  It has them without their tags. */
static ftk_status
marks_fetch(struct sink_cluster *cluster, struct sink_ledger *ledger, struct ftk_span prefix)
{
    char tag[TAG_BYTES];
    const size_t tag_size = strlen(tag_write(cluster, 'p', tag));
    struct ftk_buffer rows = {0};
    struct ftk_reader reader;
    ftk_status rc;

    FTK_TRY(sink__ledger_read(ledger, prefix, &rows));
    for (reader = (struct ftk_reader){.left = ftk_buffer_span(&rows)}; reader.left.size > 0;) {
        const struct ftk_span key = partition_span_get(&reader);
        const struct ftk_span own = {key.bytes + tag_size, key.size - tag_size};

        FTK_TRY(sink__mark_keep(cluster->sink->txn, own, partition_span_get(&reader)));
    }
    rc = sink__count_fetch(cluster);
out:
    ftk_buffer_release(&rows);
    return rc;
}

static ftk_status
partitioned_fetch(struct sink_cluster *cluster, struct sink_ledger *ledger)
{
    struct load_sink *sink = cluster->sink;
    char tag[TAG_BYTES];
    ftk_status rc;

    cluster->tag = sink->target.container;
    if (!sink->is_dry_run) {
        /* A killed load's last request may still be committing.  This write waits for it. */
        sink__ledger_add(ledger, "KEYDELETE", load_text(tag_write(cluster, 'p', tag)),
                         (struct ftk_span){0});
        FTK_TRY(sink__ledger_run(ledger, NULL));
    }
    FTK_TRY(sink__ledger_read(ledger, load_text(tag_write(cluster, 'h', tag)), &cluster->heads));
    FTK_TRY(marks_fetch(cluster, ledger, load_text(tag_write(cluster, 'p', tag))));
    if (sink->is_dry_run || sink->count > 0)
        goto out;
    FTK_TRY(load_sink_claim(sink, (kiln_slice){"", 0}, &(bool){false}));
    if (sink->count == 0) { /* so the tallies are wrong */
        rc = heads_delete(ledger, ftk_buffer_span(&cluster->heads));
        ftk_buffer_clear(&cluster->heads);
    }
out:
    return rc;
}

/* In a directory, the key of a mark begins with the container's name and a zero byte.  A container
 * that exists may have had another name, so it needs all marks. */
ftk_status
sink__progress_fetch(struct sink_cluster *cluster)
{
    const struct load_sink *sink = cluster->sink;
    const struct ftk_span name = {(const uint8_t *)sink->name, strlen(sink->name) + 1};
    struct sink_ledger ledger = {0};
    ftk_status rc;

    FTK_TRY(sink__ledger_open(&ledger, sink->client, &sink->call));
    ledger.outer = sink->outer;
    if (!sink->stores_early)
        rc = marks_fetch(cluster, &ledger, sink->number != 0 ? load_text("") : name);
    else if (sink->target.container != 0)
        rc = partitioned_fetch(cluster, &ledger);
out:
    sink__ledger_close(&ledger);
    return rc;
}

/* End the current file, and begin `file` unless it is NULL. */
static ftk_status
file_switch(struct sink_cluster *cluster, const struct sink_file *file, struct ftk_buffer *head)
{
    if (cluster->session != NULL)
        return sink__session_file(cluster->session, file, head);
    if (file == NULL && cluster->to.rounds == NULL)
        return FTK_OK;
    return sink__rounds_file(&cluster->to, cluster->sink->name, file, head);
}

ftk_status
sink__progress_place(struct sink_cluster *cluster, const struct load_place *place)
{
    struct ftk_buffer head_key = {0}, progress_key = {0}, head = {0};
    struct sink_file file;
    ftk_status rc;

    ftk_buffer_add(&cluster->heads_ended, cluster->head_open.bytes, cluster->head_open.size);
    ftk_buffer_clear(&cluster->head_open);
    if (place == NULL)
        return file_switch(cluster, NULL, NULL);
    FTK_TRY(tag_learn(cluster));
    file = (struct sink_file){.head_key = key_write(cluster, 'h', span_of(place->key), &head_key),
                              .progress_key =
                                  key_write(cluster, 'p', span_of(place->key), &progress_key),
                              .place = place};
    FTK_TRY(sink__mark_known(cluster->sink->txn, span_of(place->key), &file.progress));
    FTK_TRY(file_switch(cluster, &file, &head));
    partition_span_put(&cluster->head_open, file.head_key);
    partition_span_put(&cluster->head_open, ftk_buffer_span(&head));
    cluster->head_open.failed |= head.failed;
    rc = ftk_buffer_status(&cluster->head_open);
out:
    ftk_buffer_release(&head_key);
    ftk_buffer_release(&progress_key);
    ftk_buffer_release(&head);
    return rc;
}

ftk_status
load_sink_move(struct load_sink *sink, kiln_slice key, kiln_slice to)
{
    struct sink_cluster *cluster = sink->cluster;
    struct ftk_buffer from = {0}, bytes = {0};
    struct sink_ledger ledger = {0};
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (cluster == NULL || cluster->heads.size == 0)
        return FTK_OK;
    const struct ftk_span own = key_write(cluster, 'h', span_of(key), &from);

    FTK_TRY(sink__ledger_open(&ledger, cluster->to.client, &cluster->to.options));
    sink__ledger_add(&ledger, "KEYGET", own, (struct ftk_span){0});
    FTK_TRY(sink__ledger_run(&ledger, &reply));
    FTK_TRY(load_array_check(reply, 1));
    if (reply->elements->type == KILN_REPLY_NULL)
        goto out;
    const struct ftk_span head = client_reply_span(reply->elements);

    sink__ledger_expect(&ledger, own, head);
    sink__ledger_add(&ledger, "KEYDELETE", own, (struct ftk_span){0});
    if (to.data != NULL)
        sink__ledger_add(&ledger, "KEYPUT", key_write(cluster, 'h', span_of(to), &bytes), head);
    FTK_TRY(sink__ledger_run(&ledger, NULL));
    if (to.data == NULL) {
        sink__tallies_delete(&ledger, head);
        rc = sink__ledger_run(&ledger, NULL);
    }
out:
    kiln_client_reply_free(reply);
    sink__ledger_close(&ledger);
    ftk_buffer_release(&from);
    ftk_buffer_release(&bytes);
    return rc;
}

static struct ftk_span
witness_key_write(struct ftk_span mark, struct ftk_buffer *key)
{
    ftk_buffer_clear(key);
    ftk_buffer_u8(key, LOAD_WITNESS_PREFIX);
    ftk_buffer_add(key, mark.bytes, mark.size);
    return key->failed ? load_text("") : ftk_buffer_span(key);
}

static bool
leaves_unfinished(const struct sink_cluster *cluster, struct load_change change)
{
    return change.value.bytes != NULL && cluster->sink->is_unfinished(change.value);
}

void
sink__witness_key_find(const struct sink_cluster *cluster, struct ftk_span changes,
                       struct ftk_buffer *key)
{
    for (struct ftk_reader reader = {.left = changes}; reader.left.size > 0;) {
        const struct load_change change = load_change_read(&reader);

        if (leaves_unfinished(cluster, change))
            (void)witness_key_write(change.key, key);
    }
}

/* In partitions, the marks of different files need not commit together. */
ftk_status
sink__progress_send(struct sink_cluster *cluster, struct ftk_span changes)
{
    const bool is_partitioned = cluster->sink->stores_early;
    struct ftk_buffer bytes = {0};
    struct sink_ledger ledger = {0};
    size_t size = 0;
    ftk_status rc;

    if (changes.size > 0)
        FTK_TRY(tag_learn(cluster));
    FTK_TRY(sink__ledger_open(&ledger, cluster->to.client, &cluster->to.options));
    ledger.spool = is_partitioned ? NULL : &cluster->spool;
    for (struct ftk_reader reader = {.left = changes}; reader.left.size > 0;) {
        const struct load_change change = load_change_read(&reader);
        const struct ftk_span key = key_write(cluster, 'p', change.key, &bytes);

        sink__ledger_expect(&ledger, key, change.old);
        sink__ledger_add(&ledger, change.value.bytes != NULL ? "KEYPUT" : "KEYDELETE", key,
                         change.value);
        if (!is_partitioned && !leaves_unfinished(cluster, change))
            sink__ledger_add(&ledger, "KEYDELETE", witness_key_write(change.key, &bytes),
                             (struct ftk_span){0});
        size += CHANGE_BYTES + change.old.size + change.value.size;
        if (size > CHANGES_BYTES || reader.left.size == 0) {
            FTK_TRY(sink__ledger_run(&ledger, NULL));
            size = 0;
        }
    }
    FTK_TRY(ftk_buffer_status(&cluster->heads_ended));
    rc = heads_delete(&ledger, ftk_buffer_span(&cluster->heads_ended));
    ftk_buffer_clear(&cluster->heads_ended);
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&bytes);
    return rc;
}

/* Append the rows of a file's witnesses, as sink__ledger_read does. */
static ftk_status
witnesses_fetch(const struct sink_cluster *cluster, kiln_slice file, struct ftk_buffer *rows)
{
    struct ftk_reader reader = {.left = ftk_buffer_span(&cluster->heads)};
    struct sink_ledger ledger = {0};
    struct ftk_buffer key = {0};
    ftk_status rc;

    FTK_TRY(sink__ledger_open(&ledger, cluster->to.client, &cluster->to.options));
    ledger.outer = cluster->sink->outer;
    if (!cluster->sink->stores_early) {
        (void)witness_key_write(span_of(file), &key);
        FTK_TRY(ftk_buffer_status(&key));
        FTK_TRY(sink__ledger_read(&ledger, ftk_buffer_span(&key), rows));
    }
    while (reader.left.size > 0) {
        const struct ftk_span name = partition_span_get(&reader);
        const struct ftk_span head = partition_span_get(&reader);

        if (memmem(name.bytes, name.size, file.data, file.size) != NULL)
            FTK_TRY(sink__witnesses_read(&ledger, head, rows));
    }
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&key);
    return rc;
}

/* A record that is too large for a reply is there, at least. */
static ftk_status
witness_check(const struct load_sink *sink, struct batch_witness witness,
              struct load_witnesses *witnesses)
{
    char id[LOAD_NUMBER_BYTES];
    kiln_reply *reply = NULL;
    ftk_status rc;

    FTK_TRY(SINK_READ(sink, &reply, load_text("GET"), load_text(sink->name),
                      load_number(id, witness.id)));
    if (reply->elements->type == KILN_REPLY_NULL)
        witnesses->gone++;
    else if (batch_witness_hash(client_reply_span(reply->elements)) == witness.hash)
        witnesses->same++;
    else
        witnesses->changed++;
out:
    witnesses->same += rc == FTK_TOOBIG;
    witnesses->gone += rc == FTK_NOTFOUND;
    kiln_client_reply_free(reply);
    return rc == FTK_NOTFOUND || rc == FTK_TOOBIG ? FTK_OK : rc;
}

ftk_status
load_sink_witnesses(struct load_sink *sink, kiln_slice key, struct load_witnesses *witnesses_out)
{
    struct ftk_buffer bytes = {0};
    ftk_status rc = sink->cluster != NULL ? witnesses_fetch(sink->cluster, key, &bytes) : FTK_OK;

    *witnesses_out = (struct load_witnesses){0};
    for (struct ftk_reader rows = {.left = ftk_buffer_span(&bytes)}; rows.left.size > 0;) {
        (void)partition_span_get(&rows);
        struct ftk_reader row = {.left = partition_span_get(&rows)};

        while (rc == FTK_OK && row.left.size >= BATCH_WITNESS_BYTES)
            rc = witness_check(sink, batch_witness_read(&row), witnesses_out);
    }
    ftk_buffer_release(&bytes);
    return rc;
}
