// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"context"
	"errors"
)

// View runs the function in a read transaction, and returns its error.
func (db *DB) View(function func(*Tx) error) error {
	return db.ViewContext(context.Background(), function)
}

// Update runs the function in a write transaction. If the function returns nil, Update commits,
// and returns when the commit is durable. An error or a panic rolls the transaction back.
//
// Write transactions run one at a time, so the function must not begin another one.
func (db *DB) Update(function func(*Tx) error) error {
	return db.UpdateContext(context.Background(), function)
}

// ViewContext is [DB.View] with a context, as in [DB.Begin].
func (db *DB) ViewContext(ctx context.Context, function func(*Tx) error) error {
	return db.Run(ctx, TxOptions{Kind: Read}, function)
}

// UpdateContext is [DB.Update] with a context, as in [DB.Begin].
func (db *DB) UpdateContext(ctx context.Context, function func(*Tx) error) error {
	return db.Run(ctx, TxOptions{Kind: Write}, function)
}

// UpdateConcurrent is [DB.UpdateContext] with a [Concurrent] transaction.
//
// After a conflict the function runs again, and after three conflicts it runs under the writer
// lock. So it must have no effect outside the transaction.
func (db *DB) UpdateConcurrent(ctx context.Context, function func(*Tx) error) error {
	return db.Run(ctx, TxOptions{Kind: Concurrent}, function)
}

// Run is the general form of [DB.View], [DB.Update] and [DB.UpdateConcurrent].
func (db *DB) Run(ctx context.Context, options TxOptions, function func(*Tx) error) error {
	if function == nil {
		return errorf(ErrInvalid, "the transaction's function is nil")
	}
	for conflicts := 0; ; conflicts++ {
		if conflicts == C.KILN_CONFLICTS_MAX {
			options.Kind = Write
		}
		conflicted, err := db.attempt(ctx, options, function)
		if !conflicted {
			return err
		}
	}
}

func (db *DB) attempt(ctx context.Context, options TxOptions,
	function func(*Tx) error) (conflicted bool, err error) {
	tx, err := db.Begin(ctx, options)
	if err != nil {
		return false, err
	}
	tx.managed = true
	defer tx.abort(ErrTxDone) // after a panic

	if err := function(tx); err != nil {
		// The function's error may come of a commit that it has read, and that has failed since.
		if failure := tx.rollback(); failure != nil && failure != ErrClosed {
			return false, failure
		}
		return false, err
	}
	err = tx.commit()
	return options.Kind == Concurrent && errors.Is(err, ErrConflict), err
}
