// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"

	"kiln"
)

var background = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func errorOnly[T any](_ T, err error) error { return err }

// is checks an error. A nil target demands success.
func is(t *testing.T, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Fatalf("got the error %v, want %v", err, target)
	}
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %.300q, want %.300q", fmt.Sprint(got), fmt.Sprint(want))
	}
}

func key(number int) []byte { return []byte(fmt.Sprintf("%08d", number)) }

func noise(size int) []byte {
	bytes := make([]byte, size)
	rand.New(rand.NewSource(1)).Read(bytes)
	return bytes
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "db") }

func open(t *testing.T, path string, options *kiln.Options) *kiln.DB {
	db := must(kiln.Open(path, options))
	t.Cleanup(func() { db.Close() })
	return db
}

// create returns a database with the empty collection "c".
func create(t *testing.T, path string, options *kiln.Options) *kiln.DB {
	db := open(t, path, options)
	is(t, db.Update(func(tx *kiln.Tx) error { return errorOnly(tx.CreateCollection("c")) }), nil)
	return db
}

func begin(db *kiln.DB, kind kiln.Kind) (*kiln.Tx, *kiln.Collection) {
	tx := must(db.Begin(background, kiln.TxOptions{Kind: kind}))
	return tx, must(tx.Collection("c"))
}

func putting(key, value []byte) func(*kiln.Tx) error {
	return func(tx *kiln.Tx) error {
		c, err := tx.Collection("c")
		if err != nil {
			return err
		}
		return c.Put(key, value)
	}
}

func get(db *kiln.DB, key []byte) ([]byte, error) {
	tx, c := begin(db, kiln.Read)
	defer tx.Rollback()
	return c.Get(key)
}

func eachWriter(t *testing.T, test func(*testing.T, *kiln.DB, kiln.Kind)) {
	t.Run("write", func(t *testing.T) { test(t, create(t, newPath(t), nil), kiln.Write) })
	t.Run("concurrent", func(t *testing.T) { test(t, create(t, newPath(t), nil), kiln.Concurrent) })
}

func panicOf(function func()) (value any) {
	defer func() { value = recover() }()
	function()
	return nil
}

// children are the programs that a test can run in a process of their own.
var children = map[string]func(path string){}

func TestMain(m *testing.M) {
	if name := os.Getenv("KILN_GO_CHILD"); name != "" {
		children[name](os.Args[1])
		return
	}
	os.Exit(m.Run())
}

// startChild returns the child's output. Its input ends with the test.
func startChild(t *testing.T, name, path string) (*exec.Cmd, *bufio.Scanner) {
	child := exec.Command(must(os.Executable()), path)
	child.Env = append(os.Environ(), "KILN_GO_CHILD="+name, "GOMAXPROCS=2")
	child.Stderr = os.Stderr
	must(child.StdinPipe())
	output := must(child.StdoutPipe())
	is(t, child.Start(), nil)
	t.Cleanup(func() {
		child.Process.Kill()
		child.Wait()
	})
	return child, bufio.NewScanner(output)
}

func awaitKill() { io.Copy(io.Discard, os.Stdin) }
