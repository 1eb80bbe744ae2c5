// SPDX-License-Identifier: Apache-2.0
//! Large values, read and written in pieces.

use crate::callback::Callback;
use crate::error::{check, Error, ErrorKind, Result};
use crate::sys::{self, kiln_coll, kiln_status};
use crate::{Collection, Transaction, WriteTransaction};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::raw::{c_int, c_void};
use std::slice;

/// Reads one value through [`Read`] and [`Seek`].
/// Each read searches the key, so give it large buffers.
#[derive(Debug)]
pub struct ValueReader<'t> {
    txn: &'t Transaction,
    coll: kiln_coll,
    key: Vec<u8>,
    size: u64,
    position: u64,
}

impl ValueReader<'_> {
    /// Returns the size of the whole value.
    pub fn size(&self) -> u64 {
        self.size
    }
}

impl Read for ValueReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.size || buffer.is_empty() {
            return Ok(0);
        }
        let (status, count) = self
            .txn
            .read_at(self.coll, &self.key, self.position, buffer);
        check(status)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for ValueReader<'_> {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(offset) => i128::from(offset),
            SeekFrom::End(offset) => i128::from(self.size) + i128::from(offset),
            SeekFrom::Current(offset) => i128::from(self.position) + i128::from(offset),
        };
        self.position = position.try_into().map_err(|_| {
            Error::new(
                ErrorKind::Invalid,
                format!("cannot seek to offset {position}"),
            )
        })?;
        Ok(self.position)
    }
}

impl Transaction {
    /// Returns the size of a value without reading it, or `None` if the key is absent.
    pub fn value_size(&self, collection: Collection, key: impl AsRef<[u8]>) -> Result<Option<u64>> {
        let coll = self.number(collection)?;
        let (status, size) = self.size_of(coll, key.as_ref());
        Ok(self.found(coll, status)?.then_some(size))
    }

    /// Returns a stream of a value, or `None` if the key is absent.
    pub fn value_reader(
        &self,
        collection: Collection,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<ValueReader<'_>>> {
        let (coll, key) = (self.number(collection)?, key.as_ref());
        Ok(self.value_size(collection, key)?.map(|size| ValueReader {
            txn: self,
            coll,
            key: key.to_vec(),
            size,
            position: 0,
        }))
    }

    fn size_of(&self, coll: kiln_coll, key: &[u8]) -> (kiln_status, u64) {
        let mut size = 0;
        // SAFETY: the key outlives the call.
        let status = unsafe {
            sys::kiln_value_size(self.raw, coll, key.as_ptr().cast(), key.len(), &mut size)
        };
        (status, size)
    }

    fn read_at(
        &self,
        coll: kiln_coll,
        key: &[u8],
        offset: u64,
        to: &mut [u8],
    ) -> (kiln_status, usize) {
        let mut count = 0;
        // SAFETY: the key and the buffer have the stated sizes.
        let status = unsafe {
            sys::kiln_value_read(
                self.raw,
                coll,
                key.as_ptr().cast(),
                key.len(),
                offset,
                to.as_mut_ptr().cast(),
                to.len(),
                &mut count,
            )
        };
        (status, count)
    }

    /// Copies a value of any size without `kiln_get`. A small one takes a single search.
    pub(crate) fn read_copy(&self, coll: kiln_coll, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let mut start = [0; 1024];
        let (status, count) = self.read_at(coll, key, 0, &mut start);
        if !self.found(coll, status)? {
            return Ok(None);
        }
        if count < start.len() {
            return Ok(Some(start[..count].to_vec()));
        }
        self.read_all(coll, key).map(Some)
    }

    /// Copies the value of a key that exists.
    pub(crate) fn read_all(&self, coll: kiln_coll, key: &[u8]) -> Result<Vec<u8>> {
        let (status, size) = self.size_of(coll, key);
        check(status)?;
        let mut value = Vec::new();
        value.try_reserve_exact(size as usize).map_err(|_| {
            let message = format!("cannot copy a value of {size} bytes: out of memory");
            Error::new(ErrorKind::NoMemory, message)
        })?;
        value.resize(size as usize, 0);
        let (status, count) = self.read_at(coll, key, 0, &mut value);
        check(status)?;
        assert_eq!(count, value.len());
        Ok(value)
    }
}

impl<K> WriteTransaction<K> {
    /// Sets a key to the next `size` bytes of `source`, without holding them all in memory.
    ///
    /// If the source fails, ends early or panics, the key is unchanged. Its error is the `source`
    /// of an [`ErrorKind::Io`]. With a slow source, use a concurrent transaction, which delays no
    /// other writer.
    pub fn put_from(
        &mut self,
        collection: Collection,
        key: impl AsRef<[u8]>,
        size: u64,
        mut source: impl Read,
    ) -> Result<()> {
        unsafe extern "C" fn fill(context: *mut c_void, buffer: *mut c_void, size: usize) -> c_int {
            if size == 0 {
                return 0;
            }
            // SAFETY: kiln lends the buffer. The source may read it, so it is cleared first.
            let buffer = unsafe {
                buffer.cast::<u8>().write_bytes(0, size);
                slice::from_raw_parts_mut(buffer.cast(), size)
            };
            let read = |source: &mut &mut dyn Read| {
                let failed = |error| Error::stream("cannot read the value from its source", error);
                source.read_exact(buffer).map_err(failed)
            };
            // SAFETY: it is the context below.
            c_int::from(!unsafe { Callback::run(context, read) })
        }

        let (coll, key) = (self.number(collection)?, key.as_ref());
        let mut callback = Callback::<&mut dyn Read>::new(&mut source);
        let (data, context) = (key.as_ptr().cast(), callback.context());
        // SAFETY: the key and the context outlive the call. The source cannot use this transaction.
        let status = unsafe {
            sys::kiln_value_write(self.raw, coll, data, key.len(), size, Some(fill), context)
        };
        callback.finish(status).map(drop)
    }
}
