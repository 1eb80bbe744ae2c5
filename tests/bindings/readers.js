// SPDX-License-Identifier: Apache-2.0
// For test_readers.sh: read the database "db" through each interface.
'use strict';
const assert = require('node:assert/strict');
const kiln = require('../../bindings/node/kiln.js');
const Database = require('../../bindings/node/kiln_better_sqlite3.js');

const state = process.argv[2];
const secret = state.includes('encrypted') ? {keyFile: 'key'} : undefined;
const SELECT = 'SELECT x FROM t', INSERT = 'INSERT INTO t(x) VALUES (1)';

const interfaces = {
    database() {
        const db = kiln.open('db', {shared: true, create: true, secret});
        return [db, (text) => [...db.sql(text)]];
    },
    asynchronous() {
        const db = kiln.open('db', {shared: true, secret});
        return [db, (text) => db.sqlAsync(text)];
    },
    client() {
        const db = kiln.connect('db', {secret});
        return [db, (text) => db.sql(text)];
    },
    compatible() {
        const db = new Database('db', {kiln: {secret}});
        return [db, (text) => text === SELECT ? db.prepare(text).all() : db.prepare(text).run()];
    },
};

async function main() {
    for (const [name, open] of Object.entries(interfaces)) {
        try {
            const [db, run] = open();
            assert.deepEqual([...await run(SELECT)].map((row) => Number(row.x)), [42]);
            if (state.includes('denied'))
                await assert.rejects(async () => run(INSERT), /no write permission/);
            await db.close();
        } catch (error) {
            console.log(name, error);
            process.exitCode = 1;
        }
    }
}

main();
