// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import (
	"strings"
	"unsafe"
)

var noBytes C.char

// pointer gives C the bytes of a slice for one call. Only a nil slice is NULL, which C takes for an
// open bound or an absent value.
func pointer(bytes []byte) *C.char {
	switch {
	case len(bytes) > 0:
		return (*C.char)(unsafe.Pointer(&bytes[0]))
	case bytes != nil:
		return &noBytes
	default:
		return nil
	}
}

func length(bytes []byte) C.size_t { return C.size_t(len(bytes)) }

// terminated returns the text with the zero byte that ends it in C.
func terminated(what, text string) ([]byte, error) {
	if strings.IndexByte(text, 0) >= 0 {
		return nil, errorf(ErrInvalid, "the %s contains a zero byte", what)
	}
	bytes := make([]byte, len(text)+1)
	copy(bytes, text)
	return bytes, nil
}

// An arena owns C memory, to which an options struct may point.
type arena struct{ blocks [][]byte }

func (a *arena) copy(bytes []byte) unsafe.Pointer {
	block := C.CBytes(bytes)
	a.blocks = append(a.blocks, unsafe.Slice((*byte)(block), len(bytes)))
	return block
}

// text returns NULL for an empty text.
func (a *arena) text(what, text string) (*C.char, error) {
	bytes, err := terminated(what, text)
	if err != nil || text == "" {
		return nil, err
	}
	return (*C.char)(a.copy(bytes)), nil
}

// free overwrites the blocks first, because they may hold a secret.
func (a *arena) free() {
	for _, block := range a.blocks {
		for i := range block {
			block[i] = 0
		}
		C.free(unsafe.Pointer(&block[0]))
	}
}
