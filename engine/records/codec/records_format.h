/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/codec/records_format.h -- every byte that the records part of the engine stores.
 *
 * Integers are little-endian unless a table says BE (big-endian).  "varint" is LEB128 (ftk/bytes.h)
 * in its shortest form; a longer form is corrupt.  Values marked frozen never change their meaning.
 *
 * 1. Collections.  Names that begin with byte 01 belong to kiln.
 *
 *      NAME                HOLDS
 *      01 "dict"           the dictionary (2)
 *      01 "tasks"          work that is left for later (7); there only while it has a row
 *      01 "c" <decimal>    the records of container <number> (3)
 *      01 "p" <decimal>    the parts of its large records (3); made when it is first needed
 *      01 "i" <decimal>    the entries of index <number> (5); values are empty
 *
 * 2. Dictionary rows.  Key: one byte of kind, then the number (BE 32).  Numbers start at 1, are
 *    given out ascending and never again.
 *
 *      KIND  KEY SIZE  ROW
 *      00    1         header
 *      'C'   5         container
 *      'F'   5         field
 *      'I'   5         index
 *      'L'   5         columns of the container with this number (from DICT_FORMAT_COLUMNS on)
 *      'S'   5         settings of the container with this number; none: no versions, no defaults
 *      'T'   5         traits of the index with this number (from data format 6 on); none: all
 *      'T'   5         with DICT_INFERRED_BIT in the number: the type of the field with the other
 *                      bits as its number is inferred.  The row is a traits row with all bits set.
 *      'V'   5         fills of the container with this number (from DICT_FORMAT_PATHS on)
 *
 *    Header row, 32 bytes:
 *      OFFSET SIZE FIELD            MEANING
 *      0      4    format           DICT_FORMAT_FIRST to DICT_FORMAT; each only adds to the one
 *                                   before.  DICT_FORMAT_COLUMNS: every container has a list.
 *                                   DICT_FORMAT_PATHS: see column_list_format
 *      4      4    field_gaps       so many numbers below field_next that no field has
 *      8      8    version          grows by one with every change of the dictionary
 *      16     4    field_next       the next number of a field ...
 *      20     4    container_next   ... of a container ...
 *      24     4    index_next       ... of an index
 *      28     4    reserved         zero
 *
 *    Container row:
 *      0      1    form             DICT_ROW_FORM
 *      1      1    flags            zero
 *      2      1    name_bytes       1..255
 *      3      n    name             UTF-8, no control characters
 *
 *    Field row:
 *      0      1    form             DICT_ROW_FORM
 *      1      1    flags            1 dropped: it has no name, and readers skip its items;
 *                                   2 local to a container (from data format 5 on); never both;
 *                                   4 computed, only with 2; 8 narrow, only with the type any:
 *                                   its columns have the base type, or that of their traits
 *      2      1    type             kiln_type (frozen: 1 text, 2 int, 3 double, 4 bool, 5 bytes,
 *                                   6 date-time, 7 group), or 8 any plus 16 times its base type
 *      3      1    name_bytes
 *      4      n    name
 *      4+n    4    container        of a local field only
 *
 *    Index row:
 *      0      1    form             DICT_ROW_FORM; DICT_INDEX_FORM_TEXT if a part has a transform
 *      1      1    state            0 ready, 1 building, 2 suspended, 3 failed (7)
 *      2      1    flags            1 unique; 2 it was ready, and is being rebuilt; 4 total
 *                                   (kiln_frontend.h), from DICT_FORMAT_TOTAL on
 *      3      1    part_count       1..16
 *      4      2    text_limit       bytes of key that one text or bytes part may take (4)
 *      6      2    test_count       of its condition, 0..64; 0 unless it is total
 *      8      4    container        0: all containers
 *      12     4    reserved         zero
 *      16     8    position         zero: how far a build has come is in its task (7)
 *      24     1    name_bytes
 *      25     n    name
 *      25+n        part_count parts, each:
 *                  flags       1 byte: 1 descending, 2 required
 *                  transformed 1 byte: 0, or 1 if the last three follow (from data format 6 on)
 *                  path_count  1 byte: 0..32
 *                  path        path_count varints, fields of the groups from the top level down
 *                  field       varint
 *                  transform   1 byte of size, 1..63, and its name (kiln_transforms.h)
 *                  version     1 byte of size, 0..31, and its version, in printable ASCII
 *                  digest      8 bytes (engine/text/text_transform.h); 0: the entries are lost
 *                  then test_count tests (kiln_frontend.h), each:
 *                  op          1 byte: 1 to 6 (=, <>, <, <=, >, >=), 11 exists, 34 is missing
 *                  or_next     1 byte: 1 if the next test is an alternative, else 0
 *                  field       varint
 *                  type        of a comparison only, as the next one: 1 byte, 1..6
 *                  value       text, bytes: a varint of size, and the bytes; else 8 bytes
 *
 *    Columns row (dict/column_list.h):
 *      0      1    form             DICT_ROW_FORM; DICT_COLUMNS_FORM_VACANT if a path is vacant
 *      1      1    flags            1 it is complete
 *      2           count            a varint
 *                  count paths, each:
 *                  field       varint
 *                  place       varint: twice the number of its parent, plus 1 if it is repeated,
 *                              8192 if it is tabular (if nested: of type any), and 16384 if vacant
 *                  first id    varint: see kiln_column_info
 *                  then traits up to the end, each:
 *                  field       varint
 *                  type, flags and origin (kiln_columns.h), 1 byte each
 *
 *    Settings row:
 *      0      1    form             DICT_ROW_FORM
 *      1      1    flags            1 the container keeps versions
 *      2      n    defaults         a record body (3) of up to KILN_DEFAULTS_BYTES_MAX bytes
 *
 *    Fills row (codec/record_fills.h):
 *      0      1    form             DICT_ROW_FORM
 *      1      1    count            1..DICT_FILLS_MAX
 *      2           count entries, each:
 *                  last_id     8 bytes: the highest id that the fill covers
 *                  offset      2 bytes: of its item, among the items
 *                  then the items (3), one for each entry
 *
 *    Traits row.  Bit n stands for part n.  A bit may be set without need, but never be missing:
 *      0      1    form             DICT_ROW_FORM
 *      1      2    repeated         a record has several values
 *      3      2    truncated        a text is too long for the key
 *      5      2    altered          the key does not give a value back: -0.0, or a NaN
 *
 * 3. Container.  Key: the record id, BE 64, 1 or more.  Value:
 *
 *      [01 version]  a varint, 1 or more; only where versions are kept, and there 1 when absent
 *      body, or 02 and a directory (below)
 *
 *    or else 03, one byte with the number of the fills that the body includes, and the body.
 *
 *    Key 0 is no record: its value is a varint, the highest id ever given out; it is written when
 *    the record with that very id is deleted, so that ids are never given out twice.  The next id
 *    is
 *    one above the larger of that value and the last key.
 *
 *    Record body: items one after the other, up to the end of the value.  An item:
 *
 *      header    1 byte: field code (high 4 bits), length code (low 4 bits)
 *      field     field code 15 only: varint, the field's number, 15 or more
 *      length    length code 14: varint, payload bytes, 14 or more;
 *                length code 15: varint, bytes of the group's items
 *      payload
 *
 *      FIELD CODE    MEANING
 *      0             the marks 01 to 03 at the beginning of a value; in a body, a mark (below)
 *      1..14         the field's number
 *      15            the number follows
 *      LENGTH CODE
 *      0..13         payload bytes
 *      14            payload bytes follow
 *      15            a group
 *
 *      TYPE          PAYLOAD
 *      text          UTF-8
 *      bytes         as they are
 *      int           zigzag (0, -1, 1, -2 ... = 0, 1, 2, 3 ...), little-endian, no zero bytes at
 *                    the end: 0 has no payload
 *      date-time     as int: microseconds since 1970-01-01 UTC
 *      bool          false: none; true: 01
 *      double        IEEE 754 binary64, BE, no zero bytes at the end: 0.0 has no payload, 1.0 is 3f
 *      f0 group         items
 *
 *    A field's type is in the dictionary, so an item does not repeat it.  A field of type any has a
 *    *base type*: the one that it had before it was widened, or else text.  Groups and values of
 *    the base type are stored as above.  Every other value is *boxed*: it has the header of a
 *    group, and then the byte 00, its type, and its payload.
 *
 *    A mark (kiln_json.h) has field code 0.  Its payload is its kind (1 byte), its field (4 bytes)
 *    and its text.  A body with marks is never stored in parts.
 *
 *    Parts.  A large body is cut between top-level items.  Key of a part: the record id and the
 *    part's number, BE 64 each, 1 or more; value: its items.  The body is the parts one after the
 *    other, in the order of the directory, which has an entry for each, and one at least:
 *
 *      number    varint
 *      units     varint: the part's bytes in units of RECORD_PART_UNIT, rounded up
 *      items     varint: its items at all depths
 *      size      varint: bytes of the runs
 *      runs      its top-level fields, ascending.  A varint: twice the distance from the last field
 *                of the run before (from 0), plus 1 when two varints follow: so many fields in a
 *                row, each of which occurs so often.  Without them it is one field, once.
 *
 *    Where versions are kept, the key of 16 zero bytes has 8 bytes: the highest version that a
 *    deleted record had.
 *
 * 4. Key parts.  Each encoding is free of prefixes (no encoding is the beginning of another) and
 *    compares as its value does, bytewise.  A descending part has every byte inverted.  A missing
 *    value sorts below all values (above, in a descending part).
 *
 *      text, bytes   each byte b > 02 as it is; 00, 01, 02 as 02 01, 02 02, 02 03; then 01.
 *                    When that, without the 01, is longer than text_limit - 10: as many bytes as
 *                    fit in text_limit - 10, then 02 00 (truncated: above everything that fits),
 *                    then XXH3 64 of the whole text, seed 0, BE: so that texts which begin alike
 *                    have different keys, in no particular order among themselves.
 *                    missing: 00
 *      int,          -32..191: one byte, 10 + value + 32 (hexadecimal 10 = -32, ef = 191).
 *      date-time     above: f0 + k - 1, then the value in k bytes, BE, k the least possible.
 *                    below: 10 - k, then the k low bytes of the two's complement, BE, k the least
 *                    for which -value - 1 fits in k bytes.
 *                    missing: 00
 *      double        8 bytes, BE: the bits, with all inverted when the sign is set and else the
 *                    sign alone; -0.0 counts as 0.0; every NaN is ff f8 00 00 00 00 00 00, above
 *                    infinity. missing: 00 00
 *      bool          01 false, 02 true; missing: 00
 *      any           a number from -2^63 to below 2^63: its floor as an int, then 00 if it is
 *                    whole, or else 01 and the double.  Below these: 01 and the double.  Above
 *                    them, and NaN: f8 and the double.  f9 and a text, fa and bytes, fb and a bool,
 *                    fc and a date-time; fd for a group.  missing: 00
 *
 *    Number (of containers and record ids), the least class that holds it:
 *      FIRST BYTE    BYTES AFTER    NUMBERS FROM
 *      00..0f        0              0
 *      10..1f        1              16
 *      20..bf        2              4,112
 *      c0..f7        3              10,489,872
 *      f8..fb        4              950,013,968
 *      fc            5              18,129,883,152
 *      fd            6              1,117,641,510,928
 *      fe            8              282,592,618,221,584
 *      ff            never
 *    The number minus the first number of its class, BE, added to the first byte.
 *
 * 5. Index.  Key: the parts in order (4); the container's number when the index is over all
 *    containers; the record id (both as "number").  Value: empty.
 *
 * 6. Position of a cursor of an index, which programs keep (kiln_index_cursor_position).
 *      OFFSET SIZE FIELD            MEANING
 *      0      4    checksum         the low 32 bits of XXH3 64 of all that follows; bit n of
 *                                   the seed says that part n is of type any
 *      4      1    form             INDEX_POSITION_FORM
 *      5      1    side             0 no place (and no key), 1 before the key, 2 at it, 3 behind it
 *      6      4    index            its number
 *      10     n    key              up to 1024 bytes, compared with the keys of the index (5)
 *
 * 7. Tasks.  Key: one byte of kind, then a number (BE 32).
 *
 *      KIND  NUMBER     TASK
 *      'B'   index      build it; or, when that has failed, say why and free its entries
 *      'C'   container  it is dropped: free its collection
 *      'I'   index      it is dropped: free its collection
 *      'L'   zero       complete the lists of columns
 *      'P'   container  it is dropped: free the collection of its parts
 *      'S'   zero       sweep the items of dropped fields out of the records
 *
 *      OFFSET SIZE FIELD            MEANING
 *      0      1    form             TASK_ROW_FORM
 *      1      1    failure          kiln_status of a failed build (frozen: 2, 7, 13, 19); else zero
 *      2      1    reason_bytes     zero without a failure
 *      3      1    reserved         zero
 *      4      4    container        done are the records of lower containers ...
 *      8      4    container_last   higher ones had no record when the task began
 *      12     4    reserved         zero
 *      16     8    id               ... and those of `container` up to this id
 *      24     8    id_last          records above it are younger than the task; zero: not known yet
 *      32     8    round            the version of the dictionary when the task began
 *      40     8    done             records up to `container` and `id`
 *      48     8    shown            `done`, and a share of the run that is under way
 *      56     8    total            records when the task began; 'C', 'I', 'P': keys
 *      64     n    reason           UTF-8
 */
#ifndef ENGINE_RECORDS_FORMAT_H
#define ENGINE_RECORDS_FORMAT_H

#include <assert.h>
#include <stdint.h>

#include "kiln.h"

/* 1. */
#define RECORDS_NAME_BYTE "\x01"
#define DICT_COLLECTION RECORDS_NAME_BYTE "dict"
#define DICT_COLLECTION_BYTES 5

/* 2. */
#define DICT_FORMAT_FIRST 1u
#define DICT_FORMAT_ANY 2u
#define DICT_FORMAT_TOTAL 3u
#define DICT_FORMAT_COLUMNS 4u
#define DICT_FORMAT_PATHS 5u
#define DICT_FORMAT DICT_FORMAT_PATHS
#define DICT_COLUMNS_COMPLETE 1u
#define DICT_COLUMNS_FORM_VACANT 2u
#define DICT_INFERRED_BIT 0x80000000u
#define DICT_ROW_FORM 1u
#define DICT_INDEX_FORM_TEXT 2u
#define DICT_INDEX_REBUILDING 2u
#define DICT_INDEX_TOTAL 4u

enum {
    DICT_KIND_HEADER = 0,
    DICT_KIND_CONTAINER = 'C',
    DICT_KIND_FIELD = 'F',
    DICT_KIND_INDEX = 'I',
    DICT_KIND_COLUMNS = 'L',
    DICT_KIND_SETTINGS = 'S',
    DICT_KIND_TRAITS = 'T',
    DICT_KIND_FILLS = 'V'
};
enum {
    DICT_INDEX_READY = 0,
    DICT_INDEX_BUILDING = 1,
    DICT_INDEX_SUSPENDED = 2,
    DICT_INDEX_FAILED = 3
};
static_assert(KILN_INDEX_READY == 0 && KILN_INDEX_BUILDING == 1 && KILN_INDEX_SUSPENDED == 2 &&
                  KILN_INDEX_FAILED == 3,
              "frozen");
enum { DICT_FIELD_DROPPED = 1, DICT_FIELD_LOCAL = 2, DICT_FIELD_COMPUTED = 4 };
enum { DICT_FIELD_NARROW = 8 };
enum { DICT_FIELD_BASE_SHIFT = 4 };
enum { DICT_FIELD_OWNER_BYTES = 4 };

/* More numbers than these are not left out: they are given again then. */
#define DICT_FIELD_GAPS_MAX 65536u

struct dict_header_row {
    uint8_t format[4];
    uint8_t field_gaps[4];
    uint8_t version[8];
    uint8_t field_next[4];
    uint8_t container_next[4];
    uint8_t index_next[4];
    uint8_t reserved_28[4];
};
static_assert(sizeof(struct dict_header_row) == 32, "frozen");
static_assert(offsetof(struct dict_header_row, version) == 8, "frozen");
static_assert(offsetof(struct dict_header_row, field_next) == 16, "frozen");

struct dict_container_row {
    uint8_t form;
    uint8_t flags;
    uint8_t name_bytes; /* the name follows */
};
static_assert(sizeof(struct dict_container_row) == 3, "frozen");

struct dict_field_row {
    uint8_t form;
    uint8_t flags;
    uint8_t type;
    uint8_t name_bytes; /* the name follows */
};
static_assert(sizeof(struct dict_field_row) == 4, "frozen");

struct dict_index_row {
    uint8_t form;
    uint8_t state;
    uint8_t flags;
    uint8_t part_count;
    uint8_t text_limit[2];
    uint8_t test_count[2];
    uint8_t container[4];
    uint8_t reserved_12[4];
    uint8_t position[8];
    uint8_t name_bytes; /* the name and the parts follow */
};
static_assert(sizeof(struct dict_index_row) == 25, "frozen");
static_assert(offsetof(struct dict_index_row, container) == 8, "frozen");
static_assert(offsetof(struct dict_index_row, position) == 16, "frozen");

#define DICT_SETTINGS_VERSIONS 1u

struct dict_settings_row {
    uint8_t form;
    uint8_t flags; /* the defaults follow */
};
static_assert(sizeof(struct dict_settings_row) == 2, "frozen");

static_assert(KILN_TEXT == 1 && KILN_INT == 2 && KILN_DOUBLE == 3 && KILN_BOOL == 4 &&
                  KILN_BYTES == 5 && KILN_DATETIME == 6 && KILN_GROUP == 7 && KILN_ANY == 8,
              "frozen");
static_assert(KILN_DESCENDING == 1 && KILN_REQUIRED == 2 && KILN_UNIQUE == 1, "frozen");

struct dict_traits_row {
    uint8_t form;
    uint8_t repeated[2];
    uint8_t truncated[2];
    uint8_t altered[2];
};
static_assert(sizeof(struct dict_traits_row) == 7, "frozen");

enum { DICT_FILLS_MAX = 127, DICT_FILLS_ROW_BYTES_MAX = 4096 };

struct dict_fills_row {
    uint8_t form;
    uint8_t count; /* the entries and the items follow */
};
static_assert(sizeof(struct dict_fills_row) == 2, "frozen");

struct dict_fill_entry {
    uint8_t last_id[8];
    uint8_t offset[2];
};
static_assert(sizeof(struct dict_fill_entry) == 10, "frozen");

/* An index row at its largest: header, name, and parts of 3 bytes, 33 numbers of 5 bytes and a
 * transform of 64 + 32 + 8; then 64 tests of 2 + 5 + 1 + 8 bytes, and their texts. */
#define DICT_ROW_BYTES_MAX (25 + 255 + KILN_INDEX_PARTS_MAX * (3 + 33 * 5 + 104) + 64 * 16 + 1024)
static_assert(sizeof(struct dict_settings_row) + KILN_DEFAULTS_BYTES_MAX <= DICT_ROW_BYTES_MAX,
              "no row is larger");
static_assert(DICT_FILLS_ROW_BYTES_MAX <= DICT_ROW_BYTES_MAX, "no row is larger");

/* 3. */
#define RECORD_MARK_VERSION 1u
#define RECORD_MARK_PARTS 2u
#define RECORD_MARK_FILLS 3u
#define RECORD_PART_KEY_BYTES 16u
#define RECORD_PART_UNIT 4096u
#define RECORD_FIELD_DIRECT_MAX 14u
#define RECORD_FIELD_FOLLOWS 15u
#define RECORD_LENGTH_DIRECT_MAX 13u
#define RECORD_LENGTH_FOLLOWS 14u
#define RECORD_LENGTH_GROUP 15u
#define RECORD_BOX_BYTES 2u         /* before the payload of a boxed value */
#define RECORD_MARK_HEAD_BYTES 5u   /* before the text of a mark */
#define RECORD_BYTES_MAX (1u << 30) /* of a body: offsets are 32 bits in memory, with room to add */
#define RECORD_ITEMS_MAX (1u << 24) /* 16 bytes of memory each: 256 MiB */
#define RECORD_ITEM_HEAD_MAX 11     /* header 1, field 5, length 5 */

/* 4. */
#define KEYCODE_END 0x01u    /* of a text */
#define KEYCODE_ESCAPE 0x02u /* before 00 (truncated) or byte + 1 */
#define KEYCODE_CUT_BYTES 10 /* 02 00 and the checksum, behind a truncated text */
#define KEYCODE_INT_DIRECT 0x10u
#define KEYCODE_INT_DIRECT_LOW (-32)
#define KEYCODE_INT_DIRECT_HIGH 191
#define KEYCODE_INT_ABOVE 0xf0u
#define KEYCODE_DOUBLE_NAN 0xfff8000000000000u
enum { /* the first byte of a value of type any, unless it is that of an int */
       KEYCODE_ANY_LOW = 0x01,
       KEYCODE_ANY_HIGH = 0xf8,
       KEYCODE_ANY_TEXT = 0xf9,
       KEYCODE_ANY_BYTES = 0xfa,
       KEYCODE_ANY_BOOL = 0xfb,
       KEYCODE_ANY_DATETIME = 0xfc,
       KEYCODE_ANY_GROUP = 0xfd
};

/* First numbers of the classes; each is the one before plus what that class holds. */
#define KEYCODE_BASE_1 UINT64_C(16)
#define KEYCODE_BASE_2 (KEYCODE_BASE_1 + (UINT64_C(16) << 8))
#define KEYCODE_BASE_3 (KEYCODE_BASE_2 + (UINT64_C(160) << 16))
#define KEYCODE_BASE_4 (KEYCODE_BASE_3 + (UINT64_C(56) << 24))
#define KEYCODE_BASE_5 (KEYCODE_BASE_4 + (UINT64_C(4) << 32))
#define KEYCODE_BASE_6 (KEYCODE_BASE_5 + (UINT64_C(1) << 40))
#define KEYCODE_BASE_8 (KEYCODE_BASE_6 + (UINT64_C(1) << 48))
static_assert(KEYCODE_BASE_2 == 4112 && KEYCODE_BASE_3 == 10489872, "frozen");
static_assert(KEYCODE_BASE_4 == 950013968, "frozen");

/* Largest encodings. */
#define KEYCODE_NUMBER_BYTES_MAX 9
#define KEYCODE_CONTAINER_BYTES_MAX 5 /* a number of 32 bits */
#define KEYCODE_INT_BYTES_MAX 9
#define KEYCODE_DOUBLE_BYTES 8
#define KEYCODE_TEXT_LIMIT_MIN 16
/* The floor of a fraction has at most 52 bits: 1 + 7 bytes, then 01 and the double. */
#define KEYCODE_ANY_NUMBER_BYTES_MAX 17
static_assert(KEYCODE_ANY_NUMBER_BYTES_MAX <= 1 + KEYCODE_TEXT_LIMIT_MIN, "as long as a text");
/* 16 text parts at their least, all containers: 16 * 16 + 5 + 9 = 270 <= 1024. */
static_assert(KILN_INDEX_PARTS_MAX * KEYCODE_TEXT_LIMIT_MIN + KEYCODE_CONTAINER_BYTES_MAX +
                      KEYCODE_NUMBER_BYTES_MAX <=
                  KILN_KEY_MAX,
              "a key always fits");

/* 6. */
#define INDEX_POSITION_FORM 1u

struct index_position_head {
    uint8_t checksum[4];
    uint8_t form;
    uint8_t side;
    uint8_t index[4]; /* the key follows */
};
static_assert(sizeof(struct index_position_head) == 10, "frozen");

/* 7. */
#define TASK_COLLECTION RECORDS_NAME_BYTE "tasks"
#define TASK_COLLECTION_BYTES 6
#define TASK_ROW_FORM 1u
#define TASK_REASON_MAX 255

enum {
    TASK_KIND_BUILD = 'B',
    TASK_KIND_CONTAINER = 'C',
    TASK_KIND_INDEX = 'I',
    TASK_KIND_COLUMNS = 'L',
    TASK_KIND_PARTS = 'P',
    TASK_KIND_SWEEP = 'S'
};

struct task_row {
    uint8_t form;
    uint8_t failure;
    uint8_t reason_bytes;
    uint8_t reserved_3;
    uint8_t container[4];
    uint8_t container_last[4];
    uint8_t reserved_12[4];
    uint8_t id[8];
    uint8_t id_last[8];
    uint8_t round[8];
    uint8_t done[8];
    uint8_t shown[8];
    uint8_t total[8]; /* the reason follows */
};
static_assert(sizeof(struct task_row) == 64, "frozen");
static_assert(offsetof(struct task_row, container) == 4, "frozen");
static_assert(offsetof(struct task_row, id) == 16, "frozen");
static_assert(offsetof(struct task_row, done) == 40, "frozen");
static_assert(KILN_EXISTS == 2 && KILN_CORRUPT == 7 && KILN_TOOBIG == 13 && KILN_CONSTRAINT == 19,
              "frozen");

#endif
