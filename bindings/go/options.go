// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"math"
	"time"
)

// Durability is what a commit guarantees when it returns. The zero value is the database's
// durability for a transaction, and [Full] for a database.
type Durability uint32

// The durabilities. With each of them, a crash leaves a transaction complete or absent.
const (
	Full Durability = C.KILN_FULL // on stable storage: it survives a loss of power
	OS   Durability = C.KILN_OS   // given to the operating system: it survives the process
	Lazy Durability = C.KILN_LAZY // written in the background, within 100 ms
)

// Options are the options of [Open]. With the zero value it creates a missing database, and each
// commit is synced.
type Options struct {
	MustExist bool // return ErrNotFound instead of creating the database
	ReadOnly  bool // write nothing; it implies MustExist
	Shared    bool // other processes of this host may read and write the database too
	Secondary bool // read the checkpoints of a writer that need not share; see DB.Refresh
	InMemory  bool // a new database that has no files; the path is only its name

	Durability Durability    // of the commits that do not choose their own
	Secret     *Secret       // encrypts a new database; an encrypted one needs it
	Wait       time.Duration // how long to wait before ErrInUse; negative: forever
	CacheBytes uint64        // 0: a quarter of the memory; a process's databases share one cache
	PageBytes  uint32        // of a new database: a power of two from 4096 to 65536; 0: default
	LogDir     string        // of a new database's write-ahead log; "": inside the database
}

// Secret is the secret of an encrypted database. Set exactly one field.
type Secret struct {
	Key        []byte // 32 random bytes
	KeyFile    string // a file with 32 random bytes, or with 64 hexadecimal digits
	Passphrase string // deriving its key takes 128 MiB and about half a second
}

func (o *Options) flags() (flags C.uint32_t) {
	if !o.MustExist && !o.ReadOnly && !o.Secondary {
		flags |= C.KILN_CREATE
	}
	if o.ReadOnly {
		flags |= C.KILN_OPEN_READONLY
	}
	if o.Shared {
		flags |= C.KILN_SHARED
	}
	if o.Secondary {
		flags |= C.KILN_SECONDARY
	}
	if o.InMemory {
		flags |= C.KILN_MEMORY
	}
	return flags
}

func (o *Options) native(memory *arena) (*C.kiln_options, error) {
	options := &C.kiln_options{
		size:        C.sizeof_kiln_options,
		flags:       o.flags(),
		page_bytes:  C.uint32_t(o.PageBytes),
		cache_bytes: C.uint64_t(o.CacheBytes),
		durability:  C.kiln_durability(o.Durability),
		wait_ms:     milliseconds(o.Wait),
	}
	var err error
	if options.rfl_dir, err = memory.text("log directory", o.LogDir); err != nil {
		return nil, err
	}
	options.secret, err = o.Secret.native(memory)
	return options, err
}

func (s *Secret) native(memory *arena) (*C.kiln_secret, error) {
	if s == nil {
		return nil, nil
	}
	secret := (*C.kiln_secret)(memory.copy(make([]byte, C.sizeof_kiln_secret)))
	secret.size = C.sizeof_kiln_secret
	if s.Key != nil {
		if len(s.Key) != C.KILN_SECRET_KEY_BYTES {
			return nil, errorf(ErrInvalid, "the secret's key has %d bytes, and must have %d",
				len(s.Key), C.KILN_SECRET_KEY_BYTES)
		}
		C.go_secret_key(secret, memory.copy(s.Key))
	}
	var err error
	if secret.key_file, err = memory.text("key file's path", s.KeyFile); err != nil {
		return nil, err
	}
	secret.passphrase, err = memory.text("passphrase", s.Passphrase)
	return secret, err
}

const forever = math.MaxUint32

// milliseconds rounds up, so that a wait does not end early.
func milliseconds(duration time.Duration) C.uint32_t {
	if duration < 0 || duration >= forever*time.Millisecond {
		return forever
	}
	return C.uint32_t((duration + time.Millisecond - 1) / time.Millisecond)
}
