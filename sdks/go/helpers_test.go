package callboard_test

import (
	"reflect"
	"strings"
	"testing"

	"callboard.invalid/callboard"
)

type none = callboard.None

// journal is the state of the type that most tests use.
type journal struct {
	Entries []int
	Note    string
	hidden  int
}

type journalContext = callboard.Context[journal]

var (
	record = callboard.NewAction[int, int]("Journal", "record")
	probe  = callboard.NewAction[string, string]("Journal", "probe")
)

// journalType returns a type whose action probe runs f. Its action record appends a number and returns the count.
func journalType(f func(*journalContext, string) (string, error)) *callboard.Type[journal] {
	return &callboard.Type[journal]{Name: "Journal", Actions: []callboard.Handler[journal]{
		callboard.Handle(probe, f),
		callboard.Handle(record, func(ctx *journalContext, n int) (int, error) {
			ctx.State.Entries = append(ctx.State.Entries, n)
			return len(ctx.State.Entries), nil
		}),
	}}
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func failsWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

// call calls the actor with the key "k", and expects a reply.
func call[In, Out any](t *testing.T, c *callboard.Client, action callboard.Action[In, Out], in In, opts ...callboard.Option) Out {
	t.Helper()
	reply, err := action.Call(t.Context(), c, "k", in, opts...)
	ok(t, err)
	return reply
}

func callError[In, Out any](t *testing.T, c *callboard.Client, action callboard.Action[In, Out], in In, opts ...callboard.Option) error {
	_, err := action.Call(t.Context(), c, "k", in, opts...)
	return err
}

func newClient(t *testing.T, config callboard.Config) *callboard.Client {
	t.Helper()
	client, err := callboard.NewClient(config)
	ok(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}
