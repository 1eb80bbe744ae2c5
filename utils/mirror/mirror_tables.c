/* SPDX-License-Identifier: Apache-2.0 */
/*
 * utils/mirror/mirror_tables.c -- the SQL definitions of an export or import.
 *
 * A directory has them in two collections, and a partitioned database has the same pairs as the
 * *texts* of its schema.  An import sends them in the schema change that creates the containers.
 * Its rows are then loaded as records, so no trigger runs.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "kiln_expiry.h"
#include "load/base/kiln_value.h"
#include "sql/sql_partitions.h"
#include "utils/mirror/mirror_internal.h"

/* docs/internals/format.md, 2.8 */
enum { OBJECT_ORDER, OBJECT_NAME, OBJECT_OWNER, OBJECT_STATEMENT };

struct planning {
    struct mirror *mirror;
    kiln_txn *txn;
    kiln_sql *sql;                /* on the mirror */
    kiln_client_session *session; /* on the database; it never commits */
    const char *table;
    bool has_object;
    size_t operations;
};

/* ---- texts ---- */

static bool
has_text(const struct mirror *mirror, const char *letter, struct ftk_span key)
{
    for (uint32_t i = 0; i < mirror->to.schema.text_count; i++) {
        const struct ftk_span own = mirror->to.schema.texts[i].key;

        if (own.bytes[0] == (uint8_t)letter[0] &&
            ftk_bytes_compare(own.bytes + 1, own.size - 1, key.bytes, key.size) == 0)
            return true;
    }
    return false;
}

bool
mirror__is_declared(const struct mirror *mirror, const char *container)
{
    return has_text(mirror, SQL_TEXT_DECLARATION, load_text(container));
}

/* One of the texts of an object's value.  It is empty if the value has fewer. */
static struct ftk_span
object_part(struct ftk_span value, int number)
{
    struct ftk_reader reader = {.left = value};
    struct ftk_span text = load_text("");

    for (int i = 0; i <= number; i++) {
        if (reader.left.size == 0)
            return load_text("");
        text = ftk_reader_span(&reader, strnlen((const char *)reader.left.bytes, reader.left.size));
        if (reader.left.size > 0)
            (void)ftk_reader_u8(&reader);
    }
    return text;
}

static bool
is_of_kind(struct ftk_span key, const char *kind)
{
    return key.size >= strlen(kind) && memcmp(key.bytes, kind, strlen(kind)) == 0;
}

/* Visit the objects that only the mirror has.  The counters are no part of a schema. */
static ftk_status
objects_visit(struct planning *planning,
              ftk_status (*visit)(struct planning *planning, struct ftk_span key,
                                  struct ftk_span value))
{
    kiln_cursor *cursor = NULL;
    kiln_slice name, value;
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(planning->txn, SQL_OBJECTS, 0, &coll);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    FTK_TRY(kiln_cursor_open(planning->txn, coll, 0, &cursor));
    for (rc = kiln_cursor_first(cursor); rc == FTK_OK; rc = kiln_cursor_next(cursor)) {
        FTK_TRY(kiln_cursor_item(cursor, &name, &value));
        const struct ftk_span key = {name.data, name.size};

        if (!has_text(planning->mirror, SQL_TEXT_OBJECT, key) && !is_of_kind(key, "sequence/"))
            FTK_TRY(visit(planning, key, (struct ftk_span){value.data, value.size}));
    }
    rc = rc == FTK_NOTFOUND ? FTK_OK : rc;
out:
    kiln_cursor_close(cursor);
    return rc;
}

static ftk_status
declaration_get(kiln_txn *txn, const char *table, struct ftk_span *text_out)
{
    kiln_slice value = {0};
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, SQL_DECLARATIONS, 0, &coll);

    if (rc == FTK_OK)
        rc = kiln_get(txn, coll, table, strlen(table), &value);
    *text_out = (struct ftk_span){value.data, value.size};
    return rc;
}

/* ---- planning an import ---- */

static bool
is_owned(const struct planning *planning, struct ftk_span value)
{
    const struct ftk_span owner = object_part(value, OBJECT_OWNER);

    return owner.size == strlen(planning->table) &&
           sqlite3_strnicmp((const char *)owner.bytes, planning->table, (int)owner.size) == 0;
}

static ftk_status
object_note(struct planning *planning, struct ftk_span key, struct ftk_span value)
{
    (void)key;
    planning->has_object |= is_owned(planning, value);
    return FTK_OK;
}

/* The database's own SQL decides which definitions it can have. */
static ftk_status
statement_try(struct planning *planning, struct ftk_span statement)
{
    struct mirror *mirror = planning->mirror;
    kiln_client_call options = KILN_CLIENT_CALL_INIT;
    kiln_reply *reply = NULL;
    ftk_status rc;

    if (planning->session == NULL) {
        options.flags = KILN_CLIENT_WRITE;
        options.timeout_ms = mirror->to.options.timeout_ms;
        FTK_TRY(kiln_client_session_open(mirror->to.client, &options, &planning->session));
        FTK_TRY(statement_try(planning, load_text("BEGIN")));
    }
    ftk_buffer_clear(&mirror->to.text);
    ftk_buffer_add(&mirror->to.text, statement.bytes, statement.size);
    ftk_buffer_u8(&mirror->to.text, 0);
    FTK_TRY(ftk_buffer_status(&mirror->to.text));
    rc = kiln_client_session_sql(planning->session, (const char *)mirror->to.text.bytes, NULL, 0,
                                 &reply);
out:
    kiln_client_reply_free(reply);
    return rc;
}

static ftk_status
index_try(struct planning *planning, struct ftk_span key, struct ftk_span value)
{
    const struct ftk_span statement = object_part(value, OBJECT_STATEMENT);

    return is_of_kind(key, "index/") && is_owned(planning, value) && statement.size > 0
               ? statement_try(planning, statement)
               : FTK_OK;
}

/* List the table's partition key in the mirror, unless the export or the database has one.  The
 * first column of a primary key is not used if it would change rowids that the user has. */
static ftk_status
key_choose(struct planning *planning, kiln_container container, struct sql_placement *placement)
{
    struct mirror *mirror = planning->mirror;
    kiln_expiry_info expiry = KILN_EXPIRY_INFO_INIT;
    char key[KILN_NAME_MAX + 1];
    uint64_t count;
    ftk_status rc;

    FTK_TRY(mirror__key_name(mirror, planning->txn, planning->table, key));
    if (key[0] != 0)
        placement->id_field = 0;
    if (placement->key == 0 || (key[0] != 0 && !placement->is_named))
        goto out;
    FTK_TRY(kiln_field_name(planning->txn, placement->key, key, sizeof(key)));
    FTK_TRY(kiln_container_count(planning->txn, container, &count));
    FTK_TRY(kiln_container_expiry(planning->txn, container, &expiry));
    if (placement->is_named || !placement->shows_id || count == 0 ||
        utils_given(mirror->call, UTILS_NEW_IDS))
        rc = mirror__key_name_store(planning->txn, planning->table, key);
    else if (expiry.field != 0) /* its primary key would be a global index */
        rc = FTK_FAIL(FTK_INVALID,
                      "with expiry, it must be partitioned by %.64s, which changes its rowids; "
                      "add --new-ids",
                      key);
    else
        fprintf(stderr,
                "note: table %s keeps its rowids, so a search for its primary key asks every "
                "partition; --new-ids partitions it by %s\n",
                planning->table, key);
out:
    return rc;
}

static ftk_status
placement_find(struct planning *planning, kiln_container container, struct sql_placement *out)
{
    const kiln_sql_options options = KILN_SQL_OPTIONS_INIT;
    ftk_status rc = FTK_OK;

    if (planning->sql == NULL &&
        (rc = kiln_sql_open(planning->mirror->base.db, &options, &planning->sql)) == FTK_OK)
        rc = kiln_sql_use(planning->sql, planning->txn);
    if (rc == FTK_OK)
        rc = sql_table_container(planning->sql, planning->table, &container);
    if (rc == FTK_OK)
        rc = sql_table_placement(planning->sql, container, out);
    return rc == FTK_OK ? rc : FTK_FAIL(rc, "%s", kiln_sql_error(planning->sql));
}

static ftk_status
table_try(struct planning *planning, struct ftk_span declaration)
{
    ftk_status rc;

    if (!sql_declaration_is_flexible(declaration.bytes, declaration.size))
        return statement_try(planning, declaration);
    declaration.size -= strlen(SQL_FLEXIBLE_MARK);
    FTK_TRY(statement_try(planning, load_text("PRAGMA sqlite_defaults = ON")));
    FTK_TRY(statement_try(planning, declaration));
    rc = statement_try(planning, load_text("PRAGMA sqlite_defaults = OFF"));
out:
    return rc;
}

/* A table without any object is a container that ALTER TABLE has declared, or is from the release
 * b76a61b9.  Only the latter can have a primary key, whose rules partitions do not have. */
static ftk_status
table_plan(struct planning *planning, kiln_container container)
{
    struct mirror *mirror = planning->mirror;
    struct sql_placement placement;
    struct ftk_span declaration;
    struct mirror_table table;
    ftk_status rc = declaration_get(planning->txn, planning->table, &declaration);

    if (rc != FTK_OK || mirror__is_declared(mirror, planning->table))
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    planning->has_object = false;
    FTK_TRY(objects_visit(planning, object_note));
    FTK_TRY(placement_find(planning, container, &placement));
    if (!planning->has_object && (placement.key != 0 || placement.id_field != 0)) {
        if (!utils_given(mirror->call, UTILS_ACCEPT_LOSS))
            rc = FTK_ANSWER(FTK_INVALID,
                            "an earlier release created it, so it would lose its generated keys, "
                            "defaults and constraints; copy its rows into a new table in the "
                            "source, or add --accept-loss");
        goto out;
    }
    FTK_TRY(declaration_get(planning->txn, planning->table, &declaration));
    FTK_TRY(table_try(planning, declaration));
    FTK_TRY(objects_visit(planning, index_try));
    FTK_TRY(key_choose(planning, container, &placement));
    table = (struct mirror_table){container, placement.id_field, placement.shows_id};
    ftk_buffer_add(&mirror->tables, &table, sizeof(table));
    rc = ftk_buffer_status(&mirror->tables);
out:
    return load_error_at(rc, "table %.64s%s", planning->table,
                         rc == FTK_UNSUPPORTED ? " must first be changed in the source" : "");
}

ftk_status
mirror__tables_plan(struct mirror *mirror, kiln_txn *txn, const struct ftk_buffer *containers)
{
    const uint64_t *numbers = (const void *)containers->bytes;
    char name[KILN_NAME_MAX + 1];
    struct planning planning = {.mirror = mirror, .txn = txn, .table = name};
    struct ftk_error error;
    ftk_status rc = FTK_OK;

    for (size_t i = 0; i < containers->size / sizeof(*numbers); i++) {
        FTK_TRY(kiln_container_name(txn, (kiln_container)numbers[i], name, sizeof(name)));
        FTK_TRY(table_plan(&planning, (kiln_container)numbers[i]));
    }
out:
    error = *ftk_error_last();
    kiln_client_session_close(planning.session);
    kiln_sql_close(planning.sql);
    ftk_error_set(&error);
    return rc;
}

const struct mirror_table *
mirror__table(const struct mirror *mirror, kiln_container container)
{
    const struct mirror_table *tables = (const void *)mirror->tables.bytes;

    for (size_t i = 0; i < mirror->tables.size / sizeof(*tables); i++)
        if (tables[i].container == container)
            return &tables[i];
    return NULL;
}

/* ---- the schema change ---- */

static ftk_status
text_add(struct planning *planning, const char *letter, struct ftk_span owner, struct ftk_span key,
         struct ftk_span value)
{
    struct mirror *mirror = planning->mirror;

    ftk_buffer_clear(&mirror->to.text);
    ftk_buffer_add(&mirror->to.text, letter, 1);
    ftk_buffer_add(&mirror->to.text, key.bytes, key.size);
    client_batch_sql_schema(mirror->to.batch, "TEXT", owner, ftk_buffer_span(&mirror->to.text),
                            value);
    planning->operations++;
    return ftk_buffer_status(&mirror->to.text);
}

static ftk_status
object_add(struct planning *planning, struct ftk_span key, struct ftk_span value)
{
    return text_add(planning, SQL_TEXT_OBJECT, object_part(value, OBJECT_OWNER), key, value);
}

ftk_status
mirror__tables_add(struct mirror *mirror, kiln_txn *txn, size_t *count_out)
{
    const struct mirror_table *tables = (const void *)mirror->tables.bytes;
    char name[KILN_NAME_MAX + 1], field[KILN_NAME_MAX + 1];
    struct planning planning = {.mirror = mirror, .txn = txn};
    struct ftk_span declaration;
    ftk_status rc;

    for (size_t i = 0; i < mirror->tables.size / sizeof(*tables); i++) {
        FTK_TRY(kiln_container_name(txn, tables[i].container, name, sizeof(name)));
        FTK_TRY(declaration_get(txn, name, &declaration));
        FTK_TRY(text_add(&planning, SQL_TEXT_DECLARATION, load_text(name), load_text(name),
                         declaration));
        if (tables[i].id_field == 0)
            continue;
        FTK_TRY(kiln_field_name(txn, tables[i].id_field, field, sizeof(field)));
        client_batch_sql_schema(mirror->to.batch, "ID", load_text(name), load_text(field),
                                load_text(""));
        planning.operations++;
    }
    rc = objects_visit(&planning, object_add);
out:
    *count_out = planning.operations;
    return rc;
}

/* ---- the counters of AUTOINCREMENT ---- */

/* A directory stores a table's last key under this name, and partitions store its next key. */
static ftk_status
counter_key_make(const char *table, struct ftk_buffer *key)
{
    ftk_buffer_clear(key);
    ftk_buffer_printf(key, "sequence/%s", table);
    for (size_t i = 0; i < key->size; i++)
        if (key->bytes[i] >= 'A' && key->bytes[i] <= 'Z')
            key->bytes[i] += 'a' - 'A';
    return ftk_buffer_status(key);
}

/* The number is 0 if the key is absent. */
static ftk_status
counter_get(kiln_txn *txn, const char *collection, struct ftk_span key, int64_t *number_out)
{
    char text[LOAD_NUMBER_BYTES] = "";
    kiln_slice value;
    kiln_coll coll;
    ftk_status rc = kiln_coll_open(txn, collection, 0, &coll);

    if (rc == FTK_OK)
        rc = kiln_get(txn, coll, key.bytes, key.size, &value);
    if (rc == FTK_OK && value.size < sizeof(text))
        memcpy(text, value.data, value.size);
    *number_out = strtoll(text, NULL, 10);
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

ftk_status
mirror__counters_send(struct mirror *mirror, kiln_txn *txn)
{
    const struct mirror_table *tables = (const void *)mirror->tables.bytes;
    char name[KILN_NAME_MAX + 1], number[LOAD_NUMBER_BYTES], next[LOAD_NUMBER_BYTES];
    struct ftk_buffer key = {0};
    int64_t last;
    ftk_status rc;

    if (mirror->tables.size == 0)
        return FTK_OK;
    FTK_TRY(load_sender_schema_fetch(&mirror->to));
    for (size_t i = 0; i < mirror->tables.size / sizeof(*tables); i++) {
        FTK_TRY(kiln_container_name(txn, tables[i].container, name, sizeof(name)));
        FTK_TRY(counter_key_make(name, &key));
        FTK_TRY(counter_get(txn, SQL_OBJECTS, ftk_buffer_span(&key), &last));
        const struct partition_container *container =
            partition_container_find(&mirror->to.schema, load_text(name));

        if (last <= 0 || container == NULL)
            continue;
        snprintf(number, sizeof(number), "%" PRIu32, container->id);
        snprintf(next, sizeof(next), "%" PRIu64,
                 sql_key_is_id(last) ? (uint64_t)last + 1 : SQL_KEYS_END);
        FTK_TRY(load_sender_key(&mirror->to, SQL_COUNTERS, (kiln_slice){number, strlen(number)},
                                (kiln_slice){next, strlen(next)}));
    }
    rc = load_sender_flush(&mirror->to);
out:
    ftk_buffer_release(&key);
    return rc;
}

static ftk_status
counter_store(kiln_txn *txn, const struct partition_container *container,
              struct ftk_buffer *scratch)
{
    char number[LOAD_NUMBER_BYTES];
    struct ftk_span declaration;
    kiln_coll objects;
    int64_t next;
    ftk_status rc = declaration_get(txn, container->name, &declaration);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    ftk_buffer_clear(scratch);
    ftk_buffer_add(scratch, declaration.bytes, declaration.size);
    ftk_buffer_u8(scratch, 0);
    FTK_TRY(ftk_buffer_status(scratch));
    snprintf(number, sizeof(number), "%" PRIu32, container->id);
    FTK_TRY(counter_get(txn, SQL_COUNTERS, load_text(number), &next));
    if (next <= 1 || !sql_has_keyword((const char *)scratch->bytes, "AUTOINCREMENT"))
        goto out;
    snprintf(number, sizeof(number), "%" PRId64, next - 1);
    FTK_TRY(counter_key_make(container->name, scratch));
    FTK_TRY(kiln_coll_open(txn, SQL_OBJECTS, KILN_COLL_CREATE, &objects));
    rc = kiln_put(txn, objects, scratch->bytes, scratch->size, number, strlen(number), 0);
out:
    return rc;
}

ftk_status
mirror__counters_store(const struct mirror *mirror, kiln_txn *txn)
{
    struct ftk_buffer scratch = {0};
    kiln_coll counters;
    ftk_status rc = kiln_coll_open(txn, SQL_COUNTERS, 0, &counters);

    if (rc != FTK_OK)
        return rc == FTK_NOTFOUND ? FTK_OK : rc;
    for (uint32_t i = 0; i < mirror->to.schema.container_count; i++)
        FTK_TRY(counter_store(txn, &mirror->to.schema.containers[i], &scratch));
    rc = kiln_coll_drop(txn, counters);
out:
    ftk_buffer_release(&scratch);
    return rc;
}
