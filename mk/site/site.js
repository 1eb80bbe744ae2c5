// SPDX-License-Identifier: Apache-2.0
// Choosing a language in one group of tabs chooses it in all groups of the page.
/* global document */
'use strict';

const labels = [...document.querySelectorAll('label')].filter((label) => label.closest('.tabbed-labels'));
for (const chosen of labels) {
    chosen.addEventListener('click', () => {
        for (const label of labels.filter((other) => other.textContent === chosen.textContent))
            /** @type {HTMLInputElement} */ (label.control).checked = true;
    });
}
