/* SPDX-License-Identifier: Apache-2.0 */
/* rfl/rfl_prune.c -- remove old segments from an archive: see rfl/rfl_view.h. */
#include "rfl/rfl_branch.h"
#include "rfl/rfl_view.h"

struct pruning {
    const struct rfl_prune_options *options;
    struct ftk_dir *dir;
    struct rfl__tree tree; /* the owner's segments that begin at or before lsn_start */
    uint64_t owned;        /* all of the owner's segments */
    uint64_t lsn_end_max;
};

/* A file that cannot be shown to be the owner's is left alone. */
static ftk_status
owned_note(void *context, const char *name)
{
    struct pruning *pruning = context;
    struct rfl__segment_header header;
    struct ftk_file *file = NULL;
    ftk_status rc;

    if (strcmp(name, RFL_LOCK_NAME) == 0)
        return FTK_FAIL(FTK_INVALID, "%.200s is a log directory, not an archive",
                        pruning->dir->path);
    if (!rfl__is_segment_name(name))
        return FTK_OK;
    FTK_TRY(ftk_file_open_in(pruning->dir, name, FTK_OPEN_READ_ONLY, &file));
    FTK_TRY(rfl__segment_header_read(file, &header));
    if (memcmp(header.identity, pruning->options->identity, sizeof(header.identity)) != 0)
        goto out;
    pruning->owned++;
    if (rfl__header_lsn_end(&header) > pruning->lsn_end_max)
        pruning->lsn_end_max = rfl__header_lsn_end(&header);
    if (header.lsn_records <= pruning->options->lsn_start)
        rc = rfl__tree_add(&pruning->tree, pruning->dir, file, &header, true);
out:
    ftk_file_close(file);
    if (rc == FTK_NOTFOUND || rc == FTK_CORRUPT || rc == FTK_FOREIGN || rc == FTK_VERSION)
        return FTK_OK;
    return rc;
}

/* placed: the archive shows which of its histories, if any, the start belongs to. */
static bool
is_obsolete(const struct pruning *pruning, const struct rfl__node *node, bool placed)
{
    const uint64_t lsn_end = node->segment->lsn_end;

    if (lsn_end > pruning->options->lsn_start || lsn_end == pruning->lsn_end_max)
        return false;
    if (node->precedes)
        return true;
    return node->active_ns <= pruning->options->start_ns && !(placed && node->is_repeat);
}

static ftk_status
owned_remove(const struct pruning *pruning, struct rfl_pruned *pruned)
{
    const struct rfl_prune_options *options = pruning->options;
    size_t count;
    const struct rfl__node *nodes = rfl__tree_nodes(&pruning->tree, &count);
    bool placed = false;

    for (size_t i = 0; i < count; i++)
        placed |= nodes[i].precedes || nodes[i].diverges;
    for (size_t i = 0; i < count; i++) {
        const char *name = rfl__file_name(nodes[i].segment->path);
        ftk_status rc;

        if (!is_obsolete(pruning, &nodes[i], placed))
            continue;
        rc = options->dry_run ? FTK_OK : ftk_dir_remove(pruning->dir, name);
        if (rc != FTK_OK && rc != FTK_NOTFOUND) /* NOTFOUND: a concurrent pruning removed it */
            return rc;
        pruned->kept--;
        pruned->removed++;
        if (options->removed != NULL && options->removed(options->context, name) != 0)
            return FTK_FAIL(FTK_CANCELED, "pruning was canceled");
    }
    return pruned->removed > 0 && !options->dry_run ? ftk_dir_sync(pruning->dir) : FTK_OK;
}

ftk_status
rfl_archive_prune(const struct rfl_prune_options *options, struct rfl_pruned *pruned_out)
{
    struct rfl_options read_only = {.disk = options->disk, .dir = options->dir, .read_only = true};
    struct pruning pruning = {.options = options};
    struct rfl_log *log = NULL;
    ftk_status rc;

    *pruned_out = (struct rfl_pruned){0};
    memcpy(read_only.identity, options->identity, sizeof(read_only.identity));
    FTK_TRY(rfl__log_new(&read_only, &log));
    pruning.tree.log = log;
    FTK_TRY(ftk_dir_open(options->disk, options->dir, &pruning.dir));
    FTK_TRY(ftk_dir_list(pruning.dir, owned_note, &pruning));
    pruned_out->kept = pruning.owned;
    FTK_TRY(rfl__tree_link(&pruning.tree, options->lsn_start, options->salt_start));
    rc = owned_remove(&pruning, pruned_out);
out:
    rfl__tree_release(&pruning.tree);
    rfl__log_free(log);
    ftk_dir_close(pruning.dir);
    return rc;
}
