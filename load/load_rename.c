/* SPDX-License-Identifier: Apache-2.0 */
/*
 * load/load_rename.c -- lets the marks of a cluster follow a renamed container.
 *
 * The key of a mark has its container's name, so a rename leaves the mark under the former name.
 * The next load into either name moves it.  Partitions keep the marks of each container apart.
 * Replicas do not, so there a mark has its container's number.
 */
#include <string.h>

#include "load/load_internal.h"

/* The present name of the mark's container.  errors: FTK_NOTFOUND (it is dropped or unknown). */
static ftk_status
name_find(const struct load *load, const struct load_mark *mark, char name[KILN_NAME_MAX + 1])
{
    const kiln_container container = load->sink->stores_early ? load->container : mark->container;

    if (container == 0)
        return FTK_NOTFOUND;
    return kiln_container_name(load->sink->txn, container, name, KILN_NAME_MAX + 1);
}

/* A mark that the file has under the new name is the newer one, so it stays. */
static ftk_status
mark_move(struct load *load, const struct load_entry *entry, const char *name)
{
    const struct load_stored_key from = load_key_build(entry->container, &entry->key);
    const struct load_stored_key to = load_key_build(name, &entry->key);
    kiln_txn *txn = load->sink->txn;
    struct load_mark_tail tail;
    struct load_mark newer;
    bool has_newer;
    ftk_status rc;

    load->untidy = true;
    FTK_TRY(load_mark_get(txn, name, &entry->key, &newer, &tail, &has_newer));
    if (!load->request.is_dry_run)
        FTK_TRY(load_sink_move(load->sink, (kiln_slice){from.bytes, from.size},
                               (kiln_slice){has_newer ? NULL : to.bytes, to.size}));
    if (!has_newer)
        FTK_TRY(load_mark_put(txn, name, &entry->key, &entry->mark, &entry->tail));
    rc = load_mark_delete(txn, entry->container, &entry->key);
out:
    return rc;
}

/* The marks of other containers stay, because other loads may be using them. */
static ftk_status
mark_follow(void *context, const struct load_entry *entry)
{
    struct load *load = context;
    const char *own = load__container_name(load);
    char name[KILN_NAME_MAX + 1];
    const ftk_status rc = name_find(load, &entry->mark, name);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    const bool had_name = strcmp(entry->container, own) == 0;
    const bool has_name = strcmp(name, own) == 0;

    return had_name != has_name ? mark_move(load, entry, name) : FTK_OK;
}

ftk_status
load__marks_follow(struct load *load)
{
    return load_marks_each(load->sink->txn, NULL, mark_follow, load);
}

static ftk_status
mark_number(const struct load *load, const struct load_file *file)
{
    const char *name = load__container_name(load);
    struct load_mark_tail tail;
    struct load_mark mark;
    bool found;
    const ftk_status rc = load_mark_get(load->sink->txn, name, &file->key, &mark, &tail, &found);

    if (rc != FTK_OK || !found)
        return rc;
    mark.container = load->sink->number;
    return load_mark_put(load->sink->txn, name, &file->key, &mark, &tail);
}

static bool
lacks_number(const struct load *load, const struct load_file *file)
{
    return file->marked &&
           (file->mark.container == 0 || file->mark.container != load->sink->number);
}

ftk_status
load__marks_number(struct load *load)
{
    bool is_due = false;
    ftk_status rc;

    if (load->sink->cluster == NULL || load->sink->stores_early || !load->remembers)
        return FTK_OK;
    for (size_t i = 0; i < load->file_count; i++)
        is_due |= lacks_number(load, &load->files[i]);
    if (!is_due)
        return FTK_OK;
    FTK_TRY(load_sink_number_learn(load->sink));
    FTK_TRY(load__begin(load));
    for (size_t i = 0; i < load->file_count; i++)
        if (lacks_number(load, &load->files[i]))
            FTK_TRY(mark_number(load, &load->files[i]));
    rc = load__commit(load);
out:
    load_sink_abort(load->sink);
    return rc;
}
