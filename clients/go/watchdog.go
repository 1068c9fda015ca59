package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

var errSilent = errors.New("it is silent for too long")

// watchdog ends a request when the peer is silent for too long. The time that the caller takes to give or take a body does not count.
type watchdog struct {
	transfer transfer
	// waitingSince is nil while the caller has the turn.
	waitingSince atomic.Pointer[time.Time]
	timer        *time.Timer
	limit        time.Duration
	ctx          context.Context
	cancel       context.CancelCauseFunc
	isAnswered   atomic.Bool
}

// watch returns the context for a request, and its running watchdog.
func watch(ctx context.Context, limit time.Duration, line *line) (context.Context, *watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := &watchdog{transfer: transfer{line: line}, limit: limit, ctx: ctx, cancel: cancel}
	watchdog.resume()
	// The timer starts only when check can see it.
	watchdog.timer = time.AfterFunc(forever, watchdog.check)
	watchdog.timer.Reset(checkInterval)
	return ctx, watchdog
}

func (watchdog *watchdog) check() {
	if watchdog.ctx.Err() != nil {
		return
	}
	watchdog.transfer.check()
	if since := watchdog.waitingSince.Load(); since != nil && watchdog.transfer.measureSilence(*since) >= watchdog.limit {
		watchdog.cancel(errSilent)
	}
	watchdog.timer.Reset(checkInterval)
}

func (watchdog *watchdog) noteSocket(got httptrace.GotConnInfo) {
	if secure, isSecure := got.Conn.(*tls.Conn); isSecure {
		got.Conn = secure.NetConn()
	}
	socket, _ := got.Conn.(*net.TCPConn)
	watchdog.transfer.socket.Store(socket)
	watchdog.resume()
}

func (watchdog *watchdog) pause() { watchdog.waitingSince.Store(nil) }

func (watchdog *watchdog) resume() { watchdog.waitingSince.Store(new(time.Now())) }

func (watchdog *watchdog) stop() {
	watchdog.timer.Stop()
	watchdog.cancel(nil)
}

// upload leaves a small body as it is, which the transport then sends in one piece with the header.
func (watchdog *watchdog) upload(body io.Reader) io.Reader {
	if body == nil {
		return nil
	}
	if small, isSmall := body.(*bytes.Reader); isSmall {
		watchdog.transfer.unansweredBytes.Store(small.Size())
		return body
	}
	return &watchedUpload{body: body, watchdog: watchdog}
}

func (watchdog *watchdog) download(body io.ReadCloser) io.ReadCloser {
	watchdog.isAnswered.Store(true)
	watchdog.transfer.unansweredBytes.Store(0)
	watchdog.pause()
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
		upload.watchdog.pause()
		defer upload.watchdog.resume()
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
		upload.watchdog.transfer.unansweredBytes.Add(int64(count))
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
	download.watchdog.resume()
	defer download.watchdog.pause()
	return download.body.Read(buffer)
}

func (download *watchedDownload) Close() error {
	defer download.watchdog.stop()
	return download.body.Close()
}
