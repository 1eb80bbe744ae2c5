// SPDX-License-Identifier: Apache-2.0
//! Keys and values that a transaction has read.

use crate::range::Cursor;
use std::cell::Cell;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::mem::ManuallyDrop;
use std::ptr::NonNull;
use std::rc::Rc;
use std::{borrow::Borrow, fmt, ops::Deref};

/// The bytes of a key or value. It dereferences to `[u8]`.
///
/// It borrows its transaction, so it cannot outlive that, be kept across a write, or move to another
/// thread. [`into_vec`](Self::into_vec) gives bytes without these limits.
///
/// You may keep any number of values. Reads are fastest if you drop each before the next, because
/// they then point into kiln's cache. Otherwise the later ones are copies.
pub struct Value<'t> {
    bytes: NonNull<[u8]>,
    owner: Owner<'t>,
}

/// What keeps the bytes valid.
enum Owner<'t> {
    /// They are a `Box<[u8]>`, which the value frees.
    Itself,
    /// They are the result of a reader's `kiln_get`. This flag prevents the next one (rule 4).
    Get(&'t Cell<bool>),
    /// They are the item of this cursor, which does not move while it is shared (rule 5).
    Cursor { _shared: Rc<Cursor<'t>> },
}

impl<'t> Value<'t> {
    #[inline]
    pub(crate) fn copy(bytes: impl Into<Box<[u8]>>) -> Self {
        Value {
            bytes: Box::leak(bytes.into()).into(),
            owner: Owner::Itself,
        }
    }

    /// Clears `may_get` until the value is dropped.
    ///
    /// # Safety
    ///
    /// `bytes` is the last result of `kiln_get` in the reader that has this flag.
    #[inline]
    pub(crate) unsafe fn of_get(bytes: &[u8], may_get: &'t Cell<bool>) -> Self {
        may_get.set(false);
        Value {
            bytes: bytes.into(),
            owner: Owner::Get(may_get),
        }
    }

    /// # Safety
    ///
    /// `bytes` belongs to the current item of the cursor.
    #[inline]
    pub(crate) unsafe fn of_cursor(bytes: &[u8], cursor: Rc<Cursor<'t>>) -> Self {
        Value {
            bytes: bytes.into(),
            owner: Owner::Cursor { _shared: cursor },
        }
    }

    /// Returns the bytes as a vector. It copies them only if they are in kiln's cache.
    pub fn into_vec(self) -> Vec<u8> {
        if !matches!(self.owner, Owner::Itself) {
            return self.to_vec();
        }
        // SAFETY: the bytes are a box, and the value is not dropped.
        unsafe { Box::from_raw(ManuallyDrop::new(self).bytes.as_ptr()) }.into_vec()
    }
}

impl Drop for Value<'_> {
    #[inline]
    fn drop(&mut self) {
        match self.owner {
            // SAFETY: the bytes are a box.
            Owner::Itself => drop(unsafe { Box::from_raw(self.bytes.as_ptr()) }),
            Owner::Get(may_get) => may_get.set(true),
            Owner::Cursor { .. } => {}
        }
    }
}

impl Deref for Value<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: the owner keeps the bytes valid, together with rule 3.
        unsafe { self.bytes.as_ref() }
    }
}

impl AsRef<[u8]> for Value<'_> {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Borrow<[u8]> for Value<'_> {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl From<Value<'_>> for Vec<u8> {
    fn from(value: Value<'_>) -> Self {
        value.into_vec()
    }
}

impl<T: AsRef<[u8]> + ?Sized> PartialEq<T> for Value<'_> {
    fn eq(&self, other: &T) -> bool {
        **self == *other.as_ref()
    }
}

impl Eq for Value<'_> {}

impl PartialOrd for Value<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Value<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl Hash for Value<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state)
    }
}

impl fmt::Debug for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.escape_ascii())
    }
}
