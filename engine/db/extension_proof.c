/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/extension_proof.c -- see engine/db/extension_proof.h. */
#include "engine/db/extension_proof.h"

#include "engine/db/txn.h"

enum {
    LEAF_COST = 64,    /* a descent, and the copy that window_keep may cause for a writer */
    FAILURE_COSTS = 64 /* times its work, because the next attempt will probably fail too */
};

struct prover {
    kiln_txn *txn;
    const struct tree *tree;
    bool (*test)(kiln_slice key);
    struct proof_pass pass;
    uint64_t newest; /* of the births that the transaction sees */
    int64_t work;
    bool has_failed;
};

/* A reference has only the low bits of a birth, so an old page may pass for a young one. */
static bool
may_be_young(struct page_ref ref, uint64_t since, uint64_t newest)
{
    const uint64_t mask = UINT64_MAX >> PAGE_REF_ID_BITS;

    return (((ref.bits >> PAGE_REF_ID_BITS) - since - 1) & mask) < newest - since;
}

/* Move the pass to the next subtree after this path that may have a young leaf, or end it. */
static void
pass_move(struct prover *prover, const struct tree_path *path)
{
    struct proof_pass *pass = &prover->pass;
    uint8_t key[NODE_KEY_BUFFER];

    for (uint32_t d = path->depth - 1; d-- > 0;) {
        const struct node node = tree_node(prover->txn, path->page[d]);

        for (uint32_t pos = path->pos[d] + 1; pos < node_count(node.page); pos++) {
            if (!may_be_young(node_child(node.page, pos), pass->since, prover->newest))
                continue;
            pass->from_size = node_key(node, pos, key);
            prover->has_failed |= pass->from_size == 0 || pass->from_size > sizeof(pass->from);
            memcpy(pass->from, key, prover->has_failed ? 0 : pass->from_size);
            return;
        }
    }
    pass->from_size = 0;
    pass->since = pass->begun;
}

static ftk_status
leaf_test(struct prover *prover)
{
    struct proof_pass *pass = &prover->pass;
    uint8_t key[NODE_KEY_BUFFER];
    struct tree_path path;
    const ftk_status rc =
        tree_descend(prover->txn, prover->tree, pass->from, pass->from_size, 0, &path);

    if (rc != FTK_OK)
        return rc;
    const struct node leaf = tree_node(prover->txn, path.page[path.depth - 1]);
    const uint32_t count = node_birth(leaf.page) > pass->since ? node_count(leaf.page) : 0;

    prover->work += LEAF_COST;
    for (uint32_t pos = 0; pos < count && !prover->has_failed; pos++, prover->work++)
        prover->has_failed = !prover->test((kiln_slice){key, node_key(leaf, pos, key)});
    if (pass->from_size == 0)
        pass->begun = prover->newest;
    pass_move(prover, &path);
    txn_leave(prover->txn);
    return rc;
}

ftk_status
extension_prove(kiln_txn *txn, const struct extension_claim *claim, int64_t *credit_inout,
                bool *holds_out)
{
    struct extension_proof *proof = claim->proof;
    const uint64_t proven = atomic_load(&proof->proven);
    struct prover prover = {.txn = txn, .test = claim->test};
    struct proof_pass *pass = &prover.pass;
    struct tree *tree;
    ftk_status rc = txn_tree(txn, claim->coll, &tree);

    *holds_out = false;
    if (rc != FTK_OK || tree->layers != NULL)
        return rc;
    prover.tree = tree;
    prover.newest = txn->write ? txn->writer.birth : txn->snapshot.id;
    pass->since = proven <= txn->snapshot.id ? proven : 0;
    *holds_out = tree->height == 0 || !may_be_young(tree->root, pass->since, prover.newest);
    if (*holds_out || *credit_inout < 0)
        return rc;
    const bool has_taken = !txn->write && !atomic_exchange(&proof->is_taken, true);
    const bool records = has_taken && proof->pass.latest <= prover.newest;

    if (records)
        *pass = proof->pass;
    /* The first leaf is only a starting point, so a step always gets beyond it. */
    while (rc == FTK_OK && !prover.has_failed && pass->since < prover.newest &&
           prover.work <= *credit_inout + LEAF_COST)
        rc = leaf_test(&prover);
    *credit_inout -= prover.work * (prover.has_failed ? FAILURE_COSTS : 1);
    *holds_out = rc == FTK_OK && !prover.has_failed && pass->since == prover.newest;
    if (records && rc == FTK_OK && !prover.has_failed) {
        FTK_ASSERT(pass->since <= pass->begun && pass->begun <= prover.newest);
        (void)window_keep(txn->db, prover.newest); /* so its leaves change only by a copy */
        pass->latest = prover.newest;
        proof->pass = *pass;
        if (*holds_out)
            atomic_store(&proof->proven, prover.newest);
    }
    if (has_taken)
        atomic_store(&proof->is_taken, false);
    return rc;
}
