// SPDX-License-Identifier: Apache-2.0
// The compression of a collection or a container.
'use strict';

const {K, scope, check, known} = require('./kiln_native.js');

// 'OFF', 'ON' or 'RETRAIN'.
function compressionMode(enabled = true, options = {}) {
    const {retrain} = known(options, ['retrain']);
    if (typeof enabled !== 'boolean')
        throw new TypeError('compression is turned on or off with a boolean');
    if (retrain && !enabled)
        throw new TypeError('compression cannot be retrained and turned off');
    return retrain ? 'RETRAIN' : enabled ? 'ON' : 'OFF';
}

const nativeMode = (enabled, options) => K[`COMPRESS_${compressionMode(enabled, options)}`];

// `call` gets the kind of measurement, and the address of a kiln_compression_info.
function measure(call, options = {}) {
    const {exact} = known(options, ['exact']);
    return scope((memory) => {
        const info = memory.sized('kiln_compression_info');
        check(call(exact ? K.MEASURE_ALL : K.MEASURE_SAMPLE, info.address));
        const {enabled, pending, ...sizes} = info.numbers();
        const stored = Number(sizes.storedSpaceBytes);
        const ratio = stored === 0 ? 1 : Number(sizes.plainSpaceBytes) / stored;
        return {enabled: enabled !== 0, pending: pending !== 0, ...sizes, ratio};
    });
}

module.exports = {compressionMode, nativeMode, measure};
