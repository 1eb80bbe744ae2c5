// SPDX-License-Identifier: Apache-2.0
// The cursors of a client's query() and search().  The contracts are in kiln.d.ts.
'use strict';

const {OPERATIONS} = require('./kiln_client_link.js');

/** @typedef {import('./kiln_client_link.js').Link} Link */
/** @typedef {ReturnType<Link['own']>} Handle */

const PIECE_ROWS = 100; // between checks of the time
const KEEP_MS = 10000;

/**
 * The rows of a page that is not the last.  A slow loop over them keeps the cursor alive.
 * @template T  @param {T[]} rows  @param {Link} link  @param {Handle | undefined} handle
 */
async function* pieces(rows, link, handle) {
    let dueMs = performance.now() + KEEP_MS;
    for (let start = 0; start < rows.length; start += PIECE_ROWS) {
        if (performance.now() >= dueMs) {
            await link.call({operation: OPERATIONS.KEEP, handle});
            dueMs = performance.now() + KEEP_MS;
        }
        yield rows.slice(start, start + PIECE_ROWS);
    }
}

// A generator that is collected runs no `finally`.
const dropped = new FinalizationRegistry((/** @type {{handle?: Handle}} */ cursor) => cursor.handle?.close());

/**
 * All rows of one operation.  The first step chooses the state.
 * @template T  @param {Link} link  @param {(row: Uint8Array) => T} read
 * @param {() => {values: unknown[], options: any}} requestOf  its errors are those of the first step
 */
function readRows(link, requestOf, read) {
    /** @type {{handle?: Handle}} */
    const cursor = {};
    const adopt = (/** @type {any[]} */ page) => {
        cursor.handle = page[2] === 0 ? undefined : link.own(page[2]);
        return page;
    };
    const generator = (async function* () {
        try {
            let [rows, more] = await link.call({...requestOf(), operation: OPERATIONS.ROWS_OPEN, adopt});
            while (more) {
                for await (const piece of pieces(rows, link, cursor.handle))
                    yield* piece.map(read);
                [rows, more] = await link.call({operation: OPERATIONS.ROWS_NEXT, handle: cursor.handle});
            }
            cursor.handle?.close();
            yield* rows.map(read);
        } finally {
            cursor.handle?.close();
        }
    })();
    dropped.register(generator, cursor);
    return generator;
}

module.exports = {pieces, readRows};
