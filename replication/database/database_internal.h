/* SPDX-License-Identifier: Apache-2.0 */
/* replication/database/database_internal.h -- what the files of this folder share. */
#ifndef REPLICATION_DATABASE_INTERNAL_H
#define REPLICATION_DATABASE_INTERNAL_H

#include "ftk/thread.h"
#include "replication/database/databases.h"
#include "replication/database/remover.h"

#define POSITION_FILE CHANGES_REPLICA_FILE
#define STAGING_SUFFIX ".new"
#define POSITION_NOTE_MAX MEMBERS_BYTES_MAX

/* A place in the group's log, from which applying can continue. */
struct position {
    uint64_t index; /* 0: there is no state */
    struct changes_cursor cursor;
    uint32_t note_size;
    uint8_t note[POSITION_NOTE_MAX]; /* the configuration in force there */
};

/* The last terms that had commits, oldest first, each with its first sequence.  The term 0 stands
 * for commits whose log entries were lost, and HISTORY_VOID for void commits. */
enum { HISTORY_VOID = 1 }; /* no writer has the term 1, which ends with the first election */
struct history {
    uint32_t count;
    struct {
        uint64_t term, first;
    } at[DATABASE_TERMS_MAX];
};

enum { DATABASE_HINTS = 1024 };

struct databases {
    struct databases_options options;
    char *dir;
    struct ftk_mutex mutex; /* guards the list, and `handles` and `dropped` of each database */
    struct database *first;
    /* By the remainder of the id: the one that was acquired last, while it is in the list. */
    struct database *hints[DATABASE_HINTS];
    struct ftk_mutex seed_mutex; /* held while a seed becomes a database, or is removed */
    struct remover remover;

    struct ftk_mutex woken_mutex; /* guards what follows; no lock is taken under it */
    size_t woken_count;           /* node_databases.woken */
    uint32_t woken[NODE_WOKEN_MAX];
};

struct database {
    struct database *next;
    struct databases *set;
    uint32_t id;
    char name[PARTITION_NAME_BYTES];
    char *path, *staging_path;
    size_t handles;
    bool dropped;
    _Atomic(struct changes *) changes; /* NULL until there is a state */

    struct ftk_mutex mutex; /* guards the fields down to `writer_term` */
    struct ftk_cond applied;
    struct position at;    /* after the last applied entry */
    struct position safe;  /* the last one that is not inside a transaction */
    struct position saved; /* in the position file */
    struct history history;
    char refusal[FTK_ERROR_TEXT_MAX];
    uint64_t lead_sequence; /* of the data, when this node last began to accept writers */
    uint64_t writer_term;

    struct ftk_mutex save_mutex; /* held while the position file is written; taken first */
    uint32_t slot;               /* of the file, to be written next */

    /* Of the thread that applies. */
    struct changes_import *import;
    bool restored; /* the import has ended */
    struct position import_position;
    struct history import_history;
};

/* database_position.c */
void position_copy(struct position *to, const struct position *from);
void position_encode(const struct position *position, const struct history *history,
                     struct ftk_buffer *bytes);
bool position_decode(struct ftk_reader *reader, struct position *position_out,
                     struct history *history_out);
/* Sets at, safe, saved and history; the index is 0 if the file is missing or has no valid slot. */
ftk_status position_load(struct database *database);
/* The engine has a checkpoint at or after this position.  An older one than `saved` is ignored. */
ftk_status position_save(struct database *database, const struct position *position);
/* An entry of `term` has advanced the sequence to `first` or beyond, skipping up to `skipped`. */
void history_add(struct history *history, uint64_t term, bool is_void, uint64_t first,
                 uint64_t skipped);

/* database_machine.c */
extern const struct node_machine_ops database__machine;
/* As database_outcome. */
ftk_status database__outcome(struct database *database, uint64_t term, uint64_t sequence,
                             uint32_t timeout_ms);

/* databases.c */
ftk_status database__engine_open(struct database *database, bool create);
ftk_status databases__dir_make(struct databases *databases);
/* The first snapshot is restored in place.  A later one is restored next to the database, whose
 * handles and readers must stay valid, and is then copied into it. */
const char *database__import_path(const struct database *database);
void database__import_remove(struct database *database); /* closes `import`, if there is one */

#endif
