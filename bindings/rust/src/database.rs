// SPDX-License-Identifier: Apache-2.0
//! An open database: the start of its transactions, and its maintenance.

use crate::callback::Callback;
use crate::convert::{sized, FOREVER};
use crate::error::{check, Error, ErrorKind, Result};
use crate::options::with_secret;
use crate::worker::Worker;
use crate::{sys, ConcurrentTransaction, ReadTransaction, Transaction, WriteTransaction};
use crate::{Options, Secret, WriteOptions};
use std::ffi::CStr;
use std::os::raw::{c_char, c_void};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::Arc;
use std::{fmt, mem, ptr};

/// Returns the version of the C library, such as `0.5.0`.
pub fn version() -> &'static str {
    // SAFETY: the text is static.
    let version = unsafe { CStr::from_ptr(sys::kiln_version()) };
    version.to_str().unwrap_or_default()
}

/// Sets the size of the cache that all databases of the process share, to at least 4 MiB.
/// It overrides every [`Options::cache_size`].
pub fn set_cache_limit(bytes: u64) -> Result<()> {
    // SAFETY: any number is allowed.
    check(unsafe { sys::kiln_cache_limit(bytes) })
}

/// An open database. Clones are cheap, and any thread may use them.
///
/// The database closes when its last clone and its last transaction are dropped. That writes a
/// checkpoint, and ignores errors; [`close`](Self::close) reports them.
#[derive(Clone)]
pub struct Database(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    /// Null once it is closed.
    raw: *mut sys::kiln_db,
    /// Unique in the process. A `Collection` has that of its database.
    pub serial: u64,
    /// The `thread_mark` of the thread whose `WriteTransaction` has the writer lock, or 0.
    pub lock_holder: AtomicUsize,
    /// Waits for the writer lock on behalf of tasks.
    pub writer: Worker,
    /// Waits for their commits.
    pub waiter: Arc<Worker>,
}

// SAFETY: any thread may use a `kiln_db`, also at the same time.
unsafe impl Send for Shared {}
unsafe impl Sync for Shared {}

impl Shared {
    fn close(&mut self) -> Result<()> {
        let raw = mem::replace(&mut self.raw, ptr::null_mut());
        if raw.is_null() {
            return Ok(());
        }
        // SAFETY: `&mut` shows that no call or transaction remains (rule 1).
        check(unsafe { sys::kiln_close(raw) })
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let _ = self.close(); // every commit is in the log, and the next open recovers it
    }
}

/// A number that differs among all running threads, and is not 0.
pub(crate) fn thread_mark() -> usize {
    thread_local!(static MARK: u8 = const { 0 });
    MARK.with(|mark| mark as *const u8 as usize)
}

impl Database {
    /// Opens the database in the directory `path`, and creates it if it is missing.
    pub fn create(path: impl AsRef<Path>) -> Result<Self> {
        Options::new().create(true).open(path)
    }

    /// Opens an existing database. [`Options::open`] has more settings, and lists the errors.
    pub fn open(path: impl AsRef<Path>) -> Result<Self> {
        Options::new().open(path)
    }

    /// # Safety
    ///
    /// `raw` is an open database that nothing else closes.
    pub(crate) unsafe fn from_raw(raw: *mut sys::kiln_db) -> Self {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        Database(Arc::new(Shared {
            raw,
            serial: SERIAL.fetch_add(1, Relaxed),
            lock_holder: AtomicUsize::new(0),
            writer: Worker::new("kiln-rs-writer"),
            waiter: Arc::new(Worker::new("kiln-rs-waiter")),
        }))
    }

    pub(crate) fn raw(&self) -> *mut sys::kiln_db {
        self.0.raw
    }

    /// Finishes all commits, writes a checkpoint and closes the database.
    ///
    /// # Errors
    ///
    /// - [`ErrorKind::State`]: a clone, a transaction or a queued [`write_async`](Self::write_async)
    ///   remains. These keep working, and the last of them closes the database.
    /// - Any other: the database is closed without a checkpoint. No commit is lost.
    pub fn close(self) -> Result<()> {
        let message = "cannot close the database: a clone or a transaction still uses it";
        Arc::try_unwrap(self.0)
            .map_err(|_| Error::new(ErrorKind::State, message))?
            .close()
    }

    /// Refuses a wait for the writer lock that could never end.
    pub(crate) fn check_lock_not_held(&self) -> Result<()> {
        if self.0.lock_holder.load(Relaxed) != thread_mark() {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::State,
            "cannot wait for the writer lock: this thread holds it. End its write transaction \
             first, and do not keep one across an await",
        ))
    }

    /// Begins a transaction that reads the newest commit, and keeps seeing it.
    /// Readers never wait for the writer lock.
    pub fn begin_read(&self) -> Result<ReadTransaction> {
        self.begin_reader(sys::KILN_READ)
    }

    /// Begins a reader that never waits for the disk, for the thread of an executor.
    ///
    /// This call, and each call of the reader, may fail with [`ErrorKind::WouldBlock`] instead.
    /// Repeat the work with [`begin_read`](Self::begin_read) on a thread that may block.
    pub fn begin_read_nowait(&self) -> Result<ReadTransaction> {
        self.begin_reader(sys::KILN_READ_NOWAIT)
    }

    fn begin_reader(&self, kind: u32) -> Result<ReadTransaction> {
        let mut raw = ptr::null_mut();
        // SAFETY: the database is open, and the result is a reader that has no other owner.
        unsafe {
            check(sys::kiln_txn_begin(self.raw(), kind, &mut raw))?;
            Ok(ReadTransaction::from_raw(self, raw))
        }
    }

    /// Waits for the writer lock, and begins a transaction that holds it until it ends.
    /// This blocks the thread, so tasks use [`write_async`](Self::write_async).
    ///
    /// # Errors
    ///
    /// - [`ErrorKind::State`]: this thread has a write transaction of the database already.
    /// - [`ErrorKind::Timeout`], [`ErrorKind::ReadOnly`], [`ErrorKind::Failed`].
    pub fn begin_write(&self) -> Result<WriteTransaction> {
        self.begin_write_with(WriteOptions::new())
    }

    /// Like [`begin_write`](Self::begin_write), with its own durability or timeout.
    pub fn begin_write_with(&self, options: WriteOptions) -> Result<WriteTransaction> {
        self.begin_writer(sys::KILN_WRITE, options)
    }

    /// Begins a [`ConcurrentTransaction`], which takes the writer lock only for its commit.
    pub fn begin_concurrent(&self) -> Result<ConcurrentTransaction> {
        self.begin_concurrent_with(WriteOptions::new())
    }

    /// Like [`begin_concurrent`](Self::begin_concurrent), with its own durability or timeout.
    pub fn begin_concurrent_with(&self, options: WriteOptions) -> Result<ConcurrentTransaction> {
        self.begin_writer(sys::KILN_CONCURRENT, options)
    }

    fn begin_writer<K>(&self, kind: u32, options: WriteOptions) -> Result<WriteTransaction<K>> {
        let takes_lock = kind == sys::KILN_WRITE;
        if takes_lock {
            self.check_lock_not_held()?;
        }
        let options = options.to_raw(kind);
        let mut raw = ptr::null_mut();
        // SAFETY: the database is open, and the result has no other owner.
        let txn = unsafe {
            check(sys::kiln_txn_begin_with(self.raw(), &options, &mut raw))?;
            Transaction::from_raw(self, raw)
        };
        Ok(WriteTransaction::new(txn, takes_lock))
    }

    /// Runs `work` in a concurrent transaction and commits it, again after each conflict.
    ///
    /// After three conflicts it runs under the writer lock, so it cannot starve. It may therefore
    /// run four times, and must have no effect outside the transaction. An error of `work` rolls
    /// back, and is not retried.
    pub fn write_concurrent<T>(
        &self,
        mut work: impl FnMut(&mut ConcurrentTransaction) -> Result<T>,
    ) -> Result<T> {
        for _ in 0..sys::KILN_CONFLICTS_MAX {
            let (txn, value) = self.begin_concurrent()?.run(&mut work)?;
            match txn.commit() {
                Err(error) if error.kind() == ErrorKind::Conflict => {}
                result => return result.map(|()| value),
            }
        }
        let txn = self.begin_writer(sys::KILN_WRITE, WriteOptions::new())?;
        let (txn, value) = txn.run(work)?;
        txn.commit().map(|()| value)
    }

    /// Writes a checkpoint of all commits, which shortens the recovery after a crash.
    pub fn checkpoint(&self) -> Result<()> {
        // SAFETY: the database is open.
        check(unsafe { sys::kiln_checkpoint(self.raw()) })
    }

    /// Moves a [secondary](Options::secondary) to the writer's last checkpoint now.
    /// It also does that by itself, four times a second.
    pub fn refresh(&self) -> Result<()> {
        // SAFETY: the database is open.
        check(unsafe { sys::kiln_refresh(self.raw()) })
    }

    /// Returns the file's free space to the file system, while others read and write.
    pub fn compact(&self) -> Result<()> {
        self.check_lock_not_held()?;
        // SAFETY: the database is open, and the callback is optional.
        check(unsafe { sys::kiln_compact(self.raw(), None, ptr::null_mut()) })
    }

    /// Compacts, and erases all deleted data from the database's files.
    /// It fails with [`ErrorKind::State`] if a reader keeps an older snapshot for five seconds.
    pub fn erase(&self) -> Result<()> {
        self.check_lock_not_held()?;
        // SAFETY: the database is open, and the callback is optional.
        check(unsafe { sys::kiln_erase(self.raw(), None, ptr::null_mut()) })
    }

    /// Merges the layers that random writes beyond the cache have left, so that reads are fastest.
    pub fn settle(&self) -> Result<()> {
        self.check_lock_not_held()?;
        // SAFETY: the database is open, and the callback is optional.
        check(unsafe { sys::kiln_settle(self.raw(), None, ptr::null_mut()) })
    }

    /// Waits for the background tasks, such as the compression of existing values.
    pub fn wait_for_tasks(&self) -> Result<()> {
        self.check_lock_not_held()?;
        // SAFETY: the database is open.
        check(unsafe { sys::kiln_tasks_wait(self.raw(), FOREVER) })
    }

    /// Replaces the secret of an encrypted database. Earlier backups keep the old one.
    /// After an error the database opens with one of the two; repeat the call.
    pub fn change_secret(&self, secret: &Secret) -> Result<()> {
        with_secret(Some(secret), |secret| {
            // SAFETY: the database is open, and the secret outlives the call.
            check(unsafe { sys::kiln_secret_change(self.raw(), secret) })
        })
    }

    /// Verifies every page of the newest commit, while others read and write.
    /// Damage is an [`ErrorKind::Corrupt`], whose message has a line for each of the first findings.
    pub fn check(&self) -> Result<()> {
        const REPORT_BYTES_MAX: usize = 16 << 10;

        unsafe extern "C" fn finding_add(context: *mut c_void, text: *const c_char) {
            // SAFETY: the text is valid during this call.
            let text = unsafe { CStr::from_ptr(text) };
            let add = |report: &mut &mut String| {
                if report.len() < REPORT_BYTES_MAX {
                    report.push('\n');
                    report.push_str(&text.to_string_lossy());
                }
                Ok(())
            };
            // SAFETY: it is the context below, and kiln calls from the caller's thread.
            unsafe { Callback::run(context, add) };
        }

        let mut report = String::new();
        let mut callback = Callback::new(&mut report);
        let options = sized!(kiln_check_options {
            finding: Some(finding_add),
            context: callback.context(),
        });
        // SAFETY: the database is open, and the context outlives the call.
        let status = unsafe { sys::kiln_check(self.raw(), &options) };
        match callback.finish(status) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() != ErrorKind::Corrupt => Err(error),
            Err(error) => Err(Error::new(error.kind(), format!("{error}{report}"))),
        }
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").finish_non_exhaustive()
    }
}
