// SPDX-License-Identifier: Apache-2.0
// The settings of the change feed.
// @ts-check
'use strict';

const {K, integer, known} = require('./kiln_native.js');

/** @param {unknown} enabled  @param {object} options  @returns {'OFF' | 'ON' | 'OLD'} */
function feedMode(enabled = true, options = {}) {
    const {old} = known(options, ['old']);
    if (typeof enabled !== 'boolean')
        throw new TypeError('a feed is turned on or off with a boolean');
    if (old && !enabled)
        throw new TypeError('a feed that is turned off cannot keep old values');
    return old ? 'OLD' : enabled ? 'ON' : 'OFF';
}

/** @param {unknown} enabled  @param {object} [options] */
const nativeFeedMode = (enabled, options) => K[`FEED_${feedMode(enabled, options)}`];

/** The arguments of kiln_feed_keep.  @param {object} limits */
function feedLimits(limits) {
    known(limits, ['seconds', 'bytes']);
    return ['seconds', 'bytes'].map((name) => {
        const limit = Reflect.get(limits, name);
        if (limit !== undefined && Number(integer(limit, name)) === 0)
            throw new RangeError(`${name} must be above zero; omit it to keep the present limit`);
        return limit ?? 0;
    });
}

module.exports = {feedMode, nativeFeedMode, feedLimits};
