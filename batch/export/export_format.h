/* SPDX-License-Identifier: Apache-2.0 */
/*
 * batch/export/export_format.h -- every byte of the stream of kiln export.  It knows nothing
 * of pages or of how records are stored, so it carries a database from one file format to the next.
 *
 * Integers are little-endian; "varint" is LEB128; "string" is a varint size and so many bytes.
 *
 * 1. The stream is a header and frames.
 *
 *      OFFSET SIZE FIELD      MEANING
 *      0      8    magic      "kilnexpt"
 *      8      4    version    1; 2 with local fields, 3 with transforms, 4 for dictionary format 2,
 *                             5 with compression, 6 with settings, 7 with lists of columns
 *      12     4    reserved   zero
 *
 *    A frame:
 *      0      4    size       of its payload, at most EXPORT_FRAME_BYTES_MAX; 0: the end mark
 *      4      8    checksum   XXH3 64 of the payload; the seed is size plus the checksum of the
 *                             frame before, for the first frame that of the header with seed 0
 *      12     size payload
 *
 *    So a frame that is changed, missing, repeated or out of its place is noticed.  Nothing follows
 *    the end mark.
 *
 * 2. The payloads, joined, are a varint, the number of all pairs, records and indexes; then
 *    entries, each a varint kind and what is listed here; then a varint 0.  Fields and containers
 *    are known by their place among those of the stream, from 1, and come before their first use.
 *
 *      KIND           FOLLOWS
 *      1 field        string name, varint type (kiln_type); a shared field
 *      2 collection   string name; for each pair in ascending order: string key, string value;
 *                     varint 0
 *      3 container    string name; from version 2 on a varint, the number of its local fields, and
 *                     for each string name, varint type;
 *                     varint the highest id ever, varint 1 if it keeps versions and
 *                     else 0, then if so varint the highest version of a deleted record; items, its
 *                     defaults; for each record: varint its id minus that of the record before (or
 *                     minus 0), varint its version if they are kept, items; varint 0
 *      4 index        string name, varint container (0: all), varint flags (1 unique), varint state
 *                     (0 ready, 1 to be built in the background, 2 suspended), varint number
 *                     of parts; for each: varint flags (1 descending, 2 required; from version 3
 *                     on 4 transformed), varint length of the path, so many varint fields, varint
 *                     field, and if it is transformed string name of the transform
 *      5 expiry       from version 6 on, after the indexes: string name of a container, varint
 *                     field, varint delay in seconds
 *      6 key feed     from version 6 on, after the data: string name of a collection, varint mode
 *                     of its change feed (1 on, 2 with old values)
 *      7 record feed  the same for a container
 *      8 feed limits  before those: string "feed", varint seconds, varint bytes
 *
 * 3. Items: for each a varint field and its value; then a varint 0.
 *
 *      TYPE             VALUE
 *      text, bytes      string
 *      int, date-time   varint, zigzag (0, -1, 1, -2 ... are 0, 1, 2, 3 ...)
 *      double           8 bytes, IEEE 754 binary64
 *      bool             varint 0 or 1
 *      group            items
 *      any              varint type, and such a value
 *
 * 4. From version 4 on, 16 is added to the type of a computed field, and 32 to that of an inferred
 *    one.  An item begins with twice its field, plus 1 for a mark (kiln_json.h).  The value of a
 *    mark is varint kind and string text.
 *
 * 5. In any version, the collection EXPORT_PARTITION_KEYS may list partition keys.  A key is
 *    EXPORT_PARTITION_KEY_PREFIX and a container's name, and its value is the field's name.
 *
 * 6. From version 5 on, a varint follows the name of a collection or container: 1 if its values are
 *    to be stored compressed, else 0.  The values in the stream are plain.
 *
 * 7. From version 7 on, 64 is added to the type of a field that some container has widened for
 *    itself.  That type is the one in the other containers, and its values are written as for the
 *    type any.  The local fields of a container are followed by its columns (kiln_columns.h): for
 *    each a varint field, type, flags, origin and first id; then a varint 0.  A nested one is
 *    written only if the container has set its type.
 */
#ifndef EXPORT_FORMAT_H
#define EXPORT_FORMAT_H

#include <assert.h>
#include <stddef.h>
#include <stdint.h>

#define EXPORT_MAGIC "kilnexpt"
#define EXPORT_PARTITION_KEYS "kiln.partition" /* every release omits it from partitions */
#define EXPORT_PARTITION_KEY_PREFIX "key "
#define EXPORT_VERSION_FIRST 1u
#define EXPORT_VERSION_LOCAL_FIELDS 2u
#define EXPORT_VERSION_TRANSFORMS 3u
#define EXPORT_VERSION_ANY 4u
#define EXPORT_VERSION_COMPRESSION 5u
#define EXPORT_VERSION_SETTINGS 6u
#define EXPORT_VERSION_COLUMNS 7u
#define EXPORT_VERSION 7u /* the one that is written */
/* Small enough to be summed and copied while it is in the processor's cache. */
#define EXPORT_FRAME_BYTES_MAX (256u << 10)

struct export_header {
    uint8_t magic[8];
    uint8_t version[4];
    uint8_t reserved_12[4];
};
static_assert(sizeof(struct export_header) == 16, "frozen");
static_assert(offsetof(struct export_header, version) == 8, "frozen");

struct export_frame {
    uint8_t size[4];
    uint8_t checksum[8];
};
static_assert(sizeof(struct export_frame) == 12, "frozen");
static_assert(offsetof(struct export_frame, checksum) == 4, "frozen");

enum { /* frozen */
       EXPORT_END = 0,
       EXPORT_FIELD = 1,
       EXPORT_COLLECTION = 2,
       EXPORT_CONTAINER = 3,
       EXPORT_INDEX = 4,
       EXPORT_EXPIRY = 5,
       EXPORT_KEY_FEED = 6,
       EXPORT_RECORD_FEED = 7,
       EXPORT_FEED_LIMITS = 8
};
enum { EXPORT_FIELD_COMPUTED = 16, EXPORT_FIELD_INFERRED = 32 };      /* frozen */
enum { EXPORT_FIELD_NARROW = 64 };                                    /* frozen */
enum { EXPORT_PART_TRANSFORMED = 4 };                                 /* frozen */
enum { EXPORT_READY = 0, EXPORT_BUILDING = 1, EXPORT_SUSPENDED = 2 }; /* frozen */

#endif
