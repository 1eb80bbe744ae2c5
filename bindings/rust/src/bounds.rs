// SPDX-License-Identifier: Apache-2.0
//! Ranges of keys, and their conversion to kiln's half-open intervals.

use crate::{sys::kiln_slice, KEY_MAX};
use std::ops::{self, Bound, RangeBounds};

/// A range of keys: `..`, `"a".."m"`, `key..=last`, a pair of [`Bound`]s, or a [`Prefix`].
///
/// Keys are ordered by their bytes. A bound need not be an existing key, and has at most
/// [`KEY_MAX`] bytes.
pub trait KeyRange {
    /// Returns the lower and the upper bound.
    fn bounds(&self) -> (Bound<Vec<u8>>, Bound<Vec<u8>>);
}

/// The range of the keys that start with these bytes.
#[derive(Clone, Copy, Debug)]
pub struct Prefix<K>(pub K);

impl<K: AsRef<[u8]>> KeyRange for Prefix<K> {
    fn bounds(&self) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
        let prefix = self.0.as_ref();
        let end = prefix_end(prefix.to_vec()).map_or(Bound::Unbounded, Bound::Excluded);
        (Bound::Included(prefix.to_vec()), end)
    }
}

impl KeyRange for ops::RangeFull {
    fn bounds(&self) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
        (Bound::Unbounded, Bound::Unbounded)
    }
}

macro_rules! key_ranges {
    ($($range:ty),*) => {$(
        impl<K: AsRef<[u8]>> KeyRange for $range {
            fn bounds(&self) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
                (owned::<K>(self.start_bound()), owned::<K>(self.end_bound()))
            }
        }
    )*};
}
key_ranges! {
    ops::Range<K>, ops::RangeFrom<K>, ops::RangeTo<K>, ops::RangeInclusive<K>,
    ops::RangeToInclusive<K>, (Bound<K>, Bound<K>)
}

fn owned<K: AsRef<[u8]>>(bound: Bound<&K>) -> Bound<Vec<u8>> {
    match bound {
        Bound::Included(key) => Bound::Included(key.as_ref().to_vec()),
        Bound::Excluded(key) => Bound::Excluded(key.as_ref().to_vec()),
        Bound::Unbounded => Bound::Unbounded,
    }
}

/// Returns the lowest key above all that have the prefix, if there is one.
fn prefix_end(mut prefix: Vec<u8>) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&byte| byte != u8::MAX)?;
    prefix.truncate(last + 1);
    prefix[last] += 1;
    Some(prefix)
}

/// Returns the lowest key above `key`, if there is one. A key that is too long stays so.
fn successor(mut key: Vec<u8>) -> Option<Vec<u8>> {
    if key.len() == KEY_MAX {
        return prefix_end(key);
    }
    key.push(0);
    Some(key)
}

/// The keys in [low, high). `None` is an open end.
#[derive(Debug)]
pub(crate) struct Interval {
    pub low: Option<Vec<u8>>,
    pub high: Option<Vec<u8>>,
}

impl Interval {
    /// A range whose start is after its end is empty.
    pub fn of(range: &impl KeyRange) -> Self {
        let (start, end) = range.bounds();
        let high = match end {
            Bound::Included(key) => successor(key),
            Bound::Excluded(key) => Some(key),
            Bound::Unbounded => None,
        };
        let mut interval = Interval { low: None, high };
        match start {
            Bound::Included(key) => interval.start_at(key),
            Bound::Excluded(key) => interval.start_after(key),
            Bound::Unbounded => {}
        }
        interval
    }

    fn start_at(&mut self, key: Vec<u8>) {
        if matches!(&self.high, Some(high) if *high < key && high.len() <= KEY_MAX) {
            self.high = Some(key.clone());
        }
        self.low = Some(key);
    }

    pub fn start_after(&mut self, key: Vec<u8>) {
        match successor(key) {
            Some(next) => self.start_at(next),
            None => (self.low, self.high) = (Some(vec![0]), Some(vec![0])),
        }
    }

    /// Returns the bounds for kiln, which borrow from the interval.
    pub fn slices(&self) -> (kiln_slice, kiln_slice) {
        let slice = |end: Option<&[u8]>| end.map_or(kiln_slice::NULL, kiln_slice::of);
        (slice(self.low.as_deref()), slice(self.high.as_deref()))
    }
}
