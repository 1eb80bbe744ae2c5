// SPDX-License-Identifier: Apache-2.0
// Replicated databases: a node of a cluster inside the program.  The contracts are in kiln.d.ts.
'use strict';

const {EventEmitter} = require('node:events');
const {setTimeout: pause} = require('node:timers/promises');
const {isMainThread} = require('node:worker_threads');
const {
    c, K, Block, Memory, KilnError, scope, copyOf, textAt, check, unless, found, integer, known,
    declareCluster,
} = require('./kiln_native.js');
const {structs} = require('./kiln_abi.js');
const {bindThread} = require('./kiln_exit.js');
const {nativeSecret} = require('./kiln_secret.js');
const {msUntil, Connection} = require('./kiln_connection.js');
const {addon} = require('./kiln_addon.js');
const {integersOf} = require('./kiln_values.js');

const withToken = (error, {token}) => error.status === K.IN_DOUBT ? Object.assign(error, {token}) : error;

const TEXTS = {
    listen: 'listen', announce: 'announce', clientAddress: 'client_address',
    tlsCa: 'tls_ca', tlsCert: 'tls_cert', tlsKey: 'tls_key',
};
const NUMBERS = {
    timeoutMs: 'timeout_ms', heartbeatMs: 'heartbeat_ms', electionMs: 'election_ms',
    logBytesMax: 'log_bytes_max', snapshotBytesPerSecond: 'snapshot_bytes_per_second',
};
const LEVELS = {[K.LOG_ERROR]: 'error', [K.LOG_WARNING]: 'warning', [K.LOG_INFO]: 'info'};
const TIMEOUT_MS = 30000;
const LOCK_WAIT_MS = 2000; // then a writer checks for a close, and waits again
const POLL_MS = 20; // the longest pause between two checks for an event or a result

// Repeats a call that returns KILN_TIMEOUT instead of waiting, so that no pool thread is occupied.
async function poll(attempt, timeoutMs = TIMEOUT_MS) {
    const deadline = performance.now() + Number(integer(timeoutMs, 'timeoutMs'));
    for (let ms = 1; ; ms = Math.min(2 * ms, POLL_MS)) {
        try {
            return attempt();
        } catch (error) {
            if (error.status !== K.TIMEOUT || performance.now() >= deadline)
                throw error;
        }
        await pause(ms);
    }
}

const nativeToken = (token) => ({
    term: integer(token?.term, 'the term of a token'),
    sequence: integer(token?.sequence, 'the sequence of a token'),
});

const structAt = (name, address) =>
    new Block({buffer: copyOf(address, structs[name].bytes), address}, 0, 0, structs[name]);

class ReplicaConnection extends Connection {
    isReplica = true;
    #lastCatchUp = Promise.resolve();
    #nextCatchUp = null;

    constructor(address, node, int) {
        super(address, int);
        this.node = node;
        node.replicas.add(this);
    }

    prepareClose() {
        this.node.replicas.delete(this);
        return super.prepareClose();
    }

    // On a shared node even a free lock costs a round trip to the leader, and there may be none.
    beginWrite(memory, options, txn, deadline) {
        return this.node.shared ? this.#borrowLock(memory, options, txn, deadline)
            : super.beginWrite(memory, options, txn, deadline);
    }

    async #borrowLock(memory, options, txn, deadline) {
        for (;;) {
            options.set({timeout_ms: msUntil(deadline, LOCK_WAIT_MS)});
            try {
                return await this.offload(memory, c.txn_begin_with, this.handle(), options.address,
                    txn.address);
            } catch (error) {
                if (error.status !== K.TIMEOUT || this.closers !== 0 || performance.now() >= deadline)
                    throw error;
            }
        }
    }

    commit(address, session) {
        const token = new Memory(16).array('kiln_token', 1);
        const status = c.txn_commit_token(address, token.address);
        session.token = token.get('sequence') === 0 ? undefined : token.numbers();
        try {
            check(status);
        } catch (error) {
            throw withToken(error, session);
        }
    }

    // A kiln_receipt begins with a token.
    async awaitReceipt(receipt, session) {
        const bytes = copyOf(receipt, 16);
        const [term, sequence] = [0, 8].map((offset) => Number(bytes.readBigUInt64LE(offset)));
        session.token = sequence === 0 ? undefined : {term, sequence};
        try {
            await super.awaitReceipt(receipt);
        } catch (error) {
            throw withToken(error, session);
        }
    }

    // Wait until this replica has every commit that has returned.  Readers that arrive during
    // one confirmation share the next, so together they occupy one thread of the pool.
    catchUp() {
        this.#nextCatchUp ??= this.#lastCatchUp.then(() => {
            this.#nextCatchUp = null;
            const confirmed = this.#confirm();
            this.#lastCatchUp = confirmed.catch(() => {});
            return confirmed;
        });
        return this.#nextCatchUp;
    }

    async #confirm() {
        const memory = new Memory(8), txn = memory.word();
        const call =
            this.node.offload(memory, c.txn_begin_linearizable, this.handle(), txn.address);
        await this.track(call.then(() => addon.abort(txn.read('ptr'))));
    }

    // Wait until this replica has the commit of a token.
    reach(after, timeoutMs) {
        const memory = new Memory(8), txn = memory.word(), token = nativeToken(after);
        return poll(() => {
            check(c.txn_begin_after(this.handle(), token, 0, txn.address));
            addon.abort(txn.read('ptr'));
        }, timeoutMs);
    }

    tookEffect(token, timeoutMs) {
        const native = nativeToken(token);
        return poll(() => found(c.token_wait(this.handle(), native, 0)), timeoutMs);
    }

    closeAtExit() {
        this.stopWork(); // its node closes it
    }
}

class NodeConnection extends Connection {
    replicas = new Set();
    shared = false; // its replicas write as followers too

    lastError() {
        return c.node_error(this.handle());
    }

    prepareClose() {
        for (const replica of this.replicas)
            replica.close();
        return c.node_close;
    }

    // Every acknowledged commit is durable, so a node with calls in the pool is left as it is.
    closeAtExit() {
        const owners = [...this.replicas, this];
        if (owners.every((owner) => owner.inPool === 0)) {
            owners.forEach((owner) => owner.pending.clear());
            this.closeUnasked();
        }
    }
}

// Opens the node, with its messages and events going to a new kiln_inbox.
function openNative(memory, path, options, nativeOptions) {
    known(options, [...Object.keys(TEXTS), ...Object.keys(NUMBERS), 'found', 'insecure', 'shared', 'database']);
    if (typeof options.insecure === 'string') // 'false', as from the environment, would be true
        throw new TypeError('insecure must be true or false, not a string');
    const database = nativeOptions(memory, options.database ?? {}), out = memory.word();
    database.set({flags: database.get('flags') | (options.shared ? K.SHARED : 0)});
    const native = memory.sized('kiln_node_options', {
        flags: (options.found ? K.NODE_FOUND : 0) | (options.insecure ? K.NODE_INSECURE : 0),
        database: database.address, log_level: K.LOG_INFO,
    });
    for (const [name, member] of Object.entries(TEXTS)) {
        if (options[name] !== undefined || name === 'listen')
            native.set({[member]: memory.name(options[name], name)});
    }
    for (const [name, member] of Object.entries(NUMBERS))
        native.set({[member]: integer(options[name] ?? 0, name)});
    const directory = memory.name(path, 'a path');
    check(c.inbox_new(database.address, out.address));
    const inbox = out.read('ptr');
    native.set({log: database.get('log'), context: inbox});
    try {
        check(c.node_open(directory, native.address, out.address));
    } catch (error) {
        c.inbox_free(inbox);
        throw error;
    }
    return {address: out.read('ptr'), inbox, shared: (database.get('flags') & K.SHARED) !== 0};
}

class ClusterNode extends EventEmitter {
    #connection;
    #Database;
    #inbox;
    #timer;
    #closed;

    constructor(path, options, {Database, nativeOptions}) {
        super();
        if (!isMainThread)
            throw new KilnError(K.UNSUPPORTED, 'a node can only be opened on the main thread');
        declareCluster();
        bindThread();
        const {address, inbox, shared} =
            scope((memory) => openNative(memory, path, options, nativeOptions));
        this.#connection = new NodeConnection(address, integersOf(options.database?.integers));
        this.#connection.shared = shared;
        this.#Database = Database;
        this.#inbox = inbox;
        this.#timer = setInterval(() => this.#deliver(), POLL_MS);
    }

    #take(memory) {
        const event = memory.word(), level = memory.word();
        if (!unless(K.TIMEOUT, c.inbox_take(this.#inbox, 0, event.address, level.address)))
            return undefined;
        const fields = structAt('kiln_event', event.read('ptr'));
        return {
            kind: fields.get('kind'), status: fields.get('status'), level: level.read('u32'),
            text: textAt(fields.get('text')), name: textAt(fields.get('name')),
        };
    }

    #deliver() {
        for (let event; (event = scope((memory) => this.#take(memory)));) {
            const {kind, status, level, text, name} = event;
            if (kind === K.EVENT_LEADER) {
                this.emit('leader',
                    {database: name, isLeader: status === K.OK, leader: text || undefined});
            } else if (kind === 0 && !this.emit('log', LEVELS[level], text) && level !== K.LOG_INFO) {
                process.emitWarning(text, 'KilnWarning');
            }
        }
    }

    #open() {
        if (this.#closed)
            throw new KilnError(K.STATE, 'the node is closed');
        return this.#connection;
    }

    // Makes a call whose parameters are the node, a name, `parameters` and a kiln_db **.
    #replica(memory, int, call, name, ...parameters) {
        const node = this.#open(), db = memory.word();
        const done = node.offloadLong(memory, call, memory.name(name), ...parameters, db.address);
        return node.track(done.then(() =>
            new this.#Database(new ReplicaConnection(db.read('ptr'), node, int ?? node.int))));
    }

    async database(name, options = {}) {
        const {create, exclusive, integers} = known(options, ['create', 'exclusive', 'integers']);
        const flags = (create ? K.CREATE : 0) | (exclusive ? K.EXCLUSIVE : 0);
        return this.#replica(new Memory(), integersOf(integers, null), c.node_db, name, flags);
    }

    async importDatabase(name, source) {
        const from = this.#Database.connectionOf(source);
        const done = this.#replica(new Memory(), null, c.node_db_import, name, from.handle());
        return from.share(done);
    }

    async restoreDatabase(name, ...backups) {
        const {secret} = known(typeof backups.at(-1) === 'object' ? backups.pop() : {}, ['secret']);
        const memory = new Memory(), paths = memory.block(8 * backups.length);
        backups.forEach((path, i) => paths.write('ptr', memory.name(path, 'a path'), 8 * i));
        try {
            const options = memory.sized('kiln_restore_options', {
                paths: paths.address, count: backups.length, descriptor: -1,
                secret: nativeSecret(memory, secret),
            });
            return await this.#replica(memory, null, c.node_db_restore, name, options.address);
        } finally {
            memory.erase();
        }
    }

    async dropDatabase(name) {
        const memory = new Memory();
        await this.#open().offloadLong(memory, c.node_db_drop, memory.name(name));
    }

    databases() {
        return scope((memory) => {
            const name = memory.block(K.DB_NAME_MAX + 1).write('u32', 0), names = [];
            while (found(c.node_db_next(this.#open().handle(), name.address, name.address,
                name.size)))
                names.push(textAt(name.address));
            return names;
        });
    }

    async add(address, options = {}) {
        const {replaces = 0} = known(options, ['replaces']);
        const memory = new Memory(), id = memory.word();
        await this.#open().offloadLong(memory, c.node_add, memory.name(address, 'an address'),
            memberId(replaces), id.address);
        return id.read('u32');
    }

    async addReadReplica(address) {
        const memory = new Memory(), id = memory.word();
        await this.#open().offloadLong(memory, c.node_add_read_replica,
            memory.name(address, 'an address'), id.address);
        return id.read('u32');
    }

    async promote(id) {
        await this.#open().offloadLong(null, c.node_promote, memberId(id));
    }

    async demote(id) {
        await this.#open().offloadLong(null, c.node_demote, memberId(id));
    }

    async remove(id) {
        await this.#open().offloadLong(null, c.node_remove, memberId(id));
    }

    async reload() {
        await this.#open().offloadLong(null, c.node_reload);
    }

    info(database) {
        return scope((memory) => {
            const name = database === undefined ? 0 : memory.name(database);
            const info = memory.sized('kiln_group_info');
            check(c.node_info(this.#open().handle(), name, info.address));
            const listed = memory.array('kiln_member', K.NODES_MAX), count = memory.word();
            check(c.node_members(this.#open().handle(), name, listed.address, K.NODES_MAX,
                count.address));
            const members = Array.from({length: count.read('u32')}, (_, i) =>
                memberAt(listed.address + i * structs.kiln_member.bytes));
            const lagMs = info.get('lag_ms');
            return {
                id: info.get('id'), isLeader: info.get('role') === K.LEADER,
                leader: members.find(({id}) => id === info.get('leader')), members,
                term: info.get('term'), lagMs: typeof lagMs === 'number' ? lagMs : undefined,
            };
        });
    }

    async lead(database, options = {}) {
        const {ask = true, timeoutMs} = known(options, ['ask', 'timeoutMs']);
        await poll(() => scope((memory) => {
            const name = database === undefined ? 0 : memory.name(database);
            check(c.node_lead(this.#open().handle(), name, ask ? K.LEAD_ASK : 0, 0));
        }), timeoutMs);
    }

    close() {
        const run = async (node) => {
            await Promise.allSettled(node.pending); // these may open replicas
            await Promise.all([...node.replicas].map((replica) => replica.closeAsync()));
            clearInterval(this.#timer);
            await node.closeAsync();
            this.#deliver();
            c.inbox_free(this.#inbox);
        };
        return this.#closed ??= run(this.#connection);
    }
}

function memberId(id) {
    if (!Number.isInteger(id) || id < 0 || id > 0xffffffff)
        throw new RangeError(`${id} is not the id of a member`);
    return id;
}

function memberAt(address) {
    const member = structAt('kiln_member', address);
    return {
        id: member.get('id'), voter: member.get('voter') !== 0,
        connected: member.get('connected') !== 0, address: textAt(member.addressOf('address')),
        clientAddress: textAt(member.addressOf('client_address')),
        readReplica: member.get('read_replica') !== 0,
    };
}

ClusterNode.prototype[Symbol.asyncDispose] = ClusterNode.prototype.close;

module.exports = {ClusterNode};
