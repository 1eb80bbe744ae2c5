// SPDX-License-Identifier: Apache-2.0
//! Backups and their restore.

use crate::callback::Callback;
use crate::convert::{c_path, sized};
use crate::error::{check, Error, Result};
use crate::options::with_secret;
use crate::sys::{self, kiln_slice, kiln_status};
use crate::{Database, Secret};
use std::os::raw::c_void;
use std::{fmt, io::Write, path::Path, ptr};

/// The manifest of a backup. It is all that a later incremental backup needs.
#[derive(Clone, Copy)]
pub struct BackupInfo(sys::kiln_backup_info);

impl BackupInfo {
    /// Reads the manifest of a backup file.
    pub fn read(path: impl AsRef<Path>) -> Result<Self> {
        let path = c_path(path.as_ref())?;
        let mut info = sized!(kiln_backup_info);
        // SAFETY: the arguments outlive the call.
        check(unsafe { sys::kiln_backup_info_read(path.as_ptr(), &mut info) })?;
        Ok(BackupInfo(info))
    }

    /// Returns the [`id`](crate::Transaction::id) of the snapshot that the backup holds.
    pub fn transaction_id(&self) -> u64 {
        self.0.txn_id
    }

    /// Returns the size of the restored data file.
    pub fn database_bytes(&self) -> u64 {
        self.0.database_bytes
    }
}

impl fmt::Debug for BackupInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BackupInfo")
            .field("transaction_id", &self.transaction_id())
            .field("database_bytes", &self.database_bytes())
            .finish_non_exhaustive()
    }
}

/// The settings of a backup. By default it is full, uncompressed and unthrottled.
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct BackupOptions {
    since: Option<BackupInfo>,
    compression: u32,
    bytes_per_second: u64,
}

impl BackupOptions {
    /// Returns the defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Saves only the pages that have changed since an earlier backup.
    pub fn since(mut self, earlier: BackupInfo) -> Self {
        self.since = Some(earlier);
        self
    }

    /// Compresses with a level of zlib, from 1 (fast) to 9.
    pub fn compression(mut self, level: u32) -> Self {
        self.compression = level;
        self
    }

    /// Limits the reads of the data file.
    pub fn bytes_per_second(mut self, rate: u64) -> Self {
        self.bytes_per_second = rate;
        self
    }

    /// The result borrows from `self`, and has no destination.
    fn as_raw(&self) -> sys::kiln_backup_options {
        sized!(kiln_backup_options {
            descriptor: -1,
            since: self.since.as_ref().map_or(ptr::null(), |info| &info.0),
            compression: self.compression,
            bytes_per_second: self.bytes_per_second,
        })
    }
}

impl Database {
    /// Writes all commits so far to a new file, while others read and write.
    ///
    /// The file gets its name only once it is complete and durable. If the name is taken, the call
    /// fails with `Exists`. The backup of an encrypted database is encrypted.
    pub fn backup(&self, path: impl AsRef<Path>, options: BackupOptions) -> Result<BackupInfo> {
        let path = c_path(path.as_ref())?;
        let mut raw = options.as_raw();
        raw.path = path.as_ptr();
        let mut info = sized!(kiln_backup_info);
        // SAFETY: the database is open, and the arguments outlive the call.
        check(unsafe { sys::kiln_backup(self.raw(), &raw, &mut info) })?;
        Ok(BackupInfo(info))
    }

    /// Like [`backup`](Self::backup), but to a stream, which it flushes.
    /// After an error the output is incomplete, and [`restore`] refuses it.
    pub fn backup_to(&self, mut output: impl Write, options: BackupOptions) -> Result<BackupInfo> {
        fn failed(error: std::io::Error) -> Error {
            Error::stream("cannot write the backup to its destination", error)
        }

        unsafe extern "C" fn write(
            context: *mut c_void,
            data: *const c_void,
            size: usize,
        ) -> kiln_status {
            // SAFETY: the bytes are valid during this call.
            let bytes = unsafe { kiln_slice { data, size }.bytes() };
            let write = |output: &mut &mut dyn Write| output.write_all(bytes).map_err(failed);
            // SAFETY: it is the context below, and kiln calls from the caller's thread.
            match unsafe { Callback::run(context, write) } {
                true => sys::KILN_OK,
                false => sys::KILN_CANCELED,
            }
        }

        let mut callback = Callback::<&mut dyn Write>::new(&mut output);
        let mut raw = options.as_raw();
        raw.write = Some(write);
        raw.context = callback.context();
        let mut info = sized!(kiln_backup_info);
        // SAFETY: the database is open, and the arguments outlive the call.
        let status = unsafe { sys::kiln_backup(self.raw(), &raw, &mut info) };
        callback.finish(status)?.flush().map_err(failed)?;
        Ok(BackupInfo(info))
    }
}

/// Creates a database in the directory `path` from backups: a full one, and then its incremental
/// ones, oldest first. Encrypted backups need their secret, which the new database has too.
///
/// # Errors
///
/// - `Exists`: the directory has a database.
/// - `Invalid`, `Foreign`: the backups are not one complete chain.
/// - `Corrupt`: a backup is truncated or damaged.
pub fn restore(
    path: impl AsRef<Path>,
    backups: &[impl AsRef<Path>],
    secret: Option<&Secret>,
) -> Result<()> {
    let path = c_path(path.as_ref())?;
    let backups = backups.iter().map(|backup| c_path(backup.as_ref()));
    let backups = backups.collect::<Result<Vec<_>>>()?;
    let paths: Vec<_> = backups.iter().map(|backup| backup.as_ptr()).collect();
    with_secret(secret, |secret| {
        let options = sized!(kiln_restore_options {
            paths: paths.as_ptr(),
            count: paths.len(),
            descriptor: -1,
            secret,
        });
        // SAFETY: the arguments outlive the call, and the report is optional.
        check(unsafe { sys::kiln_restore(path.as_ptr(), &options, ptr::null_mut()) })
    })
}
