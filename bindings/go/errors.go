// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"errors"
	"fmt"
	"syscall"
	"unsafe"
)

// Status is a kind of error. kiln(3) says which statuses each call has.
type Status int

// The statuses, for [errors.Is].
const (
	ErrNotFound    Status = C.KILN_NOTFOUND    // no such key, collection or database
	ErrExists      Status = C.KILN_EXISTS      // the key, collection or file exists
	ErrInvalid     Status = C.KILN_INVALID     // an argument is wrong; nothing was done
	ErrNoMemory    Status = C.KILN_NOMEM       // out of memory or file descriptors
	ErrIO          Status = C.KILN_IO          // the operating system reported an error
	ErrNoSpace     Status = C.KILN_NOSPACE     // the disk is full
	ErrCorrupt     Status = C.KILN_CORRUPT     // the database or backup is damaged
	ErrInUse       Status = C.KILN_INUSE       // the database is open elsewhere; see Options.Shared
	ErrForeign     Status = C.KILN_FOREIGN     // a file is not kiln's, or is another database's
	ErrVersion     Status = C.KILN_VERSION     // a later version of kiln wrote the file
	ErrReadOnly    Status = C.KILN_READONLY    // the database or transaction is read-only
	ErrTimeout     Status = C.KILN_TIMEOUT     // a wait for another process timed out
	ErrTooBig      Status = C.KILN_TOOBIG      // a key, value or transaction exceeds its limit
	ErrState       Status = C.KILN_STATE       // the call is not allowed now
	ErrFailed      Status = C.KILN_FAILED      // a write failed for good: close and reopen
	ErrCanceled    Status = C.KILN_CANCELED    // a context, reader or writer has stopped the call
	ErrUnsupported Status = C.KILN_UNSUPPORTED // not on this system, or in this kind of transaction
	ErrConstraint  Status = C.KILN_CONSTRAINT  // the value is not a counter
	ErrWouldBlock  Status = C.KILN_WOULDBLOCK  // a ReadNoWait transaction would have to wait
	ErrConflict    Status = C.KILN_CONFLICT    // a read or an expected value is out of date
	ErrInDoubt     Status = C.KILN_IN_DOUBT    // a shared commit may or may not take effect
	ErrBadSecret   Status = C.KILN_BAD_SECRET  // the key or passphrase is wrong or missing
	ErrInternal    Status = C.KILN_INTERNAL    // a bug of kiln has ended the call, without effect
)

var (
	// ErrClosed is returned by a closed database, and by the transactions that its close has ended.
	ErrClosed = errors.New("kiln: the database is closed")
	// ErrTxDone is returned by a transaction after its commit or rollback.
	ErrTxDone = errors.New("kiln: the transaction has ended")
)

// Error returns a general description of the status.
func (s Status) Error() string {
	return "kiln: " + C.GoString(C.kiln_status_text(C.kiln_status(s)))
}

// Error is a [Status] with the message of the call that failed.
type Error struct {
	Status Status
	Text   string
	Cause  error // the error of a context, reader or writer, a syscall.Errno, or nil
}

// Error returns the message.
func (e *Error) Error() string { return "kiln: " + e.Text }

// Is reports whether target is the error's status.
func (e *Error) Is(target error) bool { return target == error(e.Status) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

func errorf(status Status, format string, arguments ...any) error {
	return &Error{Status: status, Text: fmt.Sprintf(format, arguments...)}
}

// errorOf converts a result, and frees its text.
func errorOf(result C.struct_go_result) error {
	if result.status == C.KILN_OK {
		return nil
	}
	if result.text == nil {
		return Status(result.status)
	}
	err := &Error{Status: Status(result.status), Text: C.GoString(result.text)}
	C.free(unsafe.Pointer(result.text))
	if result.os_errno != 0 {
		err.Cause = syscall.Errno(result.os_errno)
	}
	return err
}
