// SPDX-License-Identifier: Apache-2.0
// The interface of better-sqlite3 13 on a kiln database.  README.md lists the differences.
//
// Programs match on better-sqlite3's errors, so the classes and messages of the errors are the same.
// @ts-check
'use strict';

const {existsSync, statSync} = require('node:fs');
const {dirname} = require('node:path');
const {inspect} = require('node:util');
const {SqliteError} = require('./kiln_better_errors.js');
const {Engine} = require('./kiln_better_engine.js');
const {prepare, booleanArgument} = require('./kiln_better_statement.js');
const {defineFunction, defineAggregate, booleanOption} = require('./kiln_better_functions.js');

const ENGINE = Symbol('engine');
const TIMEOUT_MS_MAX = 0x7fffffff;
const SAVEPOINT = '"kiln transaction"';

/** @typedef {{[ENGINE]: InstanceType<typeof Engine>}} Self */

/** @param {string} what  @param {string} instead */
const unsupported = (what, instead) => new TypeError(`kiln does not support ${what}; ${instead}`);

/** @param {Record<string, any>} options */
function checkedOptions(options) {
    if (typeof options !== 'object')
        throw new TypeError('Expected second argument to be an options object');
    if ('readOnly' in options)
        throw new TypeError('Misspelled option "readOnly" should be "readonly"');
    if ('memory' in options)
        throw new TypeError('Option "memory" was removed in v7.0.0 (use ":memory:" filename instead)');
    const readonly = booleanOption(options, 'readonly'), fileMustExist = booleanOption(options, 'fileMustExist');
    const timeout = 'timeout' in options ? options.timeout : 5000, verbose = options.verbose ?? undefined;
    if (!Number.isInteger(timeout) || timeout < 0)
        throw new TypeError('Expected the "timeout" option to be a positive integer');
    if (timeout > TIMEOUT_MS_MAX)
        throw new RangeError(`Option "timeout" cannot be greater than ${TIMEOUT_MS_MAX}`);
    if (verbose !== undefined && typeof verbose !== 'function')
        throw new TypeError('Expected the "verbose" option to be a function');
    if (options.nativeBinding != null)
        throw unsupported('the option nativeBinding', 'set KILN_LIBRARY to choose the library');
    return {readonly, fileMustExist, timeout, verbose, sqliteDefaults: booleanOption(options, 'sqliteDefaults'),
        kiln: options.kiln ?? {}};
}

/** @param {string} path */
function requireDirectory(path) {
    if (path.startsWith('file:'))
        throw unsupported('a URI as the filename', 'pass the path of a directory');
    if (!existsSync(dirname(path)))
        throw new TypeError('Cannot open database because the directory does not exist');
    if (statSync(path, {throwIfNoEntry: false})?.isDirectory() === false) {
        throw new SqliteError(`${path} is a file, but a kiln database is a directory; ` +
            'copy a SQLite database with the command `kiln import`', 'SQLITE_NOTADB');
    }
}

/**
 * A function and not a class, because programs may call it without `new`.
 * @this {any}
 * @param {unknown} [filename]
 * @param {Record<string, any>} [options]
 * @returns {any}
 */
function Database(filename, options) {
    if (new.target === undefined)
        return Reflect.construct(Database, [filename, options]);
    const name = filename ?? '';
    if (Buffer.isBuffer(name))
        throw unsupported('a serialized database', 'pass the path of a directory');
    if (typeof name === 'number')
        throw unsupported('a file descriptor as the filename', 'pass the path of a directory');
    if (typeof name !== 'string')
        throw new TypeError('Expected first argument to be a string');
    const checked = checkedOptions(options ?? {}), path = name.trim(), memory = path === '' || path === ':memory:';
    if (memory && checked.readonly)
        throw new TypeError('In-memory/temporary databases cannot be readonly');
    if (!memory)
        requireDirectory(path);
    const engine = new Engine(memory ? undefined : path, checked);
    Object.defineProperties(this, {
        [ENGINE]: {value: engine},
        name: {enumerable: true, get: () => name},
        open: {enumerable: true, get: () => engine.isOpen},
        inTransaction: {enumerable: true, get: () => engine.inTransaction},
        readonly: {enumerable: true, get: () => checked.readonly},
        memory: {enumerable: true, get: () => memory},
    });
}

/** @param {unknown} source  @returns {asserts source is string} */
function requireSource(source) {
    if (typeof source !== 'string')
        throw new TypeError('Expected first argument to be a string');
}

/**
 * Inside another transaction, it is a savepoint.
 * @param {InstanceType<typeof Engine>} engine  @param {Function} work  @param {string} begin
 */
function transactional(engine, work, begin) {
    /** @this {unknown}  @param {unknown[]} given */
    return function (...given) {
        const isNested = engine.inTransaction;
        engine.control(isNested ? `SAVEPOINT ${SAVEPOINT}` : begin);
        try {
            const result = Reflect.apply(work, this, given);
            if (typeof result?.then === 'function')
                throw new TypeError('Transaction function cannot return a promise');
            engine.control(isNested ? `RELEASE ${SAVEPOINT}` : 'COMMIT');
            return result;
        } catch (error) {
            if (engine.inTransaction) { // an error may have rolled it back
                engine.control(isNested ? `ROLLBACK TO ${SAVEPOINT}` : 'ROLLBACK');
                if (isNested)
                    engine.control(`RELEASE ${SAVEPOINT}`);
            }
            throw error;
        }
    };
}

/** @type {ThisType<Self>} */
const methods = {
    /** @param {unknown} source */
    prepare(source) {
        requireSource(source);
        return prepare(this, this[ENGINE], source, 'prepare');
    },

    /** @param {unknown} source */
    exec(source) {
        requireSource(source);
        this[ENGINE].exec(source);
        return this;
    },

    /** @param {unknown} work */
    transaction(work) {
        if (typeof work !== 'function')
            throw new TypeError('Expected first argument to be a function');
        this[ENGINE].requireFree();
        const kinds = {default: 'BEGIN', deferred: 'BEGIN DEFERRED', immediate: 'BEGIN IMMEDIATE', exclusive: 'BEGIN EXCLUSIVE'};
        const variants = Object.fromEntries(Object.entries(kinds).map(
            ([kind, begin]) => [kind, {value: transactional(this[ENGINE], work, begin)}]));
        for (const {value} of Object.values(variants))
            Object.defineProperties(value, {...variants, database: {value: this, enumerable: true}});
        return variants.default.value;
    },

    /** @param {unknown} source  @param {Record<string, unknown>} [options] */
    pragma(source, options) {
        requireSource(source);
        if (typeof (options ?? {}) !== 'object')
            throw new TypeError('Expected second argument to be an options object');
        const simple = booleanOption(options ?? {}, 'simple');
        const statement = prepare(this, this[ENGINE], `PRAGMA ${source}`, 'pragma');
        return simple ? statement.pluck().get() : statement.all();
    },

    /** @param {unknown} source */
    explain(source) {
        requireSource(source);
        return prepare(this, this[ENGINE], `EXPLAIN ${source}`, 'explain').all();
    },

    /** @param {unknown} name  @param {any} options  @param {unknown} [callback] */
    function(name, options, callback) {
        if (typeof options === 'function')
            defineFunction(this[ENGINE], name, {}, options);
        else
            defineFunction(this[ENGINE], name, options ?? {}, callback);
        return this;
    },

    /** @param {unknown} name  @param {any} options */
    aggregate(name, options) {
        defineAggregate(this[ENGINE], name, options);
        return this;
    },

    /** @param {unknown[]} given */
    defaultSafeIntegers(...given) {
        this[ENGINE].safeIntegers = booleanArgument(given);
        return this;
    },

    /** @param {unknown[]} given */
    unsafeMode(...given) {
        this[ENGINE].isUnsafe = booleanArgument(given);
        return this;
    },

    close() {
        this[ENGINE].close();
        return this;
    },

    async backup() {
        throw unsupported('backup()', 'use the command `kiln backup`, or `backup` of kiln\'s own interface');
    },

    serialize() {
        throw unsupported('serialize()', 'use the command `kiln backup`');
    },

    table() {
        throw unsupported('table()', 'put the rows in a temporary table, or pass them to json_each');
    },

    loadExtension() {
        throw unsupported('loadExtension()', 'define functions with function() and aggregate()');
    },

    [inspect.custom]() {
        return Object.assign(new (class Database {})(), this);
    },
};

Object.assign(Database.prototype, methods);

// @ts-expect-error TypeScript refuses a module that exports both a function and names.
module.exports = Database;
// @ts-expect-error Node finds the names for `import` only in this form.
module.exports.SqliteError = SqliteError;
