/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_collations.c -- offers kiln's text transforms to SQLite.
 *
 * A transform is a collation of the same name.  "words" and "trigrams" exist only in the shadow
 * that interprets CREATE INDEX, because they cannot compare.
 */
#include "sql/catalog/sql_catalog.h"

/* SQLite cannot be told of an error here, so a shortage of memory compares the bytes. */
static int
texts_collate(void *collation, int a_size, const void *a, int b_size, const void *b)
{
    kiln_slice left = {a, (size_t)a_size}, right = {b, (size_t)b_size};
    int order = 0;

    if (kiln_text_compare((uint32_t)(uintptr_t)collation, left, right, &order) != KILN_OK)
        (void)kiln_text_compare(0, left, right, &order);
    return order;
}

/* A shadow also accepts a collation whose plug-in is missing, so that sql_transform_find can give
 * the reason. */
static void
collation_provide(void *use, sqlite3 *sqlite, int encoding, const char *name)
{
    char stored[2 * KILN_TRANSFORM_NAME_MAX];
    const char *sought = (uintptr_t)use == SQL_COLLATIONS_STORED
                             ? sqlite3_snprintf(sizeof(stored), stored, "stored:%s", name)
                             : name;
    uint32_t transform = 0;
    kiln_status rc = kiln_transform_find(sought, &transform);
    bool many = transform == KILN_WORDS || transform == KILN_TRIGRAMS;

    (void)encoding;
    if (rc == KILN_OK ? !many || (uintptr_t)use == SQL_COLLATIONS_INDEX
                      : rc == KILN_UNSUPPORTED && (uintptr_t)use != SQL_COLLATIONS_SESSION)
        sqlite3_create_collation(sqlite, name, SQLITE_UTF8,
                                 (void *)(uintptr_t)transform, /* NOLINT(*-int-to-ptr) */
                                 texts_collate);
}

void
sql_collations_offer(sqlite3 *sqlite, enum sql_collations use)
{
    sqlite3_collation_needed(sqlite, (void *)(uintptr_t)use, /* NOLINT(*-int-to-ptr) */
                             collation_provide);
}

kiln_status
sql_transform_find(kiln_sql *sql, const char *collation, uint32_t *transform_out)
{
    kiln_status rc = kiln_transform_find(collation, transform_out);

    return rc == KILN_NOTFOUND ? KILN_OK : sql_kiln(sql, rc);
}
