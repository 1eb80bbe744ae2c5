// SPDX-License-Identifier: Apache-2.0

package raftstore

import (
	"io"
	"math"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTruncationAtBothEnds(t *testing.T) {
	store, err := Open(t.TempDir(), nil)
	check(t, err)
	defer store.Close()
	kept := &raft.Log{Index: 256, Term: 2, Type: raft.LogBarrier, Data: []byte{0, 255}}
	check(t, store.StoreLogs([]*raft.Log{{Index: 255}, kept, {Index: 257}, {Index: math.MaxUint64}}))
	check(t, store.DeleteRange(0, 255))
	check(t, store.DeleteRange(257, math.MaxUint64))
	first, _ := store.FirstIndex()
	last, _ := store.LastIndex()
	entry := &raft.Log{Extensions: []byte("of another entry")}
	check(t, store.GetLog(256, entry))
	if first != 256 || last != 256 || !reflect.DeepEqual(entry, kept) {
		t.Fatalf("the log runs from %d to %d, and has %v", first, last, entry)
	}
	if err := store.GetLog(255, entry); err != raft.ErrLogNotFound {
		t.Fatalf("a deleted entry gives %v", err)
	}
}

// sum is a state machine without snapshots. It adds the first byte of each command.
type sum struct {
	raft.FSM
	total atomic.Int64
}

func (s *sum) Apply(entry *raft.Log) any { return s.total.Add(int64(entry.Data[0])) }

// applyOnNode starts a cluster of one node, applies a command, and returns the sum.
func applyOnNode(t *testing.T, path string, command byte) any {
	store, err := Open(path, nil)
	check(t, err)
	defer store.Close()
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput = "only", io.Discard
	config.HeartbeatTimeout = 50 * time.Millisecond
	config.ElectionTimeout = config.HeartbeatTimeout
	config.LeaderLeaseTimeout = config.HeartbeatTimeout
	address, transport := raft.NewInmemTransport("")
	node, err := raft.NewRaft(config, &sum{}, store, store, raft.NewInmemSnapshotStore(), transport)
	check(t, err)
	defer func() { check(t, node.Shutdown().Error()) }()
	members := raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: address}}}
	if err := node.BootstrapCluster(members).Error(); err != raft.ErrCantBootstrap {
		check(t, err)
	}
	for try := 0; try < 6000 && node.State() != raft.Leader; try++ {
		time.Sleep(10 * time.Millisecond)
	}
	applied := node.Apply([]byte{command}, 0)
	check(t, applied.Error())
	return applied.Response()
}

func TestARestartedNodeReplaysItsLog(t *testing.T) {
	path := t.TempDir()
	applyOnNode(t, path, 40)
	if total := applyOnNode(t, path, 2); total != int64(42) {
		t.Fatalf("the sum is %v", total)
	}
}
