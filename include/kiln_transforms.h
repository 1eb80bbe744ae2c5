/* SPDX-License-Identifier: Apache-2.0 */
/*
 * kiln_transforms.h -- text transforms: folding, collation, words and trigrams.
 * A part of kiln.h, which is the header to include and has the conventions.
 *
 * A transform maps a text to the keys that stand for it in an index.  Add one to the flags of an
 * index part of type KILN_TEXT.  A collation is a transform that gives exactly one key; it can also
 * be the `collation` of a kiln_path.  The guide is docs/reference/text.md.
 *
 * An index search applies the part's transform to values of type KILN_TEXT and to a prefix.  A
 * value of type KILN_BYTES is taken as a key.  Cursors return the keys, not the original texts;
 * those of a language collation have type KILN_BYTES.
 *
 * Except for kiln_index_search, the functions are thread-safe and need no database.
 */
#ifndef KILN_TRANSFORMS_H
#define KILN_TRANSFORMS_H

#include "kiln.h"

/* clang-format off */ /* laid out by hand */

#ifdef __cplusplus
extern "C" {
#endif

enum { /* the built-in transforms, and their names; 0 is "binary" */
    KILN_NOCASE = 0x100,   /* "nocase": ignores the case of ASCII letters, as SQLite does */
    KILN_CASEFOLD = 0x200, /* "casefold": ignores case in all scripts */
    KILN_UNACCENT = 0x300, /* "unaccent": ignores accents */
    KILN_FOLD = 0x400,     /* "fold": ignores both */
    KILN_WORDS = 0x500,    /* "words": a key for each folded word; not a collation */
    KILN_TRIGRAMS = 0x600, /* "trigrams": a key for each three folded characters; likewise */
    KILN_TRANSFORM_MASK = 0xffff00 /* of kiln_index_part.flags */
};

#define KILN_TRANSFORM_NAME_MAX 63 /* bytes */

/*
 * Find a transform by its name, in any case.  "icu-" followed by a BCP 47 language tag, such as
 * "icu-de" or "icu-en-u-kn", is a language collation, and loads the plug-in libkiln-icu.so.  The
 * number of such a collation is valid only in this process.
 *
 * Returns:
 *   KILN_NOTFOUND     there is no such transform or language
 *   KILN_UNSUPPORTED  the plug-in cannot be loaded
 *   KILN_TOOBIG       the process already uses 512 language collations
 */
KILN_API kiln_status kiln_transform_find(const char *name, uint32_t *transform_out);
/* The name, in lower case and static; NULL if there is no such transform. */
KILN_API const char *kiln_transform_name(uint32_t transform);

/*
 * Compare two UTF-8 texts under a collation.  *order_out is less than, equal to or greater than 0.
 * Returns KILN_INVALID if the transform is not a collation, KILN_UNSUPPORTED or KILN_NOMEM.
 */
KILN_API kiln_status kiln_text_compare(uint32_t collation, kiln_slice a, kiln_slice b,
                                       int *order_out);

/*
 * Does a text match a search pattern?  This is the test of KILN_OP_MATCH.  Case and accents are
 * ignored, and no pattern is malformed:
 *
 *      red fox         both words, in any order
 *      "red fox"       one word directly after the other; so is red-fox
 *      fo*             a word that begins with fo; also at the end of a phrase
 *      red fox OR dog  either side; OR is in capitals
 *
 * A pattern without words matches nothing.
 * Returns KILN_TOOBIG for a pattern of more than KILN_QUERY_WORDS_MAX words, or KILN_NOMEM.
 */
KILN_API kiln_status kiln_text_match(kiln_slice pattern, kiln_slice text, bool *matches_out);

/*
 * Search an index of one container whose first part has words or trigrams.  For words, `text` is a
 * pattern as above.  For trigrams it is a substring, in which case and accents are ignored.
 * kiln_query does the same with KILN_OP_MATCH and KILN_OP_CONTAINS, among other conditions.
 *
 * It writes the ids above `id_after` of the matching records, in ascending order.  *count_inout is
 * the capacity of ids_out, at least 1, and becomes their number.  If it is full, more may follow.
 *
 * Returns:
 *   KILN_INVALID      the index is of another kind
 *   KILN_NOTFOUND     there is no such index
 *   KILN_STATE        the index is not ready
 *   KILN_TOOBIG       the pattern has too many words
 */
KILN_API kiln_status kiln_index_search(kiln_txn *txn, kiln_index index, kiln_slice text,
                                       uint64_t id_after, uint64_t *ids_out, size_t *count_inout);

#ifdef __cplusplus
}
#endif

#endif
