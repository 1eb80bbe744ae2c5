// SPDX-License-Identifier: Apache-2.0
//! A value stays intact while the program keeps it, whatever else its transaction reads.

use crate::*;
use kiln::{Secret, Transaction};

const COUNT: u32 = 3000;

fn value_of(number: u32) -> Vec<u8> {
    pattern(number, if number % 8 == 0 { 20_000 } else { 900 })
}

/// Reads more than the cache holds, in every way.
fn churn(txn: &Transaction, items: Collection) -> Result<()> {
    let keys: Vec<_> = (0..COUNT).map(u32::to_be_bytes).collect();
    for (number, key) in (0..).zip(&keys) {
        assert_eq!(txn.get(items, key)?.unwrap(), value_of(number));
    }
    assert_eq!(txn.get_many(items, &keys)?.len(), keys.len());
    assert_eq!(txn.iter(items)?.map(Result::unwrap).count(), keys.len());
    txn.collections()?;
    let stats = txn
        .collection_stats(items)
        .and(txn.compression_stats(items));
    assert!(stats.is_ok() || kind_of(stats) == ErrorKind::Unsupported); // if it is concurrent
    txn.split_range(items, .., 8)?;
    Ok(())
}

fn keep_during_churn(txn: &Transaction, items: Collection) -> Result<()> {
    for number in [1000u32, 1001] {
        let key = number.to_be_bytes();
        let got = txn.get(items, key)?.unwrap();
        let mut range = txn.range(items, key..)?;
        let (scanned_key, scanned) = range.next().unwrap()?;
        assert_eq!(range.count() as u32, COUNT - number - 1);
        churn(txn, items)?;
        assert_eq!(scanned_key, key);
        assert!(got == value_of(number) && scanned == got);
    }
    Ok(())
}

/// An item can keep its cursor, and a cursor pins a page.
fn keep_an_item_of_many_ranges(txn: &Transaction, items: Collection) -> Result<()> {
    let mut kept = Vec::new();
    for number in 0..COUNT {
        kept.push(txn.range(items, number.to_be_bytes()..)?.next().unwrap()?.1);
    }
    assert!((0..)
        .zip(kept)
        .all(|(number, value)| value == value_of(number)));
    Ok(())
}

/// It runs in a child, because the cache belongs to the process.
fn keep_values(test: &str, options: Options, is_compressed: bool) -> Result<()> {
    let folder = match parent_folder() {
        Some(folder) => folder,
        None => {
            assert_succeeds(&mut child(&Folder::new(), test));
            return Ok(());
        }
    };
    kiln::set_cache_limit(4 << 20)?;
    let (db, items) = open_with(folder, options)?;
    let mut txn = db.begin_write()?;
    txn.set_compression(items, is_compressed)?;
    for number in 0..COUNT {
        txn.put(items, number.to_be_bytes(), value_of(number))?;
    }
    keep_during_churn(&txn, items)?;
    txn.commit()?;
    keep_during_churn(&*db.begin_concurrent()?, items)?;
    let txn = db.begin_read()?;
    keep_during_churn(&txn, items)?;
    keep_an_item_of_many_ranges(&txn, items)?;
    assert!(is_compressed || db.stats()?.cache_evictions > 0);
    assert!(db.stats()?.cache_used_bytes <= 4 << 20);
    Ok(())
}

#[test]
fn plain_values() -> Result<()> {
    keep_values("borrowing::plain_values", Options::new(), false)
}

#[test]
fn compressed_values() -> Result<()> {
    keep_values("borrowing::compressed_values", Options::new(), true)
}

#[test]
fn encrypted_values() -> Result<()> {
    let options = Options::new().secret(Secret::key(&[7; 32]));
    keep_values("borrowing::encrypted_values", options, false)
}

#[test]
fn values_that_are_dropped_in_turn_are_not_copied() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "a", "1")?;
    put(&db, items, "b", "2")?;
    let txn = db.begin_read()?;
    let in_cache = txn.get(items, "b")?.unwrap().as_ptr();
    let scanned = txn.iter(items)?.map(|entry| entry.unwrap().1.as_ptr());
    assert_eq!(scanned.collect::<Vec<_>>()[1], in_cache);
    let kept = txn.get(items, "b")?.unwrap();
    assert_eq!(kept.as_ptr(), in_cache);
    assert_ne!(txn.get(items, "b")?.unwrap().as_ptr(), in_cache);
    Ok(())
}
