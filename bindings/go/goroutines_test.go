// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kiln"
)

const goroutines = 50000

func threadCount() int { return len(must(os.ReadDir("/proc/self/task"))) }

// commitFromEach makes each goroutine commit one key. It prints the most threads that it has seen,
// the log's syncs, and the keys that were committed.
func commitFromEach(path string, commit func(db *kiln.DB, i int) bool) {
	db := must(kiln.Open(path, nil))
	var started, committed atomic.Int32
	start, done := make(chan struct{}), make(chan struct{})
	go func() {
		inParallel(goroutines, func(i int) {
			if started.Add(1) == goroutines {
				close(start)
			}
			<-start
			if commit(db, i) {
				committed.Add(1)
			}
		})
		close(done)
	}()
	threads := 0
	for running := true; running; {
		select {
		case <-done:
			running = false
		case <-time.After(5 * time.Millisecond):
		}
		if count := threadCount(); count > threads { // Go ends no thread, so it misses only kiln's
			threads = count
		}
	}
	fmt.Println(threads, must(db.Stats()).LogSyncs, committed.Load())
	awaitKill()
}

func init() {
	children["update"] = func(path string) {
		commitFromEach(path, func(db *kiln.DB, i int) bool {
			return must(true, db.Update(putting(key(i), key(i))))
		})
	}
	// Each also reads, and a tenth first rolls back.
	children["mixed"] = func(path string) {
		commitFromEach(path, func(db *kiln.DB, i int) bool {
			get(db, key(i))
			if i%10 == 0 {
				db.Update(func(*kiln.Tx) error { return kiln.ErrInvalid })
			}
			kind := []kiln.Kind{kiln.Write, kiln.Concurrent}[i%2]
			return must(true, db.Run(background, kiln.TxOptions{Kind: kind}, putting(key(i), key(i))))
		})
	}
}

// The race detector allows only 8,128 goroutines, so this test runs without it.
func TestFiftyThousandGoroutines(t *testing.T) {
	if testing.Short() {
		t.Skip("not with -short")
	}
	for _, name := range []string{"update", "mixed"} {
		path := newPath(t)
		is(t, create(t, path, nil).Close(), nil)
		child, output := startChild(t, name, path)
		output.Scan()
		is(t, child.Process.Kill(), nil)
		child.Wait()
		var threads, syncs, committed, found int
		must(fmt.Sscan(output.Text(), &threads, &syncs, &committed))
		t.Logf("%s: %d threads, %d syncs", name, threads, syncs)
		equal(t, []bool{threads < 50, syncs < goroutines/2}, []bool{true, true})

		_, c := begin(open(t, path, nil), kiln.Read)
		is(t, c.Scan(kiln.Range{}, func(_, value []byte) error {
			equal(t, value, key(found))
			found++
			return nil
		}), nil)
		equal(t, []int{committed, found}, []int{goroutines, goroutines})
	}
}

func TestEachGoroutineGetsItsOwnMessage(t *testing.T) {
	db := create(t, newPath(t), nil)
	inParallel(100, func(i int) {
		tx, _ := begin(db, kiln.Read)
		name := fmt.Sprintf("missing-%d-", i)
		for j := 0; j < 100; j++ {
			err := errorOnly(tx.Collection(name))
			runtime.Gosched()
			if !strings.Contains(err.Error(), name) {
				t.Errorf("%s got the message %q", name, err)
				return
			}
		}
	})
}

func TestCountersLoseNoUpdate(t *testing.T) {
	db := create(t, newPath(t), nil)
	inParallel(200, func(i int) {
		options := kiln.TxOptions{
			Kind:       []kiln.Kind{kiln.Write, kiln.Concurrent}[i%2],
			Durability: []kiln.Durability{kiln.Full, kiln.OS, kiln.Lazy}[i%3],
		}
		must(0, db.Run(background, options, func(tx *kiln.Tx) error {
			return errorOnly(must(tx.Collection("c")).Add(key(1), 1))
		}))
	})
	equal(t, must(get(db, key(1)))[0], byte(200))
}

func TestCloseKeepsExactlyTheAcknowledgedCommits(t *testing.T) {
	path := newPath(t)
	db := create(t, path, nil)
	var committed atomic.Uint64
	inParallel(64, func(i int) {
		options := kiln.TxOptions{Kind: []kiln.Kind{kiln.Write, kiln.Concurrent}[i%2]}
		for j := 0; j < 1000; j++ {
			err := db.Run(background, options, putting(key(i*1000+j), nil))
			if errors.Is(err, kiln.ErrClosed) {
				return
			}
			if committed.Add(must(uint64(1), err)) == 500 {
				must(0, db.Close())
			}
		}
	})
	_, c := begin(open(t, path, nil), kiln.Read)
	equal(t, must(c.Count()), committed.Load())
}
