// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

// Stats are the statistics of a database. Events are counted from its open.
type Stats struct {
	PageBytes, FileBytes, FreePages uint64 // of the data file
	Encrypted                       bool

	TxID            uint64 // of the newest commit
	Commits, Aborts uint64
	Readers         uint64 // that are open now
	OldestReaderID  uint64 // the pages of its snapshot cannot be reused

	CacheLimitBytes                 uint64 // of the process
	CacheUsedBytes, CacheDirtyBytes uint64
	CacheHits, CacheMisses          uint64

	LogBytes, LogSyncs           uint64 // appended to the write-ahead log; its syncs
	Checkpoints, CheckpointBytes uint64
	Layers, Merges               uint64 // layers that are not merged yet; finished merges
}

// Stats returns the database's statistics. It is cheap.
func (db *DB) Stats() (Stats, error) {
	s := C.kiln_stat{size: C.sizeof_kiln_stat}
	err := db.shortCall(func() C.struct_go_result { return C.go_stat_get(db.handle, &s) })
	return Stats{
		PageBytes:       uint64(s.page_bytes),
		FileBytes:       uint64(s.file_bytes),
		FreePages:       uint64(s.file_pages_free),
		Encrypted:       s.encrypted != 0,
		TxID:            uint64(s.txn_id),
		Commits:         uint64(s.commits),
		Aborts:          uint64(s.aborts),
		Readers:         uint64(s.readers),
		OldestReaderID:  uint64(s.oldest_reader_txn_id),
		CacheLimitBytes: uint64(s.cache_limit_bytes),
		CacheUsedBytes:  uint64(s.cache_used_bytes),
		CacheDirtyBytes: uint64(s.cache_dirty_bytes),
		CacheHits:       uint64(s.cache_hits),
		CacheMisses:     uint64(s.cache_misses),
		LogBytes:        uint64(s.rfl_bytes),
		LogSyncs:        uint64(s.rfl_syncs),
		Checkpoints:     uint64(s.checkpoints),
		CheckpointBytes: uint64(s.checkpoint_bytes),
		Layers:          uint64(s.layers),
		Merges:          uint64(s.merges),
	}, err
}

// CollectionStats are the statistics of a collection.
type CollectionStats struct {
	Keys, Height                      uint64
	LeafPages, InnerPages, LargePages uint64
	KeyBytes, ValueBytes              uint64 // as they are stored, so after compression
}

// Stats returns the collection's statistics. It reads the whole tree.
func (c *Collection) Stats() (CollectionStats, error) {
	s := C.kiln_coll_stat{size: C.sizeof_kiln_coll_stat}
	err := c.read(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_coll_stat_get(txn, c.id, &s)
	})
	return CollectionStats{
		Keys:       uint64(s.keys),
		Height:     uint64(s.height),
		LeafPages:  uint64(s.leaf_pages),
		InnerPages: uint64(s.inner_pages),
		LargePages: uint64(s.large_pages),
		KeyBytes:   uint64(s.key_bytes),
		ValueBytes: uint64(s.value_bytes),
	}, err
}

// Compression describes the compression of a collection.
type Compression struct {
	Enabled                 bool
	Pending                 bool   // the task has still to convert values
	PlainBytes, StoredBytes uint64 // of all values, estimated from a sample
}

// Compression returns the collection's setting, and what it saves.
func (c *Collection) Compression() (Compression, error) {
	s := C.kiln_compression_info{size: C.sizeof_kiln_compression_info}
	err := c.read(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_coll_compression(txn, c.id, &s)
	})
	return Compression{
		Enabled:     s.enabled != 0,
		Pending:     s.pending != 0,
		PlainBytes:  uint64(s.plain_bytes),
		StoredBytes: uint64(s.stored_bytes),
	}, err
}
