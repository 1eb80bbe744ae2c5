// SPDX-License-Identifier: Apache-2.0
//! Runs the program's code inside a call of kiln.

use crate::error::{check, Result};
use crate::sys::kiln_status;
use std::os::raw::c_void;
use std::panic::{catch_unwind, resume_unwind, AssertUnwindSafe};
use std::thread;

/// The context of a C callback. It keeps an error or a panic until the call of kiln has returned.
pub(crate) struct Callback<T> {
    state: T,
    outcome: thread::Result<Result<()>>,
}

impl<T> Callback<T> {
    pub fn new(state: T) -> Self {
        let outcome = Ok(Ok(()));
        Callback { state, outcome }
    }

    pub fn context(&mut self) -> *mut c_void {
        (self as *mut Self).cast()
    }

    /// Runs `work`, unless an earlier one has failed. Returns whether kiln may continue.
    ///
    /// # Safety
    ///
    /// `context` is that of a `Callback<T>` that nothing else uses now.
    pub unsafe fn run(context: *mut c_void, work: impl FnOnce(&mut T) -> Result<()>) -> bool {
        // SAFETY: the caller guarantees it.
        let Callback { state, outcome } = unsafe { &mut *context.cast::<Self>() };
        if matches!(outcome, Ok(Ok(()))) {
            *outcome = catch_unwind(AssertUnwindSafe(|| work(state)));
        }
        matches!(outcome, Ok(Ok(())))
    }

    /// Takes the status of the call. A panic continues here, and the callback's error comes first.
    pub fn finish(self, status: kiln_status) -> Result<T> {
        self.outcome.unwrap_or_else(|panic| resume_unwind(panic))?;
        check(status)?;
        Ok(self.state)
    }
}
