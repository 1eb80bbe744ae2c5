// SPDX-License-Identifier: Apache-2.0
//! Commits as futures.
//!
//! Two threads of each database do all the blocking, however many tasks wait:
//!
//! ```text
//! task --closure--> writer --receipt--> waiter --result--> task
//!                   takes the lock,     waits for the sync,
//!                   starts the commit   which commits share
//! ```
//!
//! No task ever holds the writer lock, so a task that is suspended or dropped delays no other.

use crate::error::{check, Error, ErrorKind, Result};
use crate::worker::{lock, Worker};
use crate::{convert::FOREVER, sys};
use crate::{ConcurrentTransaction, Database, WriteOptions, WriteTransaction};
use std::future::Future;
use std::panic::{catch_unwind, resume_unwind, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::{fmt, mem, ptr, thread};

/// A commit in progress. This future works with any executor.
///
/// It is ready when the commit has its durability and readers see it. Until then a crash may lose
/// the commit, so acknowledge it only afterwards. Dropping the future does not cancel the commit.
#[must_use = "a commit can still fail, so await its result"]
pub struct Commit<T = ()>(Arc<Mutex<State<T>>>);

enum State<T> {
    Waiting(Option<Waker>),
    /// With the result, or the panic of the program's closure.
    Ready(thread::Result<Result<T>>),
    Taken,
}

impl<T> Future for Commit<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let waiting = State::Waiting(Some(context.waker().clone()));
        let mut state = lock(&self.0);
        let next = match *state {
            State::Waiting(_) => waiting,
            _ => State::Taken,
        };
        let previous = mem::replace(&mut *state, next);
        drop(state);
        match previous {
            State::Waiting(_) => Poll::Pending,
            State::Ready(Ok(result)) => Poll::Ready(result),
            State::Ready(Err(panic)) => resume_unwind(panic),
            State::Taken => {
                let message = "cannot poll the commit: it has returned its result already";
                Poll::Ready(Err(Error::new(ErrorKind::State, message)))
            }
        }
    }
}

impl<T> Commit<T> {
    /// Blocks the thread until the result is known.
    pub fn wait(mut self) -> Result<T> {
        struct Unpark(thread::Thread);

        impl Wake for Unpark {
            fn wake(self: Arc<Self>) {
                self.0.unpark();
            }
        }

        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            match Pin::new(&mut self).poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => return result,
                Poll::Pending => thread::park(),
            }
        }
    }
}

impl<T> fmt::Debug for Commit<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Commit").finish_non_exhaustive()
    }
}

/// The side of a `Commit` that sets its result. It does not keep the database open, so a task that
/// has the result can close it.
struct Promise<T> {
    state: Arc<Mutex<State<T>>>,
    waiter: Arc<Worker>,
}

impl<T: Send + 'static> Promise<T> {
    fn new(db: &Database) -> (Self, Commit<T>) {
        let state = Arc::new(Mutex::new(State::Waiting(None)));
        let commit = Commit(state.clone());
        let waiter = db.0.waiter.clone();
        (Promise { state, waiter }, commit)
    }

    fn resolve(self, outcome: thread::Result<Result<T>>) {
        let previous = mem::replace(&mut *lock(&self.state), State::Ready(outcome));
        if let State::Waiting(Some(waker)) = previous {
            waker.wake();
        }
    }

    /// Calls `start`, and leaves the wait for its receipt to the waiter.
    fn start(self, start: impl FnOnce() -> Result<(Receipt, T)>) {
        match catch_unwind(AssertUnwindSafe(start)) {
            Ok(Ok((receipt, value))) => self.waiter.clone().submit(move || {
                self.resolve(Ok(receipt.wait().map(|()| value)));
            }),
            Ok(Err(error)) => self.resolve(Ok(Err(error))),
            Err(panic) => self.resolve(Err(panic)),
        }
    }
}

struct Receipt(*mut sys::kiln_receipt);

// SAFETY: any thread may use a receipt, also after its database is closed.
unsafe impl Send for Receipt {}

impl Receipt {
    fn of<K>(txn: WriteTransaction<K>) -> Result<Self> {
        let mut raw = ptr::null_mut();
        // SAFETY: `end` passes the ownership of the transaction.
        txn.end(|txn| unsafe { sys::kiln_txn_commit_async(txn, &mut raw) })?;
        Ok(Receipt(raw))
    }

    fn wait(self) -> Result<()> {
        // SAFETY: the receipt is valid until it is dropped.
        check(unsafe { sys::kiln_receipt_wait(self.0, FOREVER) })
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        // SAFETY: this is its only owner.
        unsafe { sys::kiln_receipt_free(self.0) }
    }
}

impl WriteTransaction {
    /// Releases the writer lock, and finishes the commit in the background.
    ///
    /// The next write transaction sees the changes at once. This call blocks only while the
    /// unfinished commits exceed about 64 MiB. The errors are those of [`commit`](Self::commit).
    pub fn commit_async(self) -> Commit {
        let (promise, commit) = Promise::new(self.database());
        promise.start(|| Ok((Receipt::of(self)?, ())));
        commit
    }
}

impl ConcurrentTransaction {
    /// Commits without blocking the thread, not even for the writer lock.
    /// The errors are those of [`commit`](Self::commit).
    pub fn commit_async(self) -> Commit {
        let db = self.database().clone();
        db.start_on_writer(|| Ok((Receipt::of(self)?, ())))
    }
}

impl Database {
    /// Runs `work` in a write transaction and commits it, without blocking the caller's thread.
    ///
    /// One thread of the database runs these closures in the order of the calls, whether their
    /// futures are polled or not. Their commits share syncs. The queue has no limit.
    ///
    /// An error of `work` rolls back; [`Error::canceled`] wraps the program's own. A panic rolls
    /// back too, and continues in the task that awaits. `work` holds the writer lock, so it should
    /// be short, and must not wait for another write.
    pub fn write_async<T, F>(&self, work: F) -> Commit<T>
    where
        T: Send + 'static,
        F: FnOnce(&mut WriteTransaction) -> Result<T> + Send + 'static,
    {
        self.write_async_with(WriteOptions::new(), work)
    }

    /// Like [`write_async`](Self::write_async), with its own durability or timeout.
    /// The timeout starts when the earlier closures have run.
    pub fn write_async_with<T, F>(&self, options: WriteOptions, work: F) -> Commit<T>
    where
        T: Send + 'static,
        F: FnOnce(&mut WriteTransaction) -> Result<T> + Send + 'static,
    {
        let db = self.clone();
        self.start_on_writer(move || {
            let (txn, value) = db.begin_write_with(options)?.run(work)?;
            Ok((Receipt::of(txn)?, value))
        })
    }

    fn start_on_writer<T, F>(&self, start: F) -> Commit<T>
    where
        T: Send + 'static,
        F: FnOnce() -> Result<(Receipt, T)> + Send + 'static,
    {
        let (promise, commit) = Promise::new(self);
        match self.check_lock_not_held() {
            Ok(()) => self.0.writer.submit(|| promise.start(start)),
            Err(error) => promise.resolve(Ok(Err(error))),
        }
        commit
    }
}
