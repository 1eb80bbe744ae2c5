// SPDX-License-Identifier: Apache-2.0
// SQL through a client: results, and prepared statements.  The contracts are in kiln.d.ts.
'use strict';

const {K, KilnError, isUint8Array} = require('./kiln_native.js');
const {asBuffer} = require('./kiln_client_values.js');
const {statementParameters, parameterCopy, distinctNames, sqlResult, runResult} =
    require('./kiln_sql_shared.js');

/** @typedef {import('./kiln_client_link.js').Link} Link */
/** @typedef {InstanceType<typeof import('./kiln_sql_shared.js').SqlText>} SqlText */

// As for a database, a name that the text does not use may have any value.
function argumentsOf(text, parameters) {
    const names = Array.isArray(parameters) ? undefined
        : [...new Set(text.parameterNames())].filter((name) => parameters.has(name));
    const values = names?.map((name) => parameters.get(name)) ?? parameters;
    return [values.map((value, i) => parameterCopy(value, `parameter ${i + 1}`)), names];
}

// A statement that has started.  `cursor` is set if the first page is not the last.
class Execution {
    #link;
    #text;
    #int;
    #page;
    #cursor;

    /** @param {Link} link  @param {SqlText} text */
    static start(link, text, parameters, {int, ...options}) {
        return link.call('sqlOpen', [options, link.sql.sourceFor(text), ...argumentsOf(text, parameters)],
            {writes: text.mayWrite, adopt: (first) => new Execution(link, text, int, first)});
    }

    constructor(link, text, int, {page, cursor}) {
        this.#link = link;
        this.#text = text;
        this.#int = int;
        this.#page = page;
        this.#cursor = cursor && link.own('client_sql_close', cursor);
        link.sql.note(text);
    }

    #rows(rows) {
        const columns = distinctNames(this.#page.columns);
        const valueOf = (value) => typeof value === 'bigint' ? this.#int(value)
            : isUint8Array(value) ? asBuffer(value) : value;
        return rows.map((row) => Object.fromEntries(columns.map((name, i) => [name, valueOf(row[i])])));
    }

    // A page may be short or empty before the end.
    async* pages() {
        try {
            yield this.#rows(this.#page.rows);
            while (this.#page.more) {
                this.#page = await this.#link.call('sqlNext', [], {handle: this.#cursor});
                yield this.#rows(this.#page.rows);
            }
        } finally {
            this.close();
        }
    }

    /** With `firstOnly` the result has at most one row. */
    async result(firstOnly = false) {
        const pages = [];
        for await (const page of this.pages()) {
            pages.push(firstOnly ? page.slice(0, 1) : page);
            if (firstOnly && page.length > 0)
                break;
        }
        return sqlResult(pages.flat(), this.#text, this.#int,
            {...this.#page, columns: distinctNames(this.#page.columns)});
    }

    close() {
        this.#cursor?.close();
    }
}

const closeWhenStarted = (started) => started.then((execution) => execution.close(), () => {});
const unread = new FinalizationRegistry(closeWhenStarted);

// Programs that await the result of `sql` may still use it as an asynchronous generator.
function withGenerator(rows) {
    const generator = (async function* () { yield* rows.values(); })();
    for (const name of ['next', 'return', 'throw'])
        Object.defineProperty(rows, name, {value: generator[name].bind(generator)});
    return Object.defineProperty(rows, Symbol.asyncIterator, {value: () => generator});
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
        let text;
        const start = async () => Execution.start(link, text = textOf(), parametersOf(), settingsOf());
        const started = this.#started = start();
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

// The text travels with each run, and the database compiles it then.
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

    async #execute(given, firstOnly) {
        const parameters = statementParameters(this.#text, given);
        return (await Execution.start(this.#link, this.#text, parameters, this.#settings)).result(firstOnly);
    }

    async run(...given) {
        return runResult(await this.#execute(given, true));
    }

    async get(...given) {
        return (await this.#execute(given, true))[0];
    }

    all(...given) {
        return this.#execute(given, false);
    }

    iterate(...given) {
        const text = this.#text;
        return new Rows(this.#link, () => text, () => statementParameters(text, given), () => this.#settings);
    }
}

module.exports = {Rows, ClientStatement};
