// SPDX-License-Identifier: Apache-2.0
// The shared library, its errors, and memory for the arguments of its calls.
//
// Pointers are plain numbers.  All memory that kiln is shown belongs to Buffers, whose bytes the
// garbage collector does not move; what kiln lends is copied before anything else is done.
'use strict';

const {existsSync, realpathSync} = require('node:fs');
const {dirname, join} = require('node:path');
const {isUint8Array} = require('node:util').types;
const koffi = require('koffi');
const {packagedFolders} = require('./kiln_folders.js');
const {
    SONAME, constants: K, structs, functions, clusterFunctions, sqlFunctions, mapValues,
} = require('./kiln_abi.js');

if (koffi.sizeof('void *') !== 8 || require('node:os').endianness() !== 'LE')
    throw new Error('the Node binding of kiln needs a 64-bit little-endian machine');

// Asynchronous calls run on a stack of koffi's, which is small unless it is asked for more.
try {
    koffi.config({async_stack_size: Math.max(koffi.config().async_stack_size, 1 << 20)});
} catch {
    // Another module has loaded a library already, and the settings are fixed.
}

// The npm package contains the libraries.  A copy of this folder alone uses the system's.  `deep`
// binds them to the libuv and OpenSSL that they were linked with, rather than to Node's own.  It
// would also bypass a preloaded allocator.
const LOAD_OPTIONS = {deep: !process.env.LD_PRELOAD};
const packaged = packagedFolders();
const libraryName = process.env.KILN_LIBRARY ||
    (packaged.map((each) => join(each, SONAME)).find(existsSync) ?? SONAME);

// Links are resolved, because a library finds the others in its own folder.  They all use the first
// libkiln that the process has loaded, which is also the one that its SONAME selects.
function load() {
    try {
        const file = libraryName.includes('/') ? realpathSync(libraryName) : libraryName;
        koffi.load(file, LOAD_OPTIONS);
        return {
            library: koffi.load(SONAME, LOAD_OPTIONS),
            folder: file.includes('/') ? dirname(file) : '',
        };
    } catch (cause) {
        throw new Error(`cannot load ${libraryName}: ${cause.message}. Install the missing library, ` +
            'or set KILN_LIBRARY to the path of libkiln.so', {cause});
    }
}

const {library, folder} = load();
const slice = koffi.struct({data: 'uintptr_t', size: 'size_t'});
const TYPES = {
    u8: 'uint8_t', u32: 'uint32_t', i32: 'int32_t', u64: 'uint64_t', i64: 'int64_t', f64: 'double',
    void: 'void', ptr: 'uintptr_t', str: 'const char *', slice,
    token: koffi.struct({term: 'uint64_t', sequence: 'uint64_t'}),
};
const declare = (table, from = library) => mapValues(table, ([result, ...parameters], call) =>
    from.func(`kiln_${call}`, TYPES[result], parameters.map((type) => TYPES[type])));
const c = declare(functions);

const siblings = new Set();

// Adds to `c` the functions of a library such as 'libkiln-sql', from the folder of libkiln.
function loadSibling(sibling, table) {
    if (siblings.has(sibling))
        return;
    const file = SONAME.replace('libkiln', sibling), beside = join(folder, file);
    try {
        const from = koffi.load(existsSync(beside) ? beside : file, LOAD_OPTIONS);
        Object.assign(c, declare(table, from));
    } catch (cause) {
        throw new KilnError(K.UNSUPPORTED, `cannot load ${sibling}, which must come from the ` +
            `same build as libkiln: ${cause.message}`);
    }
    siblings.add(sibling);
}

const declareCluster = () => loadSibling('libkiln-cluster', clusterFunctions);
const declareSql = () => loadSibling('libkiln-sql', sqlFunctions);
const declareClient = () => loadSibling('libkiln-client', {});

// The C library is among those that libkiln needs.  memmove returns its first argument.
const memmove = library.func('memmove', 'uintptr_t', ['void *', 'uintptr_t', 'size_t']);
const strlen = library.func('strlen', 'size_t', ['uintptr_t']);

function copyOf(address, size) {
    const copy = Buffer.allocUnsafe(size);
    if (size !== 0)
        memmove(copy, address, size);
    return copy;
}

// Where the addon may be: in the package, or with the library.  Dl_info begins with the file's name.
function nativeFolders() {
    const info = Buffer.alloc(32);
    library.func('dladdr', 'int', ['void *', 'void *'])(library.symbol('kiln_version'), info);
    const loaded = dirname(textAt(Number(info.readBigUInt64LE())));
    return [...new Set([...packaged, folder || loaded, loaded])];
}

const addressOfFunction = (name) => library.symbol(name);
const textAt = (address) => copyOf(address, strlen(address)).toString();

// ---- values of the program ---------------------------------------------------------------------

// An integer that fits 64 bits, as it was given: a number or a BigInt.
function integer(value, what, signed = false) {
    if (typeof value !== 'bigint' && !Number.isSafeInteger(value))
        throw new TypeError(`${what} must be a safe integer or a BigInt`);
    const fits = typeof value === 'bigint'
        ? (signed ? BigInt.asIntN(64, value) : BigInt.asUintN(64, value)) === value
        : signed || value >= 0;
    if (!fits)
        throw new RangeError(`${what} is out of range: ${value}`);
    return value;
}

// In UTF-8 half of a surrogate pair would silently become another character.
function wellFormed(text) {
    if (!text.isWellFormed())
        throw new TypeError('cannot store a string that contains an unpaired surrogate');
    return text;
}

function checkedName(text, what = 'a name') {
    if (typeof text !== 'string' || text.includes('\0'))
        throw new TypeError(`${what} must be a string without NUL characters`);
    return wellFormed(text);
}

// A string would be taken for the list of its characters, a Buffer for that of its bytes.
function checkedList(values, what) {
    if (typeof values === 'string' || ArrayBuffer.isView(values))
        throw new TypeError(`${what} must be an array or another iterable`);
    return values;
}

// Each value goes through `take` before the next is asked for, which may come in the same object.
function listOf(values, what, take = (value) => value) {
    const list = [];
    for (const value of checkedList(values, what))
        list.push(take(value));
    return list;
}

// The options, if all their names are known: a misspelt bound must not widen a range.
function known(options, names) {
    if (Object.prototype.toString.call(options) !== '[object Object]')
        throw new TypeError('options must be an object');
    for (const name in options) {
        if (!names.includes(name))
            throw new TypeError(`unknown option ${name}; valid options: ${names.join(', ')}`);
    }
    return options;
}

// ---- memory ------------------------------------------------------------------------------------

const TWO_32 = 2 ** 32;
// An array's own `length` may be any property of the program's.
const lengthOf = /** @type {() => number} */ (
    Object.getOwnPropertyDescriptor(Object.getPrototypeOf(Uint8Array.prototype), 'length').get);

// A piece of a Buffer with its address; with a layout, an array of structs.
class Block {
    constructor(chunk, offset, size, layout) {
        this.buffer = chunk.buffer;
        this.offset = offset;
        this.address = chunk.address + offset;
        this.size = size;
        this.layout = layout;
    }

    // A u64 comes as a number where that is exact, an i64 always as a BigInt.
    read(type, offset = 0) {
        const {buffer} = this, at = this.offset + offset;
        switch (type) {
        case 'u8': return buffer[at];
        case 'u32': return buffer.readUInt32LE(at);
        case 'i32': return buffer.readInt32LE(at);
        case 'f64': return buffer.readDoubleLE(at);
        case 'i64': return buffer.readBigInt64LE(at);
        }
        const high = buffer.readUInt32LE(at + 4);
        return high < 2 ** 21 ? high * TWO_32 + buffer.readUInt32LE(at)
            : buffer.readBigUInt64LE(at);
    }

    write(type, value, offset = 0) {
        const {buffer} = this, at = this.offset + offset;
        if (type === 'u32') {
            buffer.writeUInt32LE(value, at);
        } else if (type === 'i32') {
            buffer.writeInt32LE(value, at);
        } else if (type === 'f64') {
            buffer.writeDoubleLE(value, at);
        } else if (type === 'i64') {
            buffer.writeBigInt64LE(BigInt(value), at);
        } else if (typeof value === 'bigint') {
            buffer.writeBigUInt64LE(value, at);
        } else {
            buffer.writeUInt32LE(value % TWO_32, at);
            buffer.writeUInt32LE(Math.floor(value / TWO_32), at + 4);
        }
        return this;
    }

    get(name, index = 0) {
        const member = this.layout.members[name];
        return this.read(member.type, index * this.layout.bytes + member.offset);
    }

    set(values, index = 0) {
        for (const name in values) {
            const member = this.layout.members[name];
            this.write(member.type, values[name], index * this.layout.bytes + member.offset);
        }
        return this;
    }

    addressOf(name) {
        return this.address + this.layout.members[name].offset;
    }

    copy(offset, size) {
        return Buffer.from(this.buffer.subarray(this.offset + offset, this.offset + offset + size));
    }

    // The members of a struct that are numbers, but for its size, with names in camel case.
    numbers() {
        const result = {};
        for (const [name, member] of Object.entries(this.layout.members)) {
            if (name !== 'size' && !member.array)
                result[name.replace(/_(.)/g, (_, first) => first.toUpperCase())] = this.get(name);
        }
        return result;
    }
}

function chunkOf(size) {
    const buffer = Buffer.from(new ArrayBuffer(size));
    const address = memmove(buffer, 0, 0);
    if (typeof address !== 'number')
        throw new Error('a memory address exceeds 53 bits');
    return {buffer, address};
}

// A stack of blocks.  They stay where they are until the scope that made them ends.
class Memory {
    #chunks;
    #used = 0;
    #secrets = []; // blocks to erase

    constructor(size = 4096) {
        this.#chunks = [chunkOf(size)];
    }

    // Scopes nest, so getters and iterators of the program may call the binding themselves.
    scope(work) {
        const count = this.#chunks.length, used = this.#used, secretCount = this.#secrets.length;
        try {
            return work(this);
        } finally {
            if (this.#secrets.length !== secretCount)
                this.erase(secretCount);
            if (this.#chunks.length !== count)
                this.#chunks.length = count;
            this.#used = used;
        }
    }

    block(size, layout) {
        let chunk = this.#chunks[this.#chunks.length - 1];
        const room = Math.ceil(size / 8) * 8;
        if (this.#used + room > chunk.buffer.length) {
            this.#chunks.push(chunk = chunkOf(Math.max(room, 1 << 18)));
            this.#used = 0;
        }
        this.#used += room;
        return new Block(chunk, this.#used - room, size, layout);
    }

    word(value = 0) {
        return this.block(8).write('u64', value);
    }

    array(name, count) {
        const block = this.block(structs[name].bytes * count, structs[name]);
        block.buffer.fill(0, block.offset, block.offset + block.size);
        return block;
    }

    // One of the structs that begin with their size.
    sized(name, values = {}) {
        return this.array(name, 1).set({size: structs[name].bytes}).set(values);
    }

    // A copy of a string, as UTF-8, or of a Uint8Array.
    bytes(value, what) {
        if (typeof value === 'string') {
            const block = this.block(Buffer.byteLength(wellFormed(value)));
            block.buffer.write(value, block.offset, block.size);
            return block;
        }
        if (!isUint8Array(value))
            throw new TypeError(`${what} must be a string, a Buffer or a Uint8Array`);
        const block = this.block(lengthOf.call(value));
        block.buffer.set(value, block.offset);
        return block;
    }

    // As `bytes`, for a key or a passphrase.  The end of the scope erases it.
    secret(value, what) {
        this.#secrets.push(this.bytes(value, what));
        return this.#secrets.at(-1);
    }

    erase(first = 0) {
        for (const {buffer, offset, size} of this.#secrets.splice(first))
            buffer.fill(0, offset, offset + size);
    }

    // The address of a C string.
    name(text, what) {
        return this.bytes(`${checkedName(text, what)}\0`).address;
    }
}

const scratch = new Memory(1 << 18);
const scope = (work) => scratch.scope(work);

// ---- errors ------------------------------------------------------------------------------------

class KilnError extends Error {
    constructor(status, text = c.status_text(status), errno = 0) {
        super(status === K.INUSE ? text.replace('with KILN_SHARED', 'with {shared: true}') : text);
        this.status = status;
        this.code = `KILN_${c.status_name(status)}`;
        this.errno = errno;
    }
}
KilnError.prototype.name = 'KilnError';

// The error of a status, with the words of a kiln_error if these are about it.
function errorOf(status, address) {
    const layout = structs.kiln_error;
    const error = new Block({buffer: copyOf(address, layout.bytes), address}, 0, 0, layout);
    return error.get('status') !== status ? new KilnError(status)
        : new KilnError(status, textAt(error.get('text')), error.get('os_errno'));
}

function check(status) {
    if (status !== K.OK)
        throw errorOf(status, c.error_last());
}

// As check, where one other status is a plain "no".
function unless(no, status) {
    if (status !== no)
        check(status);
    return status !== no;
}

const found = (status) => unless(K.NOTFOUND, status);

// Hands a call to a thread of the pool, and gives a promise of its status; or nothing, while koffi
// has as many under way as it has room for.
function handOver(call, parameters) {
    const {promise, resolve, reject} = Promise.withResolvers();
    try {
        call.async(...parameters, (error, status) => error ? reject(error) : resolve(status));
    } catch (error) {
        if (/Too many asynchronous calls/.test(error.message))
            return undefined;
        throw error;
    }
    return promise;
}

// Has Node call kiln_thread_cancel before it frees the Buffers of this thread.  `key` makes the
// hook unique.
function cancelAtCleanup(key) {
    const addHook = koffi.load(null)
        .func('napi_add_env_cleanup_hook', 'int', ['void *', 'void *', 'uintptr_t']);
    addHook(koffi.node.env, library.symbol('kiln_thread_cancel'), key);
}

module.exports = {
    c, K, Block, Memory, KilnError, scope, copyOf, textAt, check, unless, found, errorOf, integer,
    known, isUint8Array, handOver, cancelAtCleanup, declareCluster, declareSql, declareClient,
    wellFormed, checkedName, checkedList, listOf, lengthOf, addressOfFunction, nativeFolders,
};
