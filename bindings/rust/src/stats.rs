// SPDX-License-Identifier: Apache-2.0
//! Statistics of a database and of its collections.

use crate::convert::sized;
use crate::error::{check, Result};
use crate::{sys, Collection, Database, Transaction};

/// Defines a public struct that has some fields of a C struct, under the same names.
macro_rules! statistics {
    (#[doc = $title:literal] $name:ident of $raw:ident { $(#[doc = $text:literal] $field:ident,)* }) => {
        #[doc = $title]
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct $name {
            $(#[doc = $text] pub $field: u64,)*
        }

        impl $name {
            fn of(raw: sys::$raw) -> Self {
                $name { $($field: raw.$field.into(),)* }
            }
        }
    };
}

statistics! {
    /// The state of a database, and its counters since it was opened.
    Stats of kiln_stat {
        /// The size of a page.
        page_bytes,
        /// The size of the data file.
        file_bytes,
        /// The pages of the data file that are free.
        file_pages_free,
        /// The dead pages that readers or the last checkpoint still need.
        pages_pending,
        /// The limit of the process's cache.
        cache_limit_bytes,
        /// This database's part of the cache.
        cache_used_bytes,
        /// The part of that which is not in the data file yet.
        cache_dirty_bytes,
        /// The pages that were found in the cache.
        cache_hits,
        /// The pages that were read on demand.
        cache_misses,
        /// The pages that were evicted.
        cache_evictions,
        /// The finished checkpoints.
        checkpoints,
        /// The bytes that they wrote.
        checkpoint_bytes,
        /// The time for which writers were slowed, so that checkpoints keep up.
        throttle_ns,
        /// The bytes appended to the write-ahead log, which kiln calls the roll-forward log.
        rfl_bytes,
        /// The syncs of the log.
        rfl_syncs,
        /// The time that they took.
        rfl_sync_ns,
        /// The size of the log's files.
        rfl_disk_bytes,
        /// The committed transactions.
        commits,
        /// The aborted transactions.
        aborts,
        /// The id of the newest commit.
        txn_id,
        /// The readers that are open now.
        readers,
        /// The id of the oldest snapshot that they read.
        oldest_reader_txn_id,
        /// The commits that the open has replayed after a crash.
        recovered_txns,
        /// How long the replay would take after a crash now.
        recovery_estimate_ns,
        /// The layers that all collections have now; see [`Database::settle`].
        layers,
        /// The bytes that merges of layers have written.
        merged_bytes,
    }
}

statistics! {
    /// The size and shape of a collection.
    CollectionStats of kiln_coll_stat {
        /// The number of keys.
        keys,
        /// The levels of its tree.
        height,
        /// The pages that hold entries.
        leaf_pages,
        /// The pages above those.
        inner_pages,
        /// The pages of large values.
        large_pages,
        /// The size of all keys.
        key_bytes,
        /// The size of all values, as they are stored.
        value_bytes,
        /// The used part of the leaf and inner pages.
        used_bytes,
    }
}

statistics! {
    /// What compression saves in a collection, estimated from a sample.
    CompressionStats of kiln_compression_info {
        /// The size of all values.
        plain_bytes,
        /// Their size as they are stored.
        stored_bytes,
        /// The size of the collection's dictionaries.
        dictionary_bytes,
    }
}

impl Database {
    /// Returns the statistics. This is cheap.
    pub fn stats(&self) -> Result<Stats> {
        let mut stats = sized!(kiln_stat);
        // SAFETY: the database is open.
        check(unsafe { sys::kiln_stat_get(self.raw(), &mut stats) })?;
        Ok(Stats::of(stats))
    }
}

impl Transaction {
    /// Returns the size and shape of a collection. It traverses the whole tree.
    pub fn collection_stats(&self, collection: Collection) -> Result<CollectionStats> {
        let mut stats = sized!(kiln_coll_stat);
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_stat_get(self.raw, self.number(collection)?, &mut stats) })?;
        Ok(CollectionStats::of(stats))
    }

    /// Returns what compression saves, or `None` if it is off for the collection.
    pub fn compression_stats(&self, collection: Collection) -> Result<Option<CompressionStats>> {
        let (coll, measure) = (self.number(collection)?, sys::KILN_MEASURE_SAMPLE);
        let mut info = sized!(kiln_compression_info);
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_compression(self.raw, coll, measure, &mut info) })?;
        Ok((info.enabled != 0).then(|| CompressionStats::of(info)))
    }
}
