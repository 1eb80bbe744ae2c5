// SPDX-License-Identifier: Apache-2.0
// The calls of libkiln-client.  They block, so kiln_client_link.js runs most of them in worker threads.
// Each takes and returns plain data, in which a handle is an address.
'use strict';

const {parentPort, workerData} = require('node:worker_threads');
const {c, K, Block, KilnError, scope, copyOf, textAt, errorOf, declareClient} =
    require('./kiln_native.js');
const {structs} = require('./kiln_abi.js');
const {interruptOn} = require('./kiln_client_hooks.js');
const {asText} = require('./kiln_client_values.js');
const {nativeSecret} = require('./kiln_secret.js');
const {parameterItem} = require('./kiln_sql_shared.js');

function check(status) {
    if (status !== K.OK)
        throw errorOf(status, c.client_error());
}

const plainError = ({status, message}) => ({status, message});

function replyAt(address) {
    const layout = structs.kiln_reply;
    const reply = new Block({buffer: copyOf(address, layout.bytes), address}, 0, 0, layout);
    const items = Array.from({length: reply.get('count')},
        (_, n) => replyAt(reply.get('elements') + n * layout.bytes));
    const data = () => new Uint8Array(copyOf(reply.get('data'), reply.get('size')));
    switch (reply.get('type')) {
    case K.REPLY_NULL: return null;
    case K.REPLY_INT: return reply.get('integer');
    case K.REPLY_DOUBLE: return reply.get('real');
    case K.REPLY_ARRAY: return items;
    case K.REPLY_MAP: return new Map(items.flatMap((item, n) =>
        n % 2 === 0 ? [[Buffer.from(item).toString(), items[n + 1]]] : []));
    case K.REPLY_ERROR: return {status: reply.get('status'), message: textAt(reply.get('data'))};
    case K.REPLY_BLOB: return {blob: data()};
    default: return data();
    }
}

// `call` gets the address that receives the reply.  With `partly`, an error may come with a reply.
function reply(memory, call, partly = false) {
    const out = memory.word(), status = call(out.address), address = out.read('ptr');
    try {
        if (!partly || address === 0)
            check(status);
        return replyAt(address);
    } finally {
        c.client_reply_free(address);
    }
}

function handle(memory, call) {
    const out = memory.word();
    check(call(out.address));
    return out.read('ptr');
}

function withBatch(memory, words, work) {
    const batch = handle(memory, c.client_batch_new);
    try {
        const addresses = memory.block(8 * words.length), sizes = memory.block(8 * words.length);
        words.forEach((word, n) => {
            const {address, size} = memory.bytes(word, 'an argument');
            addresses.write('ptr', address, 8 * n);
            sizes.write('u64', size, 8 * n);
        });
        check(c.client_batch_words(batch, words.length, addresses.address, sizes.address));
        return work(batch);
    } finally {
        c.client_batch_free(batch);
    }
}

const callOptions = (memory, {stale, snapshot, timeoutMs = 0}, flags = 0, names = 0) =>
    memory.sized('kiln_client_call',
        {flags: flags | (stale ? K.CLIENT_STALE : 0) | (snapshot ? K.CLIENT_SNAPSHOT : 0),
            timeout_ms: timeoutMs, names}).address;

function nameArray(memory, names) {
    const array = memory.block(8 * (names.length + 1));
    names.forEach((name, n) => array.write('ptr', memory.name(name), 8 * n));
    return array.address;
}

// Texts are decoded here, which spares the event loop.
function sqlPage(memory, cursor) {
    const page = reply(memory, (out) => c.client_sql_next(cursor, out));
    const valueOf = (value) => value instanceof Uint8Array ? asText(value) : value?.blob ?? value;
    return {
        columns: page.get('columns').map(asText), rows: page.get('rows').map((row) => row.map(valueOf)),
        more: page.get('more') !== 0n, changes: page.get('changes'), lastId: page.get('last_id'),
    };
}

const calls = {
    // `target` is an address, a directory, or the handle of a database.
    open(memory, target, timeoutMs, texts, secret) {
        const options = memory.sized('kiln_client_options',
            {timeout_ms: timeoutMs, secret: nativeSecret(memory, secret)});
        for (const [name, text] of Object.entries(texts).filter(([, value]) => value !== undefined))
            options.set({[name]: memory.name(text, name)});
        return handle(memory, (out) => typeof target === 'string'
            ? c.client_open(memory.name(target, 'the address'), options.address, out)
            : c.client_attach(target, options.address, out));
    },
    free: (_, close, address) => c[close](address),
    create: (_, client, partitions, copies) => check(c.client_create(client, partitions, copies)),
    drop: (_, client) => check(c.client_drop(client)),
    partitions: (memory, client) => handle(memory, (out) => c.client_partitions(client, out)),
    where(memory, client, key, id) {
        const {address = 0, size = 0} = key === undefined ? {} : memory.bytes(key, 'a key');
        return reply(memory, (out) => c.client_where(client, address, size, id, out));
    },
    transact: (memory, client, options, words) => withBatch(memory, words, (batch) =>
        reply(memory, (out) => c.client_transact(client, batch, callOptions(memory, options), out))),
    split: (memory, client, options, words) => withBatch(memory, words, (batch) =>
        reply(memory, (out) => c.client_split(client, batch, callOptions(memory, options), out), true)),
    // Returns the first page, and the cursor if there are more.
    sqlOpen(memory, client, options, text, values, names) {
        const items = memory.array('kiln_item', values.length);
        values.forEach((value, n) => items.set(parameterItem(memory, value, `parameter ${n + 1}`), n));
        const call = callOptions(memory, options, K.CLIENT_WRITE, names && nameArray(memory, names));
        const cursor = handle(memory, (out) =>
            c.client_sql_open(client, memory.name(text), items.address, values.length, call, out));
        let page;
        try {
            page = sqlPage(memory, cursor);
            return page.more ? {page, cursor} : {page};
        } finally {
            if (!page?.more)
                c.client_sql_close(cursor);
        }
    },
    sqlNext: sqlPage,
    loaderOpen: (memory, client, options) =>
        handle(memory, (out) => c.client_loader_open(client, callOptions(memory, options), out)),
    loaderAdd: (memory, loader, words) =>
        withBatch(memory, words, (batch) => check(c.client_loader_add(loader, batch))),
    loaderFlush: (_, loader) => check(c.client_loader_flush(loader)),
};

function callHere(name, ...parameters) {
    declareClient();
    return scope((memory) => calls[name](memory, ...parameters));
}

if (workerData?.file === __filename) {
    declareClient();
    interruptOn(workerData.exiting);
    Atomics.store(workerData.loaded, 0, 1);
    Atomics.notify(workerData.loaded, 0);
    parentPort.on('message', (request) => {
        try {
            parentPort.postMessage({result: callHere(...request)});
        } catch (error) {
            parentPort.postMessage(error instanceof KilnError ? {failure: plainError(error)} : {error});
        }
    });
}

module.exports = {callHere};
