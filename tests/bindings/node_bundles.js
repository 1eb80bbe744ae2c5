// SPDX-License-Identifier: Apache-2.0
// Programs that esbuild has bundled, with koffi left external.
'use strict';

const assert = require('node:assert/strict');
const {execFileSync} = require('node:child_process');
const {mkdirSync, symlinkSync, writeFileSync} = require('node:fs');
const {dirname} = require('node:path');
const {test} = require('node:test');
const {buildSync} = require('esbuild');
const {pathOf} = require('./node_support.js');

const PROGRAM = `import kiln from 'kiln';
    import Database from 'kiln/better-sqlite3';
    const db = kiln.open('db', {create: true}), client = kiln.connect('db');
    db.sql('CREATE TABLE t(a); INSERT INTO t VALUES (7)');
    db.close();
    client.sql('SELECT a FROM t').then(([{a}]) => console.log(a, new Database('db').prepare('SELECT a FROM t').pluck().get()));`;
const REQUIRE = "import {createRequire} from 'node:module'; const require = createRequire(import.meta.url);";
const {KILN_LIBRARY, ...WITHOUT_LIBRARY} = process.env;

// Each puts the native files somewhere, and returns the environment.
const PLACES = {
    'KILN_LIBRARY': () => process.env,
    'a folder beside it': (folder) => symlinkSync(dirname(KILN_LIBRARY), `${folder}/native`) ?? WITHOUT_LIBRARY,
    'the installed package'(folder) {
        mkdirSync(`${folder}/node_modules/kiln-db`, {recursive: true});
        writeFileSync(`${folder}/package.json`, '{}'); // inside kiln's own tree, the name would mean that tree
        writeFileSync(`${folder}/node_modules/kiln-db/index.js`, '');
        symlinkSync(dirname(KILN_LIBRARY), `${folder}/node_modules/kiln-db/native`);
        return WITHOUT_LIBRARY;
    },
};

for (const format of ['cjs', 'esm']) {
    for (const [name, place] of Object.entries(PLACES)) {
        test(`a bundle as ${format} finds the library through ${name}`, () => {
            const folder = pathOf(`${format} ${name}`), outfile = `${folder}/bundle.${format === 'esm' ? 'mjs' : 'js'}`;
            const {warnings} = buildSync({
                stdin: {contents: PROGRAM, resolveDir: process.cwd()}, nodePaths: process.env.NODE_PATH.split(':'),
                bundle: true, minify: true, platform: 'node', external: ['koffi'], format, outfile,
                banner: {js: format === 'esm' ? REQUIRE : ''},
            });
            assert.deepEqual(warnings, []);
            const options = {cwd: folder, env: place(folder), encoding: 'utf8', timeout: 120000};
            assert.equal(execFileSync(process.execPath, [outfile], options), '7n 7\n');
        });
    }
}
