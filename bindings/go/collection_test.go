// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"bytes"
	"errors"
	"math/rand"
	"sort"
	"strings"
	"testing"

	"kiln"
)

func TestKeys(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		tx, c := begin(db, kind)
		is(t, errorOnly(c.Get(key(1))), kiln.ErrNotFound)
		is(t, c.Delete(key(1)), nil)
		is(t, c.Insert(key(1), nil), nil)
		equal(t, must(c.Get(key(1))), []byte{})
		is(t, c.Insert(key(1), key(2)), kiln.ErrExists)
		is(t, c.CompareAndSwap(key(1), nil, key(2)), kiln.ErrConflict)
		is(t, c.CompareAndSwap(key(1), []byte{}, key(2)), nil)
		kept := must(c.Get(key(1)))
		equal(t, string(must(c.AppendValue([]byte("x"), key(1)))), "x00000002")
		is(t, c.CompareAndSwap(key(1), key(2), nil), nil)
		equal(t, must(c.Add(key(1), 5))+must(c.Add(key(1), -2)), int64(8))
		is(t, c.Put(nil, nil), kiln.ErrInvalid)
		is(t, c.Put(noise(kiln.MaxKeySize+1), nil), kiln.ErrTooBig)
		is(t, tx.Commit(), nil)
		equal(t, kept, key(2))
		equal(t, must(get(db, key(1))), []byte{3, 0, 0, 0, 0, 0, 0, 0})
	})
}

func TestBatches(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		_, c := begin(db, kind)
		keys, values := [][]byte{key(3), key(1), key(2)}, [][]byte{noise(70000), {}, key(7)}
		is(t, c.PutMany(keys, values[1:]), kiln.ErrInvalid)
		is(t, c.PutMany(keys, values), nil)
		equal(t, must(c.GetMany(append(keys, key(9)))), append(values, nil))
		is(t, c.DeleteMany([][]byte{key(9), key(3)}), nil)
		equal(t, must(c.GetMany(keys)), [][]byte{nil, {}, key(7)})
		is(t, errorOnly(c.GetMany([][]byte{nil})), kiln.ErrInvalid)
		is(t, c.PutMany(nil, nil), nil)
		is(t, c.DeleteMany(nil), nil)
		equal(t, must(c.GetMany(nil)), [][]byte{})

		is(t, c.DeleteRange(nil, []byte{}), nil) // an empty end is not an open one
		equal(t, must(c.Count()), uint64(2))
		is(t, c.DeleteRange(key(2), nil), nil)
		equal(t, must(c.Count()), uint64(1))
		is(t, c.Clear(), nil)
		equal(t, must(c.Count()), uint64(0))
	})
}

func TestCollections(t *testing.T) {
	tx, c := begin(create(t, newPath(t), nil), kiln.Write)
	long := strings.Repeat("n", 255)
	is(t, errorOnly(tx.Collection("d")), kiln.ErrNotFound)
	is(t, errorOnly(tx.Collection("c\x00d")), kiln.ErrInvalid)
	is(t, errorOnly(tx.CreateCollection("c")), kiln.ErrExists)
	is(t, must(tx.CreateCollectionIfNotExists("d")).Rename(long), nil)
	equal(t, must(tx.Collections()), []string{"c", long})
	is(t, c.Drop(), nil)
	is(t, c.Put(key(1), nil), kiln.ErrNotFound)
	is(t, c.Iterator(kiln.Range{}).Err(), kiln.ErrNotFound)
	equal(t, must(tx.Collections()), []string{long})
}

func keysOf(c *kiln.Collection, r kiln.Range) string {
	var keys []string
	err := c.Scan(r, func(key, _ []byte) error {
		keys = append(keys, string(key))
		return nil
	})
	return must(strings.Join(keys, " "), err)
}

func TestRanges(t *testing.T) {
	_, c := begin(create(t, newPath(t), nil), kiln.Write)
	for _, key := range strings.Fields("a b ba bb c") {
		is(t, c.Put([]byte(key), []byte(key)), nil)
	}
	b, bb := []byte("b"), []byte("bb")
	equal(t, keysOf(c, kiln.Range{}), "a b ba bb c")
	equal(t, keysOf(c, kiln.Range{Start: b, End: bb}), "b ba")
	equal(t, keysOf(c, kiln.Range{Start: b, End: bb, Reverse: true}), "ba b")
	equal(t, keysOf(c, kiln.Range{Prefix: b, Reverse: true}), "bb ba b")
	equal(t, keysOf(c, kiln.Range{End: []byte{}}), "")
	is(t, c.Iterator(kiln.Range{Prefix: b, End: bb}).Err(), kiln.ErrInvalid)

	stop := errors.New("stop")
	is(t, c.Scan(kiln.Range{KeysOnly: true}, func(_, value []byte) error {
		equal(t, len(value), 0)
		return stop
	}), stop)
	is(t, c.Scan(kiln.Range{}, func(key, value []byte) error {
		_ = append(key, '!')
		equal(t, value, key)
		return nil
	}), nil)
}

// following returns the model's key that a scan must give after `previous`, or "".
func following(model map[string][]byte, previous string, reverse bool) string {
	var keys []string
	for key := range model {
		if previous == "" || !reverse && key > previous || reverse && key < previous {
			keys = append(keys, key)
		}
	}
	sort.Strings(keys)
	switch {
	case len(keys) == 0:
		return ""
	case reverse:
		return keys[len(keys)-1]
	default:
		return keys[0]
	}
}

func TestScansFollowChanges(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		random, values := rand.New(rand.NewSource(1)), noise(100000)
		model := map[string][]byte{}
		_, c := begin(db, kind)
		change := func(key []byte) {
			if random.Intn(3) == 0 {
				delete(model, string(key))
				is(t, c.Delete(key), nil)
				return
			}
			model[string(key)] = values[:random.Intn([]int{9, 9, 900, len(values)}[random.Intn(4)])]
			is(t, c.Put(key, model[string(key)]), nil)
		}
		for round := 0; round < 20; round++ {
			for i := 0; i < 20; i++ {
				change(key(random.Intn(150)))
			}
			reverse, previous := round%2 == 1, ""
			entries := c.Iterator(kiln.Range{Reverse: reverse})
			for entries.Next() {
				previous = following(model, previous, reverse)
				equal(t, string(entries.Key()), previous)
				equal(t, bytes.Equal(entries.Value(), model[previous]), true)
				for random.Intn(3) == 0 {
					change([][]byte{entries.Key(), key(random.Intn(150))}[random.Intn(2)])
				}
			}
			is(t, entries.Err(), nil)
			equal(t, following(model, previous, reverse), "")
		}
		equal(t, len(model) > 30, true)
	})
}

func TestScansFollowSavepointsAndRenewals(t *testing.T) {
	db := create(t, newPath(t), nil)
	tx, c := begin(db, kiln.Write)
	is(t, c.PutMany([][]byte{key(1), key(4)}, [][]byte{nil, nil}), nil)
	entries := c.Iterator(kiln.Range{})
	undo := errors.New("undo")
	is(t, tx.Savepoint(func() error {
		is(t, c.Put(key(2), nil), nil)
		entries.Next()
		return undo
	}), undo)
	entries.Next()
	equal(t, entries.Key(), key(4))
	is(t, tx.Commit(), nil)

	tx, c = begin(db, kiln.Read)
	entries = c.Iterator(kiln.Range{})
	entries.Next()
	is(t, db.Update(putting(key(3), nil)), nil)
	is(t, tx.Renew(), nil)
	entries.Next()
	equal(t, entries.Key(), key(3))
}
