// SPDX-License-Identifier: Apache-2.0
// What happens to open databases when a process or a worker ends.
//
// A terminated worker runs no more JavaScript, so the library closes its databases when its thread
// exits (kiln_thread_bind).  Before that, Node waits for the worker's calls in libuv's pool.  It
// closes the worker's sockets first, and the closing of the cancel socket ends those calls.
'use strict';

const {writeSync} = require('node:fs');
const {Socket} = require('node:net');
const {c, scope, check} = require('./kiln_native.js');

let cancel; // {fd, socket}, from the first open on

function bindThread() {
    cancel ??= scope((memory) => {
        const out = memory.word();
        check(c.thread_bind(out.address));
        const fd = out.read('i32');
        return {fd, socket: new Socket({fd, readable: false}).unref()};
    });
}

// Calls `finish` after all listeners of the 'exit' event, which may still use a database.  Then it
// cancels the long calls, because the exit waits for the pool.
function onThreadExit(finish) {
    const {emit, reallyExit} = process;
    const end = () => {
        if (cancel === undefined || cancel.sent)
            return;
        cancel.sent = true;
        finish();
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

module.exports = {bindThread, onThreadExit};
