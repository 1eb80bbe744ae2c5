/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_branch.c -- see rfl/rfl_branch.h.
 *
 * The tree only proposes a path.  Its reader checks every record's salt again, so a segment that is
 * linked wrongly, because it is damaged or its salts are not known, leads to an error.
 */
#include "rfl/rfl_branch.h"

#include <inttypes.h>
#include <stdlib.h>

#include "ftk/bytes.h"
#include "ftk/mem.h"
#include "rfl/rfl_view.h"

ftk_status
rfl__segment_header_read(struct ftk_file *file, struct rfl__segment_header *header_out)
{
    uint8_t bytes[RFL_SEGMENT_HEADER_USED];
    uint64_t size;
    ftk_status rc;

    FTK_TRY(ftk_file_size(file, &size));
    if (size > sizeof(bytes))
        size = sizeof(bytes);
    if (size > 0)
        FTK_TRY(ftk_file_read(file, bytes, (size_t)size, 0));
    rc = rfl__segment_decode(bytes, (size_t)size, NULL, file->path, header_out);
out:
    return rc;
}

bool
rfl__is_segment_name(const char *name)
{
    const size_t size = strlen(name), suffix_size = strlen(RFL_SEGMENT_SUFFIX);

    return size > suffix_size && strcmp(name + size - suffix_size, RFL_SEGMENT_SUFFIX) == 0 &&
           strcmp(name, RFL_MAPPED_NAME) != 0;
}

ftk_status
rfl__tree_add(struct rfl__tree *tree, const struct ftk_dir *dir, struct ftk_file *file,
              const struct rfl__segment_header *header, bool archived)
{
    struct rfl__node node = {.created_ns = header->created_ns,
                             .archived = archived,
                             .is_repeat = rfl_archive_name_is_extended(rfl__file_name(file->path)),
                             .lsn_reached = rfl__header_lsn_end(header)};
    ftk_status rc;

    FTK_TRY(FTK_NEW(&node.segment));
    node.segment->dir = dir;
    node.segment->number = header->number;
    node.segment->lsn_begin = header->lsn_begin;
    node.segment->lsn_records = header->lsn_records;
    node.segment->lsn_end = node.lsn_reached;
    FTK_TRY(ftk_file_size(file, &node.segment->bytes));
    FTK_TRY(ftk_strdup(file->path, &node.segment->path));
    ftk_buffer_add(&tree->nodes, &node, sizeof(node));
    FTK_TRY(ftk_buffer_status(&tree->nodes));
    node.segment = NULL;
out:
    rfl__segment_free(node.segment);
    return rc;
}

void
rfl__tree_release(struct rfl__tree *tree)
{
    size_t count;
    struct rfl__node *nodes = rfl__tree_nodes(tree, &count);

    for (size_t i = 0; i < count; i++)
        rfl__segment_free(nodes[i].segment);
    ftk_buffer_release(&tree->nodes);
    ftk_buffer_release(&tree->tips);
}

/* ---- one segment ---- */

static bool
salts_agree(uint32_t one, uint32_t other)
{
    return one == other || one == 0 || other == 0;
}

/* Follow the chain from lsn_from to lsn_stop or its end.  A file that is gone or truncated has no
 * records; the reader of the branch reports that. */
static ftk_status
node_read(const struct rfl__tree *tree, struct rfl__node *node, uint64_t lsn_from,
          uint64_t lsn_stop)
{
    struct rfl__segment *segment = node->segment;
    enum rfl__verdict verdict = RFL__GOOD;
    struct rfl__scan scan;
    ftk_status rc;

    node->lsn_reached = lsn_from;
    if (segment->bytes < rfl__offset(segment, segment->lsn_end))
        return FTK_OK;
    FTK_TRY(rfl__scan_init(&scan, tree->log));
    FTK_TRY(rfl__scan_enter(&scan, segment, lsn_from));
    while (verdict == RFL__GOOD && scan.lsn < lsn_stop) {
        struct rfl__record_header header;
        const uint8_t *body;

        FTK_TRY(rfl__scan_next(&scan, &verdict, &header, &body));
        node->lsn_reached = verdict == RFL__MORE ? segment->lsn_end : scan.lsn;
        if (verdict != RFL__GOOD)
            break;
        if (header.lsn == lsn_from)
            node->salt_in = scan.salt_before;
        if (header.flags == RFL_FLAG_EPOCH)
            node->active_ns = ftk_get_le64(body + RFL_EPOCH_OPENED);
        node->salt_out = scan.salt;
    }
out:
    rfl__scan_release(&scan);
    return rc == FTK_CORRUPT ? FTK_OK : rc;
}

enum passage { PASSES, DIVERGES, ENDS_BEFORE };

/* Does the segment's chain pass through `lsn` with *salt_inout?  If so that salt is now known. */
static ftk_status
node_probe(const struct rfl__tree *tree, const struct rfl__node *node, uint64_t lsn,
           uint32_t *salt_inout, enum passage *passage_out)
{
    struct rfl__node probe = {.segment = node->segment};
    uint32_t salt;
    ftk_status rc;

    FTK_TRY(node_read(tree, &probe, lsn, lsn + 1));
    salt = probe.salt_in;
    *passage_out = PASSES;
    if (probe.salt_out == 0) { /* no record begins there: see whether one ends there */
        FTK_TRY(node_read(tree, &probe, node->segment->lsn_records, lsn));
        salt = probe.salt_out;
        if (probe.lsn_reached != lsn)
            *passage_out = probe.lsn_reached < lsn ? ENDS_BEFORE : DIVERGES;
    }
    if (*passage_out == PASSES && !salts_agree(salt, *salt_inout))
        *passage_out = DIVERGES;
    if (*passage_out == PASSES && salt != 0)
        *salt_inout = salt;
out:
    return rc;
}

/* ---- parents ---- */

static bool
is_complete(const struct rfl__node *node)
{
    return node->lsn_reached == node->segment->lsn_end;
}

static int
node_compare(const void *left, const void *right)
{
    const struct rfl__node *a = left, *b = right;

    if (a->segment->lsn_begin != b->segment->lsn_begin)
        return a->segment->lsn_begin < b->segment->lsn_begin ? -1 : 1;
    if (a->archived != b->archived)
        return a->archived ? -1 : 1;
    return strcmp(a->segment->path, b->segment->path);
}

/* How well `parent`, which ends where `child` begins, fits.  0: it is of another history. */
static int
parent_rank(const struct rfl__node *parent, const struct rfl__node *child)
{
    const bool same_log = !parent->archived && !child->archived;

    if (same_log && child->salt_in == 0) /* a segment that was prepared ahead */
        return 5;
    if (is_complete(parent) && child->salt_in != 0 && child->salt_in == parent->salt_out)
        return 4;
    if (same_log)
        return 3;
    if (is_complete(parent))
        return salts_agree(parent->salt_out, child->salt_in) ? 2 : 0;
    return parent->archived ? 1 : 0; /* it is damaged, and may be any history's */
}

/* span_max: no segment covers more LSNs.  Among equals the newest wins, then the archived one. */
static struct rfl__node *
parent_find(struct rfl__node *nodes, size_t index, uint64_t span_max)
{
    const struct rfl__node *child = &nodes[index];
    struct rfl__node *best = NULL;
    int best_rank = 0;

    for (size_t i = index; i-- > 0;) {
        const struct rfl__segment *segment = nodes[i].segment;
        int rank;

        if (segment->lsn_begin + span_max < child->segment->lsn_records)
            break;
        rank = segment->lsn_end == child->segment->lsn_records ? parent_rank(&nodes[i], child) : 0;
        if (rank > best_rank ||
            (rank == best_rank && best != NULL && nodes[i].active_ns >= best->active_ns)) {
            best = &nodes[i];
            best_rank = rank;
        }
    }
    return best;
}

static void
parents_find(struct rfl__node *nodes, size_t count)
{
    uint64_t span_max = 0;

    for (size_t i = 0; i < count; i++) {
        struct rfl__node *node = &nodes[i], *parent = parent_find(nodes, i, span_max);
        const bool has_open = node->active_ns != 0; /* then the clock of earlier opens is ignored */

        if (node->segment->lsn_end - node->segment->lsn_begin > span_max)
            span_max = node->segment->lsn_end - node->segment->lsn_begin;
        if (node->active_ns < node->created_ns)
            node->active_ns = node->created_ns;
        node->parent = parent;
        node->lsn_root = parent != NULL ? parent->lsn_root : node->segment->lsn_records;
        if (parent == NULL)
            continue;
        parent->has_child = true;
        node->reachable = parent->reachable;
        node->diverges = parent->diverges;
        node->is_repeat |= parent->is_repeat;
        if (!has_open && node->active_ns < parent->active_ns)
            node->active_ns = parent->active_ns;
        if (!is_complete(parent))
            node->lsn_reached = parent->lsn_reached;
        if (!is_complete(parent) || node->salt_out == 0)
            node->salt_out = parent->salt_out;
    }
}

/* An abandoned history may have a segment that begins exactly where another history's ends. */
static bool
seems_to_follow(const struct rfl__node *node, const struct rfl__node *previous)
{
    return node->segment->lsn_begin == previous->segment->lsn_end &&
           node->created_ns >= previous->created_ns && (previous->archived || !node->archived);
}

/* Returns whether the segments overlap, leave a gap or are out of order. */
static bool
nodes_sort(struct rfl__node *nodes, size_t count)
{
    bool irregular = false;

    if (count > 1)
        qsort(nodes, count, sizeof(*nodes), node_compare);
    for (size_t i = 1; i < count; i++)
        irregular |= !seems_to_follow(&nodes[i], &nodes[i - 1]);
    return irregular;
}

/* Follow the salts backwards from the start.  The records of one open form one line, so a segment
 * that ends with the salt at a later LSN precedes that LSN, also across a gap. */
static ftk_status
predecessors_find(const struct rfl__tree *tree, uint64_t lsn_start, uint32_t salt_start)
{
    size_t count;
    struct rfl__node *nodes = rfl__tree_nodes(tree, &count);
    uint64_t lsn = lsn_start;
    uint32_t salt = salt_start;
    ftk_status rc = FTK_OK;

    for (size_t i = count; i-- > 0 && salt != 0;) {
        struct rfl__node *node = &nodes[i];

        if (node->segment->lsn_end > lsn_start) {
            uint32_t salt_found = 0;
            enum passage passage;

            FTK_TRY(node_probe(tree, node, lsn_start, &salt_found, &passage));
            node->precedes = passage == PASSES && salt_found == salt_start;
            node->diverges = passage != ENDS_BEFORE && !node->precedes;
        } else {
            node->precedes =
                node->segment->lsn_end <= lsn && is_complete(node) && node->salt_out == salt;
        }
        if (node->precedes && node->segment->lsn_records <= lsn) {
            lsn = node->segment->lsn_records;
            salt = node->salt_in;
        }
    }
out:
    return rc;
}

ftk_status
rfl__tree_link(struct rfl__tree *tree, uint64_t lsn_start, uint32_t salt_start)
{
    size_t count;
    struct rfl__node *nodes = rfl__tree_nodes(tree, &count);
    ftk_status rc = FTK_OK;

    (void)nodes_sort(nodes, count);
    for (size_t i = 0; i < count; i++)
        FTK_TRY(node_read(tree, &nodes[i], nodes[i].segment->lsn_records, UINT64_MAX));
    FTK_TRY(predecessors_find(tree, lsn_start, salt_start));
    parents_find(nodes, count);
out:
    return rc;
}

/* ---- branches ---- */

/* The segments that cover the start.  An archived one that ends before it is damaged; it counts as
 * reachable, so that the reader reports the damage. */
static ftk_status
roots_find(struct rfl__tree *tree, uint64_t lsn_start, uint32_t salt_start)
{
    size_t count;
    struct rfl__node *nodes = rfl__tree_nodes(tree, &count);
    uint32_t salt_seen = 0;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < count && nodes[i].segment->lsn_begin <= lsn_start; i++) {
        enum passage passage;
        uint32_t salt = salt_start;

        if (nodes[i].segment->lsn_records > lsn_start)
            continue;
        FTK_TRY(node_probe(tree, &nodes[i], lsn_start, &salt, &passage));
        nodes[i].diverges = passage == DIVERGES;
        nodes[i].reachable = passage == PASSES || (passage == ENDS_BEFORE && nodes[i].archived);
        if (!nodes[i].reachable)
            continue;
        if (!salts_agree(salt, salt_seen))
            FTK_TRY(FTK_FAIL(FTK_FOREIGN,
                             "several histories contain LSN %" PRIu64 ", and the backup is too "
                             "old to identify its own: move away the logs of the others, such "
                             "as %.100s",
                             lsn_start, nodes[i].segment->path));
        nodes[i].salt_out = salt;
        salt_seen = salt != 0 ? salt : salt_seen;
    }
out:
    return rc;
}

/* A leaf is no tip if another segment has all of its records: it is a second, older or damaged
 * copy. */
static ftk_status
leaf_is_copy(const struct rfl__tree *tree, const struct rfl__node *leaf, bool *copy_out)
{
    size_t count;
    const struct rfl__node *nodes = rfl__tree_nodes(tree, &count);
    ftk_status rc = FTK_OK;

    *copy_out = false;
    for (size_t i = 0; i < count && !*copy_out; i++) {
        const struct rfl__node *other = &nodes[i];
        uint32_t salt = leaf->salt_out;
        enum passage passage;

        if (other == leaf || !other->reachable || other->segment->lsn_records > leaf->lsn_reached)
            continue;
        if (other->lsn_reached > leaf->lsn_reached) {
            FTK_TRY(node_probe(tree, other, leaf->lsn_reached, &salt, &passage));
            *copy_out = passage == PASSES;
        } else if (is_complete(leaf) && other->lsn_reached == leaf->lsn_reached) {
            *copy_out = other->salt_out == salt && (other->has_child || other < leaf);
        }
    }
out:
    return rc;
}

static int
tip_compare(const void *left, const void *right)
{
    const struct rfl__node *a = *(struct rfl__node *const *)left;
    const struct rfl__node *b = *(struct rfl__node *const *)right;

    if (a->archived != b->archived)
        return a->archived ? 1 : -1;
    if (a->active_ns != b->active_ns)
        return a->active_ns > b->active_ns ? -1 : 1;
    return a > b ? -1 : a < b;
}

ftk_status
rfl__tree_branches(struct rfl__tree *tree, uint64_t lsn_start, uint32_t salt_start)
{
    size_t count;
    struct rfl__node *nodes = rfl__tree_nodes(tree, &count);
    const bool irregular = nodes_sort(nodes, count);
    ftk_status rc;

    FTK_TRY(roots_find(tree, lsn_start, salt_start));
    for (size_t i = 0; i < count && irregular; i++) {
        const uint32_t salt = nodes[i].salt_out;

        FTK_TRY(node_read(tree, &nodes[i], nodes[i].segment->lsn_records, UINT64_MAX));
        if (nodes[i].reachable && nodes[i].lsn_reached < lsn_start) { /* damage before the start */
            nodes[i].salt_out = salt;
            FTK_TRY(node_read(tree, &nodes[i], lsn_start, UINT64_MAX));
        }
    }
    parents_find(nodes, count);
    for (size_t i = 0; i < count; i++) {
        struct rfl__node *leaf = &nodes[i];
        bool copy = false;

        if (!leaf->reachable || leaf->has_child)
            continue;
        if (irregular)
            FTK_TRY(leaf_is_copy(tree, leaf, &copy));
        if (!copy)
            ftk_buffer_add(&tree->tips, &leaf, sizeof(struct rfl__node *));
    }
    FTK_TRY(ftk_buffer_status(&tree->tips));
    if (tree->tips.size > 0)
        qsort(tree->tips.bytes, tree->tips.size / sizeof(struct rfl__node *),
              sizeof(struct rfl__node *), tip_compare);
out:
    return rc;
}
