// An example for docs/start/kubernetes.md: publishes one order, and prints every order of the network.
package main

import (
	"context"
	"log"
	"strings"

	peer "sorcha.org/peer"
)

func main() {
	ctx := context.Background()
	client, err := peer.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	// With a key, the order is published once, however many replicas start.
	options := peer.SubmitOptions{Register: "orders", Key: "order-1", Ack: 1}
	if _, err := client.Submit(ctx, strings.NewReader("a first order"), options); err != nil {
		log.Fatal(err)
	}
	for order, err := range client.Subscribe(ctx, "billing", peer.SubscribeOptions{Registers: []string{"orders"}}) {
		if err != nil {
			log.Fatal(err)
		}
		log.Println("got order", order.ID, "from", order.Origin)
	}
}
