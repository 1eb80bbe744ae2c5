// SPDX-License-Identifier: Apache-2.0

package main

import (
	"go.etcd.io/bbolt"

	"kiln"
)

const name = "entries"

// open returns a store. `ordered` announces a load in key order.
func open(engine, path string, ordered bool) store {
	if engine == "kiln" {
		return openKiln(path)
	}
	return openBolt(path, engine == "bbolt-batch", ordered)
}

type kilnStore struct{ db *kiln.DB }

func openKiln(path string) store {
	db, err := kiln.Open(path, nil)
	check(err)
	check(db.Update(func(tx *kiln.Tx) error {
		_, err := tx.CreateCollectionIfNotExists(name)
		return err
	}))
	return kilnStore{db}
}

func collection(tx *kiln.Tx) *kiln.Collection {
	c, err := tx.Collection(name)
	check(err)
	return c
}

func (s kilnStore) put(keys, values [][]byte) {
	check(s.db.Update(func(tx *kiln.Tx) error {
		c := collection(tx)
		for i, key := range keys {
			check(c.Put(key, values[i]))
		}
		return nil
	}))
}

func (s kilnStore) scan() (sum uint64) {
	check(s.db.View(func(tx *kiln.Tx) error {
		entries := collection(tx).Iterator(kiln.Range{})
		for entries.Next() {
			sum += checksum(entries.Key(), entries.Value())
		}
		return entries.Err()
	}))
	return sum
}

func (s kilnStore) get(keys [][]byte) (sum uint64) {
	check(s.db.View(func(tx *kiln.Tx) error {
		c := collection(tx)
		for _, key := range keys {
			value, err := c.Get(key)
			check(err)
			sum += checksum(key, value)
		}
		return nil
	}))
	return sum
}

func (s kilnStore) close() { check(s.db.Close()) }

type boltStore struct {
	db     *bbolt.DB
	update func(func(*bbolt.Tx) error) error
	fill   float64
}

func openBolt(path string, batches, ordered bool) store {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{
		NoFreelistSync:  true,
		FreelistType:    bbolt.FreelistMapType,
		InitialMmapSize: 1 << 30,
	})
	check(err)
	check(db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists([]byte(name))
		return err
	}))
	s := boltStore{db, db.Update, bbolt.DefaultFillPercent}
	if batches {
		db.MaxBatchSize = 64 // so a batch never waits for its delay of 10 ms
		s.update = db.Batch
	}
	if ordered {
		s.fill = 1
	}
	return s
}

func (s boltStore) put(keys, values [][]byte) {
	check(s.update(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte(name))
		bucket.FillPercent = s.fill
		for i, key := range keys {
			check(bucket.Put(key, values[i]))
		}
		return nil
	}))
}

func (s boltStore) scan() (sum uint64) {
	check(s.db.View(func(tx *bbolt.Tx) error {
		cursor := tx.Bucket([]byte(name)).Cursor()
		for key, value := cursor.First(); key != nil; key, value = cursor.Next() {
			sum += checksum(key, value)
		}
		return nil
	}))
	return sum
}

func (s boltStore) get(keys [][]byte) (sum uint64) {
	check(s.db.View(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket([]byte(name))
		for _, key := range keys {
			sum += checksum(key, bucket.Get(key))
		}
		return nil
	}))
	return sum
}

func (s boltStore) close() { check(s.db.Close()) }
