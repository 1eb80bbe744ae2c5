/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/database/databases.c -- the set of a node's databases: directories and handles.
 *
 * A database lives in NAME.NONCE, or with the nonce 0 in NAME.  It has a state when its position
 * file is valid.
 */
#include <inttypes.h>
#include <stdio.h>

#include "engine/api/api_unbound.h"
#include "engine/open/secret_held.h"
#include "ftk/mem.h"
#include "replication/database/database_internal.h"

enum { DIR_NAME_BYTES = DATABASES_DIR_NAME_BYTES, NONCE_DIGITS = 16 };

/* ---- directories ---- */

static void
dir_name(const struct catalog_database *entry, const char *suffix, char name_out[DIR_NAME_BYTES])
{
    if (entry->nonce == 0)
        snprintf(name_out, DIR_NAME_BYTES, "%s%s", entry->name, suffix);
    else
        snprintf(name_out, DIR_NAME_BYTES, "%s.%016" PRIx64 "%s", entry->name, entry->nonce,
                 suffix);
}

void
databases_dir_name(const struct catalog_database *entry, char name_out[DIR_NAME_BYTES])
{
    dir_name(entry, "", name_out);
}

static ftk_status
dir_path(const struct databases *set, const struct catalog_database *entry, const char *suffix,
         char **path_out)
{
    char name[DIR_NAME_BYTES];

    dir_name(entry, suffix, name);
    return ftk_path_join(set->dir, name, path_out);
}

ftk_status
databases__dir_make(struct databases *set)
{
    struct ftk_disk *disk = set->options.place.disk;
    ftk_status rc = disk->ops->mkdir(disk, NULL, set->dir);
    struct ftk_dir *dir = NULL;

    if (rc == FTK_OK || rc == FTK_EXISTS)
        rc = ftk_dir_open(disk, set->dir, &dir);
    if (rc == FTK_OK)
        rc = ftk_dir_sync_name(dir);
    ftk_dir_close(dir);
    return rc;
}

static ftk_status
name_collect(void *context, const char *name)
{
    if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0)
        ftk_buffer_add(context, name, strlen(name) + 1);
    return ftk_buffer_status(context);
}

static size_t
name_after(const struct ftk_buffer *names, size_t at)
{
    return at + strlen((const char *)names->bytes + at) + 1;
}

/*
 * The position file goes last, so that a sweep recognises a removal that was interrupted.
 * `import` may be NULL.  Closing it can remove files, so they are held first.
 */
static void
dir_remove(struct databases *set, const char *path, struct changes_import *import)
{
    struct ftk_disk *disk = set->options.place.disk;
    struct ftk_error error = *ftk_error_last();
    struct ftk_buffer names = {0};
    struct removal *held = NULL;
    struct ftk_dir *dir = NULL;
    ftk_status rc;

    if (!set->options.place.manual && ftk_dir_open(disk, path, &dir) == FTK_OK &&
        ftk_dir_list(dir, name_collect, &names) == FTK_OK) {
        for (size_t at = 0; at < names.size; at = name_after(&names, at))
            remover_hold(dir, (const char *)names.bytes + at, &held);
    }
    changes_import_close(import);
    ftk_buffer_release(&names);
    if (dir == NULL)
        FTK_TRY(ftk_dir_open(disk, path, &dir));
    FTK_TRY(ftk_dir_list(dir, name_collect, &names));
    for (size_t at = 0; at < names.size; at = name_after(&names, at)) {
        if (strcmp((const char *)names.bytes + at, POSITION_FILE) != 0)
            FTK_TRY(ftk_dir_remove(dir, (const char *)names.bytes + at));
    }
    (void)ftk_dir_remove(dir, POSITION_FILE);
    rc = disk->ops->remove(disk, NULL, path);
out:
    if (rc != FTK_OK && rc != FTK_NOTFOUND)
        ftk_log(set->options.log, FTK_LOG_WARNING, "%s is not removed: %s", path,
                ftk_error_last()->text);
    remover_add(&set->remover, dir, held);
    ftk_dir_close(dir);
    ftk_buffer_release(&names);
    ftk_error_set(&error);
}

const char *
database__import_path(const struct database *database)
{
    return database->changes != NULL ? database->staging_path : database->path;
}

void
database__import_remove(struct database *database)
{
    dir_remove(database->set, database__import_path(database), database->import);
    database->import = NULL;
}

static bool
has_position_file(const struct ftk_dir *dir, const char *name)
{
    char position[DIR_NAME_BYTES + sizeof("/" POSITION_FILE)];
    struct ftk_identity identity;

    snprintf(position, sizeof(position), "%s/" POSITION_FILE, name);
    return ftk_dir_identify(dir, position, &identity) == FTK_OK;
}

/* A staged snapshot, a dropped database or copy, or the seed of an import that did not finish.
 * At a start, all others are open. */
static bool
is_garbage(const struct databases *set, const struct ftk_dir *dir, const char *name,
           struct ftk_span catalog)
{
    const char *suffix = strrchr(name, '.');

    if (strlen(name) >= DIR_NAME_BYTES)
        return false;
    if (suffix != NULL && strcmp(suffix, STAGING_SUFFIX) == 0)
        return true;
    for (const struct database *database = set->first; database != NULL;
         database = database->next) {
        if (strcmp(name, strrchr(database->path, '/') + 1) == 0)
            return false;
    }
    if (suffix == NULL)
        return catalog.size > 0 && has_position_file(dir, name);
    return strlen(suffix + 1) == NONCE_DIGITS &&
           strspn(suffix + 1, "0123456789abcdef") == NONCE_DIGITS;
}

/* Only a recovery leaves an empty position file in the directory of a partition. */
static bool
is_seed(const struct ftk_dir *dir, const char *name)
{
    char position[DIR_NAME_BYTES + sizeof("/" POSITION_FILE)];
    struct ftk_file *file = NULL;
    uint64_t size = 1;

    if (catalog_name_check(name) == FTK_OK)
        return has_position_file(dir, name);
    snprintf(position, sizeof(position), "%s/" POSITION_FILE, name);
    if (ftk_file_open_in(dir, position, FTK_OPEN_READ_ONLY, &file) == FTK_OK)
        (void)ftk_file_size(file, &size);
    ftk_file_close(file);
    return size == 0 && strchr(name, '.') != strrchr(name, '.');
}

/* Anything but a seed is refused, because the new cluster's sweep might remove it. */
static ftk_status
table_seeds(void *context, struct ftk_buffer *names)
{
    struct databases *set = context;
    struct ftk_dir *dir = NULL;
    ftk_status rc = ftk_dir_open(set->options.place.disk, set->dir, &dir);

    if (rc != FTK_OK)
        return rc;
    rc = ftk_dir_list(dir, name_collect, names);
    for (size_t at = 0; rc == FTK_OK && at < names->size; at = name_after(names, at)) {
        const char *name = (const char *)names->bytes + at;

        if (!is_seed(dir, name))
            rc = FTK_FAIL(FTK_INVALID,
                          "a new cluster cannot start with databases/%.80s: use kiln cluster "
                          "recover for a survivor, or kiln restore or copy into the running "
                          "cluster",
                          name);
    }
    ftk_dir_close(dir);
    return rc;
}

static void
table_sweep(void *context, struct ftk_span catalog)
{
    struct databases *set = context;
    struct ftk_buffer names = {0};
    struct ftk_dir *dir = NULL;
    char *path;

    if (ftk_dir_open(set->options.place.disk, set->dir, &dir) == FTK_OK)
        (void)ftk_dir_list(dir, name_collect, &names);
    for (size_t at = 0; at < names.size; at = name_after(&names, at)) {
        const char *name = (const char *)names.bytes + at;

        if (is_garbage(set, dir, name, catalog) && ftk_path_join(set->dir, name, &path) == FTK_OK) {
            dir_remove(set, path, NULL);
            ftk_free(path);
        }
    }
    ftk_dir_close(dir);
    ftk_buffer_release(&names);
}

const kiln_secret *
databases_secret(const struct databases *set)
{
    return set->options.place.secret;
}

ftk_status
databases_seed(struct databases *set, const struct catalog_database *entry, kiln_db *source,
               const kiln_restore_options *restore)
{
    const struct changes_place *place = &set->options.place;
    char *path = NULL;
    ftk_status rc;

    FTK_TRY(databases__dir_make(set));
    FTK_TRY(dir_path(set, entry, "", &path));
    if (source == NULL)
        rc = changes_restore(path, place, restore);
    else
        rc = (place->secret != NULL ? changes_convert : changes_copy)(path, place, source);
    if (rc != FTK_OK)
        dir_remove(set, path, NULL);
out:
    ftk_free(path);
    return rc;
}

ftk_status
databases_seed_open(struct databases *set, const struct catalog_database *entry,
                    struct changes_import **import_out)
{
    char *path = NULL;
    ftk_status rc;

    *import_out = NULL;
    FTK_TRY(databases__dir_make(set));
    FTK_TRY(dir_path(set, entry, "", &path));
    rc = changes_import_open(path, &set->options.place, import_out);
out:
    ftk_free(path);
    return rc;
}

ftk_status
databases_seed_read(struct databases *set, const struct catalog_database *entry, kiln_db **db_out)
{
    kiln_options options = KILN_OPTIONS_INIT;
    char *path = NULL;
    ftk_status rc;

    *db_out = NULL;
    options.flags = KILN_OPEN_READONLY | KILN_EXTERNAL_LOG | KILN_NO_WARM;
    options.secret = set->options.place.secret;
    FTK_TRY(dir_path(set, entry, "", &path));
    FTK_TRY(api_open_auxiliary(path, &options, db_out));
out:
    ftk_free(path);
    return rc;
}

void
databases_unseed(struct databases *set, const struct catalog_database *entry)
{
    struct ftk_error error = *ftk_error_last();
    struct ftk_identity identity;
    struct ftk_dir *dir = NULL;
    char *path = NULL;

    ftk_mutex_lock(&set->seed_mutex);
    if (dir_path(set, entry, "", &path) == FTK_OK &&
        ftk_dir_open(set->options.place.disk, path, &dir) == FTK_OK &&
        ftk_dir_identify(dir, POSITION_FILE, &identity) == FTK_NOTFOUND)
        dir_remove(set, path, NULL);
    ftk_mutex_unlock(&set->seed_mutex);
    ftk_dir_close(dir);
    ftk_free(path);
    ftk_error_set(&error);
}

/* ---- one database ---- */

static void
database_free(struct database *database)
{
    ftk_free(database->path);
    ftk_free(database->staging_path);
    ftk_cond_release(&database->applied);
    ftk_mutex_release(&database->mutex);
    ftk_mutex_release(&database->save_mutex);
    ftk_free(database);
}

static ftk_status
database_close(struct database *database, bool checkpoint)
{
    struct databases *set = database->set;
    struct database **place = &set->first;
    bool saves = checkpoint && !database->dropped && database->changes != NULL;
    ftk_status rc;

    if (database->dropped)
        database__import_remove(database);
    changes_import_close(database->import);
    database->import = NULL;
    rc = changes_close(database->changes, saves);
    if (rc == FTK_STATE)
        return rc;
    if (rc == FTK_OK && saves)
        rc = position_save(database, &database->safe);
    if (database->dropped) {
        dir_remove(set, database->staging_path, NULL);
        dir_remove(set, database->path, NULL);
    }
    ftk_mutex_lock(&set->mutex);
    while (*place != NULL && *place != database)
        place = &(*place)->next;
    if (*place != NULL)
        *place = database->next;
    if (set->hints[database->id % DATABASE_HINTS] == database)
        set->hints[database->id % DATABASE_HINTS] = NULL;
    ftk_mutex_unlock(&set->mutex);
    database_free(database);
    return rc;
}

/* A dropped database is closed when the node and all handles have released it. */
static void
database_release(struct database *database, bool drop)
{
    bool last;

    ftk_mutex_lock(&database->set->mutex);
    database->dropped |= drop;
    if (!drop && database->handles > 0)
        database->handles--;
    last = database->dropped && database->handles == 0;
    ftk_mutex_unlock(&database->set->mutex);
    if (last)
        (void)database_close(database, false); /* with an open transaction: at databases_close */
}

static void
engine_release(void *context)
{
    database_release(context, false);
}

static void
engine_wake(void *context)
{
    const struct database *database = context;
    struct databases *set = database->set;

    ftk_mutex_lock(&set->woken_mutex);
    if (set->woken_count < NODE_WOKEN_MAX)
        set->woken[set->woken_count] = database->id;
    set->woken_count++;
    ftk_mutex_unlock(&set->woken_mutex);
    set->options.wake(set->options.context);
}

static size_t
table_woken(void *context, uint32_t ids_out[NODE_WOKEN_MAX])
{
    struct databases *set = context;
    size_t count;

    ftk_mutex_lock(&set->woken_mutex);
    count = set->woken_count;
    memcpy(ids_out, set->woken, sizeof(set->woken));
    set->woken_count = 0;
    ftk_mutex_unlock(&set->woken_mutex);
    return count;
}

static bool
engine_pump(void *context)
{
    const struct databases_options *options = &((struct database *)context)->set->options;

    return options->pump != NULL && options->pump(options->context);
}

static ftk_status
engine_outcome(void *context, uint64_t term, uint64_t sequence, uint32_t timeout_ms)
{
    return database__outcome(context, term, sequence, timeout_ms);
}

ftk_status
database__engine_open(struct database *database, bool create)
{
    const struct databases_options *given = &database->set->options;
    struct changes_options options = {.place = given->place,
                                      .database = given->database,
                                      .aio = given->aio,
                                      .doubt_ms = given->doubt_ms,
                                      .borrows = (given->database.flags & KILN_SHARED) != 0,
                                      .context = database,
                                      .outcome = engine_outcome,
                                      .wake = engine_wake,
                                      .release = engine_release,
                                      .pump = engine_pump};
    struct changes *changes;
    struct ftk_error error;
    ftk_status rc;

    options.database.flags &=
        KILN_NO_DIRECT_IO | KILN_NO_WARM | KILN_NO_COMPACT | KILN_NO_MONITOR | KILN_MANUAL_TASKS;
    options.database.flags |= create ? KILN_CREATE : 0;
    /* The cluster reports on partitions, and a monitor costs a thread that wakes every second. */
    options.database.flags |= strchr(database->name, '.') != NULL ? KILN_NO_MONITOR : 0;
    options.borrows &= strchr(database->name, '.') == NULL;
    options.database.checkpoint_ms = UINT32_MAX; /* the node decides */
    options.database.recovery_ms = UINT64_MAX;
    options.database.rfl_dir = NULL;
    options.database.archive = NULL;
    rc = changes_open(database->path, &options, &changes);
    if (rc != FTK_OK)
        return rc;
    rc = secret_held_name_check(changes_db(changes), strrchr(database->path, '/') + 1);
    if (rc != FTK_OK) {
        ftk_error_copy(&error, rc);
        (void)changes_close(changes, false);
        ftk_error_set(&error);
        return rc;
    }
    ftk_mutex_lock(&database->mutex);
    changes_follow(changes, database->refusal);
    database->changes = changes;
    ftk_mutex_unlock(&database->mutex);
    return FTK_OK;
}

/* A group begins at index 1 of term 1, with its first configuration. */
static ftk_status
database_found(struct database *database, const struct catalog_database *entry)
{
    struct position *first = &database->safe;
    ftk_status rc;

    FTK_TRY(databases__dir_make(database->set));
    FTK_TRY(database__engine_open(database, !entry->seeded));
    FTK_ASSERT(entry->members.size <= POSITION_NOTE_MAX);
    first->index = 1;
    first->cursor =
        (struct changes_cursor){.term = 1, .sequence = changes_published(database->changes)};
    first->note_size = (uint32_t)entry->members.size;
    memcpy(first->note, entry->members.bytes, entry->members.size);
    position_copy(&database->at, first);
    rc = position_save(database, first);
out:
    return rc;
}

/* Without its seed the replica gets no state, and the node drops the database. */
static ftk_status
database_found_seeded(struct database *database, const struct catalog_database *entry)
{
    ftk_status rc;

    ftk_mutex_lock(&database->set->seed_mutex);
    rc = database_found(database, entry);
    ftk_mutex_unlock(&database->set->seed_mutex);
    return rc == FTK_NOTFOUND && database->changes == NULL && entry->nonce != 0 ? FTK_OK : rc;
}

/* A failure removes the directory that it has created, because the node may drop the database
 * before it tries again.  A power cut can undo a part of that removal, and leave an unfinished data
 * file that the engine would refuse.  So each attempt first discards such a file. */
static ftk_status
database_found_empty(struct database *database, const struct catalog_database *entry)
{
    struct ftk_dir *dir = NULL;
    ftk_status rc = ftk_dir_open(database->set->options.place.disk, database->path, &dir);
    const bool is_new = rc == FTK_NOTFOUND;

    if (rc == FTK_OK)
        rc = changes_creation_discard(dir);
    ftk_dir_close(dir);
    if (rc == FTK_OK || rc == FTK_NOTFOUND)
        rc = database_found(database, entry);
    database->dropped = rc != FTK_OK && is_new;
    return rc;
}

static ftk_status
database_load(struct database *database, const struct catalog_database *entry, bool founds)
{
    ftk_status rc;

    FTK_TRY(position_load(database));
    if (database->at.index == 0) {
        if (founds)
            rc = (entry->seeded ? database_found_seeded : database_found_empty)(database, entry);
        goto out;
    }
    FTK_TRY(database__engine_open(database, false));
    if (changes_published(database->changes) < database->at.cursor.sequence)
        rc = FTK_FAIL(FTK_CORRUPT, "%.150s is older than its position file; replace this node",
                      database->path);
out:
    return rc;
}

static ftk_status
table_open(void *context, const struct catalog_database *entry, bool founds,
           struct node_machine *machine_out)
{
    struct database *database = NULL;
    struct databases *set = context;
    struct ftk_error error;
    ftk_status rc;

    *machine_out = (struct node_machine){0};
    FTK_TRY(FTK_NEW(&database));
    database->set = set;
    database->id = entry->id;
    memcpy(database->name, entry->name, sizeof(database->name));
    snprintf(database->refusal, sizeof(database->refusal),
             "database %s has no leader at the moment", entry->name);
    ftk_mutex_init(&database->mutex);
    ftk_mutex_init(&database->save_mutex);
    ftk_cond_init(&database->applied);
    FTK_TRY(dir_path(set, entry, "", &database->path));
    FTK_TRY(dir_path(set, entry, STAGING_SUFFIX, &database->staging_path));
    FTK_TRY(database_load(database, entry, founds));
    ftk_mutex_lock(&set->mutex);
    database->next = set->first;
    set->first = database;
    ftk_mutex_unlock(&set->mutex);
    *machine_out = (struct node_machine){&database__machine, database};
    database = NULL;
out:
    if (database != NULL) {
        ftk_error_copy(&error, rc);
        (void)database_close(database, false);
        ftk_error_set(&error);
    }
    return rc;
}

static void
table_drop(void *context, struct node_machine machine)
{
    (void)context;
    database_release(machine.state, true);
}

/* ---- the set ---- */

ftk_status
databases_open(const struct databases_options *options, struct databases **set_out)
{
    struct databases *set = NULL;
    ftk_status rc;

    *set_out = NULL;
    FTK_TRY(FTK_NEW(&set));
    FTK_TRY(ftk_strdup(options->dir, &set->dir));
    set->options = *options;
    ftk_mutex_init(&set->mutex);
    ftk_mutex_init(&set->seed_mutex);
    ftk_mutex_init(&set->woken_mutex);
    remover_init(&set->remover, options->place.disk, set->dir);
    *set_out = set;
    set = NULL;
out:
    ftk_free(set);
    return rc;
}

struct node_databases
databases_table(struct databases *set)
{
    return (struct node_databases){set,         table_open,  table_drop,
                                   table_sweep, table_seeds, table_woken};
}

void
databases_stop(struct databases *set, const char *reason)
{
    if (set == NULL)
        return;
    ftk_mutex_lock(&set->mutex);
    for (struct database *database = set->first; database != NULL; database = database->next) {
        if (!database->dropped && database->changes != NULL)
            changes_stop(database->changes, reason);
    }
    ftk_mutex_unlock(&set->mutex);
}

ftk_status
databases_close(struct databases *set, bool checkpoint)
{
    ftk_status rc = FTK_OK;

    if (set == NULL)
        return FTK_OK;
    for (struct database *database = set->first, *next; database != NULL; database = next) {
        next = database->next;
        FTK_KEEP_FIRST(database_close(database, checkpoint));
    }
    if (set->first != NULL)
        return FTK_ANSWER(FTK_STATE, "a database cannot be closed: a transaction is open");
    remover_release(&set->remover);
    ftk_mutex_release(&set->mutex);
    ftk_mutex_release(&set->seed_mutex);
    ftk_mutex_release(&set->woken_mutex);
    ftk_free(set->dir);
    ftk_free(set);
    return rc;
}

static bool
is_replica(const struct database *database, uint32_t id)
{
    return database->id == id && !database->dropped && database->changes != NULL;
}

ftk_status
databases_acquire(struct databases *set, uint32_t id, kiln_db **db_out)
{
    struct database **hint = &set->hints[id % DATABASE_HINTS], *database;

    *db_out = NULL;
    ftk_mutex_lock(&set->mutex);
    database = *hint != NULL && is_replica(*hint, id) ? *hint : set->first;
    while (database != NULL && !is_replica(database, id))
        database = database->next;
    if (database != NULL) {
        database->handles++;
        *db_out = changes_db(database->changes);
        *hint = database;
    }
    ftk_mutex_unlock(&set->mutex);
    if (*db_out == NULL)
        return FTK_ANSWER(FTK_WOULDBLOCK, "this node has no replica of the database yet");
    return FTK_OK;
}

size_t
databases_handles(struct databases *set)
{
    size_t handles = 0;

    ftk_mutex_lock(&set->mutex);
    for (struct database *database = set->first; database != NULL; database = database->next)
        handles += database->handles;
    ftk_mutex_unlock(&set->mutex);
    return handles;
}

ftk_status
database_identify(const kiln_db *db, uint32_t *id_out, void **context_out)
{
    const struct database *database = changes_context(db);

    *id_out = database != NULL ? database->id : 0;
    *context_out = database != NULL ? database->set->options.context : NULL;
    return database != NULL ? FTK_OK : FTK_ANSWER(FTK_INVALID, "the database is not replicated");
}
