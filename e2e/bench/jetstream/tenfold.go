// Ten times the target load at one peer of three: what became of each submission, and whether memory and disk stay level.

package main

import (
	"context"
	"errors"
	"io/fs"
	"log"
	"math"
	"path/filepath"
	"time"
)

// tenfoldShape has the shortest retention that a peer accepts.
var tenfoldShape = shape{servers: 3, publishers: 1, bodyBytes: 200, retention: "60s"}

const (
	// tenfoldDrainMax is how long after the last arrival a message counts as lost: three rounds of reconciliation.
	tenfoldDrainMax = 30 * time.Second
	// Memory and disk are read this often in each quarter of a run. Their mean evens out the removal of whole segments.
	samplesPerQuarter = 50
)

type tenfoldReport struct {
	tally
	// HeldBack counts messages that were never sent, because the peer has slowed the streams down.
	HeldBack              int    `json:"heldBack"`
	Seconds               figure `json:"seconds"`
	AcknowledgedPerSecond figure `json:"acknowledgedPerSecond"`
	AcceptedP99Ms         figure `json:"acceptedP99Ms"`
	// MemoryMiB and DiskMiB have an entry for each peer.
	MemoryMiB   []quarters `json:"memoryMiB"`
	DiskMiB     []quarters `json:"diskMiB"`
	MemoryRatio figure     `json:"memoryRatio"`
	DiskRatio   figure     `json:"diskRatio"`
}

// quarters has the mean of a value in each quarter of a run.
type quarters [4]figure

// largestGrowth divides the last quarter by the second, for the peer that has grown most. Stores and caches fill in the first.
func largestGrowth(peers []quarters) (largest figure) {
	for _, means := range peers {
		if means[1] == 0 {
			return figure(math.Inf(1))
		}
		largest = max(largest, means[3]/means[1])
	}
	return largest
}

// tally counts messages by what became of them.
type tally struct {
	Offered      int `json:"offered"`
	Acknowledged int `json:"acknowledged"`
	Unconfirmed  int `json:"unconfirmed"`
	Refused      int `json:"refused"`
	Failed       int `json:"failed"`
	Unanswered   int `json:"unanswered"`
	// Lost counts acknowledged and unconfirmed messages that a consumer lacks.
	Lost                int `json:"lost"`
	RefusedButDelivered int `json:"refusedButDelivered"`
}

func countOutcomes(load *load) tally {
	tally := tally{Offered: len(load.messages)}
	counts := [...]*int{
		unanswered: &tally.Unanswered, acknowledged: &tally.Acknowledged, unconfirmed: &tally.Unconfirmed,
		refused: &tally.Refused, failed: &tally.Failed,
	}
	for number := range load.messages {
		message := &load.messages[number]
		*counts[message.outcome()]++
		if message.isOwed() {
			tally.Lost++
		}
		if message.outcome() == refused && message.consumers.Load() != 0 {
			tally.RefusedButDelivered++
		}
	}
	return tally
}

func measureTenfold(ctx context.Context, program, directory string, rate int, length time.Duration) (tenfoldReport, error) {
	load := newLoad(tenfoldShape, 1, rate, length)
	load.stopsAt = length + time.Second
	report := tenfoldReport{
		Seconds: figure(length.Seconds()), MemoryMiB: make([]quarters, load.servers), DiskMiB: make([]quarters, load.servers),
	}
	err := system{startSorcha, program}.underLoad(ctx, directory, load, func(ctx context.Context, cluster *cluster) error {
		for quarter := range 4 {
			for sample := range samplesPerQuarter {
				sleep(ctx, length*time.Duration(quarter*samplesPerQuarter+sample+1)/(4*samplesPerQuarter)-load.elapsed())
				if err := errors.Join(context.Cause(ctx), report.addSample(cluster, quarter)); err != nil {
					return err
				}
			}
			log.Printf("%.0f s: %d delivered, memory %.0f MiB, disk %.0f MiB",
				load.elapsed().Seconds(), load.delivered.Load(), report.MemoryMiB, report.DiskMiB)
		}
		load.awaitSettled(ctx, length+tenfoldDrainMax)
		report.tally, report.AcceptedP99Ms = countOutcomes(load), load.evaluate(0, length).AcceptedP99Ms
		report.HeldBack = report.Unanswered - int(load.inFlight[0].Load())
		report.Unanswered -= report.HeldBack
		return context.Cause(ctx)
	})
	report.AcknowledgedPerSecond = figure(report.Acknowledged) / report.Seconds
	report.MemoryRatio, report.DiskRatio = largestGrowth(report.MemoryMiB), largestGrowth(report.DiskMiB)
	return report, err
}

func (report *tenfoldReport) addSample(cluster *cluster, quarter int) error {
	for server, process := range cluster.processes {
		var usage usage
		if err := usage.add(process.Pid); err != nil {
			return err
		}
		report.MemoryMiB[server][quarter] += figure(usage.residentKiB) / 1024 / samplesPerQuarter
		report.DiskMiB[server][quarter] += figure(sumFileSizes(cluster.path(serverName(server)))) / (1 << 20) / samplesPerQuarter
	}
	return nil
}

// sumFileSizes skips what it cannot read, because the peer removes files meanwhile.
func sumFileSizes(directory string) (bytes int64) {
	_ = filepath.Walk(directory, func(_ string, file fs.FileInfo, err error) error {
		if err == nil {
			bytes += file.Size()
		}
		return nil
	})
	return bytes
}
