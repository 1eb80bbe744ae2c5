/* SPDX-License-Identifier: Apache-2.0 */
/*
 * engine/maintain/packing_format.h -- the packing note, one byte of the file "lock".
 *
 * It says that a close has left the data file unpacked for the sake of another process.  It is a
 * hint: it is never synced, and any other value or a shorter file means PACKING_DONE.
 */
#ifndef ENGINE_PACKING_FORMAT_H
#define ENGINE_PACKING_FORMAT_H

enum { PACKING_NOTE_AT = 512 }; /* in a sector of its own */

enum packing_note {
    PACKING_DONE = 0,
    PACKING_BY_CLOSE = 1, /* the next close does it, unless an idle owner has done it by then */
    PACKING_BY_IDLE = 2,  /* that close has yielded too, so short-lived processes stop trying */
};

#endif
