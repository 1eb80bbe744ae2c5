// SPDX-License-Identifier: Apache-2.0
// Rows from the flat arrays of values that the addon returns.
//
// V8 creates an object literal several times as fast as it adds properties by computed names.  So
// each list of names gets a generated function.  The names appear in it only as JSON strings.
// @ts-check
'use strict';

/** @typedef {import('./kiln_addon.js').Value} Value */
/** @typedef {(values: Value[], at: number) => any} RowOf  the row whose first value is at `at` */

const GENERATED_MAX = 1024;
/** @type {Map<string, RowOf>} */
const generated = new Map();

/** The source of an object.  @param {string[]} names  @param {(index: number) => string} valueOf */
function objectLiteral(names, valueOf) {
    // Without brackets, "__proto__" would set the prototype.
    return `{${names.map((name, i) => `${name === '__proto__' ? '["__proto__"]' : JSON.stringify(name)}: ${valueOf(i)}`)}}`;
}

/** @param {string[]} names  @returns {RowOf} */
function generate(names) {
    try {
        return /** @type {RowOf} */ (new Function('values', 'at', `return ${objectLiteral(names, (i) => `values[at + ${i}]`)};`));
    } catch { // --disallow-code-generation-from-strings
        return (values, at) => Object.fromEntries(names.map((name, i) => [name, values[at + i]]));
    }
}

/** Rows as objects.  A repeated name has its last value.  @param {string[]} names */
function objectRows(names) {
    const key = `${names.length} ${names.join('\0')}`;
    let rowOf = generated.get(key);
    if (rowOf === undefined) {
        if (generated.size === GENERATED_MAX)
            generated.clear();
        generated.set(key, rowOf = generate(names));
    }
    return rowOf;
}

/**
 * @param {unknown[]} rows
 * @param {Value[] | undefined} values
 * @param {number} width
 * @param {RowOf} rowOf
 */
function appendRows(rows, values, width, rowOf) {
    for (let at = 0; values !== undefined && at < values.length; at += width)
        rows.push(rowOf(values, at));
    return rows;
}

module.exports = {objectLiteral, objectRows, appendRows};
