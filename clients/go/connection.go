package peer

import (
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
	"regexp"
	"strconv"
	"time"
)

// clients/README.md explains these times, which are the same in all client libraries.
const (
	connectTimeoutMin = 500 * time.Millisecond
	connectTimeoutMax = 10 * time.Second
	// silenceMin and silenceMax bound how long a peer may be silent beyond the time for which it was asked to wait.
	silenceMin = 3 * time.Second
	silenceMax = 30 * time.Second
	// failoverWait is the longest time for which a peer is asked to wait if another one could take its place.
	failoverWait = 2 * time.Second
	// failoverPeriod is the beginning of an outage, in which attempts follow each other quickly.
	failoverPeriod = 15 * time.Second
	// takeOverAfter exceeds the 3 s that the peers need to notice that one is gone, and to name its successor.
	takeOverAfter = 4 * time.Second
	warnAfter     = 5 * time.Second
	idleTimeout   = time.Minute
	forever       = time.Duration(1<<63 - 1)
)

var hostAndPort = regexp.MustCompile(`^[\w.:\[\]-]+$`)

// connection sends one request at a time to one peer, and chooses the next peer when that one fails. It has a transport of its own,
// because each TCP connection to one address may lead to another peer.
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

	// Of the last request: the token, the status or 0, and the peer that a 421 has named.
	token    string
	status   int
	servedBy string

	failingSince, misdirectedSince time.Time
	// followed has the peers that have been named since misdirectedSince.
	followed map[string]bool
	pause    time.Duration
}

type request struct {
	method, path string
	// key is the idempotency key of a submission.
	key  string
	body io.Reader
	// wait is how long the peer may take on purpose.
	wait time.Duration
}

func newConnection(client *Client) *connection {
	transport := &http.Transport{IdleConnTimeout: idleTimeout, DialTLSContext: client.dialTLS}
	connection := &connection{client: client, http: &http.Client{Transport: transport}, index: int(client.preferred.Load())}
	if client.tls != nil {
		// A redirect could send the token without TLS.
		connection.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	connection.reset()
	return connection
}

// dialTLS gives up soon, because connecting to a dead machine hangs. The timeout adapts to a slow network.
func (client *Client) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	timeout, began := time.Duration(client.connectTimeout.Load()), time.Now()
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: timeout}, Config: client.tls}
	socket, err := dialer.DialContext(ctx, network, address)
	if elapsed := time.Since(began); err == nil {
		client.connectTimeout.Store(int64(min(max(4*elapsed, connectTimeoutMin), connectTimeoutMax)))
	} else if elapsed >= timeout {
		client.connectTimeout.Store(int64(min(timeout*3/2, connectTimeoutMax)))
	}
	return socket, err
}

func (connection *connection) address() string {
	return cmp.Or(connection.redirect, connection.client.addresses[connection.index])
}

// close makes the next request connect again.
func (connection *connection) close() { connection.http.CloseIdleConnections() }

// send makes one attempt, and returns the body of the answer if the peer accepts the request. It must be closed.
func (connection *connection) send(ctx context.Context, what request) (io.ReadCloser, error) {
	connection.status, connection.servedBy = 0, ""
	token, err := connection.client.readToken()
	if err = cmp.Or(connection.client.invalid, err); err != nil {
		return nil, err
	}
	connection.token = token
	watched, watchdog := watch(ctx, connection.silence+what.wait)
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
		outgoing.Header.Set("Content-Type", "application/octet-stream")
	}
	answer, err := connection.http.Do(outgoing)
	if err != nil {
		watchdog.stop()
		return nil, cmp.Or(ctx.Err(), connection.explain(err))
	}
	body := watchdog.download(answer.Body)
	if connection.status = answer.StatusCode; answer.StatusCode < http.StatusBadRequest {
		return body, nil
	}
	defer body.Close()
	var problem struct{ Detail, Peer string }
	if readJSON(body, &problem) != nil || problem.Detail == "" {
		problem.Detail = answer.Status
	}
	if answer.StatusCode == http.StatusMisdirectedRequest && connection.client.tls != nil {
		connection.servedBy = hostAndPort.FindString(problem.Peer)
	} else if !isTemporary(answer.StatusCode) {
		return nil, &RefusedError{Status: answer.StatusCode, Reason: problem.Detail}
	}
	seconds, _ := strconv.Atoi(answer.Header.Get("Retry-After"))
	return nil, &UnavailableError{Reason: problem.Detail, RetryAfter: time.Duration(seconds) * time.Second}
}

// isTemporary says whether a later attempt may succeed: the peer is busy, stops, or has no room at the moment.
func isTemporary(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout, http.StatusInsufficientStorage:
		return true
	}
	return false
}

// explain turns the error of a request without an answer into one of this package.
func (connection *connection) explain(err error) error {
	if errors.Is(err, errSilent) {
		connection.silence = min(2*connection.silence, silenceMax)
	}
	var unverified *tls.CertificateVerificationError
	isUntrusted := errors.As(err, &unverified) || errors.Is(err, http.ErrSchemeMismatch)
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
	if err := readJSON(body, parsed); err != nil {
		return cmp.Or[error](ctx.Err(), &UnavailableError{Reason: fmt.Sprintf("the peer's answer cannot be read: %v", err)})
	}
	return nil
}

// readJSON reads to the end, which keeps the connection alive.
func readJSON(body io.Reader, parsed any) error {
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, parsed)
}

// retry repeats an attempt while its error is temporary, for at most patience.
func (connection *connection) retry(ctx context.Context, patience time.Duration, attempt func() error) error {
	for began := time.Now(); ; {
		err := attempt()
		pause, isTemporary := connection.prepareRetry(err)
		left := patience - time.Since(began)
		if !isTemporary || left <= 0 {
			return err
		}
		if err := sleep(ctx, min(pause, left)); err != nil {
			return err
		}
	}
}

// prepareRetry takes the result of an attempt, and chooses where and after what pause the next one is made, if any.
func (connection *connection) prepareRetry(err error) (time.Duration, bool) {
	var unavailable *UnavailableError
	if !errors.As(err, &unavailable) {
		connection.reset()
		if connection.status != http.StatusUnauthorized {
			return 0, false
		}
		token, err := connection.client.readToken()
		return 0, err == nil && token != connection.token
	}
	if connection.failingSince.IsZero() {
		connection.failingSince = time.Now()
	}
	outage := time.Since(connection.failingSince)
	if outage > warnAfter {
		connection.client.warnRarely("the peer is unavailable, and is tried again", "error", err)
	}
	if connection.client.tls == nil || connection.status == http.StatusTooManyRequests {
		return max(connection.backOff(100*time.Millisecond, 30*time.Second), unavailable.RetryAfter), true
	}
	if connection.servedBy != "" {
		connection.follow()
	} else {
		connection.failOver()
	}
	if outage < failoverPeriod {
		return connection.backOff(40*time.Millisecond, 250*time.Millisecond), true
	}
	return connection.backOff(250*time.Millisecond, 5*time.Second), true
}

// follow goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for long.
func (connection *connection) follow() {
	if connection.misdirectedSince.IsZero() {
		connection.misdirectedSince, connection.followed = time.Now(), map[string]bool{}
	}
	// A peer that is named for the first time may just have taken over.
	if connection.followed[connection.servedBy] && time.Since(connection.misdirectedSince) > takeOverAfter {
		connection.takesOver, connection.misdirectedSince = true, time.Time{}
		return
	}
	connection.close()
	connection.redirect, connection.followed[connection.servedBy] = "https://"+connection.servedBy, true
}

func (connection *connection) failOver() {
	connection.close()
	connection.index = (connection.index + 1) % len(connection.client.addresses)
	if connection.redirect == "" {
		// The idle connections probably lead to the same peer, and each would wait for its own timeout.
		connection.client.preferred.Store(int64(connection.index))
		connection.client.Close()
	} else if connection.status != 0 {
		// The peer that serves the cursor can be reached, and hands it over by itself.
		connection.misdirectedSince = time.Time{}
	}
	connection.redirect, connection.takesOver = "", false
}

// backOff returns a pause that is longer after each failure, and different for each client.
func (connection *connection) backOff(shortest, longest time.Duration) time.Duration {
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

func sleep(ctx context.Context, pause time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
	return ctx.Err()
}

func milliseconds(duration time.Duration) string {
	return strconv.FormatInt(duration.Milliseconds(), 10)
}
