// SPDX-License-Identifier: Apache-2.0
//! Transactions of each kind, collections and batches.

use crate::*;
use kiln::{Durability, Error, WriteOptions};
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::{thread, time::Duration};

#[test]
fn puts_gets_and_deletes_survive_reopening() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut txn = db.begin_write()?;
    txn.put(items, "a", "1")?;
    txn.put(items, "empty", "")?;
    assert!(txn.put_if_absent(items, "b", "2")?);
    assert!(!txn.put_if_absent(items, "b", "3")?);
    assert!(txn.delete(items, "a")?);
    assert!(!txn.delete(items, "a")?);
    assert_eq!(txn.get(items, "b")?.unwrap(), b"2");
    txn.commit()?;
    db.close()?;

    let (db, items) = open(&folder)?;
    assert_eq!(get(&db, items, "a")?, None);
    assert_eq!(get(&db, items, "b")?.unwrap(), "2");
    assert_eq!(get(&db, items, "empty")?.unwrap(), "");
    assert_eq!(db.begin_read()?.len(items)?, 2);
    Ok(())
}

#[test]
fn a_drop_an_abort_and_a_panic_roll_back() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    db.begin_write()?.put(items, "dropped", "1")?;
    db.begin_concurrent()?.put(items, "concurrent", "1")?;
    let mut txn = db.begin_write()?;
    txn.put(items, "aborted", "1")?;
    txn.abort()?;
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        let mut txn = db.begin_write().unwrap();
        txn.put(items, "panicked", "1").unwrap();
        panic!("on purpose");
    }));
    assert!(panicked.is_err());
    assert!(db.begin_write()?.is_empty(items)?);
    Ok(())
}

#[test]
fn readers_and_their_clones_keep_their_snapshot() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "a", "old")?;
    let mut reader = db.begin_read()?;
    put(&db, items, "a", "new")?;
    let clone = reader.try_clone()?;
    assert_eq!(clone.id(), reader.id());
    reader.renew()?;
    assert!(reader.id() > clone.id());
    assert_eq!(reader.get(items, "a")?.unwrap(), "new");
    let other = thread::spawn(move || clone.get(items, "a").unwrap().unwrap().into_vec());
    assert_eq!(other.join().unwrap(), b"old");
    Ok(())
}

#[test]
fn a_reader_that_never_waits_needs_the_cache() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "large", pattern(1, 1 << 20))?;
    db.close()?;
    let (db, items) = open(&folder)?;
    let txn = db.begin_read_nowait()?;
    assert_eq!(kind_of(txn.get(items, "large")), ErrorKind::WouldBlock);
    get(&db, items, "large")?;
    assert_eq!(txn.get(items, "large")?.unwrap().len(), 1 << 20);
    Ok(())
}

#[test]
fn collections_are_listed_renamed_cleared_and_dropped() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut txn = db.begin_write()?;
    let other = txn.create_collection("other")?;
    txn.put(other, "a", "1")?;
    let taken = txn.rename_collection(other, "items");
    assert_eq!(kind_of(taken), ErrorKind::Exists);
    let longest = "n".repeat(255);
    txn.rename_collection(other, &longest)?;
    assert_eq!(txn.open_collection("other")?, None);
    assert_eq!(
        txn.collections()?,
        [("items".into(), items), (longest, other)]
    );
    assert!(!txn.is_empty(other)?);
    txn.clear(other)?;
    assert!(txn.is_empty(other)?);
    txn.drop_collection(other)?;
    assert_eq!(txn.collections()?.len(), 1);
    Ok(())
}

#[test]
fn batches_keep_the_order_of_their_keys() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut txn = db.begin_write()?;
    txn.put_many(items, &[("c", "3"), ("a", "1"), ("e", ""), ("c", "4")])?;
    let values = txn.get_many(items, &["c", "b", "e", "a"])?;
    assert_eq!(
        values,
        [Some("4"), None, Some(""), Some("1")].map(|v| v.map(Vec::from))
    );
    assert_eq!(txn.delete_many(items, &["a", "b", "c"])?, 2);
    assert!(txn.get_many::<&str>(items, &[])?.is_empty());
    assert_eq!(txn.len(items)?, 1);
    Ok(())
}

#[test]
fn a_savepoint_undoes_only_its_own_changes() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut txn = db.begin_write()?;
    txn.savepoint(|txn| {
        txn.put(items, "kept", "1")?;
        let inner = txn.savepoint(|txn| -> Result<()> {
            txn.put(items, "failed", "1")?;
            Err(Error::canceled("no"))
        });
        assert_eq!(kind_of(inner), ErrorKind::Canceled);
        Ok(())
    })?;
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        txn.savepoint(|txn| -> Result<()> {
            txn.put(items, "panicked", "1")?;
            panic!("on purpose")
        })
    }));
    assert!(panicked.is_err());
    txn.commit()?;
    assert_eq!(db.begin_read()?.len(items)?, 1);
    assert!(get(&db, items, "kept")?.is_some());
    Ok(())
}

#[test]
fn concurrent_transactions_conflict_on_keys_and_ranges() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "a", "1")?;
    put(&db, items, "c", "1")?;
    let [mut getter, mut scanner, mut blind] = [(); 3].map(|()| db.begin_concurrent().unwrap());
    assert_eq!(getter.get(items, "b")?, None);
    assert_eq!(
        scanner.keys(items, ..)?.collect::<Result<Vec<_>>>()?,
        ["a", "c"]
    );
    for txn in [&mut getter, &mut scanner, &mut blind] {
        txn.put(items, "result", "1")?;
    }
    assert_eq!(
        kind_of(blind.create_collection("x")),
        ErrorKind::Unsupported
    );
    put(&db, items, "b", "1")?;
    assert_eq!(kind_of(getter.commit()), ErrorKind::Conflict);
    assert_eq!(kind_of(scanner.commit_async().wait()), ErrorKind::Conflict);
    blind.commit()
}

#[test]
fn write_concurrent_takes_the_lock_after_three_conflicts() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut attempts = 0;
    let last_rival = db.write_concurrent(|txn| {
        attempts += 1;
        txn.get(items, "rival")?;
        txn.put(items, "attempts", attempts.to_string())?;
        Ok(put(&db, items, "rival", attempts.to_string()))
    })?;
    assert_eq!(kind_of(last_rival), ErrorKind::State);
    assert_eq!(get(&db, items, "attempts")?.unwrap(), "4");
    Ok(())
}

#[test]
fn a_writer_times_out() -> Result<()> {
    let folder = Folder::new();
    let options = Options::new().write_timeout(Duration::ZERO);
    let (db, _) = open_with(&folder, options)?;
    let _holder = db.begin_write()?;
    let kinds = thread::spawn(move || {
        let at_once = WriteOptions::new().timeout(Duration::ZERO);
        [db.begin_write(), db.begin_write_with(at_once)].map(kind_of)
    });
    assert_eq!(kinds.join().unwrap(), [ErrorKind::Timeout; 2]);
    Ok(())
}

#[test]
fn durability_decides_whether_a_commit_syncs() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open_with(&folder, Options::new().durability(Durability::Os))?;
    let syncs_of_commits = |options| -> Result<u64> {
        let before = db.stats()?.rfl_syncs;
        for number in 0..20u8 {
            let mut txn = db.begin_write_with(options)?;
            txn.put(items, "a", [number])?;
            txn.commit()?;
        }
        Ok(db.stats()?.rfl_syncs - before)
    };
    assert!(syncs_of_commits(WriteOptions::new())? < 20);
    assert!(syncs_of_commits(WriteOptions::new().durability(Durability::Full))? >= 20);
    Ok(())
}
