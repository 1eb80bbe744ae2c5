/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/sink_progress.c -- the marks of a load into partitions.
 *
 * The key of a mark or a head (sink_tallies.h) begins with the container's id as a {tag}.  So they
 * lie in one partition, and a new container has none.
 */
#include <inttypes.h>

#include "load/sink/kiln_shipment.h"
#include "load/sink/sink_internal.h"
#include "load/sink/sink_tallies.h"
#include "protocol/partitions/partition_page.h"

enum { TAG_BYTES = 16, CHANGES_BYTES = 512 << 10, CHANGE_BYTES = 1024 };

static struct ftk_span
span_of(kiln_slice slice)
{
    return (struct ftk_span){slice.data, slice.size};
}

/* `kind` is p for a mark, and h for a head. */
static const char *
tag_write(const struct sink_partitions *partitions, char kind, char tag[TAG_BYTES])
{
    FTK_ASSERT(partitions->tag != 0);
    snprintf(tag, TAG_BYTES, "{%" PRIu32 "}%c", partitions->tag, kind);
    return tag;
}

static struct ftk_span
key_write(const struct sink_partitions *partitions, char kind, struct ftk_span key,
          struct ftk_buffer *bytes)
{
    char tag[TAG_BYTES];

    ftk_buffer_clear(bytes);
    ftk_buffer_printf(bytes, "%s", tag_write(partitions, kind, tag));
    ftk_buffer_add(bytes, key.bytes, key.size);
    return bytes->failed ? load_text("") : ftk_buffer_span(bytes);
}

/* The id of a container that this load has created is not in partitions->to.schema. */
static ftk_status
tag_learn(struct sink_partitions *partitions)
{
    const struct partition_container *container;
    struct partition_schema schema = {0};
    struct partition_map map = {0};
    ftk_status rc = FTK_OK;

    if (partitions->tag != 0)
        return rc;
    FTK_TRY(client_map_fetch(partitions->to.client, &partitions->to.options, &map));
    FTK_TRY(partition_schema_decode(ftk_buffer_span(&map.schema), &schema));
    container = partition_container_find(&schema, load_text(partitions->sink->name));
    if (container == NULL)
        FTK_TRY(FTK_FAIL(FTK_NOTFOUND, "the container was dropped during the load"));
    partitions->tag = container->id;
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

/* A killed run may have a request in flight, so the tallies are claimed before the count that
 * decides whether its records are deleted.  An empty key stands for all files. */
ftk_status
sink__progress_claim(struct load_sink *sink, kiln_slice file, bool *begun_inout)
{
    struct sink_partitions *partitions = sink->state;
    struct ftk_reader reader = {.left = ftk_buffer_span(&partitions->heads)};
    bool claimed = false;
    ftk_status rc = FTK_OK;

    while (reader.left.size > 0 && rc == FTK_OK) {
        const struct ftk_span key = partition_span_get(&reader);
        const struct ftk_span head = partition_span_get(&reader);
        struct sink_tallies tallies = {0};

        if (memmem(key.bytes, key.size, file.data, file.size) == NULL)
            continue;
        claimed = true;
        ftk_buffer_add(&tallies.head_key, key.bytes, key.size);
        ftk_buffer_add(&tallies.head, head.bytes, head.size);
        rc = sink__ledger_open(&tallies.ledger, partitions->to.client, &partitions->to.options);
        if (rc == FTK_OK)
            rc = sink__tallies_claim(&tallies);
        for (uint32_t i = 0; rc == FTK_OK && i < tallies.map.partition_count; i++)
            *begun_inout |= tallies.tallies[i].next > 0;
        sink__tallies_release(&tallies);
    }
    return rc == FTK_OK && claimed ? sink__count_fetch(partitions) : rc;
}

ftk_status
sink__progress_fetch(struct sink_partitions *partitions)
{
    const char *name = partitions->sink->name;
    const struct partition_container *container =
        partition_container_find(&partitions->to.schema, load_text(name));
    struct ftk_buffer rows = {0};
    struct sink_ledger ledger = {0};
    struct ftk_reader reader;
    char tag[TAG_BYTES];
    ftk_status rc = FTK_OK;

    if (container == NULL)
        return rc;
    partitions->tag = container->id;
    FTK_TRY(sink__ledger_open(&ledger, partitions->to.client, &partitions->to.options));
    if (!partitions->sink->is_dry_run) {
        /* A killed load's last request may still be committing.  This write waits for it. */
        sink__ledger_add(&ledger, "KEYDELETE", load_text(tag_write(partitions, 'p', tag)),
                         (struct ftk_span){0});
        FTK_TRY(sink__ledger_run(&ledger, NULL));
    }
    FTK_TRY(sink__ledger_read(&ledger, tag_write(partitions, 'h', tag), &partitions->heads));
    FTK_TRY(sink__ledger_read(&ledger, tag_write(partitions, 'p', tag), &rows));
    for (reader = (struct ftk_reader){.left = ftk_buffer_span(&rows)}; reader.left.size > 0;) {
        const struct ftk_span key = partition_span_get(&reader);
        const struct ftk_span own = {key.bytes + strlen(tag), key.size - strlen(tag)};

        FTK_TRY(sink__mark_keep(partitions->sink->txn, own, partition_span_get(&reader)));
    }
    FTK_TRY(sink__count_fetch(partitions));
    if (partitions->sink->is_dry_run || partitions->sink->count > 0)
        goto out;
    FTK_TRY(sink__progress_claim(partitions->sink, (kiln_slice){"", 0}, &(bool){false}));
    if (partitions->sink->count == 0) { /* so the tallies are wrong */
        rc = heads_delete(&ledger, ftk_buffer_span(&partitions->heads));
        ftk_buffer_clear(&partitions->heads);
    }
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&rows);
    return rc;
}

ftk_status
sink__progress_place(struct sink_partitions *partitions, const struct load_place *place)
{
    struct ftk_buffer head_key = {0}, progress_key = {0}, head = {0};
    struct sink_file file;
    ftk_status rc;

    ftk_buffer_add(&partitions->heads_ended, partitions->head_open.bytes,
                   partitions->head_open.size);
    ftk_buffer_clear(&partitions->head_open);
    if (place == NULL)
        return partitions->to.rounds != NULL ? sink__rounds_file(&partitions->to, NULL, NULL, NULL)
                                             : FTK_OK;
    FTK_TRY(tag_learn(partitions));
    file = (struct sink_file){
        .head_key = key_write(partitions, 'h', span_of(place->key), &head_key),
        .progress_key = key_write(partitions, 'p', span_of(place->key), &progress_key),
        .place = place};
    FTK_TRY(sink__mark_known(partitions->sink->txn, span_of(place->key), &file.progress));
    FTK_TRY(sink__rounds_file(&partitions->to, partitions->sink->name, &file, &head));
    partition_span_put(&partitions->head_open, file.head_key);
    partition_span_put(&partitions->head_open, ftk_buffer_span(&head));
    partitions->head_open.failed |= head.failed;
    rc = ftk_buffer_status(&partitions->head_open);
out:
    ftk_buffer_release(&head_key);
    ftk_buffer_release(&progress_key);
    ftk_buffer_release(&head);
    return rc;
}

ftk_status
sink__progress_move(struct load_sink *sink, kiln_slice key, kiln_slice to)
{
    struct sink_partitions *partitions = sink->state;
    struct ftk_buffer from = {0}, bytes = {0};
    struct sink_ledger ledger = {0};
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (partitions->heads.size == 0)
        return FTK_OK;
    const struct ftk_span own = key_write(partitions, 'h', span_of(key), &from);

    FTK_TRY(sink__ledger_open(&ledger, partitions->to.client, &partitions->to.options));
    sink__ledger_add(&ledger, "KEYGET", own, (struct ftk_span){0});
    FTK_TRY(sink__ledger_run(&ledger, &reply));
    FTK_TRY(load_array_check(reply, 1));
    if (reply->elements->type == KILN_REPLY_NULL)
        goto out;
    const struct ftk_span head = client_reply_span(reply->elements);

    sink__ledger_expect(&ledger, own, head);
    sink__ledger_add(&ledger, "KEYDELETE", own, (struct ftk_span){0});
    if (to.data != NULL)
        sink__ledger_add(&ledger, "KEYPUT", key_write(partitions, 'h', span_of(to), &bytes), head);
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

/* The rows of different files are independent, so they need not commit together. */
ftk_status
sink__progress_send(struct sink_partitions *partitions)
{
    struct ftk_buffer changes = {0}, bytes = {0};
    struct sink_ledger ledger = {0};
    struct ftk_reader reader;
    size_t size = 0;
    ftk_status rc;

    FTK_TRY(sink__marks_changes(partitions->sink->txn, &changes));
    if (changes.size > 0)
        FTK_TRY(tag_learn(partitions));
    FTK_TRY(sink__ledger_open(&ledger, partitions->to.client, &partitions->to.options));
    for (reader = (struct ftk_reader){.left = ftk_buffer_span(&changes)}; reader.left.size > 0;) {
        const struct load_change change = load_change_read(&reader);
        const struct ftk_span key = key_write(partitions, 'p', change.key, &bytes);

        sink__ledger_expect(&ledger, key, change.old);
        sink__ledger_add(&ledger, change.value.bytes != NULL ? "KEYPUT" : "KEYDELETE", key,
                         change.value);
        size += CHANGE_BYTES + change.old.size + change.value.size;
        if (size > CHANGES_BYTES || reader.left.size == 0) {
            FTK_TRY(sink__ledger_run(&ledger, NULL));
            size = 0;
        }
    }
    FTK_TRY(ftk_buffer_status(&partitions->heads_ended));
    rc = heads_delete(&ledger, ftk_buffer_span(&partitions->heads_ended));
    ftk_buffer_clear(&partitions->heads_ended);
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&changes);
    ftk_buffer_release(&bytes);
    return rc;
}

ftk_status
sink__progress_witnesses(struct load_sink *sink, kiln_slice file, struct ftk_buffer *values)
{
    struct sink_partitions *partitions = sink->state;
    struct ftk_reader reader = {.left = ftk_buffer_span(&partitions->heads)};
    struct sink_ledger ledger = {0};
    struct ftk_buffer rows = {0};
    ftk_status rc;

    FTK_TRY(sink__ledger_open(&ledger, partitions->to.client, &partitions->to.options));
    while (reader.left.size > 0) {
        const struct ftk_span key = partition_span_get(&reader), head = partition_span_get(&reader);

        if (memmem(key.bytes, key.size, file.data, file.size) != NULL)
            FTK_TRY(sink__witnesses_read(&ledger, head, &rows));
    }
    for (reader = (struct ftk_reader){.left = ftk_buffer_span(&rows)}; reader.left.size > 0;) {
        (void)partition_span_get(&reader);
        const struct ftk_span value = partition_span_get(&reader);

        ftk_buffer_add(values, value.bytes, value.size);
    }
    rc = ftk_buffer_status(values);
out:
    sink__ledger_close(&ledger);
    ftk_buffer_release(&rows);
    return rc;
}
