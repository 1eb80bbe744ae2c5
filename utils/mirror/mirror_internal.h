/* SPDX-License-Identifier: Apache-2.0 */
/* utils/mirror/mirror_internal.h -- what the files of this folder share. */
#ifndef UTILS_MIRROR_INTERNAL_H
#define UTILS_MIRROR_INTERNAL_H

#include <string.h>

#include "client/client_snapshot.h"
#include "load/sink/load_sender.h"
#include "protocol/partitions/partition_schema.h"
#include "utils/mirror/kiln_mirror.h"

/* A table that an import creates with its CREATE TABLE. */
struct mirror_table {
    kiln_container container;
    kiln_field id_field; /* the INTEGER PRIMARY KEY, if it gives the record's id; otherwise 0 */
    bool shows_id;       /* a record's id is its rowid */
};

struct mirror {
    struct utils_mirror base; /* first */
    const struct utils_call *call;
    const char *database;
    struct load_sender to;         /* the client, its batch and the schema */
    kiln_client_session *replicas; /* borrowed; NULL: the database is partitioned */
    /* Add the operations for the command's changes to `batch`, or send them.  May be NULL. */
    ftk_status (*send)(struct mirror *mirror, kiln_txn *txn);
    bool may_repeat;
    uint64_t attempt; /* from 1 */

    /* On replicas (mirror_transaction.c). */
    enum { MIRROR_IDLE, MIRROR_OWN, MIRROR_NESTED /* in the shell's */ } txn;
    bool writes;
    bool could_write;          /* the session's setting before that transaction */
    bool has_printed;          /* or may have, so the command must not run again */
    uint64_t repeats_until_ns; /* of ftk_clock_ns() */
    uint32_t altered;          /* see utils_mirror_alter_note */

    struct client_snapshot snapshot; /* `options` select it while it is pinned */

    kiln_reply *listing; /* the reply to SCHEMA, if the command needs it */

    kiln_reply *fetched; /* one element for each key or id that the command names */
    struct ftk_buffer key, ids;

    bool compresses; /* --compress of a load of keys has been sent */

    struct ftk_buffer tables; /* struct mirror_table */
};

static inline struct mirror *
mirror__of(struct utils_mirror *base)
{
    return (struct mirror *)(void *)base;
}

static inline const struct mirror *
mirror__of_const(const struct utils_mirror *base)
{
    return (const struct mirror *)(const void *)base;
}

static inline kiln_slice
mirror__slice(const kiln_reply *reply)
{
    return (kiln_slice){reply->data, reply->size};
}

/* Add one operation to mirror->to.batch.  An error is returned when the batch runs. */
#define MIRROR_ADD(mirror, ...)                                                                    \
    client_batch_add((mirror)->to.batch, (const struct ftk_span[]){__VA_ARGS__},                   \
                     sizeof((const struct ftk_span[]){__VA_ARGS__}) / sizeof(struct ftk_span))

/* The rows to ask for after a full page.  One large item must not keep all later pages short. */
static inline uint64_t
mirror__page_grow(uint64_t rows)
{
    return rows < 2 * LOAD_PAGE_ROWS ? 2 * rows : 4 * LOAD_PAGE_ROWS;
}

/* ---- mirror_transaction.c ---- */

/* As load_sender_split and load_sender_transact, on partitions and on replicas. */
ftk_status mirror__split(struct mirror *mirror, kiln_reply **reply_inout);
ftk_status mirror__transact(struct mirror *mirror, kiln_reply **reply_inout);
ftk_status mirror__change(struct mirror *mirror); /* the second, without the reply */
/* On partitions, these two do nothing.  The second rolls back, and keeps the last error. */
ftk_status mirror__transaction_commit(struct mirror *mirror);
void mirror__transaction_end(struct mirror *mirror);

/* ---- mirror_dictionary.c; only for replicas ---- */

/* Give the empty mirror the dictionary, in a transaction of its own. */
ftk_status mirror__dictionary_fetch(struct mirror *mirror, bool has_indexes);
/* Copy compression, feeds and last ids, which list and export show.  It needs the listing. */
ftk_status mirror__settings_copy(struct mirror *mirror, kiln_txn *txn);
/* Each sends the change of the command that its name says. */
ftk_status mirror__container_define(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__fields_define(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__index_define(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__definition_alter(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__collection_clear(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__collection_rename(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__expiry_set(struct mirror *mirror, kiln_txn *txn);

/* ---- mirror_arrow.c ---- */

ftk_status mirror__arrow_fetch(struct mirror *mirror, kiln_txn *txn);

/* ---- mirror_requests.c ---- */

/* Run a batch of one operation whose reply is a number. */
ftk_status mirror__number_ask(struct mirror *mirror, uint64_t *number_out);
/* Make all further reads use one snapshot. */
ftk_status mirror__snapshot_take(struct mirror *mirror, enum client_snapshot_use use);

/* ---- mirror_schema.c ---- */

ftk_status mirror__listing_fetch(struct mirror *mirror);
const kiln_reply *mirror__member(const kiln_reply *map, const char *name); /* missing: a null */
uint32_t mirror__feed_mode(const kiln_reply *row);
/* One of the lists of mirror->listing; and its row with this name, or NULL. */
const kiln_reply *mirror__list(const struct mirror *mirror, const char *list);
const kiln_reply *mirror__row(const struct mirror *mirror, const char *list, const char *name);
const kiln_reply *mirror__listing_row(const kiln_reply *listing, const char *list,
                                      const char *name);
/* Define in the mirror what it lacks: containers and fields; empty collections. */
ftk_status mirror__fields_copy(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__collections_copy(struct mirror *mirror, kiln_txn *txn);
/* An import may fill a container that has a partition key, no records and no CREATE TABLE. */
bool mirror__awaits_import(void *sender, const char *container);
/* The partition key that a container has or, in an import, is to get.  Empty: none. */
ftk_status mirror__key_name(const struct mirror *mirror, kiln_txn *txn, const char *container,
                            char name_out[KILN_NAME_MAX + 1]);
/* Store the schema's partition keys in the mirror, for an export. */
ftk_status mirror__key_names_store(const struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__key_name_store(kiln_txn *txn, const char *container, const char *key);
ftk_status mirror__indexes_wait(struct mirror *mirror);

/* ---- mirror_tables.c ---- */

/* True if the database has a CREATE TABLE for the container. */
bool mirror__is_declared(const struct mirror *mirror, const char *container);
/* Check the imported tables among these containers (uint64_t), and choose their partition keys.
 * The database does not change.  errors: FTK_UNSUPPORTED (it cannot have a definition). */
ftk_status mirror__tables_plan(struct mirror *mirror, kiln_txn *txn,
                               const struct ftk_buffer *containers);
/* NULL: the container is not such a table. */
const struct mirror_table *mirror__table(const struct mirror *mirror, kiln_container container);
/* Add the operations for the imported SQL definitions to mirror->to.batch, and count them. */
ftk_status mirror__tables_add(struct mirror *mirror, kiln_txn *txn, size_t *count_out);
/* After an import: give the database the counters of its tables with AUTOINCREMENT. */
ftk_status mirror__counters_send(struct mirror *mirror, kiln_txn *txn);
/* For an export: replace the fetched SQL_COUNTERS, whose keys are the numbers of this database's
 * containers, by a directory's counters. */
ftk_status mirror__counters_store(const struct mirror *mirror, kiln_txn *txn);

/* ---- mirror_alter.c ---- */

/* Define in the database what only the mirror has, in one schema change. */
ftk_status mirror__schema_send(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__drop_send(struct mirror *mirror, kiln_txn *txn);
/* Give the collection or container of the second argument the mode that the options name. */
/* Accept the clock, or warn if the expiry of a partition lags. */
ftk_status mirror__expiry_fetch(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__compress_send(struct mirror *mirror, kiln_txn *txn);
/* The commit of `field define`. */
ftk_status mirror__field_declare(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__columns_send(struct mirror *mirror, kiln_txn *txn, kiln_container container);

/* ---- mirror_keys.c, mirror_records.c ---- */

ftk_status mirror__key_fetch(struct mirror *mirror, kiln_txn *txn);
/* On replicas: the collection of the second argument, if it exists; that and the command's key. */
ftk_status mirror__collection_fetch(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__value_fetch(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__collection_copy(struct mirror *mirror, kiln_txn *txn, const char *name,
                                   uint64_t limit);
ftk_status mirror__key_send(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__clear_send(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__collection_drop_send(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__collection_create(struct mirror *mirror, const char *name);
ftk_status mirror__keys_visit(struct mirror *mirror, const char *collection,
                              const struct utils_keys *keys);

ftk_status mirror__records_fetch(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__records_send(struct mirror *mirror, kiln_txn *txn);
/* Read a record from its JSON, with its version.  With `keep`, also store it in the mirror. */
ftk_status mirror__record_read(const struct utils_session *session, kiln_container container,
                               kiln_slice json, bool keep, kiln_record *record, uint64_t *id_out);
/* Call `visit` with each page of a container from an id on.  A page is an array of JSON texts. */
ftk_status mirror__pages_visit(struct mirror *mirror, const char *container, uint64_t from,
                               uint64_t limit,
                               ftk_status (*visit)(void *context, const kiln_reply *page),
                               void *context);

/* ---- mirror_load.c ---- */

ftk_status mirror__load_send(struct mirror *mirror, kiln_txn *txn);
/* Check that the database can take a record with this id, or with any if it is 0. */
ftk_status mirror__record_check(struct mirror *mirror, kiln_txn *txn, kiln_container container,
                                const kiln_record *record, uint64_t id);

/* ---- mirror_export.c, mirror_import.c ---- */

ftk_status mirror__all_fetch(struct mirror *mirror, kiln_txn *txn);
/* These copy the records of all containers, in one state. */
ftk_status mirror__partitions_records_fetch(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__replicas_records_fetch(struct mirror *mirror, kiln_txn *txn);
ftk_status mirror__all_send(struct mirror *mirror, kiln_txn *txn);

#endif
