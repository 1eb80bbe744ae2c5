// SPDX-License-Identifier: Apache-2.0
// Native callbacks that end a client's work when its thread can run no more JavaScript.
'use strict';

const {isMainThread} = require('node:worker_threads');
const koffi = require('koffi');
const {SONAME} = require('./kiln_abi.js');

const loaded = (name) => koffi.load(SONAME.replace('libkiln', name));
let hooks;

/**
 * Makes the long calls of this thread return KILN_CANCELED once a C string is not empty.  The
 * callback is strlen, because koffi cannot call JavaScript in a thread that is being terminated.
 * @param {number} flag  the address of the string
 */
function interruptOn(flag) {
    const library = loaded('libkiln');
    library.func('kiln_interrupt_set', 'void', ['void *', 'uintptr_t'])(
        library.symbol('strlen', 'void *'), flag);
}

/**
 * Has Node close a client if this worker is terminated, so that its directory does not stay locked.
 * Node first joins the worker's own workers, so no call is in flight then.
 * @param {number} address
 * @returns {() => void} a function that removes the hook
 */
function closeAtCleanup(address) {
    if (isMainThread || !koffi.node?.env)
        return () => {};
    const declare = (verb) =>
        koffi.load(null).func(`napi_${verb}_env_cleanup_hook`, 'int', ['void *', 'void *', 'uintptr_t']);
    const {add, remove, close} = hooks ??= {
        add: declare('add'), remove: declare('remove'),
        close: loaded('libkiln-client').symbol('kiln_client_close', 'void *'),
    };
    add(koffi.node.env, close, address);
    return () => remove(koffi.node.env, close, address);
}

module.exports = {interruptOn, closeAtCleanup};
