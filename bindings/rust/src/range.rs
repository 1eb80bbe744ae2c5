// SPDX-License-Identifier: Apache-2.0
//! Iteration over a range of keys.
//!
//! An iterator's items may outlive its next step, but a cursor's may not. So a range *lends*: its
//! items point to the cursor's item, and share the cursor. A `for` loop drops them before the next
//! step. If one is still alive then, as in `collect`, the range leaves the cursor to it. It opens
//! another for the remaining keys, and copies from then on.

use crate::bounds::Interval;
use crate::convert::sized;
use crate::error::{check, Error, Result};
use crate::sys::{self, kiln_slice, kiln_status};
use crate::{Collection, KeyRange, Transaction, Value, KEY_MAX};
use std::{fmt, iter::FusedIterator, mem, ptr, rc::Rc};

/// Each cursor pins a page, and items can keep it open. Beyond so many, a transaction's ranges copy.
const LENDING_CURSORS_MAX: usize = 16;

pub(crate) struct Cursor<'t> {
    raw: *mut sys::kiln_cursor,
    txn: &'t Transaction,
}

impl<'t> Cursor<'t> {
    pub fn open(txn: &'t Transaction, coll: sys::kiln_coll) -> Result<Self> {
        let mut raw = ptr::null_mut();
        // SAFETY: the transaction is alive.
        check(unsafe { sys::kiln_cursor_open(txn.raw, coll, sys::KILN_CURSOR_SCAN, &mut raw) })?;
        txn.cursors.set(txn.cursors.get() + 1);
        Ok(Cursor { raw, txn })
    }

    fn within(txn: &'t Transaction, coll: sys::kiln_coll, keys: &Interval) -> Result<Rc<Self>> {
        let cursor = Self::open(txn, coll)?;
        let (low, high) = keys.slices();
        // SAFETY: kiln copies the bounds.
        check(unsafe { sys::kiln_cursor_bounds(cursor.raw, low, high) })?;
        Ok(Rc::new(cursor))
    }
}

impl Drop for Cursor<'_> {
    fn drop(&mut self) {
        self.txn.cursors.set(self.txn.cursors.get() - 1);
        // SAFETY: no value refers to it (rule 5), and this thread has the transaction (rule 2).
        unsafe { sys::kiln_cursor_close(self.raw) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Direction {
    Forward,
    Backward,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    /// The cursor is on no item yet.
    Unplaced,
    /// The cursor is on the last item that was returned.
    Lending(Direction),
    Copying(Direction),
    Finished,
}

/// Where a step has left its result.
enum Found {
    /// It is the cursor's item.
    Item,
    /// It is in `Range::copies`.
    Copies,
    End,
}

type Entry<'t> = (Value<'t>, Value<'t>);

/// An iterator over the keys and values of a range, in key order. `rev` gives the other direction.
///
/// It ends after an error. Each change between `next` and `next_back` costs a search.
#[must_use = "iterators are lazy"]
pub struct Range<'t> {
    cursor: Rc<Cursor<'t>>,
    coll: sys::kiln_coll,
    /// The bounds of the cursor.
    keys: Interval,
    state: State,
    may_lend: bool,
    has_values: bool,
    /// The cursor's item.
    key: kiln_slice,
    value: kiln_slice,
    copies: (Box<[u8]>, Box<[u8]>),
}

impl Transaction {
    /// Iterates over all keys and values of a collection.
    pub fn iter(&self, collection: Collection) -> Result<Range<'_>> {
        self.range(collection, ..)
    }

    /// Iterates over the keys and values in a range.
    pub fn range(&self, collection: Collection, keys: impl KeyRange) -> Result<Range<'_>> {
        let (coll, keys) = (self.number(collection)?, Interval::of(&keys));
        Ok(Range {
            cursor: Cursor::within(self, coll, &keys)?,
            coll,
            keys,
            state: State::Unplaced,
            may_lend: self.cursors.get() <= LENDING_CURSORS_MAX,
            has_values: true,
            key: kiln_slice::NULL,
            value: kiln_slice::NULL,
            copies: Default::default(),
        })
    }

    /// Iterates over the keys in a range, without reading their values.
    pub fn keys(&self, collection: Collection, keys: impl KeyRange) -> Result<Keys<'_>> {
        let mut range = self.range(collection, keys)?;
        range.has_values = false;
        Ok(Keys(range))
    }

    /// Returns the entry with the lowest key.
    pub fn first(&self, collection: Collection) -> Result<Option<(Value<'_>, Value<'_>)>> {
        self.iter(collection)?.next().transpose()
    }

    /// Returns the entry with the highest key.
    pub fn last(&self, collection: Collection) -> Result<Option<(Value<'_>, Value<'_>)>> {
        self.iter(collection)?.next_back().transpose()
    }

    /// Returns ascending keys that split a range into at most `parts` of similar size.
    /// Threads can scan those with [clones](crate::ReadTransaction::try_clone) of a reader.
    pub fn split_range(
        &self,
        collection: Collection,
        keys: impl KeyRange,
        parts: usize,
    ) -> Result<Vec<Vec<u8>>> {
        let (coll, keys) = (self.number(collection)?, Interval::of(&keys));
        let capacity = parts.saturating_sub(1).min(sys::KILN_POINTS_MAX);
        if capacity == 0 {
            return Ok(Vec::new());
        }
        let mut bytes = vec![0u8; capacity * KEY_MAX];
        let mut offsets = vec![0; 2 * capacity + 1];
        let mut points = sized!(kiln_entries {
            bytes: bytes.as_mut_ptr().cast(),
            bytes_capacity: bytes.len(),
            offsets: offsets.as_mut_ptr(),
            capacity,
        });
        let (low, high) = keys.slices();
        // SAFETY: the arrays have the stated capacities.
        check(unsafe { sys::kiln_range_split(self.raw, coll, &low, &high, &mut points) })?;
        let ends = offsets.chunks(2).take(points.count);
        Ok(ends.map(|at| bytes[at[0]..at[1]].to_vec()).collect())
    }
}

impl<'t> Range<'t> {
    /// The calls that are not inlined return no `Value`. Otherwise each entry would pass through
    /// memory, which slows a scan by a third.
    #[inline(always)]
    fn step(&mut self, direction: Direction) -> Option<Result<Entry<'t>>> {
        let is_usual = self.state == State::Lending(direction) && !self.is_shared();
        let found = match is_usual {
            true => match self.advance(direction) {
                sys::KILN_OK => return Some(Ok(self.lend())),
                status => self.conclude(status),
            },
            false => self.step_slowly(direction),
        };
        match found {
            Ok(Found::Item) => Some(Ok(self.lend())),
            Ok(Found::Copies) => {
                let (key, value) = mem::take(&mut self.copies);
                Some(Ok((Value::copy(key), Value::copy(value))))
            }
            Ok(Found::End) => None,
            Err(error) => Some(Err(error)),
        }
    }

    #[inline(always)]
    fn is_shared(&self) -> bool {
        Rc::strong_count(&self.cursor) > 1
    }

    /// Moves the cursor, which must not be shared, and reads its item.
    #[inline(always)]
    fn advance(&mut self, direction: Direction) -> kiln_status {
        debug_assert!(!self.is_shared());
        let raw = self.cursor.raw;
        let value = match self.has_values {
            true => &mut self.value,
            false => ptr::null_mut(),
        };
        // SAFETY: no value refers to the item (rule 5). An unplaced cursor moves to its first or
        // last item.
        unsafe {
            let status = match direction {
                Direction::Forward => sys::kiln_cursor_next(raw),
                Direction::Backward => sys::kiln_cursor_prev(raw),
            };
            if status != sys::KILN_OK {
                return status;
            }
            sys::kiln_cursor_item(raw, &mut self.key, value)
        }
    }

    #[inline(always)]
    fn lend(&self) -> Entry<'t> {
        // SAFETY: they are the cursor's item, or empty.
        unsafe {
            (
                Value::of_cursor(self.key.bytes(), self.cursor.clone()),
                Value::of_cursor(self.value.bytes(), self.cursor.clone()),
            )
        }
    }

    #[inline(never)]
    fn step_slowly(&mut self, direction: Direction) -> Result<Found> {
        match self.state {
            State::Finished => return Ok(Found::End),
            State::Unplaced => {}
            State::Copying(previous) if previous == direction => {}
            State::Lending(previous) | State::Copying(previous) => {
                if let Err(error) = self.reopen(previous) {
                    self.state = State::Finished;
                    return Err(error);
                }
            }
        }
        self.state = match self.may_lend {
            true => State::Lending(direction),
            false => State::Copying(direction),
        };
        let status = self.advance(direction);
        self.conclude(status)
    }

    /// Replaces the cursor with one for the keys that remain.
    fn reopen(&mut self, previous: Direction) -> Result<()> {
        // SAFETY: the cursor is on this key.
        let key = unsafe { self.key.bytes() }.to_vec();
        match previous {
            Direction::Forward => self.keys.start_after(key),
            Direction::Backward => self.keys.high = Some(key),
        }
        self.may_lend &= !self.is_shared();
        self.cursor = Cursor::within(self.cursor.txn, self.coll, &self.keys)?;
        Ok(())
    }

    /// Takes the status of a move.
    #[inline(never)]
    fn conclude(&mut self, status: kiln_status) -> Result<Found> {
        let found = match status {
            sys::KILN_OK if self.may_lend => Ok(Found::Item),
            sys::KILN_OK => {
                // SAFETY: they are the cursor's item, or empty.
                self.copies = unsafe { (self.key.bytes().into(), self.value.bytes().into()) };
                Ok(Found::Copies)
            }
            sys::KILN_TOOBIG => self.copy_huge().map(|()| Found::Copies),
            sys::KILN_NOTFOUND => Ok(Found::End),
            _ => Err(Error::last(status)),
        };
        if matches!(found, Ok(Found::End) | Err(_)) {
            self.state = State::Finished;
        }
        found
    }

    /// Copies an item whose value is too large for kiln to lend.
    fn copy_huge(&mut self) -> Result<()> {
        // SAFETY: no value refers to the item, and the key is copied at once.
        let key: Box<[u8]> = unsafe {
            check(sys::kiln_cursor_item(
                self.cursor.raw,
                &mut self.key,
                ptr::null_mut(),
            ))?;
            self.key.bytes().into()
        };
        let value = self.cursor.txn.read_all(self.coll, &key)?;
        self.copies = (key, value.into());
        Ok(())
    }
}

impl<'t> Iterator for Range<'t> {
    type Item = Result<(Value<'t>, Value<'t>)>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        self.step(Direction::Forward)
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Range<'_> {
    #[inline(always)]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.step(Direction::Backward)
    }
}

impl FusedIterator for Range<'_> {}

impl fmt::Debug for Range<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Range").finish_non_exhaustive()
    }
}

/// Like [`Range`], but only over the keys.
#[derive(Debug)]
#[must_use = "iterators are lazy"]
pub struct Keys<'t>(Range<'t>);

impl<'t> Iterator for Keys<'t> {
    type Item = Result<Value<'t>>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        Some(self.0.next()?.map(|(key, _)| key))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Keys<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        Some(self.0.next_back()?.map(|(key, _)| key))
    }
}

impl FusedIterator for Keys<'_> {}
