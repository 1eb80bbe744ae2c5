// SPDX-License-Identifier: Apache-2.0
// A client of one database: in a cluster, in a directory, or open in this thread.
// The contracts are in kiln.d.ts.
'use strict';

const {K, KilnError, integer, known, isUint8Array, wellFormed} = require('./kiln_native.js');
const {exact, integersOf} = require('./kiln_values.js');
const {plainParameters} = require('./kiln_sql_shared.js');
const {SqlText} = require('./kiln_sql_text.js');
const {Link, OPERATIONS, fairly} = require('./kiln_client_link.js');
const {compressionMode} = require('./kiln_compression.js');
const {feedMode, feedLimits} = require('./kiln_feed.js');
const {openWatcher, iterable, WATCH_OPTIONS} = require('./kiln_watch.js');
const {plainSecret} = require('./kiln_secret.js');
const {loadFiles} = require('./kiln_load_files.js');
const {readRows} = require('./kiln_client_rows.js');
const {Rows, ClientStatement} = require('./kiln_client_sql.js');
const {toJson, conditionToJson, recordFromJson, rowFromJson, recordFromPacked, asBuffer, asText} =
    require('./kiln_client_values.js');

const TEXTS_MAX = 256, TEXT_LENGTH_MAX = 4096; // of the SQL that a client remembers
const PAGE_ROWS = 1000;
// The operations that never wait for the writer lock.  This only selects a queue of the pool.
const READS = /^((KEY)?(GET|COUNT|EXPECT)|KEY(REV)?RANGE|KEYEQUALS|SCAN|SEARCH|ENTRIES|QUERY|SCHEMA|TOKEN|AFTER|ACROSS)$/i;
// The reads whose work is small, and how many of them may run on the event loop.
const LOOKUPS = ['GET', 'KEYGET'], LOOKUPS_MAX = 64;

function count32(value, what) {
    if (integer(value, what) > 0xffffffff)
        throw new RangeError(`${what} is out of range: ${value}`);
    return Number(value);
}

function word(value) {
    if (typeof value === 'string')
        return wellFormed(value);
    return isUint8Array(value) ? new Uint8Array(value) : String(integer(value, 'an argument'));
}

function signed(value, what) {
    if (typeof value !== 'bigint' && !Number.isSafeInteger(value))
        throw new TypeError(`${what} must be a safe integer or a BigInt`);
    return String(value);
}

// A reply with Buffers, and with objects in place of maps.
function plain(reply, int) {
    if (reply instanceof Map)
        return Object.fromEntries([...reply].map(([name, value]) => [name, plain(value, int)]));
    if (reply instanceof KilnError)
        return {status: reply.status, message: reply.message};
    if (Array.isArray(reply))
        return reply.map((element) => plain(element, int));
    return isUint8Array(reply) ? asBuffer(reply) : typeof reply === 'bigint' ? int(reply) : reply;
}

const nothing = () => undefined;
const orUndefined = (read) => (reply, int) => reply === null ? undefined : read(reply, int);
let contentOf; // of a Batch; undefined for any other value

function append(batch, reader, ...words) {
    const content = contentOf(batch), looksUp = LOOKUPS.includes(words[0]);
    content.words.push(...words.map(word));
    content.readers.push(reader);
    content.writes ||= !looksUp && !READS.test(words[0]);
    content.onlyLooksUp &&= looksUp && content.readers.length <= LOOKUPS_MAX;
    return batch;
}

class Batch {
    #content = {words: [], readers: [], writes: false, onlyLooksUp: true};

    static {
        contentOf = (batch) => #content in Object(batch) ? batch.#content : undefined;
    }

    get length() { return this.#content.readers.length; }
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

    compress(container, ...mode) { return append(this, nothing, 'COMPRESS', container, compressionMode(...mode)); }
    keyCompress(name, ...mode) { return append(this, nothing, 'KEYCOMPRESS', name, compressionMode(...mode)); }
    feed(container, ...mode) { return append(this, nothing, 'FEED', container, feedMode(...mode)); }
    keyFeed(collection, ...mode) { return append(this, nothing, 'KEYFEED', collection, feedMode(...mode)); }
    feedKeep(limits) { return append(this, nothing, 'FEEDKEEP', ...feedLimits(limits)); }
    across() { return append(this, nothing, 'ACROSS'); }

    expire(container, field, options = {}) {
        const {afterSeconds = 0} = known(options, ['afterSeconds']);
        return append(this, nothing, 'EXPIRE', container, field === null ? '' : field, afterSeconds);
    }

    acceptClock() { return append(this, Boolean, 'ACCEPTCLOCK'); }

    increment(container, id, field, amount = 1, options = {}) {
        const {minimum} = known(options, ['minimum']);
        return append(this, exact, 'INCREMENT', container, id, field, signed(amount, 'amount'),
            minimum === undefined ? '' : signed(minimum, 'minimum'));
    }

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
    if (contentOf(batch) === undefined)
        throw new TypeError('expected a Batch');
    const {words, readers, writes, onlyLooksUp} = contentOf(batch);
    return {words: [...words], readers: [...readers], writes, onlyLooksUp};
}

function callOptions(options, others = []) {
    const {stale, timeoutMs = 0} = known(options, ['stale', 'snapshot', 'timeoutMs', ...others]);
    return {stale: Boolean(stale), snapshot: Boolean(options.snapshot), timeoutMs: count32(timeoutMs, 'timeoutMs')};
}

const attachedTo = new WeakMap(); // Client -> its Database, which must not be collected before it

class Client {
    #link;
    #int;
    #texts = new Map();

    // `target` is a string, or the Connection of `database`.
    constructor(target, options, database) {
        const {timeoutMs = 0, threads = 8, integers, user, password, tlsCa, tlsCert, tlsKey, secret} = known(options,
            ['timeoutMs', 'threads', 'integers', 'user', 'password', 'tlsCa', 'tlsCert', 'tlsKey', 'secret']);
        this.#int = integersOf(integers, target.int);
        this.#link = new Link(target, Math.max(1, count32(threads, 'threads')), {
            timeoutMs: count32(timeoutMs, 'timeoutMs'), secret: plainSecret(secret),
            texts: {user, password, tls_ca: tlsCa, tls_cert: tlsCert, tls_key: tlsKey},
        });
        attachedTo.set(this, database);
    }

    close() {
        return this.#link.close();
    }

    async create(options = {}) {
        const {partitions = 0, copies = 0, existOk} = known(options, ['partitions', 'copies', 'existOk']);
        try {
            const values = [count32(partitions, 'partitions'), count32(copies, 'copies')];
            await this.#link.call({operation: OPERATIONS.CREATE, values, writes: true});
        } catch (error) {
            if (!existOk || error.status !== K.EXISTS)
                throw error;
        }
    }

    async drop() { await this.#link.call({operation: OPERATIONS.DROP, writes: true}); }
    partitions() { return this.#link.call({operation: OPERATIONS.PARTITIONS}); }

    async where(target) {
        const {key, id} = known(target, ['key', 'id']);
        if ((key === undefined) === (id === undefined))
            throw new TypeError('where takes either a key or an id');
        const text = typeof key === 'bigint' || typeof key === 'number' ? String(integer(key, 'a key', true)) : key;
        const values = [text === undefined ? null : word(text), BigInt.asIntN(64, BigInt(integer(id ?? 0, 'an id')))];
        const [partition, nodes] = await this.#link.call({operation: OPERATIONS.WHERE, values});
        return {partition: Number(partition), nodes: nodes.map(asText)};
    }

    async #run(operation, batch, options) {
        const {words, readers, writes, onlyLooksUp} = snapshot(batch), link = this.#link;
        if (readers.length === 0)
            return [];
        const request = {operation, values: words, options, writes};
        const isShort = onlyLooksUp && operation === OPERATIONS.TRANSACT; // a split would not fail as a whole
        const replies = await ((isShort ? link.attempt(request) : undefined) ?? link.call(request));
        return replies.map((reply, n) => reply instanceof KilnError ? reply : readers[n](reply, this.#int));
    }

    async transact(batch, options = {}) {
        return this.#run(OPERATIONS.TRANSACT, batch, callOptions(options));
    }

    async split(batch, options = {}) {
        const results = await this.#run(OPERATIONS.SPLIT, batch, callOptions(options, ['returnErrors']));
        const errors = results.filter((result) => result instanceof KilnError);
        if (errors.length > 0 && !options.returnErrors)
            throw errors.find(({status}) => status === K.IN_DOUBT) ?? errors[0];
        return results;
    }

    async add(container, record) { return (await this.transact(new Batch().add(container, record)))[0]; }
    async put(container, id, record) { return (await this.transact(new Batch().put(container, id, record)))[0]; }
    async delete(container, id) { return (await this.transact(new Batch().delete(container, id)))[0]; }
    async count(container, options) { return (await this.split(new Batch().count(container), options))[0]; }

    async get(container, id, options) {
        const isPlain = options === undefined && Number.isSafeInteger(id) && id > 0;
        const packed = isPlain ? this.#link.attemptGet(container, id) : undefined;
        if (packed !== undefined)
            return fairly(recordFromPacked(packed, id, this.#int));
        return (await this.transact(new Batch().get(container, id), options))[0];
    }

    #rows(read, options, ...words) {
        const requestOf = () =>
            ({values: [...words, PAGE_ROWS, ''].map(word), options: callOptions(options, ['returnErrors'])});
        return readRows(this.#link, requestOf, (row) => read(row, this.#int));
    }

    search(index, range = {}, options = {}) {
        const {equal = {}, low = {}, high = {}} = known(range, ['equal', 'low', 'high']);
        return this.#rows(recordFromJson, options, 'SEARCH', index, ...[equal, low, high].map(conditionToJson));
    }

    query(container, query = {}, options = {}) {
        const read = known(query, ['where', 'select', 'order', 'group']).select?.length ? rowFromJson : recordFromJson;
        const given = Object.entries(query).filter(([, value]) => value?.length !== 0 && value != null);
        return this.#rows(read, options, 'QUERY', container, conditionToJson(Object.fromEntries(given)));
    }

    #sqlSettings(options) {
        return {options: callOptions(options, ['integers']), int: integersOf(options.integers, this.#int)};
    }

    // A text that is known spares its analysis, and may run on the event loop.
    #textOf(source) {
        const text = this.#texts.get(source) ?? new SqlText(source);
        if (this.#texts.size === TEXTS_MAX)
            this.#texts.clear();
        if (source.length <= TEXT_LENGTH_MAX)
            this.#texts.set(source, text);
        return text;
    }

    sql(text, parameters = [], options = {}) {
        return new Rows(this.#link, () => this.#textOf(String(text)), () => plainParameters(parameters),
            () => this.#sqlSettings(options));
    }

    prepare(text, options = {}) {
        return new ClientStatement(this.#link, new SqlText(text), this.#sqlSettings(options));
    }

    async #watch(sources, options, after) {
        const {stale, timeoutMs = 0} = known(options, [...WATCH_OPTIONS, 'stale', 'timeoutMs']);
        return openWatcher(this.#link, this.#int, sources, options, callOptions({stale, timeoutMs}), after);
    }

    watch(sources, options = {}) {
        return iterable(this.#watch(sources, options));
    }

    // Database.watch: the watcher has a client of its own.
    static watchAttached(connection, database, sources, options) {
        return iterable((async () => {
            const client = new Client(connection, {}, database), close = () => client.close();
            try {
                return await client.#watch(sources, known(options, WATCH_OPTIONS), close);
            } catch (error) {
                await close();
                throw error;
            }
        })());
    }

    loadFiles(container, paths, options = {}) {
        return loadFiles(this.#link, container, paths, options, callOptions);
    }

    async load(batches, options = {}) {
        const link = this.#link, adopt = (address) => link.own(address);
        const handle = await link.call({operation: OPERATIONS.LOADER_OPEN, options: callOptions(options), adopt});
        try {
            for await (const batch of batches)
                await link.call({operation: OPERATIONS.LOADER_ADD, values: snapshot(batch).words, handle, writes: true});
            await link.call({operation: OPERATIONS.LOADER_FLUSH, handle, writes: true});
        } finally {
            handle.close();
        }
    }
}

module.exports = {Batch, Client};
