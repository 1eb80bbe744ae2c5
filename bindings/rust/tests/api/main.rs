// SPDX-License-Identifier: Apache-2.0
//! The tests of the public interface, as one program because each link takes a second.

mod borrowing;
mod misuse;
mod ranges;
mod storage;
mod streams;
mod tasks;
mod transactions;

use kiln::{Collection, Database, ErrorKind, Options, Result};
use std::path::PathBuf;
use std::process::{self, Command};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{env, fmt::Debug, fs};

/// A temporary directory.
struct Folder(PathBuf);

impl Folder {
    fn new() -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let path = env::temp_dir().join(format!("kiln-rust-{}-{number}", process::id()));
        fs::create_dir(&path).unwrap();
        Folder(path)
    }

    fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Opens or creates the database `db` of a folder, with the collection `items`.
fn open_with(folder: &Folder, options: Options) -> Result<(Database, Collection)> {
    let db = options.create(true).open(folder.join("db"))?;
    let mut txn = db.begin_write()?;
    let items = txn.create_collection("items")?;
    txn.commit()?;
    Ok((db, items))
}

fn open(folder: &Folder) -> Result<(Database, Collection)> {
    open_with(folder, Options::new())
}

fn put(db: &Database, items: Collection, key: &str, value: impl AsRef<[u8]>) -> Result<()> {
    let mut txn = db.begin_write()?;
    txn.put(items, key, value)?;
    txn.commit()
}

fn get(db: &Database, items: Collection, key: &str) -> Result<Option<String>> {
    let txn = db.begin_read()?;
    let value = txn.get(items, key)?;
    Ok(value.map(|bytes| String::from_utf8(bytes.into_vec()).unwrap()))
}

#[track_caller]
fn kind_of(result: Result<impl Debug>) -> ErrorKind {
    result.unwrap_err().kind()
}

/// Bytes that depend on the seed and on their offset.
fn pattern(seed: u32, size: usize) -> Vec<u8> {
    let mut bytes = format!("<value {seed} of {size} bytes>").repeat(size / 16 + 1);
    bytes.truncate(size);
    bytes.into_bytes()
}

/// Returns a command that runs a test in a process of its own.
/// There `parent_folder` returns the folder.
fn child(folder: &Folder, test: &str) -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", test, "--nocapture"]);
    command.env("KILN_TEST_FOLDER", &folder.0);
    command
}

fn parent_folder() -> Option<&'static Folder> {
    let folder = Folder(env::var_os("KILN_TEST_FOLDER")?.into());
    Some(Box::leak(Box::new(folder)))
}

#[track_caller]
fn assert_succeeds(command: &mut Command) {
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {errors}", output.status);
    assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"));
}

#[test]
fn versions_agree() {
    assert_eq!(kiln::version(), env!("CARGO_PKG_VERSION"));
}
