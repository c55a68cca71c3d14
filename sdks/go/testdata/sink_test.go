package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

// TestTheGuidesEventReachesASink runs callboard-connect, which must be next to $CALLBOARD.
func TestTheGuidesEventReachesASink(t *testing.T) {
	const timeout = 2 * time.Minute
	events := make(chan string, 16)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		events <- fmt.Sprintf("%s %s %s", r.Header.Get("event-key"), r.Header.Get("carrier"), body)
	}))
	defer receiver.Close()
	action := callboard.NewAction[callboard.None, callboard.None]("Order", "ship")
	node := callboardtest.Start(t, &callboard.Type[Lot]{Name: "Order", Actions: []callboard.Handler[Lot]{callboard.Handle(action, ship)}})

	connect := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(os.Getenv("CALLBOARD")), "callboard-connect"),
		"--server", node.Config.Server, "--allow-host", receiver.Listener.Addr().String(),
		"--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0")
	connect.Stderr = t.Output()
	if err := connect.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = connect.Wait() })
	file := filepath.Join(t.TempDir(), "connectors.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "sinks: {shipments: {http: {url: %q}}}", receiver.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(timeout); ; {
		output, err := exec.Command(os.Getenv("CALLBOARD"), "--server", node.Config.Server, "connectors", "apply", file).CombinedOutput()
		if err == nil {
			break
		}
		if isStarting := strings.Contains(string(output), "NO_HOST"); !isStarting || time.Now().After(deadline) {
			t.Fatalf("%v: %s", err, output)
		}
	}

	if _, err := action.Call(t.Context(), node.Client, "o1", callboard.None{}); err != nil {
		t.Fatal(err)
	}
	select {
	case event := <-events:
		if event != `o1 post {"order":"o1"}` {
			t.Errorf("got %s", event)
		}
	case <-time.After(timeout):
		t.Fatal("no event arrived")
	}
}
