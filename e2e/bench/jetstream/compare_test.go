package main

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

var testOptions = options{seconds: 300, rounds: 3, rateMax: 100_000}

func TestTheLargestRateIsFoundWithinATenth(t *testing.T) {
	for _, capacity := range []int{300, 2100, 5000, 17_000} {
		system := &contender{options: testOptions, run: func(trial trial) (result, error) {
			return result{Holds: trial.rate <= capacity}, nil
		}}
		if err := compare(system); err != nil {
			t.Fatal(err)
		}
		if found := system.Largest.Offered; found > capacity || float64(found)*precision < float64(capacity) {
			t.Errorf("found %d for a capacity of %d", found, capacity)
		}
		if system.Overload.Offered <= capacity {
			t.Errorf("%d is no overload for a capacity of %d", system.Overload.Offered, capacity)
		}
	}
}

func TestARateThatHoldsOnlyBrieflyIsNotTheLargest(t *testing.T) {
	tiring := &contender{options: testOptions, run: func(trial trial) (result, error) {
		return result{Holds: trial.rate <= 4000 || trial.rate <= 8000 && trial.seconds < 300}, nil
	}}
	broken := &contender{options: testOptions, run: func(trial) (result, error) { return result{}, nil }}
	if err := compare(tiring, broken); err != nil || tiring.Largest.Offered > 4000 || broken.Largest != nil {
		t.Errorf("%v, %v, %v", err, tiring.Largest, broken.Largest)
	}
}

func TestTheSustainedRateIsFoundWithinATenthFarBelowTheBriefOne(t *testing.T) {
	for capacity := 2000; capacity < 12_000; capacity += 700 {
		system := &contender{options: testOptions, run: func(trial trial) (result, error) {
			return result{Holds: trial.rate <= capacity || trial.rate <= 12_000 && trial.seconds < 300}, nil
		}}
		if err := compare(system); err != nil {
			t.Fatal(err)
		}
		if found := system.Largest.Offered; found > capacity || float64(found)*precision < float64(capacity) {
			t.Errorf("found %d for a capacity of %d", found, capacity)
		}
	}
}

func TestSystemsAlternateUntilOneCannotRun(t *testing.T) {
	var order strings.Builder
	failure := errors.New("no start")
	system := func(name string) *contender {
		return &contender{options: testOptions, run: func(trial) (result, error) {
			if order.WriteString(name); order.Len() == 7 {
				return result{}, failure
			}
			return result{}, nil
		}}
	}
	if err := compare(system("a"), system("b")); err != failure || order.String() != "abababa" {
		t.Errorf("%v after %s", err, &order)
	}
}

func TestGivenRatesAreTheOnlyRuns(t *testing.T) {
	given := options{seconds: 5, rounds: 2}
	if err := given.addRates("300,1000"); err != nil {
		t.Fatal(err)
	}
	var order strings.Builder
	system := func(name string) *contender {
		return &contender{options: given, run: func(trial trial) (result, error) {
			fmt.Fprintf(&order, "%s%d ", name, trial.rate)
			return result{Holds: true}, nil
		}}
	}
	if err := compare(system("a"), system("b")); err != nil || order.String() != "a300 b300 a300 b300 a1000 b1000 a1000 b1000 " {
		t.Errorf("%v after %s", err, &order)
	}
}

func TestARateThatIsNoPositiveNumberIsRefused(t *testing.T) {
	for _, list := range []string{"", "300,", "0", "-5", "1k"} {
		if err := new(options).addRates(list); err == nil {
			t.Errorf("%q is accepted", list)
		}
	}
}

func TestAMessageCountsWhenEveryConsumerHasIt(t *testing.T) {
	load := newLoad(1, 50, 100*time.Millisecond)
	load.began.Store(new(time.Now().Add(-100 * time.Millisecond)))
	for number := range load.messages {
		load.recordAnswer(number, true)
		for _, server := range []int{0, 1, 2, 3, 3} {
			load.recordDelivery(server, load.appendBody(nil, number))
		}
	}
	if result := load.evaluate(0, time.Second); result.Holds || !math.IsInf(float64(result.P50Ms), 1) {
		t.Errorf("one consumer has nothing: %v", result)
	}
	for number := range load.messages {
		load.recordDelivery(4, load.appendBody(nil, number))
	}
	if result := load.evaluate(0, time.Second); result.Missing != 0 || result.P99Ms < 100 || !load.isSettled() {
		t.Errorf("the first message was due 100 ms ago: %v", result)
	}
}

func TestOnlyAcceptedMessagesAreAwaitedUnderOverload(t *testing.T) {
	load := newLoad(1, 500, 100*time.Millisecond)
	load.start()
	deliver := func(number int) {
		for server := range serverCount {
			load.recordDelivery(server, load.appendBody(nil, number))
		}
	}
	for number := range load.messages {
		load.recordAnswer(number, number == 0)
	}
	if deliver(1); load.isSettled() || !math.IsInf(float64(load.evaluate(0, time.Second).AcceptedP99Ms), 1) {
		t.Error("a refused message does not replace an accepted one")
	}
	if deliver(0); !load.isSettled() || math.IsInf(float64(load.evaluate(0, time.Second).AcceptedP99Ms), 1) {
		t.Error("the only accepted message has arrived")
	}
}
