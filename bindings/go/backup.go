// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"context"
	"io"
)

// BackupOptions are the options of a backup. The zero value gives a full one, not compressed.
type BackupOptions struct {
	Since       *BackupInfo // save only the pages that this earlier backup lacks
	Compression int         // zlib's level, from 1 (fast) to 9; 0: none
}

// BackupInfo is the manifest of a backup. It is all that an incremental backup needs of it.
type BackupInfo struct{ native C.kiln_backup_info }

// TxID returns the [Tx.ID] of the snapshot that the backup holds.
func (b *BackupInfo) TxID() uint64 { return uint64(b.native.txn_id) }

// Incremental reports whether a restore needs earlier backups too.
func (b *BackupInfo) Incremental() bool { return b.native.flags&C.KILN_BACKUP_INCREMENTAL != 0 }

func newBackupInfo() *BackupInfo {
	return &BackupInfo{C.kiln_backup_info{size: C.sizeof_kiln_backup_info}}
}

// ReadBackupInfo reads the manifest, which is the first 4,160 bytes of a backup.
func ReadBackupInfo(backup io.Reader) (*BackupInfo, error) {
	manifest, err := io.ReadAll(io.LimitReader(backup, C.KILN_BACKUP_MANIFEST_BYTES))
	if err != nil {
		return nil, err
	}
	info := newBackupInfo()
	err = errorOf(C.go_backup_info_decode(pointer(manifest), length(manifest), &info.native))
	if err != nil {
		return nil, err
	}
	return info, nil
}

// Backup writes a backup while others read and write. It has every commit that returned before the
// call, and is encrypted if the database is. options may be nil.
//
// After an error the output lacks its end marker, so a restore refuses it.
func (db *DB) Backup(ctx context.Context, output io.Writer,
	options *BackupOptions) (*BackupInfo, error) {
	write := func(_ int, piece []byte) (int, error) {
		count, err := output.Write(piece)
		if err == nil && count < len(piece) {
			err = io.ErrShortWrite
		}
		return count, err
	}
	return db.backup(&call{ctx: ctx, transfer: write}, nil, options)
}

// BackupFile is [DB.Backup] to a new file, which gets its name when it is complete and durable.
func (db *DB) BackupFile(ctx context.Context, path string,
	options *BackupOptions) (*BackupInfo, error) {
	nativePath, err := terminated("path", path)
	if err != nil {
		return nil, err
	}
	return db.backup(&call{ctx: ctx}, nativePath, options)
}

func (db *DB) backup(c *call, path []byte, options *BackupOptions) (*BackupInfo, error) {
	if options == nil {
		options = &BackupOptions{}
	}
	var since *C.kiln_backup_info
	if options.Since != nil {
		since = &options.Since.native
	}
	info := newBackupInfo()
	err := db.longCall(c, func(call C.uintptr_t) C.struct_go_result {
		return C.go_backup(call, db.handle, pointer(path), since, C.uint32_t(options.Compression),
			&info.native)
	})
	if err != nil {
		return nil, err
	}
	return info, nil
}

// Restore creates a database from a full backup and its incremental ones, oldest first. The
// database appears only when it is complete. secret is nil unless the backups are encrypted.
func Restore(ctx context.Context, path string, secret *Secret, backups ...io.Reader) error {
	var memory arena
	defer memory.free()
	nativePath, err := terminated("path", path)
	if err != nil {
		return err
	}
	nativeSecret, err := secret.native(&memory)
	if err != nil {
		return err
	}
	read := func(index int, piece []byte) (int, error) {
		count, err := io.ReadAtLeast(backups[index], piece, 1)
		if err == io.EOF {
			return 0, nil
		}
		return count, err
	}
	noPaths := make([]*C.char, len(backups)+1)
	return (&call{ctx: ctx, transfer: read}).runLong(func(call C.uintptr_t) C.struct_go_result {
		return C.go_restore(call, pointer(nativePath), &noPaths[0], C.size_t(len(backups)),
			nativeSecret)
	})
}
