/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/catalog/sql_secrecy.c -- refuses what would leave data in plain against the user's intent.
 *
 * SQLite ignores SQLCipher's statements.  And the VFS of a program's own connection cannot be
 * replaced with that of sql_temp.c, so its temporary data must stay in memory.
 */
#include "sql/catalog/sql_catalog.h"

enum { TEMP_STORE_MEMORY = 2 };

/* ---- SQLCipher's statements ------------------------------------------------------------------ */

/* The message must not have the value. */
kiln_status
sql_cipher_pragma_check(kiln_sql *sql, const char *name)
{
    static const char *const patterns[] = {"key",         "rekey",   "hexkey",
                                           "hexrekey",    "textkey", "textrekey",
                                           "%kdf\\_iter", "cipher%", "rekey\\_%"};

    for (size_t i = 0; i < sizeof(patterns) / sizeof(*patterns); i++)
        if (sqlite3_strlike(patterns[i], name, '\\') == 0)
            return sql_fail(sql, KILN_UNSUPPORTED,
                            "PRAGMA %.40s is not supported: give kiln the secret when you open the "
                            "database, and change it with kiln_secret_change",
                            name);
    return KILN_OK;
}

static bool
is_uri_with_key(struct sql_token token)
{
    static const char name[] = "key=";

    if (token.kind != SQL_QUOTED || strncmp(token.text + 1, "file:", strlen("file:")) != 0)
        return false;
    const char *query = memchr(token.text, '?', token.size);
    return query != NULL &&
           memmem(query, (size_t)(token.text + token.size - query), name, strlen(name)) != NULL;
}

/* In SQLCipher, KEY '' attaches a plain file, and so it does here. */
kiln_status
sql_attach_key_check(kiln_sql *sql, const char *text)
{
    struct sql_token at = sql_token_at(text), previous = at;
    bool has_key = false;

    for (; at.kind != SQL_END; previous = at, at = sql_token_skip(at)) {
        struct sql_token value = sql_token_after(at);
        bool is_empty =
            value.kind == SQL_QUOTED && value.size == 2 && sql_token_after(value).kind == SQL_END;
        has_key |=
            is_uri_with_key(at) || (sql_token_is(at, "KEY") && !is_empty &&
                                    !sql_token_is(previous, "AS") && !sql_token_is(value, "AS"));
    }
    if (!has_key)
        return KILN_OK;
    return sql_fail(sql, KILN_UNSUPPORTED,
                    "ATTACH with a key is not supported: an attached file is SQLite's, and is not "
                    "encrypted");
}

/* ---- a program's own connection -------------------------------------------------------------- */

static bool
temp_is_in_memory(kiln_sql *sql)
{
    return sql_ask(sql, "PRAGMA temp_store") == TEMP_STORE_MEMORY;
}

kiln_status
sql_temp_store_check(kiln_sql *sql)
{
    if (!sql_has_seen(sql, SQL_SEEN_ENCRYPTION) || temp_is_in_memory(sql))
        return KILN_OK;
    return sql_fail(sql, KILN_STATE,
                    "the database is encrypted, but this connection would write temporary data "
                    "in plain; set PRAGMA temp_store = MEMORY first");
}

/* The pragma drops all temporary objects, so it is left to a program that has some. */
kiln_status
sql_temp_store_set(kiln_sql *sql)
{
    sql->seen |= SQL_SEEN_ENCRYPTION;
    if (sql_ask(sql, "SELECT sqlite_compileoption_used('TEMP_STORE=0')") > 0)
        return sql_fail(sql, KILN_UNSUPPORTED,
                        "the database is encrypted, but this SQLite was built to write temporary "
                        "data to files; use kiln_sql_open");
    if (!temp_is_in_memory(sql) && sql_ask(sql, "SELECT count(*) FROM sqlite_temp_master") == 0)
        (void)sql_ask(sql, "PRAGMA temp_store = MEMORY");
    return sql_temp_store_check(sql);
}
