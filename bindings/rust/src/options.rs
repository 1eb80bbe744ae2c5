// SPDX-License-Identifier: Apache-2.0
//! The settings of a database and of a transaction.

use crate::convert::{c_path, milliseconds, sized, FOREVER};
use crate::error::{check, Error, ErrorKind, Result};
use crate::sys::{self, KILN_SECRET_KEY_BYTES};
use crate::Database;
use std::os::raw::c_void;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, mem, ptr};

/// What a commit guarantees once it has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Durability {
    /// It is on stable storage, with all earlier commits. This is the default.
    Full = sys::KILN_FULL,
    /// The operating system has it. It survives the process, but not a loss of power.
    Os = sys::KILN_OS,
    /// It is written in the background, within [`Options::lazy_interval`].
    Lazy = sys::KILN_LAZY,
}

fn durability_code(durability: Option<Durability>) -> sys::kiln_durability {
    durability.map_or(sys::KILN_DURABILITY_DEFAULT, |level| level as u32)
}

/// How to open a database.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Options {
    flags: u32,
    page_size: u32,
    cache_size: u64,
    durability: Option<Durability>,
    lazy_ms: u32,
    write_timeout_ms: u32,
    open_timeout_ms: u32,
    log_dir: Option<PathBuf>,
    secret: Option<Secret>,
}

impl Options {
    /// Returns the defaults, which open an existing database for writing.
    pub fn new() -> Self {
        Self::default()
    }

    fn flag(mut self, flag: u32, is_set: bool) -> Self {
        self.flags &= !flag;
        if is_set {
            self.flags |= flag;
        }
        self
    }

    /// Creates the database if it is missing.
    pub fn create(self, create: bool) -> Self {
        self.flag(sys::KILN_CREATE, create)
    }

    /// Creates the database, and fails with [`ErrorKind::Exists`] if there is one.
    pub fn create_new(self, create_new: bool) -> Self {
        self.flag(sys::KILN_EXCLUSIVE, create_new)
    }

    /// Writes nothing, not even a lock file.
    pub fn read_only(self, read_only: bool) -> Self {
        self.flag(sys::KILN_OPEN_READONLY, read_only)
    }

    /// Lets other processes of this host read and write at the same time, if they set it too.
    pub fn shared(self, shared: bool) -> Self {
        self.flag(sys::KILN_SHARED, shared)
    }

    /// Reads the last checkpoint of a database that another process may be writing.
    /// See [`Database::refresh`].
    pub fn secondary(self, secondary: bool) -> Self {
        self.flag(sys::KILN_SECONDARY, secondary)
    }

    /// Creates a database that touches no file and ends with its close. The path is only its name.
    pub fn in_memory(self, in_memory: bool) -> Self {
        self.flag(sys::KILN_MEMORY, in_memory)
    }

    /// Sets the page size of a new database: a power of two from 4,096 to 65,536.
    pub fn page_size(mut self, bytes: u32) -> Self {
        self.page_size = bytes;
        self
    }

    /// Asks for a cache of this size, instead of a quarter of the memory. The databases of a
    /// process share one cache, whose limit is the largest request.
    pub fn cache_size(mut self, bytes: u64) -> Self {
        self.cache_size = bytes;
        self
    }

    /// Sets the durability of the commits that do not choose their own.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Sets how long a [`Durability::Lazy`] commit may stay unwritten. The default is 100 ms.
    pub fn lazy_interval(mut self, interval: Duration) -> Self {
        self.lazy_ms = milliseconds(interval).max(1);
        self
    }

    /// Limits each wait for the writer lock, to at least 1 ms. By default there is no limit.
    pub fn write_timeout(mut self, timeout: Duration) -> Self {
        self.write_timeout_ms = milliseconds(timeout).max(1);
        self
    }

    /// Waits so long for others to close the database, before the open fails with
    /// [`ErrorKind::InUse`]. By default it fails at once.
    pub fn open_timeout(mut self, timeout: Duration) -> Self {
        self.open_timeout_ms = milliseconds(timeout);
        self
    }

    /// Puts the write-ahead log of a new database in another directory, which it remembers.
    pub fn log_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.log_dir = Some(path.into());
        self
    }

    /// Encrypts a new database, or opens an encrypted one.
    pub fn secret(mut self, secret: Secret) -> Self {
        self.secret = Some(secret);
        self
    }

    /// Opens the database in the directory `path`, and recovers it after a crash.
    ///
    /// # Errors
    ///
    /// - [`ErrorKind::NotFound`]: it is missing, and is not to be created.
    /// - [`ErrorKind::InUse`]: this or another process has it open.
    /// - [`ErrorKind::BadSecret`]: the secret is wrong or missing.
    pub fn open(&self, path: impl AsRef<Path>) -> Result<Database> {
        let path = c_path(path.as_ref())?;
        let log_dir = self.log_dir.as_deref().map(c_path).transpose()?;
        let mut flags = self.flags;
        if flags & sys::KILN_EXCLUSIVE != 0 {
            flags |= sys::KILN_CREATE;
        }
        with_secret(self.secret.as_ref(), |secret| {
            let options = sized!(kiln_options {
                flags,
                page_bytes: self.page_size,
                cache_bytes: self.cache_size,
                durability: durability_code(self.durability),
                lazy_ms: self.lazy_ms,
                txn_timeout_ms: self.write_timeout_ms,
                wait_ms: self.open_timeout_ms,
                rfl_dir: log_dir.as_ref().map_or(ptr::null(), |dir| dir.as_ptr()),
                secret,
            });
            let mut db = ptr::null_mut();
            // SAFETY: the arguments outlive the call, and its result has no other owner.
            unsafe {
                check(sys::kiln_open(path.as_ptr(), &options, &mut db))?;
                Ok(Database::from_raw(db))
            }
        })
    }
}

/// The settings of one write transaction. The defaults are those of its database.
#[derive(Clone, Copy, Debug, Default)]
#[must_use]
pub struct WriteOptions {
    durability: Option<Durability>,
    timeout: Option<Duration>,
}

impl WriteOptions {
    /// Returns the defaults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the durability of the commit.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Limits the wait for the writer lock. With zero it does not wait.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    pub(crate) fn to_raw(self, kind: u32) -> sys::kiln_txn_options {
        sys::kiln_txn_options {
            size: mem::size_of::<sys::kiln_txn_options>(),
            kind,
            durability: durability_code(self.durability),
            timeout_ms: self.timeout.map_or(FOREVER, milliseconds),
        }
    }
}

/// The secret of an encrypted database. It is never printed, and is overwritten when dropped.
#[derive(Clone)]
pub struct Secret(Source);

#[derive(Clone)]
enum Source {
    Key(Box<[u8]>),
    KeyFile(PathBuf),
    /// With a zero byte at the end.
    Passphrase(Box<[u8]>),
}

impl Secret {
    /// A random key, such as one from a key management service.
    pub fn key(key: &[u8; KILN_SECRET_KEY_BYTES]) -> Self {
        Secret(Source::Key(key[..].into()))
    }

    /// A file of 32 random bytes, or of 64 hexadecimal digits.
    pub fn key_file(path: impl Into<PathBuf>) -> Self {
        Secret(Source::KeyFile(path.into()))
    }

    /// A passphrase. Each use takes 128 MiB and about half a second.
    pub fn passphrase(text: &str) -> Self {
        Secret(Source::Passphrase([text.as_bytes(), &[0]].concat().into()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").finish_non_exhaustive()
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        if let Source::Key(bytes) | Source::Passphrase(bytes) = &mut self.0 {
            for byte in bytes.iter_mut() {
                // SAFETY: it is a valid reference. A volatile write is not optimized away.
                unsafe { ptr::write_volatile(byte, 0) };
            }
        }
    }
}

/// Runs `call` with the C form of a secret, or with null.
pub(crate) fn with_secret<T>(
    secret: Option<&Secret>,
    call: impl FnOnce(*const sys::kiln_secret) -> Result<T>,
) -> Result<T> {
    unsafe extern "C" fn key_copy(key: *mut c_void, key_out: *mut u8) -> sys::kiln_status {
        // SAFETY: both have the size of a key.
        unsafe { ptr::copy_nonoverlapping(key.cast(), key_out, KILN_SECRET_KEY_BYTES) };
        sys::KILN_OK
    }

    match secret.map(|secret| &secret.0) {
        None => call(ptr::null()),
        Some(Source::Key(key)) => call(&sized!(kiln_secret {
            callback: Some(key_copy),
            context: key.as_ptr() as *mut c_void,
        })),
        Some(Source::KeyFile(path)) => {
            let path = c_path(path)?;
            call(&sized!(kiln_secret {
                key_file: path.as_ptr(),
            }))
        }
        Some(Source::Passphrase(bytes)) => {
            let text = std::ffi::CStr::from_bytes_with_nul(bytes).map_err(|_| {
                let message = "invalid passphrase: it contains a zero byte";
                Error::new(ErrorKind::Invalid, message)
            })?;
            call(&sized!(kiln_secret {
                passphrase: text.as_ptr(),
            }))
        }
    }
}
