package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
)

// declined is the host's own error type.
type declined struct{ amount int }

func (*declined) Error() string { return "the payment was declined" }

// body is the code of a step or a compensation.
type body struct {
	Write       *writeRequest
	Checkpoint  any
	Counts      bool
	Exit        int
	Ms          *int64
	Decline     *int
	Until       string
	Hang        bool
	Throws      int
	Fail        string
	Nested      bool
	Lossy       bool
	Bytes       *int
	Unencodable bool
	Value       any
}

func (b body) apply(ctx *callboard.StepContext, wf *callboard.Workflow, line map[string]any) (_ any, err error) {
	line["attempt"], line["key"] = ctx.Attempt, ctx.IdempotencyKey
	endEvent := "ended"
	if line["event"] == "undo" {
		line["step_key"], endEvent = ctx.StepKey, "undone"
	} else if line["checkpoint"], err = callboard.Checkpoint[any](ctx); err != nil {
		return nil, err
	}
	if err := record(line); err != nil {
		return nil, err
	}
	if b.Write != nil {
		if _, err := b.Write.apply(ctx); err != nil {
			return nil, err
		}
	}
	if b.Checkpoint != nil {
		if err := ctx.Heartbeat(b.Checkpoint); err != nil {
			return nil, err
		}
	}
	for item := 1; b.Counts && ctx.Attempt == 1; item++ {
		if ctx.Heartbeat(item) != nil || ctx.Err() != nil {
			break
		}
		line["event"] = "counted"
		if err := record(line); err != nil {
			return nil, err
		}
		time.Sleep(10 * time.Millisecond)
	}
	if ctx.Attempt <= b.Exit {
		os.Exit(1)
	}
	if b.Ms != nil {
		time.Sleep(millis(*b.Ms))
		line["event"] = endEvent
		if err := record(line); err != nil {
			return nil, err
		}
	}
	for b.Until != "" {
		if _, err := os.Stat(filepath.Join(scriptDirectory, b.Until)); err == nil {
			break
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			line["event"] = "aborted"
			return nil, errors.Join(ctx.Err(), record(line))
		}
	}
	if b.Hang {
		time.Sleep(time.Hour)
	}
	switch {
	case ctx.Attempt <= b.Throws:
		return nil, errors.New("boom")
	case b.Fail != "":
		return nil, callboard.Errorf(codes.Aborted, b.Fail, "the step failed")
	case b.Decline != nil:
		return nil, callboard.Errorf(codes.Aborted, "DECLINED", "%w", &declined{*b.Decline})
	case b.Nested:
		return nil, wf.Sleep("nested", time.Millisecond)
	case b.Lossy:
		return []any{1}, nil
	case b.Bytes != nil:
		return strings.Repeat("x", *b.Bytes), nil
	case b.Unencodable:
		return make(chan int), nil
	}
	return b.Value, nil
}

func record(line map[string]any) error {
	file, err := os.OpenFile(filepath.Join(scriptDirectory, "events"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(line), file.Close())
}
