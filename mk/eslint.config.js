// SPDX-License-Identifier: Apache-2.0
// mk/eslint.config.js -- ESLint's recommended rules, for Node.
'use strict';

const js = require('@eslint/js');
const globals = require('globals');

module.exports = [
  js.configs.recommended,
  { languageOptions: { globals: globals.node } },
  { files: ['**/*.js'], languageOptions: { sourceType: 'commonjs' } },
];
