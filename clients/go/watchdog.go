package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"
)

var errSilent = errors.New("it is silent for too long")

// watchdog ends a request when the peer is silent for too long. The time that the caller takes to give or take a body does not count.
type watchdog struct {
	timer      *time.Timer
	limit      time.Duration
	ctx        context.Context
	cancel     context.CancelCauseFunc
	isAnswered atomic.Bool
}

// watch returns the context for a request, and its running watchdog.
func watch(ctx context.Context, limit time.Duration) (context.Context, *watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &watchdog{timer: time.AfterFunc(limit, func() { cancel(errSilent) }), limit: limit, ctx: ctx, cancel: cancel}
}

func (watchdog *watchdog) stop() {
	watchdog.timer.Stop()
	watchdog.cancel(nil)
}

// upload leaves a small body as it is, which the transport then sends in one piece with the header.
func (watchdog *watchdog) upload(body io.Reader) io.Reader {
	if _, isSmall := body.(*bytes.Reader); isSmall || body == nil {
		return body
	}
	return &watchedUpload{body: body, watchdog: watchdog}
}

func (watchdog *watchdog) download(body io.ReadCloser) io.ReadCloser {
	watchdog.isAnswered.Store(true)
	watchdog.timer.Stop()
	return &watchedDownload{body, watchdog}
}

type watchedUpload struct {
	body     io.Reader
	buffer   []byte
	watchdog *watchdog
}

// Read returns when the request ends, even if the body is a pipe that blocks: the transport waits for this call.
func (upload *watchedUpload) Read(buffer []byte) (int, error) {
	ctx := upload.watchdog.ctx
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	if !upload.watchdog.isAnswered.Load() {
		upload.watchdog.timer.Stop()
		defer upload.watchdog.timer.Reset(upload.watchdog.limit)
	}
	if len(upload.buffer) < len(buffer) {
		upload.buffer = make([]byte, len(buffer))
	}
	count, read := 0, make(chan error, 1)
	go func() {
		var err error
		count, err = upload.body.Read(upload.buffer[:len(buffer)])
		read <- err
	}()
	select {
	case err := <-read:
		return copy(buffer, upload.buffer[:count]), err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

type watchedDownload struct {
	body     io.ReadCloser
	watchdog *watchdog
}

func (download *watchedDownload) Read(buffer []byte) (int, error) {
	download.watchdog.timer.Reset(download.watchdog.limit)
	defer download.watchdog.timer.Stop()
	return download.body.Read(buffer)
}

func (download *watchedDownload) Close() error {
	defer download.watchdog.stop()
	return download.body.Close()
}
