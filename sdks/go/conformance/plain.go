package main

import (
	"log"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
)

type total struct {
	Total int64 `json:"total"`
}

type plainContext = callboard.Context[total]

// input has the fields of all simple arguments.
type input struct {
	Amount  int64  `json:"amount"`
	Ms      int64  `json:"ms"`
	PauseMs int64  `json:"pause_ms"`
	N       int    `json:"n"`
	To      int    `json:"to"`
	Pad     int    `json:"pad"`
	Fail    bool   `json:"fail"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	Name    string `json:"name"`
	Value   string `json:"value"`
	Where   string `json:"where"`
}

var errOnPurpose = callboard.Errorf(codes.FailedPrecondition, "ON_PURPOSE", "the argument requested a failure")

const plain = "Conformance"

var plainType = &callboard.Type[total]{
	Name:             plain,
	Timers:           map[string]time.Duration{"tick": 5 * time.Second},
	Subscriptions:    []callboard.Subscription{{Channel: "news", Action: "news", Deliver: callboard.DeliverEvery}, {Channel: "alerts"}},
	HistoryRevisions: 10,
	HistoryAge:       time.Hour,
	Actions: []callboard.Handler[total]{
		handle(plain, "add", func(ctx *plainContext, in input) (*total, error) {
			ctx.State.Total += in.Amount
			return ctx.State, nil
		}),
		handle(plain, "fail", func(ctx *plainContext, in input) (any, error) {
			ctx.State.Total += 1000
			return nil, callboard.Errorf(codes.FailedPrecondition, in.Reason, "%s", in.Message)
		}),
		handle(plain, "crash", func(ctx *plainContext, _ none) (any, error) {
			ctx.State.Total += 1000
			panic("boom")
		}),
		handle(plain, "read", func(ctx *plainContext, _ none) (*total, error) { return ctx.State, nil }, callboard.ReadOnly()),
		handle(plain, "mutate_read", func(ctx *plainContext, _ none) (*total, error) {
			ctx.State.Total += 1000
			return ctx.State, nil
		}, callboard.ReadOnly()),
		handle(plain, "wait", func(ctx *plainContext, _ none) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}),
		handle(plain, "block", func(_ *plainContext, in input) (object, error) {
			for start := time.Now(); time.Since(start) < ms(in.Ms); {
			}
			return object{}, nil
		}),
		handle(plain, "call", func(ctx *plainContext, in target) (object, error) {
			reply, err := in.action().Ask(ctx, in.Key, in.Argument)
			return object{"reply": reply}, err
		}),
		handle(plain, "calls", calls),
		handle(plain, "context", describe),
		handle(plain, "tag", func(ctx *plainContext, in input) (object, error) {
			if in.Value == "" {
				ctx.DeleteTag(in.Name)
			} else {
				ctx.SetTag(in.Name, in.Value)
			}
			return object{}, nil
		}),
		handle(plain, "tags", func(ctx *plainContext, _ none) (any, error) { return ctx.Tags(), nil }, callboard.ReadOnly()),
		handle(plain, "none", func(*plainContext, none) (none, error) { return none{}, nil }),
		handle(plain, "workflow", workflow),
		handle(plain, "tell_read", func(ctx *plainContext, _ none) (reply *total, _ error) {
			defer func() { reply, _ = ctx.State, recover() }()
			callboard.NewAction[object, any]("Other", "add").Tell(ctx, "o", object{"amount": 1})
			return ctx.State, nil
		}, callboard.ReadOnly()),
		handle(plain, "tick", func(ctx *plainContext, _ none) (object, error) {
			ctx.State.Total++
			return object{"timer": orNull(ctx.Timer())}, nil
		}),
		handle(plain, "news", receive),
		handle(plain, "receive", receive),
	},
}

func calls(ctx *plainContext, in target) (_ object, err error) {
	replies := make([]any, in.Count)
	for i := 0; i < in.Count && err == nil; i++ {
		replies[i], err = in.action().Ask(ctx, in.Key, object{"amount": i})
	}
	return object{"replies": replies}, err
}

func describe(ctx *plainContext, _ none) (object, error) {
	caller, _ := ctx.Caller()
	return object{
		"request_id": ctx.RequestID(), "attempt": ctx.Attempt(), "key": ctx.Key(), "caller": orNull(caller),
		"metadata": ctx.Metadata(), "epoch": ctx.Epoch(), "revision": ctx.Revision(), "created_at_ms": ctx.CreatedAt().UnixMilli(),
	}, nil
}

func receive(ctx *plainContext, message any) (object, error) {
	ctx.State.Total++
	return object{"channel": orNull(ctx.Channel()), "message": message}, nil
}

type sideEffects struct {
	Tell       []target `json:"tell"`
	Broadcast  []target `json:"broadcast"`
	Pipe       *target  `json:"pipe"`
	Forward    *target  `json:"forward"`
	Checkpoint bool     `json:"checkpoint"`
	Deactivate bool     `json:"deactivate"`
	Fail       bool     `json:"fail"`
}

func workflow(ctx *plainContext, in sideEffects) (any, error) {
	ctx.State.Total++
	for _, tell := range in.Tell {
		tell.action().Tell(ctx, tell.Key, tell.Argument, tell.options()...)
	}
	for _, broadcast := range in.Broadcast {
		ctx.Broadcast(broadcast.Channel, broadcast.Message, broadcast.options()...)
	}
	if in.Checkpoint {
		ctx.Checkpoint()
	}
	if in.Deactivate {
		ctx.Deactivate()
	}
	switch {
	case in.Fail:
		return nil, errOnPurpose
	case in.Pipe != nil:
		return in.Pipe.action().Pipe(ctx, in.Pipe.Key, in.Pipe.Argument)
	case in.Forward != nil:
		return in.Forward.action().Forward(ctx, in.Forward.Key)
	}
	return ctx.State, nil
}

var poolType = &callboard.Type[none]{
	Name: "ConformancePool", Kind: callboard.Pooled, PoolMin: 1, PoolMax: 4,
	Actions: []callboard.Handler[none]{
		handle("ConformancePool", "work", func(_ *callboard.Context[none], in input) (object, error) {
			return object{"n": 2 * in.N}, nil
		}),
	},
}

var streamType = &callboard.Type[total]{
	Name: "ConformanceStream",
	Actions: []callboard.Handler[total]{
		handle("ConformanceStream", "attach", func(ctx *plainContext, in input) (any, error) { return nil, attach(ctx, in) }),
		callboard.HandleStream(callboard.NewStreamAction[input, string]("ConformanceStream", "count"), count),
	},
}

func attach(ctx *plainContext, in input) error {
	ctx.SetReplyMetadata("last", "yes")
	if in.Fail {
		return errOnPurpose
	}
	return nil
}

func count(ctx *plainContext, in input, send func(string) error) error {
	log.Printf("count of %s begins", ctx.Key())
	defer log.Printf("count of %s cleans up", ctx.Key())
	ctx.SetReplyMetadata("first", "yes")
	for n := range in.To {
		ctx.State.Total++
		if err := send(strconv.Itoa(n+1) + strings.Repeat("x", in.Pad)); err != nil {
			return err
		}
	}
	return attach(ctx, in)
}
