// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import "context"

var (
	errManaged = errorf(ErrState, "View, Update and Run end their transaction: return from the function")
	errStream  = errorf(ErrState, "cannot commit while a value is being written: close its ValueWriter")
)

// Commit ends the transaction, and returns when its changes have their durability.
//
// After [ErrFailed] or [ErrInDoubt] the outcome is unknown. After any other error nothing was
// committed.
func (tx *Tx) Commit() error {
	if tx != nil && tx.managed {
		return errManaged
	}
	return tx.commit()
}

// CommitAsync ends the transaction like [Tx.Commit], but does not wait for the sync.
//
// The next [Write] transaction sees the commit at once. Readers see it when it is durable. Until
// the receipt has succeeded, a crash may lose it together with all later commits.
func (tx *Tx) CommitAsync() (*Receipt, error) {
	if tx != nil && tx.managed {
		return nil, errManaged
	}
	receipt, err := tx.startCommit()
	if receipt == nil && err == nil {
		receipt = &Receipt{done: make(chan struct{})}
		close(receipt.done)
	}
	return receipt, err
}

// Rollback ends the transaction and drops its changes. After the end it returns [ErrTxDone], so it
// can be deferred.
//
// A writer may have read a commit that is not durable yet. Rollback waits for that one, and
// returns its error if it fails.
func (tx *Tx) Rollback() error {
	if tx != nil && tx.managed {
		return errManaged
	}
	return tx.rollback()
}

func (tx *Tx) commit() error {
	receipt, err := tx.startCommit()
	if receipt == nil {
		return err
	}
	return receipt.Wait(context.Background())
}

// startCommit returns no receipt if the commit already has its result.
func (tx *Tx) startCommit() (*Receipt, error) {
	if err := tx.lock(); err != nil {
		return nil, err
	}
	defer tx.mutex.Unlock()
	db, kind := tx.db, tx.options.Kind
	if err := tx.checkCommit(); err != nil {
		tx.abortLocked(ErrTxDone)
		return nil, err
	}
	if kind != Write && !tx.wrote || !kind.writes() {
		tx.abortLocked(ErrTxDone) // it has nothing to store, and cannot conflict
		return nil, nil
	}
	if kind == Concurrent {
		if err := db.writer.acquire(tx.ctx, db.closing); err != nil {
			tx.abortLocked(ErrTxDone)
			return nil, err
		}
	}
	defer db.forget(tx)
	defer db.writer.release()
	handle := tx.detach(ErrTxDone)
	if tx.commitsAtOnce() {
		return nil, errorOf(C.go_txn_commit(handle))
	}
	var receipt *C.kiln_receipt
	err := tx.newCall().run(func(call C.uintptr_t) C.struct_go_result {
		return C.go_txn_commit_async(call, handle, &receipt)
	})
	if err != nil {
		return nil, err
	}
	return db.commits.add(receipt), nil
}

func (tx *Tx) checkCommit() error {
	if tx.stream != nil {
		return errStream
	}
	if tx.options.Kind.writes() {
		return tx.ctx.Err()
	}
	return nil
}

// commitsAtOnce reports whether the commit has no sync or other process to wait for. A receipt
// would then cost more than the commit.
func (tx *Tx) commitsAtOnce() bool {
	if tx.options.Kind != Write || tx.db.shared || !tx.db.commits.isEmpty() {
		return false
	}
	durability := tx.options.Durability
	if durability == 0 {
		durability = tx.db.durability
	}
	return durability == OS || durability == Lazy
}

func (tx *Tx) rollback() error {
	if err := tx.lock(); err != nil {
		return err
	}
	defer tx.mutex.Unlock()
	if tx.options.Kind != Write || tx.stream != nil {
		tx.abortLocked(ErrTxDone)
		return nil
	}
	// C releases its writer lock before it waits, so the next writer may start.
	db := tx.db
	db.rollbacks <- struct{}{}
	defer db.rollbacks.release()
	defer db.forget(tx)
	handle := tx.detach(ErrTxDone)
	db.writer.release()
	return tx.newCall().run(func(C.uintptr_t) C.struct_go_result { return C.go_txn_rollback(handle) })
}

// abort drops the transaction unless it has ended. Its later calls return the reason.
func (tx *Tx) abort(reason error) {
	if tx.lock() == nil {
		tx.abortLocked(reason)
		tx.mutex.Unlock()
	}
}

func (tx *Tx) abortLocked(reason error) {
	if tx.stream != nil { // C is still in that call, whose end completes the abort
		tx.ended = reason
		tx.changeAll()
		tx.stream.cancel(reason)
		return
	}
	if tx.options.Kind == Write {
		defer tx.db.writer.release()
	} else {
		tx.db.reads.enter()
		defer tx.db.reads.leave()
	}
	C.kiln_txn_abort(tx.detach(reason))
	tx.db.forget(tx)
}

// detach marks the transaction as ended. The caller ends the handle, and then calls DB.forget.
func (tx *Tx) detach(reason error) *C.kiln_txn {
	tx.changeAll()
	for cursor := range tx.cursors {
		C.kiln_cursor_close(cursor)
	}
	handle := tx.handle
	tx.handle, tx.cursors, tx.ended = nil, nil, reason
	return handle
}
