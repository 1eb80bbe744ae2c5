// SPDX-License-Identifier: Apache-2.0
// A client of one database of a cluster.  The contracts are in kiln.d.ts.
'use strict';

const {Worker} = require('node:worker_threads');
const {K, KilnError, integer, known, isUint8Array, wellFormed} = require('./kiln_native.js');
const {callHere} = require('./kiln_client_worker.js');
const {toJson, conditionToJson, recordFromJson, rowFromJson, asBuffer, asText, exact} =
    require('./kiln_client_values.js');

const WORKER = require.resolve('./kiln_client_worker.js');
const PAGE_ROWS = 1000;
const errorFrom = ({status, message}) => new KilnError(status, message);

function count32(value, what) {
    if (integer(value, what) > 0xffffffff)
        throw new RangeError(`${what} is out of range: ${value}`);
    return Number(value);
}

// Worker threads that each make one blocking call at a time.  Idle ones do not keep the process alive.
class Pool {
    #idle = [];
    #waiting = [];
    #spare;

    constructor(threads) {
        this.#spare = threads;
    }

    call(...request) {
        return new Promise((resolve, reject) => {
            this.#waiting.push({request, resolve, reject});
            this.#next();
        });
    }

    #next() {
        if (this.#waiting.length === 0 || (this.#idle.length === 0 && this.#spare === 0))
            return;
        const thread = this.#idle.pop() ?? this.#start();
        thread.job = this.#waiting.shift();
        thread.worker.ref();
        thread.worker.postMessage(thread.job.request);
    }

    #start() {
        const thread = {worker: new Worker(WORKER, {workerData: WORKER, execArgv: []})};
        this.#spare--;
        thread.worker.on('message', ({result, failure, error}) => {
            if (failure ?? error)
                thread.job.reject(error ?? errorFrom(failure));
            else
                thread.job.resolve(result);
            thread.worker.unref();
            this.#idle.push(thread);
            this.#next();
        }).on('error', (error) => {
            thread.job.reject(error);
            this.#spare++;
            this.#next();
        });
        return thread;
    }

    close() {
        return Promise.all(this.#idle.splice(0).map(({worker}) => worker.terminate()));
    }
}

function word(value) {
    if (typeof value === 'string')
        return wellFormed(value);
    return isUint8Array(value) ? new Uint8Array(value) : String(integer(value, 'an argument'));
}

// A reply with Buffers, and with objects in place of maps.
function plain(reply) {
    if (reply instanceof Map)
        return Object.fromEntries([...reply].map(([name, value]) => [name, plain(value)]));
    return Array.isArray(reply) ? reply.map(plain) : isUint8Array(reply) ? asBuffer(reply) : reply;
}

const nothing = () => undefined;
const orUndefined = (read) => (reply) => reply === null ? undefined : read(reply);
const contents = new WeakMap(); // Batch -> {words, readers}

function append(batch, reader, ...words) {
    contents.get(batch).words.push(...words.map(word));
    contents.get(batch).readers.push(reader);
    return batch;
}

class Batch {
    constructor() {
        contents.set(this, {words: [], readers: []});
    }

    get length() { return contents.get(this).readers.length; }
    operation(name, ...words) { return append(this, plain, name, ...words); }
    add(container, record) { return append(this, exact, 'ADD', container, toJson(record)); }
    put(container, id, record) { return append(this, Boolean, 'PUT', container, id, toJson(record)); }
    patch(container, id, fields) { return append(this, exact, 'PATCH', container, id, toJson(fields)); }
    delete(container, id) { return append(this, Boolean, 'DELETE', container, id); }
    expect(container, id, version) { return append(this, nothing, 'EXPECT', container, id, version); }
    count(container) { return append(this, exact, 'COUNT', container); }
    keyPut(collection, key, value) { return append(this, nothing, 'KEYPUT', collection, key, value); }
    keyGet(collection, key) { return append(this, orUndefined(asBuffer), 'KEYGET', collection, key); }
    keyDelete(collection, key) { return append(this, Boolean, 'KEYDELETE', collection, key); }
    defineContainer(name) { return append(this, nothing, 'CONTAINER', name); }
    defineField(name, type) { return append(this, exact, 'FIELD', name, type); }
    partitionKey(container, field) { return append(this, nothing, 'PARTITIONKEY', container, field); }

    get(container, id) {
        return append(this, orUndefined(recordFromJson), 'GET', container, id);
    }

    defineIndex(container, name, fields, options = {}) {
        const {unique} = known(options, ['unique']);
        return append(this, nothing, unique ? 'UNIQUE' : 'INDEX', container, name, fields.join());
    }
}

// A copy, because the program may change the batch while its call waits for a thread.
function snapshot(batch) {
    if (!contents.has(batch))
        throw new TypeError('expected a Batch');
    return {words: [...contents.get(batch).words], readers: [...contents.get(batch).readers]};
}

function callOptions(options, others = []) {
    const {stale, timeoutMs = 0} = known(options, ['stale', 'timeoutMs', ...others]);
    return {stale: Boolean(stale), timeoutMs: count32(timeoutMs, 'timeoutMs')};
}

function sqlParameter(value) {
    if (typeof value === 'bigint')
        return integer(value, 'a parameter', true);
    if (typeof value === 'boolean' || (Number.isSafeInteger(value) && !Object.is(value, -0)))
        return BigInt(value);
    if (typeof value === 'string' || isUint8Array(value))
        return word(value);
    if (value !== null && typeof value !== 'number')
        throw new TypeError('a parameter must be null, a number, a BigInt, a boolean, a string or bytes');
    return value;
}

const sqlValue = (value) => isUint8Array(value) ? asText(value) : value?.blob ? asBuffer(value.blob) : value;

class Client {
    #address;
    #pool;
    #pending = new Set(); // promises of calls
    #children = new Map(); // the address of a cursor or loader -> the call that closes it
    #closing;

    constructor(url, options = {}) {
        const {timeoutMs = 0, threads = 8, user, password, tlsCa, tlsCert, tlsKey} =
            known(options, ['timeoutMs', 'threads', 'user', 'password', 'tlsCa', 'tlsCert', 'tlsKey']);
        this.#pool = new Pool(Math.max(1, count32(threads, 'threads')));
        this.#address = callHere('open', url, count32(timeoutMs, 'timeoutMs'),
            {user, password, tls_ca: tlsCa, tls_cert: tlsCert, tls_key: tlsKey});
    }

    // `then` runs before the client can close.
    async #call(request, then = (result) => result) {
        if (this.#closing)
            throw new KilnError(K.STATE, 'the client is closed');
        const promise = this.#pool.call(...request).then(then);
        this.#pending.add(promise);
        return promise.finally(() => this.#pending.delete(promise));
    }

    #openChild(closer, name, ...parameters) {
        return this.#call([name, this.#address, ...parameters], (child) => {
            this.#children.set(child, closer);
            return child;
        });
    }

    #closeChild(child) {
        if (this.#children.has(child))
            callHere(this.#children.get(child), child);
        this.#children.delete(child);
    }

    close() {
        return this.#closing ??= Promise.allSettled(this.#pending).then(async () => {
            for (const child of this.#children.keys())
                this.#closeChild(child);
            callHere('close', this.#address);
            await this.#pool.close();
        });
    }

    async create(options = {}) {
        const {partitions = 0, copies = 0} = known(options, ['partitions', 'copies']);
        await this.#call(['create', this.#address, count32(partitions, 'partitions'), count32(copies, 'copies')]);
    }

    drop() { return this.#call(['drop', this.#address]); }
    partitions() { return this.#call(['partitions', this.#address]); }

    async where(target) {
        const {key, id} = known(target, ['key', 'id']);
        if ((key === undefined) === (id === undefined))
            throw new TypeError('where takes either a key or an id');
        const text = typeof key === 'bigint' || typeof key === 'number' ? String(integer(key, 'a key', true)) : key;
        const [partition, nodes] =
            await this.#call(['where', this.#address, text === undefined ? text : word(text), integer(id ?? 0, 'an id')]);
        return {partition: Number(partition), nodes: nodes.map(asText)};
    }

    async #run(name, batch, options) {
        const {words, readers} = snapshot(batch);
        const replies = readers.length === 0 ? [] : await this.#call([name, this.#address, options, words]);
        return replies.map((reply, n) => reply?.status ? errorFrom(reply) : readers[n](reply));
    }

    async transact(batch, options = {}) {
        return this.#run('transact', batch, callOptions(options));
    }

    async split(batch, options = {}) {
        const results = await this.#run('split', batch, callOptions(options, ['returnErrors']));
        const errors = results.filter((result) => result instanceof KilnError);
        if (errors.length > 0 && !options.returnErrors)
            throw errors.find(({status}) => status === K.IN_DOUBT) ?? errors[0];
        return results;
    }

    async add(container, record) { return (await this.transact(new Batch().add(container, record)))[0]; }
    async put(container, id, record) { return (await this.transact(new Batch().put(container, id, record)))[0]; }
    async delete(container, id) { return (await this.transact(new Batch().delete(container, id)))[0]; }
    async get(container, id, options) { return (await this.transact(new Batch().get(container, id), options))[0]; }
    async count(container, options) { return (await this.split(new Batch().count(container), options))[0]; }

    async* #pages(read, options, ...words) {
        let position = '';
        do {
            const [[next, rows]] = await this.split(new Batch().operation(...words, PAGE_ROWS, position), options);
            yield* rows.map(read);
            position = next;
        } while (position.length > 0);
    }

    search(index, range = {}, options = {}) {
        const {equal = {}, low = {}, high = {}} = known(range, ['equal', 'low', 'high']);
        return this.#pages(recordFromJson, options, 'SEARCH', index, ...[equal, low, high].map(conditionToJson));
    }

    query(container, query = {}, options = {}) {
        const read = known(query, ['where', 'select', 'order', 'group']).select?.length ? rowFromJson : recordFromJson;
        const given = Object.entries(query).filter(([, value]) => value?.length !== 0 && value != null);
        return this.#pages(read, options, 'QUERY', container, conditionToJson(Object.fromEntries(given)));
    }

    async* sql(text, parameters = [], options = {}) {
        const cursor = await this.#openChild('sqlClose', 'sqlOpen', callOptions(options), String(text),
            parameters.map(sqlParameter));
        try {
            for (let page; page?.get('more') !== 0n;) {
                page = await this.#call(['sqlNext', cursor]);
                const columns = page.get('columns').map(asText);
                yield* page.get('rows').map((row) => Object.fromEntries(row.map((value, n) => [columns[n], sqlValue(value)])));
            }
        } finally {
            this.#closeChild(cursor);
        }
    }

    async load(batches, options = {}) {
        const loader = await this.#openChild('loaderClose', 'loaderOpen', callOptions(options));
        try {
            for await (const batch of batches)
                await this.#call(['loaderAdd', loader, snapshot(batch).words]);
            await this.#call(['loaderFlush', loader]);
        } finally {
            this.#closeChild(loader);
        }
    }
}

module.exports = {Batch, connect: (url, options) => new Client(url, options)};
