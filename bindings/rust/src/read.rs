// SPDX-License-Identifier: Apache-2.0
//! The reads of all transactions, and the transaction that only reads.

use crate::callback::Callback;
use crate::convert::c_string;
use crate::error::{check, Error, ErrorKind, Result};
use crate::range::Cursor;
use crate::sys::{self, kiln_coll, kiln_slice, kiln_status};
use crate::{Database, Value};
use std::cell::Cell;
use std::ffi::CStr;
use std::os::raw::{c_int, c_void};
use std::{fmt, ops::Deref, ptr};

/// Identifies a collection, which is a named and ordered map of byte strings.
///
/// It works in every transaction of its open database that sees the collection. Otherwise calls
/// fail: with [`ErrorKind::NotFound`] if the collection was dropped or its creation rolled back,
/// and with [`ErrorKind::Invalid`] in another database or after reopening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Collection {
    database: u64,
    number: kiln_coll,
}

/// The reads that every transaction has. Each kind of transaction dereferences to this type, so a
/// function that only reads takes `&Transaction`.
pub struct Transaction {
    /// Null once it has ended.
    pub(crate) raw: *mut sys::kiln_txn,
    db: Database,
    /// That of the database, here to save a load in each call.
    serial: u64,
    /// It is a reader, and no `Value` has its last result of `kiln_get` (rule 4).
    may_get: Cell<bool>,
    is_reader: bool,
    /// How many are open.
    pub(crate) cursors: Cell<usize>,
    /// Collections that it is known to see, each at its number modulo the size; 0: none.
    visible: [Cell<kiln_coll>; 8],
}

// SAFETY: any thread may use a `kiln_txn`, one at a time (rule 2).
unsafe impl Send for Transaction {}

impl Drop for Transaction {
    fn drop(&mut self) {
        // SAFETY: nothing borrows it, and null is allowed. The database is dropped afterwards.
        unsafe { sys::kiln_txn_abort(self.raw) }
    }
}

impl Transaction {
    /// # Safety
    ///
    /// `raw` is a transaction of `db` that has no other owner.
    pub(crate) unsafe fn from_raw(db: &Database, raw: *mut sys::kiln_txn) -> Self {
        Transaction {
            raw,
            db: db.clone(),
            serial: db.0.serial,
            may_get: Cell::new(false),
            is_reader: false,
            cursors: Cell::new(0),
            visible: Default::default(),
        }
    }

    /// Returns the transaction's database.
    pub fn database(&self) -> &Database {
        &self.db
    }

    /// Returns a number that grows with every commit. A reader's identifies its snapshot.
    pub fn id(&self) -> u64 {
        // SAFETY: the transaction is alive.
        unsafe { sys::kiln_txn_id(self.raw) }
    }

    /// Finds a collection by its name.
    pub fn open_collection(&self, name: &str) -> Result<Option<Collection>> {
        match self.open_with(name, 0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    pub(crate) fn open_with(&self, name: &str, flags: u32) -> Result<Collection> {
        let name = c_string("collection name", name.as_bytes())?;
        let mut number = 0;
        // SAFETY: the transaction is alive. Only a caller with `&mut` passes flags (rule 3).
        check(unsafe { sys::kiln_coll_open(self.raw, name.as_ptr(), flags, &mut number) })?;
        self.visible_slot(number).set(number);
        let database = self.serial;
        Ok(Collection { database, number })
    }

    /// Lists the collections with their names, oldest first.
    /// Bytes of a name that are not UTF-8 become U+FFFD.
    pub fn collections(&self) -> Result<Vec<(String, Collection)>> {
        let mut all = Vec::new();
        let mut buffer = [0; sys::KILN_COLLECTION_NAME_MAX + 1];
        let (database, mut number) = (self.serial, 0);
        loop {
            let (name, size) = (buffer.as_mut_ptr(), buffer.len());
            // SAFETY: the buffer has that size.
            match unsafe { sys::kiln_coll_next(self.raw, number, name, size, &mut number) } {
                sys::KILN_NOTFOUND => return Ok(all),
                status => check(status)?,
            }
            // SAFETY: kiln has ended the name with a zero byte.
            let name = unsafe { CStr::from_ptr(name) }.to_string_lossy();
            all.push((name.into_owned(), Collection { database, number }));
        }
    }

    /// Returns kiln's number for a collection of this database.
    #[inline]
    pub(crate) fn number(&self, collection: Collection) -> Result<kiln_coll> {
        if collection.database == self.serial {
            return Ok(collection.number);
        }
        let message = "the collection is of another database or an earlier open; open it again";
        Err(Error::new(ErrorKind::Invalid, message))
    }

    #[inline]
    fn visible_slot(&self, coll: kiln_coll) -> &Cell<kiln_coll> {
        &self.visible[coll as usize % self.visible.len()]
    }

    /// Call this when a collection may have disappeared.
    pub(crate) fn forget_collections(&mut self) {
        self.visible = Default::default();
    }

    /// Converts the status of a call on one key to whether the key exists.
    /// `KILN_NOTFOUND` may also mean that the collection is gone, which is an error.
    #[inline]
    pub(crate) fn found(&self, coll: kiln_coll, status: kiln_status) -> Result<bool> {
        if status != sys::KILN_NOTFOUND {
            return check(status).map(|()| true);
        }
        if self.visible_slot(coll).get() != coll {
            Cursor::open(self, coll)?;
            self.visible_slot(coll).set(coll);
        }
        Ok(false)
    }

    /// Returns the value of a key, or `None` if it is absent.
    /// [`value_reader`](Self::value_reader) reads a large value in pieces.
    #[inline(always)]
    pub fn get(&self, collection: Collection, key: impl AsRef<[u8]>) -> Result<Option<Value<'_>>> {
        let (coll, key) = (self.number(collection)?, key.as_ref());
        if !self.may_get.get() {
            return Ok(self.get_copy(coll, key)?.map(Value::copy));
        }
        let mut value = kiln_slice::NULL;
        // SAFETY: this is a reader, and its last result is dead (rule 4).
        unsafe {
            match sys::kiln_get(self.raw, coll, key.as_ptr().cast(), key.len(), &mut value) {
                sys::KILN_OK => Ok(Some(Value::of_get(value.bytes(), &self.may_get))),
                status => Ok(self.get_failed(coll, key, status)?.map(Value::copy)),
            }
        }
    }

    /// Copies a value, and leaves all borrowed ones valid.
    pub(crate) fn get_copy(&self, coll: kiln_coll, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if self.is_reader {
            return self.read_copy(coll, key);
        }
        let mut value = kiln_slice::NULL;
        // SAFETY: a writer keeps no result of `kiln_get`, and copies this one at once (rule 4).
        unsafe {
            match sys::kiln_get(self.raw, coll, key.as_ptr().cast(), key.len(), &mut value) {
                sys::KILN_OK => Ok(Some(value.bytes().to_vec())),
                status => self.get_failed(coll, key, status),
            }
        }
    }

    /// Handles a status of `kiln_get` other than `KILN_OK`.
    fn get_failed(
        &self,
        coll: kiln_coll,
        key: &[u8],
        status: kiln_status,
    ) -> Result<Option<Vec<u8>>> {
        match status {
            sys::KILN_TOOBIG => self.read_copy(coll, key),
            _ => self.found(coll, status).map(|_| None),
        }
    }

    /// Returns copies of the values of many keys, in the order of the keys.
    /// kiln reads their missing pages together, so beyond the cache this is much faster than gets.
    pub fn get_many<K: AsRef<[u8]>>(
        &self,
        collection: Collection,
        keys: &[K],
    ) -> Result<Vec<Option<Vec<u8>>>> {
        unsafe extern "C" fn copy(context: *mut c_void, index: usize, value: kiln_slice) -> c_int {
            let store = |values: &mut Vec<Option<Vec<u8>>>| {
                // SAFETY: the value is valid during this call.
                values[index] = (!value.data.is_null()).then(|| unsafe { value.bytes() }.to_vec());
                Ok(())
            };
            // SAFETY: it is the context below.
            c_int::from(!unsafe { Callback::run(context, store) })
        }

        let coll = self.number(collection)?;
        let slices = kiln_slice::of_each(keys);
        let mut callback = Callback::new(vec![None::<Vec<u8>>; keys.len()]);
        let context = callback.context();
        // SAFETY: the keys and the context outlive the call.
        let status = unsafe {
            sys::kiln_get_many(
                self.raw,
                coll,
                slices.as_ptr(),
                keys.len(),
                Some(copy),
                context,
            )
        };
        if status == sys::KILN_TOOBIG {
            return keys
                .iter()
                .map(|key| self.get_copy(coll, key.as_ref()))
                .collect();
        }
        callback.finish(status)
    }

    /// Returns the exact number of keys. In a collection with layers it may read them all.
    #[allow(clippy::len_without_is_empty)] // it has one, which takes the collection too
    pub fn len(&self, collection: Collection) -> Result<u64> {
        let mut count = 0;
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_coll_count(self.raw, self.number(collection)?, &mut count) })?;
        Ok(count)
    }

    /// Returns whether a collection has no key.
    pub fn is_empty(&self, collection: Collection) -> Result<bool> {
        Ok(self.keys(collection, ..)?.next().transpose()?.is_none())
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}

/// A transaction that reads one snapshot. It ends when it is dropped.
///
/// It can move between threads, but they cannot share it. While it lives, the pages that later
/// commits replace cannot be reused.
#[derive(Debug)]
pub struct ReadTransaction(Transaction);

impl ReadTransaction {
    /// # Safety
    ///
    /// `raw` is a reader of `db` that has no other owner.
    pub(crate) unsafe fn from_raw(db: &Database, raw: *mut sys::kiln_txn) -> Self {
        // SAFETY: the caller guarantees it.
        let mut txn = unsafe { Transaction::from_raw(db, raw) };
        txn.is_reader = true;
        txn.may_get.set(true);
        ReadTransaction(txn)
    }

    /// Begins another reader of the same snapshot, for another thread. Either may end first.
    pub fn try_clone(&self) -> Result<Self> {
        let mut raw = ptr::null_mut();
        // SAFETY: the transaction is alive, and its clone has no other owner.
        unsafe {
            check(sys::kiln_txn_clone(self.raw, &mut raw))?;
            Ok(Self::from_raw(&self.db, raw))
        }
    }

    /// Moves to the newest commit, which is cheaper than beginning another reader.
    /// For a reader that never waits, it fails with [`ErrorKind::State`].
    pub fn renew(&mut self) -> Result<()> {
        self.0.forget_collections();
        // SAFETY: no value or cursor is in use (rule 3).
        check(unsafe { sys::kiln_txn_renew(self.raw) })
    }
}

impl Deref for ReadTransaction {
    type Target = Transaction;

    #[inline]
    fn deref(&self) -> &Transaction {
        &self.0
    }
}
