/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/api/sql_state.c -- the state that the sessions of a binding's database share.
 *
 * 1. Each setting has the statement that set it last, and a serial number that only grows.  A session
 *    has run all statements up to its own `state_serial`.
 * 2. The names are those of the main session's temporary and attached tables and schemas, when it
 *    last left a transaction.  If they could not be listed, every text counts as naming one.
 * 3. No statement runs while the mutex is held.
 */
#include "sql/api/sql_state.h"

#include <pthread.h>

#include "internal/kiln_sql_frontend.h"
#include "sql/catalog/sql_catalog.h"
#include "sql/sql_pooled.h"
#include "sql/sql_switches.h"

#define REFRESH "kiln_refresh"

struct entry {
    struct entry *next;
    uint64_t serial;
    char name[SQL_NAME_BYTES];
    char statement[]; /* empty for a name */
};

struct kiln_sql_state {
    atomic_uint references;
    atomic_uint_least64_t serial; /* of the newest setting */
    atomic_uint flags;            /* of kiln_sql_state_flags */
    pthread_mutex_t mutex;        /* guards the rest, and each change of `serial` */
    struct entry *settings;       /* the oldest first */
    struct entry *names;
    bool lacks_names;
};

static struct entry *
entry_new(const char *name, const char *statement)
{
    const size_t size = strlen(statement) + 1;
    struct entry *entry = sql_alloc(sizeof(*entry) + size);

    if (entry != NULL) {
        sqlite3_snprintf(sizeof(entry->name), entry->name, "%s", name);
        memcpy(entry->statement, statement, size);
    }
    return entry;
}

static void
entries_free(struct entry *first)
{
    for (struct entry *next; first != NULL; first = next) {
        next = first->next;
        sqlite3_free(first);
    }
}

static void
flag_set(kiln_sql_state *state, uint32_t flag, bool is_set)
{
    if (is_set)
        state->flags |= flag;
    else
        state->flags &= ~flag;
}

kiln_sql_state *
kiln_sql_state_new(void)
{
    kiln_sql_state *state = sql_alloc(sizeof(*state));

    if (state != NULL) {
        state->references = 1;
        state->flags = KILN_SQL_ENFORCES_KEYS;
        pthread_mutex_init(&state->mutex, NULL);
    }
    return state;
}

void
kiln_sql_state_release(kiln_sql_state *state)
{
    if (state == NULL || --state->references > 0)
        return;
    entries_free(state->settings);
    entries_free(state->names);
    pthread_mutex_destroy(&state->mutex);
    sqlite3_free(state);
}

void
kiln_sql_state_join(kiln_sql_state *state, kiln_sql *sql)
{
    SQL_ASSERT(sql->state == NULL && sql->statements == NULL);
    state->references++;
    sql->state = state;
}

uint32_t
kiln_sql_state_flags(const kiln_sql_state *state)
{
    return state->flags;
}

/* ---- settings -------------------------------------------------------------------------------- */

/* Copy the oldest setting that the session lacks.  NULL: out of memory. */
static struct entry *
setting_next(const kiln_sql *sql)
{
    kiln_sql_state *state = sql->state;

    pthread_mutex_lock(&state->mutex);
    const struct entry *at = state->settings;

    while (at->serial <= sql->state_serial)
        at = at->next;
    struct entry *copy = entry_new(at->name, at->statement);

    if (copy != NULL)
        copy->serial = at->serial;
    pthread_mutex_unlock(&state->mutex);
    return copy;
}

kiln_status
sql_state_apply(kiln_sql *sql)
{
    kiln_status rc = KILN_OK;

    while (rc == KILN_OK && !sql->follows_state && sql->state_serial < sql->state->serial) {
        struct entry *setting = setting_next(sql);

        if (setting == NULL)
            return sql_no_memory(sql);
        sql->follows_state = true;
        rc = kiln_sql_exec(sql, setting->statement);
        sql->follows_state = false;
        if (rc == KILN_INVALID) /* only an attached file has the pragma */
            rc = sql->status = KILN_OK;
        if (rc == KILN_OK)
            sql->state_serial = setting->serial;
        sqlite3_free(setting);
    }
    return rc;
}

/* The session has just run the statement, after all earlier settings. */
static kiln_status
setting_add(kiln_sql *sql, const char *name, const char *statement)
{
    kiln_sql_state *state = sql->state;
    struct entry *entry = statement != NULL ? entry_new(name, statement) : NULL, *former = NULL;
    struct entry **link = &state->settings;

    if (entry == NULL)
        return sql_no_memory(sql);
    pthread_mutex_lock(&state->mutex);
    while (*link != NULL) {
        if (sqlite3_stricmp((*link)->name, name) == 0) {
            former = *link;
            *link = former->next;
        } else {
            link = &(*link)->next;
        }
    }
    *link = entry;
    entry->serial = state->serial + 1;
    if (sql->state_serial == state->serial)
        sql->state_serial = entry->serial;
    state->serial = entry->serial;
    pthread_mutex_unlock(&state->mutex);
    sqlite3_free(former);
    return KILN_OK;
}

/* SQLite resets defer_foreign_keys at each commit. */
static kiln_status
setting_note(kiln_sql *sql, const struct sql_setting *setting)
{
    if (sqlite3_stricmp(setting->name, "defer_foreign_keys") == 0)
        return KILN_OK;
    char *statement = sqlite3_mprintf("PRAGMA \"%w\" = %.*s", setting->name,
                                      (int)setting->value_size, setting->value);
    const kiln_status rc = setting_add(sql, setting->name, statement);

    sqlite3_free(statement);
    flag_set(sql->state, KILN_SQL_ENFORCES_KEYS, sql_enforces_references(sql));
    return rc;
}

/* ---- names ----------------------------------------------------------------------------------- */

/* Returns false if the name cannot be kept. */
static bool
name_add(struct entry **names_inout, kiln_datum name)
{
    struct entry *entry = name.size < SQL_NAME_BYTES ? entry_new("", "") : NULL;

    if (entry == NULL)
        return false;
    memcpy(entry->name, name.data, name.size);
    entry->next = *names_inout;
    *names_inout = entry;
    return true;
}

static bool
text_is(kiln_datum text, const char *wanted)
{
    return text.size == strlen(wanted) && memcmp(text.data, wanted, text.size) == 0;
}

/* A row of PRAGMA table_list begins with the schema and the name. */
static bool
names_list(kiln_sql *sql, struct entry **names_out)
{
    static const char text[] = "PRAGMA table_list";
    kiln_sql_statement *list = NULL;
    const kiln_datum *row;
    kiln_status rc = kiln_sql_prepare(sql, text, strlen(text), NULL, &list);
    bool is_complete = true;

    while (rc == KILN_OK && (rc = kiln_sql_step(list, &row)) == KILN_OK) {
        if (text_is(row[0], "main"))
            continue;
        if (!text_is(row[0], "temp"))
            is_complete &= name_add(names_out, row[0]);
        if (row[1].size < 7 || memcmp(row[1].data, "sqlite_", 7) != 0)
            is_complete &= name_add(names_out, row[1]);
    }
    kiln_sql_finalize(list);
    sql->status = KILN_OK;
    return is_complete && rc == KILN_NOTFOUND;
}

/* Listing locks the attached files until the transaction ends, so a DETACH could not follow it. */
void
sql_state_leave(kiln_sql *sql)
{
    if (!sql->has_new_names)
        return;
    kiln_sql_state *state = sql->state;
    struct entry *names = NULL;
    const bool is_complete = names_list(sql, &names);

    pthread_mutex_lock(&state->mutex);
    struct entry *former = state->names;

    state->names = names;
    state->lacks_names = sql->has_new_names = !is_complete;
    flag_set(state, KILN_SQL_HAS_NAMES, names != NULL || !is_complete);
    pthread_mutex_unlock(&state->mutex);
    entries_free(former);
}

bool
kiln_sql_state_is_named(kiln_sql_state *state, const char *text)
{
    /* These may list such an object, or drop an index or a trigger of it. */
    static const char *const listings[] = {"sqlite_master", "sqlite_schema", "PRAGMA", "DROP"};
    bool is_named;

    if ((state->flags & KILN_SQL_HAS_NAMES) == 0)
        return false;
    for (size_t i = 0; i < sizeof(listings) / sizeof(*listings); i++)
        if (sql_mentions(text, listings[i]))
            return true;
    pthread_mutex_lock(&state->mutex);
    is_named = state->lacks_names;
    for (const struct entry *at = state->names; at != NULL && !is_named; at = at->next)
        is_named = sql_mentions(text, at->name);
    pthread_mutex_unlock(&state->mutex);
    return is_named;
}

/* ---- statements ------------------------------------------------------------------------------ */

static bool
may_change_names(const struct sql_head *head)
{
    switch (head->verb) {
    case HEAD_ATTACH:
    case HEAD_DETACH:
    case HEAD_ROLLBACK:
    case HEAD_ROLLBACK_TO: return true;
    default: return sql_head_defines(head);
    }
}

static bool
refreshes(const char *statement)
{
    return sql_contains(statement, REFRESH) && sql_mentions(statement, REFRESH);
}

bool
sql_state_concerns(const struct sql_head *head)
{
    return head->verb == HEAD_PRAGMA || may_change_names(head) || refreshes(head->first.text);
}

kiln_status
sql_state_note(kiln_sql *sql, const struct sql_head *head)
{
    const char *statement = head->first.text;
    struct sql_setting setting;

    if (sql->follows_state || (sql->options.flags & SQL_POOLED) != 0)
        return KILN_OK;
    if (sql_setting_read(statement, &setting))
        return setting_note(sql, &setting);
    if (may_change_names(head)) {
        sql->has_new_names |= sql_has_native_names(sql);
        return KILN_OK;
    }
    return refreshes(statement) ? setting_add(sql, REFRESH, "SELECT " REFRESH "()") : KILN_OK;
}
