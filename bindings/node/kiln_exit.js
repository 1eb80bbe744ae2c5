// SPDX-License-Identifier: Apache-2.0
// What happens to open databases when a process or a worker ends.
//
// A terminated worker runs no more JavaScript, so the library cancels its calls and closes its
// databases (kiln_thread_bind).  koffi aborts the process if an asynchronous call returns to a worker
// that has ended.  So a worker's asynchronous calls run on the library's threads (kiln_thread_call).
'use strict';

const {writeSync} = require('node:fs');
const {Socket} = require('node:net');
const {isMainThread} = require('node:worker_threads');
const {c, K, scope, check, handOver, cancelAtCleanup} = require('./kiln_native.js');

const CALLS = new Map([
    [c.txn_begin_with, K.CALL_BEGIN], [c.txn_commit, K.CALL_COMMIT],
    [c.checkpoint, K.CALL_CHECKPOINT], [c.compact, K.CALL_COMPACT], [c.settle, K.CALL_SETTLE],
    [c.index_wait, K.CALL_INDEX_WAIT], [c.backup, K.CALL_BACKUP], [c.erase, K.CALL_ERASE],
    [c.vacuum, K.CALL_VACUUM],
]);
const REPLY_BYTES = 8;
const running = new Map(); // tag -> resolve
const finishers = [];
let lastTag = 0;
let cancel; // {fd, socket}, from the first open on; only a worker has the socket

function readReplies() {
    const {socket} = cancel;
    for (let reply; (reply = socket.read(REPLY_BYTES))?.length === REPLY_BYTES;) {
        const tag = reply.readUInt32LE(0);
        running.get(tag)(reply.readUInt32LE(4));
        running.delete(tag);
    }
    if (running.size === 0)
        socket.unref();
}

function bindThread() {
    cancel ??= scope((memory) => {
        const out = memory.word();
        check(c.thread_bind(out.address));
        const fd = out.read('i32');
        if (isMainThread)
            return {fd};
        cancelAtCleanup(fd);
        return {fd, socket: new Socket({fd}).on('readable', readReplies).unref()};
    });
}

// Starts a call on another thread.  Returns a promise of its status, or nothing if no thread is free.
function startCall(call, parameters) {
    if (cancel.socket === undefined)
        return handOver(call, parameters);
    const [first, second = 0, third = 0] = parameters, tag = lastTag = (lastTag + 1) >>> 0;
    if (c.thread_call(cancel.fd, CALLS.get(call), tag, first, second, third) !== K.OK)
        return undefined;
    cancel.socket.ref();
    return new Promise((resolve) => running.set(tag, resolve));
}

// Calls `finish` after all listeners of the 'exit' event, which may still use a database.  The newest
// runs first.  Then the long calls are canceled, because the exit waits for the pool.
function onThreadExit(finish) {
    if (finishers.unshift(finish) > 1)
        return;
    const {emit, reallyExit} = process;
    let hasEnded = false;
    const end = () => {
        if (hasEnded)
            return;
        hasEnded = true;
        finishers.forEach((each) => each());
        if (cancel !== undefined)
            writeSync(cancel.fd, '!');
    };
    process.emit = function (event, ...parameters) {
        try {
            return emit.call(this, event, ...parameters);
        } finally {
            if (event === 'exit')
                end();
        }
    };
    // A listener that calls process.exit() never returns to emit.
    process.reallyExit = function (...parameters) {
        end();
        return reallyExit.apply(this, parameters);
    };
}

module.exports = {bindThread, startCall, onThreadExit};
