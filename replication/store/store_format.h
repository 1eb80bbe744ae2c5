/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replication/store/store_format.h -- what a store keeps in a kiln database beside its user's
 * collections (docs/internals/format.md).  Frozen.
 *
 * The engine has no empty key.  The value of a collection's empty key is therefore an item of the
 * collection STORE_EMPTY_KEYS, which is made with the first of them.  The item's key:
 *
 *     OFFSET SIZE FIELD MEANING
 *     0      4    coll  the number of the collection, little-endian
 */
#ifndef REPLICATION_STORE_FORMAT_H
#define REPLICATION_STORE_FORMAT_H

#define STORE_EMPTY_KEYS "store.empty-keys"
#define STORE_EMPTY_KEY_BYTES 4

#endif
