/* SPDX-License-Identifier: Apache-2.0 */
/*
 * rfl/rfl_branch.h -- the segments of an archive as a tree of histories.  Internal to rfl/.
 *
 * An owner that is put back from a copy writes the same LSNs and segment numbers again.  Its
 * records have another salt, because every open draws one (README.md, invariant 1).  So an LSN
 * together with the salt of the record that ends there names one state, and segments form a tree:
 *
 *     1 (A) -- 2 (A) ---- 3 (A)           in parentheses: the salts of a segment's records
 *           `- 2 (A, B) - 3 (B, C)        a copy from the middle of segment 2 was put back
 *
 * A *branch* is a path from a segment that passes through the start to a leaf, its *tip*.
 */
#ifndef RFL_RFL_BRANCH_H
#define RFL_RFL_BRANCH_H

#include "ftk/buffer.h"
#include "rfl/rfl_internal.h"

struct rfl__node {
    struct rfl__segment *segment;
    uint64_t created_ns;
    bool archived;  /* false: it is in the log's own directory */
    bool is_repeat; /* another history archived its number first, or that of one of its ancestors */
    /* The rest is set by rfl__tree_link or rfl__tree_branches.  A salt of 0 is not known. */
    struct rfl__node *parent;
    uint32_t salt_in, salt_out; /* before its first record; at lsn_reached */
    uint64_t lsn_reached;       /* the chain of records ends here */
    uint64_t lsn_root;          /* where its oldest ancestor begins */
    uint64_t active_ns; /* when its last open began, or that open's last segment up to here */
    bool reachable;     /* it is on a branch */
    bool diverges;      /* it covers the start, but with records of another history */
    bool precedes;      /* rfl__tree_link: the salts prove that it leads to the start */
    bool has_child;
};

/* All zero except `log` is an empty tree. */
struct rfl__tree {
    const struct rfl_log *log;
    struct ftk_buffer nodes; /* of struct rfl__node */
    struct ftk_buffer tips;  /* of pointers to them: the own log's first, then the newest first */
};

static inline struct rfl__node *
rfl__tree_nodes(const struct rfl__tree *tree, size_t *count_out)
{
    *count_out = tree->nodes.size / sizeof(struct rfl__node);
    return (struct rfl__node *)(void *)tree->nodes.bytes;
}

/* Read the header of any owner's segment.  errors: FTK_FOREIGN, FTK_CORRUPT, FTK_VERSION, FTK_IO.
 */
ftk_status rfl__segment_header_read(struct ftk_file *file, struct rfl__segment_header *header_out);
/* Is this the name of a file that a view takes for a segment? */
bool rfl__is_segment_name(const char *name);

/* Add the segment in `file`, which lies in `dir`.  errors: FTK_NOMEM, FTK_IO. */
ftk_status rfl__tree_add(struct rfl__tree *tree, const struct ftk_dir *dir, struct ftk_file *file,
                         const struct rfl__segment_header *header, bool archived);
void rfl__tree_release(struct rfl__tree *tree);

/*
 * Read every segment, sort the nodes by LSN and find their parents.  Unless salt_start is 0, also
 * find the segments that precede the start or diverge from it.  None may begin after it.
 * errors: FTK_NOMEM, FTK_IO.
 */
ftk_status rfl__tree_link(struct rfl__tree *tree, uint64_t lsn_start, uint32_t salt_start);

/*
 * Link the nodes and find the branches that pass through lsn_start with salt_start.  Every segment
 * must end after lsn_start.  If they form one row, in order of age, only the first is read.
 * errors: FTK_NOMEM, FTK_IO; FTK_FOREIGN: salt_start is 0, and several histories have that LSN.
 */
ftk_status rfl__tree_branches(struct rfl__tree *tree, uint64_t lsn_start, uint32_t salt_start);

#endif
