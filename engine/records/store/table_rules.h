/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/records/store/table_rules.h -- which rules SQL has for a container.
 *
 * They are read from the stored statements (docs/internals/format.md, 2.8), so they cover the
 * tables of every release, and need no SQL library.  This says only that a rule exists, and for
 * which column.  It evaluates no expression.
 */
#ifndef ENGINE_TABLE_RULES_H
#define ENGINE_TABLE_RULES_H

#include "engine/records/dict/dict.h"
#include "internal/kiln_rules.h"

enum { TABLE_COLUMNS_MAX = 4096 }; /* above SQL's limit, so that it has space for extra fields */

enum {
    COLUMN_NOT_NULL = 1,
    COLUMN_DEFAULT = 2,
    COLUMN_ARRAY = 4,
    COLUMN_CONVERTS = 8, /* its field takes any type, and its declared type converts some values */
    COLUMN_ANY = 16,     /* its field takes any type, also those that SQL lacks */
    COLUMN_NUMERIC = 32, /* with COLUMN_CONVERTS: SQL stores a text that spells a number as that */
    COLUMN_TEXTUAL = 64, /* with COLUMN_CONVERTS: SQL stores a number as a text */
};

struct table_column {
    kiln_field field;
    uint32_t flags;
};

/* It has no pointers to other memory, so a copy of table_rules_bytes is complete. */
struct table_rules {
    kiln_container container;
    /* By enum kiln_row_verb, what only SQL can do for such a write, as words for a message.
     * NULL: nothing. */
    const char *needs[3];
    bool is_declared;     /* otherwise it has no columns, and a record may have any field */
    bool is_flexible;     /* it was created with SQLite's defaults */
    bool has_on_conflict; /* SQL may resolve a duplicate that would otherwise be an error */
    bool is_simple;       /* a new record needs only to have its fields among the columns */
    kiln_field key;       /* the INTEGER PRIMARY KEY; 0: none */
    bool key_is_id;       /* false for a table in the older form */
    uint32_t column_count;
    struct table_column columns[]; /* ascending by field */
};

static inline size_t
table_rules_bytes(const struct table_rules *rules)
{
    return sizeof(*rules) + rules->column_count * sizeof(rules->columns[0]);
}

/* The rules of all containers of one dictionary, as far as they have been asked for. */
struct table_catalog;

/* `partition` is as in kiln_rules_client.  It reads every table's statement and every trigger. */
ftk_status table_catalog_open(kiln_txn *txn, const char *partition,
                              struct table_catalog **catalog_out);
void table_catalog_close(struct table_catalog *catalog); /* NULL is fine */
/* *rules_out is borrowed from the catalog.  It is NULL if the container has no rules. */
ftk_status table_catalog_find(struct table_catalog *catalog, kiln_txn *txn, const struct dict *dict,
                              const struct dict_container *container,
                              const struct table_rules **rules_out);
/* As kiln_table_former_name. */
ftk_status table_former_name(kiln_txn *txn, const struct dict *dict, kiln_container container,
                             char name_out[KILN_NAME_MAX + 1]);

#endif
