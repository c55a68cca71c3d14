package callboard_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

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
	"a field of the input": {`assigns the variable "in"`, func(wf *workflow, in basket) error {
		return inStep(wf, "price", func() { in.Total++ })
	}},
	"a decoded value": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		var total int
		price := func(*stepContext) (none, error) { return none{}, json.Unmarshal([]byte("42"), &total) }
		_, _ = callboard.Step(wf, "price", price)
		return send(wf, "charge", total)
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

func TestTheFirstExecutionWarnsOfWhatAStepCaptures(t *testing.T) {
	cases := maps.Clone(lostAssignments)
	maps.Copy(cases, unstableValues)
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
