// SPDX-License-Identifier: Apache-2.0
// Containers, patches and indexes.  The addon converts their records.
'use strict';

const {c, K, KilnError, scope, textAt, check, found, integer, known, checkedName, checkedList, listOf} =
    require('./kiln_native.js');
const {addon} = require('./kiln_addon.js');
const {nextPlace, release, packValue, packBytes, packList, unpack, read} = require('./kiln_packed.js');
const {scan, limitOf, SCAN_REVERSE, SCAN_RECORDS, BATCH_MAX} = require('./kiln_scan.js');
const {nativeMode, measure} = require('./kiln_compression.js');
const {nativeFeedMode} = require('./kiln_feed.js');
const {typeNamed, exact} = require('./kiln_values.js');

const IDS_FIRST = 256;
const EDITS = new Map([
    ['set', K.EDIT_SET], ['remove', K.EDIT_REMOVE], ['insert', K.EDIT_INSERT],
    ['append', K.EDIT_APPEND], ['increment', K.EDIT_INCREMENT],
]);
const EDIT_OPTIONS = [...EDITS.keys(), 'value'];
const CONDITIONS = ['equal', 'gt', 'gte', 'lt', 'lte', 'prefix'];
const SCAN_OPTIONS = [...CONDITIONS, 'after', 'reverse', 'limit', 'records'];

const arrayOf = (value) => Array.isArray(value) ? value : [value];

// Container 0 has the shared fields.
function defineFields(session, container, types) {
    for (const [name, given] of Object.entries(types)) {
        const type = typeNamed(given), flags = container === 0 ? 0 : K.FIELD_LOCAL;
        scope((memory) => check(c.container_field_define(session.handle(), container, memory.name(name),
            type, flags, memory.word().address)));
    }
}

// ['order', 2, 'price'] as ['order', 2, 'price', null].
function stepsOf(path) {
    const steps = [];
    for (const part of arrayOf(path)) {
        const isPosition = Number.isInteger(part) && part >= -1 && part < K.EVERY;
        if (typeof part === 'string')
            steps.push(checkedName(part), null);
        else if (isPosition && steps.at(-1) === null)
            steps[steps.length - 1] = part === -1 ? K.LAST : part;
        else
            throw new TypeError('a path must be field names, each with at most one position');
    }
    return steps;
}

// As `struct given_edit` of addon_records.c.
function packEdit(edit) {
    const verbs = Object.keys(known(edit, EDIT_OPTIONS)).filter((name) => name !== 'value');
    if (verbs.length !== 1)
        throw new TypeError(`an edit must have one of: ${[...EDITS.keys()].join(', ')}`);
    const [verb] = verbs, steps = stepsOf(edit[verb]), {value} = edit;
    if (steps.length === 0 && verb !== 'append')
        throw new TypeError('a field path must not be empty');
    if (value === undefined && verb !== 'remove')
        throw new TypeError(`${verb} needs a value`);
    const around = verb === 'set' ? 1 : 0; // the value of the others is a record itself
    packValue(EDITS.get(verb));
    packValue(steps);
    packValue(verb === 'remove' ? null : value, around, around);
}

const packEdits = (edits) => packList(checkedList(edits, 'the edits'), packEdit);
const packParts = (values) => packValue(values === undefined ? [] : arrayOf(values));
const packOptional = (bytes, what) => bytes == null ? packValue(null) : packBytes(bytes, what);

// How records are turned into objects.
const shapeOf = (session, {arrays, microseconds}) => ({
    arrays: arrays === undefined ? undefined : new Set(checkedList(arrays, 'arrays')),
    microseconds: Boolean(microseconds), numbers: session.int === exact,
});

// Callbacks of `unpack`.
const readVersioned = () => ({version: read(), record: read()});
const readPair = () => [read(), read()];
const readEntry = () => ({id: read(), values: read()});
const readEntryWithRecord = () => ({id: read(), values: read(), record: read()});

class Container {
    #session;
    #number;
    #shape;

    constructor(session, number, options) {
        this.#session = session;
        this.#number = number;
        this.#shape = shapeOf(session, options);
    }

    #call(call, ...parameters) {
        return call(this.#session.handle(), this.#number, ...parameters);
    }

    #write(call, pack, given, id, version) {
        integer(id, 'an id');
        integer(version, 'a version');
        const place = nextPlace();
        try {
            pack(given);
            return call(this.#session.handle(), this.#number, place, id, version, Number(this.#shape.microseconds));
        } finally {
            release(place);
        }
    }

    #fieldNumber(name) {
        return scope((memory) => {
            const number = memory.word();
            if (!found(this.#call(c.container_field_find, memory.name(name), number.address, 0)))
                throw new KilnError(K.NOTFOUND, `no such field: ${name}`);
            return number.read('u32');
        });
    }

    #fieldName(number) {
        return scope((memory) => {
            const name = memory.block(K.NAME_MAX + 1);
            check(c.field_name(this.#session.handle(), number, name.address, name.size));
            return textAt(name.address);
        });
    }

    feed(enabled, options) {
        check(this.#call(c.container_feed, nativeFeedMode(enabled, options)));
    }

    compress(enabled, options) {
        check(this.#call(c.container_compress, nativeMode(enabled, options)));
    }

    compression(options) {
        return measure((...parameters) => this.#call(c.container_compression, ...parameters), options);
    }

    expire(field, options = {}) {
        const {afterSeconds = 0} = known(options, ['afterSeconds']);
        const number = field === null ? 0 : this.#fieldNumber(field);
        const seconds = integer(afterSeconds, 'afterSeconds'), old = this.expiry();
        check(this.#call(c.container_expire, number, seconds));
        if (number === 0 || (old?.field === field && old.afterSeconds === Number(seconds)))
            return undefined;
        return scope((memory) => {
            const due = memory.word(), unreadable = memory.word();
            check(this.#call(c.expiry_count, number, seconds, due.address, unreadable.address));
            return {due: Number(due.read('u64')), unreadable: Number(unreadable.read('u64'))};
        });
    }

    expiry() {
        const {field, afterSeconds, lagSeconds} = scope((memory) => {
            const info = memory.sized('kiln_expiry_info');
            check(this.#call(c.container_expiry, info.address));
            return info.numbers();
        });
        return field === 0 ? undefined : {field: this.#fieldName(field), afterSeconds, lagSeconds};
    }

    add(object, id = 0) {
        return this.#write(addon.recordAdd, packValue, object, id, 0);
    }

    // All are copied before one is added: a loop over this container would go on to the new ones.
    // After an error of the iterable, its earlier records are added too.
    addMany(objects) {
        if (Array.isArray(objects))
            return listOf(objects, 'the records').map((object) => this.add(object));
        const first = nextPlace(), places = [], ids = [];
        try {
            for (const object of checkedList(objects, 'the records')) {
                const place = nextPlace();
                packValue(object);
                places.push(place);
            }
        } finally {
            try {
                for (const place of places)
                    ids.push(this.#call(addon.recordAdd, place, 0, 0, Number(this.#shape.microseconds)));
            } finally {
                release(first);
            }
        }
        return ids;
    }

    #get(id) {
        const result = addon.recordGet(this.#session.handle(), this.#number, integer(id, 'an id'));
        return unpack(result, this.#shape, readVersioned)[0];
    }

    get(id) {
        return this.#get(id)?.record;
    }

    getVersioned(id) {
        const stored = this.#get(id);
        return stored && {record: stored.record, version: stored.version};
    }

    getMany(ids) {
        const list = listOf(ids, 'the ids');
        scope((memory) => {
            const array = memory.block(8 * list.length);
            list.forEach((id, i) => array.write('u64', integer(id, 'an id'), 8 * i));
            check(this.#call(c.record_prefetch, array.address, list.length));
        });
        return list.map((id) => this.get(id));
    }

    update(id, object, version = 0) {
        return this.#write(addon.recordUpdate, packValue, object, id, version);
    }

    upsert(id, object) {
        return this.#write(addon.recordUpsert, packValue, object, id, 0) !== 0;
    }

    patch(id, edits, version = 0) {
        return this.#write(addon.recordPatch, packEdits, edits, id, version);
    }

    delete(id, version = 0) {
        return addon.recordDelete(this.#session.handle(), this.#number, integer(id, 'an id'),
            integer(version, 'a version'));
    }

    count() {
        return scope((memory) => {
            const count = memory.word();
            check(this.#call(c.container_count, count.address));
            return count.read('u64');
        });
    }

    keepVersions() {
        check(this.#call(c.container_keep_versions, 0));
    }

    drop() {
        check(this.#call(c.container_drop));
    }

    entries(options = {}) {
        const {from, reverse, limit} = known(options, ['from', 'reverse', 'limit']);
        const session = this.#session, flags = reverse ? SCAN_REVERSE : 0, most = limitOf(limit);
        if (from !== undefined)
            integer(from, 'an id');
        const cursor = session.own(this.#call(addon.recordsOpen, flags, from), addon.recordsClose);
        return scan(session, cursor, most, (address, wanted) =>
            unpack(addon.recordsNext(session.handle(), address, flags, wanted), this.#shape, readPair));
    }

    [Symbol.iterator]() {
        return this.entries();
    }

    defineFields(types) {
        defineFields(this.#session, this.#number, types);
    }

    #partOf(memory, given) {
        const {field, descending, required, transform} = typeof given === 'string' ? {field: given}
            : known(given, ['field', 'descending', 'required', 'transform']);
        const numbers = arrayOf(field).map((name) => this.#fieldNumber(name));
        if (numbers.length === 0)
            throw new TypeError('a field path must not be empty');
        const path = memory.block(4 * numbers.length);
        numbers.forEach((number, i) => path.write('u32', number, 4 * i));
        const code = memory.word().write('u32', 0);
        if (transform !== undefined)
            check(c.transform_find(memory.name(transform), code.address));
        return {
            field: numbers.at(-1), path: path.address, path_count: numbers.length - 1,
            flags: (descending ? K.DESCENDING : 0) | (required ? K.REQUIRED : 0) | code.read('u32'),
        };
    }

    defineIndex(name, parts, options = {}) {
        const {unique, background} = known(options, ['unique', 'background']);
        return scope((memory) => {
            const list = listOf(parts, 'the parts', (part) => this.#partOf(memory, part));
            const array = memory.array('kiln_index_part', list.length), number = memory.word();
            list.forEach((part, i) => array.set(part, i));
            const {address} = memory.sized('kiln_index_options', {
                name: memory.name(name), container: this.#number, parts: array.address,
                part_count: list.length,
                flags: (unique ? K.UNIQUE : 0) | (background ? K.BACKGROUND : 0),
            });
            check(c.index_define(this.#session.handle(), address, number.address));
            return new Index(this.#session, number.read('u32'), this.#shape);
        });
    }
}

class Index {
    #session;
    #number;
    #shape;
    #width; // the number of its parts

    constructor(session, number, options) {
        this.#session = session;
        this.#number = number;
        this.#shape = shapeOf(session, options);
        this.#width = addon.indexWidth(session.handle(), number);
    }

    static numberOf(index) {
        return index.#number;
    }

    // addon_indexes.c describes the input.
    #onRange(call, {equal, gt, gte, lt, lte, prefix, after}) {
        if ((gt !== undefined && gte !== undefined) || (lt !== undefined && lte !== undefined))
            throw new TypeError('a range may have only one lower and one upper bound');
        const flags = (gt === undefined ? 0 : K.LOW_EXCLUSIVE) | (lt === undefined ? 0 : K.HIGH_EXCLUSIVE);
        const place = nextPlace();
        try {
            packParts(equal);
            packParts(gt === undefined ? gte : gt);
            packParts(lt === undefined ? lte : lt);
            packOptional(prefix, 'a prefix');
            packOptional(after, 'a position');
            return call(this.#session.handle(), this.#number, place, flags);
        } finally {
            release(place);
        }
    }

    count(range = {}) {
        return this.#onRange(addon.indexCount, known(range, CONDITIONS));
    }

    search(text, options = {}) {
        const {after = 0, limit} = known(options, ['after', 'limit']);
        const most = limitOf(limit), ids = [];
        integer(after, 'after');
        for (let full = true; full && ids.length < most;) {
            const wanted = Math.min(Math.max(IDS_FIRST, 3 * ids.length), most - ids.length);
            full = scope((memory) => {
                const {address, size} = memory.bytes(text, 'the text');
                const batch = memory.block(8 * wanted), count = memory.word().write('u64', wanted);
                check(c.index_search(this.#session.handle(), this.#number, {data: address, size},
                    ids.at(-1) ?? after, batch.address, count.address));
                const given = count.read('u64');
                for (let i = 0; i < given; i++)
                    ids.push(batch.read('u64', 8 * i));
                return given === wanted;
            });
        }
        return ids;
    }

    // Opens a cursor, and returns it with a function that gives its next entries.
    #open(range) {
        const {reverse, records} = known(range, SCAN_OPTIONS), session = this.#session;
        const flags = (reverse ? SCAN_REVERSE : 0) | (records ? SCAN_RECORDS : 0);
        const take = records ? readEntryWithRecord : readEntry;
        return {
            cursor: session.own(this.#onRange(addon.indexOpen, range), addon.indexClose),
            batchOf: (address, wanted) =>
                unpack(addon.indexNext(session.handle(), address, flags, wanted, this.#width), this.#shape, take),
        };
    }

    entries(range = {}) {
        const limit = limitOf(range.limit), {cursor, batchOf} = this.#open(range);
        return scan(this.#session, cursor, limit, batchOf);
    }

    [Symbol.iterator]() {
        return this.entries();
    }

    page(range) {
        const limit = limitOf(range.limit), entries = [];
        const {cursor, batchOf} = this.#open(range);
        try {
            while (entries.length < limit) {
                const batch = batchOf(cursor.handle(), Math.min(limit - entries.length, BATCH_MAX));
                if (batch.length === 0)
                    return {entries, after: undefined};
                entries.push(...batch);
            }
            const after = addon.indexPosition(cursor.handle());
            return {entries, after: batchOf(cursor.handle(), 1).length > 0 ? after : undefined};
        } finally {
            cursor.close();
        }
    }

    drop() {
        check(c.index_drop(this.#session.handle(), this.#number));
    }
}

module.exports = {Container, Index, defineFields};
