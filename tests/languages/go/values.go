package main

import (
	"time"

	"github.com/shopspring/decimal"

	"callboard.invalid/callboard"
)

type colour string

// sample has one optional field for each kind of value in the shared table.
type sample struct {
	At      *time.Time                        `json:"at,omitempty"`
	Span    *time.Duration                    `json:"span,omitempty"`
	Whole   *int64                            `json:"whole,omitempty"`
	Real    *float64                          `json:"real,omitempty"`
	Price   *decimal.Decimal                  `json:"price,omitempty"`
	Bytes   []byte                            `json:"bytes,omitzero"`
	Text    *string                           `json:"text,omitempty"`
	Colour  colour                            `json:"colour,omitzero"`
	List    []int64                           `json:"list,omitzero"`
	Map     *map[string]int                   `json:"map,omitempty"`
	Ranking callboard.OrderedMap[string, int] `json:"ranking,omitzero"`
}

type valuesState struct {
	Sample sample `json:"sample"`
}

type handover struct {
	To     string `json:"to"`
	Sample sample `json:"sample"`
}

type valuesContext = callboard.Context[valuesState]

const valuesName = "ValuesGo"

func keepOf(actorType string) callboard.Action[sample, sample] {
	return callboard.NewAction[sample, sample](actorType, "keep")
}

var values = &callboard.Type[valuesState]{Name: valuesName, Actions: []callboard.Handler[valuesState]{
	callboard.Handle(keepOf(valuesName), keep),
	callboard.Handle(callboard.NewAction[handover, sample](valuesName, "pass"), handOver),
	callboard.Handle(callboard.NewAction[callboard.None, sample](valuesName, "stamp"), stamp),
	callboard.Handle(callboard.NewAction[callboard.None, callboard.None](valuesName, "touch"), touch),
}}

func keep(ctx *valuesContext, in sample) (sample, error) {
	ctx.State.Sample = in
	return in, nil
}

func handOver(ctx *valuesContext, in handover) (sample, error) {
	ctx.State.Sample = in.Sample
	return keepOf(in.To).Ask(ctx, ctx.Key(), in.Sample)
}

func stamp(*valuesContext, callboard.None) (sample, error) { return sample{At: new(time.Now())}, nil }

func touch(ctx *valuesContext, _ callboard.None) (callboard.None, error) {
	ctx.State.Sample.Text = new("touched")
	return callboard.None{}, nil
}
