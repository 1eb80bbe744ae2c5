/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/kiln_mirror.h -- runs the data commands on a database of a cluster.
 *
 * The command runs in this process, on a *mirror*: a temporary database with the same schema, and
 * with the keys or records that the command names.  When the command commits, the client library
 * sends what it has changed.  A command that reads or writes more than it names calls the functions
 * below if its session has a mirror.
 *
 * errors: those of the client library.  A command's collection is its second argument.
 */
#ifndef UTILS_KILN_MIRROR_H
#define UTILS_KILN_MIRROR_H

#include "batch/batch_stat.h"
#include "utils/base/kiln_command.h"
#include "utils/formats/kiln_spans.h"

struct kiln_client;
struct kiln_client_session;
struct client_snapshot;

enum {
    UTILS_PATIENCE_MS = 30000, /* without --timeout */
    UTILS_SNAPSHOTS_MAX = 4,   /* of a command that begins again when it loses a source */
};

/* As client_snapshot_take, within the command's --timeout.  It warns if nothing is pinned. */
ftk_status utils_snapshot_take(const struct utils_call *call, struct client_snapshot *snapshot);

/* `replicas` is the session of a database without partitions, or else NULL.  Reports errors, and
 * returns an exit status. */
int utils_mirror_run(const struct utils_call *call, struct kiln_client *client,
                     struct kiln_client_session *replicas, const char *database);
/* Would the command change the database? */
bool utils_mirror_writes(const struct utils_call *call);

/* `mirror` may be NULL, and both are then false. */
bool utils_mirror_is_partitioned(const struct utils_mirror *mirror);
bool utils_mirror_is_replicated(const struct utils_mirror *mirror);

/* ---- only on replicas ---- */

/* As batch_stat_of_tree, or for the whole database. */
ftk_status utils_mirror_stat(struct utils_mirror *mirror, enum batch_stat_subject subject,
                             const char *name, enum batch_stat_detail detail,
                             struct batch_stat *stat_out);
ftk_status utils_mirror_tasks_count(struct utils_mirror *mirror, uint64_t *count_out);
/* As follow_directory_lag. */
json_t *utils_mirror_backup_lag(struct utils_mirror *mirror);
/* The command drops, renames, suspends or resumes this definition.  `mirror` may be NULL. */
void utils_mirror_alter_note(struct utils_mirror *mirror, uint32_t number);

/* ---- keys ---- */

struct utils_keys {
    kiln_slice low, high; /* data NULL: an open end */
    bool reverse;
    uint64_t limit;
    ftk_status (*visit)(void *context, kiln_slice key, kiln_slice value);
    void *context;
    const char *collection; /* NULL: the command's */
    bool is_keys_only;      /* `visit` ignores the values, so they may be empty */
};

/* It ends early, without an error, once standard output has failed. */
ftk_status utils_mirror_keys_visit(struct utils_mirror *mirror, const struct utils_keys *keys);
/* On replicas, the value of the command's key passes in pieces, and is never in the mirror.
 * errors: FTK_NOTFOUND (no such key). */
ftk_status utils_mirror_value_print(struct utils_mirror *mirror,
                                    void (*print)(FILE *out, const void *bytes, size_t size));
/* As kiln_value_write. */
ftk_status utils_mirror_value_write(struct utils_mirror *mirror, uint64_t size,
                                    int (*read)(void *context, void *buffer, size_t buffer_size),
                                    void *context);
ftk_status utils_mirror_keys_count(struct utils_mirror *mirror, kiln_slice low, kiln_slice high,
                                   bool estimates, uint64_t *count_out);
/* Of a large range, *count_out is the number of its keys just before the delete.  In the shell's
 * transaction it is UTILS_UNCOUNTED. */
#define UTILS_UNCOUNTED UINT64_MAX
ftk_status utils_mirror_keys_delete(struct utils_mirror *mirror, kiln_slice low, kiln_slice high,
                                    uint64_t *count_out);

/* ---- records ---- */

/* Add a record at once, with an id that its partition chooses. */
ftk_status utils_mirror_record_add(const struct utils_session *session, kiln_container container,
                                   const kiln_record *record, uint64_t *id_out);
/* As utils_spans_run, on the caller's thread.  It reads at most `limit` records. */
ftk_status utils_mirror_records_visit(const struct utils_session *session, kiln_container container,
                                      const struct utils_spans *spans, uint64_t limit);
/* The highest id of an existing record; 0: there is none. */
ftk_status utils_mirror_id_last(struct utils_mirror *mirror, const char *container,
                                uint64_t *id_out);
/* As kiln_expiry_count, for all partitions. */
ftk_status utils_mirror_expiry_count(struct utils_mirror *mirror, const char *container,
                                     const char *field, uint64_t after_seconds, uint64_t *due_out,
                                     uint64_t *unreadable_out);

/* ---- loads ---- */

/* Queue a key.  The session's next commit waits until all have committed. */
ftk_status utils_mirror_key_load(struct utils_mirror *mirror, const char *collection,
                                 kiln_slice key, kiln_slice value);
/* The same, but it replaces no value.  This call or the commit returns FTK_EXISTS if a key has
 * another one, and utils_mirror_load_line then returns the `line` of that key. */
ftk_status utils_mirror_key_add(struct utils_mirror *mirror, const char *collection, kiln_slice key,
                                kiln_slice value, uint64_t line);
uint64_t utils_mirror_load_line(struct utils_mirror *mirror);
/* After an error, commit the queued items if possible.  The first *committed_out items have taken
 * effect.  Returns the number of further items, any of which may have.  It keeps the last error. */
uint64_t utils_mirror_load_settle(struct utils_mirror *mirror, uint64_t *committed_out);

/* ---- the schema ---- */

/* The keys of a collection, or the records of a container, when the command began. */
uint64_t utils_mirror_count(const struct utils_mirror *mirror, const char *name, bool is_container);
/* The name of a container's partition key, or NULL. */
const char *utils_mirror_key_name(const struct utils_mirror *mirror, const char *container);
/* Replace the state of the mirror's index by that of the database's.  `mirror` may be NULL. */
void utils_mirror_index_state(const struct utils_mirror *mirror, kiln_index_info *info_inout);

/* ---- searches ---- */

/* A search of an index, in the terms of the command line.  Values are in their text form. */
struct utils_find_options {
    const char *index;
    const char *const *equal;
    size_t equal_count;
    const char *from, *to, *through, *prefix; /* NULL: not given */
    bool is_text;                             /* equal[0] is a text to search for */
    bool reverse, keys, estimate;
    uint64_t limit;   /* the entries that the caller expects to read */
    kiln_slice after; /* from utils_find_position, or empty */
};
struct utils_find;

ftk_status utils_find_count(struct utils_mirror *mirror, const struct utils_find_options *options,
                            uint64_t *count_out);
/* Close *find_out also after an error. */
ftk_status utils_find_open(const struct utils_session *session,
                           const struct utils_find_options *options, struct utils_find **find_out);
/* The values are borrowed until the next call.  *container_inout is that of the index at first.
 * Returns FTK_NOTFOUND only at the end. */
ftk_status utils_find_next(struct utils_find *find, uint64_t *id_out,
                           kiln_container *container_inout,
                           kiln_item values_out[KILN_INDEX_PARTS_MAX]);
/* The record of the last entry, unless options.keys was set. */
ftk_status utils_find_record(struct utils_find *find, kiln_container container,
                             kiln_record *record);
/* Valid after exactly options.limit entries.  It is borrowed until the next call. */
kiln_slice utils_find_position(const struct utils_find *find);
void utils_find_close(struct utils_find *find); /* NULL is fine */

#endif
