// SPDX-License-Identifier: Apache-2.0

package kiln

// #include "go_calls.h"
import "C"

import "io"

// Reader returns a reader of a key's value, or [ErrNotFound]. It reads only the pieces that you ask
// for, and is valid until the transaction ends. Do not change the key while you read it.
func (c *Collection) Reader(key []byte) (*io.SectionReader, error) {
	var size C.uint64_t
	err := c.read(func(txn *C.kiln_txn) C.struct_go_result {
		return C.go_value_size(txn, c.id, pointer(key), length(key), &size)
	})
	if err != nil {
		return nil, err
	}
	return io.NewSectionReader(&valueReader{c, append([]byte(nil), key...)}, 0, int64(size)), nil
}

type valueReader struct {
	collection *Collection
	key        []byte
}

func (r *valueReader) ReadAt(piece []byte, offset int64) (int, error) {
	c := r.collection
	if err := c.tx.ctx.Err(); err != nil {
		return 0, err
	}
	if err := c.enter(); err != nil {
		return 0, err
	}
	defer c.tx.leave()
	return c.readPiece(r.key, offset, piece)
}

// readPiece fills a piece that lies within the value. The caller has entered the transaction.
func (c *Collection) readPiece(key []byte, offset int64, piece []byte) (int, error) {
	var count C.size_t
	err := errorOf(C.go_value_read(c.tx.handle, c.id, pointer(key), length(key),
		C.uint64_t(offset), pointer(piece), length(piece), &count))
	if err == nil && int(count) < len(piece) {
		err = io.ErrUnexpectedEOF
	}
	return int(count), err
}

// A stream is a put whose value C fetches in pieces.
//
// The transaction's mutex is released while the source runs, so the source may read the
// transaction. C refuses changes meanwhile, and an abort waits for the stream's end.
type stream struct {
	collection *Collection
	key        []byte
	source     io.Reader
	left       int64
	pipe       *io.PipeReader // the source, if it is a ValueWriter
}

// PutFrom sets a key's value to the next size bytes of the source, without holding them in memory.
// After an error the key is unchanged, and the transaction continues.
//
// The source may read the transaction, but not change it. A slow source delays other writers,
// unless the transaction is [Concurrent].
func (c *Collection) PutFrom(key []byte, source io.Reader, size int64) error {
	s := &stream{collection: c, key: key, source: source, left: size}
	if err := s.start(); err != nil {
		return err
	}
	return s.run()
}

// start takes the transaction's mutex and a place among the long calls. run releases both.
func (s *stream) start() error {
	if s.collection == nil {
		return errNoCollection
	}
	if s.left < 0 {
		return errorf(ErrInvalid, "the value's size is negative: %d", s.left)
	}
	tx := s.collection.tx
	if err := tx.lock(); err != nil {
		return err
	}
	var err error
	if tx.stream != nil {
		err = errorf(ErrState, "the transaction is already writing a value")
	} else {
		err = longCalls.acquire(tx.ctx, tx.db.closing)
	}
	if err != nil {
		tx.mutex.Unlock()
		return err
	}
	tx.stream = s
	return nil
}

func (s *stream) run() error {
	c, tx := s.collection, s.collection.tx
	defer s.finish()
	if s.left == 0 { // C would not call fill, which waits for the close of a ValueWriter
		if _, err := s.fill(0, nil); err != nil {
			return err
		}
	}
	call := tx.newCall()
	call.transfer = s.fill
	return call.run(func(call C.uintptr_t) C.struct_go_result {
		return C.go_value_write(call, tx.handle, c.id, pointer(s.key), length(s.key),
			C.uint64_t(s.left))
	})
}

func (s *stream) finish() {
	tx := s.collection.tx
	longCalls.release()
	s.collection.noteWrite()
	tx.stream = nil
	if tx.ended != nil {
		tx.abortLocked(tx.ended)
	}
	tx.mutex.Unlock()
}

func (s *stream) fill(_ int, piece []byte) (int, error) {
	count, err := s.readUnlocked(piece)
	if ended := s.collection.tx.ended; ended != nil {
		return count, ended
	}
	if err == io.EOF {
		return count, io.ErrUnexpectedEOF
	}
	return count, err
}

func (s *stream) readUnlocked(piece []byte) (int, error) {
	tx := s.collection.tx
	tx.mutex.Unlock()
	defer tx.mutex.Lock()
	count, err := io.ReadFull(s.source, piece)
	s.left -= int64(count)
	if err == nil && s.left == 0 && s.pipe != nil {
		_, err = io.Copy(io.Discard, s.pipe) // the value is stored only when its writer closes
	}
	return count, err
}

func (s *stream) cancel(reason error) {
	if s.pipe != nil {
		s.pipe.CloseWithError(reason)
	}
}

// ValueWriter writes a value in pieces. [Collection.Writer] returns one.
type ValueWriter struct {
	pipe   *io.PipeWriter
	left   int64
	result *Receipt
}

// Writer returns a writer that takes exactly size bytes, which [ValueWriter.Close] stores as the
// key's value. Until then the transaction can read, but not change anything or commit. The rest is
// as for [Collection.PutFrom].
func (c *Collection) Writer(key []byte, size int64) (*ValueWriter, error) {
	reader, writer := io.Pipe()
	s := &stream{c, append([]byte(nil), key...), reader, size, reader}
	if err := s.start(); err != nil {
		return nil, err
	}
	result := &Receipt{done: make(chan struct{})}
	go func() {
		result.err = s.run()
		reader.CloseWithError(result.err)
		close(result.done)
	}()
	return &ValueWriter{writer, size, result}, nil
}

// Write adds a piece to the value. Bytes beyond its size fail the whole value.
func (w *ValueWriter) Write(piece []byte) (int, error) {
	if w == nil || w.pipe == nil {
		return 0, errNoWriter
	}
	if excess := int64(len(piece)) - w.left; excess > 0 {
		err := errorf(ErrInvalid, "the write exceeds the value's size by %d bytes", excess)
		w.pipe.CloseWithError(err)
		return 0, err
	}
	if len(piece) == 0 {
		return 0, nil
	}
	count, err := w.pipe.Write(piece)
	w.left -= int64(count)
	return count, err
}

// Close stores the value. If bytes are missing, it returns [io.ErrUnexpectedEOF] and the key is
// unchanged.
func (w *ValueWriter) Close() error {
	if w == nil || w.pipe == nil {
		return errNoWriter
	}
	w.pipe.Close()
	<-w.result.done
	return w.result.err
}

var errNoWriter = errorf(ErrInvalid, "the writer is nil: check the error of Collection.Writer")
