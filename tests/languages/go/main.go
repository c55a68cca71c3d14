// Relay is the Go host of the test in which hosts in all languages call each other.
package main

import (
	"log"

	"callboard.invalid/callboard"
)

const name = "RelayGo"

type state struct {
	Total int64 `json:"total"`
	Told  int64 `json:"told"`
}

type noteRequest struct {
	Amount int64 `json:"amount"`
}

type passRequest struct {
	Amount int64    `json:"amount"`
	Route  []string `json:"route"`
}

type passReply struct {
	Hops int `json:"hops"`
}

func passOf(actorType string) callboard.Action[passRequest, passReply] {
	return callboard.NewAction[passRequest, passReply](actorType, "pass")
}

func noteOf(actorType string) callboard.Action[noteRequest, callboard.None] {
	return callboard.NewAction[noteRequest, callboard.None](actorType, "note")
}

func pass(ctx *callboard.Context[state], in passRequest) (passReply, error) {
	ctx.State.Total += in.Amount
	if len(in.Route) == 0 {
		return passReply{1}, nil
	}
	noteOf(in.Route[0]).Tell(ctx, ctx.Key(), noteRequest{in.Amount})
	reply, err := passOf(in.Route[0]).Ask(ctx, ctx.Key(), passRequest{in.Amount, in.Route[1:]})
	return passReply{reply.Hops + 1}, err
}

func note(ctx *callboard.Context[state], in noteRequest) (callboard.None, error) {
	ctx.State.Told += in.Amount
	return callboard.None{}, nil
}

func get(ctx *callboard.Context[state], _ callboard.None) (state, error) { return *ctx.State, nil }

func main() {
	relay := &callboard.Type[state]{Name: name, Actions: []callboard.Handler[state]{
		callboard.Handle(passOf(name), pass),
		callboard.Handle(noteOf(name), note),
		callboard.Handle(callboard.NewAction[callboard.None, state](name, "get"), get, callboard.ReadOnly()),
	}}
	types := []callboard.AnyType{relay, values}
	if scriptDirectory != "" {
		client, err := callboard.NewClient(callboard.Config{})
		if err != nil {
			log.Fatal(err)
		}
		workflow := script.Define(runScript)
		workflow.Tool = &callboard.Tool{Description: "Runs a program."}
		types = []callboard.AnyType{workflow, tokens, writerType(client)}
	}
	if err := callboard.Serve(callboard.Config{}, types...); err != nil {
		log.Fatal(err)
	}
}
