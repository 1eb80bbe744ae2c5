/* SPDX-License-Identifier: Apache-2.0 */
/* engine/records/store/records_rules.c -- decides about each write: see records_rules.h. */
#include <math.h>
#include <string.h>

#include "engine/records/store/records_state.h"

#define KEYS_END (UINT64_C(1) << 62) /* a key from 1 to below this is its record's id */
#define WITHOUT_SQL "which needs the SQL library; write the row with SQL, or install libkiln-sql"

/* ---- finding the rules ----------------------------------------------------------------------- */

bool
kiln_txn_exempt(kiln_txn *txn, bool is_exempt)
{
    struct records_txn *state = txn != NULL ? *extension_txn(txn).state : NULL;

    if (txn != NULL && state == NULL && is_exempt) { /* if this fails, so does the write */
        (void)extension_answer(txn, records_enter(txn, &state));
        state = *extension_txn(txn).state;
    }
    if (state == NULL)
        return false;
    const bool was_exempt = state->rules.is_exempt;

    state->rules.is_exempt = is_exempt;
    return was_exempt;
}

kiln_status
kiln_txn_client(kiln_txn *txn, kiln_rules_client *client)
{
    struct records_txn *state = *extension_txn(txn).state;
    const ftk_status rc = state == NULL && client != NULL ? records_enter(txn, &state) : FTK_OK;

    if (rc == FTK_OK && state != NULL) {
        state->rules.client = client;
        state->rules.container = 0;
    }
    return rc == FTK_OK ? extension_answer(txn, rc) : extension_change_answer(txn, rc);
}

static const char *
partition_of(const struct records_txn *state)
{
    return state->rules.client != NULL ? state->rules.client->partition : NULL;
}

static ftk_status
catalog_renew(struct records_txn *state, struct records_rules_db *db)
{
    const char *partition = partition_of(state);
    const uint64_t schema_version = partition != NULL ? state->rules.client->schema_version : 0;
    const uint64_t birth = state->dict_changed ? extension_txn_birth(state->txn) : 0;

    if (db->is_partition != (partition != NULL) || db->schema_version != schema_version) {
        records_rules_db_end(db); /* a session follows only the dictionary */
        memset(state->rules.enforced, 0, sizeof(state->rules.enforced));
        db->is_partition = partition != NULL;
        db->schema_version = schema_version;
    }
    if (db->catalog != NULL && db->stamp == state->dict->stamp && db->birth == birth)
        return FTK_OK;
    state->run.gather = NULL; /* it may point to rules */
    table_catalog_close(db->catalog);
    db->stamp = state->dict->stamp;
    db->birth = birth;
    return table_catalog_open(state->txn, partition, &db->catalog);
}

static ftk_status
table_find(struct records_txn *state, const struct dict_container *container)
{
    struct records_rules_db *db = records_rules_db_of(state);
    ftk_status rc;

    state->rules.container = 0;
    FTK_TRY(catalog_renew(state, db));
    FTK_TRY(
        table_catalog_find(db->catalog, state->txn, state->dict, container, &state->rules.table));
    state->rules.container = container->number;
out:
    return rc;
}

ftk_status
records_rules_find(struct records_txn *state, const struct dict_container *container,
                   const struct table_rules **rules_out)
{
    ftk_status rc = FTK_OK;

    *rules_out = NULL;
    if (state->rules.is_exempt)
        return rc;
    if (FTK_UNLIKELY(state->rules.container != container->number))
        FTK_TRY(table_find(state, container));
    *rules_out = state->rules.table;
out:
    return rc;
}

kiln_status
kiln_table_key(kiln_txn *txn, kiln_container container, kiln_field *key_out)
{
    const struct dict_container *found;
    struct records_txn *state;
    ftk_status rc;

    *key_out = 0;
    FTK_TRY(records_enter_write(txn, &state));
    FTK_TRY(records_container(state, container, &found));
    FTK_TRY(table_find(state, found));
    if (state->rules.table != NULL && state->rules.table->key_is_id)
        *key_out = state->rules.table->key;
out:
    return extension_answer(txn, rc);
}

kiln_status
kiln_table_former_name(kiln_txn *txn, kiln_container container, char name_out[KILN_NAME_MAX + 1])
{
    struct records_txn *state;
    ftk_status rc;

    FTK_TRY(records_enter(txn, &state));
    rc = table_former_name(txn, state->dict, container, name_out);
out:
    return extension_answer(txn, rc);
}

/* ---- the fields of a record ------------------------------------------------------------------ */

/* What a record has in the columns of its table.  The arrays have a bit for each column. */
struct census {
    uint64_t valued[TABLE_COLUMNS_MAX / 64];
    uint64_t named[TABLE_COLUMNS_MAX / 64]; /* with a value, or with an explicit null */
    bool may_convert;                       /* SQL might store a value with another type */
    kiln_field foreign;                     /* a column with a value of a type that SQL lacks */
    kiln_field unconverted;                 /* a column with a value of the wrong kind for it */
};

static bool
has_bit(const uint64_t *bits, uint32_t at)
{
    return (bits[at / 64] >> at % 64 & 1) != 0;
}

/* Its place; column_count: the field is no column.  Fields usually come in order, so `guess`. */
static uint32_t
column_find(const struct table_rules *rules, kiln_field field, uint32_t guess)
{
    uint32_t low = 0, high = rules->column_count;

    if (guess < high && rules->columns[guess].field == field)
        return guess;
    while (low < high) {
        const uint32_t middle = (low + high) / 2;

        if (rules->columns[middle].field == field)
            return middle;
        if (rules->columns[middle].field < field)
            low = middle + 1;
        else
            high = middle;
    }
    return rules->column_count;
}

/* Advance past at most `limit` of these characters, and return how many there were. */
static size_t
characters_skip(struct ftk_span *text, const char *characters, size_t limit)
{
    size_t count = 0;

    for (; count < limit && text->size > 0; count++, text->bytes++, text->size--)
        if (*text->bytes == '\0' || strchr(characters, *text->bytes) == NULL)
            break;
    return count;
}

/* Does numeric affinity convert the text? */
static bool
spells_number(struct ftk_span text)
{
    static const char blanks[] = " \t\n\v\f\r", digits[] = "0123456789";

    characters_skip(&text, blanks, SIZE_MAX);
    characters_skip(&text, "+-", 1);
    size_t count = characters_skip(&text, digits, SIZE_MAX);

    if (characters_skip(&text, ".", 1) > 0)
        count += characters_skip(&text, digits, SIZE_MAX);
    if (characters_skip(&text, "eE", 1) > 0) {
        characters_skip(&text, "+-", 1);
        if (characters_skip(&text, digits, SIZE_MAX) == 0)
            return false;
    }
    characters_skip(&text, blanks, SIZE_MAX);
    return count > 0 && text.size == 0;
}

/* Would SQL store a text as a number, or the reverse?  A search would miss it unconverted. */
static bool
changes_kind(uint32_t column_flags, const struct kiln_record *record,
             const struct record_item *item)
{
    if (item->type == KILN_INT || item->type == KILN_DOUBLE)
        return (column_flags & COLUMN_TEXTUAL) != 0;
    if (item->type != KILN_TEXT || (column_flags & COLUMN_NUMERIC) == 0)
        return false;
    return spells_number((struct ftk_span){record->body + item->offset, item->bytes});
}

/* May SQL store a number as an equal one of the other type?  Only a flexible table has columns
 * with REAL affinity. */
static bool
may_retype_number(const struct table_rules *rules, const struct kiln_record *record,
                  const struct record_item *item)
{
    switch (item->type) {
    case KILN_INT: return rules->is_flexible;
    case KILN_DOUBLE:
        return record_item_double(record, item) == trunc(record_item_double(record, item));
    default: return false;
    }
}

/* A search would miss such a value, because SQL shows it as an integer or a text. */
static inline bool
is_foreign(uint32_t column_flags, uint32_t type)
{
    const uint32_t foreign = 1 << KILN_BOOL | 1 << KILN_DATETIME | 1 << KILN_GROUP;

    return (column_flags & COLUMN_ANY) != 0 && type < KILN_ANY && (foreign >> type & 1) != 0;
}

/* Count one top-level item.  False: it is no column's, or it makes a list of a single value. */
static bool
item_count(const struct table_rules *rules, const struct kiln_record *record, uint32_t number,
           uint32_t place, struct census *census)
{
    const struct record_item *item = &record->items[number];
    const unsigned mark = record_item_mark(record, number);

    if (place == rules->column_count)
        return false;
    const uint32_t flags = rules->columns[place].flags;
    const bool is_list = mark != 0 ? mark == KILN_MARK_OPEN : has_bit(census->valued, place);
    const bool is_nan = item->type == KILN_DOUBLE && isnan(record_item_double(record, item));

    census->named[place / 64] |= UINT64_C(1) << place % 64;
    if (mark == 0 && !is_nan) /* SQL reads a NaN as NULL */
        census->valued[place / 64] |= UINT64_C(1) << place % 64;
    if (mark == 0 && (flags & COLUMN_CONVERTS) != 0)
        census->may_convert |= may_retype_number(rules, record, item);
    if (mark == 0 && !is_nan && changes_kind(flags, record, item)) {
        census->may_convert = true;
        census->unconverted = item->field;
    }
    if (mark == 0 && is_foreign(flags, item->type)) {
        census->may_convert = true;
        if ((flags & COLUMN_ARRAY) == 0)
            census->foreign = item->field;
    }
    return !is_list || (flags & COLUMN_ARRAY) != 0;
}

static void
census_begin(const struct table_rules *rules, struct census *census)
{
    for (uint32_t word = 0; word * 64 < rules->column_count; word++)
        census->valued[word] = census->named[word] = 0;
    census->may_convert = false;
    census->foreign = census->unconverted = 0;
}

/* Count the items from `number` on, up to the first that does not fit.  Returns its number. */
static uint32_t
census_continue(const struct table_rules *rules, const struct kiln_record *record, uint32_t number,
                struct census *census)
{
    for (uint32_t guess = 0; number < record->item_count; number++) {
        if (record->items[number].depth > 0)
            continue;
        const uint32_t place = column_find(rules, record_item_owner(record, number), guess);

        if (!item_count(rules, record, number, place, census))
            break;
        guess = place + 1;
    }
    return number;
}

bool
records_fit_columns(const struct table_rules *rules, const struct kiln_record *record)
{
    struct census census;

    FTK_ASSERT(rules->is_simple);
    census_begin(rules, &census);
    if (!rules->is_declared)
        return true;
    return census_continue(rules, record, 0, &census) == record->item_count && !census.may_convert;
}

static ftk_status
old_complete(struct records_txn *state, const struct dict_container *container, uint64_t id)
{
    if (state->record_old.stored.directory_bytes == 0)
        return FTK_OK;
    return records_parts_read(state, container, id, &state->record_old);
}

/* Does the stored record have that flaw already?  An update need not repair it. */
static bool
is_old_flaw(const struct kiln_record *old, kiln_field field, bool is_column)
{
    uint32_t values = 0;

    for (uint32_t i = 0; i < old->item_count; i++) {
        if (old->items[i].depth > 0 || record_item_owner(old, i) != field)
            continue;
        values += old->items[i].field != 0;
        if (!is_column || values > 1 || record_item_mark(old, i) == KILN_MARK_OPEN)
            return true;
    }
    return false;
}

static ftk_status
misfit_judge(struct records_txn *state, const struct dict_container *container,
             const kiln_row_write *write, uint32_t number)
{
    const struct table_rules *rules = state->rules.table;
    const kiln_field field = record_item_owner(write->record, number);
    const bool is_column = column_find(rules, field, 0) < rules->column_count;
    const char *known = dict_field_name(state->dict, field);
    struct ftk_span name = {(const uint8_t *)known, known != NULL ? strlen(known) : 0};
    ftk_status rc = FTK_OK;

    if (record_item_mark(write->record, number) == KILN_MARK_KEY)
        name = record_mark_text(write->record, number);
    if (name.bytes == NULL) /* a mark after a key, or an undefined field, which is refused later */
        return rc;
    if (field == 0) { /* the key of a null, from a program that has not looked it up */
        const kiln_field named =
            dict_field_resolve(state->dict, rules->container, (const char *)name.bytes, name.size);

        if (column_find(rules, named, 0) < rules->column_count)
            return rc;
    }
    if (write->verb == KILN_ROW_UPDATE) {
        FTK_TRY(old_complete(state, container, write->id));
        if (is_old_flaw(&state->record_old, field, is_column))
            goto out;
    }
    const int size = name.size < 64 ? (int)name.size : 64;

    if (is_column)
        rc = FTK_FAIL(FTK_CONSTRAINT,
                      "column %.64s.%.*s holds one value, not a list; store the list as JSON text, "
                      "or declare the column as an ARRAY",
                      container->name, size, name.bytes);
    else
        rc = FTK_FAIL(FTK_CONSTRAINT,
                      "table %.64s has no column named %.*s; correct the name, or add the column "
                      "with ALTER TABLE",
                      container->name, size, name.bytes);
out:
    return rc;
}

/* ---- the INTEGER PRIMARY KEY ----------------------------------------------------------------- */

static bool
key_is_id(int64_t key)
{
    return key > 0 && (uint64_t)key < KEYS_END;
}

static ftk_status
key_fill(struct records_txn *state, kiln_row_write *write, int64_t key)
{
    const kiln_step path = {state->rules.table->key, KILN_EVERY};
    const kiln_item item = {.field = path.field, .type = KILN_INT, .integer = key};
    struct kiln_record *filled = &state->record_new;
    ftk_status rc;

    if (write->record != filled)
        FTK_TRY(kiln_record_copy(filled, write->record));
    write->record = filled;
    rc = filled->marked ? kiln_record_set(filled, &path, 1, &item)
                        : kiln_record_int(filled, path.field, key);
out:
    return rc;
}

static ftk_status
key_mismatch(const struct dict_container *container)
{
    return FTK_FAIL(FTK_CONSTRAINT,
                    "the INTEGER PRIMARY KEY of table %.64s must equal the record's id; give only "
                    "one of them, or change the key with SQL",
                    container->name);
}

/* Give a new record its key or its id.  *need_inout is set if SQL must choose one of them. */
static ftk_status
key_insert(struct records_txn *state, const struct dict_container *container, kiln_row_write *write,
           const char **need_inout)
{
    const struct record_gather *gather = &state->gathers[container->position];
    kiln_item key;

    FTK_ASSERT(gather->known);
    if (kiln_record_find(write->record, state->rules.table->key, 0, &key) != KILN_OK) {
        const uint64_t id = write->id != 0 ? write->id : record_gather_last(gather) + 1;

        if (write->id == 0 && *need_inout != NULL)
            return FTK_OK;
        if (key_is_id((int64_t)id))
            return key_fill(state, write, (int64_t)id);
        *need_inout = "no next INTEGER PRIMARY KEY that is a record id";
        return write->id != 0 ? key_mismatch(container) : FTK_OK;
    }
    if (key.type != KILN_INT) /* the check of types refuses it */
        return FTK_OK;
    if (write->id != 0) {
        const bool fits =
            key_is_id(key.integer) ? write->id == (uint64_t)key.integer : write->id >= KEYS_END;

        return fits ? FTK_OK : key_mismatch(container);
    }
    if (!key_is_id(key.integer)) {
        *need_inout = "an INTEGER PRIMARY KEY that is no record id";
        return FTK_OK;
    }
    /* A row of an earlier release may have that id and another key. */
    const ftk_status rc =
        (uint64_t)key.integer > gather->high
            ? FTK_NOTFOUND
            : records_read_head(state, container, (uint64_t)key.integer, &state->record_old);

    if (rc == FTK_OK && records_enforcer_exists())
        *need_inout = "a record with that id";
    else
        write->id = (uint64_t)key.integer;
    return rc == FTK_NOTFOUND ? FTK_OK : rc;
}

/* The record keeps its key.  One that replaces it need not repeat that. */
static ftk_status
key_update(struct records_txn *state, const struct dict_container *container, kiln_row_write *write)
{
    const kiln_field field = state->rules.table->key;
    kiln_item key, old;
    const bool has_key = kiln_record_find(write->record, field, 0, &key) == KILN_OK;
    const bool is_patch = write->record == &state->record_new;
    ftk_status rc = FTK_OK;

    if (has_key && (key.type != KILN_INT || (uint64_t)key.integer == write->id))
        return rc;
    FTK_TRY(old_complete(state, container, write->id));
    if (kiln_record_find(&state->record_old, field, 0, &old) != KILN_OK)
        rc = has_key ? key_mismatch(container) : FTK_OK;
    else if (has_key ? key.integer != old.integer : is_patch)
        rc = key_mismatch(container);
    else if (!has_key)
        rc = key_fill(state, write, old.integer);
out:
    return rc;
}

/* ---- the decision ---------------------------------------------------------------------------- */

/* The first column that lacks its DEFAULT, or a value that it must have; NULL: none. */
static const struct table_column *
lacking_find(const struct table_rules *rules, const struct census *census, bool is_new)
{
    for (uint32_t i = 0; i < rules->column_count; i++) {
        const uint32_t flags = rules->columns[i].flags;

        if ((flags & COLUMN_NOT_NULL) != 0 && !has_bit(census->valued, i))
            return &rules->columns[i];
        if ((flags & COLUMN_DEFAULT) != 0 && is_new && !has_bit(census->named, i))
            return &rules->columns[i];
    }
    return NULL;
}

static ftk_status
lacking_refuse(const struct records_txn *state, const struct dict_container *container,
               const struct table_column *column, bool is_new)
{
    const char *name = dict_field_name(state->dict, column->field);

    if ((column->flags & COLUMN_DEFAULT) != 0 && is_new)
        return FTK_FAIL(FTK_CONSTRAINT, "column %.64s.%.64s has a DEFAULT, " WITHOUT_SQL,
                        container->name, name);
    return FTK_FAIL(FTK_CONSTRAINT, "NOT NULL constraint failed: %.64s.%.64s", container->name,
                    name);
}

FTK_NOINLINE ftk_status
table_admit(struct records_txn *state, const struct dict_container *container,
            kiln_row_write *write)
{
    const struct table_rules *rules = state->rules.table;
    const bool is_new = write->verb == KILN_ROW_INSERT;
    const char *need = rules->needs[write->verb];
    const struct table_column *lacking = NULL;
    kiln_field foreign = 0, unconverted = 0;
    bool prefers_sql = false;
    struct census census;
    ftk_status rc = FTK_OK;

    if (write->record != NULL && rules->is_declared) {
        if (rules->key_is_id && partition_of(state) == NULL) /* a partition has its own ids */
            FTK_TRY(is_new ? key_insert(state, container, write, &need)
                           : key_update(state, container, write));
        census_begin(rules, &census);
        for (uint32_t at = 0;
             (at = census_continue(rules, write->record, at, &census)) < write->record->item_count;)
            FTK_TRY(misfit_judge(state, container, write, at++));
        lacking = lacking_find(rules, &census, is_new);
        foreign = census.foreign;
        unconverted = census.unconverted;
        prefers_sql = lacking != NULL || census.may_convert || rules->has_on_conflict;
    }
    if (need == NULL && !prefers_sql)
        goto out;
    if (records_enforcer_exists()) {
        state->rules.diverted = *write;
        rc = RECORDS_DIVERT;
    } else if (need != NULL) {
        rc = FTK_FAIL(FTK_CONSTRAINT, "table %.64s has %s, " WITHOUT_SQL, container->name, need);
    } else if (lacking != NULL) {
        rc = lacking_refuse(state, container, lacking, is_new);
    } else if (foreign != 0) {
        rc = FTK_FAIL(FTK_CONSTRAINT,
                      "column %.64s.%.64s cannot hold a boolean, an instant or an object; store an "
                      "integer or a text",
                      container->name, dict_field_name(state->dict, foreign));
    } else if (unconverted != 0) {
        rc = FTK_FAIL(FTK_CONSTRAINT,
                      "column %.64s.%.64s converts between a number and its text, " WITHOUT_SQL,
                      container->name, dict_field_name(state->dict, unconverted));
    }
out:
    return rc;
}

/* The usual write to a table without rules: single values, in the order of their columns. */
static inline bool
is_plain_row(const struct table_rules *rules, const kiln_row_write *write)
{
    const struct table_column *column = rules->columns, *const end = column + rules->column_count;

    if (!rules->is_simple || rules->needs[write->verb] != NULL)
        return false;
    for (uint32_t i = 0; write->record != NULL && i < write->record->item_count; i++, column++) {
        const struct record_item *item = &write->record->items[i];

        while (column < end && column->field < item->field)
            column++;
        if (column == end || column->field != item->field || item->depth > 0)
            return false;
        if (is_foreign(column->flags, item->type))
            return false;
    }
    return true;
}

ftk_status
records_admit(struct records_txn *state, const struct dict_container *container,
              kiln_row_write *write)
{
    const struct table_rules *rules;
    ftk_status rc;

    FTK_ASSERT(write->container == container->number);
    FTK_ASSERT((write->record == NULL) == (write->verb == KILN_ROW_DELETE));
    FTK_TRY(records_rules_find(state, container, &rules));
    if (rules != NULL && !is_plain_row(rules, write))
        FTK_TRY(table_admit(state, container, write));
    state->rules.admitted = state->changes;
out:
    return rc;
}

/* Is the result as valid as the stored record, whatever that is? */
static bool
edit_is_harmless(const struct table_rules *rules, const kiln_edit *edit)
{
    const uint32_t place =
        edit->path_count > 0 ? column_find(rules, edit->path[0].field, 0) : rules->column_count;

    if (place == rules->column_count || edit->path[0].field == rules->key)
        return false;
    const uint32_t flags = rules->columns[place].flags, nth = edit->path[0].nth;
    const bool is_single = nth == 0 || nth == KILN_EVERY || nth == KILN_LAST;

    if (edit->kind == KILN_EDIT_REMOVE)
        return edit->path_count > 1 || (flags & COLUMN_NOT_NULL) == 0;
    if ((flags & COLUMN_CONVERTS) != 0 || (!is_single && (flags & COLUMN_ARRAY) == 0))
        return false;
    if (edit->path_count > 1 || edit->kind == KILN_EDIT_APPEND) /* inside a group */
        return edit->path_count == 1 || !is_foreign(flags, KILN_GROUP);
    if (edit->kind == KILN_EDIT_INSERT || edit->item_count != 1)
        return false;
    if (is_foreign(flags, edit->items[0].type))
        return false;
    return edit->items[0].type != KILN_DOUBLE || !isnan(edit->items[0].real);
}

bool
records_admit_edits(struct records_txn *state, const struct dict_container *container,
                    const kiln_edit *edits, size_t count)
{
    const struct table_rules *rules;

    if (records_rules_find(state, container, &rules) != FTK_OK)
        return false;
    if (rules != NULL && (rules->needs[KILN_ROW_UPDATE] != NULL || rules->has_on_conflict))
        return false;
    for (size_t i = 0; rules != NULL && rules->is_declared && i < count; i++)
        if (!edit_is_harmless(rules, &edits[i]))
            return false;
    state->rules.admitted = state->changes;
    return true;
}
