package peer

import (
	"testing"
	"time"
)

func TestALateTimeoutDoesNotReplaceWhatAnotherConnectionHasMeasured(t *testing.T) {
	timeout, now := &connectTimeout{}, time.Now()
	timeout.noteTimeout(timeout.beginAttempt(now), now)
	late := timeout.beginAttempt(now)
	timeout.noteSuccess(10*time.Millisecond, now)
	timeout.noteTimeout(late, now)
	if next := timeout.beginAttempt(now); late != 750*time.Millisecond || next != 500*time.Millisecond {
		t.Errorf("the timeouts are %v and %v", late, next)
	}
}

func TestTheTimeoutGrowsInAnOutageAndIsShortAfterIdling(t *testing.T) {
	timeout, now := &connectTimeout{}, time.Now()
	for range 10 {
		waited := timeout.beginAttempt(now)
		timeout.noteTimeout(waited, now.Add(waited))
		now = now.Add(waited + pauseMax)
	}
	during, after := timeout.beginAttempt(now), timeout.beginAttempt(now.Add(9*time.Second))
	if during != 10*time.Second || after != 2*time.Second {
		t.Errorf("the timeouts are %v and %v", during, after)
	}
}
