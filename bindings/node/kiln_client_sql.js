// SPDX-License-Identifier: Apache-2.0
// SQL through a client: results, and prepared statements.  The contracts are in kiln.d.ts.
'use strict';

const {K, KilnError} = require('./kiln_native.js');
const {OPERATIONS} = require('./kiln_client_link.js');
const {pieces} = require('./kiln_client_rows.js');
const {objectRows} = require('./kiln_rows.js');
const {statementParameters, parameterCopy, distinctNames, sqlResult, runResult} =
    require('./kiln_sql_shared.js');

/** @typedef {import('./kiln_client_link.js').Link} Link */
/** @typedef {InstanceType<typeof import('./kiln_sql_text.js').SqlText>} SqlText */

const RUNS_AFTER_FAILURE = 64; // on a thread, after an attempt on the event loop has failed

// What SQL_OPEN takes.  As for a database, a name that the text does not use may have any value.
function valuesOf(text, parameters) {
    if (Array.isArray(parameters))
        return [text.source, 0, ...parameters.map(parameterCopy)];
    const names = [...new Set(text.parameterNames())].filter((name) => parameters.has(name));
    return [text.source, 1, ...names, ...names.map((name, i) => parameterCopy(parameters.get(name), i))];
}

const shapes = new WeakMap(); // SqlText -> the column names and the rowOf of its last page

function pageOf(text, [names, rows, more, changes, lastId]) {
    let shape = shapes.get(text);
    if (shape?.names.length !== names.length || shape.names.some((name, i) => name !== names[i]))
        shapes.set(text, shape = {names, rowOf: objectRows(distinctNames(names))});
    return {shape, rows, more, changes, lastId};
}

// A statement that has started.  `cursor` is set if the first page is not the last.
class Execution {
    #link;
    #text;
    #int;
    #page;
    #cursor;

    /**
     * Returns an Execution, or a promise of one.  A query's first run is on a thread, because the
     * session may have to read the schema, which no time limit ends.
     * @param {Link} link
     * @param {SqlText} text
     */
    static start(link, text, parameters, {int, options}) {
        const request = {
            operation: OPERATIONS.SQL_OPEN, options, values: valuesOf(text, parameters), writes: text.mayWrite,
            adopt: (first) => new Execution(link, text, int, first),
        };
        if (text.isQuery && text.runsOnThread-- <= 0) {
            const execution = link.attempt(request);
            text.runsOnThread = execution ? 0 : RUNS_AFTER_FAILURE;
            return execution ?? link.call(request);
        }
        return link.call(request);
    }

    constructor(link, text, int, first) {
        this.#link = link;
        this.#text = text;
        this.#int = int;
        this.#page = pageOf(text, first);
        this.#cursor = first[5] === 0 ? undefined : link.own(first[5]);
    }

    #rows() {
        const {rowOf} = this.#page.shape;
        return this.#page.rows.map(
            (row) => rowOf(row.map((value) => typeof value === 'bigint' ? this.#int(value) : value), 0));
    }

    // A page may be short or empty before the end.
    async* pages() {
        try {
            while (this.#page.more) {
                yield* pieces(this.#rows(), this.#link, this.#cursor);
                const next = await this.#link.call({operation: OPERATIONS.SQL_NEXT, handle: this.#cursor});
                this.#page = pageOf(this.#text, next);
            }
            yield this.#rows();
        } finally {
            this.close();
        }
    }

    async #collect(firstOnly) {
        const pages = [];
        for await (const page of this.pages()) {
            pages.push(page);
            if (firstOnly && page.length > 0)
                break;
        }
        return pages.flat();
    }

    /** The first row, or a promise of it. */
    first() {
        return this.#page.more ? this.#collect(true).then((rows) => rows[0]) : this.#rows()[0];
    }

    /** The result, or a promise of it.  With `firstOnly` it may lack all rows but the first. */
    result(firstOnly = false) {
        const finish = (rows) => {
            const {shape, changes, lastId} = this.#page;
            return sqlResult(rows, this.#text, this.#int, {columns: distinctNames(shape.names), changes, lastId});
        };
        return this.#page.more ? this.#collect(firstOnly).then(finish) : finish(this.#rows());
    }

    get hasCursor() {
        return this.#cursor !== undefined;
    }

    close() {
        this.#cursor?.close();
    }
}

const closeWhenStarted = (started) => started.then((execution) => execution.close(), () => {});
const unread = new FinalizationRegistry(closeWhenStarted);

// Programs that await the result of `sql` may still use it as an asynchronous generator.
function withGenerator(rows) {
    let started;
    const generator = () => started ??= (async function* () { yield* rows.values(); })();
    for (const name of ['next', 'return', 'throw'])
        Object.defineProperty(rows, name, {value: (value) => generator()[name](value)});
    return Object.defineProperty(rows, Symbol.asyncIterator, {value: generator});
}

// The result of a statement that is already running: a promise of all rows, and a generator of each.
class Rows {
    #started;
    #isRead = false;
    #all;
    #each;

    /**
     * The failure of a write that nobody reads is an unhandled rejection, as for any promise.  The
     * rows of a query may be read much later, so its failure is only a warning until then.
     * @param {Link} link
     * @param {() => SqlText} textOf  the errors of these three functions are the statement's
     */
    constructor(link, textOf, parametersOf, settingsOf) {
        let text, first;
        try {
            first = Execution.start(link, text = textOf(), parametersOf(), settingsOf());
        } catch (error) {
            first = Promise.reject(error);
        }
        const started = this.#started = Promise.resolve(first);
        if (first instanceof Execution && !first.hasCursor)
            return;
        unread.register(this, started, this);
        started.catch((error) => setImmediate(() => {
            if (this.#isRead)
                return;
            if (text?.mayWrite)
                Promise.reject(error);
            else
                process.emitWarning(`a SQL statement failed: ${error.message}`, 'KilnWarning');
        }));
    }

    #read() {
        this.#isRead = true;
        unread.unregister(this);
        return this.#started;
    }

    then(onFulfilled, onRejected) {
        this.#all ??= this.#each
            ? Promise.reject(new KilnError(K.STATE, 'cannot await rows that have been iterated'))
            : this.#read().then((execution) => execution.result()).then(withGenerator);
        return this.#all.then(onFulfilled, onRejected);
    }

    catch(onRejected) {
        return this.then(undefined, onRejected);
    }

    finally(onSettled) {
        return this.then().finally(onSettled);
    }

    async* #iterate(all) {
        if (all) {
            yield* (await all).values();
            return;
        }
        for await (const page of (await this.#read()).pages())
            yield* page;
    }

    next() {
        return (this.#each ??= this.#iterate(this.#all)).next();
    }

    // A generator that has not started runs no `finally`, so the cursor is closed here.
    #stop(how, value) {
        if (!this.#isRead)
            closeWhenStarted(this.#started);
        return (this.#each ??= this.#iterate(this.#all))[how](value);
    }

    return(value) {
        return this.#stop('return', value);
    }

    throw(error) {
        return this.#stop('throw', error);
    }

    [Symbol.asyncIterator]() {
        return this;
    }

    get [Symbol.toStringTag]() {
        return 'Rows';
    }
}

// The text travels with each run.
class ClientStatement {
    #link;
    #text;
    #settings;

    /** @param {Link} link  @param {SqlText} text */
    constructor(link, text, settings) {
        this.#link = link;
        this.#text = text.requireOneStatement();
        this.#settings = settings;
    }

    get reader() {
        return this.#text.returnsRows;
    }

    #start(given) {
        return Execution.start(this.#link, this.#text, statementParameters(this.#text, given), this.#settings);
    }

    async run(...given) {
        return runResult(await (await this.#start(given)).result(true));
    }

    async get(...given) {
        return (await this.#start(given)).first();
    }

    async all(...given) {
        return (await this.#start(given)).result();
    }

    iterate(...given) {
        const text = this.#text;
        return new Rows(this.#link, () => text, () => statementParameters(text, given), () => this.#settings);
    }
}

module.exports = {Rows, ClientStatement};
