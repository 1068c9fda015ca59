// Command jetstream puts the same load on five Sorcha peers and on five NATS JetStream servers, by turns, and prints one JSON
// object. `cargo xtask bench jetstream` builds and runs it; docs/internals/benchmarks.md says what it measures. Linux only.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
)

func main() {
	log.SetFlags(0)
	// The servers need the processors: trade memory for fewer collections, and wake no second thread.
	debug.SetGCPercent(400)
	runtime.GOMAXPROCS(max(1, runtime.NumCPU()/4))
	if err := compareSystems(); err != nil {
		log.Fatal(err)
	}
}

func compareSystems() error {
	var options options
	peer := flag.String("sorcha-peer", "", "path of the program")
	server := flag.String("nats-server", "", "path of the program")
	directory := flag.String("directory", "", "a directory on the disk that is measured")
	seed := flag.Uint64("seed", 1, "seed of arrivals and bodies")
	flag.IntVar(&options.seconds, "seconds", 0, "length of a run at the largest rate; runs at fixed rates take 30 s at most")
	flag.IntVar(&options.rounds, "rounds", 0, "runs of which the median counts")
	flag.IntVar(&options.rateMax, "rate-max", 0, "highest rate that is offered, messages a second")
	flag.Func("rates", "measure only these fixed `rates`, such as 300,1000, without the largest rate and the overload", options.addRates)
	only := flag.String("only", "", "measure only this `system`: sorcha or jetstream")
	flag.Parse()
	if *directory == "" || min(options.seconds, options.rounds) < 1 {
		return errors.New("-directory, -seconds and -rounds need values: give them, or use `cargo xtask bench jetstream`")
	}
	if (options.rateMax > 0) == (len(options.rates) > 0) {
		return errors.New("give either -rate-max or -rates")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	newContender := func(name, program string, start startFunc) *contender {
		return &contender{options: options, run: func(trial trial) (result, error) {
			trial.seed += *seed
			result, err := runTrial(ctx, start, program, *directory, trial)
			if err != nil {
				return result, fmt.Errorf("%s at %d a second: %w", name, trial.rate, err)
			}
			log.Printf("%-9s %6d/s: %s", name, trial.rate, result)
			return result, nil
		}}
	}
	report := map[string]any{
		"servers": serverCount, "bodyBytes": bodyBytes, "processors": runtime.NumCPU(), "p99LimitMs": p99Limit.Milliseconds(),
	}
	var contenders []*contender
	for _, system := range []struct {
		name, flag, program string
		start               startFunc
	}{{"sorcha", "-sorcha-peer", *peer, startSorcha}, {"jetstream", "-nats-server", *server, startJetStream}} {
		if *only != "" && *only != system.name {
			continue
		}
		if system.program == "" {
			return fmt.Errorf("%s is missing: give the path of the program, or name the other system with -only", system.flag)
		}
		contender := newContender(system.name, system.program, system.start)
		contenders, report[system.name] = append(contenders, contender), contender
	}
	if len(contenders) == 0 {
		return fmt.Errorf("-only is %q: write sorcha or jetstream", *only)
	}
	if err := compare(contenders...); err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(report)
}
