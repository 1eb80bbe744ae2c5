// SPDX-License-Identifier: Apache-2.0
// better-sqlite3's function() and aggregate().  addon/addon_functions.c calls the callbacks.
// @ts-check
'use strict';

const {addon, ALL_NUMBERS, BIND_DOUBLES} = require('./kiln_addon.js');
const {functionResult} = require('./kiln_better_values.js');

/** @typedef {InstanceType<typeof import('./kiln_better_engine.js').Engine>} Engine */
/** @typedef {Record<string, unknown>} Options */

const STEP = 1, INVERSE = 2, VALUE = 3, DISCARD = 5; // events; the others are CALL and FINAL
const SCALAR = 0, AGGREGATE = 1, WINDOW = 2;
const SQLITE_DETERMINISTIC = 0x800, SQLITE_DIRECTONLY = 0x80000;
const ARGUMENTS_MAX = 100;

/** @param {Options} options  @param {string} name */
function booleanOption(options, name) {
    const value = name in options ? options[name] : false;
    if (typeof value !== 'boolean')
        throw new TypeError(`Expected the "${name}" option to be a boolean`);
    return value;
}

/** @param {Options} options  @param {string} name */
function functionOption(options, name) {
    const value = options[name] ?? undefined;
    if (value !== undefined && typeof value !== 'function')
        throw new TypeError(`Expected the "${name}" option to be a function`);
    return value;
}

/** @param {unknown} name  @param {unknown} options  @returns {asserts name is string} */
function requireName(name, options) {
    if (typeof name !== 'string')
        throw new TypeError('Expected first argument to be a string');
    if (typeof options !== 'object' || options === null)
        throw new TypeError('Expected second argument to be an options object');
    if (name === '')
        throw new TypeError('User-defined function name cannot be an empty string');
}

/** @param {Function | undefined} callback */
function lengthOf(callback) {
    const length = callback?.length ?? 0;
    if (!Number.isInteger(length) || length < 0)
        throw new TypeError('Expected function.length to be a positive integer');
    return length;
}

/**
 * @param {Engine} engine  @param {string} name  @param {Options} options
 * @param {{kind: number, count: () => number, callback: (event: number, group: number, ...values: unknown[]) => unknown}} definition
 */
function define(engine, name, options, {kind, count, callback}) {
    const safeIntegers = 'safeIntegers' in options ? booleanOption(options, 'safeIntegers') : engine.safeIntegers;
    const flags = (booleanOption(options, 'deterministic') ? SQLITE_DETERMINISTIC : 0) |
        (booleanOption(options, 'directOnly') ? SQLITE_DIRECTONLY : 0);
    const argumentCount = booleanOption(options, 'varargs') ? -1 : count();
    if (argumentCount > ARGUMENTS_MAX)
        throw new RangeError(`User-defined functions cannot have more than ${ARGUMENTS_MAX} arguments`);
    engine.requireFree();
    engine.requireNoIterator(false);
    engine.noteDefinition();
    addon.define(engine.session.address, name, kind, argumentCount, flags,
        BIND_DOUBLES | (safeIntegers ? 0 : ALL_NUMBERS), callback);
}

/** @param {Engine} engine  @param {unknown} name  @param {Options} options  @param {unknown} work */
function defineFunction(engine, name, options, work) {
    if (typeof name === 'string' && typeof work !== 'function')
        throw new TypeError('Expected last argument to be a function');
    requireName(name, options);
    const call = /** @type {Function} */ (work), what = `User-defined function ${name}()`;
    define(engine, name, options, {
        kind: SCALAR, count: () => lengthOf(call),
        callback: (_event, _group, ...values) => functionResult(call(...values), what),
    });
}

/** @param {Engine} engine  @param {unknown} name  @param {Options} options */
function defineAggregate(engine, name, options) {
    requireName(name, options);
    const start = 'start' in options ? options.start : null, step = functionOption(options, 'step');
    if (step === undefined)
        throw new TypeError('Missing required option "step"');
    const inverse = functionOption(options, 'inverse'), result = functionOption(options, 'result');
    /** @type {Map<number, unknown>} the accumulator of each group */
    const totals = new Map();
    const what = `User-defined function ${name}()`;

    /** @param {number} event  @param {number} group  @param {unknown[]} values */
    const callback = (event, group, ...values) => {
        if (event === DISCARD)
            return totals.delete(group);
        if (!totals.has(group))
            totals.set(group, typeof start === 'function' ? start() : start);
        const total = totals.get(group);
        if (event === STEP || event === INVERSE) {
            const next = (event === STEP ? step : inverse)?.(total, ...values);
            return next === undefined || totals.set(group, next); // without a result it was changed in place
        }
        if (event !== VALUE)
            totals.delete(group);
        return functionResult(result ? result(total) : total, what);
    };
    define(engine, name, options, {
        kind: inverse ? WINDOW : AGGREGATE, count: () => Math.max(lengthOf(step), lengthOf(inverse), 1) - 1, callback,
    });
}

module.exports = {defineFunction, defineAggregate, booleanOption};
