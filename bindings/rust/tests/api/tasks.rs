// SPDX-License-Identifier: Apache-2.0
//! Commits as futures, with tokio and without a runtime.

use crate::*;
use kiln::Error;
use std::error::Error as _;
use std::future::Future;
use std::os::unix::process::ExitStatusExt;
use std::panic::{catch_unwind, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::{mpsc, Arc};
use std::task::{Context, Wake, Waker};
use tokio::runtime::Builder;

const TASKS: u32 = 50_000;

fn thread_count() -> usize {
    fs::read_dir("/proc/self/task").unwrap().count()
}

async fn commit_one(db: Database, items: Collection, number: u32) -> Result<usize> {
    let key = number.to_be_bytes();
    if number % 10 == 0 {
        let mut txn = db.begin_concurrent()?;
        txn.put(items, key, key)?;
        tokio::task::yield_now().await;
        txn.commit_async().await?;
    } else {
        db.write_async(move |txn| txn.put(items, key, key)).await?;
    }
    Ok(if number % 100 == 0 { thread_count() } else { 0 })
}

/// Commits in all tasks, reports, and dies without closing the database.
fn commit_and_die(folder: &Folder) -> Result<()> {
    let (db, items) = open(folder)?;
    let runtime = Builder::new_multi_thread().worker_threads(4).build()?;
    let spawn = |number| runtime.spawn(commit_one(db.clone(), items, number));
    let tasks: Vec<_> = (0..TASKS).map(spawn).collect();
    let mut threads = 0;
    for task in tasks {
        threads = threads.max(runtime.block_on(task).unwrap()?);
    }
    fs::write(
        folder.join("report"),
        format!("{threads} {}", db.stats()?.rfl_syncs),
    )?;
    let kill = format!("kill -KILL {}", process::id());
    Command::new("sh").args(["-c", &kill]).status()?;
    unreachable!()
}

#[test]
fn fifty_thousand_tasks_commit_on_few_threads() -> Result<()> {
    if let Some(folder) = parent_folder() {
        return commit_and_die(folder);
    }
    let folder = Folder::new();
    let output = child(&folder, "tasks::fifty_thousand_tasks_commit_on_few_threads").output()?;
    assert_eq!(output.status.signal(), Some(9), "{output:?}");
    let report = fs::read_to_string(folder.join("report"))?;
    let (threads, syncs) = report.split_once(' ').unwrap();
    println!("{TASKS} tasks: at most {threads} threads, {syncs} syncs");
    assert!(threads.parse::<u32>().unwrap() < 50);
    assert!(syncs.parse::<u32>().unwrap() < TASKS);

    let (db, items) = open(&folder)?;
    let txn = db.begin_read()?;
    let values = txn.iter(items)?.map(|entry| entry.unwrap().1);
    assert!(values.eq((0..TASKS).map(u32::to_be_bytes)));
    Ok(())
}

#[test]
fn a_task_waits_for_the_lock_without_blocking_its_thread() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let (release, released) = mpsc::channel();
    let holder = db.write_async(move |txn| {
        released.recv().unwrap();
        txn.put(items, "order", "first")
    });
    let mut concurrent = db.begin_concurrent()?;
    concurrent.put(items, "concurrent", "1")?;
    Builder::new_current_thread().build()?.block_on(async {
        let second = concurrent.commit_async();
        let third = db.write_async(move |txn| txn.get(items, "order"));
        tokio::spawn(async move { release.send(()) }); // runs only while this task is suspended
        assert_eq!(third.await?.unwrap(), b"first");
        holder.await.and(second.await)
    })?;
    assert!(get(&db, items, "concurrent")?.is_some());
    Ok(())
}

#[test]
fn a_closure_that_fails_or_panics_rolls_back() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    let failing = db.write_async(move |txn| {
        txn.put(items, "failed", "1")?;
        "x".parse::<u8>().map_err(Error::canceled)
    });
    let panicking = db.write_async(move |txn| -> Result<()> {
        txn.put(items, "panicked", "1")?;
        panic!("in the closure")
    });
    let error = failing.wait().unwrap_err();
    assert!(error.source().unwrap().is::<std::num::ParseIntError>());
    let panic = catch_unwind(AssertUnwindSafe(|| panicking.wait())).unwrap_err();
    assert_eq!(panic.downcast_ref(), Some(&"in the closure"));
    assert_eq!(db.write_async(move |txn| txn.len(items)).wait()?, 0);
    Ok(())
}

#[test]
fn commits_outlive_their_future_and_their_database() -> Result<()> {
    let folder = Folder::new();
    let (db, items) = open(&folder)?;
    drop(db.write_async(move |txn| txn.put(items, "dropped", "1")));
    db.write_async(|_| Ok(())).wait()?;
    let mut txn = db.begin_write()?;
    txn.put(items, "closed", "1")?;
    let commit = txn.commit_async();
    db.close()?;
    commit.wait()?;

    let (db, items) = open(&folder)?;
    let last_handle = db.write_async(move |txn| txn.len(items));
    drop(db);
    assert_eq!(last_handle.wait()?, 2);
    open(&folder).map(drop)
}

#[test]
fn a_waker_that_panics_delays_no_other_commit() -> Result<()> {
    struct Panics;

    impl Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("in the waker")
        }
    }

    let folder = Folder::new();
    let (db, _) = open(&folder)?;
    let (release, released) = mpsc::channel::<()>();
    let mut first = db.write_async(move |_| released.recv().map_err(Error::canceled));
    let second = db.write_async(|_| Ok(()));
    let waker = Waker::from(Arc::new(Panics));
    let mut poll = || Pin::new(&mut first).poll(&mut Context::from_waker(&waker));
    assert!(poll().is_pending());
    release.send(()).unwrap();
    second.wait()?;
    assert!(matches!(poll(), std::task::Poll::Ready(Ok(()))));
    assert_eq!(kind_of(first.wait()), ErrorKind::State);
    Ok(())
}
