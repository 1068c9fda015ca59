// The application of the tests in ../applications/. Its replicas share the directory /data, with one SQLite database.
//
//	run ORDERS REPLICAS PER_SECOND   publish this replica's share of the orders, and handle orders; prints a line for each
//	hurry                            make all replicas publish as fast as they can
//	count                            print how many rows and how many different orders are handled
//	idle                             wait
//	serve                            print the id and the body of each CloudEvent that is posted to port 8080
//	submit REGISTER [TOKEN]          print "accepted", or why not
//	take-over HOST:PORT              move the cursor to this peer
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	_ "modernc.org/sqlite"
	peer "sorcha.org/peer"
)

const (
	cursor    = "billing"
	hurryFile = "/data/hurry"
	// publishers is how many submissions a replica has under way at most.
	publishers = 8
)

var ctx = context.Background()

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	number := func(index int) int { return must(strconv.Atoi(os.Args[index])) }
	switch os.Args[1] {
	case "run":
		run(number(2), number(3), number(4))
	case "hurry":
		check(os.WriteFile(hurryFile, nil, 0o666))
	case "count":
		var rows, orders int
		check(openDatabase().QueryRow("SELECT count(*), count(DISTINCT number) FROM handled").Scan(&rows, &orders))
		fmt.Println(rows, orders)
	case "idle":
		time.Sleep(24 * time.Hour)
	case "serve":
		check(http.ListenAndServe("localhost:8080", http.HandlerFunc(printEvent)))
	case "submit":
		submit(os.Args[2], os.Args[3:])
	case "take-over":
		takeOver(os.Args[2])
	}
}

func printEvent(_ http.ResponseWriter, request *http.Request) {
	fmt.Println(request.Header.Get("ce-id"), string(must(io.ReadAll(request.Body))))
}

// openDatabase has no constraint on the numbers, so that an order that is handled twice shows.
func openDatabase() *sql.DB {
	database := must(sql.Open("sqlite", "file:/data/shop.db?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=synchronous(off)"))
	must(database.Exec("CREATE TABLE IF NOT EXISTS handled (number INTEGER)"))
	return database
}

func run(orders, replicas, perSecond int) {
	// A pod from before the patch does nothing.
	if os.Getenv("SORCHA_API") == "" {
		time.Sleep(24 * time.Hour)
	}
	client := must(peer.FromEnv())
	share := claimShare(replicas)
	numbers := make(chan int)
	for range publishers {
		go publish(client, numbers)
	}
	go func() {
		tick := time.NewTicker(time.Second * time.Duration(replicas) / time.Duration(perSecond))
		for number := share; number < orders; number += replicas {
			if _, err := os.Stat(hurryFile); err != nil {
				<-tick.C
			}
			numbers <- number
		}
	}()
	consume(client, openDatabase())
}

// claimShare returns a number below replicas that no other replica has.
func claimShare(replicas int) int {
	for share := range replicas {
		if os.Mkdir(fmt.Sprint("/data/share-", share), 0o777) == nil {
			return share
		}
	}
	log.Fatal("a replica has started again")
	return 0
}

func publish(client *peer.Client, numbers <-chan int) {
	for number := range numbers {
		began := time.Now()
		options := peer.SubmitOptions{Register: "orders", Key: fmt.Sprint("order-", number), Ack: 1}
		receipt := must(client.SubmitWithReceipt(ctx, strings.NewReader(strconv.Itoa(number)), options))
		fmt.Println("published", number, began.UnixMilli(), time.Now().UnixMilli(), receipt.Duplicate)
	}
}

func consume(client *peer.Client, database *sql.DB) {
	for batch, err := range client.Batches(ctx, cursor, peer.SubscribeOptions{Registers: []string{"orders"}}) {
		check(err)
		tx := must(database.BeginTx(ctx, nil))
		var lines strings.Builder
		var numbers []int
		for _, order := range must(batch.Once(ctx, tx, "?")) {
			number := must(strconv.Atoi(string(must(order.Body(ctx)))))
			must(tx.Exec("INSERT INTO handled VALUES (?)", number))
			numbers = append(numbers, number)
		}
		check(tx.Commit())
		for _, order := range batch {
			fmt.Fprintln(&lines, "delivered", order.ID[:16])
		}
		for _, number := range numbers {
			fmt.Fprintln(&lines, "handled", number, time.Now().UnixMilli())
		}
		fmt.Print(lines.String())
	}
}

func submit(register string, token []string) {
	if len(token) > 0 {
		check(os.Unsetenv("SORCHA_TOKEN_FILE"))
		check(os.Setenv("SORCHA_TOKEN", token[0]))
	}
	options := peer.SubmitOptions{Register: register, Patience: 5 * time.Second}
	if _, err := must(peer.FromEnv()).Submit(ctx, strings.NewReader("0"), options); err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("accepted")
}

// takeOver leaves the one transaction that it takes to the replicas, when its short lease ends.
func takeOver(address string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(os.Getenv("SORCHA_CA")))
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	url := "https://" + address + "/v1/cursors/" + cursor + "/take?register=orders&max=1&lease=1s&takeOver=true"
	request := must(http.NewRequest(http.MethodPost, url, nil))
	request.Header.Set("Authorization", "Bearer "+string(must(os.ReadFile(os.Getenv("SORCHA_TOKEN_FILE")))))
	fmt.Println(must(client.Do(request)).Status)
}
