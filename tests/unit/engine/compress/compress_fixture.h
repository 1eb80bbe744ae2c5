/* SPDX-License-Identifier: Apache-2.0 */
/* tests/unit/engine/compress/compress_fixture.h -- a series of texts in the collection "texts". */
#ifndef TESTS_UNIT_ENGINE_DB_COMPRESS_FIXTURE_H
#define TESTS_UNIT_ENGINE_DB_COMPRESS_FIXTURE_H

#include "tests/support/compress_testing.h"
#include "tests/unit/engine/engine_testing.h"

enum { TEXT_BYTES = 240 };

static inline kiln_coll
texts_coll(kiln_txn *txn)
{
    return engine_coll(txn, "texts");
}

static inline void
texts_put(kiln_txn *txn, uint64_t from, uint64_t to)
{
    const kiln_coll coll = texts_coll(txn);
    uint8_t key[8], text[TEXT_BYTES];

    for (uint64_t i = from; i < to; i++) {
        engine_key(i, key);
        compress_text(i, text, sizeof(text));
        OK(kiln_put(txn, coll, key, sizeof(key), text, sizeof(text), 0));
    }
}

static inline bool
is_text(kiln_slice value, uint64_t i)
{
    uint8_t text[TEXT_BYTES];

    compress_text(i, text, sizeof(text));
    return value.size == sizeof(text) && memcmp(value.data, text, sizeof(text)) == 0;
}

static inline kiln_slice
text_get(kiln_txn *txn, uint64_t i)
{
    kiln_slice value;
    uint8_t key[8];

    engine_key(i, key);
    OK(kiln_get(txn, texts_coll(txn), key, sizeof(key), &value));
    return value;
}

static inline void
texts_expect(kiln_db *db, uint64_t count)
{
    kiln_txn *txn = engine_begin(db, KILN_READ);

    for (uint64_t i = 0; i < count; i++)
        REQUIRE_MSG(is_text(text_get(txn, i), i), "text %llu", (unsigned long long)i);
    kiln_txn_abort(txn);
}

/* One transaction sets the mode, and then puts the texts [from, to). */
static inline void
texts_commit(kiln_db *db, uint32_t mode, uint64_t from, uint64_t to)
{
    kiln_txn *txn = engine_begin(db, KILN_WRITE);

    OK(kiln_coll_compress(txn, texts_coll(txn), mode));
    texts_put(txn, from, to);
    OK(kiln_txn_commit(txn));
}

static inline kiln_compression_info
texts_info(kiln_db *db, uint32_t measure)
{
    kiln_compression_info info = KILN_COMPRESSION_INFO_INIT;
    kiln_txn *txn = engine_begin(db, KILN_READ);

    OK(kiln_coll_compression(txn, texts_coll(txn), measure, &info));
    kiln_txn_abort(txn);
    return info;
}

/* Without a dictionary, the texts shrink by less than a quarter. */
static inline void
texts_expect_compressed(kiln_db *db, uint64_t count)
{
    const kiln_compression_info info = texts_info(db, KILN_MEASURE_ALL);

    CHECK(info.enabled && !info.pending && info.dictionary_bytes > 0);
    CHECK_EQ(info.plain_bytes, count * TEXT_BYTES);
    CHECK_MSG(info.stored_bytes < info.plain_bytes / 4, "%llu of %llu bytes",
              (unsigned long long)info.stored_bytes, (unsigned long long)info.plain_bytes);
    texts_expect(db, count);
}

#endif
