package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"time"
	"uuid"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"callboard.invalid/callboard"
)

// usual uses strings for dates and times of day, and a slice for the set, because Go has no standard types for them.
type usual struct {
	Whole  int64          `json:"whole"`
	Real   float64        `json:"real"`
	Price  json.Number    `json:"price"`
	At     time.Time      `json:"at"`
	Day    string         `json:"day"`
	Clock  string         `json:"clock"`
	Span   time.Duration  `json:"span"`
	ID     uuid.UUID      `json:"id"`
	Bytes  []byte         `json:"bytes"`
	Colour string         `json:"colour"`
	Marks  []string       `json:"marks"`
	Names  map[int]string `json:"names"`
	Days   map[string]int `json:"days"`
	Some   *int           `json:"some"`
	None   *int           `json:"none"`
}

var sample = usual{
	Whole: 1<<53 + 1, Real: 0.1, Price: "12345678901234567890.125",
	At: time.Date(2026, 12, 18, 9, 30, 0, 123e6, time.UTC), Day: "2026-12-18", Clock: "09:30:00", Span: 90 * time.Minute,
	ID: uuid.MustParse("0193a0c4-0000-7000-8000-000000000001"), Bytes: []byte{0, 255, 254, 62}, Colour: "RED",
	Marks: []string{"a", "b", "c", "d", "e"}, Names: map[int]string{7: "seven"}, Days: map[string]int{"2026-12-18": 3},
	Some: new(7),
}

func (u *usual) differences() (names []string) {
	for field, expected := range reflect.ValueOf(sample).Fields() {
		if u == nil || !reflect.DeepEqual(reflect.ValueOf(*u).FieldByIndex(field.Index).Interface(), expected.Interface()) {
			names = append(names, field.Tag.Get("json"))
		}
	}
	return names
}

type typedState struct {
	Count int64 `json:"count"`
	Home  struct {
		City string `json:"city"`
	} `json:"home"`
	Lines []struct {
		Name string `json:"name"`
	} `json:"lines"`
	Usual *usual `json:"usual,omitempty"`
	Any   any    `json:"any,omitempty"`
}

type typedContext = callboard.Context[typedState]

const typed = "ConformanceTyped"

var typedType = &callboard.Type[typedState]{
	Name: typed, Outcomes: 24 * time.Hour, StateVersion: 2, Migrate: migrate,
	Actions: []callboard.Handler[typedState]{
		handle(typed, "edit", edit),
		handle(typed, "look", look, callboard.ReadOnly()),
		handle(typed, "meddle", func(ctx *typedContext, _ none) (int, error) {
			list := append(ctx.State.Any.([]any), 0)
			ctx.State.Any = list
			return len(list), nil
		}, callboard.ReadOnly()),
		handle(typed, "again", func(ctx *typedContext, in input) (any, error) {
			ctx.State.Count += 1000
			return nil, callboard.Errorf(codes.Unavailable, in.Reason, "try again").WithRetry(ms(in.PauseMs))
		}, callboard.Retries(callboard.RetryPolicy{Attempts: 5, Pause: 2 * time.Second, PauseMax: 30 * time.Second, Reasons: []string{"BUSY"}})),
		handle(typed, "usual", func(ctx *typedContext, _ none) (usual, error) {
			ctx.State.Usual = &sample
			return sample, nil
		}),
		handle(typed, "differ", func(ctx *typedContext, in usual) (object, error) {
			return object{"argument": in.differences(), "state": ctx.State.Usual.differences()}, nil
		}, callboard.ReadOnly()),
		handle(typed, "spoil", spoil),
		handle(typed, "beat", func(ctx *typedContext, in input) (object, error) {
			for start := time.Now(); time.Since(start) < ms(in.Ms); time.Sleep(50 * time.Millisecond) {
				ctx.Heartbeat()
			}
			return object{}, nil
		}, callboard.TurnTimeout(5*time.Minute)),
		handle(typed, "leave", func(ctx *typedContext, _ none) (object, error) {
			ctx.State.Count++
			ctx.Delete()
			return object{"count": ctx.State.Count}, nil
		}),
	},
}

func migrate(old callboard.StoredState) (any, error) {
	var fields object
	if err := old.Decode(&fields); err != nil {
		return nil, err
	}
	name := []string{"total", "sum"}[old.Version]
	if fields[name] == nil {
		return nil, fmt.Errorf("the field %s is missing", name)
	}
	state := object{"count": fields[name], "home": object{"city": ""}, "lines": []any{}}
	delete(fields, name)
	maps.Copy(state, fields)
	return state, nil
}

type edits struct {
	Add      int64   `json:"add"`
	City     *string `json:"city"`
	DropLine bool    `json:"drop_line"`
	Any      any     `json:"any"`
}

func edit(ctx *typedContext, in edits) (object, error) {
	ctx.State.Count += in.Add
	if in.City != nil {
		ctx.State.Home.City = *in.City
	}
	if in.DropLine {
		ctx.State.Lines = ctx.State.Lines[1:]
	}
	if in.Any != nil {
		ctx.State.Any = in.Any
	}
	return look(ctx, none{})
}

func look(ctx *typedContext, _ none) (object, error) {
	return object{"count": ctx.State.Count, "any": ctx.State.Any}, nil
}

func spoil(ctx *typedContext, in input) (any, error) {
	price := object{"nan": math.NaN(), "time": time.Now()}[in.Value]
	value := object{"list": []any{0, 1, object{"price": price}}}
	if in.Where == "reply" {
		return value, nil
	}
	ctx.State.Any = value
	return nil, nil
}

var movedType = &callboard.Type[wrapperspb.Int64Value]{
	Name: "ConformanceMoved", StateVersion: 1,
	Migrate: func(old callboard.StoredState) (any, error) {
		var fields map[string]*int64
		if err := old.Decode(&fields); err != nil || fields["total"] == nil {
			return nil, fmt.Errorf("the field total is missing or unreadable: %v", err)
		}
		return wrapperspb.Int64(*fields["total"]), nil
	},
	Actions: []callboard.Handler[wrapperspb.Int64Value]{
		handle("ConformanceMoved", "add", func(ctx *callboard.Context[wrapperspb.Int64Value], in input) (total, error) {
			ctx.State.Value += in.Amount
			return total{ctx.State.Value}, nil
		}),
	},
}
