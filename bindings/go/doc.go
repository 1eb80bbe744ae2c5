// SPDX-License-Identifier: Apache-2.0

// Package kiln is the Go binding of kiln, a transactional embedded database.
//
// A database is a directory with named collections of ordered keys and values. [DB.View] and
// [DB.Update] run a function in a transaction:
//
//	err := db.Update(func(tx *kiln.Tx) error {
//		capitals, err := tx.CreateCollectionIfNotExists("capitals")
//		if err != nil {
//			return err
//		}
//		return capitals.Put([]byte("Norway"), []byte("Oslo"))
//	})
//
// Records, SQL and the client of a cluster are not part of this package.
//
// # Goroutines
//
// Any number of goroutines may use a [DB]. Those that wait for the writer lock or for the sync of
// their commit hold no thread, and share syncs. A [Tx] runs one call at a time. An [Iterator] and a
// [ValueWriter] belong to one goroutine at a time.
//
// # Memory
//
// Arguments are copied before a call returns. Results are Go memory, and belong to the caller. The
// exception is the key and value of a scan, which the next step overwrites.
//
// # Errors
//
// Test an error with [errors.Is], against a [Status] such as [ErrNotFound]. The same test finds the
// cause: the error of a context, reader or writer, or a [syscall.Errno]. A handle that is used after
// its end returns [ErrClosed] or [ErrTxDone].
package kiln
