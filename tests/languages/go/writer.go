package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"callboard.invalid/callboard"
)

var tokens = callboard.StreamType[json.RawMessage]{Name: "Tokens", Retention: 10 * time.Minute}

type writeRequest struct {
	Key     string            `json:"key"`
	Values  []json.RawMessage `json:"values"`
	Endless bool              `json:"endless"`
	Throws  bool              `json:"throws"`
}

type writeReply struct {
	Stopped bool `json:"stopped"`
}

type followReply struct {
	Values []json.RawMessage      `json:"values"`
	Status callboard.StreamStatus `json:"status"`
}

type writerContext = callboard.Context[callboard.None]

// writerType returns the type Writer that tests/workflows/README.md specifies.
func writerType(client *callboard.Client) callboard.AnyType {
	write := func(ctx *writerContext, in writeRequest) (writeReply, error) { return in.apply(ctx) }
	follow := func(ctx *writerContext, key string) (reply followReply, _ error) {
		for content, err := range tokens.Watch(ctx, client, key) {
			if err != nil {
				return reply, err
			}
			reply = followReply{content.Values(), content.Status}
		}
		return reply, nil
	}
	echo := func(_ *writerContext, in *callboard.Payload) (*callboard.Payload, error) { return in, nil }
	return &callboard.Type[callboard.None]{
		Name:        "Writer",
		CallHistory: &callboard.CallHistory{MaxAge: time.Hour, Payloads: true},
		Queries:     map[string]string{"all": "SELECT _key"},
		QueryTools:  map[string]callboard.Tool{"all": {Description: "Lists the writers."}},
		Actions: []callboard.Handler[callboard.None]{
			callboard.Handle(callboard.NewAction[writeRequest, writeReply]("Writer", "write"), write),
			callboard.Handle(callboard.NewAction[string, followReply]("Writer", "follow"), follow),
			callboard.Handle(callboard.NewAction[*callboard.Payload, *callboard.Payload]("Writer", "echo"), echo,
				callboard.AsTool(callboard.Tool{Name: "echo", Description: "Returns its argument.", Key: "echo-{key}"})),
		},
	}
}

func (r writeRequest) apply(ctx callboard.WriterContext) (writeReply, error) {
	out, err := tokens.Open(ctx, r.Key)
	for i := 0; i < len(r.Values) && err == nil; i++ {
		err = out.Write(r.Values[i])
	}
	for r.Endless && err == nil && !out.Stopped() {
		err = out.Write(json.RawMessage(`"."`))
		time.Sleep(10 * time.Millisecond)
	}
	if err == nil {
		err = out.Close()
	}
	if err != nil {
		return writeReply{}, err
	}
	if r.Throws {
		marker := filepath.Join(scriptDirectory, r.Key+".thrown")
		if _, err := os.Stat(marker); errors.Is(err, fs.ErrNotExist) {
			return writeReply{}, cmp.Or(os.WriteFile(marker, nil, 0o600), errors.New("boom"))
		}
	}
	return writeReply{out.Stopped()}, nil
}
