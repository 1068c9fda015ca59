package peer

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// startPeer needs sorcha-peer on the PATH.
func startPeer(t *testing.T) *Client {
	command := exec.Command("sorcha-peer", "dev")
	output, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Signal(os.Interrupt)
		_ = command.Wait()
	})
	var address string
	if _, err := fmt.Fscanln(output, &address); err != nil {
		t.Fatal("the peer has printed no address: ", err)
	}
	return New(address)
}

func TestAConsumerGetsTheNamedRegistersAndThoseThatMatchAPattern(t *testing.T) {
	client := startPeer(t)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	for _, register := range []string{"sales.berlin", "salesman", "stock", "news", "paris.returns"} {
		if _, err := client.Submit(ctx, strings.NewReader("x"), SubmitOptions{Register: register}); err != nil {
			t.Fatal(err)
		}
	}

	batch, err := client.Fetch(ctx, "single", FetchOptions{RegisterPatterns: []string{"sales.*"}})
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Close()
	if len(batch.Transactions) != 1 || batch.Transactions[0].Register != "sales.berlin" {
		t.Errorf("the batch has %d transactions, and should have only that of sales.berlin", len(batch.Transactions))
	}

	var consumed []string
	err = client.Consume(ctx, "union", func(_ context.Context, transaction *Transaction) error {
		if consumed = append(consumed, transaction.Register); len(consumed) == 3 {
			stop()
		}
		return nil
	}, ConsumeOptions{Registers: []string{"stock"}, RegisterPatterns: []string{"sales.*", "*.returns"}})
	if err != nil || !slices.Equal(consumed, []string{"sales.berlin", "stock", "paris.returns"}) {
		t.Errorf("consumed %q: %v", consumed, err)
	}
}

func TestOnlyAnEmptyListOfRegistersIsAnError(t *testing.T) {
	client, none := startPeer(t), []string{}
	fetchOrder(t, client, "all", FetchOptions{})
	_, err := client.Fetch(t.Context(), "empty", FetchOptions{Registers: none})
	handle := func(context.Context, *Transaction) error { return nil }
	failures := []error{err, client.Consume(t.Context(), "empty", handle, ConsumeOptions{RegisterPatterns: none})}
	for _, err := range client.Batches(t.Context(), "empty", SubscribeOptions{Registers: none}) {
		failures = append(failures, err)
		break
	}
	for _, err := range failures {
		if err == nil || !strings.Contains(err.Error(), "the list of registers is empty") {
			t.Error(err)
		}
	}
}
