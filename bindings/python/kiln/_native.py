# SPDX-License-Identifier: Apache-2.0
"""The C interface in terms of ctypes.  Written by generate.py from the headers: do not edit."""
import ctypes as ct
from typing import Any

KILN_ANY = 8
KILN_BACKGROUND = 2
KILN_BACKUP_COMPRESSED = 2
KILN_BACKUP_ENCRYPTED = 8
KILN_BACKUP_INCREMENTAL = 1
KILN_BACKUP_URGENT = 2
KILN_BAD_SECRET = 24
KILN_BOOL = 4
KILN_BYTES = 5
KILN_CANCELED = 16
KILN_CHANGE_DELETE = 3
KILN_CHANGE_INSERT = 1
KILN_CHANGE_PUT = 4
KILN_CHANGE_READY = 6
KILN_CHANGE_SCHEMA = 5
KILN_CHANGE_SNAPSHOT = 2
KILN_CHANGE_UPDATE = 2
KILN_CHECK_PAGES = 1
KILN_CLIENT_PARTITION = 2
KILN_CLIENT_SNAPSHOT = 8
KILN_CLIENT_STALE = 1
KILN_CLIENT_WRITE = 4
KILN_COLLECTION_NAME_MAX = 255
KILN_COLUMN_ANY_MEMBERS = 128
KILN_COLUMN_DECLARED = 1
KILN_COLUMN_TOP = 4
KILN_COLUMN_USED = 64
KILN_COMPRESS_OFF = 0
KILN_COMPRESS_ON = 1
KILN_COMPRESS_RETRAIN = 2
KILN_CONCURRENT = 4
KILN_CONFLICT = 21
KILN_CONFLICTS_MAX = 3
KILN_CONSTRAINT = 19
KILN_CONTAINER_VERSIONS = 1
KILN_COPY_DECRYPTED = 1
KILN_CORRUPT = 7
KILN_CREATE = 1
KILN_CURSOR_SCAN = 1
KILN_DATETIME = 6
KILN_DB_NAME_MAX = 63
KILN_DESCENDING = 1
KILN_DOUBLE = 3
KILN_EDIT_APPEND = 4
KILN_EDIT_INCREMENT = 5
KILN_EDIT_INSERT = 3
KILN_EDIT_REMOVE = 2
KILN_EDIT_SET = 1
KILN_ENTRIES_HERE = 2
KILN_ENTRIES_KEYS = 1
KILN_EVENT_ARCHIVED = 6
KILN_EVENT_ARCHIVE_FAILED = 10
KILN_EVENT_CHECKPOINT_BEGIN = 1
KILN_EVENT_CHECKPOINT_END = 2
KILN_EVENT_FAILED = 8
KILN_EVENT_LEADER = 11
KILN_EVENT_READER_OLD = 5
KILN_EVENT_SLOW_TXN = 9
KILN_EVENT_SPACE_LOW = 7
KILN_EVENT_THROTTLE_BEGIN = 3
KILN_EVENT_THROTTLE_END = 4
KILN_EVERY = 0xfffffffe
KILN_EXCLUSIVE = 2
KILN_EXISTS = 2
KILN_FAILED = 15
KILN_FEED_OFF = 0
KILN_FEED_OLD = 2
KILN_FEED_ON = 1
KILN_FEED_SNAPSHOT = 1
KILN_FEED_WITH_OLD = 2
KILN_FIELD_INFERRED = 2
KILN_FIELD_LOCAL = 1
KILN_FIELD_MEMBER = 256
KILN_FIELD_WIDEN = 8
KILN_FOREIGN = 9
KILN_FULL = 1
KILN_GAP = 25
KILN_GROUP = 7
KILN_HIGH_EXCLUSIVE = 2
KILN_INDEX_BUILDING = 1
KILN_INDEX_FAILED = 3
KILN_INDEX_POSITION_MAX = 1040
KILN_INDEX_READY = 0
KILN_INDEX_SUSPENDED = 2
KILN_INT = 2
KILN_INTERNAL = 26
KILN_INUSE = 8
KILN_INVALID = 3
KILN_IN_DOUBT = 23
KILN_IO = 5
KILN_JSON_DEPTH_MAX = 256
KILN_LAST = 0xffffffff
KILN_LAZY = 3
KILN_LEADER = 1
KILN_LEAD_ASK = 1
KILN_LOG_DEBUG = 3
KILN_LOG_ERROR = 0
KILN_LOG_INFO = 2
KILN_LOG_WARNING = 1
KILN_LOSS_COLLECTIONS = 3
KILN_LOSS_COMMITS = 5
KILN_LOSS_DEFINITION = 8
KILN_LOSS_HEADER = 6
KILN_LOSS_KEYS = 1
KILN_LOSS_NONE = 0
KILN_LOSS_RECORDS = 7
KILN_LOSS_UNPLACED = 4
KILN_LOSS_VALUE = 2
KILN_LOW_EXCLUSIVE = 1
KILN_MEASURE_ALL = 2
KILN_MEASURE_SAMPLE = 1
KILN_MEMORY = 8192
KILN_NAME_MAX = 255
KILN_NODES_MAX = 256
KILN_NODE_FOUND = 1
KILN_NODE_INSECURE = 2
KILN_NOMEM = 4
KILN_NOSPACE = 6
KILN_NOTFOUND = 1
KILN_NOT_LEADER = 22
KILN_OK = 0
KILN_OPEN_READONLY = 4
KILN_OS = 2
KILN_PART_FORMATS = 1
KILN_PART_PARAMETERS = 0
KILN_PART_SETTING = 2
KILN_PART_TABLES = 4
KILN_PART_VARYING = 5
KILN_POINTS_MAX = 65535
KILN_PRUNE_DRY_RUN = 1
KILN_READ = 0
KILN_READONLY = 11
KILN_READ_STALE = 3
KILN_REQUIRED = 2
KILN_RESTORE_DRY_RUN = 1
KILN_RESTORE_TIME = 1
KILN_RESTORE_TXN = 2
KILN_SECONDARY = 4096
KILN_SECRET_KEY_BYTES = 32
KILN_SEEK_BEFORE = 0
KILN_SHARED = 65536
KILN_SQL_BEGIN = 3
KILN_SQL_COMMIT = 4
KILN_SQL_EMPTY = 0
KILN_SQL_ENDS_DEFERRING = 128
KILN_SQL_HAS_NAMES = 1
KILN_SQL_IS_CONDITIONAL = 64
KILN_SQL_IS_PRIVATE = 32
KILN_SQL_IS_SIMPLE = 8
KILN_SQL_IS_VACUUM = 1024
KILN_SQL_MAY_INSERT = 2
KILN_SQL_MAY_WRITE = 1
KILN_SQL_ONLY_QUERIES = 4
KILN_SQL_READONLY = 1
KILN_SQL_READS = 1
KILN_SQL_ROLLBACK = 5
KILN_SQL_WRITES = 2
KILN_STATE = 14
KILN_TEXT = 1
KILN_TIMEOUT = 12
KILN_TOOBIG = 13
KILN_TRANSFORM_MASK = 0xffff00
KILN_UNIQUE = 1
KILN_UNSUPPORTED = 17
KILN_VERB_ATTACH = 10
KILN_VERB_CHANGE = 2
KILN_VERB_CREATE_TEMP = 4
KILN_VERB_DEFINE = 5
KILN_VERB_DETACH = 11
KILN_VERB_LOCK = 6
KILN_VERB_PRAGMA = 9
KILN_VERB_QUERY = 1
KILN_VERB_SAVEPOINT = 7
KILN_VERB_VACUUM = 12
KILN_VERB_WITH_CHANGE = 3
KILN_VERSION = 10
KILN_VERSION_MAJOR = 0
KILN_WOULDBLOCK = 20
KILN_WRITE = 1


class kiln_arrow_input(ct.Structure):
    _fields_ = [
        ("stream", ct.c_void_p),
        ("schema", ct.c_void_p),
        ("array", ct.c_void_p),
        ("first_row", ct.c_uint64),
        ("threads", ct.c_uint32),
        ("flags", ct.c_uint32),
    ]


class kiln_backup_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("page_bytes", ct.c_uint32),
        ("identity", ct.c_uint8 * 16),
        ("file_number", ct.c_uint64),
        ("txn_id", ct.c_uint64),
        ("since_txn_id", ct.c_uint64),
        ("checkpoint_ns", ct.c_uint64),
        ("begun_ns", ct.c_uint64),
        ("database_bytes", ct.c_uint64),
        ("used_bytes", ct.c_uint64),
        ("saved_bytes", ct.c_uint64),
        ("stream_bytes", ct.c_uint64),
        ("log_position", ct.c_uint64),
        ("log_history", ct.c_uint64),
    ]


kiln_backup_options_write = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p, ct.c_size_t)


kiln_backup_options_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


class kiln_backup_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("descriptor", ct.c_int),
        ("path", ct.c_char_p),
        ("write", kiln_backup_options_write),
        ("progress", kiln_backup_options_progress),
        ("context", ct.c_void_p),
        ("since", ct.c_void_p),
        ("compression", ct.c_uint32),
        ("threads", ct.c_uint32),
        ("bytes_per_second", ct.c_uint64),
    ]


kiln_check_options_finding = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_char_p)


kiln_check_options_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


class kiln_check_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("finding", kiln_check_options_finding),
        ("context", ct.c_void_p),
        ("progress", kiln_check_options_progress),
        ("progress_context", ct.c_void_p),
        ("flags", ct.c_uint32),
    ]


class kiln_client_call(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("timeout_ms", ct.c_uint32),
        ("partition", ct.c_uint32),
        ("reserved", ct.c_uint32),
        ("node", ct.c_char_p),
        ("names", ct.c_void_p),
    ]


kiln_client_files_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_int, ct.c_uint64, ct.c_uint64,
    ct.c_uint64)


class kiln_client_files(ct.Structure):
    _fields_ = [
        ("container", ct.c_char_p),
        ("words", ct.c_void_p),
        ("path_count", ct.c_size_t),
        ("word_count", ct.c_size_t),
        ("progress", kiln_client_files_progress),
        ("context", ct.c_void_p),
        ("records", ct.c_uint64),
        ("rejected", ct.c_uint64),
        ("text", ct.c_char * 16384),
    ]


class kiln_client_loading(ct.Structure):
    _fields_ = [
        ("container", ct.c_char_p),
        ("reader", ct.c_void_p),
        ("txn", ct.c_void_p),
        ("sql", ct.c_void_p),
        ("sql_calls", ct.c_void_p),
        ("settings", ct.c_char_p),
        ("committed", ct.c_uint64),
        ("open", ct.c_uint64),
    ]


class kiln_client_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("timeout_ms", ct.c_uint32),
        ("hedge_ms", ct.c_uint32),
        ("connections_max", ct.c_uint32),
        ("reserved", ct.c_uint32),
        ("user", ct.c_char_p),
        ("password", ct.c_char_p),
        ("password_file", ct.c_char_p),
        ("tls_ca", ct.c_char_p),
        ("tls_cert", ct.c_char_p),
        ("tls_key", ct.c_char_p),
        ("secret", ct.c_void_p),
    ]


class kiln_coll_stat(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("keys", ct.c_uint64),
        ("height", ct.c_uint32),
        ("leaf_pages", ct.c_uint64),
        ("inner_pages", ct.c_uint64),
        ("large_pages", ct.c_uint64),
        ("key_bytes", ct.c_uint64),
        ("value_bytes", ct.c_uint64),
        ("used_bytes", ct.c_uint64),
    ]


class kiln_column_info(ct.Structure):
    _fields_ = [
        ("field", ct.c_uint32),
        ("parent", ct.c_uint32),
        ("type", ct.c_int),
        ("flags", ct.c_uint8),
        ("origin", ct.c_uint8),
        ("base", ct.c_uint8),
        ("lacks", ct.c_uint8),
        ("first_id", ct.c_uint64),
    ]


class kiln_compression_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("enabled", ct.c_uint32),
        ("pending", ct.c_uint32),
        ("plain_bytes", ct.c_uint64),
        ("stored_bytes", ct.c_uint64),
        ("dictionary_bytes", ct.c_uint64),
        ("plain_space_bytes", ct.c_uint64),
        ("stored_space_bytes", ct.c_uint64),
    ]


class kiln_container_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("container", ct.c_uint32),
        ("coll", ct.c_uint32),
        ("name", ct.c_char * 256),
        ("flags", ct.c_uint32),
        ("parts_coll", ct.c_uint32),
        ("version_gone", ct.c_uint64),
    ]


kiln_copy_options_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_copy_options_warn = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_char_p)


class kiln_copy_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("page_bytes", ct.c_uint32),
        ("progress", kiln_copy_options_progress),
        ("context", ct.c_void_p),
        ("warn", kiln_copy_options_warn),
        ("secret", ct.c_void_p),
        ("flags", ct.c_uint64),
    ]


class kiln_error(ct.Structure):
    _fields_ = [
        ("status", ct.c_int),
        ("os_errno", ct.c_int),
        ("file", ct.c_char_p),
        ("line", ct.c_int),
        ("text", ct.c_char_p),
    ]


class kiln_event(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("kind", ct.c_uint32),
        ("status", ct.c_int),
        ("text", ct.c_char_p),
        ("name", ct.c_char_p),
        ("txn_id", ct.c_uint64),
        ("bytes", ct.c_uint64),
        ("ns", ct.c_uint64),
        ("thread", ct.c_uint64),
        ("untold", ct.c_uint64),
        ("wait_ns", ct.c_uint64 * 16),
    ]


class kiln_expiry_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("field", ct.c_uint32),
        ("index", ct.c_uint32),
        ("after_seconds", ct.c_uint64),
        ("containers", ct.c_uint64),
        ("lag_seconds", ct.c_uint64),
    ]


class kiln_field_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("field", ct.c_uint32),
        ("type", ct.c_int),
        ("name", ct.c_char * 256),
        ("container", ct.c_uint32),
        ("reserved", ct.c_uint32),
        ("flags", ct.c_uint64),
    ]


class kiln_member(ct.Structure):
    _fields_ = [
        ("id", ct.c_uint32),
        ("voter", ct.c_bool),
        ("connected", ct.c_bool),
        ("address", ct.c_char * 128),
        ("client_address", ct.c_char * 128),
        ("read_replica", ct.c_bool),
    ]


class kiln_group_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("id", ct.c_uint32),
        ("leader", ct.c_uint32),
        ("role", ct.c_int),
        ("cluster_version", ct.c_uint32),
        ("term", ct.c_uint64),
        ("lag_ms", ct.c_uint64),
        ("snapshots", ct.c_uint64),
        ("member_count", ct.c_uint32),
        ("members", kiln_member * 16),
    ]


class kiln_index_entries(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("capacity", ct.c_size_t),
        ("ids", ct.c_void_p),
        ("containers", ct.c_void_p),
        ("records", ct.c_void_p),
        ("values", ct.c_void_p),
        ("value_count", ct.c_uint32),
        ("reserved", ct.c_uint32),
    ]


class kiln_index_part(ct.Structure):
    _fields_ = [
        ("field", ct.c_uint32),
        ("path", ct.c_void_p),
        ("path_count", ct.c_uint32),
        ("flags", ct.c_uint32),
        ("reserved", ct.c_uint64 * 3),
    ]


class kiln_index_info(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("index", ct.c_uint32),
        ("coll", ct.c_uint32),
        ("name", ct.c_char * 256),
        ("container", ct.c_uint32),
        ("flags", ct.c_uint32),
        ("part_count", ct.c_uint32),
        ("state", ct.c_int),
        ("parts", kiln_index_part * 16),
        ("paths", ct.c_uint32 * 32 * 16),
        ("records_done", ct.c_uint64),
        ("records_total", ct.c_uint64),
        ("failure", ct.c_int),
        ("reserved", ct.c_uint32),
        ("reason", ct.c_char * 256),
    ]


class kiln_index_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("name", ct.c_char_p),
        ("container", ct.c_uint32),
        ("parts", ct.c_void_p),
        ("part_count", ct.c_uint32),
        ("flags", ct.c_uint32),
    ]


class kiln_slice(ct.Structure):
    _fields_ = [
        ("data", ct.c_void_p),
        ("size", ct.c_size_t),
    ]


class kiln_index_range(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("equal", ct.c_void_p),
        ("low", ct.c_void_p),
        ("high", ct.c_void_p),
        ("equal_count", ct.c_uint32),
        ("low_count", ct.c_uint32),
        ("high_count", ct.c_uint32),
        ("flags", ct.c_uint32),
        ("prefix", kiln_slice),
    ]


class kiln_item(ct.Structure):
    _fields_ = [
        ("field", ct.c_uint32),
        ("type", ct.c_int),
        ("depth", ct.c_uint32),
        ("integer", ct.c_int64),
        ("real", ct.c_double),
        ("data", kiln_slice),
        ("reserved", ct.c_uint64 * 2),
    ]


class kiln_key(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("data", ct.c_uint8 * 1024),
    ]


class kiln_loss(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("kind", ct.c_int),
        ("coll", ct.c_uint32),
        ("name", ct.c_char_p),
        ("low", kiln_slice),
        ("high", kiln_slice),
        ("container", ct.c_uint32),
        ("first", ct.c_uint64),
        ("last", ct.c_uint64),
        ("count", ct.c_uint64),
        ("text", ct.c_char_p),
    ]


kiln_node_options_role = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_char_p, ct.c_int, ct.c_char_p)


kiln_node_options_log = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_int, ct.c_char_p)


class kiln_node_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("timeout_ms", ct.c_uint32),
        ("listen", ct.c_char_p),
        ("announce", ct.c_char_p),
        ("client_address", ct.c_char_p),
        ("heartbeat_ms", ct.c_uint32),
        ("election_ms", ct.c_uint32),
        ("log_bytes_max", ct.c_uint64),
        ("snapshot_bytes_per_second", ct.c_uint64),
        ("database", ct.c_void_p),
        ("role", kiln_node_options_role),
        ("log", kiln_node_options_log),
        ("context", ct.c_void_p),
        ("log_level", ct.c_int),
        ("tls_ca", ct.c_char_p),
        ("tls_cert", ct.c_char_p),
        ("tls_key", ct.c_char_p),
    ]


kiln_options_log = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_int, ct.c_char_p)


kiln_options_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_options_archive = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_char_p)


kiln_options_event = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_void_p)


class kiln_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("page_bytes", ct.c_uint32),
        ("cache_bytes", ct.c_uint64),
        ("durability", ct.c_int),
        ("lazy_ms", ct.c_uint32),
        ("rfl_dir", ct.c_char_p),
        ("rfl_segment_bytes", ct.c_uint32),
        ("rfl_bytes_max", ct.c_uint64),
        ("dirty_bytes_max", ct.c_uint64),
        ("checkpoint_ms", ct.c_uint32),
        ("io_depth", ct.c_uint32),
        ("txn_timeout_ms", ct.c_uint32),
        ("log", kiln_options_log),
        ("log_context", ct.c_void_p),
        ("log_level", ct.c_int),
        ("progress", kiln_options_progress),
        ("progress_context", ct.c_void_p),
        ("archive", kiln_options_archive),
        ("archive_context", ct.c_void_p),
        ("recovery_ms", ct.c_uint64),
        ("memory_bytes_max", ct.c_uint64),
        ("wait_ms", ct.c_uint32),
        ("slow_txn_ms", ct.c_uint32),
        ("reader_age_ms", ct.c_uint64),
        ("space_low_bytes", ct.c_uint64),
        ("event", kiln_options_event),
        ("event_context", ct.c_void_p),
        ("merge_threads", ct.c_uint64),
        ("secret", ct.c_void_p),
    ]


kiln_prune_options_removed = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_char_p)


class kiln_prune_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("backup", ct.c_void_p),
        ("removed", kiln_prune_options_removed),
        ("context", ct.c_void_p),
    ]


class kiln_receipt(ct.Structure):
    _fields_ = [
        ("term", ct.c_uint64),
        ("sequence", ct.c_uint64),
    ]


kiln_rescue_options_loss = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_void_p)


kiln_rescue_options_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_rescue_options_warn = ct.CFUNCTYPE(None, ct.c_void_p, ct.c_char_p)


class kiln_rescue_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("rfl_dir", ct.c_char_p),
        ("loss", kiln_rescue_options_loss),
        ("progress", kiln_rescue_options_progress),
        ("context", ct.c_void_p),
        ("warn", kiln_rescue_options_warn),
        ("secret", ct.c_void_p),
    ]


kiln_restore_options_read = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_size_t, ct.c_void_p,
    ct.c_size_t, ct.c_void_p)


kiln_restore_options_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


class kiln_restore_options(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("flags", ct.c_uint32),
        ("target", ct.c_uint32),
        ("target_value", ct.c_uint64),
        ("paths", ct.c_void_p),
        ("count", ct.c_size_t),
        ("read", kiln_restore_options_read),
        ("progress", kiln_restore_options_progress),
        ("context", ct.c_void_p),
        ("descriptor", ct.c_int),
        ("archive_dir", ct.c_char_p),
        ("lost_rfl_dir", ct.c_char_p),
        ("rfl_dir", ct.c_char_p),
        ("secret", ct.c_void_p),
    ]


class kiln_restore_report(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("first_txn_id", ct.c_uint64),
        ("first_ns", ct.c_uint64),
        ("last_txn_id", ct.c_uint64),
        ("last_ns", ct.c_uint64),
        ("txn_id", ct.c_uint64),
        ("txn_ns", ct.c_uint64),
        ("commits", ct.c_uint64),
        ("log_bytes", ct.c_uint64),
        ("database_bytes", ct.c_uint64),
        ("saved_bytes", ct.c_uint64),
        ("other_histories", ct.c_uint64),
        ("restored_segments", ct.c_uint64),
        ("clock_back_ns", ct.c_uint64),
        ("clock_back_txn_id", ct.c_uint64),
        ("clock_jump_ns", ct.c_uint64),
        ("clock_jump_txn_id", ct.c_uint64),
    ]


kiln_secret_callback = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p)


class kiln_secret(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("key_file", ct.c_char_p),
        ("passphrase", ct.c_char_p),
        ("callback", kiln_secret_callback),
        ("context", ct.c_void_p),
        ("fallback", ct.c_void_p),
    ]


class kiln_sql_place(ct.Structure):
    _fields_ = [
        ("start", ct.c_size_t),
        ("end", ct.c_size_t),
        ("number", ct.c_size_t),
    ]


class kiln_stall_stat(ct.Structure):
    _fields_ = [
        ("waits", ct.c_uint64),
        ("wait_ns", ct.c_uint64),
        ("stalls", ct.c_uint64),
        ("stall_ns", ct.c_uint64),
        ("stall_max_ns", ct.c_uint64),
    ]


class kiln_stat(ct.Structure):
    _fields_ = [
        ("size", ct.c_size_t),
        ("page_bytes", ct.c_uint32),
        ("file_bytes", ct.c_uint64),
        ("file_pages_free", ct.c_uint64),
        ("cache_limit_bytes", ct.c_uint64),
        ("cache_used_bytes", ct.c_uint64),
        ("cache_process_bytes", ct.c_uint64),
        ("cache_dirty_bytes", ct.c_uint64),
        ("cache_misses", ct.c_uint64),
        ("cache_evictions", ct.c_uint64),
        ("checkpoints", ct.c_uint64),
        ("checkpoint_bytes", ct.c_uint64),
        ("checkpoint_ns", ct.c_uint64),
        ("checkpoint_last_bytes", ct.c_uint64),
        ("checkpoint_last_ns", ct.c_uint64),
        ("checkpoint_last_total_ns", ct.c_uint64),
        ("checkpoint_state", ct.c_uint32),
        ("checkpoint_left_bytes", ct.c_uint64),
        ("throttle_ns", ct.c_uint64),
        ("io_reads", ct.c_uint64),
        ("io_read_bytes", ct.c_uint64),
        ("io_writes", ct.c_uint64),
        ("io_write_bytes", ct.c_uint64),
        ("io_busy_ns", ct.c_uint64),
        ("io_out_of_order", ct.c_uint64),
        ("io_waits", ct.c_uint64),
        ("io_wait_ns", ct.c_uint64),
        ("io_wait_max_ns", ct.c_uint64),
        ("io_pending", ct.c_uint32),
        ("io_pending_max", ct.c_uint32),
        ("io_depth", ct.c_uint64 * 16),
        ("rfl_appends", ct.c_uint64),
        ("rfl_bytes", ct.c_uint64),
        ("rfl_flushes", ct.c_uint64),
        ("rfl_flush_bytes", ct.c_uint64),
        ("rfl_syncs", ct.c_uint64),
        ("rfl_sync_ns", ct.c_uint64),
        ("rfl_disk_bytes", ct.c_uint64),
        ("rfl_since_checkpoint_bytes", ct.c_uint64),
        ("commits", ct.c_uint64),
        ("aborts", ct.c_uint64),
        ("txn_id", ct.c_uint64),
        ("readers", ct.c_uint64),
        ("oldest_reader_txn_id", ct.c_uint64),
        ("pages_pending", ct.c_uint64),
        ("in_place_changes", ct.c_uint64),
        ("in_place_returns", ct.c_uint64),
        ("recovered_txns", ct.c_uint64),
        ("recovered_ops", ct.c_uint64),
        ("recovery_ns", ct.c_uint64),
        ("heap_bytes", ct.c_uint64),
        ("cache_ahead", ct.c_uint64),
        ("cache_ahead_used", ct.c_uint64),
        ("stalls", kiln_stall_stat * 16),
        ("recovery_estimate_ns", ct.c_uint64),
        ("cache_hits", ct.c_uint64),
        ("checkpoint_wall_ns", ct.c_uint64),
        ("checkpoints_held", ct.c_uint64),
        ("checkpoint_held_txn_id", ct.c_uint64),
        ("checkpoint_has_all", ct.c_uint64),
        ("commits_full", ct.c_uint64),
        ("archive_waiting", ct.c_uint64),
        ("archive_failures", ct.c_uint64),
        ("layers", ct.c_uint64),
        ("merges", ct.c_uint64),
        ("merged_bytes", ct.c_uint64),
        ("encrypted", ct.c_uint64),
        ("cache_excerpt_bytes", ct.c_uint64),
        ("cache_excerpt_hits", ct.c_uint64),
    ]


class kiln_token(ct.Structure):
    _fields_ = [
        ("term", ct.c_uint64),
        ("sequence", ct.c_uint64),
    ]


kiln_compact_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_container_each_each = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p)


kiln_erase_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_field_each_each = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p)


kiln_index_each_each = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p)


kiln_index_wait_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_interrupt_set_interrupted = ct.CFUNCTYPE(ct.c_int, ct.c_void_p)


kiln_settle_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_vacuum_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


kiln_value_write_read = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_void_p, ct.c_size_t)


kiln_warm_progress = ct.CFUNCTYPE(ct.c_int, ct.c_void_p, ct.c_uint64, ct.c_uint64)


PROTOTYPES: dict[str, tuple[Any, list[Any]]] = {
    "kiln_archive_now": (ct.c_int, [ct.c_void_p]),
    "kiln_archive_prune": (ct.c_int, [ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_archive_to_dir": (ct.c_int, [ct.c_void_p, ct.c_char_p]),
    "kiln_arrow_close": (None, [ct.c_void_p]),
    "kiln_arrow_open": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_backup": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_backup_info_read": (ct.c_int, [ct.c_char_p, ct.c_void_p]),
    "kiln_backup_verify": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_cache_limit": (ct.c_int, [ct.c_uint64]),
    "kiln_check": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_checkpoint": (ct.c_int, [ct.c_void_p]),
    "kiln_client_attach": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_batch_free": (None, [ct.c_void_p]),
    "kiln_client_batch_new": (ct.c_int, [ct.c_void_p]),
    "kiln_client_batch_words": (ct.c_int, [ct.c_void_p, ct.c_size_t, ct.c_void_p, ct.c_void_p]),
    "kiln_client_close": (None, [ct.c_void_p]),
    "kiln_client_create": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32]),
    "kiln_client_db_release": (None, [ct.c_void_p]),
    "kiln_client_db_use": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_drop": (ct.c_int, [ct.c_void_p]),
    "kiln_client_error": (ct.c_void_p, []),
    "kiln_client_feed_close": (None, [ct.c_void_p]),
    "kiln_client_feed_position": (ct.c_char_p, [ct.c_void_p]),
    "kiln_client_load": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_load_files": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_loader_abort": (None, [ct.c_void_p]),
    "kiln_client_loader_add": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_client_loader_flush": (ct.c_int, [ct.c_void_p]),
    "kiln_client_loader_open": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_open": (ct.c_int, [ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_partitions": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_client_pragmas": (ct.c_char_p, [ct.c_void_p]),
    "kiln_client_query_arrow": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_reply_free": (None, [ct.c_void_p]),
    "kiln_client_rows_close": (None, [ct.c_void_p]),
    "kiln_client_rows_keep": (None, [ct.c_void_p]),
    "kiln_client_rows_next": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_client_session_close": (None, [ct.c_void_p]),
    "kiln_client_session_open": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_split": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_sql_close": (None, [ct.c_void_p]),
    "kiln_client_sql_keep": (None, [ct.c_void_p]),
    "kiln_client_transact": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_watch_open": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_size_t, ct.c_uint32,
        ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_client_watch_page": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_void_p]),
    "kiln_client_where": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_size_t, ct.c_uint64,
        ct.c_void_p]),
    "kiln_close": (ct.c_int, [ct.c_void_p]),
    "kiln_coll_clear": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_coll_compress": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32]),
    "kiln_coll_compression": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_void_p]),
    "kiln_coll_count": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_coll_drop": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_coll_feed": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32]),
    "kiln_coll_next": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t, ct.c_void_p]),
    "kiln_coll_rename": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_char_p]),
    "kiln_coll_stat_get": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_column_adopt": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_int, ct.c_void_p]),
    "kiln_column_describe": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_void_p]),
    "kiln_commit_wait": (ct.c_int, [ct.c_void_p, ct.c_uint64, ct.c_uint32, ct.c_void_p]),
    "kiln_compact": (ct.c_int, [ct.c_void_p, kiln_compact_progress, ct.c_void_p]),
    "kiln_container_compress": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32]),
    "kiln_container_compression": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_void_p]),
    "kiln_container_count": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_container_defaults": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_container_describe": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_container_drop": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_container_each": (ct.c_int, [ct.c_void_p, kiln_container_each_each, ct.c_void_p]),
    "kiln_container_expire": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_uint64]),
    "kiln_container_expiry": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_container_feed": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32]),
    "kiln_container_field_define": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_char_p, ct.c_int,
        ct.c_uint32, ct.c_void_p]),
    "kiln_container_field_find": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_char_p, ct.c_void_p,
        ct.c_void_p]),
    "kiln_container_find": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p]),
    "kiln_container_keep_versions": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint64]),
    "kiln_container_name": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t]),
    "kiln_container_rename": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_char_p]),
    "kiln_container_set_defaults": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_copy": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p]),
    "kiln_counter_add": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t, ct.c_int64,
        ct.c_void_p]),
    "kiln_cursor_close": (None, [ct.c_void_p]),
    "kiln_cursor_delete": (ct.c_int, [ct.c_void_p]),
    "kiln_cursor_open": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_void_p]),
    "kiln_db_cache_set": (ct.c_int, [ct.c_void_p, ct.c_uint64]),
    "kiln_delete_range": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_void_p,
        ct.c_void_p]),
    "kiln_erase": (ct.c_int, [ct.c_void_p, kiln_erase_progress, ct.c_void_p]),
    "kiln_error_last": (ct.c_void_p, []),
    "kiln_expiry_accept_clock": (ct.c_int, [ct.c_void_p]),
    "kiln_expiry_count": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_uint64,
        ct.c_void_p, ct.c_void_p]),
    "kiln_feed_keep": (ct.c_int, [ct.c_void_p, ct.c_uint64, ct.c_uint64]),
    "kiln_field_describe": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_field_drop": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_field_each": (ct.c_int, [ct.c_void_p, kiln_field_each_each, ct.c_void_p]),
    "kiln_field_name": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t]),
    "kiln_field_rename": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_char_p]),
    "kiln_inbox_end": (None, [ct.c_void_p]),
    "kiln_inbox_free": (None, [ct.c_void_p]),
    "kiln_inbox_new": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_inbox_take": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_void_p]),
    "kiln_index_count": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_index_cursor_close": (None, [ct.c_void_p]),
    "kiln_index_cursor_next_many": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_index_cursor_open_range": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p,
        ct.c_void_p]),
    "kiln_index_cursor_position": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_size_t, ct.c_void_p]),
    "kiln_index_cursor_prev_many": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_index_cursor_resume": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_size_t]),
    "kiln_index_define": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_void_p]),
    "kiln_index_describe": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_index_drop": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_index_each": (ct.c_int, [ct.c_void_p, kiln_index_each_each, ct.c_void_p]),
    "kiln_index_find": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p]),
    "kiln_index_range_count": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_void_p]),
    "kiln_index_range_estimate": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_void_p]),
    "kiln_index_rename": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_char_p]),
    "kiln_index_resume": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_index_search": (ct.c_int, [ct.c_void_p, ct.c_uint32, kiln_slice, ct.c_uint64, ct.c_void_p,
        ct.c_void_p]),
    "kiln_index_suspend": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_index_wait": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, kiln_index_wait_progress,
        ct.c_void_p]),
    "kiln_interrupt_set": (None, [kiln_interrupt_set_interrupted, ct.c_void_p]),
    "kiln_item_from_text": (ct.c_int, [ct.c_int, ct.c_char_p, ct.c_size_t, ct.c_void_p,
        ct.c_void_p]),
    "kiln_item_to_text": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_size_t, ct.c_void_p]),
    "kiln_key_bool": (ct.c_int, [ct.c_void_p, ct.c_bool, ct.c_uint32]),
    "kiln_key_bytes": (ct.c_int, [ct.c_void_p, ct.c_void_p, ct.c_size_t, ct.c_uint32]),
    "kiln_key_datetime": (ct.c_int, [ct.c_void_p, ct.c_int64, ct.c_uint32]),
    "kiln_key_double": (ct.c_int, [ct.c_void_p, ct.c_double, ct.c_uint32]),
    "kiln_key_int": (ct.c_int, [ct.c_void_p, ct.c_int64, ct.c_uint32]),
    "kiln_key_read_bool": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_key_read_bytes": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t,
        ct.c_void_p]),
    "kiln_key_read_datetime": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_key_read_double": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_key_read_int": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_key_read_text": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t,
        ct.c_void_p]),
    "kiln_key_read_uint": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p]),
    "kiln_key_text": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_size_t, ct.c_uint32]),
    "kiln_key_uint": (ct.c_int, [ct.c_void_p, ct.c_uint64, ct.c_uint32]),
    "kiln_node_add": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_uint32, ct.c_void_p]),
    "kiln_node_add_read_replica": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p]),
    "kiln_node_close": (ct.c_int, [ct.c_void_p]),
    "kiln_node_db": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_uint32, ct.c_void_p]),
    "kiln_node_db_drop": (ct.c_int, [ct.c_void_p, ct.c_char_p]),
    "kiln_node_db_import": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_node_db_next": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p, ct.c_size_t]),
    "kiln_node_db_restore": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_node_demote": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_node_info": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p]),
    "kiln_node_lead": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_uint32, ct.c_uint32]),
    "kiln_node_members": (ct.c_int, [ct.c_void_p, ct.c_char_p, ct.c_void_p, ct.c_uint32,
        ct.c_void_p]),
    "kiln_node_open": (ct.c_int, [ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_node_promote": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_node_reload": (ct.c_int, [ct.c_void_p]),
    "kiln_node_remove": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_open": (ct.c_int, [ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_range_count": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_void_p,
        ct.c_void_p]),
    "kiln_range_estimate": (ct.c_int, [ct.c_void_p, ct.c_uint32, kiln_slice, kiln_slice,
        ct.c_void_p]),
    "kiln_receipt_descriptor": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_receipt_free": (None, [ct.c_void_p]),
    "kiln_receipt_wait": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_record_add_many": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t,
        ct.c_void_p, ct.c_void_p]),
    "kiln_record_cursor_close": (None, [ct.c_void_p]),
    "kiln_record_cursor_open": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint64, ct.c_void_p]),
    "kiln_record_cursor_seek": (ct.c_int, [ct.c_void_p, ct.c_uint64, ct.c_uint32]),
    "kiln_record_delete_if": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint64, ct.c_uint64]),
    "kiln_record_free": (None, [ct.c_void_p]),
    "kiln_record_get_many": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t,
        ct.c_void_p, ct.c_void_p]),
    "kiln_record_new": (ct.c_int, [ct.c_void_p]),
    "kiln_record_upsert_by": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_uint32, ct.c_void_p,
        ct.c_void_p, ct.c_void_p]),
    "kiln_records_flush": (ct.c_int, [ct.c_void_p]),
    "kiln_refresh": (ct.c_int, [ct.c_void_p]),
    "kiln_remove": (ct.c_int, [ct.c_char_p, ct.c_void_p]),
    "kiln_rescue": (ct.c_int, [ct.c_char_p, ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_restore": (ct.c_int, [ct.c_char_p, ct.c_void_p, ct.c_void_p]),
    "kiln_savepoint": (ct.c_int, [ct.c_void_p]),
    "kiln_savepoint_release": (ct.c_int, [ct.c_void_p]),
    "kiln_savepoint_rollback": (ct.c_int, [ct.c_void_p]),
    "kiln_secret_change": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_secret_key_copy": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_secret_stamp": (ct.c_uint64, [ct.c_char_p]),
    "kiln_settle": (ct.c_int, [ct.c_void_p, kiln_settle_progress, ct.c_void_p]),
    "kiln_shelve": (ct.c_bool, [ct.c_void_p]),
    "kiln_sql_classify": (ct.c_int, [ct.c_char_p, ct.c_void_p]),
    "kiln_sql_find": (ct.c_int64, [ct.c_char_p, ct.c_int, ct.c_void_p, ct.c_size_t]),
    "kiln_sql_load_calls": (ct.c_void_p, []),
    "kiln_sql_state_flags": (ct.c_uint32, [ct.c_void_p]),
    "kiln_sql_state_is_named": (ct.c_bool, [ct.c_void_p, ct.c_char_p]),
    "kiln_sql_state_new": (ct.c_void_p, []),
    "kiln_sql_state_release": (None, [ct.c_void_p]),
    "kiln_sql_text_writes": (ct.c_bool, [ct.c_char_p]),
    "kiln_sql_traits": (ct.c_uint32, [ct.c_char_p]),
    "kiln_sql_verb_of": (ct.c_int, [ct.c_char_p]),
    "kiln_stat_get": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_status_text": (ct.c_char_p, [ct.c_int]),
    "kiln_tasks_wait": (ct.c_int, [ct.c_void_p, ct.c_uint32]),
    "kiln_token_wait": (ct.c_int, [ct.c_void_p, kiln_token, ct.c_uint32]),
    "kiln_transform_find": (ct.c_int, [ct.c_char_p, ct.c_void_p]),
    "kiln_transform_name": (ct.c_char_p, [ct.c_uint32]),
    "kiln_txn_begin_after": (ct.c_int, [ct.c_void_p, kiln_token, ct.c_uint32, ct.c_void_p]),
    "kiln_txn_clone": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_txn_commit": (ct.c_int, [ct.c_void_p]),
    "kiln_txn_commit_async": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_txn_commit_token": (ct.c_int, [ct.c_void_p, ct.c_void_p]),
    "kiln_txn_id": (ct.c_uint64, [ct.c_void_p]),
    "kiln_txn_label": (ct.c_int, [ct.c_void_p, ct.c_char_p]),
    "kiln_txn_renew": (ct.c_int, [ct.c_void_p]),
    "kiln_txn_rollback": (ct.c_int, [ct.c_void_p]),
    "kiln_unshelve": (ct.c_bool, [ct.c_void_p]),
    "kiln_vacuum": (ct.c_int, [ct.c_void_p, kiln_vacuum_progress, ct.c_void_p]),
    "kiln_value_overwrite": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t,
        ct.c_uint64, ct.c_void_p]),
    "kiln_value_read": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t, ct.c_uint64,
        ct.c_void_p, ct.c_size_t, ct.c_void_p]),
    "kiln_value_size": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t,
        ct.c_void_p]),
    "kiln_value_write": (ct.c_int, [ct.c_void_p, ct.c_uint32, ct.c_void_p, ct.c_size_t, ct.c_uint64,
        kiln_value_write_read, ct.c_void_p]),
    "kiln_version": (ct.c_char_p, []),
    "kiln_warm": (ct.c_int, [ct.c_void_p, ct.c_uint64, kiln_warm_progress, ct.c_void_p]),
}

# Only libkiln-client, libkiln-cluster or libkiln-sql has these.
OPTIONAL = {"kiln_client_attach", "kiln_client_batch_free", "kiln_client_batch_new",
    "kiln_client_batch_words", "kiln_client_close", "kiln_client_create", "kiln_client_db_release",
    "kiln_client_db_use", "kiln_client_drop", "kiln_client_error", "kiln_client_feed_close",
    "kiln_client_feed_position", "kiln_client_load", "kiln_client_load_files",
    "kiln_client_loader_abort", "kiln_client_loader_add", "kiln_client_loader_flush",
    "kiln_client_loader_open", "kiln_client_open", "kiln_client_partitions", "kiln_client_pragmas",
    "kiln_client_query_arrow", "kiln_client_reply_free", "kiln_client_rows_close",
    "kiln_client_rows_keep", "kiln_client_rows_next", "kiln_client_session_close",
    "kiln_client_session_open", "kiln_client_split", "kiln_client_sql_close",
    "kiln_client_sql_keep", "kiln_client_transact", "kiln_client_watch_open",
    "kiln_client_watch_page", "kiln_client_where", "kiln_node_add", "kiln_node_add_read_replica",
    "kiln_node_close", "kiln_node_db", "kiln_node_db_drop", "kiln_node_db_import",
    "kiln_node_db_next", "kiln_node_db_restore", "kiln_node_demote", "kiln_node_info",
    "kiln_node_lead", "kiln_node_members", "kiln_node_open", "kiln_node_promote",
    "kiln_node_reload", "kiln_node_remove", "kiln_sql_classify", "kiln_sql_find",
    "kiln_sql_load_calls", "kiln_sql_state_flags", "kiln_sql_state_is_named", "kiln_sql_state_new",
    "kiln_sql_state_release", "kiln_sql_text_writes", "kiln_sql_traits", "kiln_sql_verb_of",
    "kiln_token_wait", "kiln_txn_begin_after", "kiln_txn_commit_token"}
