// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"sync"
	"sync/atomic"
)

// Range selects the keys of a scan. The zero value selects all, in ascending order.
type Range struct {
	Start    []byte // the lowest key; nil: open
	End      []byte // all keys are below it, in either direction; nil: open
	Prefix   []byte // instead of Start and End: the keys that begin with it
	Reverse  bool   // descending order
	KeysOnly bool   // do not read values: each is empty
}

// Batches start small and grow, so that a scan that stops early reads little.
const (
	batchEntriesMin = 4
	batchEntriesMax = 512
	batchBytes      = 32 << 10
)

// A batch holds copies of entries. Key i runs from offsets[2*i] to offsets[2*i+1], and its value
// from there to offsets[2*i+2].
type batch struct {
	bytes   []byte
	offsets [2*batchEntriesMax + 1]C.size_t
}

var batches = sync.Pool{New: func() any { return &batch{bytes: make([]byte, batchBytes)} }}

// Iterator steps through a range. It reads entries from C in batches.
//
//	entries := collection.Iterator(kiln.Range{Prefix: []byte("2025-")})
//	defer entries.Close()
//	for entries.Next() {
//		use(entries.Key(), entries.Value())
//	}
//	return entries.Err()
//
// The transaction may change the collection meanwhile. Each step then gives the key that now
// follows the previous one.
type Iterator struct {
	batch    *batch
	at, last int            // in offsets: of the present entry, and of the batch's last one
	changes  *atomic.Uint32 // the collection's counter
	seen     uint32         // its value when the batch was read

	tx      *Tx
	cursor  *C.kiln_cursor // nil after the end; the transaction's end frees it too
	reverse bool
	flags   C.uint32_t
	wanted  int // entries of the next batch
	err     error
}

// Iterator returns an iterator that stands before the range's first entry. [Iterator.Err] reports
// an invalid range.
func (c *Collection) Iterator(r Range) *Iterator {
	it := &Iterator{reverse: r.Reverse, wanted: batchEntriesMin}
	if r.KeysOnly {
		it.flags = C.KILN_ENTRIES_KEYS
	}
	if it.err = it.open(c, r); it.err != nil {
		it.Close()
	}
	return it
}

func (it *Iterator) open(c *Collection, r Range) error {
	if r.Prefix != nil && (r.Start != nil || r.End != nil) {
		return errorf(ErrInvalid, "a range has either a Prefix, or a Start and an End")
	}
	if err := c.enter(); err != nil {
		return err
	}
	tx := c.tx
	defer tx.leave()
	var cursor *C.kiln_cursor
	if err := errorOf(C.go_cursor_open(tx.handle, c.id, &cursor)); err != nil {
		return err
	}
	if tx.cursors == nil {
		tx.cursors = map[*C.kiln_cursor]struct{}{}
	}
	tx.cursors[cursor] = struct{}{}
	it.tx, it.cursor, it.changes = tx, cursor, c.changes()
	if r.Prefix != nil {
		return errorOf(C.go_cursor_prefix(cursor, pointer(r.Prefix), length(r.Prefix)))
	}
	return errorOf(C.go_cursor_bounds(cursor, pointer(r.Start), length(r.Start),
		pointer(r.End), length(r.End)))
}

// Next moves to the next entry. At the end or after an error it closes the iterator, and returns
// false.
func (it *Iterator) Next() bool {
	if it.at < it.last && it.changes.Load() == it.seen {
		it.at += 2
		return true
	}
	return it.nextBatch()
}

func (it *Iterator) nextBatch() bool {
	if it.tx == nil {
		return false
	}
	if it.err = it.tx.ctx.Err(); it.err == nil {
		it.err = it.fill()
	}
	if it.err == nil {
		return true
	}
	if it.err == error(ErrNotFound) {
		it.err = nil
	}
	it.Close()
	return false
}

// fill reads a batch, and moves to its first entry. At the range's end it returns ErrNotFound.
func (it *Iterator) fill() error {
	tx := it.tx
	if err := tx.enter(); err != nil {
		return err
	}
	defer tx.leave()
	if it.cursor == nil {
		return ErrNotFound
	}
	var after []byte
	if it.batch == nil {
		it.batch = batches.Get().(*batch)
	} else if it.changes.Load() != it.seen {
		after = append(after, it.Key()...)
		it.wanted = 1
	}
	it.seen = it.changes.Load()
	for b := it.batch; ; {
		scanned := C.go_scan(it.cursor, C.bool(it.reverse), it.flags, pointer(after), length(after),
			pointer(b.bytes), length(b.bytes), &b.offsets[0], C.size_t(it.wanted))
		if err := errorOf(scanned.result); scanned.result.status == C.KILN_TRUNCATED {
			b.bytes = make([]byte, scanned.bytes_needed+scanned.bytes_needed/4)
			continue
		} else if err != nil {
			return err
		}
		it.at, it.last = 0, 2*(int(scanned.count)-1)
		if it.wanted < batchEntriesMax {
			it.wanted *= 2
		}
		return nil
	}
}

// Key returns the present key, or nil if there is none. It is valid until the next call of Next or
// Close, so copy it to keep it.
func (it *Iterator) Key() []byte { return it.slice(it.at) }

// Value returns the present value, which is valid as long as the key.
func (it *Iterator) Value() []byte { return it.slice(it.at + 1) }

func (it *Iterator) slice(index int) []byte {
	b := it.batch
	if b == nil {
		return nil
	}
	end := b.offsets[index+1]
	return b.bytes[b.offsets[index]:end:end]
}

// Err returns the error that has ended the scan, or nil.
func (it *Iterator) Err() error { return it.err }

// Close releases the iterator before its transaction ends, and returns [Iterator.Err]. It may be
// called repeatedly.
func (it *Iterator) Close() error {
	if tx := it.tx; tx != nil && tx.enter() == nil {
		delete(tx.cursors, it.cursor)
		C.kiln_cursor_close(it.cursor)
		it.cursor = nil
		tx.leave()
	}
	if b := it.batch; b != nil && len(b.bytes) == batchBytes {
		batches.Put(b)
	}
	it.tx, it.batch, it.at, it.last = nil, nil, 0, 0
	return it.err
}

// Scan calls the function for each entry of a range, until it returns an error. The key and value
// are valid during the call, so copy them to keep them.
func (c *Collection) Scan(r Range, function func(key, value []byte) error) error {
	entries := c.Iterator(r)
	defer entries.Close()
	for entries.Next() {
		if err := function(entries.Key(), entries.Value()); err != nil {
			return err
		}
	}
	return entries.Err()
}
