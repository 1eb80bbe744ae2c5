// SPDX-License-Identifier: Apache-2.0
// Helpers of the tests of the Node client.
'use strict';

const {spawn} = require('node:child_process');
const {once} = require('node:events');
const {mkdtempSync, rmSync, writeFileSync} = require('node:fs');
const {connect, createServer} = require('node:net');
const {tmpdir} = require('node:os');
const {dirname, join} = require('node:path');

const root = mkdtempSync(join(tmpdir(), 'kiln-'));
process.on('exit', () => rmSync(root, {recursive: true}));
const pathOf = (name) => join(root, name);

// The closed connection reserves the port for a minute, as in tests/cluster/support/ports.py.
async function freeAddress() {
    const server = createServer((socket) => socket.end()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const {port} = server.address();
    await once(connect(port, '127.0.0.1').resume(), 'close');
    await once(server.close(), 'close');
    return `127.0.0.1:${port}`;
}

async function startKilnd(name = 'kilnd', password = '') {
    const address = await freeAddress(), file = pathOf(`${name}.password`);
    writeFileSync(file, password);
    const kilnd = spawn(join(dirname(process.env.KILN_LIBRARY), '../bin/kilnd'),
        ['--new', '--dir', pathOf(name), '--listen', address, '--peer-listen', await freeAddress(),
            ...password ? ['--password-file', file] : []],
        {stdio: 'ignore'});
    const exit = once(kilnd, 'exit');
    return {address, stop: () => kilnd.kill('SIGKILL') && exit};
}

async function all(rows) {
    const list = [];
    for await (const row of rows)
        list.push(row);
    return list;
}

module.exports = {pathOf, freeAddress, startKilnd, all};
