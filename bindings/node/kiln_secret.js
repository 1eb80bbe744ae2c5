// SPDX-License-Identifier: Apache-2.0
// The secret of an encrypted database.  No message may contain a key or a passphrase.
'use strict';

const {resolve} = require('node:path');
const {K, known, isUint8Array, addressOfFunction} = require('./kiln_native.js');

const KINDS = ['keyFile', 'key', 'passphrase'];
const CHAIN_MAX = 8; // as in kiln_encryption.h

const isText = (value) => typeof value === 'string' && value !== '' && !value.includes('\0');

// A checked copy for later use: its paths are absolute, and its functions are called.
function plainSecret(secret, count = 1) {
    if (secret === undefined)
        return undefined;
    if (typeof secret !== 'object' || secret === null || isUint8Array(secret))
        throw new TypeError('a secret must be an object, such as {keyFile} or {passphrase}');
    if (count > CHAIN_MAX)
        throw new RangeError(`a secret has over ${CHAIN_MAX - 1} fallbacks`);
    const {keyFile, key, passphrase, fallback} = known(secret, [...KINDS, 'fallback']);
    if ([keyFile, key, passphrase].filter((value) => value !== undefined).length !== 1)
        throw new TypeError(`a secret needs exactly one of ${KINDS.join(', ')}`);
    if (key === undefined && !isText(keyFile ?? passphrase))
        throw new TypeError('keyFile and passphrase must be strings, not empty and without NUL characters');
    const bytes = typeof key === 'function' ? key() : key;
    if (key !== undefined && !(isUint8Array(bytes) && bytes.length === K.SECRET_KEY_BYTES))
        throw new TypeError(`a key must be a Buffer of ${K.SECRET_KEY_BYTES} bytes`);
    return {
        keyFile: keyFile && resolve(keyFile), key: bytes && new Uint8Array(bytes), passphrase,
        fallback: plainSecret(fallback, count + 1),
    };
}

function chainOf(memory, secret) {
    if (secret === undefined)
        return 0;
    const native = memory.sized('kiln_secret', {fallback: chainOf(memory, secret.fallback)});
    if (secret.key !== undefined) {
        const context = memory.secret(secret.key, 'a key').address;
        secret.key.fill(0);
        return native.set({callback: addressOfFunction('kiln_secret_key_copy'), context}).address;
    }
    if (secret.keyFile !== undefined)
        return native.set({key_file: memory.name(secret.keyFile, 'a path')}).address;
    return native.set({passphrase: memory.secret(`${secret.passphrase}\0`).address}).address;
}

// The address of a kiln_secret, or 0.  The end of the memory's scope erases it, and so does `erase`.
const nativeSecret = (memory, secret) => chainOf(memory, plainSecret(secret));

module.exports = {plainSecret, nativeSecret};
