// SPDX-License-Identifier: Apache-2.0

package kiln_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"kiln"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(piece []byte) (int, error) { return f(piece) }

func TestBackupAndRestore(t *testing.T) {
	for _, secret := range []*kiln.Secret{nil, {Key: noise(32)}} {
		db := create(t, newPath(t), &kiln.Options{Secret: secret})
		is(t, db.Update(putting(key(1), noise(300000))), nil)
		var full bytes.Buffer
		first := must(db.Backup(background, &full, &kiln.BackupOptions{Compression: 1}))
		since := must(kiln.ReadBackupInfo(bytes.NewReader(full.Bytes())))
		equal(t, since.TxID(), first.TxID())
		is(t, db.Update(putting(key(2), key(2))), nil)
		file := newPath(t)
		second := must(db.BackupFile(background, file, &kiln.BackupOptions{Since: since}))
		equal(t, []bool{first.Incremental(), second.Incremental()}, []bool{false, true})

		path := newPath(t)
		is(t, kiln.Restore(background, path, secret), kiln.ErrInvalid)
		truncated := bytes.NewReader(full.Bytes()[:full.Len()-1])
		is(t, kiln.Restore(background, path, secret, truncated), kiln.ErrCorrupt)
		rest := bytes.NewReader(must(os.ReadFile(file)))
		is(t, kiln.Restore(background, path, secret, &full, rest), nil)
		restored := open(t, path, &kiln.Options{Secret: secret})
		equal(t, must(get(restored, key(1))), noise(300000))
		equal(t, must(get(restored, key(2))), key(2))
	}
}

func TestABackupReportsItsCause(t *testing.T) {
	db := create(t, newPath(t), nil)
	ctx, cancel := context.WithCancel(background)
	backup := func(output writerFunc) error { return errorOnly(db.Backup(ctx, output, nil)) }
	broken := errors.New("broken")
	is(t, backup(func([]byte) (int, error) { return 0, broken }), broken)
	equal(t, panicOf(func() { backup(func([]byte) (int, error) { panic("mine") }) }), "mine")
	is(t, backup(func(piece []byte) (int, error) {
		cancel()
		return len(piece), nil
	}), context.Canceled)
	is(t, db.Close(), nil)
}

func TestEncryption(t *testing.T) {
	path, file := newPath(t), newPath(t)
	with := func(secret kiln.Secret) *kiln.Options { return &kiln.Options{Secret: &secret} }
	is(t, errorOnly(kiln.Open(path, with(kiln.Secret{Key: noise(31)}))), kiln.ErrInvalid)
	is(t, errorOnly(kiln.Open(path, with(kiln.Secret{}))), kiln.ErrInvalid)
	is(t, create(t, path, with(kiln.Secret{Key: noise(32)})).Close(), nil)
	is(t, errorOnly(kiln.Open(path, nil)), kiln.ErrBadSecret)

	is(t, os.WriteFile(file, noise(32), 0o600), nil)
	db := open(t, path, with(kiln.Secret{KeyFile: file}))
	is(t, db.ChangeSecret(kiln.Secret{Passphrase: "another"}), nil)
	is(t, db.Close(), nil)
	is(t, errorOnly(kiln.Open(path, with(kiln.Secret{KeyFile: file}))), kiln.ErrBadSecret)
	equal(t, must(open(t, path, with(kiln.Secret{Passphrase: "another"})).Stats()).Encrypted, true)
}

func TestCompression(t *testing.T) {
	const count = 3000
	value := func(i int) []byte { return []byte(fmt.Sprintf("%s%d", noise(200), i)) }
	db := create(t, newPath(t), nil)
	tx, c := begin(db, kiln.Write)
	start := noise(200)
	for i := 0; i < count; i++ {
		is(t, c.Put(key(i), fmt.Append(start[:200:200], i)), nil)
	}
	is(t, c.SetCompression(true), nil)
	is(t, tx.Commit(), nil)
	is(t, db.WaitForTasks(background), nil)
	is(t, db.Compact(background), nil)

	_, c = begin(db, kiln.Read)
	info := must(c.Compression())
	equal(t, info.Enabled && !info.Pending && info.StoredBytes < info.PlainBytes/2, true)
	equal(t, must(c.Stats()).Keys, uint64(count))
	equal(t, must(c.Get(key(7))), value(7))
	entries := c.Iterator(kiln.Range{Reverse: true})
	entries.Next()
	equal(t, entries.Value(), value(count-1))
}

func TestCheckFindsDamage(t *testing.T) {
	path, value := newPath(t), noise(100)
	db := create(t, path, nil)
	is(t, db.Update(putting(key(1), value)), nil)
	equal(t, len(must(db.Check(background))), 0)
	is(t, db.Close(), nil)

	file := filepath.Join(path, "data.kdb")
	is(t, os.WriteFile(file, bytes.ReplaceAll(must(os.ReadFile(file)), value, make([]byte, 100)), 0), nil)
	db = open(t, path, nil)
	findings, err := db.Check(background)
	is(t, err, kiln.ErrCorrupt)
	equal(t, len(findings) > 0, true)
	_, c := begin(db, kiln.Read)
	is(t, c.Scan(kiln.Range{}, nil), kiln.ErrCorrupt)
}
