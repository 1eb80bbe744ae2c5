/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/write/sql_write.c -- inserts, updates and deletes one row, in the order of SQLite's steps.
 *
 * SQLite sets no savepoint for a statement that writes a single row, so writing a row must be
 * atomic by itself.  All checks therefore come first, followed by one call of kiln.  A row that
 * needs more, such as triggers, is *guarded* by a kiln savepoint.
 */
#include "kiln_feed.h"
#include "sql/catalog/sql_record_column.h"
#include "sql/sql_write_internal.h"
#include "sql/write/sql_twin_keys.h"

enum { POLL_RECORDS = 1024 };

kiln_status
sql_row_guard(struct sql_row *row)
{
    kiln_sql *sql = row->sql;

    if (sql->guarded || (!sql_is_external(sql) && sqlite3_get_autocommit(sql->sqlite)))
        return KILN_OK;
    sql->writing->row_guarded = true;
    return sql_guard_begin(sql);
}

/* ---- storing --------------------------------------------------------------------------------- */

/* A positive key is the record's id too, unless a program has stored another record there.  Tables
 * of earlier releases never reuse an id, keep it when the key changes, and have no spare ids. */
static kiln_status
id_choose(struct sql_row *row)
{
    const struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    uint64_t last, key = (uint64_t)row->key;
    bool chooses = row->id == 0 || (table->exact_rowid && row->key != row->old_key);
    kiln_status rc = KILN_OK;

    if (row->id == 0 && row->replaced != 0 && (!table->exact_rowid || row->replaced == key))
        row->id = row->replaced;
    else if (chooses && table->exact_rowid && table->key_column >= 0 && !sql_key_is_id(row->key))
        SQL_KILN(sql, sql_spare_id(sql->txn, table->container, row->key, sql->record, &row->id));
    else if (chooses && sql_key_is_id(row->key)) {
        SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &last));
        rc = key > last           ? KILN_NOTFOUND
             : table->exact_rowid ? kiln_record_get(sql->txn, table->container, key, sql->record)
                                  : KILN_OK;
        row->id = rc == KILN_NOTFOUND ? key : row->id;
        SQL_KILN(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
    }
    if (row->id == 0 && sql->key_choose != NULL && table->key_column < 0)
        SQL_TRY(sql_key_next(row->table, true, (int64_t *)&row->id, &(bool){false}));
    /* A spare id may be that of a record which the workspace has not fetched. */
    if (sql->remote != NULL && chooses && row->id >= SQL_KEYS_END &&
        kiln_record_get(sql_base_of(sql)->txn, table->container, row->id, sql->record) !=
            KILN_NOTFOUND)
        SQL_TRY(sql_base_refuse(sql));
    if (sql->remote != NULL &&
        (row->id == 0 || (chooses && !table->exact_rowid && table->key_column >= 0)))
        SQL_TRY(sql_base_refuse(sql));
    if (row->id == 0 && row->write != NULL && row->write->returning != NULL) {
        SQL_KILN(sql, kiln_container_id_last(sql->txn, table->container, &last));
        row->id = last + 1;
    }
out:
    return rc;
}

/* Store the row under another id than its predecessor's.  A reader of the change feed must get the
 * delete first, or it would see two rows with one unique key.  That order needs a savepoint.  The
 * other does not: if the delete fails after the add, the commit fails on the duplicate key. */
static kiln_status
record_move(struct sql_row *row, uint64_t previous)
{
    kiln_txn *txn = row->sql->txn;
    kiln_container container = row->table->container;
    kiln_feed_info feed = KILN_FEED_INFO_INIT;
    kiln_status rc;

    SQL_TRY(kiln_feed_describe(txn, container, 0, &feed));
    if (feed.mode != KILN_FEED_OFF) {
        SQL_TRY(sql_row_guard(row));
        SQL_TRY(kiln_record_delete(txn, container, previous));
    }
    SQL_TRY(kiln_record_add(txn, container, row->record, &row->id));
    if (feed.mode == KILN_FEED_OFF)
        rc = kiln_record_delete(txn, container, previous);
out:
    return rc;
}

static kiln_status
record_store(struct sql_row *row)
{
    struct sql_table *table = row->table;
    kiln_txn *txn = row->sql->txn;
    uint64_t previous = row->old_id != 0 ? row->old_id : row->replaced;
    kiln_status rc;

    SQL_REQUIRE(table->sql, txn != NULL && sql_may_write(row->sql) && !row->skipped);
    if (row->sql->unstored != NULL)
        return sql_kiln(row->sql, kiln_record_copy(row->sql->unstored, row->record));
    if (previous != 0 && previous != row->id &&
        (rc = sql_remote_change(table, previous)) != KILN_OK)
        return rc;
    if ((rc = sql_remote_change(table, row->id)) != KILN_OK)
        return rc;
    const bool was_exempt = kiln_txn_exempt(txn, true);
    if (row->old != NULL && row->old_id == row->id)
        rc = kiln_record_replace(txn, table->container, row->id, row->old, row->record);
    else if (previous != 0 && previous == row->id)
        rc = kiln_record_update(txn, table->container, row->id, row->record);
    else if (previous != 0)
        rc = record_move(row, previous);
    else
        rc = kiln_record_add(txn, table->container, row->record, &row->id);
    (void)kiln_txn_exempt(txn, was_exempt);
    int64_t key = table->key_column >= 0 ? row->key : (int64_t)row->id;
    if (previous != 0 && (previous != row->id || row->key != row->old_key))
        table->key_epoch = 0;
    if (rc == KILN_OK && key > table->key_max)
        table->key_max = key;
    if (key > row->rules->key_bound)
        row->rules->key_bound = key;
    if (rc == KILN_OK && row->sql->remote != NULL)
        rc = sql_base_changed(table, previous, row->id, row->record);
    return sql_kiln(row->sql, rc);
}

static kiln_status
record_delete(struct sql_row *row)
{
    struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    kiln_status rc = sql_remote_change(table, row->old_id);

    table->key_epoch = 0;
    if (rc != KILN_OK)
        return rc;
    const bool was_exempt = kiln_txn_exempt(sql->txn, true);
    rc = row->old != NULL
             ? kiln_record_replace(sql->txn, table->container, row->old_id, row->old, NULL)
             : kiln_record_delete(sql->txn, table->container, row->old_id);
    (void)kiln_txn_exempt(sql->txn, was_exempt);
    if (rc == KILN_OK && sql->remote != NULL)
        rc = sql_base_changed(table, row->old_id, 0, NULL);
    return sql_kiln(sql, rc);
}

void
sql_rows_count(struct sql_table *table, struct sql_write *write, uint64_t count)
{
    table->changes += count;
    table->sql->writing->row_writes += count;
    if (write != NULL) {
        write->row_writes += count;
        write->changes += count;
    }
}

static kiln_status
row_return(struct sql_row *row)
{
    sqlite3_stmt *returning = row->write->returning;
    bool deletes = row->verb == SQL_DELETE;
    const kiln_record *record = deletes ? row->old : row->record;
    kiln_status rc;

    if (row->write->returned != NULL && sql_direct_return(row->write, record, &rc))
        return rc == KILN_OK ? sql_write_limit_check(row->write) : rc;
    rc = sql_one_row_step(row->sql, returning, record, deletes ? row->old_id : row->id,
                          deletes ? NULL : row);
    if (rc == KILN_OK)
        rc = sql_write_return(row->write, returning);
    if (row->write->returning_restarts)
        sqlite3_reset(returning);
    return rc;
}

/* All that follows the checks.  RETURNING comes first if it can, so that its failure needs no
 * undo. */
static kiln_status
row_apply(struct sql_row *row, bool fires)
{
    struct sql_table *table = row->table;
    struct sql_write *write = row->write;
    kiln_sql *sql = row->sql;
    bool returns = write != NULL && write->returning != NULL;
    bool returns_last = returns && (write->returning_reads || write->returning_counts);
    kiln_status rc = KILN_OK;

    fires = fires && sql_triggers_exist(row, SQL_AFTER);
    if (row->references)
        SQL_TRY(sql_references_before(row));
    if (returns && !returns_last)
        SQL_TRY(row_return(row));
    if (fires || returns_last || (row->old_id != 0 && row->id != 0 && row->id != row->old_id))
        SQL_TRY(sql_row_guard(row));
    SQL_TRY(row->verb == SQL_DELETE ? record_delete(row) : record_store(row));
    sql_rows_count(table, write, 1);
    if (row->verb == SQL_INSERT && !table->without_rowid)
        sqlite3_set_last_insert_rowid(sql->sqlite,
                                      table->key_column >= 0 ? row->key : (int64_t)row->id);
    if (row->has_children)
        SQL_TRY(sql_references_after(row));
    if (returns_last)
        SQL_TRY(row_return(row));
    if (fires)
        rc = sql_triggers_fire(row, SQL_AFTER);
    row->skipped = false;
out:
    return rc;
}

/* The unique keys of a program's records are checked at the commit, so that it can swap them. */
static bool
seeks_conflicts(const struct sql_row *row)
{
    if (row->source == NULL)
        return true;
    if (row->sql->partition != NULL) /* a batch there must not replace other records */
        return false;
    if (row->rules->has_actions)
        return true;
    return row->id == 0 && row->table->key_column >= 0 && !row->key_is_new;
}

static kiln_status
row_store(struct sql_row *row)
{
    kiln_status rc = sql_row_validate(row);

    if (rc == KILN_OK && !row->skipped)
        rc = seeks_conflicts(row) ? sql_conflicts_resolve(row) : sql_twin_conflicts_refuse(row);
    if (rc != KILN_OK || row->skipped)
        return rc;
    if (row->source != NULL && row->id != 0) /* the program has chosen its id */
        return row_apply(row, true);
    if (row->sql->remote != NULL)
        rc = sql_remote_place(row);
    if (rc == KILN_OK && (row->sql->remote == NULL || row->sql->remote->base != NULL))
        rc = id_choose(row);
    return rc == KILN_OK ? row_apply(row, true) : rc;
}

static struct sql_bucket *
move_find(const struct sql_row *row, kiln_datum key_out[2])
{
    key_out[0] = sql_integer_datum(row->table->container);
    key_out[1] = sql_integer_datum((int64_t)row->old_id);
    return sql_buckets_find(&row->sql->writing->moves, key_out);
}

kiln_status
sql_row_move_note(const struct sql_row *row)
{
    struct sql_buckets *moves = &row->sql->writing->moves;
    kiln_datum key[2];
    struct sql_bucket *move = move_find(row, key);

    SQL_REQUIRE(row->sql,
                sql_is_writing(row->sql) && row->id != row->old_id); /* its end frees the moves */
    moves->key_count = 2;
    if (move != NULL)
        move->first->ids[0] = row->id;
    return move != NULL || sql_buckets_add(moves, key, row->id, key) ? KILN_OK
                                                                     : sql_no_memory(row->sql);
}

kiln_status
sql_row_read(struct sql_row *row, kiln_record *record)
{
    const struct sql_bucket *move;
    kiln_datum key[2];
    kiln_status rc;

    while ((rc = kiln_record_get(row->sql->txn, row->table->container, row->old_id, record)) ==
               KILN_NOTFOUND &&
           (move = move_find(row, key)) != NULL) {
        row->old_id = move->first->ids[0];
        row->id = row->claims_id ? row->id : 0;
    }
    row->skipped |= rc == KILN_NOTFOUND;
    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(row->sql, rc);
}

/* ---- the three verbs ------------------------------------------------------------------------- */

static kiln_status
rowid_read(struct sql_row *row, sqlite3_value *value)
{
    kiln_datum rowid;

    if (!sql_number_of_value(value, &rowid))
        return sql_no_memory(row->sql);
    row->id = rowid.type == KILN_INT ? (uint64_t)rowid.integer : 0;
    row->claims_id = row->id != row->old_id;
    if ((rowid.type != KILN_DATUM_NULL || row->old_id != 0) &&
        (row->id == 0 || (rowid.integer < 0 && row->id != row->old_id)))
        return sql_violation(row->sql, SQLITE_MISMATCH, 0,
                             "table %s: a rowid must be a positive integer", row->table->name);
    return KILN_OK;
}

static kiln_status
row_build(struct sql_row *row)
{
    return row->source != NULL ? sql_source_build(row) : sql_record_build(row);
}

/* A program's record gets an id that was never used, whatever the table. */
static bool
needs_rowid(const struct sql_row *row)
{
    if (row->id != 0 || row->source != NULL)
        return false;
    return row->table->key_column < 0 && row->table->exact_rowid;
}

/* `rowid` may be NULL. */
static kiln_status
row_insert(struct sql_row *row, sqlite3_value *rowid)
{
    struct sql_table *table = row->table;
    kiln_status rc;

    if (rowid != NULL)
        SQL_TRY(rowid_read(row, rowid));
    SQL_TRY(sql_record_take(row->sql, &row->record));
    if (table->autoincrement && row->write != NULL && !row->write->has_sequence) {
        SQL_TRY(sql_sequence_get(table, &row->write->sequence));
        row->write->has_sequence = true;
    }
    SQL_TRY(row_build(row));
    if (sql_triggers_exist(row, SQL_BEFORE)) {
        SQL_TRY(sql_row_compute(row));
        SQL_TRY(sql_triggers_fire(row, SQL_BEFORE));
        if (row->skipped)
            goto out;
    }
    if (row->lacks_key || needs_rowid(row))
        SQL_TRY(sql_key_choose(row));
    /* The rows of its triggers must see the new counter, but a plain failure has no undo. */
    if (table->autoincrement && row->rules->triggers != NULL) {
        SQL_TRY(sql_row_guard(row));
        SQL_TRY(sql_sequence_raise(table, row->key));
    }
    SQL_TRY(row_store(row));
    if (table->autoincrement)
        SQL_TRY(sql_sequence_raise(table, row->key));
out:
    return rc;
}

/* row->old has been read, and the new values are set.  `rowid` NULL keeps it. */
static kiln_status
row_update(struct sql_row *row, sqlite3_value *rowid)
{
    kiln_sql *sql = row->sql;
    kiln_status rc;

    row->id = row->old_id;
    if (rowid != NULL)
        SQL_TRY(rowid_read(row, rowid));
    SQL_TRY(sql_record_take(sql, &row->record));
    SQL_KILN(sql, kiln_record_copy(row->record, row->old));
    SQL_TRY(row_build(row));
    if (sql_triggers_exist(row, SQL_BEFORE)) {
        SQL_TRY(sql_row_compute(row));
        SQL_TRY(sql_triggers_fire(row, SQL_BEFORE));
        SQL_TRY(sql_row_read(row, row->record)); /* it keeps what they have changed */
        if (row->skipped)
            goto out;
        SQL_TRY(row_build(row));
    }
    rc = row_store(row);
out:
    return rc;
}

kiln_status
sql_row_assign(struct sql_row *row, struct sql_assignment *assignment, uint64_t id,
               kiln_record *record)
{
    kiln_sql *sql = row->sql;
    struct sql_row target = {.sql = sql,
                             .table = row->table,
                             .rules = row->rules,
                             .write = row->write,
                             .verb = SQL_UPDATE,
                             .mode = row->verb == SQL_INSERT ? SQLITE_ABORT : row->mode,
                             .old = record,
                             .old_id = id,
                             .references = row->references};
    sqlite3_value *rowid;
    kiln_status rc = KILN_OK;

    if (record == NULL) {
        SQL_TRY(sql_record_take(sql, &target.old));
        SQL_KILN(sql, kiln_record_get(sql->txn, row->table->container, id, target.old));
    }
    SQL_TRY(sql_assignment_evaluate(assignment, row, &target, &rowid));
    if (!target.skipped)
        rc = row_update(&target, rowid);
out:
    sqlite3_free(target.is_json);
    return rc;
}

static kiln_status
row_delete(struct sql_row *row, bool fires)
{
    kiln_status rc;

    if (fires && sql_triggers_exist(row, SQL_BEFORE)) {
        SQL_TRY(sql_triggers_fire(row, SQL_BEFORE));
        SQL_TRY(sql_row_read(row, row->sql->record));
        if (row->skipped)
            goto out;
    }
    rc = row_apply(row, fires);
out:
    return rc;
}

kiln_status
sql_row_remove(struct sql_row *row, uint64_t id, bool fires)
{
    struct sql_row other = {.sql = row->sql,
                            .table = row->table,
                            .rules = row->rules,
                            .verb = SQL_DELETE,
                            .mode = row->mode,
                            .old_id = id,
                            .references = row->references};
    uint32_t used = row->sql->writing->records_used;
    kiln_status rc;

    SQL_TRY(sql_record_take(row->sql, &other.old));
    SQL_TRY(sql_row_read(&other, other.old));
    if (!other.skipped)
        rc = row_delete(&other, fires);
out:
    row->sql->writing->records_used = used;
    return rc;
}

/* Notes a row that an UPDATE with FROM has found.  *again_out: it has been found before. */
static kiln_status
row_note(struct sql_write *write, uint64_t id, bool *again_out)
{
    const kiln_datum key = sql_integer_datum((int64_t)(id / 64));
    struct sql_bucket *bucket = sql_buckets_find(&write->updated, &key);
    uint64_t bit = UINT64_C(1) << id % 64;

    *again_out = bucket != NULL && (bucket->first->ids[0] & bit) != 0;
    write->updated.key_count = 1;
    if (bucket != NULL)
        bucket->first->ids[0] |= bit;
    else if (!sql_buckets_add(&write->updated, &key, bit, &key))
        return sql_no_memory(write->sql);
    return KILN_OK;
}

/* A join's row counts once.  As in SQLite the last match wins, unless the first may have had
 * effects on other rows. */
static kiln_status
joined_row_update(struct sql_row *row, uint64_t found_id, sqlite3_value *rowid)
{
    struct sql_write *write = row->write;
    uint64_t changes = write->changes;
    bool again;
    kiln_status rc = row_note(write, found_id, &again);

    const bool has_effects =
        row->rules->triggers != NULL || write->returning != NULL || write->sets_key;

    if (rc != KILN_OK || (again && has_effects))
        return rc;
    rc = row_update(row, rowid);
    write->changes = again ? changes : write->changes;
    return rc;
}

static kiln_status
row_change(struct sql_row *row, sqlite3_value **argv)
{
    struct sql_write *write = row->write;
    kiln_sql *sql = row->sql;
    kiln_status rc;

    const uint64_t found_id = row->old_id = (uint64_t)sqlite3_value_int64(argv[0]);
    if (row->verb == SQL_DELETE && !row->references && row->rules->triggers == NULL &&
        (write == NULL || write->returning == NULL)) {
        rc = row_apply(row, false);
        row->skipped = rc == KILN_NOTFOUND;
        return row->skipped ? KILN_OK : rc;
    }
    SQL_TRY(sql_record_take(sql, &row->old));
    SQL_TRY(sql_row_read(row, row->old));
    if (row->skipped)
        goto out;
    if (row->verb == SQL_DELETE)
        return row_delete(row, true);
    if (write != NULL && write->finds_by_delete)
        return sql_row_assign(row, &write->again, row->old_id, row->old);
    /* SQLite passes the rowid that it has found, also if the row has moved since. */
    sqlite3_value *rowid =
        row->old_id != found_id && (uint64_t)sqlite3_value_int64(argv[1]) == found_id ? NULL
                                                                                      : argv[1];
    if (write != NULL && write->joins)
        rc = joined_row_update(row, found_id, rowid);
    else if (write != NULL && write->again.text != NULL &&
             (write->again_always || write->row_writes != sql->writing->row_writes))
        rc = sql_row_assign(row, &write->again, row->old_id, row->old);
    else
        rc = row_update(row, rowid);
out:
    return rc;
}

/* ---- xUpdate --------------------------------------------------------------------------------- */

kiln_status
sql_row_enter(struct sql_row *row)
{
    kiln_sql *sql = row->sql;
    struct sql_writing *writing = sql->writing;
    kiln_status rc = sql_before_write(sql);

    if (rc == KILN_OK && sql->depth >= SQL_DEPTH_MAX)
        rc = sql_fail(sql, KILN_TOOBIG, "too many levels of trigger recursion; the limit is %d",
                      SQL_DEPTH_MAX);
    sql->depth++;
    row->records_used = writing->records_used;
    row->references = sql_enforces_references(sql);
    return rc;
}

/* The outermost row checks its foreign keys itself, unless its statement or commit will. */
kiln_status
sql_row_leave(struct sql_row *row, kiln_status rc)
{
    kiln_sql *sql = row->sql;
    struct sql_writing *writing = sql->writing;

    SQL_ASSERT(sql->depth > 0 && writing->records_used >= row->records_used);
    writing->records_used = row->records_used;
    if (row->is_json != NULL)
        sqlite3_free(row->is_json);
    row->is_json = NULL;
    if (--sql->depth > 0 || !writing->row_guarded)
        return rc;
    if (rc == KILN_OK || sql->action == SQLITE_FAIL) {
        kiln_status settled = sql_doubts_settle(sql, false);
        rc = settled != KILN_OK ? settled : rc;
    }
    sql_doubts_forget(sql, false);
    sql_guard_end(sql, rc == KILN_OK || sql->action == SQLITE_FAIL);
    writing->row_guarded = false;
    return rc;
}

kiln_status
sql_row_halt(kiln_sql *sql, kiln_status rc)
{
    struct sql_writing *writing = sql->writing;

    if (rc == KILN_OK || sql->action != SQLITE_FAIL || writing->running == NULL)
        return rc;
    writing->halt_status = rc;
    writing->halt_code = sql->code;
    memcpy(writing->halt_message, sql->message, sizeof(sql->message));
    if (!writing->running->has_sequence)
        return KILN_OK;
    /* SQLite stores a counter only at the regular end of the statement. */
    return sql_sequence_set(writing->running->table, writing->running->sequence);
}

/* SQLite applies its statement's OR to any violated constraint, so other failures need a code that
 * is not one. */
static int
outcome_report(sqlite3_vtab *vtab, const struct sql_row *row, int native, kiln_status rc)
{
    kiln_sql *sql = row->sql;
    int code = sql_report(vtab, rc);

    if (rc == KILN_OK)
        return row->skipped && native == SQLITE_IGNORE ? SQLITE_CONSTRAINT : SQLITE_OK;
    if ((code & 0xff) != SQLITE_CONSTRAINT)
        return code;
    if (native == SQLITE_ABORT || native == SQLITE_REPLACE)
        return sql->code != 0 ? sql->code : code;
    return SQLITE_MISMATCH;
}

/* SQLite passes no rowid in an INSERT into a WITHOUT ROWID table, but it has the record column. */
static sqlite3_value *
inserted_rowid(const struct sql_table *table, sqlite3_value **argv)
{
    const int record = sql_record_column(table);

    return record >= 0 ? argv[2 + record] : argv[1];
}

/* An aggregate in the SET of an UPDATE with FROM gives one row even if the join has none.  SQLite
 * drops that row for a native table.  Here it arrives without a rowid, as an inserted row does. */
static kiln_status
empty_group_skip(struct sql_row *row, sqlite3_value **argv)
{
    if (row->verb == SQL_UPDATE)
        row->skipped = sqlite3_value_type(argv[0]) == SQLITE_NULL;
    if (row->verb == SQL_INSERT && row->write == NULL)
        return sql_row_is_empty_group(row, &row->skipped);
    return KILN_OK;
}

static kiln_status
row_write(struct sql_row *row, sqlite3_value **argv)
{
    struct sql_table *table = row->table;
    kiln_sql *sql = row->sql;
    kiln_status rc;

    /* The repair of a lost index begins with deleting the duplicates. */
    if (table->refusal != NULL && !(table->lacks_index && row->verb == SQL_DELETE))
        return sql_fail(sql, KILN_READONLY, "table %s is read-only, because %s", table->name,
                        table->refusal);
    SQL_TRY(sql_rules_load(table));
    row->rules = table->rules;
    if (row->verb != SQL_DELETE && (row->write == NULL || !row->write->finds_by_delete))
        row->values = argv + 2;
    SQL_TRY(empty_group_skip(row, argv));
    if (row->skipped)
        goto out;
    if (row->verb == SQL_INSERT)
        rc = row_insert(row, inserted_rowid(table, argv));
    else
        rc = row_change(row, argv);
out:
    return rc;
}

kiln_status
sql_row_run(struct sql_row *row)
{
    kiln_status rc = sql_row_enter(row);

    if (rc == KILN_OK)
        rc = SQL_CHECK(row->sql, (row->old == NULL) == (row->verb == SQL_INSERT));
    row->rules = row->table->rules;
    if (rc == KILN_OK)
        rc = row->verb == SQL_INSERT   ? row_insert(row, NULL)
             : row->verb == SQL_UPDATE ? row_update(row, NULL)
                                       : row_delete(row, true);
    if (row->source != NULL)
        rc = sql_source_end(row, rc);
    return sql_row_halt(row->sql, sql_row_leave(row, rc));
}

/* Makes the row one of the running write, if that has its table.  The verbs differ only if a
 * program's function has run a statement of its own on the connection. */
static kiln_status
write_adopt(struct sql_row *row, struct sql_write *write)
{
    if (write == NULL || write->table != row->table)
        return KILN_OK;
    const bool is_empty_group = write->joins && row->verb == SQL_INSERT;

    if (write->finds_by_update || write->finds_by_delete || is_empty_group)
        row->verb = write->verb;
    if (write->verb != row->verb)
        return sql_fail(row->sql, KILN_STATE,
                        "a function cannot write to table %s while its statement does",
                        row->table->name);
    row->write = write;
    row->mode = write->mode;
    row->given = write->given;
    return KILN_OK;
}

int
sql_vtab_update(sqlite3_vtab *vtab, int argc, sqlite3_value **argv, sqlite3_int64 *rowid_out)
{
    struct sql_table *table = ((struct sql_vtab *)vtab)->table;
    kiln_sql *sql = table->sql;
    int native = sqlite3_vtab_on_conflict(sql->sqlite);
    struct sql_row row = {.sql = sql, .table = table, .mode = native != SQLITE_ABORT ? native : 0};
    kiln_status rc = sql_writing_begin(sql);

    row.verb = argc == 1                                    ? SQL_DELETE
               : sqlite3_value_type(argv[0]) == SQLITE_NULL ? SQL_INSERT
                                                            : SQL_UPDATE;
    if (rc == KILN_OK && sql->depth == 0 && !sql->running && !sql_is_writing(sql))
        rc = sql_fail(sql, KILN_STATE,
                      "cannot write through the connection of kiln_sql_sqlite; use "
                      "kiln_sql_prepare or kiln_sql_exec");
    if (rc == KILN_OK)
        rc = write_adopt(&row, sql->writing->running);
    if (rc == KILN_OK && sql->writing->halt_status == KILN_OK) {
        if ((rc = sql_row_enter(&row)) == KILN_OK)
            rc = row_write(&row, argv);
        rc = sql_row_halt(sql, sql_row_leave(&row, rc));
    }
    *rowid_out = sqlite3_last_insert_rowid(sql->sqlite);
    return outcome_report(vtab, &row, native, rc);
}

/* ---- after a change of the schema ------------------------------------------------------------ */

static kiln_status
record_rewrite(struct sql_row *row, struct sql_column *added, bool checks)
{
    kiln_sql *sql = row->sql;
    kiln_status rc = KILN_OK;

    row->id = row->old_id;
    row->has_null = true;
    if (added != NULL && added->default_text != NULL)
        SQL_TRY(sql_default_set(row, added));
    SQL_TRY(checks ? sql_row_validate(row) : sql_row_compute(row));
    if (checks && (added == NULL || (added->default_text == NULL && added->expression == NULL)))
        goto out;
    SQL_TRY(sql_conflicts_resolve(row));
    SQL_TRY(record_store(row));
    if (added != NULL && sql_enforces_references(sql) &&
        kiln_record_find(row->record, added->path[0], 0, &(kiln_item){0}) == KILN_OK)
        rc = sql_references_add(row, (int)(added - row->table->columns));
out:
    return rc;
}

/* Will all rows get the same value, which no rule about one row can tell apart? */
static bool
default_is_uniform(const struct sql_table *table, const struct sql_column *added)
{
    const char *text = added->default_text;

    return added->expression == NULL && !sql_column_is_json(added) && !table->inferred &&
           text != NULL && !sql_value_may_have(text, TREE_BIT(TREE_CALL) | TREE_BIT(TREE_QUERY));
}

/* Gives all records the uniform default without visiting them, if the engine can.  The row is the
 * first.  A default that is null needs nothing. */
static kiln_status
records_fill(struct sql_row *row, const struct sql_column *added, bool *is_filled_out)
{
    kiln_sql *sql = row->sql;
    kiln_item value;
    kiln_status rc;

    SQL_TRY(sql_default_set(row, added));
    *is_filled_out = kiln_record_find(row->record, added->path[0], 0, &value) != KILN_OK;
    if (*is_filled_out)
        goto out;
    kiln_record_clear(sql->record);
    SQL_KILN(sql, sql_item_append(sql->record, &value));
    const bool was_exempt = kiln_txn_exempt(sql->txn, true); /* no rule can use the column yet */

    rc = kiln_container_fill(sql->txn, row->table->container, row->old_id, sql->record,
                             is_filled_out);
    (void)kiln_txn_exempt(sql->txn, was_exempt);
    rc = sql_kiln(sql, rc);
out:
    return rc;
}

static kiln_status
slice_rewrite(struct sql_table *table, int added, enum sql_rewrite kind, struct sql_id_slice *slice)
{
    kiln_sql *sql = table->sql;
    struct sql_row row = {.sql = sql, .table = table, .verb = SQL_UPDATE, .mode = SQLITE_ABORT};
    kiln_record_cursor *cursor = NULL;
    uint64_t count = 0;
    bool is_filled = false;
    kiln_status rc = sql_rules_load(table);

    if (rc != KILN_OK)
        return rc;
    struct sql_column *column = added >= 0 ? &table->columns[added] : NULL;
    const bool may_fill =
        kind == SQL_REWRITE_NEW_FIELD && column != NULL && default_is_uniform(table, column);

    row.rules = table->rules;
    SQL_TRY(sql_row_enter(&row));
    SQL_TRY(sql_record_take(sql, &row.record));
    SQL_KILN(sql, kiln_container_count(sql->txn, table->container, &count));
    SQL_KILN(sql, kiln_record_cursor_open(sql->txn, table->container, slice->first_id, &cursor));
    slice->is_last = true;
    for (uint64_t n = 1; (rc = kiln_record_cursor_next(cursor, &row.old_id, row.record)) == KILN_OK;
         n++) {
        if (n > slice->count_max) {
            *slice = (struct sql_id_slice){.first_id = row.old_id, .count_max = slice->count_max};
            break;
        }
        if (n % POLL_RECORDS == 0)
            SQL_TRY(sql_poll(sql, n, count));
        if (may_fill && n == 1)
            SQL_TRY(records_fill(&row, column, &is_filled));
        SQL_TRY(record_rewrite(&row, column, kind != SQL_REWRITE_KEYS));
        if (is_filled) /* the first row has passed the checks for all */
            break;
    }
    rc = rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
out:
    kiln_record_cursor_close(cursor);
    return sql_row_leave(&row, rc);
}

kiln_status
sql_records_rewrite(struct sql_table *table, int added, enum sql_rewrite kind)
{
    return slice_rewrite(table, added, kind, &(struct sql_id_slice){.count_max = UINT64_MAX});
}

kiln_status
sql_keys_rewrite(struct sql_table *table, bool columns_may_change, struct sql_id_slice *slice)
{
    struct sql_id_slice all = {.count_max = UINT64_MAX};
    kiln_sql *sql = table->sql;
    bool is_visible = false;

    for (uint32_t i = 0; i < table->column_count && columns_may_change; i++)
        is_visible |= !table->columns[i].hidden && table->columns[i].expression != NULL;
    kiln_status rc = sql_kiln(sql, kiln_txn_reindexes(sql->txn, !is_visible));
    if (rc == KILN_OK)
        rc = slice_rewrite(table, -1, SQL_REWRITE_KEYS, slice != NULL ? slice : &all);
    if (sql->txn != NULL) /* an error may have ended it */
        (void)kiln_txn_reindexes(sql->txn, false);
    return rc;
}
