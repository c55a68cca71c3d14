package callboard_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

func TestCallsKeepTheirOrderWhenTheMailboxOverflows(t *testing.T) {
	journals := journalType(nil)
	journals.MailboxLimit = 8
	node := callboardtest.Start(t, journals)
	for _, node.Config.Unary = range []bool{false, true} {
		client := newClient(t, node.Config)
		calls := make([]callboard.Pending[int], 200)
		for i := range calls {
			calls[i] = record.Start(t.Context(), client, fmt.Sprint(node.Config.Unary), i, callboard.Timeout(3*time.Minute))
		}
		for i, pending := range calls {
			position, err := pending.Wait()
			ok(t, err)
			equal(t, position, i+1)
		}
	}
}

func TestInvalidCallsFailAlone(t *testing.T) {
	client := callboardtest.Start(t, journalType(nil)).Client
	failsWith(t, callError(t, client, record, 1, callboard.IdempotencyKey("\xff")), "UTF-8")
	failsWith(t, callError(t, client, record, 1, callboard.After(time.Hour)), "After does not apply")
	failsWith(t, callError(t, client, probe, strings.Repeat("x", 4<<20-200)), "PAYLOAD_TOO_LARGE")
	failsWith(t, callError(t, client, callboard.NewAction[float64, int]("Journal", "record"), 1.5), "INVALID_ARGUMENT_PAYLOAD")
	for range 2 {
		equal(t, call(t, client, record, 1, callboard.IdempotencyKey("once")), 1)
	}
}

func TestCloseEndsPendingCalls(t *testing.T) {
	node := callboardtest.Start(t, journalType(nil))
	node.Deploy()
	pending := record.Start(t.Context(), node.Client, "k", 1)
	node.Client.Close()
	_, errPending := pending.Wait()
	_, errPublish := node.Client.Publish(t.Context(), "news", 1)
	for _, err := range []error{errPending, errPublish, callError(t, node.Client, record, 1)} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
	}
}

func TestAStreamCommitsOnlyIfItIsReadToItsEnd(t *testing.T) {
	pages := callboard.NewStreamAction[int, string]("Journal", "pages")
	journals := journalType(nil)
	journals.Actions = append(journals.Actions, callboard.HandleStream(pages, func(ctx *journalContext, n int, send func(string) error) error {
		ctx.State.Entries = append(ctx.State.Entries, n)
		for i := 0; i < n && send(strings.Repeat("x", 50_000)) == nil; i++ {
		}
		return nil // ignores the error of send
	}))
	node := callboardtest.Start(t, journals)
	for _, n := range []int{1e9, 100} {
		received := 0
		for _, err := range pages.Call(t.Context(), node.Client, "k", n) {
			ok(t, err)
			if received++; received > 100 {
				break
			}
		}
		equal(t, received, min(n, 101))
	}
	equal(t, callboardtest.State(node, journals, "k").Entries, []int{100})
}

func TestChannelsReachActorsAndClients(t *testing.T) {
	const large = 1<<53 + 1
	journals := journalType(nil)
	journals.Subscriptions = []callboard.Subscription{{Channel: "news", Action: record.Name(), Deliver: callboard.DeliverEvery}}
	node := callboardtest.Start(t, journals)
	call(t, node.Client, record, 0)
	for event, err := range node.Client.Subscribe(t.Context(), "news") {
		ok(t, err)
		if message, isMessage := event.(callboard.Message); isMessage {
			equal(t, string(message.Payload.Data), fmt.Sprint(large))
			break
		}
		_, err = node.Client.Publish(t.Context(), "news", large)
		ok(t, err)
	}
	node.Settle()
	equal(t, callboardtest.State(node, journals, "k").Entries, []int{0, large})
}
