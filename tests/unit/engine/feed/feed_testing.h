/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/feed/feed_testing.h -- helpers for the tests of the change feed. */
#ifndef TESTS_FEED_TESTING_H
#define TESTS_FEED_TESTING_H

#include "engine/feed/feed.h"
#include "internal/kiln_frontend.h"
#include "tests/unit/engine/engine_testing.h"

/* The sources are the container "r" and the collection "k". */
static inline kiln_feed_options
sources_options(uint32_t flags, const char *position)
{
    static const char *const containers[] = {"r"}, *const collections[] = {"k"};

    return (kiln_feed_options){
        sizeof(kiln_feed_options), flags, 0, containers, 1, collections, 1, position};
}

static inline kiln_container
container_of(kiln_txn *txn, const char *name)
{
    kiln_container container = 0;

    if (kiln_container_find(txn, name, &container) != KILN_OK)
        OK(kiln_container_define(txn, name, &container));
    return container;
}

static inline void
sources_set(kiln_db *db, uint32_t mode)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);
    kiln_field field;

    OK(kiln_field_define(txn, "n", KILN_INT, &field));
    OK(kiln_coll_feed(txn, engine_coll(txn, "k"), mode));
    OK(kiln_container_feed(txn, container_of(txn, "r"), mode));
    OK(kiln_txn_commit(txn));
}

static inline kiln_feed *
reader_open(kiln_db *db, uint32_t flags, const char *position)
{
    const kiln_feed_options options = sources_options(flags, position);
    kiln_feed *feed = NULL;

    OK(kiln_feed_open(db, &options, &feed));
    return feed;
}

static inline kiln_feed_info
info_of(kiln_db *db)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);
    kiln_feed_info info = KILN_FEED_INFO_INIT;

    OK(kiln_feed_describe(txn, 0, 0, &info));
    kiln_txn_abort(txn);
    return info;
}

#endif
