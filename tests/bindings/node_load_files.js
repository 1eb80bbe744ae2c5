// SPDX-License-Identifier: Apache-2.0
// loadFiles runs the loader of the command.
'use strict';

const assert = require('node:assert/strict');
const {execFileSync} = require('node:child_process');
const fs = require('node:fs');
const {it} = require('node:test');
const kiln = require('kiln');
const {pathOf} = require('./node_support.js');

it('takes the options of the command, and reports progress', async () => {
    const path = pathOf('a.csv'), rejects = pathOf('bad.csv'), seen = [];
    const db = kiln.open(pathOf('shop.db'), {create: true});
    fs.writeFileSync(path, 'n;day\n1;01/02/2025\n2;x;y\n3;02/02/2025\n');
    await assert.rejects(db.loadFiles('t', path), /a\.csv: 0 records .* line 3/);
    await assert.rejects(db.loadFiles('t', path, {myColour: 1}), /no option my-colour/);
    const loaded = await db.loadFiles('t', [path],
        {rejects, dateFormat: 'dmy', sourceColumns: true, replace: false, onProgress: (now) => seen.push(now)});
    assert.deepEqual([loaded.records, loaded.rejected], [2, 1]);
    assert.match(loaded.notes.at(-1), /^refused rows: 1/);
    assert.deepEqual(seen.at(-1), {storing: true, bytesDone: 38, bytesTotal: 38, records: 2});
    assert.match(fs.readFileSync(rejects, 'utf8'), /'2;x;y/);
    await db.close();
});

// The pipe has rows until the load ends, so only the signal can end it.
it('stops at its signal', async () => {
    const path = pathOf('endless'), controller = new AbortController();
    const client = kiln.connect(pathOf('endless.db'));
    await client.create();
    execFileSync('mkfifo', [path]);
    const pipe = fs.openSync(path, 'r+');
    fs.writeSync(pipe, '{"n": 1}\n');
    const timer = setInterval(() => fs.writeSync(pipe, '{"n": 1}\n'), 50);
    const onProgress = ({records}) => records > 0 && controller.abort(new Error('enough'));
    await assert.rejects(client.loadFiles('t', path, {batch: 1, onProgress, signal: controller.signal}), /enough/);
    clearInterval(timer);
    fs.closeSync(pipe);
    await client.close();
});
