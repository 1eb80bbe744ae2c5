// SPDX-License-Identifier: Apache-2.0
//! Options, compression, encryption, sharing, backups, the check and statistics.

use crate::*;
use kiln::{BackupInfo, BackupOptions, Secret};
use std::os::unix::fs::FileExt;

fn fill(db: &Database, items: Collection) -> Result<()> {
    let mut txn = db.begin_write()?;
    for number in 0..5000u32 {
        txn.put(items, number.to_be_bytes(), pattern(number, 300))?;
    }
    txn.commit()
}

fn data_file_find(folder: &Folder, text: &[u8]) -> Option<usize> {
    let bytes = fs::read(folder.join("db/data.kdb")).unwrap();
    bytes.windows(text.len()).position(|window| window == text)
}

#[test]
fn options_reach_the_library() -> Result<()> {
    let folder = Folder::new();
    let options = Options::new().page_size(8192).log_dir(folder.join("log"));
    let (db, items) = open_with(&folder, options)?;
    assert_eq!(db.stats()?.page_bytes, 8192);
    assert!(fs::read_dir(folder.join("log"))?.count() > 0);

    let secondary = Options::new().secondary(true).open(folder.join("db"))?;
    put(&db, items, "a", "1")?;
    db.checkpoint()?;
    secondary.refresh()?;
    assert_eq!(secondary.begin_read()?.collections()?.len(), 1);
    db.close()?;

    let again = Options::new().create_new(true).open(folder.join("db"));
    assert_eq!(kind_of(again), ErrorKind::Exists);
    let db = Options::new().read_only(true).open(folder.join("db"))?;
    assert_eq!(kind_of(db.begin_write()), ErrorKind::ReadOnly);
    assert_eq!(
        kind_of(db.write_async(|_| Ok(())).wait()),
        ErrorKind::ReadOnly
    );
    Ok(())
}

#[test]
fn compression_shrinks_the_values() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    fill(&db, items)?;
    let mut txn = db.begin_write()?;
    assert_eq!(txn.compression_stats(items)?, None);
    let stats = txn.collection_stats(items)?;
    assert_eq!((stats.keys, stats.value_bytes), (5000, 5000 * 300));
    txn.set_compression(items, true)?;
    txn.commit()?;
    db.wait_for_tasks()?;
    let stats = db.begin_read()?.compression_stats(items)?.unwrap();
    assert!(stats.stored_bytes < stats.plain_bytes / 2, "{stats:?}");
    Ok(())
}

#[test]
fn each_kind_of_secret_opens_an_encrypted_database() -> Result<()> {
    let folder = Folder::new();
    let with = |secret| open_with(&folder, Options::new().secret(secret));
    let (db, items) = with(Secret::key(&[7; 32]))?;
    put(&db, items, "a", "confidential")?;
    db.close()?;
    assert_eq!(data_file_find(&folder, b"confidential"), None);
    assert_eq!(kind_of(open(&folder)), ErrorKind::BadSecret);
    assert_eq!(kind_of(with(Secret::key(&[8; 32]))), ErrorKind::BadSecret);

    fs::write(folder.join("key"), [7; 32])?;
    let passphrase = Secret::passphrase("open sesame");
    assert_eq!(format!("{passphrase:?}"), "Secret { .. }");
    with(Secret::key_file(folder.join("key")))?
        .0
        .change_secret(&passphrase)?;
    let (db, items) = with(passphrase)?;
    assert_eq!(get(&db, items, "a")?.unwrap(), "confidential");
    Ok(())
}

#[test]
fn two_processes_share_a_database() -> Result<()> {
    let shared = Options::new().shared(true);
    if let Some(folder) = parent_folder() {
        let (db, items) = open_with(folder, shared)?;
        let question = get(&db, items, "question")?.unwrap();
        return db
            .write_async(move |txn| txn.put(items, "answer", question + "!"))
            .wait();
    }
    let folder = Folder::new();
    let (db, items) = open_with(&folder, shared)?;
    put(&db, items, "question", "there")?;
    assert_succeeds(&mut child(
        &folder,
        "storage::two_processes_share_a_database",
    ));
    assert_eq!(get(&db, items, "answer")?.unwrap(), "there!");
    Ok(())
}

#[test]
fn a_chain_of_encrypted_backups_restores() -> Result<()> {
    let folder = Folder::new();
    let secret = Secret::key(&[7; 32]);
    let options = Options::new().secret(secret.clone());
    let (db, items) = open_with(&folder, options.clone())?;
    fill(&db, items)?;
    let files = [folder.join("full"), folder.join("changes")];
    let full = db.backup(&files[0], BackupOptions::new())?;
    assert_eq!(
        kind_of(db.backup(&files[0], BackupOptions::new())),
        ErrorKind::Exists
    );
    put(&db, items, "later", "1")?;
    let since = BackupOptions::new().since(BackupInfo::read(&files[0])?);
    let changes = db.backup_to(fs::File::create(&files[1])?, since)?;
    assert!(changes.transaction_id() > full.transaction_id());
    assert!(files[1].metadata()?.len() < files[0].metadata()?.len() / 4);

    let copy = Folder::new();
    let without_secret = kiln::restore(copy.join("db"), &files, None);
    assert_eq!(kind_of(without_secret), ErrorKind::BadSecret);
    kiln::restore(copy.join("db"), &files, Some(&secret))?;
    let (db, items) = open_with(&copy, options)?;
    assert_eq!(db.begin_read()?.len(items)?, 5001);
    db.check()
}

#[test]
fn erasing_removes_deleted_values() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    put(&db, items, "a", "confidential")?;
    db.checkpoint()?;
    assert!(data_file_find(&folder, b"confidential").is_some());
    put(&db, items, "a", "public")?;
    db.settle()?;
    db.erase()?;
    assert_eq!(data_file_find(&folder, b"confidential"), None);
    Ok(())
}

#[test]
fn damage_fails_the_check_and_ends_a_range() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    fill(&db, items)?;
    db.close()?;
    let offset = data_file_find(&folder, b"<value 2500 ").unwrap();
    let file = fs::OpenOptions::new()
        .write(true)
        .open(folder.join("db/data.kdb"))?;
    file.write_all_at(b"damage", offset as u64)?;

    let (db, items) = open(&folder)?;
    let error = db.check().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    assert!(error.to_string().lines().count() > 1, "{error}");
    let txn = db.begin_read()?;
    let mut range = txn.iter(items)?;
    assert_eq!(
        kind_of(range.find(Result::is_err).unwrap()),
        ErrorKind::Corrupt
    );
    assert!(range.next().is_none());
    Ok(())
}
