// SPDX-License-Identifier: Apache-2.0
// The SQL sessions of a Database, and what the library says about a text.
//
// The library gives every session the Database's pragmas (kiln_sql_state in kiln_sql_frontend.h).
// Temporary objects, attached files and counters such as changes() exist only in the *main session*,
// which runs every text that may change or read them.  Only the other queries use the pool.
'use strict';

const {c, K, KilnError, scope} = require('./kiln_native.js');
const {linkSql} = require('./kiln_addon.js');

/** @param {string} source  @returns {number} as kiln_sql_traits */
function sqlTraits(source) {
    linkSql();
    return scope((memory) => c.sql_traits(memory.name(source, 'the SQL')));
}

/** @param {InstanceType<typeof import('./kiln_sql_shared.js').SqlText>} text */
function traitsOf(text) {
    text.traits ??= sqlTraits(text.source);
    if ((text.traits & K.SQL_ENDS_DEFERRING) !== 0) {
        throw new KilnError(K.INVALID,
            'PRAGMA defer_foreign_keys lasts for one call; put the statements that need it after it in the same text');
    }
    return text.traits;
}

const setsSomething = (text) => (traitsOf(text) & K.SQL_HAS_SETTING) !== 0;

/** Has a view called a counter in the pool (sql/sql_pooled.h)?  Then the text moves to the main session. */
function movesToMain(text, error) {
    if (!(error instanceof KilnError) || !error.message.includes('unsafe use of'))
        return false;
    text.traits = traitsOf(text) | K.SQL_IS_PRIVATE;
    return true;
}

class DatabaseState {
    /** @type {any[]} the pool's sessions (kiln_sql_pool.js) */
    idle = [];
    /** @type {any} */
    main;
    #shared; // the kiln_sql_state
    #flags = K.SQL_ENFORCES_KEYS;

    get hasPrivateTables() {
        return (this.#flags & K.SQL_HAS_NAMES) !== 0;
    }

    get mayEnforceKeys() {
        return (this.#flags & K.SQL_ENFORCES_KEYS) !== 0;
    }

    /** Call it with each new session. */
    join(handle) {
        this.#shared ||= c.sql_state_new();
        if (!this.#shared)
            throw new KilnError(K.NOMEM, 'out of memory for the SQL session');
        c.sql_state_join(this.#shared, handle);
    }

    /** Call it after the main session has run a text that is not plain. */
    update() {
        this.#flags = this.#shared ? c.sql_state_flags(this.#shared) : 0;
    }

    /** Does it use state that only the main session has? */
    isPrivate(text) {
        return (traitsOf(text) & K.SQL_IS_PRIVATE) !== 0 || (this.hasPrivateTables &&
            scope((memory) => c.sql_state_is_named(this.#shared, memory.name(text.source))) !== 0);
    }

    needsMain(text) {
        return this.isPrivate(text) || setsSomething(text);
    }

    close() {
        for (const session of this.idle.splice(0))
            session.close();
        this.main?.close();
        if (this.#shared)
            c.sql_state_release(this.#shared);
        this.main = this.#shared = undefined;
        this.#flags = K.SQL_ENFORCES_KEYS;
    }
}

module.exports = {DatabaseState, sqlTraits, movesToMain, setsSomething};
