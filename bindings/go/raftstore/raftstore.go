// SPDX-License-Identifier: Apache-2.0

// Package raftstore is an example: a log store and a stable store for HashiCorp's Raft library.
//
//	store, err := raftstore.Open("raft.db", nil)
//	node, err := raft.NewRaft(config, machine, store, store, snapshots, transport)
package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/hashicorp/go-msgpack/codec"
	"github.com/hashicorp/raft"

	"kiln"
)

const (
	logs     = "logs" // entries by their index, which is big-endian so that it sorts
	settings = "conf" // Raft's term and vote
)

// ErrKeyNotFound is the error for an absent setting. Raft recognizes it by its text.
var ErrKeyNotFound = errors.New("not found")

var encoding codec.MsgpackHandle

// Store implements raft.LogStore and raft.StableStore.
type Store struct{ db *kiln.DB }

// Open opens or creates the store in a directory. options may be nil.
func Open(path string, options *kiln.Options) (*Store, error) {
	db, err := kiln.Open(path, options)
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *kiln.Tx) error {
		if _, err := tx.CreateCollectionIfNotExists(logs); err != nil {
			return err
		}
		_, err := tx.CreateCollectionIfNotExists(settings)
		return err
	})
	if err != nil && !errors.Is(err, kiln.ErrReadOnly) {
		db.Close()
		return nil, err
	}
	return &Store{db}, nil
}

// Close closes the database.
func (s *Store) Close() error { return s.db.Close() }

// in turns a function of a collection into one of a transaction.
func in(name string, function func(*kiln.Collection) error) func(*kiln.Tx) error {
	return func(tx *kiln.Tx) error {
		collection, err := tx.Collection(name)
		if err != nil {
			return err
		}
		return function(collection)
	}
}

func bigEndian(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

// FirstIndex returns the index of the first entry, or 0.
func (s *Store) FirstIndex() (uint64, error) { return s.endIndex(false) }

// LastIndex returns the index of the last entry, or 0.
func (s *Store) LastIndex() (uint64, error) { return s.endIndex(true) }

func (s *Store) endIndex(last bool) (index uint64, err error) {
	err = s.db.View(in(logs, func(c *kiln.Collection) error {
		entries := c.Iterator(kiln.Range{Reverse: last, KeysOnly: true})
		if entries.Next() {
			index = binary.BigEndian.Uint64(entries.Key())
		}
		return entries.Close()
	}))
	return index, err
}

func (s *Store) get(name string, key []byte, absent error) (value []byte, err error) {
	err = s.db.View(in(name, func(c *kiln.Collection) error {
		if value, err = c.Get(key); errors.Is(err, kiln.ErrNotFound) {
			return absent
		}
		return err
	}))
	return value, err
}

// GetLog reads an entry, or returns raft.ErrLogNotFound.
func (s *Store) GetLog(index uint64, entry *raft.Log) error {
	value, err := s.get(logs, bigEndian(index), raft.ErrLogNotFound)
	if err != nil {
		return err
	}
	*entry = raft.Log{}
	return codec.NewDecoderBytes(value, &encoding).Decode(entry)
}

// StoreLog stores an entry.
func (s *Store) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs stores entries in one commit. It encodes them before it takes the writer lock.
func (s *Store) StoreLogs(entries []*raft.Log) error {
	keys, values := make([][]byte, len(entries)), make([][]byte, len(entries))
	for i, entry := range entries {
		keys[i] = bigEndian(entry.Index)
		if err := codec.NewEncoderBytes(&values[i], &encoding).Encode(entry); err != nil {
			return err
		}
	}
	return s.db.Update(in(logs, func(c *kiln.Collection) error { return c.PutMany(keys, values) }))
}

// DeleteRange deletes the entries from first to last, including both.
func (s *Store) DeleteRange(first, last uint64) error {
	if first > last {
		return nil
	}
	var end []byte
	if last < math.MaxUint64 {
		end = bigEndian(last + 1)
	}
	return s.db.Update(in(logs, func(c *kiln.Collection) error {
		return c.DeleteRange(bigEndian(first), end)
	}))
}

// Set stores a setting.
func (s *Store) Set(key, value []byte) error {
	return s.db.Update(in(settings, func(c *kiln.Collection) error { return c.Put(key, value) }))
}

// Get returns a setting, or ErrKeyNotFound.
func (s *Store) Get(key []byte) ([]byte, error) { return s.get(settings, key, ErrKeyNotFound) }

// SetUint64 stores a number as a setting.
func (s *Store) SetUint64(key []byte, number uint64) error { return s.Set(key, bigEndian(number)) }

// GetUint64 returns a number of SetUint64, or ErrKeyNotFound.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("the setting %q is not a number: it has %d bytes", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
