// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"context"
	"os"
	"sync/atomic"
)

// Receipt gives the result of [Tx.CommitAsync]. Any number of goroutines may use it, also after
// the database is closed.
type Receipt struct {
	handle *C.kiln_receipt
	done   chan struct{}
	err    error // set before done is closed
}

// Done returns a channel that is closed when the commit has its result.
func (r *Receipt) Done() <-chan struct{} { return r.done }

// Wait returns what [Tx.Commit] would have returned. If the context is done first, Wait returns its
// error and the commit continues.
func (r *Receipt) Wait(ctx context.Context) error {
	if r == nil || r.done == nil {
		return errorf(ErrInvalid, "the receipt belongs to no commit")
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// receiptsMax limits the unfinished commits. The next one waits for the oldest.
const receiptsMax = 4096

// A commitQueue has one goroutine, which collects the results of a database's commits. C decides
// them in order, and then writes to a socket, so the goroutine waits for the oldest in Go's poller.
type commitQueue struct {
	receipts chan *Receipt
	pending  atomic.Int32
	socket   *os.File
	stopped  chan struct{}
}

func startCommitQueue(db *C.kiln_db) (*commitQueue, error) {
	var descriptor C.int
	if err := errorOf(C.go_receipt_descriptor(db, &descriptor)); err != nil {
		return nil, err
	}
	socket, err := pollable(descriptor)
	if err != nil {
		return nil, err
	}
	q := &commitQueue{
		receipts: make(chan *Receipt, receiptsMax),
		socket:   socket,
		stopped:  make(chan struct{}),
	}
	go q.run()
	return q, nil
}

// add needs DB.writer, which keeps the receipts in the order of their commits.
func (q *commitQueue) add(handle *C.kiln_receipt) *Receipt {
	receipt := &Receipt{handle: handle, done: make(chan struct{})}
	q.pending.Add(1)
	q.receipts <- receipt
	return receipt
}

func (q *commitQueue) isEmpty() bool { return q.pending.Load() == 0 }

// stop returns when every receipt has its result.
func (q *commitQueue) stop() {
	close(q.receipts)
	<-q.stopped
	q.socket.Close()
}

func (q *commitQueue) run() {
	defer close(q.stopped)
	discarded := make([]byte, 64)
	for receipt := range q.receipts {
		result := C.go_receipt_collect(receipt.handle, 0)
		for result.status == C.KILN_WOULDBLOCK {
			var timeout C.uint32_t
			if _, err := q.socket.Read(discarded); err != nil {
				timeout = forever // the commit must still get its result
			}
			result = C.go_receipt_collect(receipt.handle, timeout)
		}
		receipt.err = errorOf(result)
		q.pending.Add(-1)
		close(receipt.done)
	}
}
