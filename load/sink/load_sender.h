/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/sink/load_sender.h -- sends a mirror's new definitions, and keys or records in bulk, to a
 * partitioned database.  The loader and the other data commands of kiln use it.
 *
 * An error of a request leaves open which queued items have taken effect.  So each item is checked
 * before it is queued, and the queue is flushed at intervals.
 *
 * Invariant: the first `committed` items have taken effect, and none after the first `queued`.
 */
#ifndef LOAD_SENDER_H
#define LOAD_SENDER_H

#include <stdio.h>
#include <string.h>

#include "client/client_command.h"
#include "client/client_mirror.h"
#include "load/sink/load_refusals.h"

/* With a field's number, the key in kiln.loads by which 0.3.0 knows that its type is inferred. */
#define LOAD_GUESS_PREFIX "{0}g"

enum {
    LOAD_PATIENCE_MS = 30000, /* without a timeout */
    LOAD_PAGE_ROWS = 4096,
    LOAD_ITEM_BYTES_MAX = (2 << 20) - 4096, /* a transaction has 2 MiB, with its other words */
    LOAD_HELD_BYTES_MAX = 64 << 20,         /* half of what a staged transaction may have */
    LOAD_NUMBER_BYTES = 24,
};

/* Zero it, set the first members, and call load_sender_open. */
struct load_sender {
    kiln_client *client;
    kiln_client_call options;
    const char *id_remedy; /* for an id that belongs to another partition than its record's key */
    bool copies;           /* its records are rows that the partitions must store as they are */
    struct ftk_span guard; /* the last word of their operations (batch_copy_guard_make), or empty */

    kiln_client_batch *batch;
    struct partition_map map;
    struct partition_schema schema;
    struct client_mirror copy; /* of that schema; it adds its operations to `batch` */
    struct ftk_buffer defined; /* kiln_field: what each of those operations defines, or 0 */
    bool renumbers;            /* the database has given some field another number */

    /* With `holds`, items wait in `held` until a flush, which commits all of them or none. */
    bool holds;
    kiln_client_batch *held;
    size_t held_bytes;

    kiln_client_loader *loader;
    struct sink_rounds *rounds; /* they take the records instead, while a file is open */
    bool has_file;
    uint64_t queued, committed;
    bool failed;
    uint64_t line;    /* for messages: of the next item, or 0; after a refused key, of that key */
    const char *unit; /* such as "line" or "row" */

    const struct load_refusals *refusals; /* as in load_sink */
    struct ftk_span label;                /* of the next record; it is empty without them */

    struct ftk_buffer pairs; /* of load_sender_key_add, until they are sent */
    bool reads_first;        /* one of their keys has existed, so further ones are likely to */

    /* The container of load_sender_aim. */
    kiln_container container;
    char name[KILN_NAME_MAX + 1];
    kiln_field key; /* its partition key, or 0 */
    char key_name[KILN_NAME_MAX + 1];
    uint32_t slot; /* of the last checked record's key */
    struct ftk_buffer items, text;
};

ftk_status load_sender_open(struct load_sender *sender);
void load_sender_release(struct load_sender *sender);

/* ---- requests ---- */

static inline struct ftk_span
load_text(const char *text)
{
    return (struct ftk_span){(const uint8_t *)text, strlen(text)};
}

struct ftk_span load_number(char text[LOAD_NUMBER_BYTES], uint64_t number);

/* Add one operation to sender->batch.  An error is returned when the batch runs. */
#define LOAD_ADD(sender, ...)                                                                      \
    load_sender_add(sender, (const struct ftk_span[]){__VA_ARGS__},                                \
                    sizeof((const struct ftk_span[]){__VA_ARGS__}) / sizeof(struct ftk_span))
void load_sender_add(struct load_sender *sender, const struct ftk_span *words, size_t count);
/* Run sender->batch, and clear it.  Both first free *reply_inout, which the caller frees last. */
ftk_status load_sender_split(struct load_sender *sender, kiln_reply **reply_inout);
ftk_status load_sender_transact(struct load_sender *sender, kiln_reply **reply_inout);

/* Run a batch in the open transaction of `outer` or, if that is NULL, as kiln_client_split. */
ftk_status load_batch_run(kiln_client *client, kiln_client_session *outer,
                          const kiln_client_batch *batch, const kiln_client_call *options,
                          kiln_reply **reply_out);

/* Remove the name of the failed operation from the last error. */
ftk_status load_plain(ftk_status status);
/* True if a page was too large, and should be requested again with the lowered *rows_inout. */
bool load_page_shrinks(ftk_status status, uint64_t *rows_inout);
/* Check that a reply is an array of at least `count` elements. */
ftk_status load_array_check(const kiln_reply *reply, size_t count);
/* Returns FTK_TOOBIG if a value or record of this size does not fit a request. */
ftk_status load_size_check(uint64_t size);
ftk_status load_pair_check(kiln_slice key, kiln_slice value);

/* ---- the schema ---- */

ftk_status load_sender_schema_fetch(struct load_sender *sender);
/* Add an operation of a schema change.  It is client_mirror.add. */
void load_sender_define(void *sender, const struct ftk_span *words, size_t count, kiln_field field);
/* Add the action LIST of SQLSCHEMA, with named columns (batch/schema_lists.h). */
void load_sender_list(struct load_sender *sender, const char *container, struct ftk_span named);
/* Run those operations as one change.  `is_internal`: they include SQLSCHEMA. */
ftk_status load_sender_alter(struct load_sender *sender, bool is_internal);

/* ---- items ---- */

/* What decides how a record is sent. */
struct load_outline {
    uint64_t size;        /* an upper bound, in a request */
    const kiln_item *key; /* a value of the partition key */
    size_t key_count;
    bool has_marks;
};

/* `key` is the partition key, or 0. */
struct load_outline load_outline_of(const kiln_item *items, size_t count, kiln_field key);
uint32_t load_slot_of(const kiln_item *key, uint32_t slots);

/* `key_name` is the container's partition key, or empty. */
ftk_status load_sender_aim(struct load_sender *sender, kiln_txn *txn, kiln_container container,
                           const char *key_name);
/* Check that the container can take a record with this id, or with any if it is 0. */
ftk_status load_sender_check(struct load_sender *sender, const kiln_record *record, uint64_t id);
/* Queue the record that was checked last. */
ftk_status load_sender_record(struct load_sender *sender, kiln_txn *txn, uint64_t id,
                              bool replaces);
/* Queue a pair that replaces any value of its key. */
ftk_status load_sender_key(struct load_sender *sender, const char *collection, kiln_slice key,
                           kiln_slice value);
/* Queue a pair that replaces nothing (sink_pairs.c).  All are for one collection.  This call or
 * the flush returns FTK_EXISTS if a key has another value. */
ftk_status load_sender_key_add(struct load_sender *sender, const char *collection, kiln_slice key,
                               kiln_slice value);
ftk_status load_sender_pairs_send(struct load_sender *sender);
/* Wait until all queued items have committed. */
ftk_status load_sender_flush(struct load_sender *sender);

#endif
