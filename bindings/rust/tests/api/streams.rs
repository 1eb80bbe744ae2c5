// SPDX-License-Identifier: Apache-2.0
//! Large values, and the program's readers and writers inside calls of kiln.

use crate::*;
use kiln::BackupOptions;
use std::error::Error as _;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::panic::{catch_unwind, AssertUnwindSafe};

struct Panics;

impl Read for Panics {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        panic!("in read")
    }
}

impl Write for Panics {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        panic!("in write")
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_value_too_large_to_lend_is_read_in_every_way() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let huge = pattern(1, 17 << 20);
    let mut txn = db.begin_write()?;
    txn.put_from(items, "huge", huge.len() as u64, &huge[..])?;
    txn.put_from(items, "small", 2, &b"123"[..])?;
    txn.put_from(items, "void", 0, Panics)?;
    assert!(txn.get(items, "huge")?.unwrap() == huge);
    txn.commit()?;

    let txn = db.begin_read()?;
    assert!(txn.get(items, "huge")?.unwrap() == huge);
    assert!(txn.get_many(items, &["small", "huge"])?[1].as_ref() == Some(&huge));
    let sizes = txn.iter(items)?.map(|entry| entry.unwrap().1.len());
    assert_eq!(sizes.collect::<Vec<_>>(), [huge.len(), 2, 0]);
    let mut reader = txn.value_reader(items, "huge")?.unwrap();
    let mut streamed = Vec::new();
    reader.read_to_end(&mut streamed)?;
    assert!(streamed == huge && reader.size() == huge.len() as u64);
    Ok(())
}

#[test]
fn a_reader_seeks() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "digits", "0123456789")?;
    let txn = db.begin_read()?;
    assert!(txn.value_reader(items, "absent")?.is_none());
    let mut reader = txn.value_reader(items, "digits")?.unwrap();
    for (target, expected) in [
        (SeekFrom::End(-2), "89"),
        (SeekFrom::Current(-5), "56789"),
        (SeekFrom::Start(u64::MAX), ""),
    ] {
        let mut text = String::new();
        reader.seek(target)?;
        reader.read_to_string(&mut text)?;
        assert_eq!(text, expected);
    }
    assert!(reader.seek(SeekFrom::End(-11)).is_err());
    Ok(())
}

fn break_sources<K>(mut txn: kiln::WriteTransaction<K>, items: Collection) -> Result<()> {
    txn.put(items, "a", "old")?;
    for size in [10, 3 << 20] {
        let half = || io::repeat(1).take(size / 2);
        let error = txn.put_from(items, "a", size, half()).unwrap_err();
        let source = error.source().unwrap().downcast_ref::<io::Error>();
        assert_eq!(source.unwrap().kind(), io::ErrorKind::UnexpectedEof);
        let panicking = || txn.put_from(items, "a", size, half().chain(Panics));
        let panic = catch_unwind(AssertUnwindSafe(panicking)).unwrap_err();
        assert_eq!(panic.downcast_ref(), Some(&"in read"));
    }
    assert_eq!(txn.get(items, "a")?.unwrap(), b"old");
    txn.commit()
}

#[test]
fn a_source_that_fails_or_panics_changes_nothing() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    break_sources(db.begin_write()?, items)?;
    break_sources(db.begin_concurrent()?, items)?;
    db.check()?;
    db.close()
}

#[test]
fn a_backup_survives_its_destination() -> Result<()> {
    let folder = Folder::new();
    let (db, _) = open(&folder)?;
    let options = BackupOptions::new().compression(1);
    let full = fs::OpenOptions::new().write(true).open("/dev/full")?;
    let error = db.backup_to(full, options).unwrap_err();
    assert_eq!(
        (error.kind(), error.raw_os_error()),
        (ErrorKind::Io, Some(28))
    );
    let panic = catch_unwind(AssertUnwindSafe(|| db.backup_to(Panics, options))).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"in write"));
    db.backup_to(io::sink(), options)?;
    db.close()
}
