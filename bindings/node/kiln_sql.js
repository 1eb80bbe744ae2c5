// SPDX-License-Identifier: Apache-2.0
// SQL, through libkiln-sql, which is loaded at its first use.
//
// A statement runs in a session of the library.  A session remembers the columns of the tables, so
// a connection keeps a few idle ones.
'use strict';

const {setImmediate: yieldToLoop} = require('node:timers/promises');
const {isMainThread} = require('node:worker_threads');
const {c, K, Block, Memory, KilnError, scope, copyOf, textAt, integer, known, declareSql} =
    require('./kiln_native.js');
const {structs} = require('./kiln_abi.js');
const {typeOf, itemOf} = require('./kiln_values.js');

const IDLE_SESSIONS_MAX = 4;
const INTERRUPT_MS = 10; // it is repeated, because it does not affect a run that starts later
const DATUM_BYTES = structs.kiln_datum.bytes, VALUE_AT = structs.kiln_datum.members.integer.offset;

function sqlWrites(text) {
    declareSql();
    return scope((memory) => c.sql_text_writes(memory.name(text, 'the SQL')) !== 0);
}

function datumArray(memory, values) {
    const array = memory.array('kiln_datum', values.length);
    values.forEach((value, i) => {
        const what = `parameter ${i + 1}`, at = i * DATUM_BYTES + VALUE_AT;
        if (value === null)
            return;
        const type = Number.isSafeInteger(value) ? K.INT : typeOf(value, what);
        if (type === K.GROUP)
            throw new TypeError(`${what} is an object; pass JSON as a string`);
        const item = itemOf(memory, type, value, what);
        array.set({type, size: item['data.size'] ?? 0}, i);
        if (type === K.DOUBLE)
            array.write('f64', item.real, at);
        else
            array.write('i64', item.integer ?? item['data.data'], at);
    });
    return array;
}

function valueAt(data, i) {
    const type = data.get('type', i), at = i * DATUM_BYTES + VALUE_AT;
    if (type !== K.TEXT && type !== K.BYTES)
        return type === 0 ? null : data.read(type === K.INT ? 'i64' : 'f64', at);
    const bytes = copyOf(data.read('ptr', at), data.get('size', i));
    return type === K.TEXT ? bytes.toString() : bytes;
}

// Runs the program's getters now, before any handle is fetched (rule 2).
function plainParameters(parameters) {
    if (Array.isArray(parameters))
        return [...parameters];
    if (Object.prototype.toString.call(parameters) !== '[object Object]')
        throw new TypeError('parameters must be an array or an object');
    return new Map(Object.entries(parameters));
}

// One statement, and the session that it has borrowed.
class Run {
    #connection;
    #session;
    #statement = 0;
    memory = new Memory(64);
    rows = this.memory.array('kiln_rows', 1);
    columns;
    done = false;

    constructor(connection, timeoutMs) {
        const idle = connection.sqlSessions;
        const at = idle.findLastIndex((session) => session.timeoutMs === timeoutMs);
        this.#connection = connection;
        this.#session = at >= 0 ? idle.splice(at, 1)[0] : scope((memory) => {
            const options = memory.sized('kiln_sql_options', {time_ms_max: timeoutMs});
            const out = memory.word();
            this.#check(c.sql_open(connection.handle(), options.address, out.address));
            const address = out.read('ptr');
            return {address, timeoutMs, close: () => c.sql_close(address)};
        });
    }

    #check(status) {
        if (status !== K.OK)
            throw new KilnError(status, textAt(c.sql_error(this.#session?.address ?? 0)));
    }

    use(txn) {
        this.#check(c.sql_use(this.#session.address, txn));
    }

    // Runs all statements except the last, and prepares that.
    start(text, parameters, mayBeSeveral) {
        const sql = this.#session.address;
        scope((memory) => {
            const first = memory.name(text, 'the SQL'), word = memory.word();
            let start = 0, end = 0;
            while (c.sql_classify(first + end, word.address) !== K.SQL_EMPTY)
                [start, end] = [end, end + word.read('u64')];
            if (end === 0 || (start > 0 && !mayBeSeveral))
                throw new KilnError(K.INVALID, 'the text must be one statement');
            const earlier = copyOf(first, start).toString();
            this.#check(c.sql_exec(sql, memory.name(earlier)));
            this.#check(c.sql_prepare(sql, first + start, end - start, 0, word.address));
            this.#statement = word.read('ptr');
            const values = Array.isArray(parameters) ? parameters : this.#named(parameters);
            this.#check(
                c.sql_start(this.#statement, datumArray(memory, values).address, values.length));
        });
    }

    #named(parameters) {
        return Array.from({length: c.sql_parameter_count(this.#statement)}, (_, i) => {
            const address = c.sql_parameter_name(this.#statement, i);
            const name = address === 0 ? '?' : textAt(address);
            if (!parameters.has(name.slice(1)))
                throw new KilnError(K.INVALID, `the parameter ${name} has no value`);
            return parameters.get(name.slice(1));
        });
    }

    // A repeated name gets its column's number, so that no value is lost in an object.
    #columnNames() {
        const names = new Set();
        for (let i = 0; i < c.sql_column_count(this.#statement); i++) {
            let name = textAt(c.sql_column_name(this.#statement, i));
            while (names.has(name))
                name += `:${i + 1}`;
            names.add(name);
        }
        return [...names];
    }

    // The batch that kiln_sql_next has just returned with this status.
    #batch(status) {
        if (status !== K.NOTFOUND)
            this.#check(status);
        this.done = status === K.NOTFOUND || this.rows.get('last') !== 0;
        const columns = this.columns ??= this.#columnNames(), count = this.rows.get('count');
        const buffer = copyOf(this.rows.get('values'), count * columns.length * DATUM_BYTES);
        const data = new Block({buffer, address: 0}, 0, buffer.length, structs.kiln_datum);
        return Array.from({length: count}, (_, row) => Object.fromEntries(
            columns.map((name, i) => [name, valueAt(data, row * columns.length + i)])));
    }

    next() {
        return this.#batch(c.sql_next(this.#statement, 0, this.rows.address));
    }

    // A worker cannot use the pool (kiln_exit.js), so it only yields between batches.
    async nextAsync() {
        if (!isMainThread)
            return yieldToLoop().then(() => this.next());
        const work = () => this.#connection
            .offload(this.memory, c.sql_next, this.#statement, 0, this.rows.address);
        return this.#batch(await this.#connection.long(work)
            .then(() => K.OK, (error) => error.status ?? Promise.reject(error)));
    }

    interrupt() {
        c.sql_interrupt(this.#session.address);
    }

    result(rows) {
        const changes = c.sql_changes(this.#statement);
        const lastId = BigInt(changes === 0 ? 0 : c.sql_last_id(this.#session.address));
        return Object.defineProperties(rows,
            {columns: {value: this.columns}, changes: {value: changes}, lastId: {value: lastId}});
    }

    close() {
        const session = this.#session, idle = this.#connection.sqlSessions;
        c.sql_finalize(this.#statement);
        if (c.sql_use(session.address, 0) !== K.OK || c.sql_in_transaction(session.address))
            session.close();
        else if (idle.push(session) > IDLE_SESSIONS_MAX)
            idle.shift().close();
    }
}

const timeoutOf = (options, ...others) =>
    integer(known(options, ['timeoutMs', ...others]).timeoutMs ?? 0, 'timeoutMs');
const isEmpty = (parameters) => (parameters.length ?? parameters.size) === 0;

// Returns a started run, and the owner that ends it with the transaction at the latest.
function startIn(access, text, parameters, options) {
    declareSql();
    const values = plainParameters(parameters), timeoutMs = timeoutOf(options);
    const txn = access.handle(), run = new Run(access.session.connection, timeoutMs);
    const owned = access.own(txn, () => run.close());
    try {
        run.use(txn);
        run.start(text, values, isEmpty(values));
    } catch (error) {
        owned.close();
        throw error;
    }
    return {run, owned};
}

function sqlAll(access, text, parameters, options) {
    const {run, owned} = startIn(access, text, parameters, options), rows = [];
    try {
        while (!run.done)
            rows.push(...run.next());
        return run.result(rows);
    } finally {
        owned.close();
    }
}

function* sqlEach(access, text, parameters, options) {
    const {run, owned} = startIn(access, text, parameters, options);
    try {
        while (!run.done) {
            access.handle();
            yield* run.next();
        }
    } finally {
        owned.close();
    }
}

// The statement has a snapshot of its own, which no other thread can end.
async function sqlReadAsync(connection, text, parameters, options) {
    const values = plainParameters(parameters), timeoutMs = timeoutOf(options, 'signal');
    const {signal} = options, run = new Run(connection, timeoutMs), rows = [];
    const timer = signal && setInterval(() => signal.aborted && run.interrupt(), INTERRUPT_MS);
    connection.sqlRuns.add(run);
    try {
        run.start(text, values, false);
        while (!run.done && !signal?.aborted)
            rows.push(...await run.nextAsync());
        signal?.throwIfAborted();
        return run.result(rows);
    } catch (error) {
        throw signal?.aborted ? signal.reason : error;
    } finally {
        clearInterval(timer);
        connection.sqlRuns.delete(run);
        run.close();
    }
}

module.exports = {sqlWrites, sqlAll, sqlEach, sqlReadAsync};
