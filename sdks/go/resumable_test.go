package callboard_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

var replies = callboard.StreamType[string]{Name: "Reply"}

// contentOf returns the stream's content once it has the text, or has ended.
func contentOf(t *testing.T, c *callboard.Client, key, text string) *callboard.StreamContent[string] {
	t.Helper()
	var last *callboard.StreamContent[string]
	for content, err := range replies.Watch(t.Context(), c, key) {
		ok(t, err)
		if last = content; content.Text() == text {
			break
		}
	}
	return last
}

func TestWritersThatStayOpenAreFlushedAndKeepTheirOwnParts(t *testing.T) {
	large := strings.Repeat("x", 100_000)
	node := callboardtest.Start(t, replies, journalType(func(ctx *journalContext, key string) (string, error) {
		for _, values := range [][]string{strings.Split(strings.Repeat(large+" ", 15), " "), {"a", "b"}} {
			out, err := replies.Open(ctx, key, callboard.KeepOpen())
			for i := 0; i < len(values) && err == nil; i++ {
				err = out.Write(values[i])
			}
			if err != nil {
				return "", err
			}
		}
		return "", nil
	}))
	call(t, node.Client, probe, "r")
	want := strings.Repeat(large, 15) + "ab"
	content := contentOf(t, node.Client, "r", want)
	equal(t, content.Status, callboard.StreamOpen)
	ok(t, replies.Stop(t.Context(), node.Client, "r"))
	equal(t, contentOf(t, node.Client, "r", "never").Text() == want, true)
}

func TestAStopEndsTheWritersContext(t *testing.T) {
	node := callboardtest.Start(t, replies, journalType(func(ctx *journalContext, key string) (string, error) {
		out, err := replies.Open(ctx, key)
		if err != nil {
			return "", err
		}
		<-out.Context().Done()
		if !out.Stopped() {
			return "", errors.New("the writer is not stopped")
		}
		return "", out.Write("dropped")
	}))
	ok(t, replies.Stop(t.Context(), node.Client, "r"))
	call(t, node.Client, probe, "r")
	content := contentOf(t, node.Client, "r", "never")
	equal(t, content.Status, callboard.StreamStopped)
	equal(t, content.Values(), []string{})
}

func TestALargeValueFailsAndKeepsTheEarlierValues(t *testing.T) {
	node := callboardtest.Start(t, replies, journalType(func(ctx *journalContext, key string) (string, error) {
		out, err := replies.Open(ctx, key)
		if err != nil {
			return "", err
		}
		return "", errors.Join(out.Write("a"), out.Write("b"), out.Write(strings.Repeat("x", 128<<10)))
	}))
	failsWith(t, callError(t, node.Client, probe, "r"), "PAYLOAD_TOO_LARGE")
	equal(t, contentOf(t, node.Client, "r", "ab").Status, callboard.StreamOpen)
}

func TestAStepWritesProtobufValues(t *testing.T) {
	pauses := callboard.StreamType[*durationpb.Duration]{Name: "Pause"}
	node := callboardtest.Start(t, pauses, onboard.Define(func(wf *callboard.Workflow, key string) (string, error) {
		if _, err := callboard.Step(wf, "write", func(ctx *callboard.StepContext) (none, error) {
			out, err := pauses.Open(ctx, key)
			if err != nil {
				return none{}, err
			}
			return none{}, errors.Join(out.Write(durationpb.New(0)), out.Write(durationpb.New(day)))
		}); err != nil {
			return "", err
		}
		return "", pauses.End(wf, "end", key, context.Canceled)
	}))
	call(t, node.Client, onboard.Start, "p")
	var content callboard.StreamContent[*durationpb.Duration]
	for page, err := range pauses.Follow(t.Context(), node.Client, "p", 0) {
		ok(t, err)
		content.Apply(page)
	}
	equal(t, content.Error, "context canceled")
	equal(t, content.Values()[1].AsDuration(), day)
}

func TestContentDropsResetPartsAndExpiredStreams(t *testing.T) {
	var content callboard.StreamContent[any]
	content.Apply(callboard.StreamPage[any]{Status: callboard.StreamOpen, Events: []callboard.StreamEvent[any]{
		{Part: "a", Values: []any{"old"}}, {Part: "b", Values: []any{"1", 7}}, {Part: "a", Reset: true},
		{Part: "a", Values: []any{"3"}}, {Part: "b", Values: []any{"2"}},
	}})
	equal(t, content.Text(), "123")
	content.Apply(callboard.StreamPage[any]{Status: callboard.StreamExpired})
	equal(t, content.Values(), []any{})
}

func TestAToolForAnUndeclaredQueryIsRejected(t *testing.T) {
	_, err := callboard.NewHost(callboard.Config{IgnoreEnv: true}, &callboard.Type[int]{Name: "T", QueryTools: map[string]callboard.Tool{"al": {}}})
	failsWith(t, err, `"al", which is not in Queries`)
}
