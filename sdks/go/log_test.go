package callboard_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	"callboard.invalid/callboard/pb/typev1"
)

var journalID = callboard.ActorID{Type: "Journal", Key: "k"}

func TestTurnsAppendToTheLogAndReadIt(t *testing.T) {
	chat := journalType(func(ctx *journalContext, text string) (earlier string, _ error) {
		if ctx.AppendLog(text); text == "fail" {
			return "", errors.New("rejected")
		}
		page, err := callboard.AskLog[string](ctx, ctx.Self(), callboard.LogRange{NewestFirst: true})
		for _, entry := range page.Entries {
			earlier += entry.Value
		}
		return earlier, err
	})
	chat.Log = &callboard.LogSettings{MaxEntries: 3}
	node := callboardtest.Start(t, chat)
	failsWith(t, callError(t, node.Client, probe, "fail"), "rejected")
	failsWith(t, callError(t, node.Client, probe, strings.Repeat("x", 300_000)), "log")
	for i, want := range []string{"", "a", "ba", "cba", "dcb"} {
		equal(t, call(t, node.Client, probe, "abcde"[i:i+1]), want)
	}
	page, err := callboard.ReadLog[string](t.Context(), node.Client, journalID, callboard.LogRange{After: 3, Limit: 1})
	ok(t, err)
	entry := page.Entries[0]
	equal(t, []any{entry.Position, entry.Value, page.More}, []any{uint64(4), "d", true})
	equal(t, time.Since(entry.Time) < time.Hour, true)
	_, err = callboard.ReadLog[int](t.Context(), node.Client, journalID, callboard.LogRange{})
	failsWith(t, err, "position 3")

	chat.Configure(probe.Name(), callboard.ReadOnly())
	node.Deploy(chat)
	failsWith(t, callError(t, node.Client, probe, "f"), "read-only")
}

func TestLogEntriesCanBeProtobufMessages(t *testing.T) {
	node := callboardtest.Start(t, journalType(func(ctx *journalContext, key string) (string, error) {
		ctx.AppendLog(&typev1.ActorId{Key: key})
		return "", nil
	}))
	call(t, node.Client, probe, "a")
	page, err := callboard.ReadLog[*typev1.ActorId](t.Context(), node.Client, journalID, callboard.LogRange{})
	ok(t, err)
	equal(t, page.Entries[0].Value.Key, "a")
	_, err = callboard.ReadLog[*typev1.LogSettings](t.Context(), node.Client, journalID, callboard.LogRange{})
	failsWith(t, err, "callboard.type.v1.ActorId")
}

func TestARetryWithMoreLogReadsDoesNotRepeatACall(t *testing.T) {
	var retried atomic.Bool
	journals := journalType(func(ctx *journalContext, _ string) (string, error) {
		if retried.Load() {
			if _, err := callboard.AskLog[string](ctx, ctx.Self(), callboard.LogRange{}); err != nil {
				return "", err
			}
		}
		if _, err := record.Ask(ctx, "other", 1); err != nil || retried.Swap(true) {
			return "", err
		}
		return "", callboard.Errorf(codes.Unavailable, "AGAIN", "try again").WithRetry(0)
	})
	node := callboardtest.Start(t, journals)
	call(t, node.Client, probe, "")
	equal(t, callboardtest.State(node, journals, "other").Entries, []int{1})
}
