package peer

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
)

// These are the peer's limits for the parameters worker, slots and problem.
const (
	hostCharsMax    = 60
	slotsMax        = 100_000
	problemCharsMax = 200
)

// password matches one in a URL or a connection string, which a driver's error may quote. The groups are the text around it.
var password = regexp.MustCompile(`(?i)(://[^\s:/]*:)\S*(@)|((?:password|pwd)\s*=\s*)(?:(?:'(?:\\.|[^'\\])*'|"[^"]*"|\{[^}]*\})+|\S+)`)

// worker is what one call of Consume tells the peer about itself.
type worker struct {
	name string
	// slots has an element for each handler that runs.
	slots semaphore

	mutex sync.Mutex
	// problem says why no work can begin.
	problem       string
	isProblemSent bool
}

func newWorker(concurrency int) *worker {
	host, _ := os.Hostname()
	name := fmt.Sprintf("%.*s-%d-%06x", hostCharsMax, host, os.Getpid(), rand.N(1<<24))
	return &worker{name: name, slots: make(semaphore, concurrency)}
}

func (worker *worker) isConcurrent() bool { return cap(worker.slots) > 1 }

// setProblem records why the worker cannot begin any work. An empty text ends the problem.
func (worker *worker) setProblem(problem string) {
	problem = password.ReplaceAllString(strings.ToValidUTF8(problem, "?"), "${1}${3}***${2}")
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	worker.problem = fmt.Sprintf("%.*s", problemCharsMax, problem)
}

// hasSolvedProblem says that the peer still shows a problem that is over. It is false for nil.
func (worker *worker) hasSolvedProblem() bool {
	if worker == nil {
		return false
	}
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	return worker.isProblemSent && worker.problem == ""
}

// describe returns the parameters for the next request.
func (worker *worker) describe(held int) string {
	worker.mutex.Lock()
	defer worker.mutex.Unlock()
	slots := cap(worker.slots)
	parameters := fmt.Sprintf("&worker=%s&slots=%d&free=%d&held=%d",
		url.QueryEscape(worker.name), min(slots, slotsMax), min(slots-len(worker.slots), slotsMax), held)
	if worker.isProblemSent = worker.problem != ""; worker.isProblemSent {
		parameters += "&problem=" + url.QueryEscape(worker.problem)
	}
	return parameters
}
