// Conformance is the host and client program that tests/conformance.md specifies.
package main

import (
	"log"
	"os"
	"time"

	"callboard.invalid/callboard"
)

type (
	object = map[string]any
	none   = callboard.None
)

func main() {
	var err error
	if os.Getenv("CALLBOARD_CONFORMANCE") == "client" {
		err = runClient()
	} else {
		config := callboard.Config{Sidecar: os.Getenv("CALLBOARD_CONFORMANCE_MODE") == "sidecar"}
		err = callboard.Serve(config, plainType, poolType, typedType, movedType, secondType, streamType)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// target describes a call, in a command or in an argument.
type target struct {
	Type     string            `json:"type"`
	Key      string            `json:"key"`
	Action   string            `json:"action"`
	Argument any               `json:"argument"`
	Channel  string            `json:"channel"`
	Message  any               `json:"message"`
	Metadata map[string]string `json:"metadata"`
	DelayMs  int64             `json:"delay_ms"`
	AtMs     int64             `json:"at_ms"`
	Count    int               `json:"count"`
}

func (t target) action() callboard.Action[any, any] {
	return callboard.NewAction[any, any](t.Type, t.Action)
}

func (t target) options() (opts []callboard.Option) {
	for name, value := range t.Metadata {
		opts = append(opts, callboard.Metadata(name, value))
	}
	if t.DelayMs != 0 {
		opts = append(opts, callboard.After(ms(t.DelayMs)))
	}
	if t.AtMs != 0 {
		opts = append(opts, callboard.At(time.UnixMilli(t.AtMs)))
	}
	return opts
}

func ms(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func orNull[T comparable](value T) any {
	if value == *new(T) {
		return nil
	}
	return value
}

func handle[S, In, Out any](actorType, name string, f func(*callboard.Context[S], In) (Out, error), opts ...callboard.ActionOption) callboard.Handler[S] {
	return callboard.Handle(callboard.NewAction[In, Out](actorType, name), f, opts...)
}
