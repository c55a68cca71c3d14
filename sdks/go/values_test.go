package callboard_test

import (
	"encoding/json"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

func TestEveryOutgoingValueIsCheckedForLosses(t *testing.T) {
	type receipt struct {
		time.Time
		Cents int64 `json:"cents"`
	}
	lossy := receipt{time.Now(), 1}
	send := callboard.NewAction[receipt, none]("Journal", "record")
	reply := callboard.NewAction[none, receipt]("Journal", "reply")
	stream := callboard.NewStreamAction[none, receipt]("Journal", "stream")
	actor := journalType(func(ctx *journalContext, how string) (_ string, err error) {
		switch how {
		case "tell":
			send.Tell(ctx, "other", lossy)
		case "timer":
			send.SetTimer(ctx, "t", lossy)
		case "broadcast":
			ctx.Broadcast("c", lossy)
		case "log":
			ctx.AppendLog(lossy)
		case "ask":
			_, err = send.Ask(ctx, "other", lossy)
		}
		return "", err
	})
	actor.Actions = append(actor.Actions,
		callboard.Handle(reply, func(*journalContext, none) (receipt, error) { return lossy, nil }),
		callboard.HandleStream(stream, func(_ *journalContext, _ none, send func(receipt) error) error { return send(lossy) }))
	client := callboardtest.Start(t, actor).Client

	_, published := client.Publish(t.Context(), "c", lossy)
	_, queried := callboard.SQL[none]("Journal", "SELECT _key").Call(t.Context(), client, parameters{"p": lossy})
	failures := []error{published, queried, callError(t, client, send, lossy), callError(t, client, reply, none{})}
	for _, err := range stream.Call(t.Context(), client, "k", none{}) {
		failures = append(failures, err)
	}
	for _, how := range []string{"tell", "timer", "broadcast", "log", "ask"} {
		failures = append(failures, callError(t, client, probe, how))
	}
	equal(t, len(failures), 10)
	for _, err := range failures {
		failsWith(t, err, ".cents: the field would be lost")
	}
}

func TestAnOrderedMapIsStoredInItsOrder(t *testing.T) {
	type entry struct {
		Took   time.Duration
		Tags   map[string]int `json:",omitempty"`
		hidden int
	}
	type board = callboard.OrderedMap[int, entry]
	changes := []func(*board){
		func(b *board) {
			for _, key := range []int{2, 10, 7, 1} {
				b.Set(key, entry{Took: time.Second})
			}
			b.Delete(7)
		},
		func(b *board) { b.SortFunc(func(x, y int) int { return y - x }) },
		func(b *board) {
			first, _ := b.Get(10)
			first.Tags["best"]++
		},
		func(b *board) { b.Set(2, entry{hidden: 1}) },
	}
	actor := itemType(0, func(b *board) {
		changes[0](b)
		changes = changes[1:]
	})
	node := callboardtest.Start(t, actor)
	for _, want := range [][]int{{2, 10, 1}, {10, 2, 1}, {10, 2, 1}} {
		call(t, node.Client, change, none{})
		equal(t, slices.Collect(callboardtest.State(node, actor, "k").Keys()), want)
	}
	failsWith(t, callError(t, node.Client, change, none{}), "state.2.hidden")

	text, err := json.Marshal(callboardtest.State(node, actor, "k"))
	ok(t, err)
	equal(t, string(text), `{"10":{"Took":"PT1S","Tags":{"best":1}},"2":{"Took":"PT1S"},"1":{"Took":"PT1S"}}`)
	var read board
	ok(t, json.Unmarshal(text, &read))
	equal(t, slices.Collect(read.Keys()), []int{10, 2, 1})
	failsWith(t, json.Unmarshal([]byte(strings.Replace(string(text), "PT1S", "P1M", 1)), &read), "[10].Took")
}

func TestFillMissingDoesNotUndoATurn(t *testing.T) {
	type account struct {
		Opened string
		Limit  int
		Credit int `json:",omitempty"`
		Prices map[string]int
	}
	node := callboardtest.Start(t, itemType(0, func(s *struct{ Owner string }) { s.Owner = "ada" }))
	call(t, node.Client, change, none{})

	var seen []account
	second := itemType(0, func(s *account) {
		if seen = append(seen, *s); len(seen) == 2 {
			*s = account{Opened: s.Opened}
		}
	})
	second.FillMissing = true
	second.Initial = func() *account { return &account{time.Now().String(), 2, 100, map[string]int{"tea": 5}} }
	node.Deploy(second)
	for range 3 {
		call(t, node.Client, change, none{})
	}
	filled := account{seen[0].Opened, 2, 0, map[string]int{"tea": 5}}
	equal(t, seen, []account{filled, filled, {Opened: filled.Opened, Prices: map[string]int{}}})
}

func TestATimeThatMeansNeverIsNotDueNow(t *testing.T) {
	never := map[string]callboard.Option{
		"after": callboard.After(math.MaxInt64),
		"2^62":  callboard.At(time.Unix(1<<62, 0)),
		"max":   callboard.At(time.Unix(math.MaxInt64, 0)),
	}
	actor := journalType(func(ctx *journalContext, name string) (string, error) {
		record.SetTimer(ctx, "end", 1, never[name])
		return "", nil
	})
	node := callboardtest.Start(t, actor)
	for name, option := range never {
		failsWith(t, callError(t, node.Client, probe, name), "out of range")
		_, _ = record.Send(t.Context(), node.Client, "k", 1, option) // the node may refuse it, or schedule it
	}
	node.Advance(time.Hour)
	equal(t, callboardtest.State(node, actor, "k"), nil)
}

func TestQueryParametersInAMapMayHaveAnyUsualType(t *testing.T) {
	actor := lotType()
	actor.Queries["among"] = "SELECT * WHERE seller = 'ann' AND price = 1 AND fee = :fee AND endsAt IN :times"
	node := callboardtest.Start(t, actor)
	at := time.Now()
	call(t, node.Client, offer, lot{"ann", 1, "1.50", at})
	among := callboard.NewQuery[parameters, lotRow]("Lot", "among")
	for want, other := range []time.Time{at.Add(time.Nanosecond), at.In(time.FixedZone("", 3600))} {
		page, err := among.Call(t.Context(), node.Client, parameters{"fee": big.NewFloat(1.5), "times": []any{other}})
		ok(t, err)
		equal(t, len(page.Rows), want)
	}
	for _, times := range []any{time.Hour, []any{new(time.Hour)}} {
		_, err := among.Call(t.Context(), node.Client, parameters{"fee": 1, "times": times})
		if err == nil || !strings.Contains(err.Error(), "parameters.times") || !strings.Contains(err.Error(), "compare a number") {
			t.Errorf("the parameter %v gave the error %v", times, err)
		}
	}
}
