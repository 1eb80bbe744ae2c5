// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"context"
	"os"
	"sync"
	"syscall"
)

// DB is an open database. Any number of goroutines may use it.
type DB struct {
	handle     *C.kiln_db
	durability Durability
	shared     bool

	writer    semaphore // threads.go describes these three
	reads     gate
	rollbacks semaphore
	commits   *commitQueue

	closing chan struct{}  // closed when Close begins
	users   sync.WaitGroup // the transactions and calls that need the handle

	mutex sync.Mutex // guards the rest
	open  bool
	txs   map[*Tx]struct{}
}

// Version returns the version of the C library, such as "0.5.0".
func Version() string { return C.GoString(C.kiln_version()) }

// Open opens the database in a directory, and recovers it after a crash. options may be nil.
//
// It returns [ErrInUse] if the database is open elsewhere, unless [Options].Shared is set.
func Open(path string, options *Options) (*DB, error) {
	return OpenContext(context.Background(), path, options)
}

// OpenContext is [Open] with a context, which can end a wait or a recovery.
func OpenContext(ctx context.Context, path string, options *Options) (*DB, error) {
	if options == nil {
		options = &Options{}
	}
	handle, err := openHandle(ctx, path, options)
	if err != nil {
		return nil, err
	}
	commits, err := startCommitQueue(handle)
	if err != nil {
		C.kiln_close(handle)
		return nil, err
	}
	db := &DB{
		handle:     handle,
		durability: options.Durability,
		shared:     options.Shared,
		writer:     make(semaphore, 1),
		rollbacks:  make(semaphore, rollbacksMax),
		commits:    commits,
		closing:    make(chan struct{}),
		open:       true,
		txs:        map[*Tx]struct{}{},
	}
	db.reads.init()
	return db, nil
}

func openHandle(ctx context.Context, path string, options *Options) (*C.kiln_db, error) {
	var memory arena
	defer memory.free()
	nativePath, err := terminated("path", path)
	if err != nil {
		return nil, err
	}
	nativeOptions, err := options.native(&memory)
	if err != nil {
		return nil, err
	}
	var handle *C.kiln_db
	err = (&call{ctx: ctx}).runLong(func(call C.uintptr_t) C.struct_go_result {
		return C.go_open(call, pointer(nativePath), nativeOptions, &handle)
	})
	return handle, err
}

// Close writes a checkpoint and closes the database.
//
// Commits that have started are finished. Other transactions are rolled back, calls such as a
// backup are canceled, and all of them return [ErrClosed]. If such a call is inside an io.Reader or
// io.Writer of yours, Close waits for that to return.
//
// The database is closed after an error too, and no commit is lost by it.
func (db *DB) Close() error {
	txs, err := db.startClosing()
	if err != nil {
		return err
	}
	for _, tx := range txs {
		tx.abort(ErrClosed)
	}
	db.users.Wait()
	db.commits.stop()
	return errorOf(C.go_close(db.handle))
}

// startClosing refuses all later calls, and returns the open transactions.
func (db *DB) startClosing() ([]*Tx, error) {
	if db == nil {
		return nil, ErrClosed
	}
	db.mutex.Lock()
	defer db.mutex.Unlock()
	if !db.open {
		return nil, ErrClosed
	}
	db.open = false
	close(db.closing)
	txs := make([]*Tx, 0, len(db.txs))
	for tx := range db.txs {
		txs = append(txs, tx)
	}
	return txs, nil
}

// use keeps the handle valid until db.users.Done. The next Close aborts tx, which may be nil.
func (db *DB) use(tx *Tx) error {
	if db == nil {
		return ErrClosed
	}
	db.mutex.Lock()
	defer db.mutex.Unlock()
	if !db.open {
		return ErrClosed
	}
	db.users.Add(1)
	if tx != nil {
		db.txs[tx] = struct{}{}
	}
	return nil
}

// forget undoes use for a transaction.
func (db *DB) forget(tx *Tx) {
	db.mutex.Lock()
	delete(db.txs, tx)
	db.mutex.Unlock()
	db.users.Done()
}

func (db *DB) shortCall(function func() C.struct_go_result) error {
	if err := db.use(nil); err != nil {
		return err
	}
	defer db.users.Done()
	db.reads.enter()
	defer db.reads.leave()
	return errorOf(function())
}

func (db *DB) longCall(c *call, function func(call C.uintptr_t) C.struct_go_result) error {
	if err := db.use(nil); err != nil {
		return err
	}
	defer db.users.Done()
	c.closing = db.closing
	return c.runLong(function)
}

// Refresh moves a secondary to the writer's last checkpoint, which it also does by itself four
// times a second. For other databases it does nothing.
func (db *DB) Refresh() error {
	return db.shortCall(func() C.struct_go_result { return C.go_refresh(db.handle) })
}

// WaitForCommit waits until any goroutine or process has committed after the read transaction
// whose [Tx.ID] was seen. It holds a file descriptor, but no thread.
func (db *DB) WaitForCommit(ctx context.Context, seen uint64) error {
	var descriptor C.int
	err := db.shortCall(func() C.struct_go_result {
		return C.go_commit_wait(db.handle, C.uint64_t(seen), &descriptor)
	})
	if err != nil {
		return err
	}
	file, err := pollable(descriptor)
	if err != nil {
		return err
	}
	defer file.Close()
	readable := make(chan struct{})
	go func() {
		file.Read(make([]byte, 1))
		close(readable)
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-readable: // the database has changed, failed or closed
		return db.shortCall(func() C.struct_go_result {
			return C.go_commit_wait(db.handle, C.uint64_t(seen), nil)
		})
	}
}

// pollable takes over a descriptor, so that a read of it waits in Go's poller.
func pollable(descriptor C.int) (*os.File, error) {
	if err := syscall.SetNonblock(int(descriptor), true); err != nil {
		syscall.Close(int(descriptor))
		return nil, os.NewSyscallError("fcntl", err)
	}
	return os.NewFile(uintptr(descriptor), "kiln"), nil
}
