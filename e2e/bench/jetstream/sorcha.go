// Sorcha: peers with their default settings, a subscription at each, and submissions that wait for a majority, as JetStream's do.

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// Numbers of fields and values in node.proto.
const (
	statusPeersLinked     = 10
	subscribeRequestOpen  = 1
	subscribeOpenStart    = 2
	startEarliest         = 1
	eventDelivery         = 1
	eventCaughtUp         = 3
	deliveryTransaction   = 2
	transactionBody       = 9
	partStart             = 1
	partBody              = 2
	partEnd               = 3
	submitStartBodyBytes  = 3
	submitStartHolders    = 4
	submitResponseHolders = 4
)

// streamUnansweredMax is how many submissions of one stream the peer works on (docs/guides/publish.md).
const streamUnansweredMax = 64

func startSorcha(ctx context.Context, program string, cluster *cluster, load *load) ([]sendFunc, error) {
	const domain, network = "bench.example", "bench"
	args := []string{"cert", "network", "--trust-domain", domain, "--network-id", network, "--out", cluster.path("tls")}
	for server := range load.servers {
		args = append(args, serverName(server))
	}
	if output, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s makes no certificates: %w\n%s", program, err, output)
	}
	for server := range load.servers {
		name := serverName(server)
		config := map[string]any{
			"networkId": network, "trustDomain": domain, "name": name,
			"listen":    map[string]any{"peer": cluster.serverAddresses[server], "api": cluster.clientAddresses[server], "admin": adminAddress, "tokenFile": "none"},
			"bootstrap": map[string]any{"addresses": cluster.serverAddresses[:server]},
			"tls":       map[string]any{"directory": cluster.path("tls", name)},
			"state":     map[string]any{"directory": cluster.path(name)},
		}
		if load.retention != "" {
			config["retention"] = map[string]any{"age": load.retention}
		}
		if err := cluster.startServer(server, config, program, "run", "--config"); err != nil {
			return nil, err
		}
	}
	var publishers []sendFunc
	for server, address := range cluster.clientAddresses {
		client := newNodeClient(address)
		checkLinked := func(ctx context.Context) error { return client.checkLinked(ctx, load.servers-1) }
		if err := retry(ctx, "link "+serverName(server), checkLinked); err != nil {
			return nil, err
		}
		if err := client.subscribe(ctx, server, load); err != nil {
			return nil, err
		}
		publishers = append(publishers, newSubmitter(ctx, client, load).send)
	}
	return publishers, nil
}

func (client *nodeClient) checkLinked(ctx context.Context, others int) error {
	var linked uint64
	emptyRequest := bytes.NewReader(make([]byte, 5))
	err := client.call(ctx, "GetStatus", emptyRequest, func(status []byte) { linked = findNumber(status, statusPeersLinked) })
	if err == nil && linked != uint64(others) {
		return fmt.Errorf("it has links to %d peers", linked)
	}
	return err
}

// subscribe returns when the subscription is open. If it ends later, its messages count as missing.
func (client *nodeClient) subscribe(ctx context.Context, server int, load *load) error {
	requests, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.Close() })
	go writer.Write(appendRequest(nil, subscribeRequestOpen, appendNumber(nil, subscribeOpenStart, startEarliest)))
	opened := make(chan struct{})
	markOpened := sync.OnceFunc(func() { close(opened) })
	go func() {
		err := client.call(ctx, "Subscribe", requests, func(event []byte) {
			if delivery := findBytes(event, eventDelivery); delivery != nil {
				load.recordDelivery(server, findBytes(findBytes(delivery, deliveryTransaction), transactionBody))
			} else if findField(event, eventCaughtUp) != nil {
				markOpened()
			}
		})
		if ctx.Err() == nil {
			log.Printf("the subscription at %s has ended: %v", serverName(server), err)
		}
	}()
	select {
	case <-opened:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(startMax):
		return errors.New("the subscription does not open")
	}
}

// submitter publishes at one peer with SubmitStream. It opens a further stream when all are full, so unansweredMax bounds them.
type submitter struct {
	ctx    context.Context
	client *nodeClient
	load   *load
	// holders is how many other peers make a majority with this one.
	holders uint64
	// start is the first request of every submission.
	start []byte

	body, requests []byte
	// logOnce limits the log to the first end of a stream with each outcome.
	logOnce [failed + 1]sync.Once
	// mutex guards the list and each stream's unanswered.
	mutex   sync.Mutex
	streams []*submitStream
}

type submitStream struct {
	writer *io.PipeWriter
	// unanswered has the numbers of messages in the order of their answers.
	unanswered []int
}

func newSubmitter(ctx context.Context, client *nodeClient, load *load) *submitter {
	holders := uint64(load.servers / 2)
	start := appendNumber(appendNumber(nil, submitStartBodyBytes, uint64(load.bodyBytes)), submitStartHolders, holders)
	return &submitter{ctx: ctx, client: client, load: load, holders: holders, start: appendRequest(nil, partStart, start)}
}

func (submitter *submitter) send(numbers []int) error {
	for len(numbers) > 0 {
		stream, count := submitter.assign(numbers)
		requests := submitter.requests[:0]
		for _, number := range numbers[:count] {
			submitter.body = submitter.load.appendBody(submitter.body[:0], number)
			requests = appendRequest(append(requests, submitter.start...), partBody, submitter.body)
			requests = appendRequest(requests, partEnd, nil)
		}
		// Fails if the stream has ended, and then its reader records the outcome of these messages.
		_, _ = stream.writer.Write(requests)
		submitter.requests, numbers = requests, numbers[count:]
	}
	return nil
}

// assign gives as many of the first messages as fit to a stream with room.
func (submitter *submitter) assign(numbers []int) (*submitStream, int) {
	submitter.mutex.Lock()
	defer submitter.mutex.Unlock()
	index := slices.IndexFunc(submitter.streams, func(stream *submitStream) bool { return len(stream.unanswered) < streamUnansweredMax })
	if index < 0 {
		requests, writer := io.Pipe()
		index, submitter.streams = len(submitter.streams), append(submitter.streams, &submitStream{writer: writer})
		go submitter.readAnswers(submitter.streams[index], requests)
	}
	stream := submitter.streams[index]
	count := min(len(numbers), streamUnansweredMax-len(stream.unanswered))
	stream.unanswered = append(stream.unanswered, numbers[:count]...)
	return stream, count
}

// readAnswers runs the call of a stream. The first refusal ends it.
func (submitter *submitter) readAnswers(stream *submitStream, requests *io.PipeReader) {
	defer requests.Close()
	defer context.AfterFunc(submitter.ctx, func() { requests.Close() })()
	err := submitter.client.call(submitter.ctx, "SubmitStream", requests, func(response []byte) {
		submitter.mutex.Lock()
		defer submitter.mutex.Unlock()
		outcome := unconfirmed
		if findNumber(response, submitResponseHolders) >= submitter.holders {
			outcome = acknowledged
		}
		submitter.load.recordAnswer(stream.unanswered[0], outcome)
		stream.unanswered = stream.unanswered[1:]
	})
	submitter.mutex.Lock()
	defer submitter.mutex.Unlock()
	submitter.streams = slices.DeleteFunc(submitter.streams, func(other *submitStream) bool { return other == stream })
	for index, outcome := range readOutcomes(err, len(stream.unanswered)) {
		if index == 0 && submitter.ctx.Err() == nil {
			submitter.logOnce[outcome].Do(func() { log.Printf("a stream of submissions has ended: %v", err) })
		}
		submitter.load.recordAnswer(stream.unanswered[index], outcome)
	}
}

// readOutcomes says what became of the submissions that were unanswered when their stream ended with this error. A refusal is that
// of the first, and lists which of the later ones the peer has accepted (docs/guides/publish.md).
func readOutcomes(err error, count int) []outcome {
	var status statusError
	if !errors.As(err, &status) || !status.isClearRefusal() {
		return slices.Repeat([]outcome{failed}, count)
	}
	outcomes := slices.Repeat([]outcome{refused}, count)
	for index, id := range strings.Split(status.metadata.Get("Sorcha-Accepted-After"), ",") {
		if id != "" && id != "-" && index+1 < count {
			outcomes[index+1] = unconfirmed
		}
	}
	return outcomes
}
