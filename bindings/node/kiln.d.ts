// SPDX-License-Identifier: Apache-2.0
// kiln for Node.  Each method is the call of kiln.h with the like name, and has its contract.
/// <reference types="node" />
import {EventEmitter} from 'node:events';

/** A string stands for its UTF-8. */
export type Bytes = string | Uint8Array;
/** A safe integer or a BigInt.  Ids, versions and counts come as numbers wherever that is exact. */
export type Integer = number | bigint;
export type Durability = 'full' | 'os' | 'lazy';
export type FieldType = 'text' | 'int' | 'double' | 'bool' | 'bytes' | 'datetime' | 'group' |
    'any';

export type Scalar = string | bigint | number | boolean | Uint8Array | Date;
export type Value = Scalar | Fields;
export type Element = Value | null | readonly Element[];
/** A record or a group.  An array is a field that occurs several times, null one that does not. */
export interface Fields {
    [name: string]: Element | undefined;
}

/** Of the shared library, such as "0.5.0". */
export const version: string;

/** What the library refuses.  Arguments of the wrong kind are a TypeError or a RangeError. */
export class KilnError extends Error {
    private constructor();
    /** Such as "KILN_NOSPACE", or "KILN_BAD_SECRET" for a wrong or missing key. */
    readonly code: string;
    readonly status: number;
    /** 0 when the operating system was not involved. */
    readonly errno: number;
    /** With KILN_IN_DOUBT: pass it to `tookEffect`. */
    readonly token?: Token;
}

export interface IntegerOptions {
    /**
     * How stored integers are returned.  With 'number', a safe integer is a number and any other is a
     * BigInt, so none is rounded.  The default is that of the database or client, or else 'bigint'.
     * `lastId` and `counterAdd` follow it too, although they are declared for the default.
     */
    integers?: 'bigint' | 'number';
}

/** What opens an encrypted database.  No object or error of kiln shows a key or a passphrase. */
export type Secret = ({
    /** A file of 32 random bytes, or of 64 hexadecimal digits. */
    keyFile: string; key?: undefined; passphrase?: undefined;
} | {
    /** Such 32 bytes.  Each call that gets the secret calls a function once, also that of a fallback. */
    key: Uint8Array | (() => Uint8Array); keyFile?: undefined; passphrase?: undefined;
} | {
    /** Deriving its key takes about half a second, for which `open` holds up the event loop. */
    passphrase: string; keyFile?: undefined; key?: undefined;
}) & {
    /** Is tried if this secret is wrong, but is never used to encrypt. */
    fallback?: Secret;
};

/** As kiln_options. */
export interface OpenOptions extends IntegerOptions {
    /** A new database is encrypted with it, and an encrypted one needs it. */
    secret?: Secret;
    create?: boolean;
    exclusive?: boolean;
    /** Other processes and workers may read and write it too. */
    shared?: boolean;
    readOnly?: boolean;
    /** Read-only, beside the process that writes; it sees that one's last checkpoint. */
    secondary?: boolean;
    memory?: boolean;
    durability?: Durability;
    rflDir?: string;
    pageBytes?: number;
    /** The databases of a process share one cache, as large as the largest of them asks for. */
    cacheBytes?: Integer;
    memoryBytesMax?: Integer;
    lazyMs?: number;
    checkpointMs?: number;
    recoveryMs?: Integer;
    /** The most threads that merge layers.  The default depends on the processors. */
    mergeThreads?: number;
    /** How long the open waits, and holds up the event loop, while another process has it. */
    waitMs?: number;
}

export function open(path: string, options?: OpenOptions): Database;
/** A new database that touches no file and is gone with its close. */
export function openMemory(options?: OpenOptions): Database;
/** Replaces the default size of the cache, and the `cacheBytes` of every open database. */
export function cacheLimit(bytes: Integer): void;

export interface WriteOptions {
    durability?: Durability;
    /** The longest wait for other processes and threads; then KILN_TIMEOUT.  Default: no limit. */
    timeoutMs?: number;
}

export interface BackupOptions {
    /** The path of an earlier backup: this one has only what that lacks. */
    since?: string;
    /** The level of zlib, 1 to 9. */
    compression?: number;
    threads?: number;
    bytesPerSecond?: Integer;
    /** It does not rest for durable commits, and may take all of the device. */
    urgent?: boolean;
}

/** The numbers of a struct of kiln.h, with their names in camel case. */
export type Figures = {readonly [name: string]: Integer};

/** An array for `?`, or an object for `:name`.  A safe integer is bound as an integer. */
export type SqlParameters = readonly (Scalar | null)[] | {readonly [name: string]: Scalar | null};

/** By column name.  Dates, groups and repeated fields come as strings. */
export interface SqlRow {
    [column: string]: string | bigint | number | Buffer | null;
}

export interface SqlResult<R = SqlRow> extends Array<R> {
    readonly columns: string[];
    /** The rows that were inserted, updated or deleted. */
    readonly changes: Integer;
    /** After an INSERT, the key of the last row; otherwise 0. */
    readonly lastId: bigint;
}

export interface SqlOptions extends IntegerOptions {
    /** For the wait for the writer lock, and for each statement; then KILN_TIMEOUT. */
    timeoutMs?: number;
}

/** Values or arrays of values for `?`, and at most one object for `:name`. */
export type StatementArguments = (Scalar | null | SqlParameters)[];

export interface RunResult {
    changes: number;
    /** As SqlResult.lastId. */
    lastInsertRowid: Integer;
}

/**
 * One compiled statement.  It is compiled again after a schema change, and needs no close.  Once its
 * database is closed, each method is KILN_STATE.
 */
export interface Statement<R = SqlRow> {
    /** Does it return rows?  A query does, and so does a write with RETURNING. */
    readonly reader: boolean;
    run(...parameters: StatementArguments): RunResult;
    /** The first row. */
    get(...parameters: StatementArguments): R | undefined;
    all(...parameters: StatementArguments): SqlResult<R>;
    /** Outside a transaction it holds a snapshot until the loop ends. */
    iterate(...parameters: StatementArguments): IterableIterator<R>;
}

export interface Database extends Disposable {
    /** Transaction.sql inside `read`, or inside `write` if the text writes. */
    sql<R = SqlRow>(text: string, parameters?: SqlParameters, options?: SqlOptions): SqlResult<R>;
    /**
     * A read, which must be one statement, runs in the thread pool, and `signal` cancels it.  A
     * write also runs there, inside writeAsync, and can be aborted only until it starts.
     */
    sqlAsync<R = SqlRow>(text: string, parameters?: SqlParameters,
        options?: SqlOptions & {signal?: AbortSignal}): Promise<SqlResult<R>>;
    /**
     * Inside a callback of read, write, readAsync or writeAsync, the statement runs in that
     * transaction.  Elsewhere each run is a transaction.  After beginWrite, use Transaction.prepare.
     */
    prepare<R = SqlRow>(text: string, options?: SqlOptions): Statement<R>;

    /** Calls the function with a snapshot, which ends when it returns.  It must not be async. */
    read<T>(work: (txn: Transaction) => T, options?: Pick<ReadOptions, 'stale'>): T;
    readAsync<T>(work: (txn: Transaction) => T | PromiseLike<T>, options?: ReadOptions): Promise<T>;
    /**
     * Calls the function and commits, unless it throws or has ended the transaction.  It must not
     * be async.  KILN_STATE while another write transaction is open or waits for its turn.
     */
    write<T>(work: (txn: Transaction) => T, options?: WriteOptions): T;
    /** Waits for its turn, calls the function, and commits.  Commits share syncs, and hold no thread. */
    writeAsync<T>(work: (txn: Transaction) => T | PromiseLike<T>, options?: WriteOptions):
        Promise<T>;
    /**
     * Calls the function in a transaction that holds no lock, so others write while it awaits.  If
     * they have changed what it has read, it is called again; after three conflicts, as by
     * writeAsync.  It can use the keys of existing collections; records and SQL are KILN_UNSUPPORTED.
     */
    writeConcurrent<T>(work: (txn: Transaction) => T | PromiseLike<T>, options?: WriteOptions):
        Promise<T>;
    /** Transactions that the program ends itself. */
    beginRead(options?: Pick<ReadOptions, 'stale'>): Transaction;
    beginWrite(options?: WriteOptions): Transaction;

    /** These five run off the event loop.  Do not await them inside a write transaction. */
    checkpoint(): Promise<void>;
    /** Merge the layers of every collection now, instead of when its reads have paid for that. */
    settle(): Promise<void>;
    compact(): Promise<void>;
    /** Compact, and erase deleted data from all files of the database. */
    erase(): Promise<void>;
    /** To a new file; gives the kiln_backup_info. */
    backup(path: string, options?: BackupOptions): Promise<Figures>;
    /**
     * Replaces the secret of an encrypted database, while others read and write.  After an error or
     * a crash, one of the two secrets opens it.  In a worker it holds up the event loop.
     */
    changeSecret(secret: Secret): Promise<void>;
    /** Waits for the build of an index that was defined with `background`. */
    indexReady(name: string): Promise<void>;

    /**
     * Resolves once the database has changed since the reader whose `id` was `seen`.  The commit
     * may come from any thread, process or replica.  The wait keeps the process alive, and needs no
     * thread.  KILN_TIMEOUT after `timeoutMs`; KILN_STATE when the database is closed.
     */
    waitForCommit(seen: Integer, options?: {timeoutMs?: number; signal?: AbortSignal}):
        Promise<void>;

    /** As Client.loadFiles.  It runs transactions of its own. */
    loadFiles(container: string, paths: LoadPath | LoadPath[], options?: LoadOptions): Promise<Loaded>;
    /** As Client.watch.  On a node it reads this copy, which may lag behind the leader. */
    watch(sources: string | string[], options?: WatchOptions): Watching;

    /** Finds the outcome of a replicated commit, on any member.  False: it never will. */
    tookEffect(token: Token, options?: {timeoutMs?: number}): Promise<boolean>;

    /** Moves a secondary to the writer's last checkpoint now. */
    refresh(): void;
    /** The kiln_stat, without its arrays. */
    stat(): Figures;
    /** Aborts open transactions and closes.  KILN_STATE while asynchronous work is under way. */
    close(): void;
    /**
     * Waits until no writeAsync, commit or long call is under way, then closes.  A transaction of
     * beginWrite is aborted at once, and no other begins.  The directory is free once the promise
     * resolves.
     */
    closeAsync(): Promise<void>;
}

/** How records are turned into objects. */
export interface Shape {
    /** Fields that come as an array also where they occur once. */
    arrays?: Iterable<string>;
    /** Times come as a BigInt of microseconds, since a Date holds only milliseconds. */
    microseconds?: boolean;
}

/** What comes from a transaction (collections, loops ...) is KILN_STATE once that has ended. */
export interface Transaction extends Disposable {
    readonly isOpen: boolean;
    readonly id: Integer;
    /** Identifies the commit of a replicated database, once that has ended. */
    readonly token: Token | undefined;
    /** The transaction has ended, also when these fail. */
    commit(): void;
    commitAsync(): Promise<void>;
    /** Does nothing to one that has ended. */
    abort(): void;
    /** Calls the function, and rolls its changes back if it throws.  It must not be async. */
    savepoint<T>(work: (txn: Transaction) => T): T;

    /**
     * Runs SQL, which changes nothing if it fails.  A text without parameters may have several
     * statements, and the result is that of the last.
     */
    sql<R = SqlRow>(text: string, parameters?: SqlParameters, options?: SqlOptions): SqlResult<R>;
    /** The same, but a read transaction fetches the rows in batches while they are iterated. */
    sqlRows<R = SqlRow>(text: string, parameters?: SqlParameters, options?: SqlOptions):
        IterableIterator<R>;
    /** A statement that runs in this transaction.  A text that was prepared before is not compiled. */
    prepare<R = SqlRow>(text: string, options?: SqlOptions): Statement<R>;

    /** These three are KILN_NOTFOUND for what is not there and not to be made. */
    collection(name: string, options?: {create?: boolean}): Collection;
    container<R extends object = Fields>(name: string, options?: Shape & {create?: boolean}):
        Container<R>;
    index<R extends object = Fields>(name: string, options?: Shape): Index<R>;
    collections(): string[];
    /** Declares that the system clock is right, so that expiry follows its jump at once. */
    acceptClock(): void;
    feedKeep(limits: FeedLimits): void;
    /** The sum over all collections and containers that are compressed or being converted. */
    compression(options?: {exact?: boolean}): Compression;
    /** Gives fields their types before a first value does. */
    defineFields(types: {readonly [name: string]: FieldType}): void;
    /** Judges unique indexes now, not only at the commit. */
    flushRecords(): void;
}

/** The keys that meet all conditions: start <= key < end, and they begin with prefix. */
export interface Range {
    start?: Bytes;
    end?: Bytes;
    prefix?: Bytes;
}

export interface Walk {
    reverse?: boolean;
    limit?: Integer;
}

/** Keys and values come as copies.  Those of a loop share their memory with their neighbours. */
/** The setting, and the sizes of the values without their keys. */
export interface Compression {
    enabled: boolean;
    /** A background task has yet to convert values. */
    pending: boolean;
    plainBytes: Integer;
    storedBytes: Integer;
    dictionaryBytes: Integer;
    /** The pages that the keys and values would take without compression, after a compaction. */
    plainSpaceBytes: Integer;
    /** The same as they are stored, with the dictionaries. */
    storedSpaceBytes: Integer;
    /** plainSpaceBytes / storedSpaceBytes, or 1 if nothing is stored. */
    ratio: number;
}

export interface FeedSource {
    /** Turns the change feed on (the default) or off.  With `old` it also keeps the values that are replaced. */
    feed(enabled?: boolean, options?: {old?: boolean}): void;
}

/** The oldest commits leave the change feed beyond either limit.  One that is omitted stays as it is. */
export interface FeedLimits {
    seconds?: Integer;
    bytes?: Integer;
}

/** One committed change.  A member that does not apply is undefined. */
export interface Change {
    /**
     * A record has `insert`, `update` and `delete`, and a key has `put` and `delete`.  `schema` follows
     * the renaming or dropping of a field, and `ready` the snapshot.
     */
    op: 'insert' | 'update' | 'delete' | 'put' | 'schema' | 'ready';
    /** The name of the container or collection. */
    source?: string;
    id?: Integer;
    key?: Buffer;
    /** A whole record, or a key's value. */
    value?: Fields | Buffer;
    old?: Fields | Buffer;
    /** It is an item of the snapshot. */
    snapshot: boolean;
    /** Of the commit, since 1970; 0 in the snapshot. */
    timeNs: bigint;
    /** It ends a commit or a part of the snapshot, and has a `position`. */
    last: boolean;
    position?: string;
}

export interface WatchOptions {
    /** Continues after it.  KILN_GAP if the feed no longer has the changes from there. */
    position?: string;
    /** Without a position, begins with the present contents instead of the next commit. */
    snapshot?: boolean;
    /** Also returns the values that were replaced, which the feeds must keep. */
    old?: boolean;
    /** Ends the iteration after this time without a change; it can be continued.  0 ends it at the present. */
    waitMs?: number;
    /** Closes the watcher.  The iteration throws the signal's reason. */
    signal?: AbortSignal;
}

/**
 * A wait has a thread of its own, and keeps the process alive.  Leaving a `for await` loop early closes
 * the watcher.  Once its client or database is closed, it throws KILN_STATE.
 */
export interface Watcher extends AsyncIterableIterator<Change>, AsyncDisposable {
    /** After the last commit that was returned completely.  The end of `waitMs` also moves it past other sources. */
    readonly position: string;
    /** Ends the iteration, also one that is waiting. */
    close(): Promise<void>;
}

/** Without a position or a snapshot, the watcher gets every commit that is made after this has resolved. */
export type Watching = Promise<Watcher> & AsyncIterable<Change>;

export interface Compressible {
    /**
     * Turns compression on (the default) or off.  A task converts the existing values after the
     * commit.  `retrain` trains a new dictionary on the present ones.
     */
    compress(enabled?: boolean, options?: {retrain?: boolean}): void;
    /** From a sample, or with `exact` from all values. */
    compression(options?: {exact?: boolean}): Compression;
}

export interface Collection extends Iterable<[Buffer, Buffer]>, Compressible, FeedSource {
    get(key: Bytes): Buffer | undefined;
    has(key: Bytes): boolean;
    put(key: Bytes, value: Bytes): void;
    /** False when the key is there already. */
    insert(key: Bytes, value: Bytes): boolean;
    delete(key: Bytes): boolean;
    /** undefined stands for an absent key.  False when the key has another value. */
    compareSwap(key: Bytes, expected: Bytes | undefined, desired: Bytes | undefined): boolean;
    counterAdd(key: Bytes, delta?: Integer): bigint;
    getMany(keys: Iterable<Bytes>): (Buffer | undefined)[];
    /** After an error of the library some of them may have been put. */
    putMany(entries: Iterable<readonly [Bytes, Bytes]>): void;
    /** These two tell how many keys they have removed. */
    deleteMany(keys: Iterable<Bytes>): number;
    /** Like deleteMany without the count, which is much faster beyond the cache. */
    deleteBlind(keys: Iterable<Bytes>): void;
    /**
     * A bound that is named but undefined or null is a TypeError; `{}` is all keys.  Returns the
     * number of keys, or null if there were more than about 10,000.  Counting those reads them
     * while other writers wait; call count(range) first if you need that.
     */
    deleteRange(range: Range): number | null;
    count(range?: Range): number;
    entries(range?: Range & Walk): IterableIterator<[Buffer, Buffer]>;
    keys(range?: Range & Walk): IterableIterator<Buffer>;
    clear(): void;
    drop(): void;
}

/** Names of fields, each followed by its occurrence if one is meant (-1: the last). */
export type Path = string | readonly (string | number)[];

/** Where a path ends without an occurrence, set and remove mean all, the others the first. */
export type Edit =
    | {set: Path; value: Element}
    | {remove: Path}
    | {increment: Path; value: Integer}
    | {insert: Path; value: Fields}
    | {append: Path; value: Fields};

/** A field, or the names of the groups that lead to it and its own. */
export type Transform =
    'nocase' | 'casefold' | 'unaccent' | 'fold' | 'words' | 'trigrams' | `icu-${string}`;

export type IndexPart =
    string | {field: string | readonly string[]; descending?: boolean; required?: boolean;
        transform?: Transform};

/** A `version` is the one that the record must have, else KILN_CONFLICT: see keepVersions. */
export interface Container<R extends object = Fields> extends Iterable<[Integer, R]>, Compressible, FeedSource {
    /**
     * Deletes each record some seconds after the time in an indexed field; null stops that.  The
     * time is a Date, an ISO 8601 text, or seconds or milliseconds since 1970.
     */
    expire(field: string | null, options?: {afterSeconds?: Integer}):
        {due: number; unreadable: number} | undefined;
    /** `lagSeconds`: the system clock has jumped, and expiry is this far behind it. */
    expiry(): {field: string; afterSeconds: number; lagSeconds: number} | undefined;
    /** Returns the id, which kiln chooses unless it is given. */
    add(record: R, id?: Integer): Integer;
    /** Reads all before it adds the first.  Those before one that fails stay. */
    addMany(records: Iterable<R>): Integer[];
    get(id: Integer): R | undefined;
    getVersioned(id: Integer): {record: R; version: Integer} | undefined;
    getMany(ids: Iterable<Integer>): (R | undefined)[];
    /** These two return the new version. */
    update(id: Integer, record: R, version?: Integer): Integer;
    patch(id: Integer, edits: Iterable<Edit>, version?: Integer): Integer;
    /** True when it was added. */
    upsert(id: Integer, record: R): boolean;
    delete(id: Integer, version?: Integer): boolean;
    count(): number;
    /** Ids with their records, from the id `from` on. */
    entries(options?: Walk & {from?: Integer}): IterableIterator<[Integer, R]>;
    /** Defines fields that are local to this container and hide shared fields of their names. */
    defineFields(types: {readonly [name: string]: FieldType}): void;
    /** The fields must be defined. */
    defineIndex(name: string, parts: Iterable<IndexPart>,
        options?: {unique?: boolean; background?: boolean}): Index<R>;
    keepVersions(): void;
    drop(): void;
}

/** One value, or those of several parts; null is "no value", which is below all values. */
export type Bound = Scalar | null | readonly (Scalar | null)[];

/** As kiln_index_range: the other conditions concern the parts behind the equal ones. */
export interface IndexRange {
    equal?: Bound;
    gt?: Bound;
    gte?: Bound;
    lt?: Bound;
    lte?: Bound;
    prefix?: Bytes;
}

export interface IndexWalk extends IndexRange, Walk {
    /** Entries come with their records. */
    records?: boolean;
    /** What `page` gave: go on from there, also in another transaction. */
    after?: Uint8Array;
}

export interface IndexEntry<R> {
    id: Integer;
    values: (Scalar | null)[];
    record?: R;
}

export interface Index<R extends object = Fields> extends Iterable<IndexEntry<R>> {
    count(range?: IndexRange): number;
    /** Ids above `after` that match a pattern (words) or a substring (trigrams), ascending. */
    search(text: string, options?: {after?: Integer; limit?: Integer}): Integer[];
    entries(range?: IndexWalk): IterableIterator<IndexEntry<R>>;
    /** `after` is undefined on the last page. */
    page(range: IndexWalk & {limit: Integer}): {entries: IndexEntry<R>[]; after?: Buffer};
    drop(): void;
}

export type PartType = Exclude<FieldType, 'group' | 'any'> | 'uint';

/** Keys that sort as tuples of these types (kiln_keys.h); "-int" is a descending part. */
export class KeyFormat {
    constructor(...types: (PartType | `-${PartType}`)[]);
    /** With fewer values it is the prefix of all keys that begin with them. */
    encode(...values: Scalar[]): Buffer;
    decode(key: Uint8Array): Scalar[];
}

/** Identifies a commit of one replicated database, on every node. */
export interface Token {
    term: Integer;
    sequence: Integer;
}

/** For a replicated database.  Without them a reader sees every commit that has returned. */
export interface ReadOptions {
    /** The reader asks no other node, and sees the local replica, which may be of any age. */
    stale?: boolean;
    /** Insists on the default. */
    linearizable?: boolean;
    /** The reader is stale, but sees this commit.  It waits at most `timeoutMs` (default 30000). */
    after?: Token;
    timeoutMs?: number;
}

/** As kiln_node_options. */
export interface NodeOptions {
    /** "host:port" for the other nodes. */
    listen: string;
    /** Found a new cluster.  Otherwise a new node waits until a cluster adds it. */
    found?: boolean;
    /** This node also writes while it is a follower or a read replica. */
    shared?: boolean;
    announce?: string;
    clientAddress?: string;
    timeoutMs?: number;
    heartbeatMs?: number;
    electionMs?: number;
    logBytesMax?: Integer;
    snapshotBytesPerSecond?: Integer;
    /** Paths of PEM files, for TLS between the nodes.  Give all three, or on loopback none. */
    tlsCa?: string;
    tlsCert?: string;
    tlsKey?: string;
    /** Allow any address without TLS.  All who reach it have every right. */
    insecure?: boolean;
    /** For all databases of the node. */
    database?: Pick<OpenOptions, 'cacheBytes' | 'pageBytes' | 'integers' | 'secret'>;
}

export interface Member {
    id: number;
    voter: boolean;
    readReplica: boolean;
    connected: boolean;
    address: string;
    clientAddress: string;
}

export interface GroupInfo {
    /** Of this node; 0 until it is added. */
    id: number;
    isLeader: boolean;
    leader: Member | undefined;
    members: Member[];
    term: Integer;
    /** The most that the replica can lag, if that is known. */
    lagMs: number | undefined;
}

/** A member of a cluster.  It keeps the process alive until it is closed. */
export interface ClusterNode extends EventEmitter, AsyncDisposable {
    /** This node's replica.  Without `shared`, a writer on a follower is KILN_NOT_LEADER. */
    database(name: string, options?: IntegerOptions & {create?: boolean; exclusive?: boolean}):
        Promise<Database>;
    importDatabase(name: string, source: Database): Promise<Database>;
    /** From a full backup, followed by any incremental ones. */
    restoreDatabase(name: string, ...backups: string[]): Promise<Database>;
    restoreDatabase(name: string, ...rest: [...backups: string[], options: {secret?: Secret}]):
        Promise<Database>;
    dropDatabase(name: string): Promise<void>;
    databases(): string[];
    /** These five run on the cluster's leader.  `add` returns the new member's id once it votes. */
    add(address: string, options?: {replaces?: number}): Promise<number>;
    /** A read replica holds every database, but never votes or leads. */
    addReadReplica(address: string): Promise<number>;
    promote(id: number): Promise<void>;
    demote(id: number): Promise<void>;
    remove(id: number): Promise<void>;
    /** These two concern a database, or without a name the cluster. */
    info(database?: string): GroupInfo;
    /** Waits until this node leads.  It asks the leader to hand over, unless `ask` is false. */
    lead(database?: string, options?: {ask?: boolean; timeoutMs?: number}): Promise<void>;
    /** Reads the TLS files again.  After an error the old certificates stay in use. */
    reload(): Promise<void>;
    /** Waits for pending calls, closes the node's databases, hands over leadership and stops. */
    close(): Promise<void>;

    on(event: 'leader',
        listener: (change: {database: string; isLeader: boolean; leader?: string}) => void): this;
    /** Without a listener, errors and warnings go to process.emitWarning. */
    on(event: 'log', listener: (level: 'error' | 'warning' | 'info', text: string) => void): this;
}

/** Starts the node in a directory, which is created if it is missing.  Not in a worker. */
export function openNode(path: string, options: NodeOptions): ClusterNode;

/** A record of a Client.  `version` is 0 unless the container keeps versions. */
export interface Found {
    id: Integer;
    version: Integer;
    record: Fields;
}

/** Operations for a Client.  Each method adds one, and its comment names the result. */
export class Batch {
    readonly length: number;
    /** Any one operation of docs/reference/commands.md: its reply, with Buffers and BigInts. */
    operation(name: string, ...words: (Bytes | Integer)[]): this;
    /** The new id. */
    add(container: string, record: Fields): this;
    /** True if it added the record, and false if it replaced one. */
    put(container: string, id: Integer, record: Fields): this;
    /** Replaces some top-level fields: the new version. */
    patch(container: string, id: Integer, fields: Fields): this;
    /** The new value of an int field.  Fails the transaction with KILN_CONFLICT if that is below the minimum. */
    increment(container: string, id: Integer, field: string, amount?: Integer, options?: {minimum?: Integer}): this;
    /** The transaction may then span several partitions. */
    across(): this;
    /** A Found, or undefined. */
    get(container: string, id: Integer): this;
    /** Whether the record existed. */
    delete(container: string, id: Integer): this;
    /** Fails the transaction with KILN_CONFLICT unless the condition holds. */
    expect(container: string, id: Integer, version: Integer | 'PRESENT' | 'ABSENT'): this;
    count(container: string): this;
    keyPut(collection: string, key: Bytes, value: Bytes): this;
    /** A Buffer, or undefined. */
    keyGet(collection: string, key: Bytes): this;
    /** Whether the key existed. */
    keyDelete(collection: string, key: Bytes): this;
    /** The rest change the schema, and cannot share a batch with other operations. */
    defineContainer(name: string): this;
    defineField(name: string, type: FieldType): this;
    partitionKey(container: string, field: string): this;
    /** As Container.expire.  It is a schema change. */
    expire(container: string, field: string | null, options?: {afterSeconds?: Integer}): this;
    /** As Transaction.acceptClock.  The result says whether expiry was behind the clock. */
    acceptClock(): this;
    /** As Compressible.compress, for a container and for a collection. */
    compress(container: string, enabled?: boolean, options?: {retrain?: boolean}): this;
    keyCompress(collection: string, enabled?: boolean, options?: {retrain?: boolean}): this;
    /** As FeedSource.feed, for a container and for a collection. */
    feed(container: string, enabled?: boolean, options?: {old?: boolean}): this;
    keyFeed(collection: string, enabled?: boolean, options?: {old?: boolean}): this;
    feedKeep(limits: FeedLimits): this;
    /** A field is written as "home.city", "-age" (descending) or "name:fold". */
    defineIndex(container: string, name: string, fields: string[], options?: {unique?: boolean}): this;
}

export type LoadPath = string | URL;
/** A load passes over its files twice: it checks them, and then it stores their rows. */
export interface LoadProgress {storing: boolean; bytesDone: number; bytesTotal: number; records: number}
export interface LoadOptions {
    /** Called ten times a second, and at the end.  An exception stops the load. */
    onProgress?: (progress: LoadProgress) => void;
    signal?: {readonly aborted: boolean; throwIfAborted(): void};
    timeoutMs?: number;
    /** An option of the command: `dateFormat: 'dmy'` is --date-format dmy, and `shortRows: true` is --short-rows. */
    [option: string]: unknown;
}
/** The records that this call has stored, the rows in the file `rejects`, and the notes. */
export interface Loaded {records: number; rejected: number; notes: string[]}

export interface CallOptions {
    /** Any copy may serve reads; otherwise they are linearizable within a partition. */
    stale?: boolean;
    /** The call reads one current state, even with `stale`. */
    snapshot?: boolean;
    timeoutMs?: number;
}

export type ClientValue = null | string | bigint | number | Uint8Array;

/**
 * The result of a statement that is already running.  Await it for all rows, or iterate over it to
 * fetch them in pages.  If nobody does either, a failed write is an unhandled rejection, and another
 * failure is a warning of the process.
 */
export type ClientRows<R = Record<string, ClientValue>> = Promise<SqlResult<R>> & AsyncGenerator<R>;

/** As Statement.  Each run is a transaction.  An error in the text comes from the run. */
export interface ClientStatement<R = SqlRow> {
    readonly reader: boolean;
    run(...parameters: StatementArguments): Promise<RunResult>;
    get(...parameters: StatementArguments): Promise<R | undefined>;
    all(...parameters: StatementArguments): Promise<SqlResult<R>>;
    iterate(...parameters: StatementArguments): AsyncGenerator<R>;
}

/** After any error except KILN_IN_DOUBT, a transaction has had no effect. */
export interface Client {
    /** Without partitions, every node has a copy.  With `existOk`, a database that exists stays as it is. */
    create(options?: {partitions?: number; copies?: number; existOk?: boolean}): Promise<void>;
    drop(): Promise<void>;
    /** 0 if the database is not partitioned. */
    partitions(): Promise<number>;
    /** The addresses of the copies, with the presumed leader first. */
    where(target: {key: Bytes | Integer} | {id: Integer}): Promise<{partition: number; nodes: string[]}>;
    /** Operations of one partition, or a schema change, as one transaction. */
    transact(batch: Batch, options?: CallOptions): Promise<unknown[]>;
    /** One transaction in each partition, in parallel.  If one fails, the others still take effect.
     * With `returnErrors`, the operations of a failed part have its KilnError as their result. */
    split(batch: Batch, options?: CallOptions & {returnErrors?: boolean}): Promise<unknown[]>;
    /** Loads files, folders or patterns as `kiln record load` does.  After a stop, the same call continues. */
    loadFiles(container: string, paths: LoadPath | LoadPath[], options?: LoadOptions): Promise<Loaded>;
    /** A bulk load, which is not atomic.  It resolves when all writes have committed. */
    load(batches: Iterable<Batch> | AsyncIterable<Batch>, options?: CallOptions): Promise<void>;
    add(container: string, record: Fields): Promise<Integer>;
    put(container: string, id: Integer, record: Fields): Promise<boolean>;
    get(container: string, id: Integer, options?: CallOptions): Promise<Found | undefined>;
    delete(container: string, id: Integer): Promise<boolean>;
    count(container: string, options?: CallOptions): Promise<Integer>;
    /**
     * In index order.  `low` and `high` bound the fields after those of `equal`.  Like `query`, it
     * reads the state at its first step, and holds that until the loop ends.
     */
    search(index: string, range?: {equal?: Fields; low?: Fields; high?: Fields},
        options?: CallOptions): AsyncGenerator<Found>;
    /** As QUERY in docs/reference/commands.md.  With `select`, each row is an array. */
    query(container: string, query?: {where?: unknown[]; select?: string[]; order?: string[]; group?: string[]},
        options?: CallOptions): AsyncGenerator<Found | unknown[]>;
    /** As Database.sql. */
    sql<R = Record<string, ClientValue>>(text: string, parameters?: SqlParameters,
        options?: CallOptions & IntegerOptions): ClientRows<R>;
    prepare<R = SqlRow>(text: string, options?: CallOptions & IntegerOptions): ClientStatement<R>;
    /** The committed changes of containers and collections whose feed is on. */
    watch(sources: string | string[], options?: WatchOptions & Omit<CallOptions, 'snapshot'>): Watching;
    /** Waits for the calls in progress. */
    close(): Promise<void>;
}

/**
 * A client for "kiln://host:port,host:port/database", a directory or an open database.  The first
 * request connects, or opens the directory.  Once an open database is closed, requests are KILN_STATE.
 * It runs up to `threads` calls at once (default 8), and writes leave one thread to reads.  Missing
 * credentials come from KILN_USER and so on.
 */
export function connect(target: string | Database, options?: IntegerOptions & {
    timeoutMs?: number; threads?: number; user?: string; password?: string;
    tlsCa?: string; tlsCert?: string; tlsKey?: string;
    /** Of an encrypted directory, or of one that the client creates. */
    secret?: Secret;
}): Client;
