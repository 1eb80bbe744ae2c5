// SPDX-License-Identifier: Apache-2.0
// better-sqlite3's SqliteError, and the names of SQLite's result codes.
// @ts-check
'use strict';

const {K} = require('./kiln_native.js');

/** @param {string} names */
const words = (names) => names.trim().split(/\s+/);

// An extended code is its primary code, plus 256 times its number in the list.
const PRIMARY = words(`OK ERROR INTERNAL PERM ABORT BUSY LOCKED NOMEM READONLY INTERRUPT IOERR CORRUPT NOTFOUND FULL
    CANTOPEN PROTOCOL EMPTY SCHEMA TOOBIG CONSTRAINT MISMATCH MISUSE NOLFS AUTH FORMAT RANGE NOTADB`);
/** @type {Record<string, string[] | undefined>} */
const EXTENDED = {
    ERROR: words('MISSING_COLLSEQ RETRY SNAPSHOT'),
    BUSY: words('RECOVERY SNAPSHOT TIMEOUT'),
    CONSTRAINT: words('CHECK COMMITHOOK FOREIGNKEY FUNCTION NOTNULL PRIMARYKEY TRIGGER UNIQUE VTAB ROWID PINNED DATATYPE'),
};

class SqliteError extends Error {
    /** @param {string} message  @param {string} code */
    constructor(message, code) {
        if (typeof code !== 'string')
            throw new TypeError('Expected second argument to be a string');
        super(message);
        this.code = code;
    }
}
Object.defineProperty(SqliteError.prototype, 'name', {value: 'SqliteError', writable: true, configurable: true});

/** @type {import('./kiln_addon.js').ErrorOf} */
function errorOf(_, message, code) {
    const primary = PRIMARY[code & 0xff] ?? 'ERROR', extended = EXTENDED[primary]?.[(code >> 8) - 1];
    return new SqliteError(message ?? '', `SQLITE_${primary}${extended ? `_${extended}` : ''}`);
}

/** The error of opening or closing a database.  @param {any} error  @param {string} code */
function translated(error, code) {
    if (error?.name !== 'KilnError')
        return error;
    const isBusy = error.status === K.INUSE || error.status === K.TIMEOUT;
    return Object.assign(new SqliteError(error.message, isBusy ? 'SQLITE_BUSY' : code), {cause: error});
}

module.exports = {SqliteError, errorOf, translated};
