/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/formats/kiln_record_json.h -- the calls of kiln_json.h, with buffers that grow.
 */
#ifndef UTILS_KILN_RECORD_JSON_H
#define UTILS_KILN_RECORD_JSON_H

#include <jansson.h>
#include <stdbool.h>

#include "ftk/buffer.h"
#include "kiln.h"
#include "load/base/kiln_value.h"

/* Append an id: a number, or from 2^53 on a string. */
void utils_id_json(struct ftk_buffer *out, uint64_t id);
/* The same for a report that jansson builds. */
json_t *utils_id_to_json(uint64_t id);
ftk_status utils_record_line(struct ftk_buffer *out, kiln_txn *txn, const kiln_record *record,
                             uint64_t id);

/* Makes records of texts.  All zero but txn, container, record and learn; release it after use. */
struct utils_reader {
    kiln_txn *txn;
    kiln_container container; /* whose fields the names mean; 0: the shared ones */
    kiln_record *record;      /* borrowed; what is read goes here */
    bool learn;           /* fields that the dictionary lacks are defined; else they are errors */
    uint64_t id;          /* of the record that was read last; 0: it has none */
    uint64_t version;     /* the same */
    uint64_t line;        /* of an error in the text that was read last, from 1 */
    uint64_t column;      /* in characters, from 1 */
    struct ftk_buffer scratch;
};
void utils_reader_release(struct utils_reader *reader);

/*
 * Fill reader->record from the text of an object; or append the members of one to the record's open
 * group.  After an error the record is incomplete, and fields may have been learnt.
 * errors: FTK_INVALID, FTK_TOOBIG, FTK_NOMEM, and as above; line and column are set.
 */
ftk_status utils_record_from_json(struct utils_reader *reader, const char *text, size_t size);
ftk_status utils_group_from_json(struct utils_reader *reader, const char *text, size_t size);

/* Names such as "$id" have a meaning of their own; a field that is called so, or so with more
 * dollar signs, is written with one more.  key: room for KILN_NAME_MAX + 2 bytes. */
#define UTILS_KEY_ID "$id"
ftk_status utils_field_key(kiln_txn *txn, kiln_field field, char *key);
/* The field's name in a key; NULL: the key has a meaning of its own. */
const char *utils_key_name(const char *key);

#endif
