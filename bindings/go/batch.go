// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

// packed holds copies of slices in one buffer, because C must not get Go's pointers to them.
type packed struct {
	bytes []byte
	sizes []C.size_t // with one more element, so that the first always exists
}

func pack(lists ...[][]byte) packed {
	count, size := 0, 0
	for _, list := range lists {
		count += len(list)
		for _, slice := range list {
			size += len(slice)
		}
	}
	p := packed{make([]byte, 0, size), make([]C.size_t, 0, count+1)}
	for _, list := range lists {
		for _, slice := range list {
			p.bytes = append(p.bytes, slice...)
			p.sizes = append(p.sizes, length(slice))
		}
	}
	p.sizes = append(p.sizes, 0)
	return p
}

// PutMany sets keys[i] to values[i]. Of equal keys, the last one wins.
//
// A batch is sorted, and its missing pages are read together. After an error some of the keys may
// be set; [Tx.Savepoint] undoes that.
func (c *Collection) PutMany(keys, values [][]byte) error {
	if len(keys) != len(values) {
		return errorf(ErrInvalid, "PutMany has %d keys, but %d values", len(keys), len(values))
	}
	return c.writeMany(C.GO_PUT_MANY, pack(keys, values), len(keys))
}

// DeleteMany deletes keys in a batch, as [Collection.PutMany] sets them. An absent key is no error.
func (c *Collection) DeleteMany(keys [][]byte) error {
	return c.writeMany(C.GO_DELETE_MANY, pack(keys), len(keys))
}

func (c *Collection) writeMany(batch C.enum_go_batch, p packed, count int) error {
	return c.write(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_many(txn, c.id, batch, pointer(p.bytes), &p.sizes[0], C.size_t(count),
			nil, nil, nil)
	})
}

// valueSizeGuess sizes the first buffer of GetMany. Larger values cost a second search.
const valueSizeGuess = 128

// GetMany returns copies of the keys' values, in the order of the keys. That of an absent key is
// nil, and an empty one is not.
func (c *Collection) GetMany(keys [][]byte) ([][]byte, error) {
	if err := c.enter(); err != nil {
		return nil, err
	}
	defer c.tx.leave()
	p := pack(keys)
	offsets := make([]C.size_t, 2*len(keys)+1)
	size := C.size_t(valueSizeGuess * len(keys))
	for {
		buffer := make([]byte, size)
		result := C.go_many(c.tx.handle, c.id, C.GO_GET_MANY, pointer(p.bytes), &p.sizes[0],
			C.size_t(len(keys)), pointer(buffer), &offsets[0], &size)
		if err := errorOf(result); err == nil {
			return unpack(buffer, offsets), nil
		} else if result.status != C.KILN_TRUNCATED {
			return nil, err
		}
	}
}

func unpack(buffer []byte, offsets []C.size_t) [][]byte {
	values := make([][]byte, len(offsets)/2)
	for i := range values {
		if start, end := offsets[2*i], offsets[2*i+1]; start != C.KILN_ABSENT {
			values[i] = buffer[start:end:end]
		}
	}
	return values
}
