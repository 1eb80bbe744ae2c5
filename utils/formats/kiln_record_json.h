/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_record_json.h -- records as JSON and back; docs/transfer.md has the mapping.
 *
 * A record that is written and read again is the same, item for item and bit for bit, whether the
 * dictionary knows its fields or learns them.
 */
#ifndef UTILS_KILN_RECORD_JSON_H
#define UTILS_KILN_RECORD_JSON_H

#include <jansson.h>
#include <stdbool.h>

#include "ftk/buffer.h"
#include "kiln.h"

/* The JSON of an item that is no group; of type 0, null.  NULL: memory was refused. */
json_t *utils_item_to_json(const kiln_item *item);
/* A number, or from 2^53 on a string. */
json_t *utils_id_to_json(uint64_t id);
/* The object of a record, with "$id" and its "$version" unless id is 0.  owner: the caller's.
 * errors: FTK_NOMEM, FTK_NOTFOUND (a field that the dictionary does not know). */
ftk_status utils_record_to_json(kiln_txn *txn, const kiln_record *record, uint64_t id,
                                json_t **object_out);
/* The same of the group that the walk has just given; the walk goes on behind it. */
ftk_status utils_group_to_json(kiln_txn *txn, kiln_walk *walk, const kiln_item *group,
                               json_t **object_out);
/* Add the text of a value, with as few digits as lose nothing.  flags: jansson's, such as
 * JSON_COMPACT.  errors: FTK_NOMEM. */
ftk_status utils_json_write(struct ftk_buffer *out, const json_t *value, size_t flags);
/* Both at once: add the record as one line, with its line feed. */
ftk_status utils_record_line(struct ftk_buffer *out, kiln_txn *txn, const kiln_record *record,
                             uint64_t id);

/* Makes records of texts.  All zero but txn, record and learn; release it after use. */
struct utils_reader {
    kiln_txn *txn;
    kiln_record *record; /* borrowed; what is read goes here */
    bool learn;          /* fields that the dictionary lacks are defined; else they are errors */
    uint64_t id;         /* of the record that was read last; 0: it has none */
    uint64_t version;    /* the same */
    uint64_t line;       /* of an error in the text that was read last, from 1 */
    uint64_t column;     /* in characters, from 1 */
    struct ftk_buffer scratch;
};
void utils_reader_release(struct utils_reader *reader);

/* The field of this name.  type: what it is to be when it is learnt.  errors: FTK_NOTFOUND,
 * FTK_INVALID (the name), and those of kiln_field_define. */
ftk_status utils_reader_field(struct utils_reader *reader, const char *name, kiln_type type,
                              kiln_field *field_out, kiln_type *type_out);
/*
 * Fill reader->record from the text of an object; or append the members of one to the record's open
 * group.  After an error the record is incomplete, and fields may have been learnt.
 * errors: FTK_INVALID, FTK_TOOBIG, FTK_NOMEM, and as above; line and column are set.
 */
ftk_status utils_record_from_json(struct utils_reader *reader, const char *text, size_t size);
ftk_status utils_group_from_json(struct utils_reader *reader, const char *text, size_t size);
/* The first half of utils_record_from_json, for any thread; error may be NULL.  NULL: the text is
 * not JSON, or memory was refused.  owner: the caller's. */
json_t *utils_json_parse(const char *text, size_t size, json_error_t *error);
/* The second half; of NULL, both. */
ftk_status utils_record_from_parsed(struct utils_reader *reader, json_t *parsed, const char *text,
                                    size_t size);

/* Names such as "$id" have a meaning of their own; a field that is called so, or so with more
 * dollar signs, is written with one more.  key: room for KILN_NAME_MAX + 2 bytes. */
#define UTILS_KEY_ID "$id"
ftk_status utils_field_key(kiln_txn *txn, kiln_field field, char *key);
/* The field's name in a key; NULL: the key has a meaning of its own. */
const char *utils_key_name(const char *key);

#endif
