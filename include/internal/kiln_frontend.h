/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_frontend.h -- calls of libkiln for kiln's own layers, such as SQL and the bindings.
 * kiln.h has the conventions, and does not include this header.
 */
#ifndef KILN_FRONTEND_H
#define KILN_FRONTEND_H

#include "internal/kiln_columns.h"
#include "internal/kiln_rules.h"
#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Check that a writer can continue the work of an earlier reader, whose kiln_txn_id is given: that
 * nothing was committed between them.  Tasks (kiln_schema.h), merges and compaction do not count.
 *
 * Returns KILN_CONFLICT if something was, and KILN_READONLY for a reader.
 */
KILN_API kiln_status kiln_txn_continues(kiln_txn *txn, uint64_t reader_id);
/* The same, but the deletes of expiry do not count either.  After KILN_OK, a container
 * is unchanged exactly if it has as many records as the reader saw. */
KILN_API kiln_status kiln_txn_follows_expiry(kiln_txn *txn, uint64_t reader_id);
/* As kiln_delete_range, for a range that has exactly `count` keys.  The caller has counted them in
 * a reader that this writer continues.  So the collection keeps its count, and no leaf is read. */
KILN_API kiln_status kiln_delete_counted(kiln_txn *txn, kiln_coll coll, const kiln_slice *low,
                                         const kiln_slice *high, uint64_t count);

/* For SQL's VACUUM.  As kiln_erase, but it keeps the change feed, and a log that a
 * continuous backup holds.  If deleted data may remain in those, it ends with KILN_STATE. */
KILN_API kiln_status kiln_vacuum(kiln_db *db,
                                 int (*progress)(void *context, uint64_t done, uint64_t total),
                                 void *context);

/*
 * Return `status`.  If it is KILN_OK or depends on data, first wait until the commits
 * that the writer has read are confirmed.  If they are not, return an error of kiln_txn_rollback.
 */
KILN_API kiln_status kiln_txn_confirm(kiln_txn *txn, kiln_status status);
/* With `defers`, only the end of the transaction waits for those commits.  It is for a
 * layer that handles errors itself.  Returns the previous setting. */
KILN_API bool kiln_txn_confirm_defer(kiln_txn *txn, bool defers);

/*
 * The bytes that a buffer outside the cache may take: `wanted`, or less if memory is
 * short.  The limits are a quarter of the cache, and 1/12 of what the cache leaves of the machine's
 * memory, the cgroup limit, RLIMIT_AS and RLIMIT_DATA.  Neither is below 1 MiB.
 */
KILN_API size_t kiln_buffer_limit(size_t wanted);

/*
 * A number that identifies the dictionary that the transaction sees.  Within one process, equal
 * stamps mean equal dictionaries, also across databases, rollbacks and aborts.  Equal
 * dictionaries may have different stamps.
 */
KILN_API kiln_status kiln_dictionary_stamp(kiln_txn *txn, uint64_t *stamp_out);

/* A number that every committed change of the dictionary raises.  It is stored. */
KILN_API kiln_status kiln_dictionary_version(kiln_txn *txn, uint64_t *version_out);

/* One version of a dictionary.  It outlives its transaction and its database. */
typedef struct kiln_dictionary kiln_dictionary;

/*
 * Report how the transaction's dictionary differs from an earlier one, in any order.
 *
 * With `field` 0, `each` reports a container that was defined, dropped or renamed, or whose
 * settings or indexes differ.  Container 0 stands for the indexes over all containers.  Otherwise
 * it reports a field that differs, with the container that it is local to, or 0.  `is_new` says
 * that the earlier dictionary lacks the field or, with `field` 0, that only the columns differ
 * (kiln_columns.h).  `each` must not use the transaction, and may see a
 * container more than once.  If `earlier` is NULL, it reports all containers and nothing else.
 *
 * Versions that one process has derived from each other share their entries, so the cost then
 * depends on the differences.  *current_out is owned: free it with kiln_dictionary_release.
 */
KILN_API kiln_status kiln_dictionary_compare(kiln_txn *txn, const kiln_dictionary *earlier,
                                             void (*each)(void *context, kiln_container container,
                                                          kiln_field field, bool is_new),
                                             void *context, kiln_dictionary **current_out);
KILN_API void kiln_dictionary_release(kiln_dictionary *dictionary); /* NULL is fine */

/*
 * List the numbers of some indexes, in ascending order.  The cost does not depend on the
 * other indexes.  With a name, they are those that have it, in any case of its ASCII letters.  With
 * name NULL, they are those over this container and those over all containers.
 *
 * numbers_out needs KILN_CONTAINER_INDEXES_MAX elements; further matches are left out.
 */
#define KILN_CONTAINER_INDEXES_MAX 1024
KILN_API kiln_status kiln_index_numbers(kiln_txn *txn, kiln_container container, const char *name,
                                        kiln_index *numbers_out, uint32_t *count_out);

/*
 * For kiln_index_options.flags.  A *total* index also has an entry for a record that
 * lacks all of its parts.  Only queries see such entries; index cursors and counts leave them out.
 * It needs dictionary format 3, and one container, and has no words or trigrams.
 */
enum { KILN_INDEX_TOTAL = 1 << 30 };

/*
 * One test of an index's *condition*.  Consecutive tests that `or_next` joins are a *clause*.  A
 * record satisfies the condition if it passes some test of every clause.  It passes a comparison if
 * any occurrence of the field does, in the order of KILN_ANY values.
 */
typedef struct kiln_index_test {
    kiln_field field; /* a top-level field */
    uint16_t op;      /* KILN_OP_EQ to KILN_OP_GE; KILN_OP_EXISTS; KILN_OP_NOT: it is missing */
    uint16_t or_next; /* 1 or 0 */
    kiln_datum value; /* of a comparison; not a null, a group or a list */
} kiln_index_test;
#define KILN_INDEX_TESTS_MAX 64
#define KILN_INDEX_TEST_TEXTS_MAX 1024 /* bytes in the values of all tests together */

/*
 * Give an index a condition, make it total, and build it again inside this transaction.
 * With tests it is *partial*: it has entries only for the records that satisfy the condition, and a
 * query uses it only if its filter implies that.  Nothing happens if the index is ready, total and
 * has this condition.  The tests are copied.
 *
 * Returns those of kiln_index_define, and:
 *   KILN_INVALID  a test is malformed, or the index has words or trigrams or no single container
 *   KILN_TOOBIG   a limit above is exceeded
 *   KILN_VERSION  a member of the cluster cannot read dictionary format 3
 */
KILN_API kiln_status kiln_index_restrict(kiln_txn *txn, kiln_index index,
                                         const kiln_index_test *tests, uint32_t test_count);

/*
 * As kiln_record_get, but a large record may lack other top-level fields than these,
 * whose pages are then not read.  With `fields` NULL it is an *outline*: it has all items, but
 * large top-level texts and bytes may be replaced by empty values.  Neither may be stored again.
 */
KILN_API kiln_status kiln_record_get_fields(kiln_txn *txn, kiln_container container, uint64_t id,
                                            const kiln_field *fields, uint32_t field_count,
                                            kiln_record *record);
/* The type and size of the first occurrence of a top-level field, without its value,
 * which is not read if it is large.  A record without the field gives null. */
KILN_API kiln_status kiln_record_measure(kiln_txn *txn, kiln_container container, uint64_t id,
                                         kiln_field field, kiln_datum *measure_out);

/*
 * A hash that identifies the records with ids from id_first to id_last.  Within one
 * process, equal stamps of a range mean equal records.  A change of nearby records may change the
 * stamp too.  It is 0 if the transaction's own changes may lie in the range.  The call reads a few
 * pages, however long the range is.
 */
KILN_API kiln_status kiln_container_stamp(kiln_txn *txn, kiln_container container,
                                          uint64_t id_first, uint64_t id_last, uint64_t *stamp_out);

/* For kiln_container_field_define and kiln_field_info: a local field whose values SQL computes. */
enum { KILN_FIELD_COMPUTED = 4 };

/* Declare whether the transaction's updates from now on change only the computed keys of
 * indexes.  The change feed omits those updates.  A transaction begins with false. */
KILN_API kiln_status kiln_txn_reindexes(kiln_txn *txn, bool reindexes);

/*
 * Check whether storing a record would violate a unique index.  Nothing is stored.  The check sees
 * the transaction's buffered changes and normally leaves them buffered, so it is much cheaper than
 * kiln_records_flush after each record.
 *
 * `id` is the record that this one would replace, whose entries are ignored.  With id 0 the record
 * is new, and the container's defaults count.  Indexes that are not ready are left to the commit.
 *
 * Returns:
 *   KILN_OK          there is no conflict
 *   KILN_EXISTS      another record has the values; the message names the index and the values.
 *                    *other_out is its id, or 0 if it is in another container
 *   KILN_CONSTRAINT  as for kiln_record_add
 *   KILN_READONLY    the transaction is a reader
 */
KILN_API kiln_status kiln_record_check_unique(kiln_txn *txn, kiln_container container, uint64_t id,
                                              const kiln_record *record, uint64_t *other_out);

/*
 * Find the record that kiln_record_check_unique would name, without building a message.
 * With `index` other than 0, only that unique index is searched, and `record` needs only its parts.
 *
 * Returns KILN_NOTFOUND if there is no such record, KILN_STATE if the index is not a ready unique
 * one of the container, or an error of kiln_record_check_unique.
 */
KILN_API kiln_status kiln_record_find_unique(kiln_txn *txn, kiln_container container,
                                             kiln_index index, uint64_t id,
                                             const kiln_record *record, uint64_t *other_out);

/*
 * kiln_record_update, or with `record` NULL kiln_record_delete, for a caller that has
 * the stored record.  `old` must be from kiln_record_get of this id in this transaction, and
 * unmodified.  The record is read again only if the transaction has changed any record since.
 */
KILN_API kiln_status kiln_record_replace(kiln_txn *txn, kiln_container container, uint64_t id,
                                         const kiln_record *old, const kiln_record *record);

/*
 * Give the one top-level value of `value` to all records of a container, without visiting them.
 * No record may have its field.  `first_id` is that of the first record.
 *
 * *is_filled_out is false if the caller must update each record instead, because:
 *   - the field is indexed;
 *   - the container has a change feed or versions, or has had a record that was split;
 *   - it has too many such values; or
 *   - a replica may belong to an earlier release.
 */
KILN_API kiln_status kiln_container_fill(kiln_txn *txn, kiln_container container, uint64_t first_id,
                                         const kiln_record *value, bool *is_filled_out);

/*
 * Delete all records of a container, and count them.  Whole pages are unlinked, and no
 * record is read.  The ids stay used.  After an error nothing has been deleted.
 *
 * Returns KILN_UNSUPPORTED if the container keeps versions, or has an index that is not ready or
 * covers all containers.  Otherwise the errors are those of kiln_delete_range.
 */
KILN_API kiln_status kiln_container_clear(kiln_txn *txn, kiln_container container,
                                          uint64_t *count_out);

/*
 * Declare that the caller will probably stop after this many rows of each later run; 0: after all.
 * The planner then prefers an index that gives the order to a sort.  Unlike a limit, it does not
 * change the result.
 */
KILN_API void kiln_query_expect(kiln_query *query, uint64_t rows);
/* A flag of an order key of a query without groups: null sorts above every value. */
enum { KILN_ORDER_NULL_HIGH = 1 << 30 };
/* A flag of a selected column of such a query: a large text or bytes may be left unread,
 * and is then returned as an empty text or bytes. */
enum { KILN_SELECT_OUTLINE = 1 << 29 };
/* A flag of a query: for its filter and order, a field whose first occurrence is a NaN
 * is missing.  A column may be either.  No parameter may be a NaN.  Only EXISTS may have NOT. */
enum { KILN_QUERY_NAN_MISSING = 1 << 30 };

/*
 * A *mark* keeps what a JSON document says beyond the occurrences of its fields.  The elements of
 * an array are occurrences, at any level of nesting, so {"a":[[1],null]} is the items
 *
 *     OPEN  OPEN  a=1  CLOSE  NULL  CLOSE
 *
 * A plain array of two or more values needs no marks.  Walks, paths, indexes and queries skip them.
 * An edit of all occurrences of a field (KILN_EVERY) also removes its marks.
 *
 * A mark is an item of type KILN_MARK.  `integer` is its kind, and `field` is the field of its
 * member.  That is 0 for a member without a value whose key names no field; it begins with a KEY.
 * A KILN_EDIT_REMOVE whose only item is that KEY removes such a member.  Its path names the group.
 */
enum {
    KILN_MARK_OPEN = 1,   /* an array begins */
    KILN_MARK_CLOSE = 2,  /* it ends */
    KILN_MARK_NULL = 3,
    KILN_MARK_KEY = 4,    /* `data` is the key of the next value or array */
    KILN_MARK_LITERAL = 5 /* `data` is how the item before it was written */
};
#define KILN_MARK ((kiln_type)9)

/* kiln_record_items with the marks.  kiln_record_append and edits accept such items. */
KILN_API kiln_status kiln_record_items_marked(const kiln_record *record, kiln_item *items_out,
                                              size_t capacity, size_t *count_out);

/* A phrase of a search pattern (kiln_text_match): one word, or several that follow each other. */
typedef struct kiln_phrase {
    kiln_slice pattern;   /* a pattern for this phrase alone, borrowed from the whole one */
    uint64_t occurrences; /* in the text */
    uint32_t alternative; /* from 0.  A text matches if it has all phrases of one alternative */
    uint32_t reserved;    /* zero */
} kiln_phrase;

/*
 * List the phrases of a search pattern, and count their occurrences and all words in a text.  These
 * are the inputs of a relevance score.  The pattern and the text may be empty.  phrases_out needs
 * KILN_QUERY_WORDS_MAX elements.  The call is thread-safe and needs no database.
 *
 * Returns KILN_TOOBIG for a pattern of more than KILN_QUERY_WORDS_MAX words, or KILN_NOMEM.
 */
KILN_API kiln_status kiln_text_phrases(kiln_slice pattern, kiln_slice text,
                                       kiln_phrase *phrases_out, uint32_t *phrase_count_out,
                                       uint64_t *word_count_out);

/* Replace the kiln_options.cache_bytes of an open database.  Returns KILN_INVALID. */
KILN_API kiln_status kiln_db_cache_set(kiln_db *db, uint64_t cache_bytes);

/* As kiln_stat.encrypted, but it takes no time. */
KILN_API bool kiln_db_is_encrypted(const kiln_db *db);

/* Set what kiln_record_version returns, for a record that was read from another database. */
KILN_API void kiln_record_version_set(kiln_record *record, uint64_t version);

/* Has this process opened an encrypted database?  Any temporary file may then hold its data. */
KILN_API bool kiln_temp_must_encrypt(void);

/* A hash that every change of a database's secret alters.  It reads the header without a
 * lock or a key.  It is 0 if the database is not encrypted, or its header cannot be read. */
KILN_API uint64_t kiln_secret_stamp(const char *path);

/* A callback for kiln_secret, whose context is the key itself. */
KILN_API kiln_status kiln_secret_key_copy(void *key, uint8_t *key_out);

/*
 * A file without a name in $TMPDIR, /var/tmp or /tmp, which one thread uses at a time.
 * With `encrypts`, or if kiln_temp_must_encrypt, it is encrypted with a random key.
 *
 * A write or truncation past the end appends zeros.  A read past the end is KILN_IO.  The calls
 * return KILN_IO, KILN_NOSPACE, KILN_NOMEM, or KILN_UNSUPPORTED if encryption finds no OpenSSL 3.
 */
typedef struct kiln_temp kiln_temp;
KILN_API kiln_status kiln_temp_open(bool encrypts, kiln_temp **temp_out);
KILN_API void kiln_temp_close(kiln_temp *temp); /* NULL is fine */
KILN_API uint64_t kiln_temp_size(const kiln_temp *temp);
KILN_API kiln_status kiln_temp_read(kiln_temp *temp, void *bytes, size_t size, uint64_t offset);
KILN_API kiln_status kiln_temp_write(kiln_temp *temp, const void *bytes, size_t size,
                                     uint64_t offset);
KILN_API kiln_status kiln_temp_truncate(kiln_temp *temp, uint64_t size);

#ifdef __cplusplus
}
#endif

#endif
