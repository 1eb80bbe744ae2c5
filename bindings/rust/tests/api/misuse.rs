// SPDX-License-Identifier: Apache-2.0
//! Misuse that compiles gives an error. `tests/bindings/rust_rejected.rs` has the rest.

use crate::*;
use kiln::{BackupOptions, Error, Secret, KEY_MAX};
use std::{error::Error as _, io, mem};

#[test]
fn a_close_leaves_other_handles_working() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    assert_eq!(kind_of(db.clone().close()), ErrorKind::State);
    let mut txn = db.begin_write()?;
    assert_eq!(kind_of(db.close()), ErrorKind::State);
    txn.put(items, "late", "1")?;
    assert_eq!(kind_of(open(&folder)), ErrorKind::InUse);
    txn.commit()?;
    let (db, items) = open(&folder)?;
    assert_eq!(get(&db, items, "late")?.unwrap(), "1");
    Ok(())
}

#[test]
fn a_collection_of_another_database_is_refused() -> Result<()> {
    let folders = [Folder::new(), Folder::new()];
    let ((db, _), (_, foreign)) = (open(&folders[0])?, open(&folders[1])?);
    assert_eq!(kind_of(put(&db, foreign, "a", "1")), ErrorKind::Invalid);
    assert_eq!(kind_of(get(&db, foreign, "a")), ErrorKind::Invalid);
    Ok(())
}

#[test]
fn a_collection_that_is_gone_does_not_read_as_empty() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut reader = db.begin_read()?;
    assert!(reader.get(items, "a")?.is_none());
    let mut txn = db.begin_write()?;
    let mut undone = items;
    let failed = txn.savepoint(|txn| -> Result<()> {
        undone = txn.create_collection("undone")?;
        Err(Error::canceled("no"))
    });
    assert!(failed.is_err());
    assert_eq!(kind_of(txn.get(undone, "a")), ErrorKind::NotFound);
    assert_eq!(txn.get(items, "a")?, None);
    txn.drop_collection(items)?;
    assert_eq!(kind_of(txn.get(items, "a")), ErrorKind::NotFound);
    assert_eq!(kind_of(txn.delete(items, "a")), ErrorKind::NotFound);
    txn.commit()?;
    reader.renew()?;
    assert_eq!(kind_of(reader.get(items, "a")), ErrorKind::NotFound);
    assert_eq!(kind_of(reader.value_size(items, "a")), ErrorKind::NotFound);
    assert_eq!(kind_of(reader.get_many(items, &["a"])), ErrorKind::NotFound);
    assert_eq!(kind_of(reader.iter(items)), ErrorKind::NotFound);
    Ok(())
}

#[test]
fn a_thread_that_holds_the_writer_lock_cannot_wait_for_it() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let mut concurrent = db.begin_concurrent()?;
    concurrent.put(items, "a", "1")?;
    put(&db, items, "committed", "1")?;
    let mut txn = db.begin_write()?;
    txn.put(items, "b", "1")?;
    for result in [
        db.begin_write().map(drop),
        concurrent.commit(),
        db.begin_concurrent()?.commit_async().wait(),
        db.write_async(|_| Ok(())).wait(),
        db.compact(),
        db.erase(),
        db.settle(),
        db.wait_for_tasks(),
    ] {
        assert_eq!(kind_of(result), ErrorKind::State);
    }
    db.checkpoint()?;
    db.check()?;
    db.backup_to(io::sink(), BackupOptions::new())?;
    txn.commit()?;
    db.compact()
}

#[test]
fn forgotten_handles_only_leak() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "a", "1")?;
    let mut reader = db.begin_read()?;
    let mut txn = db.begin_write()?;
    for txn in [&*reader, &*txn] {
        mem::forget((txn.get(items, "a"), txn.first(items), txn.iter(items)));
    }
    txn.put(items, "a", "2")?;
    mem::forget(txn.commit_async());
    put(&db, items, "b", "1")?;
    reader.renew()?;
    assert_eq!(reader.get(items, "a")?.unwrap(), "2");
    drop(reader);
    db.close()?;

    let (db, _) = open_with(&folder, Options::new().in_memory(true))?;
    mem::forget(db.begin_write()?);
    assert_eq!(kind_of(db.begin_write()), ErrorKind::State);
    assert_eq!(kind_of(db.close()), ErrorKind::State);
    Ok(())
}

#[test]
fn swapping_a_transaction_inside_its_savepoint_is_an_error() -> Result<()> {
    let folder = Folder::new();
    let (db, _) = open(&folder)?;
    let (mut txn, mut other) = (db.begin_concurrent()?, db.begin_concurrent()?);
    let swapped = txn.savepoint(|txn| {
        mem::swap(txn, &mut other);
        Ok(())
    });
    assert_eq!(kind_of(swapped), ErrorKind::State);
    Ok(())
}

#[test]
fn bad_arguments_leave_the_transaction_usable() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let long = vec![1; KEY_MAX + 1];
    let mut txn = db.begin_write()?;
    for (kind, result) in [
        (ErrorKind::Invalid, txn.put(items, "", "1")),
        (ErrorKind::TooBig, txn.put(items, &long, "1")),
        (ErrorKind::TooBig, txn.get(items, &long).map(drop)),
        (ErrorKind::TooBig, txn.get_many(items, &[&long]).map(drop)),
        (
            ErrorKind::TooBig,
            txn.put_from(items, "a", 1 << 32, io::repeat(0)),
        ),
        (ErrorKind::Invalid, txn.range(items, ..=&long).map(drop)),
        (ErrorKind::Invalid, txn.delete_range(items, &long..)),
        (ErrorKind::Invalid, txn.create_collection("").map(drop)),
        (ErrorKind::Invalid, txn.create_collection("a\0b").map(drop)),
    ] {
        assert_eq!(kind_of(result), kind);
    }
    txn.put(items, "a", "1")?;
    txn.commit()
}

#[test]
fn a_failed_open_names_its_cause() {
    let folder = Folder::new();
    let missing = Database::open(folder.join("missing")).unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::NotFound);
    assert!(missing.to_string().contains("missing") && missing.source().is_none());
    assert_eq!(io::Error::from(missing).kind(), io::ErrorKind::NotFound);
    fs::write(folder.join("file"), "").unwrap();
    let below_a_file = Database::create(folder.join("file/db")).unwrap_err();
    assert!(below_a_file.raw_os_error().is_some(), "{below_a_file}");
    assert_eq!(kind_of(Database::create("a\0b")), ErrorKind::Invalid);
    for options in [
        Options::new().page_size(1000),
        Options::new().secret(Secret::passphrase("a\0b")),
    ] {
        assert_eq!(kind_of(open_with(&folder, options)), ErrorKind::Invalid);
    }
}
