// SPDX-License-Identifier: Apache-2.0
// Finds the package's native files, also from a program that a bundler has made one file.
// @ts-check
'use strict';

const {existsSync, realpathSync} = require('node:fs');
const {createRequire} = require('node:module');
const {dirname, join} = require('node:path');

// A bundle in the format of ES modules has no __dirname.
function ownFolder() {
    if (typeof __dirname === 'string')
        return __dirname;
    return process.argv[1] && existsSync(process.argv[1]) ? dirname(realpathSync(process.argv[1])) : process.cwd();
}

/** The folder `native` beside this code.  For a bundle, also that of the package in node_modules. */
function packagedFolders() {
    const here = ownFolder(), folders = [join(here, 'native')];
    for (const name of existsSync(join(here, 'kiln_folders.js')) ? [] : ['kiln-db', 'kiln']) {
        try {
            folders.push(join(dirname(createRequire(join(here, 'bundle.js')).resolve(name)), 'native'));
        } catch {
            // It is not installed under this name.
        }
    }
    return folders.filter(existsSync);
}

module.exports = {packagedFolders};
