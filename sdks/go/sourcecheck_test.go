package callboard_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

type basket struct {
	Prices map[string]int
	Total  int
}

func (b basket) items() (items []string) {
	for item := range b.Prices {
		items = append(items, item)
	}
	return
}

// inStep hides the step from its caller, as a project's own helper does.
func inStep(wf *workflow, name string, body func()) error {
	_, err := callboard.Step(wf, name, func(*stepContext) (none, error) { body(); return none{}, nil })
	return err
}

func send(wf *workflow, name string, item any) error {
	return inStep(wf, name, func() { _ = item })
}

type checkout struct {
	wf    *workflow
	total int
}

func (c *checkout) price() error { return inStep(c.wf, "price", func() { c.total = 42 }) }

func (b *basket) addUp(*stepContext) (none, error) { fill(&b.Total); return none{}, nil }

func fill(total *int) { *total = 42 }

// shop belongs to the host, so its fields are the outside world.
type shop struct{ sold int }

func (s *shop) price(b *basket) { b.Total = s.sold }

func (s *shop) sell(wf *workflow, _ basket) error {
	same := s
	_ = inStep(wf, "reserve", func() { fill(&same.sold) })
	return inStep(wf, "sell", func() { s.sold += same.sold })
}

type sourceCase struct {
	warning string
	run     func(*workflow, basket) error
}

var lostAssignments = map[string]sourceCase{
	"a variable": {`ARGUMENTS_CHANGED a step assigns the variable "total" at sourcecheck_test.go:`, func(wf *workflow, _ basket) error {
		total := 0
		_, _ = callboard.Step(wf, "price", func(*stepContext) (none, error) {
			total = 42
			return none{}, nil
		})
		return send(wf, "charge", total)
	}},
	"a buffer that a loop reuses": {`ARGUMENTS_CHANGED the loop assigns the variable "batch" at`, func(wf *workflow, _ basket) error {
		var batch []string
		var flushes []*callboard.Branch[none]
		for _, item := range []string{"a", "b"} {
			batch = append(batch[:0], item)
			flushes = append(flushes, callboard.Go(wf, func(wf *workflow) (none, error) { return none{}, inStep(wf, item, func() { _ = batch[0] }) }))
		}
		_, err := callboard.All(flushes...)
		return err
	}},
	"a buffer that a loop reuses after its branch": {"", func(wf *workflow, _ basket) error {
		var batch []string
		for _, item := range []string{"a", "b"} {
			batch = append(batch[:0], item)
			_, _ = callboard.Go(wf, func(wf *workflow) (none, error) { return none{}, inStep(wf, item, func() { _ = batch[0] }) }).Wait()
		}
		return nil
	}},
	"a field of the input": {`assigns the variable "in"`, func(wf *workflow, in basket) error {
		return inStep(wf, "price", func() { in.Total++ })
	}},
	"a decoded value": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		var total int
		price := func(*stepContext) (none, error) { return none{}, json.Unmarshal([]byte("42"), &total) }
		_, _ = callboard.Step(wf, "price", price)
		return send(wf, "charge", total)
	}},
	"through a pointer that a decoder receives": {`assigns the variable "order"`, func(wf *workflow, _ basket) error {
		order := &basket{}
		_, _ = callboard.Step(wf, "load", func(*stepContext) (none, error) { return none{}, json.Unmarshal([]byte(`{"Total":7}`), order) })
		return send(wf, "charge", order.Total)
	}},
	"through a local function in a branch": {`assigns the variable "done"`, func(wf *workflow, _ basket) error {
		var done []string
		record := func(name string) { done = append(done, name) }
		_, _ = callboard.Go(wf, func(wf *workflow) (none, error) { return none{}, inStep(wf, "a", func() { record("a") }) }).Wait()
		return send(wf, "report", done)
	}},
	"a struct that has the handle": {`assigns the variable "c"`, func(wf *workflow, _ basket) error {
		return (&checkout{wf: wf}).price()
	}},
	"the receiver of a method": {`assigns the variable "own"`, func(wf *workflow, _ basket) error {
		own := new(basket)
		_, _ = callboard.Step(wf, "price", own.addUp)
		return send(wf, "charge", own.Total)
	}},
	"a pointer for a helper": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		var total int
		_ = inStep(wf, "price", func() { fill(&total) })
		return send(wf, "charge", total)
	}},
	"an element of a loop": {`assigns the variable "it"`, func(wf *workflow, _ basket) error {
		baskets := []*basket{{}}
		for _, it := range baskets {
			_ = inStep(wf, "price", func() { it.Total = 42 })
		}
		return send(wf, "charge", baskets[0].Total)
	}},
	"an atomic counter": {`assigns the variable "sent"`, func(wf *workflow, _ basket) error {
		var sent atomic.Int64
		_ = inStep(wf, "send", func() { sent.Add(1) })
		return send(wf, "report", sent.Load())
	}},
	"an argument of an interface": {`assigns the variable "own"`, func(wf *workflow, _ basket) error {
		own := new(basket)
		var service interface{ price(*basket) } = new(shop)
		_ = inStep(wf, "price", func() { service.price(own) })
		return send(wf, "charge", own.Total)
	}},
	"a table of steps": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		var total int
		bodies := []func(*stepContext) (none, error){func(*stepContext) (none, error) { total = 42; return none{}, nil }}
		for _, body := range bodies {
			_, _ = callboard.Step(wf, "price", body)
		}
		return send(wf, "charge", total)
	}},
	"a table of plain functions": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		var total int
		stages := []struct{ do func(int) bool }{{do: func(n int) bool { total = n; return true }}}
		_, _ = callboard.Step(wf, "price", func(*stepContext) (bool, error) { return stages[0].do(42), nil })
		return send(wf, "charge", total)
	}},
	"a table of methods": {`assigns the variable "own"`, func(wf *workflow, _ basket) error {
		own := new(basket)
		for _, body := range []func(*stepContext) (none, error){own.addUp} {
			_, _ = callboard.Step(wf, "price", body)
		}
		return send(wf, "charge", own.Total)
	}},
	"a local helper that starts the step": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		activity := func(name string, body func(context.Context)) {
			_, _ = callboard.Step(wf, name, func(ctx *stepContext) (none, error) { body(ctx); return none{}, nil })
		}
		var total int
		activity("price", func(context.Context) { total = 42 })
		return send(wf, "charge", total)
	}},
	"an own object in an interface": {`assigns the variable "pricer"`, func(wf *workflow, _ basket) error {
		own := new(basket)
		var pricer interface {
			addUp(*stepContext) (none, error)
		} = own
		_, _ = callboard.Step(wf, "price", func(ctx *stepContext) (none, error) { return pricer.addUp(ctx) })
		return send(wf, "charge", own.Total)
	}},
	"a channel": {`assigns the variable "totals"`, func(wf *workflow, _ basket) error {
		totals := make(chan int, 1)
		_ = inStep(wf, "price", func() { totals <- 42 })
		return send(wf, "charge", len(totals))
	}},
	"a semaphore": {"", func(wf *workflow, _ basket) error {
		slots := make(chan struct{}, 2)
		_ = inStep(wf, "a", func() { slots <- struct{}{}; <-slots })
		return inStep(wf, "b", func() { slots <- struct{}{}; <-slots })
	}},
	"an element that only the step uses": {"", func(wf *workflow, _ basket) error {
		baskets := []*basket{{}}
		for _, it := range baskets {
			_ = inStep(wf, "price", func() { it.Total = 42 })
		}
		return nil
	}},
	"only the step uses it": {"", func(wf *workflow, _ basket) error {
		attempts := 0
		return inStep(wf, "count", func() { attempts++ })
	}},
	"the function's error": {"", func(wf *workflow, in basket) (err error) {
		_, err = callboard.Step(wf, "encode", func(*stepContext) (text []byte, _ error) {
			text, err = json.Marshal(&in)
			return text, err
		})
		return err
	}},
	"a field of the host": {"", new(shop).sell},
	"a step that the run does not reach": {"", func(wf *workflow, in basket) error {
		if in.Total > 0 {
			return inStep(wf, "price", func() { in.Total = 0 })
		}
		return send(wf, "charge", in.Total)
	}},
}

var replaceableNow = time.Now

var unstableValues = map[string]sourceCase{
	"numbered steps in a loop over a map": {"ORDER_CHANGED the operation at sourcecheck_test.go:", func(wf *workflow, in basket) error {
		number := 0
		for item := range in.Prices {
			number++
			_ = send(wf, fmt.Sprint(number), item)
		}
		return nil
	}},
	"keys of a step's result": {"depends on the order of the map", func(wf *workflow, in basket) error {
		prices, _ := callboard.Step(wf, "load", func(*stepContext) (map[string]int, error) { return in.Prices, nil })
		var items []string
		for item := range prices {
			items = append(items, item)
		}
		return inStep(wf, "first", func() { _ = items[0] })
	}},
	"batches of keys": {"depends on the order of the map", func(wf *workflow, in basket) error {
		for batch := range slices.Chunk(slices.Collect(maps.Keys(in.Prices)), 2) {
			_ = send(wf, "batch", batch)
		}
		return nil
	}},
	"an id": {"uses the result of uuid.NewString", func(wf *workflow, _ basket) error {
		key := "order-" + uuid.NewString()
		return inStep(wf, "charge", func() { _ = key })
	}},
	"a random choice": {"uses the result of rand.IntN", func(wf *workflow, _ basket) error {
		return send(wf, "ship", []string{"air", "sea"}[rand.IntN(2)])
	}},
	"keys from a helper": {"depends on the order of the map", func(wf *workflow, in basket) error {
		return send(wf, "first", in.items()[0])
	}},
	"a condition on the clock": {"NATIVE_CLOCK the condition at", func(wf *workflow, _ basket) error {
		began := time.Now()
		_ = send(wf, "ask", nil)
		if time.Since(began) > time.Hour {
			return send(wf, "escalate", nil)
		}
		return nil
	}},
	"a clock in a variable": {"uses the result of time.Now", func(wf *workflow, _ basket) error {
		return send(wf, "stamp", replaceableNow())
	}},
	"a sort with ties": {"depends on the order of the map", func(wf *workflow, in basket) error {
		items := slices.SortedFunc(maps.Keys(in.Prices), func(a, b string) int { return cmp.Compare(in.Prices[a], in.Prices[b]) })
		return send(wf, "cheapest", items[0])
	}},
	"a sort that breaks ties": {"", func(wf *workflow, in basket) error {
		items := slices.SortedFunc(maps.Keys(in.Prices), func(a, b string) int {
			return cmp.Or(cmp.Compare(in.Prices[a], in.Prices[b]), cmp.Compare(a, b))
		})
		return send(wf, "cheapest", items[0])
	}},
	"the key of a maximum": {"depends on the order of the map", func(wf *workflow, in basket) error {
		var dearest string
		var highest int
		for item, price := range in.Prices {
			if price > highest {
				dearest, highest = item, price
			}
		}
		return send(wf, "ship", dearest)
	}},
	"a maximum and a search": {"", func(wf *workflow, in basket) error {
		var highest int
		var found int
		var total int
		for item, price := range in.Prices {
			total = total + price
			if price > highest {
				highest = price
			}
			if item == "tea" {
				found = price
			}
		}
		return send(wf, "charge", []int{highest, found, total})
	}},
	"a random case": {"NATIVE_RANDOM the condition at", func(wf *workflow, _ basket) error {
		route := "sea"
		switch {
		case rand.IntN(2) == 0:
			route = "air"
		}
		return send(wf, "ship", route)
	}},
	"a result from the clock": {"NATIVE_CLOCK the result at", func(wf *workflow, _ basket) error {
		measure := func() time.Duration { began := time.Now(); _ = send(wf, "ask", nil); return time.Since(began) }
		measure()
		return nil
	}},
	"a condition for a log": {"", func(wf *workflow, _ basket) error {
		began := time.Now()
		err := send(wf, "ask", nil)
		if took := time.Since(began); took > time.Hour {
			slog.Warn("slow", "took", took)
		}
		return err
	}},
	"branches of a race from a map": {"", func(wf *workflow, in basket) error {
		offers := map[string]func(*workflow) (none, error){}
		for item := range in.Prices {
			offers[item] = func(wf *workflow) (none, error) { return none{}, send(wf, "ask", item) }
		}
		_, _, err := callboard.Race(wf, "offers", offers)
		return err
	}},
	"sorted keys": {"", func(wf *workflow, in basket) error {
		var items []string
		for item := range in.Prices {
			items = append(items, item)
		}
		sort.Strings(items)
		for _, item := range slices.Sorted(maps.Keys(in.Prices)) {
			_ = send(wf, item, items)
		}
		return nil
	}},
	"a sum and a copy of a map": {"", func(wf *workflow, in basket) error {
		total := 0
		doubled := map[string]int{}
		for item, price := range in.Prices {
			total += price
			doubled[item] = 2 * price
		}
		return send(wf, "charge", basket{doubled, total})
	}},
	"values from a step": {"", func(wf *workflow, in basket) error {
		key, _ := callboard.Step(wf, "key", func(*stepContext) (string, error) {
			return fmt.Sprint(time.Now(), slices.Collect(maps.Keys(in.Prices))), nil
		})
		return send(wf, "charge", key)
	}},
	"a random delay, and a time for a log": {"", func(wf *workflow, _ basket) error {
		began := time.Now()
		defer func() { _ = time.Since(began) }()
		return wf.Sleep("jitter", rand.N(time.Millisecond))
	}},
}

var once = callboard.StepOptions[none]{Retry: callboard.RetryPolicy{Attempts: 1}}

func findNothing(*stepContext) (none, error) { return none{}, errGone }

type review struct {
	Violations []string
	Allowed    []string `json:",omitempty"`
	Tags       map[string]string
}

func inspect(*stepContext) (review, error) { return review{Allowed: []string{}}, nil }

func tryOnce[T any](wf *workflow, body func(*stepContext) (T, error)) (T, error) {
	return callboard.StepWith(wf, "try", callboard.StepOptions[T]{Retry: callboard.RetryPolicy{Attempts: 1}}, body)
}

var testsOfOutcomes = map[string]sourceCase{
	"a helper's error and ==": {"ERROR_NOT_RESTORED the test for errGone at", func(wf *workflow, _ basket) error {
		_, err := tryOnce(wf, findNothing)
		return send(wf, "report", err == errGone)
	}},
	"an error and ==": {"ERROR_NOT_RESTORED the test for errGone at", func(wf *workflow, _ basket) error {
		if _, err := callboard.StepWith(wf, "find", once, findNothing); err == errGone {
			return err
		}
		return nil
	}},
	"an error and a type switch": {"the test for httpError at", func(wf *workflow, _ basket) error {
		_, err := callboard.StepWith(wf, "find", once, findNothing)
		switch err.(type) {
		case httpError:
			return err
		}
		return nil
	}},
	"an error and os.IsNotExist": {"the test for os.IsNotExist at", func(wf *workflow, _ basket) error {
		_, err := callboard.StepWith(wf, "find", once, findNothing)
		return send(wf, "report", os.IsNotExist(err))
	}},
	"tests that can be true": {"", func(wf *workflow, _ basket) error {
		_, err := callboard.StepWith(wf, "find", once, findNothing)
		_, isFailure := err.(*callboard.Error)
		_ = send(wf, "report", []bool{isFailure, err != nil, err == callboard.ErrSuspended, errors.Is(err, errGone)})
		_, err = strings.NewReader("").ReadByte()
		return send(wf, "end", err == io.EOF)
	}},
	"a map and nil": {"FIELD_NOT_STORED found.Tags is compared with nil", func(wf *workflow, _ basket) error {
		found, _ := callboard.Step(wf, "inspect", inspect)
		return send(wf, "report", found.Tags != nil)
	}},
	"an omitted slice and nil": {"found.Allowed is compared with nil", func(wf *workflow, _ basket) error {
		found, _ := callboard.Step(wf, "inspect", inspect)
		return send(wf, "report", found.Allowed == nil)
	}},
	"a nil slice stays nil": {"", func(wf *workflow, _ basket) error {
		found, err := callboard.Step(wf, "inspect", inspect)
		if found.Tags == nil {
			found.Tags = map[string]string{}
		}
		if again, _ := callboard.Step(wf, "again", inspect); again.Violations != nil {
			return callboard.Errorf(codes.Internal, "NOT_NIL", "the slice has become empty")
		}
		return err
	}},
}

var restarts = map[string]sourceCase{
	"a deferred step": {"STEP_NOT_AWAITED the operation that is deferred at", func(wf *workflow, in basket) error {
		if in.Total > 0 {
			return nil
		}
		defer func() { _ = send(wf.Shielded(), "unlock", nil) }()
		return wf.Restart(basket{Total: 1})
	}},
	"a deferred step on another path": {"", func(wf *workflow, in basket) error {
		if in.Total > 0 {
			defer func() { _ = send(wf.Shielded(), "unlock", nil) }()
			return nil
		}
		return wf.Restart(basket{Total: 1})
	}},
	"a deferred log line with the run's id": {"", func(wf *workflow, in basket) error {
		if in.Total > 0 {
			return nil
		}
		defer func() { _ = fmt.Sprint("leaving ", wf.ID()) }()
		return wf.Restart(basket{Total: 1})
	}},
	"a deferred step that has run": {"", func(wf *workflow, in basket) error {
		if in.Total > 0 {
			return nil
		}
		_ = wf.Limit("slot", callboard.Limit{Key: "slot", Concurrency: 1})
		defer wf.Release("slot")
		func() { defer func() { _ = send(wf.Shielded(), "unlock", nil) }() }()
		return wf.Restart(basket{Total: 1})
	}},
}

func TestTheFirstExecutionWarnsOfWhatAStepCaptures(t *testing.T) {
	cases := maps.Clone(lostAssignments)
	maps.Copy(cases, unstableValues)
	maps.Copy(cases, testsOfOutcomes)
	maps.Copy(cases, restarts)
	maps.Copy(cases, hiddenChanges)
	flow := callboard.NewWorkflow[basket, none]("Flow")
	node := callboardtest.Start(t, flow.Define(func(wf *workflow, in basket) (none, error) { return none{}, cases[wf.ID()].run(wf, in) }))
	for name, it := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := flow.Run(t.Context(), node.Client, name, basket{Prices: map[string]int{"tea": 3, "jam": 4}})
			ok(t, err)
			status, err := flow.Status.Call(t.Context(), node.Client, name, none{})
			ok(t, err)
			if got := fmt.Sprint(status.Warnings); !strings.Contains(got, it.warning) || (it.warning == "") != (got == "[]") {
				t.Errorf("got the warnings %s, want %q", got, it.warning)
			}
		})
	}
}
