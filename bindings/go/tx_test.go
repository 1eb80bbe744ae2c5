// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	"kiln"
)

func TestErrorsAndPanicsRollBack(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		options, runs := kiln.TxOptions{Kind: kind}, 0
		is(t, db.Run(background, options, func(tx *kiln.Tx) error {
			runs++
			is(t, putting(key(1), nil)(tx), nil)
			return kiln.ErrConflict // only a commit's conflict repeats the function
		}), kiln.ErrConflict)
		equal(t, runs, 1)
		equal(t, panicOf(func() {
			db.Run(background, options, func(tx *kiln.Tx) error {
				is(t, putting(key(1), nil)(tx), nil)
				panic("mine")
			})
		}), "mine")
		is(t, db.Run(background, options, func(tx *kiln.Tx) error {
			panicOf(func() { tx.Savepoint(func() error { panic(putting(key(1), nil)(tx) == nil) }) })
			return tx.Savepoint(func() error { return putting(key(2), nil)(tx) })
		}), nil)
		is(t, errorOnly(get(db, key(1))), kiln.ErrNotFound)
		is(t, errorOnly(get(db, key(2))), nil)
	})
}

func TestReadersKeepTheirSnapshot(t *testing.T) {
	db := create(t, newPath(t), nil)
	for i, kind := range []kiln.Kind{kiln.Read, kiln.ReadNoWait} {
		tx, c := begin(db, kind)
		is(t, c.Put(key(i), nil), kiln.ErrReadOnly)
		is(t, db.Update(putting(key(i), nil)), nil)
		clone := must(tx.Clone())
		equal(t, must(clone.ID()), must(tx.ID()))
		is(t, tx.Commit(), nil)
		is(t, errorOnly(must(clone.Collection("c")).Get(key(i))), kiln.ErrNotFound)
		is(t, clone.Rollback(), nil)
	}
	tx, _ := begin(db, kiln.Write)
	is(t, errorOnly(tx.Clone()), kiln.ErrState)
}

func TestConflictsEndUnderTheWriterLock(t *testing.T) {
	db, runs := create(t, newPath(t), nil), 0
	is(t, db.UpdateConcurrent(background, func(tx *kiln.Tx) error {
		c := must(tx.Collection("c"))
		c.Get(key(1))
		if runs++; runs <= 3 {
			is(t, db.Update(putting(key(1), key(runs))), nil)
		} else {
			must(tx.CreateCollection("only a plain writer can"))
		}
		return c.Put(key(2), key(runs))
	}), nil)
	equal(t, must(get(db, key(2))), key(4))
}

func TestDurabilities(t *testing.T) {
	db := create(t, newPath(t), &kiln.Options{Durability: kiln.OS})
	syncs := func(durability kiln.Durability) uint64 {
		before := must(db.Stats()).LogSyncs
		for i := 0; i < 10; i++ {
			options := kiln.TxOptions{Kind: kiln.Write, Durability: durability}
			is(t, db.Run(background, options, putting(key(i), []byte{byte(durability)})), nil)
			equal(t, must(get(db, key(i))), []byte{byte(durability)})
		}
		return must(db.Stats()).LogSyncs - before
	}
	equal(t, []bool{syncs(0) < 10, syncs(kiln.Lazy) < 10, syncs(kiln.Full) >= 10},
		[]bool{true, true, true})
}

func TestReceiptsOutliveTheDatabase(t *testing.T) {
	path := newPath(t)
	db := create(t, path, nil)
	var receipts []*kiln.Receipt
	for i := 0; i < 100; i++ {
		tx, c := begin(db, kiln.Write)
		equal(t, must(c.Add(key(1), 1)), int64(i+1))
		receipts = append(receipts, must(tx.CommitAsync()))
	}
	is(t, db.Close(), nil)
	for _, receipt := range receipts {
		<-receipt.Done()
		is(t, receipt.Wait(background), nil)
	}
	equal(t, must(get(open(t, path, nil), key(1)))[0], byte(100))
}

func soon(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(background, 20*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

func TestContexts(t *testing.T) {
	db := create(t, newPath(t), nil)
	holder, _ := begin(db, kiln.Write)
	is(t, db.UpdateContext(soon(t), putting(key(1), nil)), context.DeadlineExceeded)
	is(t, db.UpdateConcurrent(soon(t), putting(key(1), nil)), context.DeadlineExceeded)
	is(t, db.UpdateConcurrent(background, func(*kiln.Tx) error { return nil }), nil)
	is(t, holder.Rollback(), nil)

	ctx, cancel := context.WithCancel(background)
	is(t, db.UpdateContext(ctx, func(tx *kiln.Tx) error {
		cancel()
		is(t, must(tx.Collection("c")).Scan(kiln.Range{}, nil), context.Canceled)
		return putting(key(1), nil)(tx)
	}), context.Canceled)
	is(t, db.ViewContext(ctx, putting(key(1), nil)), context.Canceled)
	is(t, errorOnly(get(db, key(1))), kiln.ErrNotFound)
}

func init() {
	children["hold"] = func(path string) {
		db := must(kiln.Open(path, &kiln.Options{Shared: true}))
		must(0, db.Update(putting(key(1), key(1))))
		begin(db, kiln.Write)
		fmt.Println("holding")
		awaitKill()
	}
	children["fill"] = func(path string) {
		db := must(kiln.Open(path, nil))
		signal.Ignore(syscall.SIGXFSZ)
		must(0, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1, Max: 1}))
		fmt.Println(db.Update(putting(key(1), key(1))))
	}
}

func TestAnotherProcess(t *testing.T) {
	path, shared := newPath(t), &kiln.Options{Shared: true}
	db := create(t, path, shared)
	reader, _ := begin(db, kiln.Read)
	seen := must(reader.ID())
	is(t, db.WaitForCommit(soon(t), seen), context.DeadlineExceeded)
	child, output := startChild(t, "hold", path)
	is(t, db.WaitForCommit(background, seen), nil)
	equal(t, must(get(db, key(1))), key(1))

	output.Scan()
	is(t, db.UpdateContext(soon(t), putting(key(2), nil)), context.DeadlineExceeded)
	for _, kind := range []kiln.Kind{kiln.Write, kiln.Concurrent} {
		ctx, cancel := context.WithCancel(background)
		time.AfterFunc(20*time.Millisecond, cancel)
		is(t, db.Run(ctx, kiln.TxOptions{Kind: kind}, putting(key(2), nil)), context.Canceled)
	}
	other := open(t, path, shared)
	time.AfterFunc(20*time.Millisecond, func() { other.Close() })
	is(t, other.Update(putting(key(2), nil)), kiln.ErrClosed)

	is(t, child.Process.Kill(), nil)
	is(t, db.Update(putting(key(2), nil)), nil)
}

func TestAFailedWriteFailsItsCommit(t *testing.T) {
	path := newPath(t)
	is(t, create(t, path, nil).Close(), nil)
	_, output := startChild(t, "fill", path)
	output.Scan()
	if !strings.HasPrefix(output.Text(), "kiln: ") {
		t.Fatalf("a commit that cannot be written returned %q", output.Text())
	}
}

func TestOpen(t *testing.T) {
	path := newPath(t)
	is(t, errorOnly(kiln.Open(path, &kiln.Options{MustExist: true})), kiln.ErrNotFound)
	is(t, errorOnly(kiln.Open(path+"\x00", nil)), kiln.ErrInvalid)
	is(t, errorOnly(kiln.Open("/dev/null/db", nil)), syscall.ENOTDIR)
	db := create(t, path, &kiln.Options{PageBytes: 8192, LogDir: newPath(t)})
	equal(t, must(db.Stats()).PageBytes, uint64(8192))
	var failure *kiln.Error
	equal(t, errors.As(errorOnly(kiln.Open(path, nil)), &failure), true)
	equal(t, failure.Status, kiln.ErrInUse)
	is(t, errorOnly(kiln.OpenContext(soon(t), path, &kiln.Options{Wait: -1})),
		context.DeadlineExceeded)

	secondary := open(t, path, &kiln.Options{Secondary: true})
	is(t, db.Update(putting(key(1), key(2))), nil)
	is(t, db.Checkpoint(background), nil)
	is(t, secondary.Refresh(), nil)
	equal(t, must(get(secondary, key(1))), key(2))
	is(t, db.Close(), nil)

	db = open(t, path, &kiln.Options{ReadOnly: true})
	is(t, db.Update(putting(key(1), nil)), kiln.ErrReadOnly)
	is(t, db.UpdateConcurrent(background, putting(key(1), nil)), kiln.ErrReadOnly)
	is(t, create(t, "", &kiln.Options{InMemory: true}).Update(putting(key(1), nil)), nil)
}
