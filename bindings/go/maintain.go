// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import "context"

// Check verifies checksums, key order, counts and free space, while others read and write. For a
// damaged database it returns [ErrCorrupt], and a message for each problem.
func (db *DB) Check(ctx context.Context) (findings []string, err error) {
	c := &call{ctx: ctx}
	err = db.longCall(c, func(call C.uintptr_t) C.struct_go_result {
		return C.go_check(call, db.handle)
	})
	return c.findings, err
}

// Checkpoint makes every commit durable, and writes it from the log to the data file. The database
// also does that by itself.
func (db *DB) Checkpoint(ctx context.Context) error {
	return db.longCall(&call{ctx: ctx}, func(call C.uintptr_t) C.struct_go_result {
		return C.go_checkpoint(call, db.handle)
	})
}

// Compact returns free space to the file system, while others read and write. The caller must have
// no write transaction open.
func (db *DB) Compact(ctx context.Context) error {
	return db.longCall(&call{ctx: ctx}, func(call C.uintptr_t) C.struct_go_result {
		return C.go_compact(call, db.handle)
	})
}

// WaitForTasks waits for background tasks, such as the one of [Collection.SetCompression]. The
// caller must have no write transaction open.
func (db *DB) WaitForTasks(ctx context.Context) error {
	return db.longCall(&call{ctx: ctx}, func(call C.uintptr_t) C.struct_go_result {
		return C.go_tasks_wait(call, db.handle)
	})
}

// ChangeSecret replaces the secret of an encrypted database. After a crash or an error, it opens
// with one of the two secrets. Earlier backups keep the old one.
func (db *DB) ChangeSecret(secret Secret) error {
	var memory arena
	defer memory.free()
	nativeSecret, err := secret.native(&memory)
	if err != nil {
		return err
	}
	return db.longCall(&call{ctx: context.Background()}, func(C.uintptr_t) C.struct_go_result {
		return C.go_secret_change(db.handle, nativeSecret)
	})
}
