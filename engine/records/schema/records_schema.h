/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/schema/records_schema.h -- definitions, index builds and background jobs. */
#ifndef ENGINE_RECORDS_SCHEMA_H
#define ENGINE_RECORDS_SCHEMA_H

#include "engine/records/store/index_traits.h"
#include "engine/records/store/records_state.h"
#include "engine/records/store/task.h"

/* dict_define.c.  errors: FTK_INVALID (the name is malformed). */
ftk_status dict_name_take(const char *what, const char *name, char copy[KILN_NAME_MAX + 1]);
/* Into the buffer of a kiln_*_name call.  errors: FTK_INVALID, FTK_TRUNCATED. */
ftk_status dict_name_give(const char *name, char *buffer, size_t buffer_bytes);
/* Rows, inside of a definition.  That of a field is made from state->dict. */
ftk_status dict_row_put(struct records_txn *state, int kind, uint32_t number, const void *row,
                        size_t row_bytes);
ftk_status dict_field_row_write(struct records_txn *state, uint32_t number, bool dropped);
ftk_status dict_container_row_write(struct records_txn *state, uint32_t number, const char *name);
/* Define a field whose name is free in this container (0: a shared field). */
ftk_status dict_field_define(struct records_txn *state, uint32_t container, const char *name,
                             kiln_type type, uint32_t flags, kiln_field *field_out);
/* Write the row of a new index and make its collection; model gets its number and coll. */
ftk_status dict_index_define(struct records_txn *state, struct dict_index *model);
ftk_status dict_index_drop(struct records_txn *state, kiln_index number);

/* dict_local.c.  FTK_EXISTS if the new name would hide a shared field from a container that uses
 * it. */
ftk_status dict_field_rename_check(struct records_txn *state, uint32_t field, const char *name);
/* Inside the definition that drops the container. */
ftk_status dict_local_fields_drop(struct records_txn *state, uint32_t container);

/* dict_widen.c.  Whether a field's type was inferred is stored in a row of its own, which is not
 * part of struct dict. */
ftk_status dict_field_inferred_set(struct records_txn *state, uint32_t field, bool inferred);
/* Change a field's type to KILN_ANY, and rebuild its indexes.  A definition.  With `narrow`, the
 * columns keep their types. */
ftk_status dict_field_type_widen(struct records_txn *state, uint32_t field, bool narrow);

/* columns.c.  kiln_column_describe and kiln_columns_set, inside the records layer. */
ftk_status columns_describe(struct records_txn *state, kiln_container container, kiln_field field,
                            kiln_column_info *column_out);
kiln_column_info columns_info(const struct dict *dict, const struct column_list *list,
                              kiln_field field);
/* A column that gets another type. */
struct column_change {
    uint8_t type, flags; /* the new ones; with type 0 its values stay, with TOP its members */
    uint8_t origin;      /* the former one */
    bool is_set;
};
/* Rewrites the values of columns whose type is now KILN_ANY.  `changes` is by field number.  With
 * NULL for it, columns_set needs each stored value to have the new type. */
typedef ftk_status columns_converter(kiln_txn *txn, kiln_container container,
                                     const struct column_change *changes);
ftk_status columns_set(struct records_txn *state, kiln_container container,
                       const kiln_column_info *columns, size_t count, columns_converter *convert);

/* dict_alter.c: a definition of its own. */
ftk_status dict_index_state_set(struct records_txn *state, kiln_index number, uint8_t index_state);

/* index_build.c: entries of all records that are there (one index), or of a container that goes
 * (all indexes over all containers). */
ftk_status index_build(struct records_txn *state, const struct dict_index *index);
ftk_status index_entries_drop(struct records_txn *state, kiln_container container);

/* The calls of db_extension_records. */
ftk_status job_step(kiln_db *db, struct extension_step *step, uint32_t work, void **job,
                    bool *more_out);
void job_end(void *job);

/* task_sweep.c: the counterparts of build_take and build_apply. */
ftk_status sweep_take(struct job *job, const struct dict *dict,
                      const struct dict_container *container, uint64_t id, bool *full_out);
ftk_status sweep_apply(struct job *job, struct records_txn *state, uint32_t first, uint32_t count);

/* ---- index_provisional.c ---- */

/* Drop one provisional index whose name this process does not hold, if there is one. */
ftk_status index_abandoned_drop(struct records_txn *state, bool *found_out);

#endif
