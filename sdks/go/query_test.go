package callboard_test

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net"
	"sync"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	"callboard.invalid/callboard/pb/typev1"
)

type lot struct {
	Seller string      `json:"seller"`
	Price  int64       `json:"price"`
	Fee    json.Number `json:"fee"`
	EndsAt time.Time   `json:"endsAt"`
}

type (
	lotContext = callboard.Context[lot]
	lotRow     = callboard.Row[lot]
	parameters = map[string]any
)

var (
	offer    = callboard.NewAction[lot, none]("Lot", "offer")
	cheapest = callboard.NewAction[string, lotRow]("Lot", "cheapest")
	bySeller = callboard.NewQuery[parameters, lotRow]("Lot", "bySeller")
	exactly  = callboard.NewQuery[lot, lotRow]("Lot", "exactly")
	ofAnn    = parameters{"seller": "ann"}
)

func lotType() *callboard.Type[lot] {
	return &callboard.Type[lot]{
		Name:    "Lot",
		Indexes: map[string]string{"seller": "seller, price", "all": "seller, price, fee decimal, endsAt timestamp"},
		Queries: map[string]string{
			bySeller.Name(): "SELECT * WHERE seller = :seller ORDER BY price",
			exactly.Name():  "SELECT * WHERE seller = :seller AND price = :price AND fee = :fee AND endsAt = :endsAt",
		},
		Actions: []callboard.Handler[lot]{
			callboard.Handle(offer, func(ctx *lotContext, in lot) (none, error) {
				*ctx.State = in
				ctx.SetTag("region", "eu")
				ctx.AppendLog(in.Price)
				return none{}, nil
			}),
			callboard.Handle(cheapest, func(ctx *lotContext, seller string) (lotRow, error) {
				page, err := bySeller.Ask(ctx, parameters{"seller": seller}, callboard.PageSize(1))
				if err != nil {
					return lotRow{}, err
				}
				return page.Rows[0], nil
			}, callboard.ReadOnly()),
		},
	}
}

func offerLot(t *testing.T, c *callboard.Client, key string, state lot) {
	t.Helper()
	_, err := offer.Call(t.Context(), c, key, state)
	ok(t, err)
}

func keys(rows []lotRow) (all string) {
	for _, row := range rows {
		all += row.Key
	}
	return all
}

// bounded returns a context that fails a test which would otherwise wait forever.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	timer := time.AfterFunc(2*time.Minute, cancel)
	t.Cleanup(func() { timer.Stop() })
	return ctx
}

// reader returns a function that waits for the next item of a stream.
func reader[T any](t *testing.T, items iter.Seq2[T, error]) func() T {
	next, stop := iter.Pull2(items)
	t.Cleanup(stop)
	return func() T {
		t.Helper()
		item, err, more := next()
		ok(t, err)
		equal(t, more, true)
		return item
	}
}

func TestQueriesPageForClientsAndTurns(t *testing.T) {
	node := callboardtest.Start(t, lotType())
	for i, key := range []string{"e", "d", "c", "b", "a"} {
		offerLot(t, node.Client, key, lot{Seller: "ann", Price: int64(i + 1)})
	}
	offerLot(t, node.Client, "x", lot{Seller: "bob"})
	want := lotRow{Key: "e", State: &lot{Seller: "ann", Price: 1}, Tags: map[string]string{"region": "eu"}}
	equal(t, call(t, node.Client, cheapest, "ann"), want)

	node.Deploy()
	page, err := bySeller.Call(t.Context(), node.Client, ofAnn, callboard.PageSize(2))
	ok(t, err)
	equal(t, keys(page.Rows), "ed")
	var rest []lotRow
	for row, err := range bySeller.All(t.Context(), node.Client, ofAnn, callboard.PageSize(2), callboard.Cursor(page.NextCursor)) {
		ok(t, err)
		rest = append(rest, row)
	}
	equal(t, keys(rest), "cba")

	sum := callboard.SQL[struct{ Sum int }]("", "SELECT SUM(price) FROM Lot WHERE _tags.region = :region")
	_, err = sum.Call(t.Context(), node.Client, parameters{"region": "eu"})
	failsWith(t, err, "INDEX_REQUIRED")
	total, err := sum.Call(t.Context(), node.Client, parameters{"region": "eu"}, callboard.AllowScan())
	ok(t, err)
	equal(t, total.Rows[0].Sum, 15)
	equal(t, total.Columns, []string{"sum"})
	_, err = sum.Call(t.Context(), node.Client, parameters{"region": "eu"}, callboard.AllowScan(), callboard.ScanBudget(2))
	failsWith(t, err, "SCAN_BUDGET_EXCEEDED")
	_, err = sum.Call(t.Context(), node.Client, "eu")
	failsWith(t, err, "a struct or a map")
	_, err = bySeller.Call(t.Context(), node.Client, ofAnn, callboard.AllowScan())
	failsWith(t, err, "AllowScan does not apply")
	for _, err = range bySeller.Watch(bounded(t), node.Client, ofAnn, callboard.Cursor("damaged")) {
		break
	}
	failsWith(t, err, "INVALID_CURSOR")
}

func TestQueryParametersKeepAllDigits(t *testing.T) {
	node := callboardtest.Start(t, lotType())
	want := lot{"o'neil", 1<<53 + 1, "0.10000000000000000001", time.Date(2030, 1, 2, 3, 4, 5, 6e6, time.UTC)}
	offerLot(t, node.Client, "a", want)
	offerLot(t, node.Client, "b", lot{want.Seller, 1 << 53, want.Fee, want.EndsAt})
	offerLot(t, node.Client, "c", lot{want.Seller, want.Price, "0.1", want.EndsAt})
	offerLot(t, node.Client, "d", lot{want.Seller, want.Price, want.Fee, want.EndsAt.Add(time.Millisecond)})
	elsewhere := lot{want.Seller, want.Price, want.Fee, want.EndsAt.In(time.FixedZone("", 3600))}
	page, err := exactly.Call(t.Context(), node.Client, elsewhere)
	ok(t, err)
	equal(t, keys(page.Rows), "a")
	equal(t, *page.Rows[0].State, want)
}

func TestQueryRowsHoldProtobufStates(t *testing.T) {
	type state = typev1.LogSettings
	set := callboard.NewAction[uint64, none]("Limits", "set")
	node := callboardtest.Start(t, &callboard.Type[state]{
		Name: "Limits", Queries: map[string]string{"all": "SELECT *"},
		Actions: []callboard.Handler[state]{callboard.Handle(set, func(ctx *callboard.Context[state], n uint64) (none, error) {
			ctx.State.MaxEntries = n
			return none{}, nil
		})},
	})
	call(t, node.Client, set, 1<<63+1)
	page, err := callboard.NewQuery[none, callboard.Row[state]]("Limits", "all").Call(t.Context(), node.Client, none{})
	ok(t, err)
	encoded, err := callboard.Encode(callboard.Change[state]{After: page.Rows[0].State})
	ok(t, err)
	change, err := callboard.Decode[callboard.Change[state]](encoded)
	ok(t, err)
	equal(t, change.After.GetMaxEntries(), 1<<63+1)
	equal(t, change.Before, nil)
}

func TestABadQueryStopsTheHost(t *testing.T) {
	node := callboardtest.Start(t)
	for sql, want := range map[string]string{"SELECT * WHERE": "INVALID_QUERY", "SELECT * WHERE colour = 1": "INDEX_REQUIRED"} {
		broken := lotType()
		broken.Queries["broken"] = sql
		host, err := callboard.NewHost(node.Config, broken)
		ok(t, err)
		err = host.Run(bounded(t))
		failsWith(t, err, want)
		failsWith(t, err, "broken")
	}
}

func TestAProjectionFollowsItsSource(t *testing.T) {
	type change = callboard.Change[lot]
	onLot := callboard.NewAction[change, none]("Seller", "onLot")
	node := callboardtest.Start(t, lotType(), &callboard.Type[lot]{
		Name:    "Seller",
		Sources: []callboard.Source{{Type: "Lot", Action: onLot.Name(), Key: "seller", Fields: []string{"price"}}},
		Actions: []callboard.Handler[lot]{callboard.Handle(onLot, func(ctx *lotContext, c change) (none, error) {
			ctx.AppendLog(c)
			return none{}, nil
		})},
	})
	next := reader(t, callboard.FollowLog[change](bounded(t), node.Client, callboard.ActorID{Type: "Seller", Key: "ann"}, 0))
	offerLot(t, node.Client, "a", lot{Seller: "ann", Price: 5, Fee: "1"})
	first := next().Value
	equal(t, []*lot{first.Before, first.After}, []*lot{nil, {Price: 5}})
	offerLot(t, node.Client, "a", lot{Seller: "bob", Price: 7})
	moved := next().Value
	equal(t, []*lot{moved.Before, moved.After}, []*lot{{Price: 5}, nil})
	equal(t, moved.Source.String()+" "+moved.Action, "Lot/a offer")
}

// startPersistentNode returns the node's address, and a function that kills it.
func startPersistentNode(t *testing.T, data, port string) (string, func()) {
	node := cli(t, "dev", "--data", data, "--port", port, "--admin-port", "0", "-q", "-o", "json")
	stdout, err := node.StdoutPipe()
	ok(t, err)
	node.Stderr = t.Output()
	ok(t, node.Start())
	kill := sync.OnceFunc(func() { _, _ = node.Process.Kill(), node.Wait() })
	t.Cleanup(kill)
	var started struct{ Address string }
	ok(t, json.NewDecoder(stdout).Decode(&started))
	return started.Address, kill
}

func TestLiveQueriesAndFollowedLogsSurviveARestart(t *testing.T) {
	data := t.TempDir()
	address, kill := startPersistentNode(t, data, "0")
	config := callboard.Config{Server: address, IgnoreEnv: true}
	host, err := callboard.NewHost(config, lotType())
	ok(t, err)
	ended := make(chan error)
	go func() { ended <- host.Run(t.Context()) }()
	select {
	case <-host.Ready():
		t.Cleanup(func() { <-ended })
	case err := <-ended:
		t.Fatal(err)
	}
	client := newClient(t, config)
	pages := reader(t, bySeller.Watch(bounded(t), client, ofAnn))
	entries := reader(t, callboard.FollowLog[int64](bounded(t), client, callboard.ActorID{Type: "Lot", Key: "a"}, 0))
	equal(t, keys(pages().Rows), "")
	step := func(key, seller string, price int64, want string) {
		t.Helper()
		offerLot(t, client, key, lot{Seller: seller, Price: price})
		equal(t, keys(pages().Rows), want)
		if key == "a" {
			equal(t, entries().Value, price)
		}
	}
	step("a", "ann", 1, "a")
	step("b", "ann", 2, "ab")
	step("c", "ann", 3, "abc")
	step("d", "ann", 4, "abcd")
	step("a", "ann", 5, "bcda")
	kill()
	_, port, _ := net.SplitHostPort(address)
	startPersistentNode(t, data, port)
	step("a", "ann", 0, "abcd")
	step("c", "bob", 3, "abd")

	for _, err = range bySeller.Watch(t.Context(), client, ofAnn) {
		client.Close()
	}
	equal(t, errors.Is(err, context.Canceled), true)
}
