/* SPDX-License-Identifier: Apache-2.0 */
/* tests/support/alone.h -- see alone.c. */
#ifndef TESTS_SUPPORT_ALONE_H
#define TESTS_SUPPORT_ALONE_H

/* Call it once, on the main thread.  It does nothing without TSan. */
void alone_begin(void);

#endif
