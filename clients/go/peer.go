// Package peer is a client of a Sorcha network: of the peer beside your application, or of several peers with TLS and failover.
package peer

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	defaultAddress = "127.0.0.1:7451"
	defaultURL     = "http://" + defaultAddress
	// machineTokenFile is written by a peer on a machine, for root and the group sorcha.
	machineTokenFile = "/var/lib/sorcha/admin.token"
	// idleMax is how many connections are kept for later submissions. Guess: the goroutines of a busy publisher.
	idleMax = 256
	// warningPause is the time before a warning is logged again.
	warningPause = time.Minute
)

// Options are those of NewWithOptions.
type Options struct {
	// Token is that of an application.
	Token string
	// TokenFile has the token instead. It is read for each request, so the token may change.
	TokenFile string
	// CA has root certificates in PEM. With it or CAFile, only these are trusted; otherwise those of the system.
	CA string
	// CAFile is a file with more of them.
	CAFile string
}

// Client talks to one peer at a time. Any number of goroutines may use it.
type Client struct {
	// Token is that of an application. Without it, a client of the peer on this machine uses that peer's own token, if it may read it.
	Token string

	// addresses are URLs without a path of the API.
	addresses []string
	// tls is nil with plain HTTP, which has no failover.
	tls       *tls.Config
	tokenFile string
	// invalid is the error of New, which every request returns.
	invalid error

	// preferred is the index of the address at which new connections start.
	preferred      atomic.Int64
	connectTimeout connectTimeout
	// lines has a *line for each address.
	lines sync.Map
	// checkedAddresses has the addresses whose version the client has accepted, as its keys.
	checkedAddresses sync.Map

	mutex     sync.Mutex
	idle      []*connection
	fileToken string
	warned    map[string]time.Time

	withdrawals withdrawals
	linkedPeers linkedPeerFinder
	calls       runningCalls
}

// New returns a client of the peer that answers at an address. If the address is not valid, every request says so.
func New(address string) *Client {
	client, err := NewWithOptions(address, Options{})
	if err != nil {
		return &Client{addresses: []string{address}, invalid: err}
	}
	return client
}

// FromEnv returns the client that SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA and SORCHA_CA_FILE describe.
func FromEnv() (*Client, error) {
	return NewWithOptions(cmp.Or(os.Getenv("SORCHA_API"), defaultAddress), Options{
		Token: os.Getenv("SORCHA_TOKEN"), TokenFile: os.Getenv("SORCHA_TOKEN_FILE"),
		CA: os.Getenv("SORCHA_CA"), CAFile: os.Getenv("SORCHA_CA_FILE"),
	})
}

// NewWithOptions returns a client of HOST:PORT, of http://HOST:PORT, or of one or more https://HOST:PORT with commas between them.
func NewWithOptions(address string, options Options) (*Client, error) {
	addresses, err := parseAddresses(address)
	if err != nil {
		return nil, err
	}
	if addresses[0] == "http://localhost:7451" && options.Token+options.TokenFile == "" && readMachineToken() != "" {
		// The name may lead to ::1, where any user of the machine can listen.
		addresses[0] = defaultURL
	}
	client := &Client{Token: options.Token, addresses: addresses, tokenFile: options.TokenFile}
	if strings.HasPrefix(addresses[0], "https://") {
		roots, err := loadRoots(options)
		if err != nil {
			return nil, err
		}
		client.tls = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	} else if options.CA != "" || options.CAFile != "" {
		return nil, fmt.Errorf("root certificates are given, but '%s' is without TLS: write https://HOST:PORT", address)
	}
	if _, err := client.readToken(); err != nil {
		return nil, err
	}
	return client, nil
}

// Shutdown ends all running and later calls with ErrShutdown, as if their contexts were cancelled, and does not wait for them.
// Consume lets its running handlers finish, and returns nil.
func (client *Client) Shutdown() {
	client.calls.cancelAll()
	client.Close()
}

// Close closes the connections that are kept for later submissions. The client stays usable: to end its calls, use Shutdown.
func (client *Client) Close() {
	client.mutex.Lock()
	idle := client.idle
	client.idle = nil
	client.mutex.Unlock()
	for _, connection := range idle {
		connection.close()
	}
}

// prefer makes new connections start at an address. The idle ones probably lead to the peer that was left, and are closed.
func (client *Client) prefer(index int) {
	client.preferred.Store(int64(index))
	client.Close()
}

func parseAddresses(text string) ([]string, error) {
	addresses := strings.Split(text, ",")
	for index, address := range addresses {
		address = strings.TrimRight(strings.TrimSpace(address), "/")
		if !strings.Contains(address, "://") {
			address = "http://" + address
		}
		parsed, err := url.Parse(address)
		if err != nil || parsed.Host == "" || (parsed.Scheme != "http" && parsed.Scheme != "https") {
			return nil, fmt.Errorf("'%s' is no address of a peer: write HOST:PORT or https://HOST:PORT", addresses[index])
		}
		if len(addresses) > 1 && parsed.Scheme != "https" {
			return nil, fmt.Errorf("'%s' has several addresses: write each as https://HOST:PORT, because only that port shares cursors", text)
		}
		addresses[index] = parsed.String()
	}
	return addresses, nil
}

// loadRoots returns nil for the roots of the system.
func loadRoots(options Options) (*x509.CertPool, error) {
	if options.CA == "" && options.CAFile == "" {
		return nil, nil
	}
	text := options.CA
	if options.CAFile != "" {
		file, err := os.ReadFile(options.CAFile)
		if err != nil {
			return nil, fmt.Errorf("the root certificates cannot be read: %w", err)
		}
		text += "\n" + string(file)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(text)) {
		return nil, errors.New("the root certificates are not in PEM: give text with BEGIN CERTIFICATE")
	}
	return roots, nil
}

// readToken returns the last token while its file is being replaced.
func (client *Client) readToken() (string, error) {
	token := client.Token
	if client.tokenFile != "" {
		text, err := os.ReadFile(client.tokenFile)
		client.mutex.Lock()
		client.fileToken = cmp.Or(strings.Trim(string(text), "\ufeff \t\r\n"), client.fileToken)
		token = client.fileToken
		client.mutex.Unlock()
		if token == "" {
			return "", fmt.Errorf("the token file %s cannot be read: %w", client.tokenFile, cmp.Or(err, errors.New("it is empty")))
		}
	} else if client.usesMachineToken() {
		token = readMachineToken()
	}
	if token = strings.TrimSpace(token); !isHeaderValue(token) {
		return "", errors.New("the token has characters other than visible ASCII: check where it comes from")
	}
	return token, nil
}

func (client *Client) usesMachineToken() bool {
	return client.Token == "" && client.tokenFile == "" && client.addresses[0] == defaultURL
}

// readMachineToken returns nothing if this user cannot read the file. The peer's refusal then says what to do.
func readMachineToken() string {
	text, _ := os.ReadFile(machineTokenFile)
	return strings.TrimSpace(string(text))
}

func isHeaderValue(text string) bool {
	return !strings.ContainsFunc(text, func(each rune) bool { return (each < ' ' && each != '\t') || each > '~' })
}

// acquire returns a connection that no other goroutine uses.
func (client *Client) acquire() *connection {
	client.mutex.Lock()
	defer client.mutex.Unlock()
	if last := len(client.idle) - 1; last >= 0 {
		connection := client.idle[last]
		client.idle = client.idle[:last]
		return connection
	}
	return newConnection(client)
}

func (client *Client) release(connection *connection) {
	client.mutex.Lock()
	defer client.mutex.Unlock()
	if len(client.idle) < idleMax && connection.failingSince.IsZero() && !client.calls.isShutDown.Load() {
		client.idle = append(client.idle, connection)
	} else {
		connection.close()
	}
}

// warnRarely logs a text unless it was logged within the warningPause.
func (client *Client) warnRarely(text string, details ...any) {
	client.mutex.Lock()
	maps.DeleteFunc(client.warned, func(_ string, at time.Time) bool { return time.Since(at) > warningPause })
	_, isRecent := client.warned[text]
	if client.warned == nil {
		client.warned = map[string]time.Time{}
	}
	if !isRecent {
		client.warned[text] = time.Now()
	}
	client.mutex.Unlock()
	if !isRecent {
		slog.Warn(text, details...)
	}
}
