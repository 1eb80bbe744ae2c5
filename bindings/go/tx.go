// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Kind is a kind of transaction. All kinds are serializable.
type Kind uint32

const (
	// Read reads one snapshot. Any number of readers run concurrently with the writer.
	Read Kind = C.KILN_READ
	// Write holds the writer lock from its begin to its commit.
	Write Kind = C.KILN_WRITE
	// Concurrent reads a snapshot, and keeps its writes private until its commit takes the writer
	// lock. The commit returns ErrConflict if one of its reads would now have another result. It
	// cannot create, rename, compress or drop a collection.
	Concurrent Kind = C.KILN_CONCURRENT
	// ReadNoWait is Read, but a call returns ErrWouldBlock instead of reading from the device.
	ReadNoWait Kind = C.KILN_READ_NOWAIT
)

func (k Kind) writes() bool { return k == Write || k == Concurrent }

// TxOptions are the options of a transaction. The zero value gives a reader.
type TxOptions struct {
	Kind       Kind
	Durability Durability // of its commit
}

// changeSlots is the number of counters of changes in a transaction. Collections may share one.
const changeSlots = 16

// Tx is a transaction. Calls from several goroutines run one after the other; for parallel reads,
// see [Tx.Clone].
type Tx struct {
	db      *DB
	ctx     context.Context
	options TxOptions
	managed bool // DB.Run ends it
	// An iterator's batch is out of date once its collection's counter has grown.
	changes [changeSlots]atomic.Uint32

	mutex   sync.Mutex  // guards the rest, and every call of C
	handle  *C.kiln_txn // nil after the end
	ended   error       // what calls return after the end, which an open stream delays
	wrote   bool
	stream  *stream
	cursors map[*C.kiln_cursor]struct{}
}

// Begin begins a transaction, which the caller must end with [Tx.Commit] or [Tx.Rollback].
//
// Once the context is done, these return its error: the wait for the writer lock, scans, streams,
// and a writer's commit, which then stores nothing. A commit that has started is not interrupted.
func (db *DB) Begin(ctx context.Context, options TxOptions) (*Tx, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return db.newTx(ctx, options, (*Tx).begin)
}

// newTx registers the transaction before it has a handle, so that no Close can miss it.
func (db *DB) newTx(ctx context.Context, options TxOptions, start func(*Tx) error) (*Tx, error) {
	tx := &Tx{db: db, ctx: ctx, options: options}
	tx.mutex.Lock()
	defer tx.mutex.Unlock()
	if err := db.use(tx); err != nil {
		return nil, err
	}
	if err := start(tx); err != nil {
		db.forget(tx)
		return nil, err
	}
	return tx, nil
}

func (tx *Tx) begin() error {
	db := tx.db
	if tx.options.Kind != Write {
		db.reads.enter()
		begun := C.go_begin(0, db.handle, tx.nativeOptions())
		db.reads.leave()
		tx.handle = begun.txn
		return errorOf(begun.result)
	}
	if err := db.writer.acquire(tx.ctx, db.closing); err != nil {
		return err
	}
	// Another process may have the writer lock. Only this goroutine waits for it in C.
	err := tx.newCall().run(func(call C.uintptr_t) C.struct_go_result {
		begun := C.go_begin(call, db.handle, tx.nativeOptions())
		tx.handle = begun.txn
		return begun.result
	})
	if err != nil {
		db.writer.release()
	}
	return err
}

func (tx *Tx) nativeOptions() C.kiln_txn_options {
	options := C.kiln_txn_options{
		size:       C.sizeof_kiln_txn_options,
		kind:       C.uint32_t(tx.options.Kind),
		durability: C.kiln_durability(tx.options.Durability),
		timeout_ms: forever,
	}
	if deadline, ok := tx.ctx.Deadline(); ok {
		options.timeout_ms = 0
		if left := time.Until(deadline); left > 0 {
			options.timeout_ms = milliseconds(left)
		}
	}
	return options
}

func (tx *Tx) newCall() *call { return &call{ctx: tx.ctx, closing: tx.db.closing} }

// lock takes the mutex, unless the transaction has ended.
func (tx *Tx) lock() error {
	if tx == nil {
		return ErrTxDone
	}
	tx.mutex.Lock()
	err := tx.ended
	if err == nil && tx.handle == nil {
		err = ErrTxDone
	}
	if err != nil {
		tx.mutex.Unlock()
	}
	return err
}

// enter allows short calls of C until leave.
func (tx *Tx) enter() error {
	if err := tx.lock(); err != nil {
		return err
	}
	if tx.options.Kind != Write {
		tx.db.reads.enter()
	}
	return nil
}

func (tx *Tx) leave() {
	if tx.options.Kind != Write {
		tx.db.reads.leave()
	}
	tx.mutex.Unlock()
}

func (tx *Tx) shortCall(function func() C.struct_go_result) error {
	if err := tx.enter(); err != nil {
		return err
	}
	defer tx.leave()
	return errorOf(function())
}

func (tx *Tx) changeAll() {
	if len(tx.cursors) == 0 {
		return
	}
	for i := range tx.changes {
		tx.changes[i].Add(1)
	}
}

// ID returns the number of the snapshot that a reader sees, which grows with every commit.
func (tx *Tx) ID() (uint64, error) {
	if err := tx.enter(); err != nil {
		return 0, err
	}
	defer tx.leave()
	return uint64(C.kiln_txn_id(tx.handle)), nil
}

// Clone begins another reader on the snapshot of this reader, for another goroutine. The caller
// must end the clone, before or after the original.
func (tx *Tx) Clone() (*Tx, error) {
	if err := tx.enter(); err != nil {
		return nil, err
	}
	defer tx.leave()
	return tx.db.newTx(tx.ctx, tx.options, func(clone *Tx) error {
		var handle *C.kiln_txn
		err := errorOf(C.go_txn_clone(tx.handle, &handle))
		clone.handle = handle
		return err
	})
}

// Renew moves a reader to the newest commit. Its iterators continue from their keys.
func (tx *Tx) Renew() error {
	return tx.shortCall(func() C.struct_go_result {
		tx.changeAll()
		return C.go_txn_renew(tx.handle)
	})
}

// Savepoint runs the function as a nested transaction. An error or a panic undoes the function's
// changes, and the transaction continues.
func (tx *Tx) Savepoint(function func() error) error {
	err := tx.shortCall(func() C.struct_go_result { return C.go_savepoint(tx.handle) })
	if err != nil {
		return err
	}
	released := false
	defer func() {
		if !released {
			tx.undoSavepoint()
		}
	}()
	if err := function(); err != nil {
		return err
	}
	err = tx.shortCall(func() C.struct_go_result { return C.go_savepoint_release(tx.handle) })
	released = err == nil
	return err
}

// undoSavepoint fails if a stream is open. Then the changes must still not be committed.
func (tx *Tx) undoSavepoint() {
	err := tx.shortCall(func() C.struct_go_result {
		tx.changeAll()
		return C.go_savepoint_rollback(tx.handle)
	})
	if err != nil {
		tx.abort(err)
	}
}
