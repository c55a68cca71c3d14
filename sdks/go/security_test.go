package callboard_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"callboard.invalid/callboard"
)

func cli(t *testing.T, args ...string) *exec.Cmd {
	return exec.CommandContext(t.Context(), cmp.Or(os.Getenv("CALLBOARD"), "callboard"), args...)
}

func runCLI(t *testing.T, line string) string {
	t.Helper()
	command := cli(t, strings.Fields(line)...)
	command.Stderr = t.Output()
	output, err := command.Output()
	ok(t, err)
	return string(output)
}

// startSecuredNode starts a node with TLS and authentication, and exports the admin's settings.
func startSecuredNode(t *testing.T) {
	t.Chdir(t.TempDir())
	runCLI(t, "certs . --client worker -q")
	key := rand.Text() + rand.Text()
	ok(t, os.WriteFile("admin.key", []byte(key), 0o600))
	node := cli(t, strings.Fields(`serve --data data --listen 127.0.0.1:0 --admin 127.0.0.1:0 --admin-key-file admin.key
		--tls-cert server.pem --tls-key server.key --tls-client-ca ca.pem -o json`)...)
	stdout, err := node.StdoutPipe()
	ok(t, err)
	node.Stderr = t.Output()
	ok(t, node.Start())
	t.Cleanup(func() { _ = node.Wait() })
	var started struct{ Address string }
	ok(t, json.NewDecoder(stdout).Decode(&started))
	t.Setenv("CALLBOARD_SERVER", "https://"+started.Address)
	t.Setenv("CALLBOARD_CA", "ca.pem")
	t.Setenv("CALLBOARD_TOKEN", key)
}

func TestASecuredNode(t *testing.T) {
	startSecuredNode(t)
	anonymous := callboard.Config{Server: os.Getenv("CALLBOARD_SERVER"), CA: "ca.pem", IgnoreEnv: true}
	journals := journalType(func(ctx *journalContext, _ string) (string, error) {
		if _, leaked := metadata.FromOutgoingContext(ctx); leaked {
			t.Error("an action would pass the host's token to other services")
		}
		return ctx.Principal(), nil
	})
	host, err := callboard.NewHost(callboard.Config{}, journals)
	ok(t, err)
	go host.Run(t.Context())
	<-host.Ready()

	t.Run("settings from a Windows env file", func(t *testing.T) {
		pem, err := os.ReadFile("ca.pem")
		ok(t, err)
		ok(t, os.WriteFile("my ca.pem", []byte("\ufeff"+strings.ReplaceAll(string(pem), "\n", "\r\n")), 0o600))
		t.Setenv("CALLBOARD_TOKEN", "Bearer "+runCLI(t, "keys create web --role caller -o name -q"))
		t.Setenv("CALLBOARD_SERVER", "\ufeff'"+anonymous.Server+"/'\r")
		t.Setenv("CALLBOARD_CA", "\"my ca.pem\"\r")
		t.Setenv("CALLBOARD_CERT", " ")
		for _, unary := range []bool{false, true} {
			equal(t, call(t, newClient(t, callboard.Config{Unary: unary}), probe, ""), "key:web")
		}
	})
	t.Run("client certificate", func(t *testing.T) {
		runCLI(t, "access allow cert:worker caller")
		t.Setenv("CALLBOARD_TOKEN", "")
		t.Setenv("CALLBOARD_CERT", "worker.pem")
		t.Setenv("CALLBOARD_CERT_KEY", "worker.key")
		equal(t, call(t, newClient(t, callboard.Config{}), probe, ""), "cert:worker")
	})
	t.Run("rotated token", func(t *testing.T) {
		var token atomic.Value
		client := newClient(t, callboard.Config{TokenFunc: func(context.Context) (string, error) { return token.Load().(string), nil }})
		for _, name := range []string{"first", "second"} {
			token.Store(runCLI(t, "keys create "+name+" --role caller -o name -q"))
			equal(t, call(t, client, probe, ""), "key:"+name)
			runCLI(t, "keys revoke "+name)
		}
		failsWith(t, callError(t, client, probe, ""), "UNAUTHENTICATED")
	})
	t.Run("no credentials", func(t *testing.T) {
		failsWith(t, callError(t, newClient(t, anonymous), probe, ""), "UNAUTHENTICATED")
		failsWith(t, callboard.Serve(anonymous, journals), "UNAUTHENTICATED")
	})
	t.Run("wrong CA, then a renewed file", func(t *testing.T) {
		runCLI(t, "certs other -q")
		client := newClient(t, callboard.Config{CA: "other/ca.pem"})
		failsWith(t, callError(t, client, probe, "", callboard.Timeout(3*time.Second)), "unknown authority")
		ok(t, os.Remove("other/ca.pem"))
		ok(t, os.Link("ca.pem", "other/ca.pem"))
		call(t, client, probe, "")
	})
	t.Run("the test kit ignores these settings", TestInvalidCallsFailAlone)
}

// NewClient does not connect, so these addresses are only parsed.
func TestInvalidSettingsAreRejectedWithoutRevealingSecrets(t *testing.T) {
	for text, config := range map[string]callboard.Config{
		"without TLS":        {Server: "node.invalid:1", Token: "secret"},
		"mix TLS":            {Server: "https://localhost:1, http://localhost:2"},
		"must have the form": {Server: "https://me:secret@localhost:1"},
		"no valid port":      {Server: "localhost"},
		"line break":         {Token: "secret\nmore"},
		"needs both":         {Cert: "a.pem"},
		"missing.pem":        {CA: "missing.pem"},
		"no PEM certificate": {CA: "go.mod"},
		"not its content":    {Cert: "go.mod", CertKey: "-----BEGIN secret"},
	} {
		config.IgnoreEnv = true
		_, err := callboard.NewClient(config)
		failsWith(t, err, text)
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Error(err)
		}
	}
}
