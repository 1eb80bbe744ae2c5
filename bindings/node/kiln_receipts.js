// SPDX-License-Identifier: Apache-2.0
// The commits of a database that have no result yet.  The event loop polls one socket for all.
'use strict';

const {Socket} = require('node:net');
const {c, K, scope, check, errorOf} = require('./kiln_native.js');

const RETRY_MS = 1; // between checks while the process has no descriptor for the socket

class Receipts {
    #connection;
    #socket;
    #timer;
    #first; // a list of {receipt, resolve, reject, next}, in the order of their results
    #last;

    constructor(connection) {
        this.#connection = connection;
    }

    // Takes a kiln_receipt, and returns a promise of its result.
    add(receipt) {
        return new Promise((resolve, reject) => {
            const entry = {receipt, resolve, reject, next: undefined};
            if (this.#first !== undefined) {
                this.#last = this.#last.next = entry;
                return;
            }
            this.#first = this.#last = entry;
            this.#listen();
            this.#collect();
        });
    }

    #listen() {
        try {
            this.#socket ??= this.#connect();
            this.#socket.ref();
        } catch {
            this.#timer = setInterval(() => this.#collect(), RETRY_MS);
        }
    }

    #connect() {
        const fd = scope((memory) => {
            const out = memory.word();
            check(c.receipt_descriptor(this.#connection.handle(), out.address));
            return out.read('i32');
        });
        return new Socket({fd, readable: true, writable: false}).on('data', () => this.#collect());
    }

    #collect() {
        for (; this.#first !== undefined; this.#first = this.#first.next) {
            const {receipt, resolve, reject} = this.#first, status = c.receipt_wait(receipt, 0);
            if (status === K.WOULDBLOCK)
                return;
            if (status === K.OK)
                resolve();
            else
                reject(errorOf(status, c.error_last()));
            c.receipt_free(receipt);
        }
        this.#socket?.unref();
        clearInterval(this.#timer);
    }

    // Receipts remain only at the exit.  The library's close then finishes their commits.
    close() {
        this.#socket?.destroy();
        this.#socket = undefined;
    }
}

module.exports = {Receipts};
