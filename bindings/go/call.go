// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"context"
	"errors"
	"runtime/cgo"
	"time"
	"unsafe"
)

// A call is a call of C that calls back into Go.
type call struct {
	ctx     context.Context
	closing <-chan struct{} // nil without a database
	// transfer reads or writes a piece of the stream with this index.
	transfer func(index int, piece []byte) (int, error)
	findings []string
	cause    error // why a callback has stopped the call
	panicked any   // the panic of transfer, which run raises again
}

func (c *call) run(function func(handle C.uintptr_t) C.struct_go_result) error {
	handle := cgo.NewHandle(c)
	err := errorOf(function(C.uintptr_t(handle)))
	handle.Delete()
	if c.panicked != nil {
		panic(c.panicked)
	}
	if failure, ok := err.(*Error); ok {
		c.explain(failure)
	}
	return err
}

// runLong is run for a call that holds no other limit.
func (c *call) runLong(function func(handle C.uintptr_t) C.struct_go_result) error {
	if err := longCalls.acquire(c.ctx, c.closing); err != nil {
		return err
	}
	defer longCalls.release()
	return c.run(function)
}

// explain adds the cause in Go to the error of C.
func (c *call) explain(failure *Error) {
	if deadline, ok := c.ctx.Deadline(); ok && failure.Status == ErrTimeout {
		if !time.Now().Before(deadline) {
			c.cause = context.DeadlineExceeded
		}
	}
	if c.cause != nil {
		failure.Cause = c.cause
		failure.Text += ": " + c.cause.Error()
	}
}

func (c *call) interruption() error {
	select {
	case <-c.closing:
		return ErrClosed
	default:
		return c.ctx.Err()
	}
}

// stopped reports whether C must end the call.
func (c *call) stopped() bool {
	if c.cause == nil {
		c.cause = c.interruption()
	}
	return c.cause != nil
}

var errNoReturn = errors.New("the reader or writer has ended its goroutine")

// isolate runs the program's reader or writer on a goroutine of its own. Neither a panic nor
// runtime.Goexit may unwind C's frames, because kiln would never finish the call.
func (c *call) isolate(step func() error) {
	done := make(chan struct{})
	c.cause = errNoReturn
	go func() {
		defer close(done)
		defer func() { c.panicked = recover() }()
		c.cause = step()
	}()
	<-done
}

//export kilnGoInterrupted
func kilnGoInterrupted(handle C.uintptr_t) C.bool {
	return C.bool(cgo.Handle(handle).Value().(*call).stopped())
}

//export kilnGoTransfer
func kilnGoTransfer(handle C.uintptr_t, index C.size_t, bytes *C.char, size C.size_t,
	done *C.size_t) (failed C.bool) {
	c := cgo.Handle(handle).Value().(*call)
	if c.stopped() {
		return true
	}
	c.isolate(func() error {
		piece := unsafe.Slice((*byte)(unsafe.Pointer(bytes)), size)
		count, err := c.transfer(int(index), piece)
		*done = C.size_t(len(piece[:count])) // a count out of range panics here, and not in C
		return err
	})
	return c.cause != nil
}

//export kilnGoFinding
func kilnGoFinding(handle C.uintptr_t, text *C.char) {
	c := cgo.Handle(handle).Value().(*call)
	c.findings = append(c.findings, C.GoString(text))
}
