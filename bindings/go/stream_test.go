// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"testing"
	"testing/iotest"

	"kiln"
)

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(piece []byte) (int, error) { return f(piece) }

func TestStreams(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		tx, c := begin(db, kind)
		for _, size := range []int64{0, 100, 17 << 20} { // C lends values up to 16 MiB
			value := bytes.Repeat(noise(1021), int(size/1021+1))[:size]
			is(t, c.PutFrom(key(1), bytes.NewReader(value), size), nil)
			is(t, c.PutFrom(key(2), must(c.Reader(key(1))), size), nil)
			writer := must(c.Writer(key(3), size))
			equal(t, must(io.Copy(writer, must(c.Reader(key(2))))), size)
			is(t, writer.Close(), nil)
			equal(t, bytes.Equal(must(c.Get(key(3))), value), true)
		}
		is(t, c.Put(key(1), noise(3000)), nil)
		is(t, iotest.TestReader(must(c.Reader(key(1))), noise(3000)), nil)
		is(t, errorOnly(c.Reader(key(4))), kiln.ErrNotFound)
		is(t, tx.Commit(), nil)
	})
}

func TestAFailedStreamKeepsTheValue(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		tx, c := begin(db, kind)
		is(t, c.Put(key(1), key(1)), nil)
		broken := errors.New("broken")
		for _, size := range []int{10, 2 << 20} {
			half := func() io.Reader { return bytes.NewReader(make([]byte, size/2)) }
			put := func(rest readerFunc) error {
				return c.PutFrom(key(1), io.MultiReader(half(), rest), int64(size))
			}
			is(t, c.PutFrom(key(1), half(), int64(size)), io.ErrUnexpectedEOF)
			is(t, put(func([]byte) (int, error) { return 0, broken }), broken)
			is(t, put(func([]byte) (int, error) { return 0, c.Delete(key(1)) }), kiln.ErrState)
			is(t, put(func([]byte) (int, error) { runtime.Goexit(); return 0, nil }), kiln.ErrCanceled)
			equal(t, panicOf(func() { put(func([]byte) (int, error) { panic("mine") }) }), "mine")

			writer := must(c.Writer(key(1), int64(size)))
			must(io.Copy(writer, half()))
			is(t, errorOnly(c.Writer(key(2), 1)), kiln.ErrState)
			is(t, writer.Close(), io.ErrUnexpectedEOF)
		}
		for _, size := range []int{0, 10} {
			writer := must(c.Writer(key(1), int64(size)))
			must(writer.Write(noise(size)))
			is(t, errorOnly(writer.Write(noise(1))), kiln.ErrInvalid)
			is(t, writer.Close(), kiln.ErrInvalid)
		}
		is(t, c.PutFrom(key(1), nil, -1), kiln.ErrInvalid)
		is(t, c.PutFrom(key(1), nil, kiln.MaxValueSize+1), kiln.ErrTooBig)
		is(t, tx.Commit(), nil)
		equal(t, must(get(db, key(1))), key(1))
	})
}

func TestAnOpenStreamEndsWithItsTransaction(t *testing.T) {
	eachWriter(t, func(t *testing.T, db *kiln.DB, kind kiln.Kind) {
		tx, c := begin(db, kind)
		writer := must(c.Writer(key(1), 10))
		must(writer.Write(noise(10)))
		is(t, tx.Commit(), kiln.ErrState)
		is(t, writer.Close(), kiln.ErrTxDone)

		tx, c = begin(db, kind)
		rollBack := func(piece []byte) (int, error) { return len(piece), tx.Rollback() }
		is(t, c.PutFrom(key(1), readerFunc(rollBack), 10), kiln.ErrTxDone)
		is(t, errorOnly(get(db, key(1))), kiln.ErrNotFound)

		_, c = begin(db, kind)
		writer = must(c.Writer(key(1), 10))
		is(t, db.Close(), nil)
		is(t, errorOnly(writer.Write(noise(10))), kiln.ErrClosed)
	})
}
