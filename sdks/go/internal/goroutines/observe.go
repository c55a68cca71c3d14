package goroutines

import (
	"runtime"
	"runtime/metrics"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// traceBytes is the expected size of one goroutine's stack trace.
	traceBytes = 2 << 10
	// A snapshot stops the process, so the next one waits for pauseFactor times its duration, up to pauseMax for each
	// goroutine. That bound discounts the time in which the operating system ran other processes.
	pauseFactor = 4
	pauseMax    = 100 * time.Microsecond
	// AwaitQuiet polls in quietRounds rounds of quietSpin each. A timer is too coarse for the usual wait.
	quietRounds = 2
	quietSpin   = 150 * time.Microsecond
)

var snapshots struct {
	sync.Mutex
	latest         Snapshot
	taken, allowed time.Time
}

// lastingSyscalls counts the goroutines that stay in a system call, such as the one that waits for signals.
var lastingSyscalls atomic.Uint64

// Take returns a snapshot that is newer than the call. Concurrent callers share one.
func Take() Snapshot {
	asked := time.Now()
	s := &snapshots
	s.Lock()
	defer s.Unlock()
	if s.taken.After(asked) {
		return s.latest
	}
	time.Sleep(time.Until(s.allowed))
	s.taken = time.Now()
	next := parse(allTraces())
	var lasting uint64
	for id, g := range next.all {
		if g.state == "syscall" && (strings.Contains(g.frames, "os/signal.") || s.latest.all[id] == g && !strings.Contains(g.frames, "Write(")) {
			lasting++
		}
	}
	lastingSyscalls.Store(lasting)
	s.latest = next
	s.allowed = time.Now().Add(min(pauseFactor*time.Since(s.taken), pauseMax*time.Duration(len(next.all))))
	return next
}

func allTraces() string {
	for size := runtime.NumGoroutine() * traceBytes; ; size *= 2 {
		buffer := make([]byte, size)
		if length := runtime.Stack(buffer, true); length < size {
			return string(buffer[:length])
		}
	}
}

var polls struct {
	sync.Mutex
	countSyscalls sync.Once
	began         time.Time
	wasQuiet      bool
}

// AwaitQuiet waits briefly for a moment in which all other goroutines are blocked, and reports whether there was one.
// Unlike a snapshot, its cost does not depend on the number of goroutines.
func AwaitQuiet() bool {
	asked := time.Now()
	polls.countSyscalls.Do(func() { Take() })
	polls.Lock() // concurrent callers would see each other running
	defer polls.Unlock()
	if !polls.began.After(asked) {
		polls.began = time.Now()
		polls.wasQuiet = poll()
	}
	return polls.wasQuiet
}

func poll() bool {
	samples := []metrics.Sample{
		{Name: "/sched/goroutines/runnable:goroutines"},
		{Name: "/sched/goroutines/running:goroutines"},
		{Name: "/sched/goroutines/not-in-go:goroutines"},
	}
	isQuiet := func() bool {
		metrics.Read(samples)
		if samples[0].Value.Uint64() > 0 {
			runtime.Gosched()
			return false
		}
		return samples[1].Value.Uint64() <= 1 && samples[2].Value.Uint64() <= lastingSyscalls.Load()
	}
	for round := range quietRounds {
		time.Sleep(time.Duration(round) * quietSpin)
		for began := time.Now(); time.Since(began) < quietSpin; {
			// One reading can miss a goroutine that moves between processors.
			if first := isQuiet(); first && isQuiet() {
				return true
			}
		}
	}
	return false
}
