// Package callboardtest runs actors in tests, on a real node whose clock the test can advance.
//
// The node is the program in the variable CALLBOARD, or else callboard on the PATH.
package callboardtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/pb/gatewayv1"
	"callboard.invalid/callboard/pb/typev1"
)

const (
	startTimeout   = time.Minute
	stopTimeout    = 10 * time.Second
	advanceTimeout = 5 * time.Minute
)

// Node is a node without persistent data that belongs to one test. Its methods fail the test on an error.
type Node struct {
	// Client is connected to the node.
	Client *callboard.Client
	// Config connects further clients and hosts. It ignores the CALLBOARD_* variables.
	Config callboard.Config

	t        testing.TB
	admin    string
	stopHost func()
}

// Start starts a node and a host for the types, and waits until they are ready. Both stop when the test ends.
func Start(t testing.TB, types ...callboard.AnyType) *Node {
	t.Helper()
	return StartWith(t, Options{}, types...)
}

// Options are the settings of a test node.
type Options struct {
	// AlwaysReplay replays each workflow after every operation, which reveals code that a replay does not repeat.
	AlwaysReplay bool
}

// StartWith is like [Start], but has settings.
func StartWith(t testing.TB, options Options, types ...callboard.AnyType) *Node {
	t.Helper()
	n := &Node{t: t, stopHost: func() {}}
	n.startProcess(options)
	log := &testLog{out: t.Output()}
	t.Cleanup(log.close)
	n.Config.IgnoreEnv, n.Config.DrainTimeout = true, stopTimeout
	n.Config.Logger = slog.New(slog.NewTextHandler(log, nil))
	client, err := callboard.NewClient(n.Config)
	n.must("create a client", err)
	n.Client = client
	t.Cleanup(func() {
		client.Close()
		n.stopHost()
	})
	n.Deploy(types...)
	return n
}

func (n *Node) must(task string, err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatalf("callboardtest: cannot %s: %v", task, err)
	}
}

func (n *Node) startProcess(options Options) {
	n.t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	n.t.Cleanup(stop)
	// The node ends with cat, and cat ends with its input, so the node cannot outlive the test process.
	command := exec.CommandContext(ctx, cmp.Or(strings.TrimSpace(os.Getenv("CALLBOARD")), "callboard"),
		"dev", "--ephemeral", "--port", "0", "--admin-port", "0", "--output", "json", "-q", "--", "cat")
	command.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "CALLBOARD_") })
	if options.AlwaysReplay {
		command.Env = append(command.Env, "CALLBOARD__WORKFLOWS__ALWAYS_REPLAY=true")
	}
	stdin, err := command.StdinPipe()
	n.must("create a pipe", err)
	stdout, err := command.StdoutPipe()
	n.must("create a pipe", err)
	command.Stderr, command.Cancel, command.WaitDelay = n.t.Output(), stdin.Close, stopTimeout
	n.must("start a node (put callboard on the PATH, or set CALLBOARD to its path)", command.Start())
	n.t.Cleanup(func() {
		stop()
		_ = command.Wait() // reports the cancellation
	})
	defer time.AfterFunc(startTimeout, func() { stdout.Close() }).Stop()
	var started struct{ Address, AdminAddress string }
	n.must("read the node's address", json.NewDecoder(stdout).Decode(&started))
	if started.Address == "" {
		n.t.Fatal("callboardtest: the node did not report an address")
	}
	n.Config.Server, n.admin = started.Address, started.AdminAddress
}

// Deploy replaces the host with one for the given types. The actors keep their states, so a test can check a
// migration. Without types, Deploy only stops the host.
func (n *Node) Deploy(types ...callboard.AnyType) {
	n.t.Helper()
	if n.stopHost(); len(types) == 0 {
		return
	}
	host, err := callboard.NewHost(n.Config, types...)
	n.must("create the host", err)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- host.Run(ctx)
		close(ended)
	}()
	n.stopHost = func() {
		stop()
		<-ended
	}
	select {
	case <-host.Ready():
	case err := <-ended:
		n.must("start the host", err)
	case <-time.After(startTimeout):
		n.t.Fatalf("callboardtest: the host did not connect: %s", host.Health().Reason)
	}
}

// Advance moves the node's clock forward. It runs the tells, timers, schedules and retries that become due, in
// chronological order, and waits for their side effects.
func (n *Node) Advance(d time.Duration) {
	n.t.Helper()
	body := fmt.Appendf(nil, `{"ms": %d}`, d.Milliseconds())
	// The transport is not the default one, which tests often replace.
	client := http.Client{Timeout: advanceTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post("http://"+n.admin+"/clock/advance", "application/json", bytes.NewReader(body))
	n.must("advance the clock", err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body) // the status is reported in any case
		n.t.Fatalf("callboardtest: cannot advance the clock: %s %s", response.Status, text)
	}
}

// Settle waits until the pending one-way calls and side effects have run.
func (n *Node) Settle() {
	n.t.Helper()
	n.Advance(0)
}

// State returns the committed state of an actor, or nil if it has none. It fails the test if the state has another
// version than actorType, because only a turn migrates a state.
func State[S any](n *Node, actorType *callboard.Type[S], key string) *S {
	n.t.Helper()
	request := &gatewayv1.GetStateRequest{Actor: &typev1.ActorId{Type: actorType.Name, Key: key}}
	response, err := gatewayv1.NewGatewayServiceClient(n.Client.Conn()).GetState(context.Background(), request)
	n.must("read the state", err)
	if response.GetState().GetContentType() == "" {
		return nil
	}
	_, version, _ := strings.Cut(response.State.ContentType, "version=")
	if version = cmp.Or(version, "0"); version != fmt.Sprint(actorType.StateVersion) {
		n.t.Fatalf("the stored state has version %s, not %d; read it through an action", version, actorType.StateVersion)
	}
	state, err := callboard.Decode[*S](response.State)
	n.must("decode the state", err)
	return state
}

// testLog discards the output of actions that outlive their test, because writing it would panic.
type testLog struct {
	mu  sync.Mutex
	out io.Writer
}

func (l *testLog) Write(data []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Write(data)
}

func (l *testLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.out = io.Discard
}
