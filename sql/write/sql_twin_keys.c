/* SPDX-License-Identifier: Apache-2.0 */
/* sql/write/sql_twin_keys.c -- see sql/write/sql_twin_keys.h. */
#include "sql/write/sql_twin_keys.h"

#include "sql/read/sql_foreign.h"

struct key {
    kiln_item given[KILN_INDEX_PARTS_MAX], foreign[KILN_INDEX_PARTS_MAX];
    uint32_t twins; /* the parts, as bits, that have a foreign form */
};

/* The boolean or instant that SQL shows as exactly this value.  An object is in no unique key. */
static bool
foreign_form(const kiln_datum *value, kiln_item *item_inout)
{
    char text[SQL_TIME_BYTES];
    kiln_datum foreign;

    if (!sql_shown_twin(value, &foreign))
        return false;
    item_inout->type = (kiln_type)foreign.type;
    item_inout->integer = foreign.integer;
    if (foreign.type == KILN_BOOL)
        return true;
    return sql_time_format(foreign.integer, text) == value->size &&
           memcmp(text, value->data, value->size) == 0;
}

/* Leaves key->twins 0 if the record lacks a part. */
static void
key_read(const struct sql_table *table, const struct sql_unique *unique, const kiln_record *record,
         struct key *key)
{
    uint32_t twins = 0;

    key->twins = 0;
    for (uint32_t p = 0; p < unique->count; p++) {
        const struct sql_column *column = &table->columns[unique->columns[p]];

        if (kiln_record_find(record, column->path[0], 0, &key->given[p]) != KILN_OK ||
            key->given[p].type == KILN_GROUP)
            return;
        const kiln_datum value = sql_datum_of_item(&key->given[p]);

        if (!sql_foreign_may_equal(table, unique->columns[p], &value))
            continue;
        key->foreign[p] = key->given[p];
        twins |= (uint32_t)foreign_form(&value, &key->foreign[p]) << p;
    }
    key->twins = twins;
}

static bool
has_untyped_part(const struct sql_table *table, const struct sql_unique *unique)
{
    for (uint32_t p = 0; p < unique->count; p++)
        if (table->columns[unique->columns[p]].type == KILN_ANY)
            return true;
    return false;
}

static kiln_status
forms_find(const struct sql_table *table, const struct sql_unique *unique,
           const kiln_record *record, uint64_t ignored, uint64_t *id_out)
{
    kiln_sql *sql = table->sql;
    kiln_record *form = NULL;
    struct key key;
    kiln_status rc = KILN_OK;

    key_read(table, unique, record, &key);
    if (key.twins == 0)
        return rc;
    SQL_KILN(sql, kiln_record_new(&form));
    for (uint32_t parts = key.twins; parts != 0 && *id_out == 0; parts = (parts - 1) & key.twins) {
        kiln_record_clear(form);
        for (uint32_t p = 0; p < unique->count; p++)
            SQL_KILN(sql, kiln_record_append(
                              form, (parts >> p & 1) != 0 ? &key.foreign[p] : &key.given[p], 1));
        rc = kiln_record_find_unique(sql->txn, table->container, unique->index, ignored, form,
                                     id_out);
        SQL_KILN(sql, rc == KILN_NOTFOUND ? KILN_OK : rc);
    }
out:
    kiln_record_free(form);
    return rc;
}

kiln_status
sql_twin_key_find(const struct sql_table *table, const struct sql_unique *unique,
                  const kiln_record *record, uint64_t ignored, uint64_t *id_out)
{
    const struct sql_unique *at = unique != NULL ? unique : table->rules->uniques;
    const uint32_t count = unique != NULL ? 1 : table->rules->unique_count;
    kiln_status rc = KILN_OK;

    *id_out = 0;
    for (uint32_t i = 0; i < count && *id_out == 0; i++)
        if (has_untyped_part(table, &at[i]))
            SQL_TRY(forms_find(table, &at[i], record, ignored, id_out));
out:
    return rc;
}
