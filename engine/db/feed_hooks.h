/* SPDX-License-Identifier: Apache-2.0 */
/* engine/db/feed_hooks.h -- calls from lower layers up to engine/feed. */
#ifndef ENGINE_FEED_HOOKS_H
#define ENGINE_FEED_HOOKS_H

#include "engine/db/extension.h"
#include "kiln_feed.h"

struct tree;
struct logged_batch;

/* A change of a record.  The bodies are as in struct kiln_record; `data` NULL: there is none. */
struct feed_record {
    kiln_change_type type;
    kiln_container container;
    uint64_t id;
    kiln_slice body, old_body;
    uint64_t version, old_version;
};

/* An operation on a collection that the feed wraps. */
struct feed_operation {
    ftk_status (*run)(kiln_txn *txn, struct tree *tree, void *context);
    void *context;
};

/* Each is the function of engine/feed/feed_internal.h with that name after `feed_`. */
struct feed_hooks {
    ftk_status (*put)(kiln_txn *, struct tree *, kiln_slice, kiln_slice, uint32_t);
    ftk_status (*put_many)(kiln_txn *, struct tree *, const struct logged_batch *, size_t *);
    ftk_status (*delete_key)(kiln_txn *, struct tree *, kiln_slice);
    ftk_status (*delete_many)(kiln_txn *, struct tree *, const kiln_slice *, size_t, uint64_t *);
    ftk_status (*key_change)(kiln_txn *, struct tree *, kiln_slice, struct feed_operation);
    ftk_status (*range_delete)(kiln_txn *, struct tree *, kiln_slice, kiln_slice,
                               struct feed_operation);
    ftk_status (*bulk_built)(kiln_txn *, struct tree *);
    ftk_status (*coll_rename)(kiln_txn *, struct tree *, struct feed_operation);
    ftk_status (*coll_drop)(kiln_txn *, struct tree *, struct feed_operation);
    ftk_status (*mode_read)(kiln_txn *, kiln_coll, uint32_t *);
    ftk_status (*mode_set)(kiln_txn *, kiln_coll, kiln_container, uint32_t);
    ftk_status (*record_stage)(kiln_txn *, const struct feed_record *);
    void (*keep)(kiln_txn *);
    ftk_status (*container_renamed)(kiln_txn *, kiln_coll, kiln_container);
    ftk_status (*fields_changed)(kiln_txn *, kiln_coll, kiln_container);
    ftk_status (*commit)(kiln_txn *);
    ftk_status (*purge)(kiln_db *);
    ftk_status (*keeps_deleted)(kiln_db *, bool *);
    ftk_status (*check)(kiln_txn *, const struct extension_check_calls *);
    ftk_status (*repair)(kiln_txn *, bool);
};
extern const struct feed_hooks feed_hooks;

#endif
