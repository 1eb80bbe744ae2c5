// SPDX-License-Identifier: Apache-2.0
// The state of one better-sqlite3 connection: a kiln database, and one SQL session with transactions
// of its own.
// @ts-check
'use strict';

const {open, openMemory} = require('./kiln.js');
const {K} = require('./kiln_native.js');
const {addon, RESET, DISCARD} = require('./kiln_addon.js');
const {SqlSession} = require('./kiln_sql_session.js');
const {SqlText} = require('./kiln_sql_text.js');
const {errorOf, translated} = require('./kiln_better_errors.js');

/** @typedef {InstanceType<typeof import('./kiln_sql_session.js').Compiled>} Compiled */
/** @typedef {InstanceType<typeof SqlText>} Text */

// `prepare` reuses a compiled statement for this long.  Then it plans for the present sizes of the tables.
const REUSE_MS = 1000;
const TEXTS_MAX = 1024, TEXT_LENGTH_MAX = 4096;
const BUSY = 'This database connection is busy executing a query';

// The database's close, and so the exit and the garbage collector, end it like a transaction.
class OwnSession extends SqlSession {
    isBusy = false; // a statement is running, so the caller is one of its callbacks

    abort() {
        this.close();
    }
}

class Engine {
    #database;
    #verbose;
    /** @type {Map<string, Text>} */
    #texts = new Map();
    /** @type {WeakSet<Compiled>} those that are compiled for the present schema */
    #current = new WeakSet();
    #mayHaveDefined = false; // since the last `prepare`, or in the open transaction
    iterators = 0;
    safeIntegers = false;
    isUnsafe = false;

    /**
     * @param {string | undefined} path
     * @param {{readonly: boolean, fileMustExist: boolean, timeout: number, sqliteDefaults: boolean, kiln: object,
     *     verbose?: (source: string) => void}} options
     */
    constructor(path, {readonly, fileMustExist, timeout, sqliteDefaults, verbose, kiln}) {
        try {
            this.#database = path === undefined ? openMemory(kiln)
                : open(path, {shared: true, readOnly: readonly, create: !readonly && !fileMustExist, waitMs: timeout, ...kiln});
        } catch (error) {
            throw translated(error, 'SQLITE_CANTOPEN');
        }
        const connection = /** @type {any} */ (this.#database.constructor).connectionOf(this.#database);
        try {
            this.session = new OwnSession(connection.handle(), readonly ? K.SQL_READONLY : 0, timeout, errorOf);
            connection.sessions.add(this.session);
            addon.exec(this.session.address, `PRAGMA foreign_keys = ON; PRAGMA busy_timeout = ${timeout}`);
            if (sqliteDefaults) // NORMAL is better-sqlite3's level in WAL mode, which is kiln's only mode
                addon.exec(this.session.address, 'PRAGMA sqlite_defaults = ON; PRAGMA synchronous = NORMAL');
        } catch (error) {
            this.#database.close();
            throw error;
        }
        this.#verbose = verbose;
    }

    get isOpen() {
        return this.session.address !== 0;
    }

    get inTransaction() {
        return addon.inTransaction(this.session.address);
    }

    get isVerbose() {
        return this.#verbose !== undefined;
    }

    requireNoCallback() {
        if (this.session.isBusy)
            throw new TypeError(BUSY);
    }

    requireFree() {
        if (this.session.address === 0)
            throw new TypeError('The database connection is not open');
        this.requireNoCallback();
    }

    /** @param {boolean} [unlessUnsafe] */
    requireNoIterator(unlessUnsafe = true) {
        if (this.iterators !== 0 && !(unlessUnsafe && this.isUnsafe))
            throw new TypeError(BUSY);
    }

    /** @param {string} source */
    log(source) {
        const verbose = this.#verbose;
        verbose?.(source);
    }

    /** @param {string} source */
    textOf(source) {
        const known = this.#texts.get(source);
        if (known !== undefined)
            return known;
        const text = new SqlText(source);
        if (!text.isSingle) {
            throw new RangeError('The supplied SQL string contains ' +
                (text.statements().length === 0 ? 'no statements' : 'more than one statement'));
        }
        if (this.#texts.size === TEXTS_MAX)
            this.#texts.clear();
        if (source.length <= TEXT_LENGTH_MAX)
            this.#texts.set(source, text);
        return text;
    }

    /** SQLite applies a pragma when it compiles it, so only these stay compiled.  @param {Text} text */
    static keeps(text) {
        return text.isPlain || text.controls;
    }

    noteDefinition() {
        this.#mayHaveDefined = true;
    }

    /** As `take` of the session, but its errors and columns are those of the present schema.  @param {Text} text */
    compile(text) {
        const {session} = this, kept = session.kept(text.source);
        if (this.#mayHaveDefined) {
            this.#current = new WeakSet();
            this.#mayHaveDefined = this.inTransaction; // a rollback changes the schema again
        }
        if (kept !== undefined && !(this.#current.has(kept) && Math.abs(Date.now() - kept.compiledMs) < REUSE_MS))
            session.forget(kept);
        const compiled = session.take(text.source, Engine.keeps(text));
        if (compiled !== kept)
            this.#current.add(compiled);
        return compiled;
    }

    /** @param {() => void} work */
    #whileBusy(work) {
        this.requireFree();
        this.requireNoIterator();
        this.session.isBusy = true;
        try {
            work();
        } finally {
            this.session.isBusy = false;
        }
    }

    /** Begins or ends a transaction or a savepoint.  @param {string} source */
    control(source) {
        this.#whileBusy(() => {
            this.log(source);
            const compiled = this.session.take(source, true);
            try {
                compiled.start([], RESET | DISCARD, 1);
            } finally {
                this.session.give(compiled);
            }
        });
    }

    /** @param {string} script */
    exec(script) {
        const text = new SqlText(script);
        this.#whileBusy(() => {
            this.noteDefinition();
            for (const part of this.isVerbose ? text.statements() : [text.source]) {
                this.log(part.trimStart());
                addon.exec(this.session.address, part);
            }
        });
    }

    close() {
        if (!this.isOpen)
            return;
        this.requireNoCallback();
        this.requireNoIterator(false);
        try {
            this.#database.close();
        } catch (error) {
            throw translated(error, 'SQLITE_IOERR');
        }
    }
}

module.exports = {Engine};
