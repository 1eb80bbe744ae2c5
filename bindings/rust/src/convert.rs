// SPDX-License-Identifier: Apache-2.0
//! Conversions between Rust's types and those of `kiln.h`.

use crate::error::{Error, ErrorKind, Result};
use crate::sys::kiln_slice;
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;
use std::{ptr, slice};

/// The timeout that means no limit, or that of the database.
pub(crate) const FOREVER: u32 = u32::MAX;

/// Creates a struct of `kiln.h` that is zero except for its size and the given fields.
macro_rules! sized {
    ($name:ident $({ $($fields:tt)* })?) => {
        $crate::sys::$name {
            size: std::mem::size_of::<$crate::sys::$name>(),
            $($($fields)*)?
            ..$crate::convert::Plain::zeroed()
        }
    };
}
pub(crate) use sized;

/// A struct of `kiln.h`.
///
/// # Safety
///
/// It consists of integers, raw pointers and optional function pointers, so zero is a valid value.
pub(crate) unsafe trait Plain: Sized {
    fn zeroed() -> Self {
        // SAFETY: the implementer guarantees it.
        unsafe { std::mem::zeroed() }
    }
}

macro_rules! plain {
    ($($name:ident)*) => { $(unsafe impl Plain for crate::sys::$name {})* };
}
plain! {
    kiln_options kiln_secret kiln_entries kiln_check_options kiln_stat
    kiln_coll_stat kiln_compression_info kiln_backup_info kiln_backup_options kiln_restore_options
}

impl kiln_slice {
    pub(crate) const NULL: Self = kiln_slice {
        data: ptr::null(),
        size: 0,
    };

    #[inline]
    pub(crate) fn of(bytes: &[u8]) -> Self {
        kiln_slice {
            data: bytes.as_ptr().cast(),
            size: bytes.len(),
        }
    }

    pub(crate) fn of_each(items: &[impl AsRef<[u8]>]) -> Vec<Self> {
        items.iter().map(|item| Self::of(item.as_ref())).collect()
    }

    /// # Safety
    ///
    /// The slice is empty, or its bytes are readable and constant during `'a`.
    #[inline]
    pub(crate) unsafe fn bytes<'a>(self) -> &'a [u8] {
        if self.data.is_null() {
            return &[];
        }
        // SAFETY: the caller guarantees it.
        unsafe { slice::from_raw_parts(self.data.cast(), self.size) }
    }
}

pub(crate) fn c_string(what: &str, bytes: &[u8]) -> Result<CString> {
    CString::new(bytes).map_err(|_| {
        let message = format!("invalid {what}: it contains a zero byte");
        Error::new(ErrorKind::Invalid, message)
    })
}

pub(crate) fn c_path(path: &Path) -> Result<CString> {
    c_string("path", path.as_os_str().as_bytes())
}

/// Rounds up, because zero means not to wait, or the default.
pub(crate) fn milliseconds(time: Duration) -> u32 {
    let rounded = (time.as_nanos() + 999_999) / 1_000_000;
    rounded.min(u128::from(FOREVER - 1)) as u32
}
