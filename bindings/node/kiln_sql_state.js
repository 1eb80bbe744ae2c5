// SPDX-License-Identifier: Apache-2.0
// The SQL sessions of a Database.
//
// The library gives every session the Database's pragmas (kiln_sql_state in kiln_sql_frontend.h).
// Temporary objects, attached files and counters such as changes() exist only in the *main session*,
// which runs every text that may change or read them.  Only the other queries use the pool.
'use strict';

const {c, K, KilnError, scope} = require('./kiln_native.js');

/** @typedef {InstanceType<typeof import('./kiln_sql_text.js').SqlText>} SqlText */

const SQLITE_AUTH = 23; // see sql/sql_pooled.h

// A query of the pool uses a view that calls a counter, such as changes().
class NeedsMain extends KilnError {}

/** @type {import('./kiln_addon.js').ErrorOf} */
const errorOf = (status, message, code) => new (code === SQLITE_AUTH ? NeedsMain : KilnError)(status, message ?? undefined);

/** @param {SqlText} text */
function refuseLoneDeferral(text) {
    if (text.has(K.SQL_ENDS_DEFERRING)) {
        throw new KilnError(K.INVALID,
            'PRAGMA defer_foreign_keys lasts for one call; put the statements that need it after it in the same text');
    }
}

/** @param {SqlText} text */
function setsSomething(text) {
    refuseLoneDeferral(text);
    return text.has(K.SQL_HAS_SETTING);
}

/** After this error of the pool, does the text move to the main session?  @param {SqlText} text */
function movesToMain(text, error) {
    text.usesCounter ||= error instanceof NeedsMain;
    return error instanceof NeedsMain;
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
        refuseLoneDeferral(text);
        return text.usesCounter || text.has(K.SQL_IS_PRIVATE) || (this.hasPrivateTables &&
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

module.exports = {DatabaseState, errorOf, movesToMain, setsSomething};
