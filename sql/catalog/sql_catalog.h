/* SPDX-License-Identifier: Apache-2.0 */
/* sql/catalog/sql_catalog.h -- tables, stored objects, the transaction and values. */
#ifndef SQL_CATALOG_H
#define SQL_CATALOG_H

#include "sql/base/sql_errors.h"

/* ---- sql_callbacks.c ------------------------------------------------------------------------- */

uint64_t sql_now_ns(void);
/* May the statement continue?  KILN_CANCELED or KILN_TIMEOUT if not. */
kiln_status sql_poll(kiln_sql *sql, uint64_t done, uint64_t total);
/* The result of a method of a virtual table. */
int sql_report(sqlite3_vtab *vtab, kiln_status status);
void sql_function_end(sqlite3_context *context, kiln_sql *sql, kiln_status rc);
void sql_release(void *sql);
/* Each registration holds a reference to the session. */
kiln_status sql_module_register(kiln_sql *sql, const char *name, const sqlite3_module *module);
kiln_status sql_function_register(kiln_sql *sql, const char *name, int argc, int flags,
                                  void (*function)(sqlite3_context *, int, sqlite3_value **));

/* ---- sql_transaction.c ----------------------------------------------------------------------- */

/* Sets sql->txn, by beginning a reader if necessary.  sql_idle ends that, unless it is needed. */
kiln_status sql_read(kiln_sql *sql);
void sql_idle(kiln_sql *sql);
/* Has SQLite report the savepoints and the end of its current transaction. */
kiln_status sql_join(kiln_sql *sql);
kiln_status sql_writer_begin(kiln_sql *sql);
/* kiln_txn_confirm, for a result that is about to reach the program. */
kiln_status sql_confirm(kiln_sql *sql, kiln_status status);
/* Before each change: sets the savepoint that SQLite has asked for since the last one. */
kiln_status sql_before_write(kiln_sql *sql);
/* A savepoint of kiln's own, on top of those that SQLite has asked for.  There is at most one. */
kiln_status sql_guard_begin(kiln_sql *sql);
void sql_guard_end(kiln_sql *sql, bool keeps);
/* Takes the writer lock within SQLite's transaction, and brings the tables up to date. */
kiln_status sql_writer_join(kiln_sql *sql);
bool sql_enforces_references(const kiln_sql *sql);
/* Takes effect at once, also inside a transaction.  Call it again after a change of the dialect. */
void sql_references_choose(kiln_sql *sql, enum sql_references choice);
/* For xOpen and xClose.  The first returns a SQLite code. */
int sql_cursor_begin(sqlite3_vtab *vtab);
/* Call it before reading rows, unless sql_cursor_begin has got their table.  0: any container. */
kiln_status sql_read_note(kiln_sql *sql, kiln_container container);
void sql_cursor_end(kiln_sql *sql);
int sql_vtab_begin(sqlite3_vtab *vtab);
int sql_vtab_begin_writer(sqlite3_vtab *vtab); /* for a table that is no container */
int sql_vtab_sync(sqlite3_vtab *vtab);
int sql_vtab_commit(sqlite3_vtab *vtab);
int sql_vtab_rollback(sqlite3_vtab *vtab);
int sql_vtab_savepoint(sqlite3_vtab *vtab, int savepoint);
int sql_vtab_release(sqlite3_vtab *vtab, int savepoint);
int sql_vtab_rollback_to(sqlite3_vtab *vtab, int savepoint);
#define SQL_METHODS_AFTER_BEGIN                                                                    \
    .iVersion = 2, .xSync = sql_vtab_sync, .xCommit = sql_vtab_commit,                             \
    .xRollback = sql_vtab_rollback, .xSavepoint = sql_vtab_savepoint,                              \
    .xRelease = sql_vtab_release, .xRollbackTo = sql_vtab_rollback_to
#define SQL_TRANSACTION_METHODS .xBegin = sql_vtab_begin, SQL_METHODS_AFTER_BEGIN
kiln_status sql_external_begin(kiln_sql *sql);

/* ---- sql_catalog.c --------------------------------------------------------------------------- */

/* Makes the tables match the dictionary of sql->txn.  changed_out may be NULL. */
kiln_status sql_sync(kiln_sql *sql, bool *changed_out);
/* Replaces the outdated tables, without comparing the schema. */
kiln_status sql_tables_renew(kiln_sql *sql);
/* The same outside of a statement. */
kiln_status sql_refresh(kiln_sql *sql);
/* Has SQLite compile each statement again before its next run. */
void sql_statements_expire(kiln_sql *sql);
/* Make the next sql_sync replace the table and infer its columns again. */
void sql_table_outdate(struct sql_table *table);
bool sql_name_is_reserved(const kiln_sql *sql, const char *name);
/* Does this schema of SQLite's have such a table or view? */
bool sql_schema_has(kiln_sql *sql, const char *schema, const char *name);
/* Does the name without a schema mean a table or temporary view that SQLite itself stores? */
bool sql_name_is_native(kiln_sql *sql, const char *name);
struct sql_table *sql_table_find(const kiln_sql *sql, const char *name);
struct sql_table *sql_table_of_container(const kiln_sql *sql, kiln_container container);
struct sql_table *sql_table_of_token(const kiln_sql *sql, struct sql_token token);
/* xConnect and xDisconnect of all modules. */
int sql_vtab_new(kiln_sql *sql, struct sql_table *table, const char *declaration,
                 sqlite3_vtab **vtab_out);
int sql_vtab_free(sqlite3_vtab *vtab);
/* The name of the table that has only the row that is being written. */
enum { SQL_ROW_NAME_BYTES = 24 };
const char *sql_row_name(const struct sql_table *table, char name_out[SQL_ROW_NAME_BYTES]);

/* ---- sql_objects.c, sql_sequence.c ----------------------------------------------------------- */

/* It sees the changes of the following calls only after the next sql_sync. */
const struct sql_object *sql_object_find(const kiln_sql *sql, enum sql_object_type type,
                                         const char *name);
/* An order of 0 puts it last. */
kiln_status sql_object_put(kiln_sql *sql, struct sql_object object);
kiln_status sql_object_delete(kiln_sql *sql, enum sql_object_type type, const char *name);
/* Deletes all that is stored for a table or view of this name. */
kiln_status sql_objects_purge(kiln_sql *sql, const char *table);
/* Stored numbers.  `kind` is "sequence" or "pragma".  An absent one is 0.  found_out may be
 * NULL. */
kiln_status sql_number_get(kiln_sql *sql, const char *kind, const char *name, int64_t *number_out,
                           bool *found_out);
/* NULL deletes it. */
kiln_status sql_number_put(kiln_sql *sql, const char *kind, const char *name,
                           const int64_t *number);
kiln_status sql_sequence_get(struct sql_table *table, int64_t *sequence_out);
kiln_status sql_sequence_set(struct sql_table *table, int64_t key);
kiln_status sql_sequence_raise(struct sql_table *table, int64_t key);
kiln_status sql_sequence_save(kiln_sql *sql);
void sql_sequence_forget(kiln_sql *sql);

/* ---- sql_table.c, sql_infer.c ---------------------------------------------------------------- */

kiln_status sql_table_load(struct sql_table *table);
/* With a survey, the columns come from it instead of from a declaration or the records. */
kiln_status sql_table_load_from(struct sql_table *table, const struct sql_survey *survey);
void sql_table_unload(struct sql_table *table);
void sql_table_release(void *table);
/* A zeroed column at the end; earlier pointers to columns become invalid. */
kiln_status sql_column_add(struct sql_table *table, struct sql_column **column_out);
int sql_column_find(const struct sql_table *table, const char *name);
enum sql_form {
    SQL_FORM_VISIBLE, /* the visible columns */
    SQL_FORM_ALL,     /* the hidden ones as well, as ordinary columns */
    SQL_FORM_VIRTUAL  /* for sqlite3_declare_vtab */
};
/* A CREATE TABLE statement without constraints; NULL if memory is short. */
char *sql_table_text(const struct sql_table *table, enum sql_form form);
/* *text_out is NULL if the table has no declaration. */
kiln_status sql_declaration_get(struct sql_table *table, char **text_out);
/* Stores a table's CREATE TABLE statement; NULL deletes it. */
kiln_status sql_declaration_put(kiln_sql *sql, const char *name, const char *text, bool flexible);
/* Adds the columns that the records have: all, or for a declared table the nested ones. */
kiln_status sql_infer(struct sql_table *table, const struct sql_survey *survey);
kiln_status sql_infer_survey(struct sql_table *table, struct sql_survey *survey_out);
/* Lists the table's columns in its container.  `added` may be NULL.  Otherwise it follows them, and
 * their types become declared, because a widened column would no longer match the declaration. */
kiln_status sql_columns_store(const struct sql_table *table, const struct sql_column *added);

/* ---- sql_paths.c ----------------------------------------------------------------------------- */

/* The JSON column that a name such as "doc.a.b" begins with; -1: none. */
int sql_path_owner(const struct sql_table *table, const char *name);
/* '$."a"."b"' for "doc.a.b", a path in the column `owner`; NULL if memory is short. */
char *sql_path_text(const struct sql_table *table, uint32_t owner, const char *name);
/* The expression for a path in the JSON column `owner`; NULL without memory. */
char *sql_path_expression(const struct sql_table *table, uint32_t owner, const char *name);
/* Adds the hidden column of such a name.  With a field, that holds its value. */
kiln_status sql_path_add(struct sql_table *table, const char *name, kiln_field field);
/* Adds the paths that statements have named; in a program's own connection, those of a sample. */
kiln_status sql_paths_add(struct sql_table *table);
/* A text in *value_out is valid until the next call for the column, and a blob has no bytes. */
kiln_status sql_path_result(struct sql_table *table, int column, const kiln_record *record,
                            sqlite3_context *context, kiln_datum *value_out);
/* The document of a record with the path set to a value.  Free it with sqlite3_value_free. */
kiln_status sql_path_assign(struct sql_table *table, int column, const kiln_record *record,
                            sqlite3_value *value, sqlite3_value **document_out);

/* ---- sql_names.c ----------------------------------------------------------------------------- */

/* If the message is about an unknown name in the statement, appends the nearest known one. */
void sql_suggest(kiln_sql *sql, const char *text);
/* Adds the value to the message about a unique index that could not be built. */
void sql_duplicate_explain(const struct sql_table *table, const kiln_index_options *index);
/* If an invalid statement names a field that a table's survey may have missed, arranges for all
 * records to be read, and returns true.  `offset` is that of sqlite3_error_offset, or -1. */
bool sql_look_harder(kiln_sql *sql, const char *text, int offset);
/* The name, perhaps qualified, if the last error is about an unknown column; else NULL. */
const char *sql_unknown_column(kiln_sql *sql);
/* Has the table's next version get a column of this name.  False: that was asked for already. */
bool sql_path_note(struct sql_table *table, const char *name);
/* Might sql_look_harder give a loaded table a column of this name? */
bool sql_table_may_gain(const struct sql_table *table, const char *name);
/* Outdates each loaded table that lacks a column for a JSON path in the text.  False: none does. */
bool sql_paths_note(kiln_sql *sql, const char *text);
/* Adds those columns now.  With SQLite's defaults, no error would ask for them. */
kiln_status sql_paths_expect(kiln_sql *sql, const char *text);

/* ---- sql_texts.c, sql_secrecy.c -------------------------------------------------------------- */

/* The statement that is being compiled; NULL if it is unknown. */
const char *sql_text_compiled(const kiln_sql *sql);
/* May the text name a stored or temporary view? */
bool sql_names_view(kiln_sql *sql, const char *text);
bool sql_tree_names_view(kiln_sql *sql, const struct sql_tree *tree); /* which may be NULL */
/* In untrusted SQL, refuses a text with too many queries; for a view, together with all others. */
kiln_status sql_queries_check(kiln_sql *sql, const char *text, bool is_view);
bool sql_trusts_schema(const kiln_sql *sql);
/* Refuses a stored expression that calls a function which SQLite forbids in a schema. */
kiln_status sql_stored_calls_check(kiln_sql *sql, const char *text);
/* Refuses a stored text that would reach beyond kiln's tables in a program's own connection. */
kiln_status sql_stored_text_check(kiln_sql *sql, const char *text);
/* Sets needs_temp_in_memory, and the pragma if that drops nothing.  errors: KILN_STATE. */
kiln_status sql_temp_store_set(kiln_sql *sql);
kiln_status sql_temp_store_check(kiln_sql *sql);
/* errors: KILN_UNSUPPORTED (only SQLCipher would obey it). */
kiln_status sql_cipher_pragma_check(kiln_sql *sql, const char *name);
kiln_status sql_attach_key_check(kiln_sql *sql, const char *text);

/* ---- sql_shadow.c ---------------------------------------------------------------------------- */

kiln_status sql_shadow_open(kiln_sql *sql, sqlite3 **shadow_out);
/* Runs one statement on a shadow database. */
kiln_status sql_shadow_run(kiln_sql *sql, sqlite3 *shadow, const char *text);
/* Prepares a query and binds `name` to ?1. */
kiln_status sql_shadow_ask(kiln_sql *sql, sqlite3 *shadow, const char *query, const char *name,
                           sqlite3_stmt **rows_out);
/* Creates the table or view of this name in a shadow, with its indexes or all that it reads. */
kiln_status sql_shadow_add(kiln_sql *sql, sqlite3 *shadow, const char *name);
kiln_status sql_shadow_add_indexes(const struct sql_table *table, sqlite3 *shadow);
/* sql_shadow_add for each name in a text. */
kiln_status sql_shadow_add_named(kiln_sql *sql, sqlite3 *shadow, const char *text);

/* ---- sql_index_list.c ------------------------------------------------------------------------ */

/* Finds an index whatever the case of its name; info_out->index is 0 if there is none.  The paths
 * of *info_out are not valid. */
kiln_status sql_index_find(kiln_sql *sql, const char *name, kiln_index_info *info_out);
/* The same, also for the name that SQLite gives to a constraint's index. */
kiln_status sql_index_resolve(kiln_sql *sql, const char *name, kiln_index_info *info_out);
/* kiln_index_each for the indexes over the table and over all containers.  It stores no message. */
kiln_status sql_indexes_each(const struct sql_table *table,
                             int (*each)(void *context, const kiln_index_info *index),
                             void *context);
/* Visits the indexes of a table, or with NULL all.  The visitor may change the dictionary. */
kiln_status sql_indexes_visit(kiln_sql *sql, const struct sql_table *table,
                              kiln_status (*visit)(void *context, const kiln_index_info *index),
                              void *context);
/* The column that has the field of an index part; -1: none. */
int sql_column_of_part(const struct sql_table *table, const kiln_index_part *part);
/* The CREATE INDEX statement that was given for it; NULL: none is stored. */
const char *sql_index_stored(const struct sql_table *table, const char *name);
/* That statement, or one that describes the index.  Free it with sqlite3_free. */
kiln_status sql_index_text(const struct sql_table *table, const kiln_index_info *index,
                           char **text_out);
/* Does it serve a PRIMARY KEY ('p') or a UNIQUE constraint ('u') of a loaded table?  Else 0. */
int sql_index_constraint(const struct sql_table *table, const kiln_index_info *index);
/* The order in which an UPDATE visits the rows, as in SQLite: by record id, or by the PRIMARY KEY
 * of a table WITHOUT ROWID.  Returns the number of keys. */
uint32_t sql_update_order(const struct sql_table *table,
                          kiln_column order_out[KILN_INDEX_PARTS_MAX]);
/* Adds the hidden columns that hold the computed keys of its indexes, and notes a primary key. */
kiln_status sql_index_columns_add(struct sql_table *table);

/* ---- sql_values.c ---------------------------------------------------------------------------- */

const char *sql_type_name(kiln_type type);
/* Sets the type, affinity and repetition of a new column from column->declared. */
void sql_type_choose(struct sql_column *column, bool strict);
/* The type that earlier releases gave such a column, and that an array's elements have; or 0. */
kiln_type sql_type_fixed(const char *declared);
/* Gives a described column the type that its table's dialect chooses, before it is defined. */
void sql_type_settle(struct sql_table *table, struct sql_column *column);
/* Gives a described column the type of its field.  False if the declaration cannot have made it. */
bool sql_type_adopt(const struct sql_table *table, struct sql_column *column, kiln_type type);
/* 'true' and 'false', in any case. */
bool sql_boolean_parse(const char *text, size_t size, int64_t *value_out);
bool sql_time_parse(const char *text, size_t size, int64_t *time_out);
/* The first instant that sorts after a text that is no date-time. */
int64_t sql_time_after(const char *text, size_t size);
int sql_bytes_collate(void *unused, int a_size, const void *a, int b_size, const void *b);
int sql_time_collate(void *unused, int a_size, const void *a, int b_size, const void *b);
kiln_datum sql_datum_of_item(const kiln_item *item);
/* Converts a value that is not null for a scalar column, or refuses it. */
kiln_status sql_item_of_value(const struct sql_table *table, const struct sql_column *column,
                              sqlite3_value *value, kiln_item *item_out);
/* The same without SQLite.  False if the conversion needs it, or the value does not fit. */
bool sql_item_of_datum(const struct sql_column *column, const kiln_datum *datum,
                       kiln_item *item_out);
/* Of values of one type, numbers, or nulls, which come first. */
int sql_datum_compare(const kiln_datum *a, const kiln_datum *b);
bool sql_double_is_integer(double real, int64_t *integer_out);

/* ---- sql_collations.c ------------------------------------------------------------------------ */

enum sql_collations {
    SQL_COLLATIONS_SESSION,
    SQL_COLLATIONS_SHADOW,
    SQL_COLLATIONS_STORED, /* a shadow of a stored declaration, which may have a misspelled tag */
    SQL_COLLATIONS_INDEX
};
/* Lets the connection find kiln's transforms as collations. */
void sql_collations_offer(sqlite3 *sqlite, enum sql_collations use);
/* The transform of a collation; 0 for BINARY, and for one that kiln does not have. */
kiln_status sql_transform_find(kiln_sql *sql, const char *collation, uint32_t *transform_out);

/* ---- sql_json.c, sql_shapes.c ---------------------------------------------------------------- */

kiln_status sql_items_get(kiln_sql *sql, const kiln_record *record, struct sql_items *list);
/* Replaces the contents of a record with the items. */
kiln_status sql_items_put(kiln_sql *sql, const struct sql_items *list, kiln_record *record);
/*
 * A member without a value, such as "tags":[], defines no field.  If it was stored before its field
 * existed, it is *unbound*: its marks have field 0, and only its key names it.  This gives such
 * members of a path their field, in a list from sql_items_get.  It removes one whose group also has
 * the field itself, because JSON output leaves that one out.
 */
kiln_status sql_items_bind(kiln_sql *sql, struct sql_items *list, kiln_path path,
                           bool *changed_out);
/* All occurrences of a path in a record, each at depth 0 and followed by its contents. */
kiln_status sql_occurrences(kiln_sql *sql, const kiln_record *record, kiln_path path,
                            struct sql_items *found);
/* Such items as JSON, to be freed with sqlite3_free; NULL for no items. */
kiln_status sql_json_write(kiln_sql *sql, const kiln_item *items, size_t count, bool as_array,
                           char **json_out);
kiln_status sql_json_of_column(kiln_sql *sql, const struct sql_column *column,
                               const kiln_record *record, char **json_out);
/* A column's value, which depends on this record alone.  A scalar is borrowed from the record.  An
 * array or a group is the text *json_out, which the caller frees; otherwise that is NULL. */
kiln_status sql_value_of_column(kiln_sql *sql, const struct sql_column *column,
                                const kiln_record *record, kiln_datum *value_out, char **json_out);
/* Does the record have an array at this path, or at a group on the way? */
kiln_status sql_path_has_array(kiln_sql *sql, const kiln_record *record, kiln_path path,
                               bool *has_out);
/* Parses a value of a JSON column into sql->part.  flags: 0 or KILN_JSON_DEFINE. */
kiln_status sql_json_read(const struct sql_table *table, const struct sql_column *column,
                          sqlite3_value *value, uint32_t flags);
/* Returns false if memory is short. */
bool sql_copies_note(struct sql_copies *copies, const kiln_datum *text, bool is_array);
void sql_copies_free(struct sql_copies *copies);
/* The kiln_shapes of a text.  At least one text must have been noted. */
unsigned sql_copies_find(const struct sql_copies *copies, const kiln_datum *text);

/* ---- sql_members.c --------------------------------------------------------------------------- */

/* Might a column's field have changed one of these parsed members? */
bool sql_members_may_differ(const struct sql_table *table, const struct sql_items *list);
/* Gives a substitute's name to each member that its column's field cannot hold.  *json_out is NULL
 * if there is none.  errors: KILN_NOTFOUND (a substitute is missing, and `defines` is false). */
kiln_status sql_members_rename(const struct sql_table *table, const char *json, bool defines,
                               char **json_out);
/* Adds the original keys to the items of such a text. */
kiln_status sql_members_mark(const struct sql_table *table, struct sql_items *list);
/* After sql_infer: makes the paths that have a substitute read the document's text. */
kiln_status sql_members_resolve(struct sql_table *table);
/* errors: KILN_UNSUPPORTED (the values of the path may lie in two fields). */
kiln_status sql_members_path_check(const struct sql_table *table, kiln_path path);

/* ---- sql_base.c, sql_remote.c; without a remote, these do nothing ---------------------------- */

static inline kiln_sql *
sql_base_of(const kiln_sql *sql)
{
    return sql->remote != NULL ? sql->remote->base : NULL;
}

kiln_status sql_base_refuse(kiln_sql *sql); /* returns KILN_UNSUPPORTED */
kiln_status sql_base_table_check(const struct sql_table *table);
/* Record `previous` has become record `id`.  The first is 0 for an addition, the second for a
 * deletion. */
kiln_status sql_base_changed(const struct sql_table *table, uint64_t previous, uint64_t id,
                             const kiln_record *record);
kiln_status sql_remote_fetch_all(const struct sql_table *table);
/* For sql_remote_rows.c; the first needs a remote. */
kiln_status sql_remote_fetch(const struct sql_table *table, const struct sql_filter *filter,
                             enum sql_need need);
kiln_field sql_key_field(const struct sql_table *table);
bool sql_shows_id(const struct sql_table *table);
/* Refuses a definition that cannot work across partitions. */
kiln_status sql_remote_table_check(const struct sql_table *table);
kiln_status sql_remote_change(const struct sql_table *table, uint64_t id);
/* errors: KILN_UNSUPPORTED, with the message "... is not supported on a partitioned database". */
kiln_status sql_remote_refuse(kiln_sql *sql, const char *what, const char *remedy);

#endif
