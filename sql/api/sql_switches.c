/* SPDX-License-Identifier: Apache-2.0 */
/* sql/api/sql_switches.c -- see sql/sql_switches.h. */
#include "sql/sql_switches.h"

#include "sql/resolve/sql_allowed.h"
#include "sql/syntax/sql_pragma_value.h"

/* Bit n is switch n.  Nodes send the bits to clients, so only append to this list.  flexible_types
 * is the name of sqlite_defaults that every node accepts. */
static const char *const switches[] = {"foreign_keys",   "recursive_triggers", "legacy_alter_table",
                                       "flexible_types", "read_uncommitted",   "writable_schema"};
enum { SWITCH_COUNT = sizeof(switches) / sizeof(*switches) };

/* ---- settings -------------------------------------------------------------------------------- */

/* These pragmas take an argument, but describe or change a database. */
static bool
is_about_database(const char *name)
{
    static const char *const names[] = {"application_id", "optimize", "wal_checkpoint",
                                        "incremental_vacuum", NULL};
    static const char *const endings[] = {"_info", "_xinfo", "_list", "_check", "_version", NULL};
    const char *ending = strrchr(name, '_');

    return sql_is_among(name, names) || (ending != NULL && sql_is_among(ending, endings));
}

bool
sql_setting_read(const char *text, struct sql_setting *setting_out)
{
    static const char *const plain[] = {"0", "1", "off", "on", "no", "yes", "false", "true", NULL};
    const struct sql_head head = sql_head_of(text);
    char word[SQL_NAME_BYTES];

    if (!head.has_value || !sql_token_name(head.name, setting_out->name) ||
        is_about_database(setting_out->name))
        return false;
    sql_pragma_value(&head, word);
    setting_out->value = head.sign.size > 0 ? head.sign.text : head.value.text;
    setting_out->value_size = (size_t)(head.value.text + head.value.size - setting_out->value);
    setting_out->is_on = sql_pragma_is_on(word);
    setting_out->is_plain = sql_is_among(word, plain);
    return true;
}

/* ---- switches -------------------------------------------------------------------------------- */

uint32_t
sql_switch_of(const char *text)
{
    struct sql_setting setting;

    if (!sql_setting_read(text, &setting))
        return 0;
    if (sqlite3_stricmp(setting.name, "sqlite_defaults") == 0)
        return SQL_SWITCH_DIALECT;
    for (uint32_t i = 0; i < SWITCH_COUNT; i++)
        if (sqlite3_stricmp(setting.name, switches[i]) == 0)
            return UINT32_C(1) << i;
    return 0;
}

void
sql_switches_write(uint32_t present, uint32_t wanted, char text_out[SQL_SWITCHES_BYTES])
{
    int size = 0;

    text_out[0] = '\0';
    if ((wanted & ~present & SQL_SWITCH_KEYS_OFF) != 0)
        present |= SQL_SWITCH_KEYS_ON;
    for (uint32_t i = 0; i < SWITCH_COUNT; i++) {
        if (((present ^ wanted) >> i & 1) == 0)
            continue;
        sqlite3_snprintf(SQL_SWITCHES_BYTES - size, text_out + size, "PRAGMA %s=%u;", switches[i],
                         wanted >> i & 1);
        size = (int)strlen(text_out);
    }
    SQL_ASSERT(size < SQL_SWITCHES_BYTES - 1);
}

kiln_status
sql_switches_apply(kiln_sql *sql, uint32_t present, uint32_t wanted)
{
    char text[SQL_SWITCHES_BYTES];

    if ((wanted & SQL_SWITCH_KEYS_ON) != 0)
        sql_references_choose(sql, SQL_REFERENCES_ON);
    else if ((wanted & SQL_SWITCH_KEYS_OFF) != 0)
        sql_references_choose(sql, SQL_REFERENCES_OFF);
    else
        sql_references_choose(sql, SQL_REFERENCES_DEFAULT);
    sql_switches_write(present & ~SQL_SWITCH_KEYS, wanted & ~SQL_SWITCH_KEYS, text);
    return kiln_sql_exec(sql, text);
}

/* The statement alone does not say it: SQLite ignores foreign_keys inside a transaction. */
kiln_status
sql_switches_update(kiln_sql *sql, const char *statement, uint32_t *switches_inout)
{
    const uint32_t bit = sql_switch_of(statement);
    kiln_sql_statement *query = NULL;
    char text[SQL_SWITCHES_BYTES];
    const kiln_datum *row;
    kiln_status rc;

    if (bit == SQL_SWITCH_KEYS_ON && sql->settings.foreign_keys != SQL_REFERENCES_DEFAULT) {
        *switches_inout &= ~(uint32_t)SQL_SWITCH_KEYS;
        *switches_inout |= sql_enforces_references(sql) ? SQL_SWITCH_KEYS_ON : SQL_SWITCH_KEYS_OFF;
    }
    if (bit == 0 || bit == SQL_SWITCH_KEYS_ON)
        return KILN_OK;
    sqlite3_snprintf(sizeof(text), text, "PRAGMA %s", switches[__builtin_ctz(bit)]);
    SQL_TRY(kiln_sql_prepare(sql, text, strlen(text), NULL, &query));
    SQL_TRY(kiln_sql_step(query, &row));
    *switches_inout = row->integer != 0 ? *switches_inout | bit : *switches_inout & ~bit;
out:
    kiln_sql_finalize(query);
    return rc;
}
