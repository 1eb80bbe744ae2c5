// SPDX-License-Identifier: Apache-2.0
//! kiln is a transactional embedded database. This crate covers its *collections*: named, ordered
//! maps from byte strings to byte strings. It has no records, SQL or client for clusters.
//!
//! Start with [`Database`]. All transactions read through [`Transaction`], and those that write add
//! the methods of [`WriteTransaction`]. Asynchronous programs use [`Database::write_async`].
//!
//! Every call that reaches the disk can fail with [`ErrorKind::Io`], [`ErrorKind::Corrupt`] or
//! [`ErrorKind::NoMemory`], and every write with [`ErrorKind::NoSpace`]. A call that fails has
//! changed nothing, unless its description says so, and its transaction continues.

#![warn(missing_docs, missing_debug_implementations)]
#![deny(unsafe_op_in_unsafe_fn)]

// Why safe code cannot reach undefined behaviour. The `SAFETY` comments cite these rules.
//
// 1. A database outlives its transactions, because each has a counted reference to it.
// 2. One thread at a time uses a transaction: it is not `Sync`. Cursors, values and streams borrow
//    it, so they are not `Send`. Those that touch it when they are dropped implement `Drop`, so
//    their borrow lasts until then.
// 3. Whatever changes, renews or ends a transaction takes it by `&mut` or by value. So no cursor or
//    value exists then.
// 4. `kiln_get` may invalidate its earlier results. In a reader, no other call that this crate
//    makes does. So a reader calls it only while no such result is alive, and otherwise copies.
//    A writer's result expires with any call, so it is always copied.
// 5. A cursor's item is valid until the cursor's next call. So a cursor moves only while no value
//    refers to it, and is closed when the last one is dropped.
// 6. No rule needs a destructor to run. After `mem::forget`, kiln leaks or copies more.
// 7. The program's code runs inside a call of kiln only through `Callback`, which stops panics.

mod backup;
mod bounds;
mod callback;
mod commit;
mod convert;
mod database;
mod error;
mod options;
mod range;
mod read;
mod stats;
mod stream;
mod sys;
mod value;
mod worker;
mod write;

pub use backup::{restore, BackupInfo, BackupOptions};
pub use bounds::{KeyRange, Prefix};
pub use commit::Commit;
pub use database::{set_cache_limit, version, Database};
pub use error::{Error, ErrorKind, Result};
pub use options::{Durability, Options, Secret, WriteOptions};
pub use range::{Keys, Range};
pub use read::{Collection, ReadTransaction, Transaction};
pub use stats::{CollectionStats, CompressionStats, Stats};
pub use stream::ValueReader;
pub use value::Value;
pub use write::{Concurrent, ConcurrentTransaction, Exclusive, WriteTransaction};

/// The size of the longest key, in bytes. A key has at least one byte.
pub const KEY_MAX: usize = sys::KILN_KEY_MAX;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
