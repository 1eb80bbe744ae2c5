// SPDX-License-Identifier: Apache-2.0
//! Ranges, compared with `BTreeMap`.

use crate::*;
use kiln::{Prefix, Transaction, KEY_MAX};
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;
type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6364136223846793005).wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }

    /// Keys are often each other's prefix or successor, and some have the greatest size.
    fn key(&mut self) -> Vec<u8> {
        let size = [1, 2, 3, 3, KEY_MAX - 1, KEY_MAX][self.below(6)];
        let mut key = vec![u8::MAX; size];
        for place in [0, size / 2, size - 1] {
            key[place] = [0, 1, u8::MAX, u8::MAX][self.below(4)];
        }
        key
    }

    fn bound(&mut self) -> Bound<Vec<u8>> {
        match self.below(20) {
            0 => Bound::Included(Vec::new()),
            1 => Bound::Excluded(Vec::new()),
            2..=7 => Bound::Unbounded,
            8..=13 => Bound::Included(self.key()),
            _ => Bound::Excluded(self.key()),
        }
    }

    fn bounds(&mut self) -> Bounds {
        (self.bound(), self.bound())
    }
}

/// Takes items from both ends, keeps some of them, and checks those again at the end.
fn compare(txn: &Transaction, items: Collection, model: &Model, random: &mut Random) -> Result<()> {
    let bounds = random.bounds();
    let mut expected = model.iter().filter(|(key, _)| bounds.contains(*key));
    let mut range = txn.range(items, bounds.clone())?;
    let (backward_share, kept_share) = (random.below(3), random.below(3));
    let mut kept = Vec::new();
    loop {
        let (entry, wanted) = match random.below(2) < backward_share {
            true => (range.next_back(), expected.next_back()),
            false => (range.next(), expected.next()),
        };
        let ((key, value), wanted) = match (entry.transpose()?, wanted) {
            (Some(entry), Some(wanted)) => (entry, wanted),
            (None, None) => break,
            (entry, wanted) => panic!("{entry:?} instead of {wanted:?}"),
        };
        assert!(key == *wanted.0 && value == *wanted.1);
        if random.below(8) < kept_share {
            kept.push(
                [(key, wanted.0), (value, wanted.1)]
                    .into_iter()
                    .nth(random.below(2)),
            );
        }
    }
    assert!(range.next().is_none() && range.next_back().is_none());
    drop(range);
    assert!(kept
        .iter()
        .flatten()
        .all(|(bytes, wanted)| bytes == *wanted));
    Ok(())
}

fn change<K>(
    txn: &mut kiln::WriteTransaction<K>,
    items: Collection,
    model: &mut Model,
    random: &mut Random,
) -> Result<()> {
    let bounds = random.bounds();
    model.retain(|key, _| !bounds.contains(key));
    txn.delete_range(items, bounds)?;
    for seed in 0..30 {
        let (key, value) = (random.key(), pattern(seed, [0, 40, 5000][random.below(3)]));
        txn.put(items, &key, &value)?;
        model.insert(key, value);
    }
    (0..10).try_for_each(|_| compare(txn, items, model, random))
}

#[test]
fn ranges_match_the_model_in_every_kind_of_transaction() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open_with(&folder, Options::new().in_memory(true))?;
    let (mut model, mut random) = (Model::new(), Random(1));
    for _ in 0..60 {
        let mut txn = db.begin_write()?;
        change(&mut txn, items, &mut model, &mut random)?;
        txn.commit()?;
        db.write_concurrent(|txn| change(txn, items, &mut model, &mut random))?;
        let txn = db.begin_read()?;
        (0..10).try_for_each(|_| compare(&txn, items, &model, &mut random))?;
    }
    Ok(())
}

#[test]
fn each_form_of_range_selects_its_keys() -> Result<()> {
    fn joined<'t>(keys: impl Iterator<Item = Result<kiln::Value<'t>>>) -> String {
        let keys: Vec<_> = keys
            .map(|key| key.unwrap().escape_ascii().to_string())
            .collect();
        keys.join(" ")
    }

    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut txn = db.begin_write()?;
    assert!(txn.first(items)?.is_none());
    for key in [&b"a"[..], b"b", b"b\xff", b"c", b"\xff"] {
        txn.put(items, key, key)?;
    }
    assert_eq!(joined(txn.keys(items, "a".."c")?), r"a b b\xff");
    assert_eq!(joined(txn.keys(items, b"b"..=b"c")?.rev()), r"c b\xff b");
    assert_eq!(joined(txn.keys(items, "c"..)?), r"c \xff");
    assert_eq!(joined(txn.keys(items, .."b")?), "a");
    assert_eq!(joined(txn.keys(items, ..="b")?), "a b");
    assert_eq!(joined(txn.keys(items, Prefix("b"))?), r"b b\xff");
    assert_eq!(joined(txn.keys(items, Prefix(b"b\xff"))?), r"b\xff");
    assert_eq!(joined(txn.keys(items, Prefix([0xff]))?), r"\xff");
    assert_eq!(txn.keys(items, Prefix(""))?.count(), 5);
    assert_eq!(txn.first(items)?.unwrap().1, "a");
    assert_eq!(txn.last(items)?.unwrap().1, [0xff]);
    Ok(())
}

#[test]
fn the_parts_of_a_split_have_similar_sizes() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut txn = db.begin_write()?;
    for number in 0..20_000u32 {
        txn.put(items, number.to_be_bytes(), [0; 50])?;
    }
    assert!(txn.split_range(items, .., 1)?.is_empty());
    let points = txn.split_range(items, .., 4)?;
    assert_eq!(points.len(), 3);
    let second = txn.keys(items, &points[0]..&points[1])?.count();
    assert!((4000..6000).contains(&second), "{second}");
    Ok(())
}
