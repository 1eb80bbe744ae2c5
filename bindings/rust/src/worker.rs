// SPDX-License-Identifier: Apache-2.0
//! A thread that makes blocking calls on behalf of tasks.

use std::panic::{catch_unwind, AssertUnwindSafe};
use std::sync::mpsc::{channel, Sender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs in order. Its thread starts with the first job. After the worker is dropped, the
/// thread runs the remaining jobs and exits. Nothing joins it, because a job may drop the worker.
pub(crate) struct Worker {
    name: &'static str,
    queue: Mutex<Option<Sender<Job>>>,
}

impl Worker {
    pub fn new(name: &'static str) -> Self {
        let queue = Mutex::new(None);
        Worker { name, queue }
    }

    /// If no thread can be started, the caller runs the job.
    pub fn submit(&self, job: impl FnOnce() + Send + 'static) {
        let job: Job = Box::new(job);
        let mut queue = lock(&self.queue);
        if queue.is_none() {
            *queue = self.start();
        }
        let refused = match &*queue {
            Some(queue) => queue.send(job).err().map(|error| error.0),
            None => Some(job),
        };
        drop(queue);
        if let Some(job) = refused {
            job();
        }
    }

    fn start(&self) -> Option<Sender<Job>> {
        let (queue, jobs) = channel::<Job>();
        let run = move || {
            for job in jobs {
                // A waker or a destructor of the program may panic, and the other jobs must run.
                let _ = catch_unwind(AssertUnwindSafe(job));
            }
        };
        let builder = thread::Builder::new().name(self.name.into());
        builder.spawn(run).ok().map(|_| queue)
    }
}

/// Ignores poisoning, because no state of this crate is inconsistent after a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
