// SPDX-License-Identifier: Apache-2.0
//! The declarations of `kiln.h` that this crate uses. `tests/bindings/rust_abi.py` compares each
//! with the header, and accepts only the forms that appear here.

#![allow(non_camel_case_types)]

use std::os::raw::{c_char, c_int, c_void};

pub type kiln_status = u32;
pub type kiln_durability = u32;
pub type kiln_log_level = u32;
pub type kiln_coll = u32;

pub const KILN_OK: u32 = 0;
pub const KILN_NOTFOUND: u32 = 1;
pub const KILN_EXISTS: u32 = 2;
pub const KILN_INVALID: u32 = 3;
pub const KILN_NOMEM: u32 = 4;
pub const KILN_IO: u32 = 5;
pub const KILN_NOSPACE: u32 = 6;
pub const KILN_CORRUPT: u32 = 7;
pub const KILN_INUSE: u32 = 8;
pub const KILN_FOREIGN: u32 = 9;
pub const KILN_VERSION: u32 = 10;
pub const KILN_READONLY: u32 = 11;
pub const KILN_TIMEOUT: u32 = 12;
pub const KILN_TOOBIG: u32 = 13;
pub const KILN_STATE: u32 = 14;
pub const KILN_FAILED: u32 = 15;
pub const KILN_CANCELED: u32 = 16;
pub const KILN_UNSUPPORTED: u32 = 17;
pub const KILN_TRUNCATED: u32 = 18;
pub const KILN_CONSTRAINT: u32 = 19;
pub const KILN_WOULDBLOCK: u32 = 20;
pub const KILN_CONFLICT: u32 = 21;
pub const KILN_NOT_LEADER: u32 = 22;
pub const KILN_IN_DOUBT: u32 = 23;
pub const KILN_BAD_SECRET: u32 = 24;
pub const KILN_GAP: u32 = 25;
pub const KILN_INTERNAL: u32 = 26;

pub const KILN_DURABILITY_DEFAULT: u32 = 0;
pub const KILN_FULL: u32 = 1;
pub const KILN_OS: u32 = 2;
pub const KILN_LAZY: u32 = 3;
pub const KILN_CREATE: u32 = 1;
pub const KILN_EXCLUSIVE: u32 = 2;
pub const KILN_OPEN_READONLY: u32 = 4;
pub const KILN_SECONDARY: u32 = 4096;
pub const KILN_MEMORY: u32 = 8192;
pub const KILN_SHARED: u32 = 65536;
pub const KILN_READ: u32 = 0;
pub const KILN_WRITE: u32 = 1;
pub const KILN_READ_NOWAIT: u32 = 2;
pub const KILN_CONCURRENT: u32 = 4;
pub const KILN_COLL_CREATE: u32 = 1;
pub const KILN_PUT_REPLACE: u32 = 0;
pub const KILN_PUT_INSERT: u32 = 1;
pub const KILN_CURSOR_SCAN: u32 = 1;
pub const KILN_COMPRESS_OFF: u32 = 0;
pub const KILN_COMPRESS_ON: u32 = 1;
pub const KILN_MEASURE_SAMPLE: u32 = 1;
pub const KILN_KEY_MAX: usize = 1024;
pub const KILN_COLLECTION_NAME_MAX: usize = 255;
pub const KILN_CONFLICTS_MAX: usize = 3;
pub const KILN_POINTS_MAX: usize = 65535;
pub const KILN_SECRET_KEY_BYTES: usize = 32;

#[repr(C)]
pub struct kiln_db([u8; 0]);

#[repr(C)]
pub struct kiln_txn([u8; 0]);

#[repr(C)]
pub struct kiln_cursor([u8; 0]);

#[repr(C)]
pub struct kiln_receipt([u8; 0]);

#[repr(C)]
pub struct kiln_event([u8; 0]);

#[repr(C)]
pub struct kiln_restore_report([u8; 0]);

#[repr(C)]
pub struct kiln_error {
    pub status: kiln_status,
    pub os_errno: c_int,
    pub file: *const c_char,
    pub line: c_int,
    pub text: *const c_char,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kiln_slice {
    pub data: *const c_void,
    pub size: usize,
}

#[repr(C)]
pub struct kiln_options {
    pub size: usize,
    pub flags: u32,
    pub page_bytes: u32,
    pub cache_bytes: u64,
    pub durability: kiln_durability,
    pub lazy_ms: u32,
    pub rfl_dir: *const c_char,
    pub rfl_segment_bytes: u32,
    pub rfl_bytes_max: u64,
    pub dirty_bytes_max: u64,
    pub checkpoint_ms: u32,
    pub io_depth: u32,
    pub txn_timeout_ms: u32,
    pub log: Option<unsafe extern "C" fn(*mut c_void, kiln_log_level, *const c_char)>,
    pub log_context: *mut c_void,
    pub log_level: kiln_log_level,
    pub progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
    pub progress_context: *mut c_void,
    pub archive: Option<unsafe extern "C" fn(*mut c_void, *const c_char) -> kiln_status>,
    pub archive_context: *mut c_void,
    pub recovery_ms: u64,
    pub memory_bytes_max: u64,
    pub wait_ms: u32,
    pub slow_txn_ms: u32,
    pub reader_age_ms: u64,
    pub space_low_bytes: u64,
    pub event: Option<unsafe extern "C" fn(*mut c_void, *const kiln_event)>,
    pub event_context: *mut c_void,
    pub merge_threads: u64,
    pub secret: *const kiln_secret,
}

#[repr(C)]
pub struct kiln_txn_options {
    pub size: usize,
    pub kind: u32,
    pub durability: kiln_durability,
    pub timeout_ms: u32,
}

#[repr(C)]
pub struct kiln_secret {
    pub size: usize,
    pub key_file: *const c_char,
    pub passphrase: *const c_char,
    pub callback: Option<unsafe extern "C" fn(*mut c_void, *mut u8) -> kiln_status>,
    pub context: *mut c_void,
    pub fallback: *const kiln_secret,
}

#[repr(C)]
pub struct kiln_entries {
    pub size: usize,
    pub flags: u32,
    pub bytes: *mut c_void,
    pub bytes_capacity: usize,
    pub offsets: *mut usize,
    pub capacity: usize,
    pub count: usize,
    pub bytes_needed: usize,
}

#[repr(C)]
pub struct kiln_compression_info {
    pub size: usize,
    pub enabled: u32,
    pub pending: u32,
    pub plain_bytes: u64,
    pub stored_bytes: u64,
    pub dictionary_bytes: u64,
    pub plain_space_bytes: u64,
    pub stored_space_bytes: u64,
}

#[repr(C)]
pub struct kiln_check_options {
    pub size: usize,
    pub finding: Option<unsafe extern "C" fn(*mut c_void, *const c_char)>,
    pub context: *mut c_void,
    pub progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
    pub progress_context: *mut c_void,
    pub flags: u32,
}

#[repr(C)]
pub struct kiln_stall_stat {
    pub waits: u64,
    pub wait_ns: u64,
    pub stalls: u64,
    pub stall_ns: u64,
    pub stall_max_ns: u64,
}

#[repr(C)]
pub struct kiln_stat {
    pub size: usize,
    pub page_bytes: u32,
    pub file_bytes: u64,
    pub file_pages_free: u64,
    pub cache_limit_bytes: u64,
    pub cache_used_bytes: u64,
    pub cache_process_bytes: u64,
    pub cache_dirty_bytes: u64,
    pub cache_misses: u64,
    pub cache_evictions: u64,
    pub checkpoints: u64,
    pub checkpoint_bytes: u64,
    pub checkpoint_ns: u64,
    pub checkpoint_last_bytes: u64,
    pub checkpoint_last_ns: u64,
    pub checkpoint_last_total_ns: u64,
    pub checkpoint_state: u32,
    pub checkpoint_left_bytes: u64,
    pub throttle_ns: u64,
    pub io_reads: u64,
    pub io_read_bytes: u64,
    pub io_writes: u64,
    pub io_write_bytes: u64,
    pub io_busy_ns: u64,
    pub io_out_of_order: u64,
    pub io_waits: u64,
    pub io_wait_ns: u64,
    pub io_wait_max_ns: u64,
    pub io_pending: u32,
    pub io_pending_max: u32,
    pub io_depth: [u64; 16],
    pub rfl_appends: u64,
    pub rfl_bytes: u64,
    pub rfl_flushes: u64,
    pub rfl_flush_bytes: u64,
    pub rfl_syncs: u64,
    pub rfl_sync_ns: u64,
    pub rfl_disk_bytes: u64,
    pub rfl_since_checkpoint_bytes: u64,
    pub commits: u64,
    pub aborts: u64,
    pub txn_id: u64,
    pub readers: u64,
    pub oldest_reader_txn_id: u64,
    pub pages_pending: u64,
    pub in_place_changes: u64,
    pub in_place_returns: u64,
    pub recovered_txns: u64,
    pub recovered_ops: u64,
    pub recovery_ns: u64,
    pub heap_bytes: u64,
    pub cache_ahead: u64,
    pub cache_ahead_used: u64,
    pub stalls: [kiln_stall_stat; 16],
    pub recovery_estimate_ns: u64,
    pub cache_hits: u64,
    pub checkpoint_wall_ns: u64,
    pub checkpoints_held: u64,
    pub checkpoint_held_txn_id: u64,
    pub checkpoint_has_all: u64,
    pub commits_full: u64,
    pub archive_waiting: u64,
    pub archive_failures: u64,
    pub layers: u64,
    pub merges: u64,
    pub merged_bytes: u64,
    pub encrypted: u64,
    pub cache_excerpt_bytes: u64,
    pub cache_excerpt_hits: u64,
}

#[repr(C)]
pub struct kiln_coll_stat {
    pub size: usize,
    pub keys: u64,
    pub height: u32,
    pub leaf_pages: u64,
    pub inner_pages: u64,
    pub large_pages: u64,
    pub key_bytes: u64,
    pub value_bytes: u64,
    pub used_bytes: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kiln_backup_info {
    pub size: usize,
    pub flags: u32,
    pub page_bytes: u32,
    pub identity: [u8; 16],
    pub file_number: u64,
    pub txn_id: u64,
    pub since_txn_id: u64,
    pub checkpoint_ns: u64,
    pub begun_ns: u64,
    pub database_bytes: u64,
    pub used_bytes: u64,
    pub saved_bytes: u64,
    pub stream_bytes: u64,
    pub log_position: u64,
    pub log_history: u64,
}

#[repr(C)]
pub struct kiln_backup_options {
    pub size: usize,
    pub flags: u32,
    pub descriptor: c_int,
    pub path: *const c_char,
    pub write: Option<unsafe extern "C" fn(*mut c_void, *const c_void, usize) -> kiln_status>,
    pub progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
    pub context: *mut c_void,
    pub since: *const kiln_backup_info,
    pub compression: u32,
    pub threads: u32,
    pub bytes_per_second: u64,
}

#[repr(C)]
pub struct kiln_restore_options {
    pub size: usize,
    pub flags: u32,
    pub target: u32,
    pub target_value: u64,
    pub paths: *const *const c_char,
    pub count: usize,
    pub read: Option<
        unsafe extern "C" fn(*mut c_void, usize, *mut c_void, usize, *mut usize) -> kiln_status,
    >,
    pub progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
    pub context: *mut c_void,
    pub descriptor: c_int,
    pub archive_dir: *const c_char,
    pub lost_rfl_dir: *const c_char,
    pub rfl_dir: *const c_char,
    pub secret: *const kiln_secret,
}

extern "C" {
    pub fn kiln_error_last() -> *const kiln_error;
    pub fn kiln_version() -> *const c_char;
    pub fn kiln_cache_limit(bytes: u64) -> kiln_status;
    pub fn kiln_open(
        path: *const c_char,
        options: *const kiln_options,
        db_out: *mut *mut kiln_db,
    ) -> kiln_status;
    pub fn kiln_close(db: *mut kiln_db) -> kiln_status;
    pub fn kiln_checkpoint(db: *mut kiln_db) -> kiln_status;
    pub fn kiln_refresh(db: *mut kiln_db) -> kiln_status;
    pub fn kiln_settle(
        db: *mut kiln_db,
        progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
        context: *mut c_void,
    ) -> kiln_status;
    pub fn kiln_compact(
        db: *mut kiln_db,
        progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
        context: *mut c_void,
    ) -> kiln_status;
    pub fn kiln_erase(
        db: *mut kiln_db,
        progress: Option<unsafe extern "C" fn(*mut c_void, u64, u64) -> c_int>,
        context: *mut c_void,
    ) -> kiln_status;
    pub fn kiln_tasks_wait(db: *mut kiln_db, timeout_ms: u32) -> kiln_status;
    pub fn kiln_check(db: *mut kiln_db, options: *const kiln_check_options) -> kiln_status;
    pub fn kiln_stat_get(db: *mut kiln_db, stat_inout: *mut kiln_stat) -> kiln_status;
    pub fn kiln_secret_change(db: *mut kiln_db, secret: *const kiln_secret) -> kiln_status;
    pub fn kiln_backup(
        db: *mut kiln_db,
        options: *const kiln_backup_options,
        info_inout: *mut kiln_backup_info,
    ) -> kiln_status;
    pub fn kiln_backup_info_read(
        path: *const c_char,
        info_inout: *mut kiln_backup_info,
    ) -> kiln_status;
    pub fn kiln_restore(
        path: *const c_char,
        options: *const kiln_restore_options,
        report_inout: *mut kiln_restore_report,
    ) -> kiln_status;
    pub fn kiln_txn_begin(db: *mut kiln_db, kind: u32, txn_out: *mut *mut kiln_txn) -> kiln_status;
    pub fn kiln_txn_begin_with(
        db: *mut kiln_db,
        options: *const kiln_txn_options,
        txn_out: *mut *mut kiln_txn,
    ) -> kiln_status;
    pub fn kiln_txn_commit(txn: *mut kiln_txn) -> kiln_status;
    pub fn kiln_txn_commit_async(
        txn: *mut kiln_txn,
        receipt_out: *mut *mut kiln_receipt,
    ) -> kiln_status;
    pub fn kiln_receipt_wait(receipt: *mut kiln_receipt, timeout_ms: u32) -> kiln_status;
    pub fn kiln_receipt_free(receipt: *mut kiln_receipt);
    pub fn kiln_txn_abort(txn: *mut kiln_txn);
    pub fn kiln_txn_rollback(txn: *mut kiln_txn) -> kiln_status;
    pub fn kiln_txn_renew(txn: *mut kiln_txn) -> kiln_status;
    pub fn kiln_txn_clone(txn: *mut kiln_txn, clone_out: *mut *mut kiln_txn) -> kiln_status;
    pub fn kiln_txn_id(txn: *const kiln_txn) -> u64;
    pub fn kiln_savepoint(txn: *mut kiln_txn) -> kiln_status;
    pub fn kiln_savepoint_release(txn: *mut kiln_txn) -> kiln_status;
    pub fn kiln_savepoint_rollback(txn: *mut kiln_txn) -> kiln_status;
    pub fn kiln_coll_open(
        txn: *mut kiln_txn,
        name: *const c_char,
        flags: u32,
        coll_out: *mut kiln_coll,
    ) -> kiln_status;
    pub fn kiln_coll_drop(txn: *mut kiln_txn, coll: kiln_coll) -> kiln_status;
    pub fn kiln_coll_clear(txn: *mut kiln_txn, coll: kiln_coll) -> kiln_status;
    pub fn kiln_coll_rename(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        name: *const c_char,
    ) -> kiln_status;
    pub fn kiln_coll_next(
        txn: *mut kiln_txn,
        after: kiln_coll,
        buffer: *mut c_char,
        buffer_size: usize,
        coll_out: *mut kiln_coll,
    ) -> kiln_status;
    pub fn kiln_coll_count(txn: *mut kiln_txn, coll: kiln_coll, count_out: *mut u64)
        -> kiln_status;
    pub fn kiln_coll_stat_get(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        stat_inout: *mut kiln_coll_stat,
    ) -> kiln_status;
    pub fn kiln_coll_compress(txn: *mut kiln_txn, coll: kiln_coll, mode: u32) -> kiln_status;
    pub fn kiln_coll_compression(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        measure: u32,
        info_inout: *mut kiln_compression_info,
    ) -> kiln_status;
    pub fn kiln_get(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        key: *const c_void,
        key_size: usize,
        value_out: *mut kiln_slice,
    ) -> kiln_status;
    pub fn kiln_get_many(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        keys: *const kiln_slice,
        count: usize,
        each: Option<unsafe extern "C" fn(*mut c_void, usize, kiln_slice) -> c_int>,
        context: *mut c_void,
    ) -> kiln_status;
    pub fn kiln_put(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        key: *const c_void,
        key_size: usize,
        value: *const c_void,
        value_size: usize,
        flags: u32,
    ) -> kiln_status;
    pub fn kiln_put_many(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        keys: *const kiln_slice,
        values: *const kiln_slice,
        count: usize,
        flags: u32,
        done_out: *mut usize,
    ) -> kiln_status;
    pub fn kiln_delete(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        key: *const c_void,
        key_size: usize,
    ) -> kiln_status;
    pub fn kiln_delete_many(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        keys: *const kiln_slice,
        count: usize,
        deleted_out: *mut u64,
    ) -> kiln_status;
    pub fn kiln_delete_range(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        low: *const kiln_slice,
        high: *const kiln_slice,
        deleted_out: *mut u64,
    ) -> kiln_status;
    pub fn kiln_range_split(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        low: *const kiln_slice,
        high: *const kiln_slice,
        points_inout: *mut kiln_entries,
    ) -> kiln_status;
    pub fn kiln_value_size(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        key: *const c_void,
        key_size: usize,
        size_out: *mut u64,
    ) -> kiln_status;
    pub fn kiln_value_read(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        key: *const c_void,
        key_size: usize,
        offset: u64,
        buffer: *mut c_void,
        buffer_size: usize,
        read_out: *mut usize,
    ) -> kiln_status;
    pub fn kiln_value_write(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        key: *const c_void,
        key_size: usize,
        size: u64,
        read: Option<unsafe extern "C" fn(*mut c_void, *mut c_void, usize) -> c_int>,
        context: *mut c_void,
    ) -> kiln_status;
    pub fn kiln_cursor_open(
        txn: *mut kiln_txn,
        coll: kiln_coll,
        flags: u32,
        cursor_out: *mut *mut kiln_cursor,
    ) -> kiln_status;
    pub fn kiln_cursor_close(cursor: *mut kiln_cursor);
    pub fn kiln_cursor_bounds(
        cursor: *mut kiln_cursor,
        low: kiln_slice,
        high: kiln_slice,
    ) -> kiln_status;
    pub fn kiln_cursor_next(cursor: *mut kiln_cursor) -> kiln_status;
    pub fn kiln_cursor_prev(cursor: *mut kiln_cursor) -> kiln_status;
    pub fn kiln_cursor_item(
        cursor: *mut kiln_cursor,
        key_out: *mut kiln_slice,
        value_out: *mut kiln_slice,
    ) -> kiln_status;
}
