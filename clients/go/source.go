package peer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync"
	"sync/atomic"
)

// smallBodyMax is the size up to which a body is copied, which saves a write to the socket.
const smallBodyMax = 64 << 10

// source gives the body of a submission to one attempt after another.
type source struct {
	body io.Reader
	// seeker is nil if the body can be read only once.
	seeker      io.Seeker
	begin, size int64
	// small is the whole body, or nil.
	small   []byte
	attempt *attemptReader
}

func newSource(body io.Reader) (*source, error) {
	if value := reflect.ValueOf(body); body == nil || value.Kind() == reflect.Pointer && value.IsNil() {
		return nil, errors.New("the body is nil: submit an io.Reader, such as a strings.Reader, a bytes.Reader or an open file")
	}
	if buffer, isBuffer := body.(*bytes.Buffer); isBuffer {
		body = bytes.NewReader(buffer.Bytes())
	}
	source := &source{body: body}
	seeker, isSeeker := body.(io.Seeker)
	if !isSeeker {
		return source, nil
	}
	begin, err := seeker.Seek(0, io.SeekCurrent)
	if err != nil {
		// A file that is a pipe.
		return source, nil
	}
	source.seeker, source.begin = seeker, begin
	head, err := io.ReadAll(io.LimitReader(body, smallBodyMax))
	if err != nil {
		return nil, fmt.Errorf("the body cannot be read: %w", err)
	}
	if len(head) == 0 && begin > 0 {
		return nil, errors.New("the body is a reader that is at its end: rewind it with Seek(0, io.SeekStart)")
	}
	if len(head) < smallBodyMax {
		source.small = head
	} else if end, err := seeker.Seek(0, io.SeekEnd); err == nil {
		source.size = end - begin
	}
	return source, nil
}

func (source *source) canRepeat() bool { return source.seeker != nil }

// rewind lets the caller's next attempt send the whole body.
func (source *source) rewind() {
	if source.canRepeat() {
		_, _ = source.seeker.Seek(source.begin, io.SeekStart)
	}
}

// open returns the body for the next attempt.
func (source *source) open() (io.Reader, error) {
	if source.small != nil {
		return bytes.NewReader(source.small), nil
	}
	if source.canRepeat() {
		if _, err := source.seeker.Seek(source.begin, io.SeekStart); err != nil {
			return nil, err
		}
	}
	source.attempt = &attemptReader{body: source.body}
	return source.attempt, nil
}

// detach ends an attempt. It returns whether the body can serve another one, and the error of reading it, if any.
func (source *source) detach() (bool, error) {
	attempt := source.attempt
	if attempt == nil {
		return true, nil
	}
	attempt.isDetached.Store(true)
	if source.canRepeat() {
		// Waits for a read in progress. That of a pipe may never end.
		attempt.reading.Lock()
		defer attempt.reading.Unlock()
	}
	if err := attempt.err.Load(); err != nil {
		return false, fmt.Errorf("the body cannot be read: %w", *err)
	}
	return source.canRepeat() || !attempt.isBegun.Load(), nil
}

// attemptReader is the body of one attempt. The HTTP transport may read on after the attempt has failed, and would take bytes
// away from the next one. It is no io.Closer, so that the transport leaves a file open.
type attemptReader struct {
	body                io.Reader
	reading             sync.Mutex
	isBegun, isDetached atomic.Bool
	err                 atomic.Pointer[error]
}

func (attempt *attemptReader) Read(buffer []byte) (int, error) {
	attempt.reading.Lock()
	defer attempt.reading.Unlock()
	attempt.isBegun.Store(true)
	if attempt.isDetached.Load() {
		return 0, io.ErrClosedPipe
	}
	count, err := attempt.body.Read(buffer)
	if err != nil && err != io.EOF {
		attempt.err.Store(&err)
	}
	return count, err
}
