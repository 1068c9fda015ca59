// Which runs are made and in which order: the fixed rates, the search for the largest rate, its confirmation, and an overload.

package main

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
)

const (
	// fixedSecondsMax and probeSecondsMax shorten the runs at fixed rates and those of the search.
	fixedSecondsMax = 30
	probeSecondsMax = 10
	// precision is the ratio between a rate that fails and one that holds at which the search ends.
	precision = 1.1
	// rateMin is the rate below which the search gives up.
	rateMin = 50
	// overloadFactor is the rate of the overload, as a multiple of the largest rate.
	overloadFactor = 2
	// overloadSecondsMax is long enough to show a queue that grows slowly.
	overloadSecondsMax = 120
)

var fixedRates = []int{300, 1000, 5000}

type options struct {
	seconds, rounds, rateMax int
	// rates replace fixedRates if there are any, and no other runs are made.
	rates []int
}

// addRates reads rates that are separated by commas.
func (options *options) addRates(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil || rate < 1 {
			return fmt.Errorf("%q is no rate: write messages a second, such as 300,1000", text)
		}
		options.rates = append(options.rates, rate)
	}
	return nil
}

// contender is one of the two systems, with its results.
type contender struct {
	Fixed []row `json:"fixed"`
	// Largest is nil if no rate holds, or if only given rates are measured.
	Largest *row `json:"largest"`
	// Overload is nil if Largest is, or if rateMax does not allow it.
	Overload *row `json:"overload"`

	options options
	run     runFunc
	// candidate is the largest rate that held in the search.
	candidate int
}

type runFunc func(trial) (result, error)

// compare takes the contenders through each phase. They alternate after every run, so that a slow minute of the machine hits both.
func compare(contenders ...*contender) error {
	phases := []func(*contender, runFunc) error{
		(*contender).measureFixed, (*contender).search, (*contender).confirm, (*contender).overload,
	}
	if len(contenders[0].options.rates) > 0 {
		phases = phases[:1]
	}
	for _, phase := range phases {
		var failure error
		var turns []func() (struct{}, bool)
		for _, contender := range contenders {
			next, stop := iter.Pull(func(yield func(struct{}) bool) {
				err := phase(contender, func(trial trial) (result, error) {
					if yield(struct{}{}); failure != nil {
						return result{}, failure
					}
					return contender.run(trial)
				})
				if err != nil {
					failure = err
				}
			})
			defer stop()
			turns = append(turns, next)
		}
		for len(turns) > 0 {
			if _, continues := turns[0](); continues {
				turns = append(turns, turns[0])
			}
			turns = turns[1:]
		}
		if failure != nil {
			return failure
		}
	}
	return nil
}

func (contender *contender) measureFixed(run runFunc) error {
	contender.Fixed = []row{}
	rates := contender.options.rates
	if len(rates) == 0 {
		rates = slices.DeleteFunc(slices.Clone(fixedRates), func(rate int) bool { return rate > contender.options.rateMax })
	}
	for _, rate := range rates {
		row, err := contender.measureRounds(run, trial{rate: rate, seconds: min(contender.options.seconds, fixedSecondsMax)})
		if err != nil {
			return err
		}
		contender.Fixed = append(contender.Fixed, row)
	}
	return nil
}

// search doubles the rate until it fails, and then bisects. It starts from what the fixed rates have shown.
func (contender *contender) search(run runFunc) error {
	holds, fails := 0, math.MaxInt32
	for _, row := range contender.Fixed {
		if row.Holds {
			holds, fails = row.Offered, math.MaxInt32
		} else {
			fails = min(fails, row.Offered)
		}
	}
	for holds < contender.options.rateMax && fails > rateMin && float64(fails) > precision*float64(holds) {
		var rate int
		switch {
		case fails == math.MaxInt32:
			rate = min(max(2*holds, fixedRates[0]), contender.options.rateMax)
		case holds == 0:
			rate = fails / 2
		default:
			rate = bisect(holds, fails)
		}
		probe := trial{rate: rate, seconds: min(contender.options.seconds, probeSecondsMax), stopsEarly: true}
		result, err := run(probe)
		if err == nil && !result.Holds {
			// One stall of the disk must not halve the result.
			result, err = run(probe)
		}
		if err != nil {
			return err
		}
		if result.Holds {
			holds = rate
		} else {
			fails = rate
		}
	}
	contender.candidate = holds
	return nil
}

// bisect returns the geometric mean of two rates.
func bisect(holds, fails int) int {
	return int(math.Sqrt(float64(holds) * float64(fails)))
}

// confirm runs the rate of the search at full length. It lowers the rate in growing steps until it holds, and then bisects the last step.
func (contender *contender) confirm(run runFunc) error {
	rate, fails := contender.candidate, 0
	for step := precision; rate >= rateMin; step *= precision {
		row, err := contender.measureRounds(run, trial{rate: rate, seconds: contender.options.seconds, stopsEarly: true})
		if err != nil {
			return err
		}
		if row.Holds {
			contender.Largest = &row
		} else {
			fails = rate
		}
		switch {
		case contender.Largest == nil:
			rate = int(math.Ceil(float64(rate) / step))
		case float64(fails) > math.Ceil(precision*float64(contender.Largest.Offered)):
			rate = bisect(contender.Largest.Offered, fails)
		default:
			return nil
		}
	}
	return nil
}

// overload offers more than the system can carry.
func (contender *contender) overload(run runFunc) error {
	if contender.Largest == nil || overloadFactor*contender.Largest.Offered > contender.options.rateMax {
		return nil
	}
	rate, seconds := overloadFactor*contender.Largest.Offered, min(contender.options.seconds, overloadSecondsMax)
	row, err := contender.measureRounds(run, trial{rate: rate, seconds: seconds})
	contender.Overload = &row
	return err
}

// measureRounds repeats a trial with a seed for each round.
func (contender *contender) measureRounds(run runFunc, trial trial) (row, error) {
	var results []result
	failed := 0
	for round := range contender.options.rounds {
		trial.seed = uint64(round)
		result, err := run(trial)
		if err != nil {
			return row{}, err
		}
		results = append(results, result)
		if !result.Holds {
			failed++
		}
		if trial.stopsEarly && 2*failed >= contender.options.rounds {
			break
		}
	}
	return summarize(trial.rate, results), nil
}
