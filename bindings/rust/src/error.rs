// SPDX-License-Identifier: Apache-2.0
//! Errors, and the conversion of kiln's statuses.

use crate::sys::{self, kiln_status};
use std::ffi::CStr;
use std::{error, fmt, io};

/// The result of a call of kiln.
pub type Result<T, E = Error> = std::result::Result<T, E>;

macro_rules! error_kinds {
    ($(#[doc = $text:literal] $kind:ident = $status:ident,)*) => {
        /// The cause of an [`Error`]. Decide by the kind, never by the message.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorKind {
            $(#[doc = $text] $kind,)*
            /// A status of a later library, which this crate does not know.
            Unknown,
        }

        impl ErrorKind {
            fn of(status: kiln_status) -> Self {
                match status {
                    $(sys::$status => Self::$kind,)*
                    _ => Self::Unknown,
                }
            }
        }
    };
}

error_kinds! {
    /// A database, file or collection does not exist. An absent key is not an error.
    NotFound = KILN_NOTFOUND,
    /// A database, file or name exists already.
    Exists = KILN_EXISTS,
    /// An argument is wrong.
    Invalid = KILN_INVALID,
    /// The process is out of memory, address space or descriptors.
    NoMemory = KILN_NOMEM,
    /// The operating system, or the program's reader or writer, has reported an error.
    Io = KILN_IO,
    /// The disk is full.
    NoSpace = KILN_NOSPACE,
    /// The stored bytes are damaged.
    Corrupt = KILN_CORRUPT,
    /// The database is open elsewhere; see [`Options::shared`](crate::Options::shared).
    InUse = KILN_INUSE,
    /// A file is not kiln's, or belongs to another database.
    Foreign = KILN_FOREIGN,
    /// A file has a format that this library cannot read.
    Version = KILN_VERSION,
    /// The database is open read-only.
    ReadOnly = KILN_READONLY,
    /// A wait has reached its time limit.
    Timeout = KILN_TIMEOUT,
    /// A key, a value or a concurrent transaction exceeds its limit.
    TooBig = KILN_TOOBIG,
    /// The call is not allowed now.
    State = KILN_STATE,
    /// A write error was final. Close the database and open it again.
    Failed = KILN_FAILED,
    /// The program has given up; see [`Error::canceled`].
    Canceled = KILN_CANCELED,
    /// This system or this kind of transaction does not support the call.
    Unsupported = KILN_UNSUPPORTED,
    /// A buffer is too small.
    Truncated = KILN_TRUNCATED,
    /// A value violates a rule of the database.
    Constraint = KILN_CONSTRAINT,
    /// A reader of [`begin_read_nowait`](crate::Database::begin_read_nowait) would have to wait.
    WouldBlock = KILN_WOULDBLOCK,
    /// Another commit has changed what a concurrent transaction has read. Run it again.
    Conflict = KILN_CONFLICT,
    /// Another node takes the writes of this replicated database.
    NotLeader = KILN_NOT_LEADER,
    /// A commit to a shared database may or may not take effect.
    InDoubt = KILN_IN_DOUBT,
    /// The key or passphrase is wrong or missing.
    BadSecret = KILN_BAD_SECRET,
    /// A change feed lacks some changes.
    Gap = KILN_GAP,
    /// A bug of kiln has ended the call, without effect.
    Internal = KILN_INTERNAL,
}

/// An error of kiln, with its kind and a message that names the cause.
pub struct Error(Box<Details>);

struct Details {
    kind: ErrorKind,
    message: String,
    os_error: Option<i32>,
    source: Option<Box<dyn error::Error + Send + Sync>>,
}

impl Error {
    /// Wraps the program's own error, so that a closure can roll its transaction back with it.
    /// The result has the same message, and [`source`](error::Error::source) returns the original.
    pub fn canceled(source: impl Into<Box<dyn error::Error + Send + Sync>>) -> Self {
        let source = source.into();
        let mut error = Self::new(ErrorKind::Canceled, source.to_string());
        error.0.source = Some(source);
        error
    }

    /// Returns the cause.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the `errno`, if the operating system was involved.
    pub fn raw_os_error(&self) -> Option<i32> {
        self.0.os_error
    }

    #[cold]
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Error(Box::new(Details {
            kind,
            message: message.into(),
            os_error: None,
            source: None,
        }))
    }

    /// Copies the error of the call that has just returned `status` in this thread.
    #[cold]
    pub(crate) fn last(status: kiln_status) -> Self {
        // SAFETY: the error and its text are valid until this thread's next call of kiln.
        let (message, errno) = unsafe {
            let last = &*sys::kiln_error_last();
            (CStr::from_ptr(last.text).to_string_lossy(), last.os_errno)
        };
        let mut error = Self::new(ErrorKind::of(status), message);
        error.0.os_error = (errno != 0).then_some(errno);
        error
    }

    /// Wraps an error of the program's reader or writer.
    pub(crate) fn stream(operation: &str, source: io::Error) -> Self {
        let mut error = Self::new(ErrorKind::Io, format!("{operation}: {source}"));
        error.0.os_error = source.raw_os_error();
        error.0.source = Some(source.into());
        error
    }
}

/// Converts the status of the call that has just returned.
#[inline]
pub(crate) fn check(status: kiln_status) -> Result<()> {
    match status {
        sys::KILN_OK => Ok(()),
        _ => Err(Error::last(status)),
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Error");
        fields.field("kind", &self.0.kind);
        fields.field("message", &self.0.message);
        if let Some(source) = &self.0.source {
            fields.field("source", source);
        }
        fields.finish()
    }
}

impl error::Error for Error {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        Some(self.0.source.as_deref()?)
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::stream("cannot read or write", error)
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind() {
            ErrorKind::NotFound => io::ErrorKind::NotFound,
            ErrorKind::Exists => io::ErrorKind::AlreadyExists,
            ErrorKind::Invalid => io::ErrorKind::InvalidInput,
            ErrorKind::NoMemory => io::ErrorKind::OutOfMemory,
            ErrorKind::Corrupt => io::ErrorKind::InvalidData,
            ErrorKind::Timeout => io::ErrorKind::TimedOut,
            ErrorKind::WouldBlock => io::ErrorKind::WouldBlock,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}
