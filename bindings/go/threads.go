// SPDX-License-Identifier: Apache-2.0

package kiln

import (
	"context"
	"math"
	"runtime"
	"sync/atomic"
)

// A goroutine holds a thread while it is in C, and Go ends a program at 10,000 threads. So each
// call passes one of these limits, where a goroutine waits without a thread:
//
//	limit          for each   admits
//	DB.writer      database   the write transaction, or the commit of a concurrent one
//	DB.reads       database   a call of another transaction, which may wait for the device
//	DB.rollbacks   database   a writer's rollback, which may wait for the sync of what it has read
//	longCalls      process    an open, stream, backup, check and the like
//
// A call takes its transaction's mutex, then a limit, and last DB.mutex. A write transaction keeps
// DB.writer between its calls, so those do not pass DB.reads.
const (
	readsBeyondProcessors = 16
	rollbacksMax          = 8
	longCallsMax          = 1000
)

var longCalls = make(semaphore, longCallsMax)

// A semaphore admits as many goroutines as its capacity, in the order of their arrival.
type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context, closing <-chan struct{}) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-closing:
		return ErrClosed
	}
}

func (s semaphore) release() { <-s }

// A gate is a semaphore for short calls. While it is not full, it costs one atomic addition.
type gate struct {
	arrived atomic.Int32 // the goroutines that are inside or waiting
	limit   int32
	vacancy chan struct{}
}

func (g *gate) init() {
	g.limit = int32(runtime.GOMAXPROCS(0) + readsBeyondProcessors)
	g.vacancy = make(chan struct{}, math.MaxInt32) // its elements take no memory
}

func (g *gate) enter() {
	if g.arrived.Add(1) > g.limit {
		<-g.vacancy
	}
}

func (g *gate) leave() {
	if g.arrived.Add(-1) >= g.limit {
		g.vacancy <- struct{}{}
	}
}
