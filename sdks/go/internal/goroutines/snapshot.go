// Package goroutines observes the goroutines of this process, through stack traces and the runtime's metrics.
package goroutines

import (
	"fmt"
	"path"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const sdkModule = "callboard.invalid/callboard"

// ID identifies a goroutine. The runtime never reuses one.
type ID uint64

// Current returns the id of the calling goroutine.
func Current() ID {
	var header [len("goroutine 18446744073709551615 ")]byte
	return idAfter(string(header[:runtime.Stack(header[:], false)]), "goroutine ")
}

// Parent returns the id of the goroutine that has started the calling one.
func Parent() ID { return idAfter(string(debug.Stack()), " in goroutine ") }

func idAfter(text, marker string) ID {
	_, text, _ = strings.Cut(text, marker)
	if end := strings.IndexAny(text, " \n"); end >= 0 {
		text = text[:end]
	}
	id, _ := strconv.ParseUint(text, 10, 64) // 0 is no goroutine
	return ID(id)
}

// Caller returns the file and line at which the application has called the SDK.
func Caller() string {
	_, frames, _ := strings.Cut(string(debug.Stack()), "\n")
	return Goroutine{frames: frames}.Place()
}

// Wait names the construct on which a goroutine is blocked.
type Wait string

// The values of Wait.
const (
	Running Wait = ""
	Sleep   Wait = "time.Sleep"
	Select  Wait = "select"
	Receive Wait = "a receive from a channel"
	Send    Wait = "a send to a channel"
	Network Wait = "network I/O"
	Lock    Wait = "a lock"
	Group   Wait = "WaitGroup.Wait"
)

var waits = map[string]Wait{
	"sleep": Sleep, "select": Select, "chan receive": Receive, "coroutine": Group, "chan send": Send, "IO wait": Network,
	"sync.Mutex.Lock": Lock, "sync.RWMutex.Lock": Lock, "sync.RWMutex.RLock": Lock, "sync.Cond.Wait": Lock,
	"sync.WaitGroup.Wait": Group,
}

// Goroutine is the state of a goroutine in a [Snapshot].
type Goroutine struct {
	ID          ID
	HasChildren bool // a goroutine that it has started is alive
	state       string
	frames      string
}

// Wait returns Running also for the waits that end by themselves, such as a system call or the lock of a logger.
func (g Goroutine) Wait() Wait {
	wait := waits[g.state]
	if wait == Lock {
		if function, _ := g.frame(isRuntime); isSDK(function) || hasPrefix(function, "log.", "log/", "google.golang.org/protobuf/") {
			return Running
		}
	}
	return wait
}

// Place returns the file and line of the innermost call outside the runtime and the SDK.
func (g Goroutine) Place() string {
	_, place := g.frame(func(function string) bool { return isRuntime(function) || isSDK(function) })
	return place
}

// String describes the goroutine's wait and its place.
func (g Goroutine) String() string {
	if g.Wait() == Running {
		return "a long computation at " + g.Place()
	}
	return fmt.Sprintf("%s at %s", g.Wait(), g.Place())
}

var mainModule = sync.OnceValue(func() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Path != "" {
		return info.Main.Path
	}
	return "main."
})

// InApplication reports whether the goroutine waits in the main module, and not in a library.
func (g Goroutine) InApplication() bool {
	function, _ := g.frame(isRuntime)
	return hasPrefix(function, "main.", mainModule()) && !isSDK(function)
}

func (g Goroutine) frame(skip func(function string) bool) (function, place string) {
	for rest := g.frames; rest != ""; {
		function, rest, _ = strings.Cut(rest, "\n")
		place, rest, _ = strings.Cut(rest, "\n")
		if !skip(function) {
			break
		}
	}
	place, _, _ = strings.Cut(place, " +0x")
	return function, path.Base(strings.TrimSpace(place))
}

func isRuntime(function string) bool {
	return hasPrefix(function, "runtime.", "runtime/", "internal/", "sync.", "time.")
}

func isSDK(function string) bool { return hasPrefix(function, sdkModule+".", sdkModule+"/internal/") }

func hasPrefix(text string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// Snapshot has the states of all goroutines at one moment.
type Snapshot struct {
	all      map[ID]Goroutine
	children map[ID][]ID
}

func parse(traces string) Snapshot {
	s := Snapshot{map[ID]Goroutine{}, map[ID][]ID{}}
	for trace := range strings.SplitSeq(traces, "\n\n") {
		header, frames, _ := strings.Cut(trace, "\n")
		_, state, _ := strings.Cut(header, "[")
		if end := strings.IndexAny(state, ",(]"); end >= 0 {
			state = state[:end]
		}
		id, parent := idAfter(header, "goroutine "), idAfter(frames, " in goroutine ")
		s.all[id] = Goroutine{ID: id, state: strings.TrimSpace(state), frames: frames}
		s.children[parent] = append(s.children[parent], id)
	}
	return s
}

// Descendants returns the living goroutines among roots and their descendants, in the order of their ids.
func (s Snapshot) Descendants(roots []ID) (found []Goroutine) {
	seen := map[ID]bool{}
	for queue := slices.Clone(roots); len(queue) > 0; queue = queue[1:] {
		if id := queue[0]; !seen[id] {
			seen[id] = true
			queue = append(queue, s.children[id]...)
			if g, isAlive := s.all[id]; isAlive {
				g.HasChildren = len(s.children[id]) > 0
				found = append(found, g)
			}
		}
	}
	slices.SortFunc(found, func(a, b Goroutine) int { return int(a.ID - b.ID) })
	return found
}
