// SPDX-License-Identifier: Apache-2.0
// What the binding knows of kiln.h, as plain data.  tests/bindings/test_node_abi.sh has a compiler
// compare every line of it with the headers.
//
// Types: u32, i32, u64 (also size_t), i64, f64, ptr (an address), str (a C string),
// slice and token (a kiln_slice and a kiln_token by value), void.
// Pointers have 64 bits, little-endian.
'use strict';

const words = (text) => text.trim().split(/\s+/);

const SONAME = 'libkiln.so.0';

// Without their KILN_ prefix.
const constants = {
    OK: 0, NOTFOUND: 1, EXISTS: 2, INVALID: 3, INUSE: 8, TIMEOUT: 12, TOOBIG: 13, STATE: 14,
    CONFLICT: 21, UNSUPPORTED: 17, IN_DOUBT: 23,
    FULL: 1, OS: 2, LAZY: 3, NODES_MAX: 256, SECRET_KEY_BYTES: 32,
    CREATE: 1, EXCLUSIVE: 2, OPEN_READONLY: 4, SECONDARY: 4096, MEMORY: 8192, SHARED: 65536,
    READ: 0, WRITE: 1, READ_STALE: 3, CONCURRENT: 4, CONFLICTS_MAX: 3, WOULDBLOCK: 20,
    PUT_REPLACE: 0, PUT_INSERT: 1, FIELD_LOCAL: 1,
    TEXT: 1, INT: 2, DOUBLE: 3, BOOL: 4, BYTES: 5, DATETIME: 6, GROUP: 7, ANY: 8,
    DESCENDING: 1, REQUIRED: 2, UNIQUE: 1, BACKGROUND: 2, LOW_EXCLUSIVE: 1, HIGH_EXCLUSIVE: 2,
    LAST: 0xffffffff, EVERY: 0xfffffffe,
    EDIT_SET: 1, EDIT_REMOVE: 2, EDIT_INSERT: 3, EDIT_APPEND: 4, EDIT_INCREMENT: 5,
    NAME_MAX: 255, COLLECTION_NAME_MAX: 255, RECORD_DEPTH_MAX: 32, JSON_DEPTH_MAX: 256,
    BACKUP_URGENT: 2,
    CALL_BEGIN: 1, CALL_COMMIT: 2, CALL_CHECKPOINT: 3, CALL_COMPACT: 4, CALL_INDEX_WAIT: 5,
    CALL_BACKUP: 6, CALL_SETTLE: 7, CALL_ERASE: 8, CALL_VACUUM: 9,
    NODE_FOUND: 1, NODE_INSECURE: 2, LEAD_ASK: 1, LEADER: 1, DB_NAME_MAX: 63, EVENT_LEADER: 11,
    SQL_EMPTY: 0, SQL_READONLY: 1,
    SQL_MAY_WRITE: 1, SQL_MAY_INSERT: 2, SQL_ONLY_QUERIES: 4, SQL_IS_SIMPLE: 8,
    SQL_HAS_SETTING: 16, SQL_IS_PRIVATE: 32, SQL_IS_CONDITIONAL: 64, SQL_ENDS_DEFERRING: 128,
    SQL_IS_SINGLE: 256, SQL_RETURNS_ROWS: 512, SQL_IS_VACUUM: 1024,
    VERB_LOCK: 6, VERB_SAVEPOINT: 7, VERB_CONTROL: 8, PART_PARAMETERS: 0, PART_RETURNING: 3,
    SQL_HAS_NAMES: 1, SQL_ENFORCES_KEYS: 2,
    CLIENT_STALE: 1, CLIENT_WRITE: 4, CLIENT_SNAPSHOT: 8,
    COMPRESS_OFF: 0, COMPRESS_ON: 1, COMPRESS_RETRAIN: 2, MEASURE_SAMPLE: 1, MEASURE_ALL: 2,
    FEED_OFF: 0, FEED_ON: 1, FEED_OLD: 2, FEED_SNAPSHOT: 1, FEED_WITH_OLD: 2, CHANGE_SNAPSHOT: 2, NOMEM: 4,
    LOG_ERROR: 0, LOG_WARNING: 1, LOG_INFO: 2,
};

// A type holds for the members that follow it.  A struct that begins with `size` may be longer in
// the header: kiln takes the shorter one for that of an earlier version.
const declarations = {
    kiln_error: 'i32 status os_errno ptr file i32 line ptr text',
    kiln_options: `u64 size u32 flags page_bytes u64 cache_bytes u32 durability lazy_ms ptr rfl_dir
        u32 rfl_segment_bytes u64 rfl_bytes_max dirty_bytes_max u32 checkpoint_ms io_depth
        txn_timeout_ms ptr log log_context u32 log_level ptr progress progress_context archive
        archive_context u64 recovery_ms memory_bytes_max u32 wait_ms slow_txn_ms
        u64 reader_age_ms space_low_bytes ptr event event_context u64 merge_threads ptr secret`,
    kiln_secret: 'u64 size ptr key_file passphrase callback context fallback',
    kiln_txn_options: 'u64 size u32 kind durability timeout_ms',
    kiln_key: 'u64 size u8 data[1024]',
    kiln_client_options: `u64 size u32 timeout_ms hedge_ms connections_max reserved
        ptr user password password_file tls_ca tls_cert tls_key secret`,
    kiln_index_part: 'u32 field ptr path u32 path_count flags u64 reserved[3]',
    kiln_index_options: 'u64 size ptr name u32 container ptr parts u32 part_count flags',
    kiln_backup_options: `u64 size u32 flags i32 descriptor ptr path write progress context since
        u32 compression threads u64 bytes_per_second`,
    kiln_backup_info: `u64 size u32 flags page_bytes u8 identity[16] u64 file_number txn_id
        since_txn_id checkpoint_ns begun_ns database_bytes used_bytes saved_bytes stream_bytes
        log_position log_history`,
    kiln_stat: `u64 size u32 page_bytes u64 file_bytes file_pages_free cache_limit_bytes
        cache_used_bytes cache_process_bytes cache_dirty_bytes cache_misses cache_evictions
        checkpoints checkpoint_bytes checkpoint_ns checkpoint_last_bytes checkpoint_last_ns
        checkpoint_last_total_ns u32 checkpoint_state u64 checkpoint_left_bytes throttle_ns
        io_reads io_read_bytes io_writes io_write_bytes io_busy_ns io_out_of_order io_waits
        io_wait_ns io_wait_max_ns u32 io_pending io_pending_max u64 io_depth[16] rfl_appends
        rfl_bytes rfl_flushes rfl_flush_bytes rfl_syncs rfl_sync_ns rfl_disk_bytes
        rfl_since_checkpoint_bytes commits aborts txn_id readers oldest_reader_txn_id
        pages_pending in_place_changes in_place_returns recovered_txns recovered_ops recovery_ns
        heap_bytes cache_ahead cache_ahead_used stalls[80] recovery_estimate_ns cache_hits
        checkpoint_wall_ns checkpoints_held checkpoint_held_txn_id checkpoint_has_all commits_full
        archive_waiting archive_failures layers merges merged_bytes encrypted
        cache_excerpt_bytes cache_excerpt_hits`,
    kiln_compression_info: `u64 size u32 enabled pending
        u64 plain_bytes stored_bytes dictionary_bytes plain_space_bytes stored_space_bytes`,
    kiln_expiry_info: 'u64 size u32 field index u64 after_seconds containers lag_seconds',
    kiln_event: 'u64 size u32 kind status ptr text name',
    kiln_restore_options: `u64 size u32 flags target u64 target_value ptr paths u64 count
        ptr read progress context i32 descriptor ptr archive_dir lost_rfl_dir rfl_dir secret`,
    kiln_node_options: `u64 size u32 flags timeout_ms ptr listen announce client_address
        u32 heartbeat_ms election_ms u64 log_bytes_max snapshot_bytes_per_second
        ptr database role log context u32 log_level ptr tls_ca tls_cert tls_key`,
    kiln_member: 'u32 id u8 voter connected address[128] client_address[128] read_replica',
    kiln_group_info: `u64 size u32 id leader role cluster_version u64 term lag_ms snapshots
        u32 member_count members[1056]`,
    kiln_token: 'u64 term sequence',
    kiln_sql_place: 'u64 start end number',
    kiln_rows: 'ptr values ids u32 count last',
};

// The result, then the parameters; names are without their kiln_ prefix.
const prototypes = {
    version: 'str', status_name: 'str u32', status_text: 'str u32', error_last: 'ptr',
    db_error: 'ptr ptr', thread_bind: 'u32 ptr', thread_call: 'u32 i32 u32 u32 ptr ptr ptr',
    open: 'u32 ptr ptr ptr', close: 'u32 ptr', checkpoint: 'u32 ptr', refresh: 'u32 ptr',
    cache_limit: 'u32 u64',
    secret_change: 'u32 ptr ptr', settle: 'u32 ptr ptr ptr',
    erase: 'u32 ptr ptr ptr', vacuum: 'u32 ptr ptr ptr',
    compact: 'u32 ptr ptr ptr', stat_get: 'u32 ptr ptr', backup: 'u32 ptr ptr ptr',
    backup_info_read: 'u32 ptr ptr', index_wait: 'u32 ptr u32 u32 ptr ptr',
    txn_begin_with: 'u32 ptr ptr ptr', txn_commit: 'u32 ptr',
    txn_id: 'u64 ptr', commit_wait: 'u32 ptr u64 u32 ptr',
    txn_rollback: 'u32 ptr', txn_commit_async: 'u32 ptr ptr',
    receipt_wait: 'u32 ptr u32', receipt_free: 'void ptr', receipt_descriptor: 'u32 ptr ptr',
    savepoint: 'u32 ptr', savepoint_release: 'u32 ptr', savepoint_rollback: 'u32 ptr',
    coll_drop: 'u32 ptr u32', coll_clear: 'u32 ptr u32',
    coll_next: 'u32 ptr u32 ptr u64 ptr', coll_count: 'u32 ptr u32 ptr',
    container_field_define: 'u32 ptr u32 ptr u32 u32 ptr',
    container_field_find: 'u32 ptr u32 ptr ptr ptr',
    field_name: 'u32 ptr u32 ptr u64',
    container_drop: 'u32 ptr u32', container_count: 'u32 ptr u32 ptr',
    coll_compress: 'u32 ptr u32 u32', coll_compression: 'u32 ptr u32 u32 ptr',
    container_expire: 'u32 ptr u32 u32 u64', container_expiry: 'u32 ptr u32 ptr',
    expiry_accept_clock: 'u32 ptr', expiry_count: 'u32 ptr u32 u32 u64 ptr ptr',
    container_compress: 'u32 ptr u32 u32', container_compression: 'u32 ptr u32 u32 ptr',
    coll_feed: 'u32 ptr u32 u32', container_feed: 'u32 ptr u32 u32', feed_keep: 'u32 ptr u64 u64',
    container_keep_versions: 'u32 ptr u32 u64',
    record_prefetch: 'u32 ptr u32 ptr u64',
    records_flush: 'u32 ptr',
    index_define: 'u32 ptr ptr ptr', index_drop: 'u32 ptr u32',
    index_search: 'u32 ptr u32 slice u64 ptr ptr', transform_find: 'u32 ptr ptr',
};

// Those that only a node uses.  libkiln-cluster has them all.
const clusterPrototypes = {
    node_open: 'u32 ptr ptr ptr', node_close: 'u32 ptr', node_error: 'ptr ptr',
    node_add_read_replica: 'u32 ptr ptr ptr', node_promote: 'u32 ptr u32',
    node_demote: 'u32 ptr u32', node_members: 'u32 ptr ptr ptr u32 ptr',
    node_add: 'u32 ptr ptr u32 ptr', node_remove: 'u32 ptr u32', node_info: 'u32 ptr ptr ptr',
    node_lead: 'u32 ptr ptr u32 u32', node_db: 'u32 ptr ptr u32 ptr',
    node_db_import: 'u32 ptr ptr ptr ptr', node_db_restore: 'u32 ptr ptr ptr ptr',
    node_db_drop: 'u32 ptr ptr', node_db_next: 'u32 ptr ptr ptr u64', node_reload: 'u32 ptr',
    txn_commit_token: 'u32 ptr ptr', token_wait: 'u32 ptr token u32',
    txn_begin_after: 'u32 ptr token u32 ptr', txn_begin_linearizable: 'u32 ptr ptr',
    inbox_new: 'u32 ptr ptr', inbox_take: 'u32 ptr u32 ptr ptr', inbox_free: 'void ptr',
};

// Those of libkiln-sql that the addon does not make.
const sqlPrototypes = {
    sql_error: 'ptr ptr', sql_error_code: 'i32 ptr', sql_last_id: 'i64 ptr', sql_changes: 'u64 ptr',
    sql_interrupt: 'void ptr', sql_time_limit: 'void ptr u32',
    sql_classify: 'u32 ptr ptr', sql_traits: 'u32 ptr', sql_verb_of: 'u32 ptr',
    sql_find: 'i64 ptr u32 ptr u64',
    sql_state_new: 'ptr', sql_state_release: 'void ptr', sql_state_join: 'void ptr ptr',
    sql_state_flags: 'u32 ptr', sql_state_is_named: 'u8 ptr ptr',
    sql_step: 'u32 ptr ptr', sql_next: 'u32 ptr u32 ptr',
};

const WIDTHS = {u8: 1, u32: 4, i32: 4, u64: 8, i64: 8, f64: 8, ptr: 8};

// Places the members as a C compiler does: {bytes, members: {name: {type, offset, bytes, array}}}.
function layOut(declaration) {
    const members = {};
    let type, offset = 0, alignment = 1;
    for (const word of words(declaration)) {
        if (word in WIDTHS) {
            type = word;
            continue;
        }
        const [name, count] = word.split(/[[\]]/);
        const width = WIDTHS[type];
        offset = Math.ceil(offset / width) * width;
        members[name] = {type, offset, bytes: width * (count ?? 1), array: count !== undefined};
        offset += members[name].bytes;
        alignment = Math.max(alignment, width);
    }
    return {bytes: Math.ceil(offset / alignment) * alignment, members};
}

const mapValues = (object, map) =>
    Object.fromEntries(Object.entries(object).map(([name, value]) => [name, map(value, name)]));

module.exports = {
    SONAME, constants, mapValues,
    structs: mapValues(declarations, layOut), functions: mapValues(prototypes, words),
    clusterFunctions: mapValues(clusterPrototypes, words),
    sqlFunctions: mapValues(sqlPrototypes, words),
};
