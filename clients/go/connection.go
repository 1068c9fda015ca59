package peer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"regexp"
	"strconv"
	"sync/atomic"
	"time"
)

// clients/README.md explains these times, which are the same in all client libraries.
const (
	// silenceMin and silenceMax bound how long a peer may be silent beyond the time for which it was asked to wait.
	silenceMin = 3 * time.Second
	silenceMax = 30 * time.Second
	// pauseMax bounds how late a client notices that its peer has recovered.
	pauseMax = 5 * time.Second
	// holdingPauseMax applies instead while a worker holds a batch, because a restarted peer waits only 3 s for it to resume.
	holdingPauseMax = 500 * time.Millisecond
	// failoverWait is the longest time for which a peer is asked to wait if another one could take its place.
	failoverWait = 2 * time.Second
	// failoverPeriod is the beginning of an outage, in which attempts follow each other quickly.
	failoverPeriod = 15 * time.Second
	// takeOverAfter exceeds the 3 s that the peers need to notice that one is gone, and to name its successor.
	takeOverAfter = 4 * time.Second
	// standbyPause lies between the attempts of a consumer whose cursor is in use at a peer that it cannot reach.
	standbyPause = time.Second
	// defaultPatience is how long a single call tries a peer that is busy or away.
	defaultPatience = time.Minute
	warnAfter       = 5 * time.Second
	idleTimeout     = time.Minute
	forever         = time.Duration(1<<63 - 1)
)

var hostAndPort = regexp.MustCompile(`^[\w.:\[\]-]+$`)

// connection sends one request at a time to one peer, and chooses the next peer when that one fails. It has a transport of its own,
// because each TCP connection to one address may lead to another peer. One goroutine uses it at a time.
type connection struct {
	client *Client
	http   *http.Client
	// index is that of the configured address.
	index int
	// redirect is the address of the peer that serves the cursor, if another one has named it.
	redirect string
	// takesOver asks the next take to move the cursor to this peer.
	takesOver bool
	silence   time.Duration
	// isEstablished says that a peer has served this consumer, so its settings are right, and it waits for such a peer to return.
	isEstablished bool
	// hasLostAnswer says that a request may have taken effect without an answer that says so. A submission resets it when it begins.
	hasLostAnswer bool
	last          attemptResult
	// afterMove, unless it is nil, runs before an attempt if hasMoved says that the attempt may reach another peer.
	afterMove func() error
	hasMoved  bool
	// holdsBatch, unless it is nil, says whether the worker that uses this connection has a batch to resume.
	holdsBatch func() bool

	// A connection that has left a lone peer in vain does not try that again before staysUntil.
	staysUntil time.Time
	stay       time.Duration

	failingSince, misdirectedSince time.Time
	// followed has the peers that have been named since misdirectedSince.
	followed map[string]bool
	pause    time.Duration
}

// attemptResult describes the last request of a connection.
type attemptResult struct {
	token string
	// status is 0 without an answer.
	status int
	// servedBy is the peer that a 421 has named, and isInUse says that the cursor has consumers there.
	servedBy string
	isInUse  bool
	// isAlone says that the peer has lost all other serving peers.
	isAlone     bool
	hasTimedOut bool
}

type request struct {
	method, path string
	// key is the idempotency key of a submission.
	key         string
	contentType string
	body        io.Reader
	// wait is how long the peer may take on purpose.
	wait time.Duration
	// observer, unless it is nil, sees the answer of call arrive.
	observer io.Writer
}

func newConnection(client *Client) *connection {
	transport := &http.Transport{IdleConnTimeout: idleTimeout, DialTLSContext: client.dialTLS}
	connection := &connection{client: client, http: &http.Client{Transport: transport}, index: int(client.preferred.Load())}
	if client.tls != nil || client.usesMachineToken() {
		// A redirect could send the token without TLS, or to another port.
		connection.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	connection.reset()
	return connection
}

// dialTLS gives up soon, because connecting to a dead machine hangs. The timeout adapts to a slow network.
func (client *Client) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	began := time.Now()
	timeout := client.connectTimeout.beginAttempt(began)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		line := client.lineTo("https://" + address)
		for pause := timeout; sleep(ctx, pause) == nil; pause = checkInterval {
			if line.idleFor() > busyPeriod || time.Since(began) > queueDelayMax {
				cancel(os.ErrDeadlineExceeded)
			}
		}
	}()
	socket, err := (&tls.Dialer{Config: client.tls}).DialContext(ctx, network, address)
	if err != nil && context.Cause(ctx) == os.ErrDeadlineExceeded {
		err = &net.OpError{Op: "dial", Net: network, Err: os.ErrDeadlineExceeded}
	}
	if elapsed := time.Since(began); err == nil {
		client.connectTimeout.noteSuccess(elapsed, time.Now())
	} else if elapsed >= timeout {
		client.connectTimeout.noteTimeout(timeout, time.Now())
	}
	return socket, err
}

func (connection *connection) address() string {
	return cmp.Or(connection.redirect, connection.client.addresses[connection.index])
}

// close makes the next request connect again.
func (connection *connection) close() {
	connection.http.CloseIdleConnections()
	connection.last.isAlone = false
	connection.hasMoved = true
}

// send makes one attempt, and returns the body of the answer if the peer accepts the request. It must be closed.
func (connection *connection) send(ctx context.Context, what request) (io.ReadCloser, error) {
	address := connection.address()
	if _, isChecked := connection.client.checkedAddresses.Load(address); !isChecked {
		status, err := connection.readStatus(ctx)
		if err = cmp.Or(err, checkVersion(address, status)); err != nil {
			return nil, err
		}
		connection.client.checkedAddresses.Store(address, true)
	}
	return connection.exchange(ctx, what)
}

// readStatus returns nothing if the request is refused for another reason than its token, as by a proxy.
func (connection *connection) readStatus(ctx context.Context) ([]byte, error) {
	// This request stores nothing, even if its answer is lost.
	hasLostAnswer := connection.hasLostAnswer
	body, err := connection.exchange(ctx, request{method: http.MethodGet, path: "/v1/status"})
	connection.hasLostAnswer = hasLostAnswer
	if refused := refusalOf(err); refused.Status != 0 && refused.Status != http.StatusUnauthorized {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer body.Close()
	status, err := io.ReadAll(body)
	if err != nil {
		return nil, cmp.Or(contextError(ctx), connection.explain(err))
	}
	return status, nil
}

func (connection *connection) exchange(ctx context.Context, what request) (io.ReadCloser, error) {
	connection.last = attemptResult{}
	token, err := connection.client.readToken()
	if err = cmp.Or(connection.client.invalid, err); err != nil {
		return nil, err
	}
	connection.last.token = token
	watched, watchdog := watch(ctx, connection.silence+what.wait, connection.client.lineTo(connection.address()))
	var isWritten atomic.Bool
	watched = httptrace.WithClientTrace(watched, &httptrace.ClientTrace{GotConn: watchdog.noteSocket, WroteRequest: func(wrote httptrace.WroteRequestInfo) {
		isWritten.CompareAndSwap(false, wrote.Err == nil)
	}})
	outgoing, err := http.NewRequestWithContext(watched, what.method, connection.address()+what.path, watchdog.upload(what.body))
	if err != nil {
		watchdog.stop()
		return nil, err
	}
	if token != "" {
		outgoing.Header.Set("Authorization", "Bearer "+token)
	}
	if what.key != "" {
		outgoing.Header.Set("Idempotency-Key", what.key)
	}
	if what.contentType != "" && connection.client.tls != nil {
		// Lets consumers recognise a retry at another peer even if a peer's clock is wrong.
		outgoing.Header.Set("Sorcha-Time", strconv.FormatInt(time.Now().UnixMilli(), 10))
	}
	if what.contentType != "" {
		outgoing.Header.Set("Content-Type", what.contentType)
	}
	answer, err := connection.http.Do(outgoing)
	if err != nil {
		watchdog.stop()
		connection.hasLostAnswer = connection.hasLostAnswer || isWritten.Load()
		return nil, cmp.Or(contextError(ctx), connection.explain(err))
	}
	body := watchdog.download(answer.Body)
	connection.last.isAlone = connection.client.tls != nil && answer.Header.Get("Sorcha-Alone") == "true"
	if connection.last.status = answer.StatusCode; answer.StatusCode < http.StatusBadRequest {
		if !connection.last.isAlone {
			connection.stay = 0
		}
		return body, nil
	}
	defer body.Close()
	connection.hasLostAnswer = connection.hasLostAnswer || isUncertain(answer.StatusCode)
	var problem struct {
		Detail, Field, Peer string
		InUse               bool
	}
	if readJSON(body, &problem) != nil || problem.Detail == "" {
		problem.Detail = answer.Status
	}
	if answer.StatusCode == http.StatusMisdirectedRequest && connection.client.tls != nil {
		connection.last.servedBy, connection.last.isInUse = hostAndPort.FindString(problem.Peer), problem.InUse
	} else if !isTemporary(answer.StatusCode) {
		return nil, &RefusedError{Status: answer.StatusCode, Reason: problem.Detail, field: problem.Field}
	}
	seconds, _ := strconv.Atoi(answer.Header.Get("Retry-After"))
	return nil, &UnavailableError{Reason: problem.Detail, RetryAfter: time.Duration(seconds) * time.Second}
}

// isTemporary says whether a later attempt may succeed: the peer is busy, stops, or has no room at the moment.
func isTemporary(status int) bool {
	return isUncertain(status) || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || status == http.StatusInsufficientStorage
}

// isUncertain says that the request may have taken effect: a proxy has lost the answer, or the peer has failed or stopped during a write.
func isUncertain(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// explain turns the error of a request without an answer into one of this package.
func (connection *connection) explain(err error) error {
	if errors.Is(err, errSilent) {
		connection.silence = min(2*connection.silence, silenceMax)
	}
	network, isNetwork := errors.AsType[net.Error](err)
	connection.last.hasTimedOut = errors.Is(err, errSilent) || isNetwork && network.Timeout()
	_, isUnverified := errors.AsType[*tls.CertificateVerificationError](err)
	isUntrusted := isUnverified || errors.Is(err, http.ErrSchemeMismatch)
	// The name of a peer that is gone may lead to another server for a while.
	if isUntrusted && connection.redirect == "" {
		return &CertificateError{Address: connection.address(), Cause: errors.Unwrap(err)}
	}
	return &UnavailableError{Reason: fmt.Sprintf("the peer does not answer: %v", err)}
}

// call is like send, and parses the answer.
func (connection *connection) call(ctx context.Context, what request, parsed any) error {
	body, err := connection.send(ctx, what)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := readJSON(io.TeeReader(body, cmp.Or(what.observer, io.Discard)), parsed); err != nil {
		connection.hasLostAnswer = true
		return cmp.Or[error](contextError(ctx), &UnavailableError{Reason: fmt.Sprintf("the peer's answer cannot be read: %v", err)})
	}
	return nil
}

// postJSON is like call, with a body that it encodes.
func (connection *connection) postJSON(ctx context.Context, path string, wait time.Duration, body, parsed any) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	post := request{method: http.MethodPost, path: path, contentType: "application/json", body: bytes.NewReader(encoded), wait: wait}
	return connection.call(ctx, post, parsed)
}

// readJSON reads to the end, which keeps the connection alive.
func readJSON(body io.Reader, parsed any) error {
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, parsed)
}

// retry repeats an attempt while its error is temporary, for at most patience. If a peer is unfit, it tries the other addresses.
func (connection *connection) retry(ctx context.Context, patience time.Duration, attempt func() error) error {
	var refusals refusalRound
	for began := time.Now(); ; {
		if afterMove := connection.afterMove; afterMove != nil && connection.hasMoved {
			connection.afterMove = nil
			err := afterMove()
			if connection.afterMove, connection.hasMoved = afterMove, false; err != nil {
				return err
			}
		}
		if ctx.Err() != nil {
			return contextError(ctx)
		}
		pause, goesOn, err := connection.chooseNext(attempt(), &refusals)
		left := patience - time.Since(began)
		if !goesOn || left <= 0 {
			return err
		}
		if err := sleep(ctx, min(pause, left)); err != nil {
			return err
		}
	}
}

// chooseNext is like prepareRetry, and also leaves an unfit peer. Its error is the one to report if no attempt follows.
func (connection *connection) chooseNext(err error, refusals *refusalRound) (time.Duration, bool, error) {
	client := connection.client
	if client.tls == nil || !isUnfit(err) || connection.hasNewToken() {
		if err == nil && refusals.best != nil {
			client.preferred.Store(int64(connection.index))
		}
		pause, goesOn := connection.prepareRetry(err)
		if goesOn && refusals.noteUnavailable(connection) {
			return 0, false, refusals.best
		}
		return pause, goesOn, err
	}
	isFinal := refusals.noteRefusal(connection, err) || connection.takesOver
	connection.advance()
	if isFinal {
		connection.reset()
	}
	return 0, !isFinal, refusals.best
}

// hasNewToken says that the peer has refused a token which has been replaced since.
func (connection *connection) hasNewToken() bool {
	if connection.last.status != http.StatusUnauthorized {
		return false
	}
	token, err := connection.client.readToken()
	return err == nil && token != connection.last.token
}

// prepareRetry takes the result of an attempt, and chooses where and after what pause the next one is made, if any.
func (connection *connection) prepareRetry(err error) (time.Duration, bool) {
	unavailable, ok := errors.AsType[*UnavailableError](err)
	if !ok {
		connection.reset()
		return 0, connection.hasNewToken()
	}
	if connection.isStandby() {
		if connection.isMisdirectedFor(takeOverAfter) {
			connection.client.warnRarely("the cursor is in use at a peer that this consumer cannot reach, so it waits as a standby",
				"peer", connection.last.servedBy)
		}
		connection.follow()
		connection.failingSince, connection.pause = time.Now(), 0
		return standbyPause, true
	}
	if connection.failingSince.IsZero() {
		connection.failingSince = time.Now()
	}
	outage := time.Since(connection.failingSince)
	if outage > warnAfter {
		connection.client.warnRarely("the peer is unavailable, and is tried again", "error", err)
	}
	if connection.client.tls == nil || connection.last.status == http.StatusTooManyRequests {
		return max(connection.backOff(100*time.Millisecond, pauseMax), unavailable.RetryAfter), true
	}
	if connection.last.servedBy != "" {
		connection.follow()
	} else {
		connection.failOver()
	}
	if outage < failoverPeriod {
		return connection.backOff(40*time.Millisecond, 250*time.Millisecond), true
	}
	return connection.backOff(250*time.Millisecond, pauseMax), true
}

// isStandby says that the cursor is in use at a peer which this connection has failed to reach.
func (connection *connection) isStandby() bool {
	return connection.last.isInUse && connection.isMisdirectedFor(standbyPause)
}

// isMisdirectedFor says that redirects have not helped for so long. A peer that is named for the first time may just have taken over.
func (connection *connection) isMisdirectedFor(duration time.Duration) bool {
	since := connection.misdirectedSince
	return !since.IsZero() && connection.followed[connection.last.servedBy] && time.Since(since) > duration
}

// follow goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for long.
func (connection *connection) follow() {
	if connection.misdirectedSince.IsZero() {
		connection.misdirectedSince, connection.followed = time.Now(), map[string]bool{}
	}
	if connection.last.isInUse {
		connection.takesOver = false
	} else if connection.isMisdirectedFor(takeOverAfter) {
		connection.takesOver, connection.misdirectedSince = true, time.Time{}
		return
	}
	connection.close()
	connection.redirect, connection.followed[connection.last.servedBy] = "https://"+connection.last.servedBy, true
}

func (connection *connection) failOver() {
	isRedirected := connection.redirect != ""
	connection.advance()
	if !isRedirected {
		connection.client.prefer(connection.index)
	} else if connection.last.status != 0 {
		// The peer that serves the cursor can be reached, and hands it over by itself.
		connection.misdirectedSince = time.Time{}
	}
}

// advance makes the next request connect to the next address.
func (connection *connection) advance() {
	connection.close()
	connection.index = (connection.index + 1) % len(connection.client.addresses)
	connection.redirect, connection.takesOver = "", false
}

// leaveLonePeer moves to a linked peer if this one is alone. Before it moves, it calls beforeLeaving unless that is nil.
func (connection *connection) leaveLonePeer(ctx context.Context, beforeLeaving func()) {
	if !connection.wantsToLeave() {
		return
	}
	linked := connection.client.linkedPeers.connect(ctx, connection.client, connection.address())
	if linked == nil {
		return
	}
	if beforeLeaving != nil {
		beforeLeaving()
	}
	connection.close()
	connection.http, connection.index, connection.redirect = linked.http, linked.index, ""
	connection.stay = min(max(2*connection.stay, stayMin), stayMax)
	connection.staysUntil = time.Now().Add(connection.stay)
	connection.client.prefer(connection.index)
}

func (connection *connection) wantsToLeave() bool {
	return connection.last.isAlone && time.Now().After(connection.staysUntil)
}

// backOff returns a pause that is longer after each failure, and different for each client.
func (connection *connection) backOff(shortest, longest time.Duration) time.Duration {
	if connection.holdsBatch != nil && connection.holdsBatch() {
		longest = min(longest, holdingPauseMax)
	}
	connection.pause = min(max(2*connection.pause, shortest), longest)
	return connection.pause/2 + rand.N(connection.pause/2)
}

// reset ends an outage.
func (connection *connection) reset() {
	connection.failingSince, connection.misdirectedSince, connection.pause = time.Time{}, time.Time{}, 0
	connection.takesOver, connection.silence = false, silenceMax
	if connection.client.tls != nil {
		connection.silence = silenceMin
	}
}

// milliseconds formats the parameter of a request.
func milliseconds(duration time.Duration) string {
	return strconv.FormatInt(duration.Milliseconds(), 10) + "ms"
}
