// SPDX-License-Identifier: Apache-2.0

// Gobench compares the Go binding with bbolt. docs/internals/benchmarks.md has the method.
package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	keyBytes   = 16
	valueBytes = 100
	loadBatch  = 10000
	scanPasses = 20
)

var (
	keyCount = flag.Int("keys", 500000, "keys of a load")
	rounds   = flag.Int("rounds", 3, "repetitions of everything")
	duration = flag.Duration("time", time.Second, "of each measurement of commits")
)

// A store is one of the engines. Its reads return the sum of their entries' checksums.
type store interface {
	put(keys, values [][]byte) // in one durable commit
	scan() uint64
	get(keys [][]byte) uint64 // in one transaction
	close()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// checksum reads both ends of the value, as a program that uses it must.
func checksum(key, value []byte) uint64 {
	return uint64(key[keyBytes-1]) + uint64(value[0]) + uint64(value[valueBytes-1])
}

type entries struct {
	keys, values [][]byte
	sum          uint64
}

func newEntries(count int, shuffled bool) (e entries) {
	random := rand.New(rand.NewSource(1))
	order := random.Perm(count)
	keys, values := make([]byte, count*keyBytes), make([]byte, count*valueBytes)
	random.Read(values)
	for i := 0; i < count; i++ {
		key, value := keys[i*keyBytes:][:keyBytes], values[i*valueBytes:][:valueBytes]
		if !shuffled {
			order[i] = i
		}
		binary.BigEndian.PutUint64(key[8:], uint64(order[i]))
		e.keys, e.values = append(e.keys, key), append(e.values, value)
		e.sum += checksum(key, value)
	}
	return e
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// measure prints the rate of the work, which returns its number of operations.
func measure(workload, engine string, work func() int) {
	runtime.GC()
	start, cpuStart := time.Now(), cpuTime()
	count := float64(work())
	fmt.Printf("%-16s %-12s %10.0f /s %10.0f /CPU-s\n", workload, engine,
		count/time.Since(start).Seconds(), count/(cpuTime()-cpuStart).Seconds())
}

func expect(workload string, sum, wanted uint64) {
	if sum != wanted {
		log.Fatalf("%s: the checksum is %d, and must be %d", workload, sum, wanted)
	}
}

func commits(path, engine string, goroutines int, e entries) {
	s := open(engine, path, false)
	defer s.close()
	var next atomic.Int64
	measure(fmt.Sprint("commits-", goroutines), engine, func() int {
		var group sync.WaitGroup
		end := time.Now().Add(*duration)
		group.Add(goroutines)
		for g := 0; g < goroutines; g++ {
			go func() {
				defer group.Done()
				for more := true; more; more = time.Now().Before(end) {
					i := int(next.Add(1)) % len(e.keys)
					s.put(e.keys[i:i+1], e.values[i:i+1])
				}
			}()
		}
		group.Wait()
		return int(next.Load())
	})
}

func loadAndScan(path, engine, order string, e entries) store {
	s := open(engine, path, order == "ordered")
	measure("load-"+order, engine, func() int {
		for i := 0; i < len(e.keys); i += loadBatch {
			s.put(e.keys[i:i+loadBatch], e.values[i:i+loadBatch])
		}
		s.close()
		return len(e.keys)
	})
	s = open(engine, path, false)
	s.scan() // it fills the cache
	measure("scan-"+order, engine, func() int {
		for pass := 0; pass < scanPasses; pass++ {
			expect("scan", s.scan(), e.sum)
		}
		return scanPasses * len(e.keys)
	})
	return s
}

func gets(s store, engine, workload string, perTransaction int, e entries) {
	measure(workload, engine, func() int {
		var sum uint64
		for i := 0; i < len(e.keys); i += perTransaction {
			sum += s.get(e.keys[i : i+perTransaction])
		}
		expect(workload, sum, e.sum)
		return len(e.keys)
	})
}

func main() {
	flag.Parse()
	if flag.NArg() != 1 || *keyCount <= 0 || *keyCount%loadBatch != 0 {
		log.Fatalf("usage: gobench [OPTION...] DIR; -keys is a multiple of %d", loadBatch)
	}
	inNewFolder := func(work func(path string)) {
		folder, err := os.MkdirTemp(flag.Arg(0), "gobench")
		check(err)
		work(filepath.Join(folder, "db"))
		check(os.RemoveAll(folder))
	}
	ordered, shuffled := newEntries(*keyCount, false), newEntries(*keyCount, true)
	for round := 0; round < *rounds; round++ {
		for _, engine := range []string{"kiln", "bbolt", "bbolt-batch"} {
			inNewFolder(func(path string) { commits(path, engine, 64, shuffled) })
		}
		for _, engine := range []string{"kiln", "bbolt"} {
			inNewFolder(func(path string) { commits(path, engine, 1, shuffled) })
			inNewFolder(func(path string) { loadAndScan(path, engine, "ordered", ordered).close() })
			inNewFolder(func(path string) {
				s := loadAndScan(path, engine, "random", shuffled)
				gets(s, engine, "get", len(shuffled.keys), shuffled)
				gets(s, engine, "get-view", 1, shuffled)
				s.close()
			})
		}
	}
}
