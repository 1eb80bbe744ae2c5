// SPDX-License-Identifier: Apache-2.0
// Passes paths and options to the loader of the kiln command, which knows and checks them.
'use strict';

const {fileURLToPath} = require('node:url');
const {addon} = require('./kiln_addon.js');
const {OPERATIONS} = require('./kiln_client_link.js');

const POLL_MS = 100;
let lastNumber = 0; // of a load, by which LOAD_POLL finds its job

function text(value, what) {
    const string = value instanceof URL ? fileURLToPath(value) : value;
    if (typeof string !== 'string' || string.includes('\0'))
        throw new TypeError(`${what} must be a string without a zero byte`);
    return string;
}

function optionWord([camelName, value]) {
    const name = camelName.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    if (value === true)
        return name;
    return `${name}=${typeof value === 'number' || typeof value === 'bigint' ? value : text(value, camelName)}`;
}

async function loadFiles(link, container, paths, {onProgress, signal, timeoutMs, ...options}, callOptions) {
    const files = [paths].flat().map((path) => text(path, 'a path'));
    const words = Object.entries(options).filter(([, value]) => (value ?? false) !== false).map(optionWord);
    const number = ++lastNumber;
    const values = [number, files.length, text(container, 'the container'), ...files, ...words];
    const failures = []; // the first is thrown in place of the result
    const report = ([storing, bytesDone, bytesTotal, records]) => {
        try {
            onProgress?.({storing: Boolean(storing), bytesDone, bytesTotal, records});
        } catch (error) {
            failures.push(error);
        }
    };
    const poll = () => {
        const stops = failures.length > 0 || Boolean(signal?.aborted);
        const progress = addon.client(OPERATIONS.LOAD_POLL, 0, 0, 0, [number, Number(stops)]);
        if (progress && !stops)
            report(progress);
    };
    signal?.throwIfAborted();
    const request = {operation: OPERATIONS.LOAD_FILES, values, options: callOptions({timeoutMs}), writes: true};
    const timer = setInterval(poll, POLL_MS);
    try {
        const [records, rejected, notes, progress] = await link.call(request);
        if (failures.length === 0)
            report(progress);
        if (failures.length > 0)
            throw failures[0];
        return {records, rejected, notes: notes.split('\n').filter(Boolean).map((line) => line.replace(/^note: /, ''))};
    } catch (error) {
        if (failures.length > 0)
            throw failures[0];
        signal?.throwIfAborted();
        throw error;
    } finally {
        clearInterval(timer);
    }
}

module.exports = {loadFiles};
