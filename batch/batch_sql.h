/* SPDX-License-Identifier: Apache-2.0 */
/* batch/batch_sql.h -- the values and limits of KILN.SQL, which the client shares. */
#ifndef BATCH_SQL_H
#define BATCH_SQL_H

#include "batch/batch.h"
#include "kiln_sql.h"

enum { BATCH_SQL_MEMORY_MAX = 64 << 20 }; /* kiln_sql_options.memory_bytes_max */
/* A continuation of SQLPAGE with an id, and the number of records in the next range. */
enum { BATCH_SQL_RANGE_AFTER = 'r' };
/* SQLPAGE's statement may begin with this comment, which has its 'now' in Unix milliseconds. */
#define BATCH_SQL_NOW "/*now "
/* A text that begins with this comment takes *packed rows*: each is one verbatim string of binary
 * values (docs/internals/wire.md). */
#define BATCH_SQL_PACKED "/*packed_rows*/"
#define BATCH_SQL_PACKED_FORMAT "row:"
/* Limits are multiplied by this, because a row of the double 1 grows from 8 to 20 bytes. */
#define BATCH_SQL_GROWTH(packs) ((packs) ? 3 : 1)

/* Parse the two arguments of a parameter.  Its bytes are borrowed.  errors: FTK_INVALID. */
ftk_status batch_sql_value_read(struct ftk_span type, struct ftk_span value, kiln_datum *datum);
/* If the text begins with BATCH_SQL_WITHIN, set the limit and return the text after it.  Otherwise
 * return an empty text. */
struct ftk_span batch_sql_within(struct ftk_span text, uint64_t *ms_inout);
bool batch_sql_is_paged(struct ftk_span text); /* BATCH_SQL_PAGED */
bool batch_sql_packs(struct ftk_span text);    /* BATCH_SQL_WITHIN may precede the comment */
void batch_sql_row_write(struct resp_out out, const kiln_datum *row, uint32_t width, bool packs);
void batch_sql_double_write(struct resp_out out, double real);
/* kiln_sql_step, but a change of the schema does not remove the thread's interrupt callback. */
kiln_status batch_sql_step(kiln_sql_statement *statement, const kiln_datum **row_out);
ftk_status batch_sql_too_big(void); /* the error of a reply above BATCH_REPLY_MAX */

/* Write the array of a text's results.  `run` writes that of one statement; its error ends the text
 * and gets the statement's number.  A statement is part of a string that ends with a zero. */
ftk_status batch_sql_each(struct ftk_span text,
                          ftk_status (*run)(void *context, struct ftk_span statement,
                                            struct resp_out out),
                          void *context, struct resp_out out);
/* Start a statement.  It takes its values from the front of `values`, which has them as
 * partition_datum_put writes them. */
ftk_status batch_sql_start(kiln_sql *sql, kiln_sql_statement *statement, struct ftk_reader *values);

/* ---- SQL that writes to partitions (client/sql/README.md) ---- */

struct sql_filter;
void batch_sql_filter_write(const struct sql_filter *filter, struct ftk_buffer *bytes);
/* Append a record's items as LOAD has them, but with the marks.  `items` is scratch. */
ftk_status batch_sql_record_write(const kiln_record *record, struct ftk_buffer *items,
                                  struct ftk_buffer *bytes);
/* The inverse.  Afterwards `items` has them as an array.  errors: FTK_CORRUPT, FTK_NOMEM. */
ftk_status batch_sql_record_read(struct ftk_span bytes, struct ftk_buffer *items,
                                 kiln_record *record);
/* The same for an array of items.  Those that are read borrow their data from `bytes`. */
void batch_sql_items_write(const kiln_item *items, size_t count, struct ftk_buffer *bytes);
ftk_status batch_sql_items_read(struct ftk_span bytes, struct ftk_buffer *items_out);
/* The digest of a set of records is the sum of these. */
uint64_t batch_sql_digest(uint64_t id, struct ftk_span record);
/* Give an empty database the dictionary of a schema, with the same numbers. */
ftk_status batch_sql_schema_define(kiln_txn *txn, const struct partition_schema *schema);

/* Among a partition's rules, the key of a container's number with this bit is its id_field. */
#define BATCH_SQL_ID_RULE (UINT32_C(1) << 31)
/* Set step->sql_key for step->container.  The next four need it, and may use step->records[1]. */
ftk_status batch_sql_key_load(struct batch_step *step);
/* The id that a new record's must exceed. */
ftk_status batch_sql_id_last(struct batch_step *step, uint64_t *last_out);
/* Without partitions: if *id_inout is 0, set it to the id that step->records[0] needs, if any. */
ftk_status batch_sql_id_choose(struct batch_step *step, uint64_t *id_inout);
/* If step->records[0] lacks its INTEGER PRIMARY KEY, set that to `id`.  Then check it.
 * errors: FTK_CONSTRAINT. */
ftk_status batch_sql_key_fill(struct batch_step *step, uint64_t id);
/* Fail if the stored record step->id has a key that does not give that id. */
ftk_status batch_sql_id_check(struct batch_step *step);

struct partition_container;
struct partition_map;

/* batch_key_default.c.  Route a record that lacks its partition key.  Returns false if the key has
 * no DEFAULT.  A random one leaves the partition as it is. */
bool batch_sql_default_route(const struct partition_schema *schema, const struct partition_map *map,
                             const struct partition_container *container,
                             uint32_t *partition_inout);
/* Is that DEFAULT a literal? */
bool batch_sql_default_is_fixed(const struct partition_schema *schema,
                                const struct partition_container *container);

/* The operations SQLREAD and SQLGUARD; and SQLSCHEMA, if it is sent as a transaction. */
ftk_status batch_sql_read_run(struct batch_step *step);
ftk_status batch_sql_guard_run(struct batch_step *step);
ftk_status batch_sql_schema_refuse(struct batch_step *step);

enum { BATCH_COPY_GUARD_BYTES = 16 };

/* The last word of COPYADD, COPYPUT and COPYLOAD, for rows that obey the table as a schema state
 * defines it (batch_table.c). */
ftk_status batch_copy_guard_make(struct ftk_span state, const char *table,
                                 uint8_t guard_out[BATCH_COPY_GUARD_BYTES]);

static inline void
batch_sql_number(struct resp_out out, const char *name, int64_t number)
{
    resp_text(out, name);
    resp_integer(out, number);
}

#endif
