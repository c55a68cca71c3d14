package callboard_test

import (
	"bytes"
	"container/heap"
	"errors"
	"io"
	"math/big"
	"net/url"
	"os"
	"sort"
	"strings"
	"sync/atomic"
	"time"

	"callboard.invalid/callboard"
)

type queue struct{ sort.IntSlice }

func (q *queue) Push(it any) { q.IntSlice = append(q.IntSlice, it.(int)) }
func (q *queue) Pop() any    { return nil }

func pricing(total *int) func(*stepContext) (none, error) {
	return func(*stepContext) (none, error) { *total = 42; return none{}, nil }
}

func reading(total *int) func(*stepContext) (int, error) {
	return func(*stepContext) (int, error) { return *total, nil }
}

type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

var (
	wallClock   interface{ Now() time.Time } = systemClock{}
	lastInvoice int
	lastOrder   atomic.Int64
	errNoUser   = errors.New("not found")
	errNoOrder  = errors.New("not found")
)

func findUser(wf *workflow) error {
	_, err := callboard.StepWith(wf, "find", once, func(*stepContext) (none, error) { return none{}, errNoUser })
	return err
}

// hiddenChanges has the changes and the unstable values that a library or a helper hides.
var hiddenChanges = map[string]sourceCase{
	"pointers in a step's loop": {`assigns the variable "baskets"`, func(wf *workflow, _ basket) error {
		baskets := []*basket{{}}
		_ = inStep(wf, "price", func() {
			for _, it := range baskets {
				it.Total = 42
			}
		})
		return send(wf, "charge", baskets[0].Total)
	}},
	"copies in a step's loop": {"", func(wf *workflow, _ basket) error {
		baskets := []basket{{}}
		_ = inStep(wf, "price", func() {
			for _, it := range baskets {
				it.Total = 42
				_ = it
			}
		})
		return send(wf, "charge", baskets[0].Total)
	}},
	"a function that creates the step": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		total := 0
		_, _ = callboard.Step(wf, "price", pricing(&total))
		return send(wf, "charge", total)
	}},
	"a created step that only reads": {"", func(wf *workflow, _ basket) error {
		total := 0
		_, _ = callboard.Step(wf, "price", reading(&total))
		return send(wf, "charge", total)
	}},
	"a copy into a buffer": {`assigns the variable "page"`, func(wf *workflow, _ basket) error {
		var page bytes.Buffer
		_ = inStep(wf, "fetch", func() { _, _ = io.Copy(&page, strings.NewReader("text")) })
		return send(wf, "mail", page.String())
	}},
	"a form": {`assigns the variable "form"`, func(wf *workflow, _ basket) error {
		form := url.Values{}
		_ = inStep(wf, "sign", func() { form.Set("token", "t") })
		return send(wf, "post", form.Encode())
	}},
	"a big number": {`assigns the variable "total"`, func(wf *workflow, _ basket) error {
		total := big.NewInt(0)
		_ = inStep(wf, "price", func() { total.Add(total, big.NewInt(42)) })
		return send(wf, "charge", total.String())
	}},
	"a heap": {`assigns the variable "jobs"`, func(wf *workflow, _ basket) error {
		jobs := &queue{}
		_ = inStep(wf, "load", func() { heap.Push(jobs, 42) })
		return send(wf, "run", jobs.Len())
	}},
	"a reader": {`assigns the variable "rows"`, func(wf *workflow, _ basket) error {
		rows := strings.NewReader("ab")
		_ = inStep(wf, "first", func() { _, _ = rows.ReadByte() })
		return inStep(wf, "second", func() { _, _ = rows.ReadByte() })
	}},
	"a reader of one step": {"", func(wf *workflow, _ basket) error {
		return inStep(wf, "read", func() {
			rows := strings.NewReader("ab")
			_, _ = rows.ReadByte()
		})
	}},
	"a list of interfaces": {`assigns the variable "it"`, func(wf *workflow, _ basket) error {
		jobs := &queue{}
		for _, it := range []interface{ Push(any) }{jobs} {
			_ = inStep(wf, "load", func() { it.Push(42) })
		}
		return send(wf, "run", jobs.Len())
	}},
	"a deferred removal": {"FOREIGN_WAIT os.Remove at", func(wf *workflow, _ basket) error {
		defer func() { _ = os.Remove("") }()
		return send(wf, "upload", nil)
	}},
	"an atomic counter": {"the counter lastOrder", func(wf *workflow, _ basket) error {
		return send(wf, "order", lastOrder.Add(1))
	}},
	"a budget that a map's order divides": {"ORDER_CHANGED", func(wf *workflow, in basket) error {
		budget := 5
		plan := map[string]int{}
		for item, price := range in.Prices {
			share := min(budget, price)
			budget -= share
			plan[item] = share
		}
		return send(wf, "pay", plan)
	}},
	"a sum beside a copy of a map": {"", func(wf *workflow, in basket) error {
		total := 0
		doubled := map[string]int{}
		for item, price := range in.Prices {
			total += price
			doubled[item] = 2 * price
		}
		return send(wf, "pay", []any{total, doubled})
	}},
	"a clock behind an interface": {"uses the result of wallClock.Now", func(wf *workflow, _ basket) error {
		return send(wf, "stamp", wallClock.Now())
	}},
	"a counter of the package": {"the counter lastInvoice", func(wf *workflow, _ basket) error {
		lastInvoice++
		return send(wf, "invoice", lastInvoice)
	}},
	"a temporary folder": {"uses the result of os.MkdirTemp", func(wf *workflow, _ basket) error {
		folder, _ := os.MkdirTemp("", "export")
		defer func() { _ = os.Remove(folder) }()
		return send(wf, "export", folder)
	}},
	"another sentinel with the same text": {"give each sentinel its own text", func(wf *workflow, _ basket) error {
		return send(wf, "report", errors.Is(findUser(wf), errNoOrder))
	}},
	"the same sentinel": {"", func(wf *workflow, _ basket) error {
		return send(wf, "report", errors.Is(findUser(wf), errNoUser))
	}},
}
