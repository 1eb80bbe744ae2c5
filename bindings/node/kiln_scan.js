// SPDX-License-Identifier: Apache-2.0
// Loops over the cursors of collections, containers and indexes.
// @ts-check
'use strict';

const {integer} = require('./kiln_native.js');

const SCAN_REVERSE = 1, SCAN_KEYS = 2, SCAN_RECORDS = 4; // as in addon.h
const BATCH_FIRST = 16, BATCH_MAX = 1024;

/** @param {unknown} limit */
const limitOf = (limit) => limit === undefined ? Infinity : Number(integer(limit, 'the limit'));

/**
 * Runs a generator up to a first, empty yield.  Before that it takes its arguments, which the program
 * may change once it has the loop.
 * @template {Generator} G  @param {G} loop
 */
function begun(loop) {
    loop.next();
    return loop;
}

/**
 * A writer takes one entry at a time, so that its loop sees its own changes.
 * @template T  @param {{writes: boolean, handle: () => number}} session  @param {{handle: () => number, close: () => unknown}} cursor
 * @param {number} limit  @param {(cursor: number, wanted: number) => T[]} batchOf  it is empty at the end
 */
function* entriesOf(session, cursor, limit, batchOf) {
    try {
        yield;
        for (let left = limit, most = BATCH_FIRST; left > 0; most = Math.min(4 * most, BATCH_MAX)) {
            const batch = batchOf(cursor.handle(), session.writes ? 1 : Math.min(most, left));
            if (batch.length === 0)
                return;
            left -= batch.length;
            for (let i = 0; i < batch.length; i++) {
                session.handle();
                yield batch[i];
            }
        }
    } finally {
        cursor.close();
    }
}

/** The loop closes the cursor.  @type {typeof entriesOf} */
const scan = (session, cursor, limit, batchOf) => begun(entriesOf(session, cursor, limit, batchOf));

module.exports = {scan, begun, limitOf, SCAN_REVERSE, SCAN_KEYS, SCAN_RECORDS, BATCH_MAX};
