// SPDX-License-Identifier: Apache-2.0
//! Transactions that write.

use crate::bounds::Interval;
use crate::convert::c_string;
use crate::database::thread_mark;
use crate::error::{check, Result};
use crate::sys::{self, kiln_slice, kiln_status};
use crate::{Collection, KeyRange, Transaction};
use std::marker::PhantomData;
use std::panic::{catch_unwind, resume_unwind, AssertUnwindSafe};
use std::sync::atomic::Ordering::Relaxed;
use std::{fmt, mem, ops::Deref, ptr};

/// Marks a [`WriteTransaction`] that holds the writer lock.
#[derive(Debug)]
pub struct Exclusive(PhantomData<*const ()>);

/// Marks a [`ConcurrentTransaction`].
#[derive(Debug)]
pub struct Concurrent(());

/// A transaction that reads and writes. Dropping it rolls it back, also during a panic.
///
/// It holds the writer lock, so it is not `Send`. A runtime with several threads therefore rejects a
/// task that keeps one across an `await`, where it could deadlock the others.
pub struct WriteTransaction<K = Exclusive> {
    txn: Transaction,
    has_lock: bool,
    kind: PhantomData<K>,
}

/// A write transaction that runs concurrently with all others, and is serializable.
///
/// It reads the snapshot of its start and its own writes. Only its commit takes the writer lock, so
/// it is `Send` and may be kept across an `await`. The commit fails with `Conflict` if one of its
/// reads would now have another result.
///
/// It works on the keys of existing collections; statistics, and changes to a collection itself, are
/// `Unsupported`. Its keys may take 64 MiB, or it fails with `TooBig`.
pub type ConcurrentTransaction = WriteTransaction<Concurrent>;

impl<K> Deref for WriteTransaction<K> {
    type Target = Transaction;

    #[inline]
    fn deref(&self) -> &Transaction {
        &self.txn
    }
}

impl<K> Drop for WriteTransaction<K> {
    fn drop(&mut self) {
        self.unmark();
    }
}

// In this block, `&mut self` or `self` shows that no value or cursor is in use (rule 3).
impl<K> WriteTransaction<K> {
    pub(crate) fn new(txn: Transaction, has_lock: bool) -> Self {
        if has_lock {
            txn.database().0.lock_holder.store(thread_mark(), Relaxed);
        }
        let kind = PhantomData;
        WriteTransaction {
            txn,
            has_lock,
            kind,
        }
    }

    /// Call this before the lock is released, because the next holder sets its own mark.
    fn unmark(&mut self) {
        if mem::take(&mut self.has_lock) {
            self.database().0.lock_holder.store(0, Relaxed);
        }
    }

    /// Passes the transaction to a commit or a rollback, which frees it whatever the status.
    pub(crate) fn end(mut self, end: impl FnOnce(*mut sys::kiln_txn) -> kiln_status) -> Result<()> {
        self.unmark();
        check(end(mem::replace(&mut self.txn.raw, ptr::null_mut())))
    }

    /// Calls `work`, and aborts if that fails.
    pub(crate) fn run<T>(mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<(Self, T)> {
        match work(&mut self) {
            Ok(value) => Ok((self, value)),
            Err(error) => self.abort().and(Err(error)),
        }
    }

    /// Commits, and blocks until the commit has its [`Durability`](crate::Durability).
    ///
    /// # Errors
    ///
    /// - `Failed`: the log could not be written. The outcome is known only after reopening.
    /// - `InDoubt`: another process has the commit, and it may still take effect.
    /// - Any other, such as `Conflict` of a concurrent transaction: nothing was committed.
    pub fn commit(self) -> Result<()> {
        if !self.has_lock {
            self.database().check_lock_not_held()?;
        }
        // SAFETY: `end` passes the ownership.
        self.end(|txn| unsafe { sys::kiln_txn_commit(txn) })
    }

    /// Rolls back, and waits until the commits that the transaction has read have succeeded.
    ///
    /// A writer sees commits that are still waiting for their sync. So use this instead of a drop
    /// if the program acts on what it has read. An error means that those reads may be wrong.
    pub fn abort(self) -> Result<()> {
        // SAFETY: `end` passes the ownership.
        self.end(|txn| unsafe { sys::kiln_txn_rollback(txn) })
    }

    /// Runs `work` as a nested transaction. An error or a panic undoes only its changes.
    pub fn savepoint<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_savepoint(self.raw) })?;
        let outcome = catch_unwind(AssertUnwindSafe(|| work(self)));
        self.txn.forget_collections();
        // SAFETY: the transaction is alive. If `work` has swapped it for another, kiln's checks hold.
        let ended = check(match outcome {
            Ok(Ok(_)) => unsafe { sys::kiln_savepoint_release(self.raw) },
            _ => unsafe { sys::kiln_savepoint_rollback(self.raw) },
        });
        let result = outcome.unwrap_or_else(|panic| resume_unwind(panic));
        ended.and(result)
    }

    /// Opens a collection, and creates it if it is missing. A name has 1 to 255 bytes.
    pub fn create_collection(&mut self, name: &str) -> Result<Collection> {
        self.open_with(name, sys::KILN_COLL_CREATE)
    }

    /// Deletes a collection with all its keys.
    pub fn drop_collection(&mut self, collection: Collection) -> Result<()> {
        self.txn.forget_collections();
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_drop(self.raw, self.number(collection)?) })
    }

    /// Renames a collection, which keeps its [`Collection`]. It fails with `Exists` if the name is
    /// taken.
    pub fn rename_collection(&mut self, collection: Collection, name: &str) -> Result<()> {
        let name = c_string("collection name", name.as_bytes())?;
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_rename(self.raw, self.number(collection)?, name.as_ptr()) })
    }

    /// Turns the compression of a collection's values on or off. It needs `libzstd.so.1`.
    /// After the commit, a [task](crate::Database::wait_for_tasks) converts the existing values.
    pub fn set_compression(&mut self, collection: Collection, enabled: bool) -> Result<()> {
        let mode = match enabled {
            true => sys::KILN_COMPRESS_ON,
            false => sys::KILN_COMPRESS_OFF,
        };
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_compress(self.raw, self.number(collection)?, mode) })
    }

    /// Returns a copy of the value of a key, so that the transaction can write while you keep it.
    pub fn get(&self, collection: Collection, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        self.get_copy(self.number(collection)?, key.as_ref())
    }

    /// Sets the value of a key. A key has 1 to [`KEY_MAX`](crate::KEY_MAX) bytes, and a value less
    /// than 4 GiB.
    #[inline]
    pub fn put(
        &mut self,
        collection: Collection,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<()> {
        let coll = self.number(collection)?;
        check(self.put_with(coll, key.as_ref(), value.as_ref(), sys::KILN_PUT_REPLACE))
    }

    /// Sets the value of a key only if it is absent, and returns whether it was.
    pub fn put_if_absent(
        &mut self,
        collection: Collection,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool> {
        let coll = self.number(collection)?;
        match self.put_with(coll, key.as_ref(), value.as_ref(), sys::KILN_PUT_INSERT) {
            sys::KILN_EXISTS => Ok(false),
            status => check(status).map(|()| true),
        }
    }

    #[inline]
    fn put_with(&mut self, coll: u32, key: &[u8], value: &[u8], flags: u32) -> kiln_status {
        let (key, value) = (kiln_slice::of(key), kiln_slice::of(value));
        // SAFETY: kiln copies the key and the value.
        unsafe {
            sys::kiln_put(
                self.raw, coll, key.data, key.size, value.data, value.size, flags,
            )
        }
    }

    /// Puts many entries, which kiln sorts first. Of equal keys, the last wins.
    /// After an error some may be stored; a [`savepoint`](Self::savepoint) undoes them.
    pub fn put_many(
        &mut self,
        collection: Collection,
        entries: &[(impl AsRef<[u8]>, impl AsRef<[u8]>)],
    ) -> Result<()> {
        let coll = self.number(collection)?;
        let (keys, values): (Vec<_>, Vec<_>) = entries
            .iter()
            .map(|(key, value)| (kiln_slice::of(key.as_ref()), kiln_slice::of(value.as_ref())))
            .unzip();
        let (count, flags, done) = (entries.len(), sys::KILN_PUT_REPLACE, ptr::null_mut());
        // SAFETY: both arrays have `count` slices, which borrow from the entries.
        check(unsafe {
            sys::kiln_put_many(
                self.raw,
                coll,
                keys.as_ptr(),
                values.as_ptr(),
                count,
                flags,
                done,
            )
        })
    }

    /// Deletes a key, and returns whether it existed.
    pub fn delete(&mut self, collection: Collection, key: impl AsRef<[u8]>) -> Result<bool> {
        let (coll, key) = (self.number(collection)?, key.as_ref());
        // SAFETY: the key outlives the call.
        let status = unsafe { sys::kiln_delete(self.raw, coll, key.as_ptr().cast(), key.len()) };
        self.found(coll, status)
    }

    /// Deletes many keys, and returns how many existed. After an error some may be deleted.
    pub fn delete_many(
        &mut self,
        collection: Collection,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<u64> {
        let (coll, keys) = (self.number(collection)?, kiln_slice::of_each(keys));
        let mut deleted = 0;
        // SAFETY: the keys outlive the call.
        check(unsafe {
            sys::kiln_delete_many(self.raw, coll, keys.as_ptr(), keys.len(), &mut deleted)
        })?;
        Ok(deleted)
    }

    /// Deletes all keys in a range. Whole pages are unlinked, so a large range is as fast as a
    /// small one.
    pub fn delete_range(&mut self, collection: Collection, keys: impl KeyRange) -> Result<()> {
        let (coll, keys) = (self.number(collection)?, Interval::of(&keys));
        let (low, high) = keys.slices();
        // SAFETY: the bounds outlive the call, and the count is optional.
        check(unsafe { sys::kiln_delete_range(self.raw, coll, &low, &high, ptr::null_mut()) })
    }

    /// Deletes all keys of a collection.
    pub fn clear(&mut self, collection: Collection) -> Result<()> {
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_clear(self.raw, self.number(collection)?) })
    }
}

impl<K> fmt::Debug for WriteTransaction<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteTransaction").finish_non_exhaustive()
    }
}
