/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sql/sql_switches.h -- the pragmas that change a session.
 *
 * A *setting* is a PRAGMA with a value that changes its session, and not a database.  Often many
 * sessions stand for one of the program's: the pool of a binding (kiln_sql_state), or one for each
 * transaction on a cluster.  Their owner keeps the settings, and gives them to each session.
 *
 * The settings that untrusted SQL may change are on or off.  These *switches* are one bit each.
 * foreign_keys has one bit for ON and one for OFF.  With neither, it follows the dialect.
 */
#ifndef KILN_SQL_SWITCHES_H
#define KILN_SQL_SWITCHES_H

#include "sql/sql_common.h"

struct sql_setting {
    char name[SQL_NAME_BYTES]; /* without its schema, which another session may lack */
    const char *value;         /* in the statement, with its sign and quotes */
    size_t value_size;
    bool is_on;    /* as SQLite reads a boolean */
    bool is_plain; /* the value is 0, 1 or a word such as ON, which every switch accepts */
};

/* Returns false if the first statement of the text is no setting. */
bool sql_setting_read(const char *text, struct sql_setting *setting_out);

/* ---- switches ---- */

enum {
    SQL_SWITCH_KEYS_ON = 1 << 0,
    SQL_SWITCH_DIALECT = 1 << 3, /* the only one that changes the result of a query */
    SQL_SWITCH_KEYS_OFF = 1 << 6,
    SQL_SWITCH_KEYS = SQL_SWITCH_KEYS_ON | SQL_SWITCH_KEYS_OFF,
    SQL_SWITCHES_BYTES = 192, /* of their text */
};

/* The switch that the first statement of the text sets, or 0. */
uint32_t sql_switch_of(const char *text);
/* Write the statements that change a session from one set of switches to another.  No statement
 * returns foreign_keys to its default. */
void sql_switches_write(uint32_t present, uint32_t wanted, char text_out[SQL_SWITCHES_BYTES]);
/* Make that change, also for foreign_keys.  The session has the error message. */
kiln_status sql_switches_apply(kiln_sql *sql, uint32_t present, uint32_t wanted);
/* After a statement has run, ask the session for the switch that it sets.  Errors are as above. */
kiln_status sql_switches_update(kiln_sql *sql, const char *statement, uint32_t *switches_inout);

/* The first of changes, total_changes and last_insert_rowid that the text calls before `end`.
 * NULL: it calls none. */
const char *sql_counter_find(const char *text, const char *end);

#endif
