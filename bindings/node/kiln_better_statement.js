// SPDX-License-Identifier: Apache-2.0
// better-sqlite3's Statement and its iterator.
//
// The program's code runs in getters of parameters, in `verbose` and in SQL functions.  Getters run
// before the state is checked and a handle is taken (rule 2).  The others find the connection busy.
// @ts-check
'use strict';

const {addon, outcome, lastId, ALL_NUMBERS, BIND_DOUBLES, RESET, DISCARD, CHANGES} = require('./kiln_addon.js');
const {ALL_ROWS} = require('./kiln_sql_session.js');
const {objectRows} = require('./kiln_rows.js');
const {Engine} = require('./kiln_better_engine.js');
const {Binder, expanded} = require('./kiln_better_values.js');

/** @typedef {import('./kiln_better_engine.js').Compiled} Compiled */
/** @typedef {import('./kiln_better_engine.js').Text} Text */
/** @typedef {InstanceType<typeof Engine>} State */
/** @typedef {import('./kiln_better_values.js').Bindable} Bindable */
/** @typedef {import('./kiln_rows.js').RowOf} RowOf */
/** @typedef {'flat' | 'pluck' | 'raw' | 'expand'} Mode */
/** @typedef {'prepare' | 'pragma' | 'explain'} Caller  the method of the database that creates a statement */

const PERMISSION = Symbol('prepare');

/** The argument of a switch, which is true without one.  @param {unknown[]} given */
function booleanArgument(given) {
    if (given.length > 0 && typeof given[0] !== 'boolean')
        throw new TypeError('Expected first argument to be a boolean');
    return given[0] !== false;
}

/**
 * The column, table and database of each of its columns.
 * @param {State} engine  @param {Text} text  @param {number} width
 * @returns {(string | null)[][]}
 */
function originsOf(engine, text, width) {
    const origins = text.isPlain ? addon.origins(engine.session.address, text.asQuery())
        : Array(width).fill([null, null, null]);
    if (typeof origins === 'string' || origins.length !== width) {
        throw new TypeError('kiln does not support columns() and expand() for this statement: ' +
            (typeof origins === 'string' ? origins : 'its table has changed'));
    }
    return origins;
}

/** @param {string[]} columns  @param {(string | null)[][]} origins  @returns {RowOf} */
function expandedRows(columns, origins) {
    const tables = origins.map(([, table]) => table ?? '$');
    const parts = [...new Set(tables)].map((table) =>
        ({table, indexes: [...tables.keys()].filter((i) => tables[i] === table)}));
    return (values, at) => Object.fromEntries(parts.map(({table, indexes}) =>
        [table, Object.fromEntries(indexes.map((i) => [columns[i], values[at + i]]))]));
}

class Statement {
    /** @type {State} */
    #engine;
    #text;
    #keeps;
    #binder;
    #isReader;
    #flags;
    /** @type {Compiled | undefined} of the last run */
    #compiled;
    /** @type {Bindable[] | undefined} */
    #bound;
    /** @type {Mode} */
    #mode = 'flat';
    /** @type {{columns: string[], rowOf: RowOf} | undefined} */
    #shape;
    #isIterated = false;

    /**
     * @param {symbol} permission  @param {object} database  @param {State} engine
     * @param {string} source  @param {Caller} caller
     */
    constructor(permission, database, engine, source, caller) {
        if (permission !== PERMISSION)
            throw new TypeError('Statements can only be constructed by the db.prepare() method');
        engine.requireFree();
        if (caller === 'pragma')
            engine.requireNoIterator();
        const text = this.#text = engine.textOf(source), compiled = engine.compile(text);
        engine.session.give(compiled);
        this.#engine = engine;
        this.#keeps = Engine.keeps(text);
        this.#compiled = compiled;
        this.#binder = new Binder(compiled.parameters);
        if (caller === 'explain')
            this.#bound = compiled.parameters.map(() => null);
        this.#flags = BIND_DOUBLES | (engine.safeIntegers ? 0 : ALL_NUMBERS);
        this.reader = this.#isReader = compiled.returnsRows || caller === 'pragma';
        this.readonly = !compiled.writes;
        this.source = source;
        this.database = database;
    }

    get busy() {
        return this.#isIterated && this.#engine.isOpen;
    }

    #requireIdle() {
        this.#engine.requireNoCallback();
        if (this.#isIterated)
            throw new TypeError('This statement is busy executing a query');
    }

    /** @param {boolean} mayWrite */
    #requireReady(mayWrite) {
        this.#engine.requireFree();
        this.#requireIdle();
        if (mayWrite)
            this.#engine.requireNoIterator();
    }

    /** @param {unknown[]} given  @param {boolean} needsRows */
    #values(given, needsRows) {
        if (needsRows && !this.#isReader)
            throw new TypeError('This statement does not return data. Use run() instead');
        this.#requireReady(!needsRows);
        if (this.#bound !== undefined && given.length > 0)
            throw new TypeError('This statement already has bound parameters');
        const values = this.#bound ?? this.#binder.values(given);
        if (values !== given)
            this.#requireReady(!needsRows); // a getter may have changed that
        return values;
    }

    #take() {
        if (!this.#keeps)
            this.#engine.noteDefinition();
        return this.#compiled = this.#engine.session.take(this.#text.source, this.#keeps, this.#compiled);
    }

    /** @param {Bindable[]} values */
    #log(values) {
        if (this.#engine.isVerbose)
            this.#engine.log(expanded(this.#text, values));
    }

    /** @param {Compiled} compiled  @returns {RowOf} */
    #rowOf({columns}) {
        if (this.#shape?.columns === columns)
            return this.#shape.rowOf;
        const mode = this.#mode, width = columns.length;
        /** @type {RowOf} */
        const rowOf = mode === 'flat' ? objectRows(columns)
            : mode === 'pluck' ? (values, at) => values[at]
                : mode === 'raw' ? (values, at) => values.slice(at, at + width)
                    : expandedRows(columns, originsOf(this.#engine, this.#text, width));
        this.#shape = {columns, rowOf};
        return rowOf;
    }

    /** @param {Bindable[]} values  @param {'run' | 'get' | 'all'} method */
    #execute(values, method) {
        const {session} = this.#engine, flags = this.#flags, compiled = this.#take();
        session.isBusy = true;
        try {
            this.#log(values);
            if (method === 'run') {
                compiled.start(values, flags | RESET | DISCARD, 1);
                return {changes: outcome[CHANGES], lastInsertRowid: lastId(flags)};
            }
            const first = compiled.start(values, method === 'get' ? flags | RESET : flags, method === 'get' ? 1 : ALL_ROWS);
            return method === 'get' ? first && this.#rowOf(compiled)(first, 0)
                : compiled.rest(first, flags, this.#rowOf(compiled));
        } catch (error) {
            compiled.reset();
            throw error;
        } finally {
            session.give(compiled);
            session.isBusy = false;
        }
    }

    /** @param {unknown[]} given */
    run(...given) {
        return this.#execute(this.#values(given, false), 'run');
    }

    /** @param {unknown[]} given */
    get(...given) {
        return this.#execute(this.#values(given, true), 'get');
    }

    /** @param {unknown[]} given */
    all(...given) {
        return this.#execute(this.#values(given, true), 'all');
    }

    /** The statement runs only as far as its rows are read.  @param {unknown[]} given */
    iterate(...given) {
        const values = this.#values(given, true), engine = this.#engine, {session} = engine;
        const flags = this.#flags, compiled = this.#take();
        let hasStarted = false, isOpen = true;
        const end = () => {
            isOpen = this.#isIterated = false;
            engine.iterators--;
            compiled.reset();
            session.give(compiled);
        };
        const step = () => {
            const isFirst = !hasStarted;
            hasStarted = true;
            if (isFirst)
                this.#log(values);
            const row = compiled.next(flags, 1);
            return row && {value: this.#rowOf(compiled)(row, 0), done: false};
        };
        /** @param {typeof step} work  returns nothing at the end */
        const advance = (work) => {
            let result;
            engine.requireNoCallback();
            if (!isOpen)
                return {value: undefined, done: true};
            session.isBusy = true;
            try {
                result = work();
                return result ?? {value: undefined, done: true};
            } finally {
                if (result === undefined)
                    end();
                session.isBusy = false;
            }
        };
        this.#isIterated = true;
        engine.iterators++;
        try {
            compiled.start(values, flags | DISCARD, 0);
        } catch (error) {
            end();
            throw error;
        }
        return {
            statement: this,
            next: () => advance(step),
            return: () => advance(() => undefined),
            [Symbol.iterator]() {
                return this;
            },
        };
    }

    /** @param {unknown[]} given */
    bind(...given) {
        if (this.#bound !== undefined)
            throw new TypeError('The bind() method can only be invoked once per statement object');
        this.#requireReady(false);
        this.#bound = this.#binder.values(given).map((value) => ArrayBuffer.isView(value) ? new Uint8Array(value) : value);
        return this;
    }

    /** @param {string} method */
    #requireReader(method) {
        if (!this.#isReader)
            throw new TypeError(`The ${method}() method is only for statements that return data`);
    }

    /** @param {Mode} mode  @param {unknown[]} given */
    #switch(mode, given) {
        this.#requireReader(mode);
        this.#requireIdle();
        this.#mode = booleanArgument(given) ? mode : this.#mode === mode ? 'flat' : this.#mode;
        this.#shape = undefined;
        return this;
    }

    /** @param {unknown[]} given */
    pluck(...given) {
        return this.#switch('pluck', given);
    }

    /** @param {unknown[]} given */
    expand(...given) {
        return this.#switch('expand', given);
    }

    /** @param {unknown[]} given */
    raw(...given) {
        return this.#switch('raw', given);
    }

    /** @param {unknown[]} given */
    safeIntegers(...given) {
        this.#requireIdle();
        this.#flags = BIND_DOUBLES | (booleanArgument(given) ? 0 : ALL_NUMBERS);
        return this;
    }

    toString() {
        return this.#bound !== undefined && this.#engine.isOpen ? expanded(this.#text, this.#bound) : this.source;
    }

    columns() {
        this.#requireReader('columns');
        const engine = this.#engine;
        engine.requireFree();
        const compiled = engine.compile(this.#text);
        try {
            const names = addon.columns(compiled.address, 0), types = addon.columns(compiled.address, 1);
            return originsOf(engine, this.#text, names.length).map(
                ([column, table, database], i) => ({name: names[i], column, table, database, type: types[i]}));
        } finally {
            engine.session.give(compiled);
        }
    }
}

/** @param {object} database  @param {State} engine  @param {string} source  @param {Caller} caller */
const prepare = (database, engine, source, caller) => new Statement(PERMISSION, database, engine, source, caller);

module.exports = {prepare, booleanArgument};
