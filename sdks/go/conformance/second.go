package main

import (
	"encoding/json"
	"time"

	"callboard.invalid/callboard"
)

type event struct {
	Name string `json:"name"`
}

// journal is the second version of a state. The first had no Limit, Counts or Reminders.
type journal struct {
	Title     string         `json:"title"`
	Limit     int            `json:"limit"`
	Counts    map[string]int `json:"counts"`
	Events    []event        `json:"events"`
	Reminders int            `json:"reminders"`
}

var remindAction = callboard.NewAction[none, object]("ConformanceSecond", "remind")

var secondType = &callboard.Type[journal]{
	Name:         "ConformanceSecond",
	Initial:      func() *journal { return &journal{Limit: 2} },
	FillMissing:  true,
	StateVersion: 1,
	Migrate:      renameTitle,
	Actions: []callboard.Handler[journal]{
		handle("ConformanceSecond", "record", recordEvent),
		callboard.Handle(remindAction, remind),
	},
}

func renameTitle(old callboard.StoredState) (any, error) {
	var fields map[string]json.RawMessage
	if err := old.Decode(&fields); err != nil {
		return nil, err
	}
	fields["title"] = fields["name"]
	delete(fields, "name")
	return fields, nil
}

func recordEvent(ctx *callboard.Context[journal], in event) (int, error) {
	s := ctx.State
	s.Counts[in.Name]++
	s.Events = append(s.Events, in)
	s.Events = s.Events[max(len(s.Events)-s.Limit, 0):]
	remindAction.SetTimer(ctx, "reminder", none{}, callboard.After(time.Hour))
	return len(s.Events), nil
}

func remind(ctx *callboard.Context[journal], _ none) (object, error) {
	s := ctx.State
	s.Reminders++
	var names []string
	for _, e := range s.Events {
		names = append(names, e.Name)
	}
	return object{"title": s.Title, "limit": s.Limit, "counts": s.Counts, "reminders": s.Reminders, "names": names}, nil
}
