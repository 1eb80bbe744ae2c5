// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"testing"

	"kiln"
)

// Each of these three calls every method, and returns the errors.

func useDB(db *kiln.DB) []error {
	nothing := func(*kiln.Tx) error { return nil }
	return []error{
		db.View(nothing), db.Update(nothing), db.UpdateConcurrent(background, nothing), db.Refresh(),
		db.Checkpoint(background), db.Compact(background), db.WaitForTasks(background),
		db.WaitForCommit(background, 0), db.ChangeSecret(kiln.Secret{}), errorOnly(db.Stats()),
		errorOnly(db.Check(background)), errorOnly(db.Backup(background, io.Discard, nil)),
		errorOnly(db.BackupFile(background, "", nil)), db.Close(),
	}
}

func useTx(tx *kiln.Tx) []error {
	return []error{
		errorOnly(tx.Collection("c")), errorOnly(tx.CreateCollection("d")), errorOnly(tx.ID()),
		errorOnly(tx.Collections()), errorOnly(tx.Clone()), tx.Renew(),
		tx.Savepoint(func() error { return nil }), tx.Commit(), errorOnly(tx.CommitAsync()),
		tx.Rollback(),
	}
}

func useCollection(c *kiln.Collection) []error {
	k, many := key(1), [][]byte{key(1)}
	writer, err := c.Writer(k, 0)
	writer.Close()
	return []error{
		err, c.Put(k, k), errorOnly(c.Get(k)), c.Insert(k, k), c.Delete(k), c.PutMany(many, many),
		errorOnly(c.GetMany(many)), errorOnly(c.Reader(k)), c.PutFrom(k, bytes.NewReader(k), 8),
		c.Scan(kiln.Range{}, func(_, _ []byte) error { return nil }), c.DeleteMany(many),
		c.CompareAndSwap(k, nil, k), errorOnly(c.Add(k, 1)), errorOnly(c.Count()),
		errorOnly(c.Stats()), errorOnly(c.Compression()), c.DeleteRange(nil, nil), c.Clear(),
		c.SetCompression(false), c.Rename("c"),
	}
}

func allAre(t *testing.T, errs []error, target error) {
	t.Helper()
	for i, err := range errs {
		if !errors.Is(err, target) {
			t.Errorf("call %d: got the error %v, want %v", i, err, target)
		}
	}
}

var kinds = []kiln.Kind{kiln.Read, kiln.Write, kiln.Concurrent, kiln.ReadNoWait}

func TestUseAfterTheEnd(t *testing.T) {
	for _, kind := range kinds {
		db := create(t, newPath(t), nil)
		is(t, db.Update(putting(key(1), key(1))), nil)
		is(t, db.Update(putting(key(2), key(2))), nil)
		try := func(end func(*kiln.Tx) error, want error) {
			tx, c := begin(db, kind)
			entries, reader := c.Iterator(kiln.Range{}), must(c.Reader(key(1)))
			entries.Next()
			is(t, end(tx), nil)
			equal(t, entries.Value(), key(1))
			equal(t, entries.Next(), false)
			allAre(t, []error{entries.Close(), errorOnly(io.ReadAll(reader)), c.Drop()}, want)
			allAre(t, append(useTx(tx), useCollection(c)...), want)
		}
		try((*kiln.Tx).Commit, kiln.ErrTxDone)
		try((*kiln.Tx).Rollback, kiln.ErrTxDone)
		try(func(*kiln.Tx) error { return db.Close() }, kiln.ErrClosed)
		allAre(t, useDB(db), kiln.ErrClosed)
	}
}

func TestNilAndZeroHandles(t *testing.T) {
	allAre(t, append(useDB(nil), useDB(&kiln.DB{})...), kiln.ErrClosed)
	allAre(t, append(useTx(nil), useTx(&kiln.Tx{})...), kiln.ErrTxDone)
	allAre(t, useCollection(nil), kiln.ErrInvalid)
	allAre(t, useCollection(&kiln.Collection{}), kiln.ErrTxDone)
	is(t, (*kiln.Receipt)(nil).Wait(background), kiln.ErrInvalid)
	equal(t, new(kiln.Iterator).Next(), false)
}

func TestMisuseOfAManagedTransaction(t *testing.T) {
	path := newPath(t)
	db := create(t, path, nil)
	is(t, db.Update(nil), kiln.ErrInvalid)
	is(t, errorOnly(db.Begin(background, kiln.TxOptions{Kind: 99})), kiln.ErrInvalid)
	is(t, db.Update(func(tx *kiln.Tx) error {
		allAre(t, []error{tx.Commit(), tx.Rollback(), errorOnly(tx.CommitAsync())}, kiln.ErrState)
		is(t, putting(key(1), nil)(tx), nil)
		return db.Close()
	}), kiln.ErrClosed)
	is(t, errorOnly(get(open(t, path, nil), key(1))), kiln.ErrNotFound)
}

func inParallel(count int, function func(i int)) {
	var group sync.WaitGroup
	group.Add(count)
	for i := 0; i < count; i++ {
		go func(i int) {
			defer group.Done()
			function(i)
		}(i)
	}
	group.Wait()
}

// Any error is right here, but a crash, a race, a hang or a damaged database is not.
func TestOneTransactionInManyGoroutines(t *testing.T) {
	path := newPath(t)
	is(t, create(t, path, nil).Close(), nil)
	for round := 0; round < 16; round++ {
		db := open(t, path, nil)
		equal(t, len(must(db.Check(background))), 0)
		tx, c := begin(db, kinds[round%len(kinds)])
		inParallel(6, func(i int) {
			for j := 0; j < 5*(6-i); j++ {
				useCollection(c)
			}
			if i == round%6 {
				is(t, db.Close(), nil)
			}
			useTx(tx)
		})
	}
}
