// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"sync/atomic"
	"unsafe"
)

// Limits in bytes. A key has at least one byte, and a value may be empty.
const (
	MaxKeySize   = C.KILN_KEY_MAX
	MaxValueSize = C.KILN_VALUE_MAX
)

// Collection is a named set of keys with values, in the order of [bytes.Compare]. It is valid until
// its transaction ends.
type Collection struct {
	tx *Tx
	id C.kiln_coll
}

// Collection returns the collection with this name, or [ErrNotFound].
func (tx *Tx) Collection(name string) (*Collection, error) {
	return tx.openCollection(name, 0)
}

// CreateCollection creates a collection, or returns [ErrExists]. A name has 1 to 255 bytes.
func (tx *Tx) CreateCollection(name string) (*Collection, error) {
	return tx.openCollection(name, C.KILN_COLL_CREATE|C.KILN_COLL_EXCLUSIVE)
}

// CreateCollectionIfNotExists returns the collection with this name, which it creates if necessary.
func (tx *Tx) CreateCollectionIfNotExists(name string) (*Collection, error) {
	return tx.openCollection(name, C.KILN_COLL_CREATE)
}

func (tx *Tx) openCollection(name string, flags C.uint32_t) (*Collection, error) {
	nativeName, err := terminated("collection's name", name)
	if err != nil {
		return nil, err
	}
	c := &Collection{tx: tx}
	err = tx.shortCall(func() C.struct_go_result {
		return C.go_coll_open(tx.handle, pointer(nativeName), flags, &c.id)
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Collections returns the names of all collections, in the order of their creation.
func (tx *Tx) Collections() ([]string, error) {
	if err := tx.enter(); err != nil {
		return nil, err
	}
	defer tx.leave()
	var names []string
	var id C.kiln_coll
	name := make([]byte, C.KILN_COLLECTION_NAME_MAX+1)
	for {
		result := C.go_coll_next(tx.handle, &id, pointer(name), length(name))
		if err := errorOf(result); result.status == C.KILN_NOTFOUND {
			return names, nil
		} else if err != nil {
			return nil, err
		}
		names = append(names, C.GoString(pointer(name)))
	}
}

var errNoCollection = errorf(ErrInvalid, "the collection is nil: check the error of Tx.Collection")

func (c *Collection) enter() error {
	if c == nil {
		return errNoCollection
	}
	return c.tx.enter()
}

func (c *Collection) changes() *atomic.Uint32 { return &c.tx.changes[c.id%changeSlots] }

// noteWrite comes before each change, with the transaction's mutex.
func (c *Collection) noteWrite() {
	c.tx.wrote = true
	if len(c.tx.cursors) > 0 {
		c.changes().Add(1)
	}
}

func (c *Collection) read(function func(*C.kiln_txn) C.struct_go_result) error {
	if err := c.enter(); err != nil {
		return err
	}
	defer c.tx.leave()
	return errorOf(function(c.tx.handle))
}

func (c *Collection) write(function func(*C.kiln_txn) C.struct_go_result) error {
	if err := c.enter(); err != nil {
		return err
	}
	defer c.tx.leave()
	c.noteWrite()
	return errorOf(function(c.tx.handle))
}

// Get returns a copy of a key's value, or [ErrNotFound]. An empty value is not nil.
func (c *Collection) Get(key []byte) ([]byte, error) {
	value, err := c.AppendValue([]byte{}, key)
	if err != nil {
		return nil, err
	}
	return value, nil
}

// AppendValue is [Collection.Get] for a caller that reuses a buffer. It appends the value, and
// returns the extended buffer.
func (c *Collection) AppendValue(buffer, key []byte) ([]byte, error) {
	if err := c.enter(); err != nil {
		return buffer, err
	}
	defer c.tx.leave()
	found := C.go_get(c.tx.handle, c.id, pointer(key), length(key))
	if err := errorOf(found.result); found.result.status == C.KILN_TOOBIG {
		return c.appendLarge(buffer, key)
	} else if err != nil {
		return buffer, err
	}
	return append(buffer, unsafe.Slice((*byte)(found.value.data), found.value.size)...), nil
}

// appendLarge reads a value that is too large to be borrowed.
func (c *Collection) appendLarge(buffer, key []byte) ([]byte, error) {
	var size C.uint64_t
	err := errorOf(C.go_value_size(c.tx.handle, c.id, pointer(key), length(key), &size))
	if err != nil {
		return buffer, err
	}
	extended := append(buffer, make([]byte, size)...)
	if _, err := c.readPiece(key, 0, extended[len(buffer):]); err != nil {
		return buffer, err
	}
	return extended, nil
}

// Put sets the value of a key.
func (c *Collection) Put(key, value []byte) error { return c.put(key, value, C.KILN_PUT_REPLACE) }

// Insert adds a key, or returns [ErrExists].
func (c *Collection) Insert(key, value []byte) error { return c.put(key, value, C.KILN_PUT_INSERT) }

func (c *Collection) put(key, value []byte, flags C.uint32_t) error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_put(txn, c.id, pointer(key), length(key), pointer(value), length(value), flags)
	})
}

// Delete deletes a key. An absent key is no error.
func (c *Collection) Delete(key []byte) error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_delete_blind(txn, c.id, pointer(key), length(key))
	})
}

// DeleteRange deletes the keys from start up to, but not including, end. A nil bound is open. The
// time does not grow with the range.
func (c *Collection) DeleteRange(start, end []byte) error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_delete_range(txn, c.id, pointer(start), length(start), pointer(end), length(end))
	})
}

// CompareAndSwap sets a key's value if that equals old, and otherwise returns [ErrConflict]. For
// both values, nil means that the key is absent.
func (c *Collection) CompareAndSwap(key, old, value []byte) error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_compare_swap(txn, c.id, pointer(key), length(key), pointer(old), length(old),
			pointer(value), length(value))
	})
}

// Add adds to a counter, and returns the sum. A counter is a little-endian int64, and an absent key
// counts as 0.
func (c *Collection) Add(key []byte, delta int64) (int64, error) {
	var sum C.int64_t
	err := c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_counter_add(txn, c.id, pointer(key), length(key), C.int64_t(delta), &sum)
	})
	return int64(sum), err
}

// Count returns the number of keys.
func (c *Collection) Count() (uint64, error) {
	var count C.uint64_t
	err := c.read(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_coll_count(txn, c.id, &count)
	})
	return uint64(count), err
}

// Clear deletes all keys.
func (c *Collection) Clear() error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result { return C.go_coll_clear(txn, c.id) })
}

// Drop deletes the collection with its keys.
func (c *Collection) Drop() error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result { return C.go_coll_drop(txn, c.id) })
}

// Rename gives the collection another name, or returns [ErrExists].
func (c *Collection) Rename(name string) error {
	nativeName, err := terminated("collection's name", name)
	if err != nil {
		return err
	}
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_coll_rename(txn, c.id, pointer(nativeName))
	})
}

// SetCompression turns the compression of values on or off. After the commit, a task converts the
// existing values; [DB.WaitForTasks] waits for it. All other calls take and return plain values.
func (c *Collection) SetCompression(on bool) error {
	var mode C.uint32_t = C.KILN_COMPRESS_OFF
	if on {
		mode = C.KILN_COMPRESS_ON
	}
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_coll_compress(txn, c.id, mode)
	})
}
