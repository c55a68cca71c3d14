package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"

	"callboard.invalid/callboard"
)

type command struct {
	target
	adminFields
	Op, Transport  string
	ID, Pad, Take  int
	Whole          json.Number
	Channels       []string
	TimeoutMs      int64  `json:"timeout_ms"`
	IdempotencyKey string `json:"idempotency_key"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func runClient() error {
	clients := map[bool]*callboard.Client{}
	for _, unary := range []bool{false, true} {
		clients[unary] = must(callboard.NewClient(callboard.Config{Unary: unary}))
		defer clients[unary].Close()
	}
	var running sync.WaitGroup
	defer running.Wait()
	cancels := map[int]context.CancelFunc{}
	commands := json.NewDecoder(os.Stdin)
	commands.UseNumber()
	for {
		c := new(command)
		if err := commands.Decode(c); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if c.Op == "cancel" {
			cancels[c.ID]()
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		cancels[c.ID] = cancel
		client := clients[c.Transport == "unary"]
		if c.Op == "invoke" {
			pending := c.action().Start(ctx, client, c.Key, c.argument(), c.callOptions()...)
			running.Go(func() { c.finish(pending.Wait()) })
		} else {
			running.Go(func() { c.finish(c.run(ctx, client)) })
		}
	}
}

func (c *command) print(kind string, value any) {
	fmt.Printf("%s\n", must(callboard.Encode(object{"id": c.ID, kind: value})).Data)
}

func (c *command) finish(value any, err error) {
	e, failed := errors.AsType[*callboard.Error](err)
	if !failed {
		c.print("ok", must(value, err))
		return
	}
	c.print("error", object{
		"reason": e.Reason, "code": int(e.Code), "message": e.Message, "retry": []string{"NEVER", "SAFE", "SAME_ID"}[e.Retry],
		"from_actor": e.FromActor, "metadata": e.Metadata, "reply_metadata": e.ReplyMetadata,
	})
}

func (c *command) argument() any {
	if c.Pad != 0 {
		c.Argument.(object)["pad"] = strings.Repeat("x", c.Pad)
	}
	if c.Whole != "" {
		c.Argument.(object)["whole"] = must(c.Whole.Int64())
	}
	return c.Argument
}

func (c *command) requestOptions() []callboard.Option {
	opts := append(c.options(), callboard.IdempotencyKey(c.IdempotencyKey))
	if c.TimeoutMs != 0 {
		opts = append(opts, callboard.Timeout(ms(c.TimeoutMs)))
	}
	return opts
}

func (c *command) callOptions() []callboard.Option {
	return append(c.requestOptions(), callboard.OnReplyMetadata(func(entries map[string]string) { c.print("reply_metadata", entries) }))
}

func (c *command) run(ctx context.Context, client *callboard.Client) (any, error) {
	switch c.Op {
	case "send":
		r, err := c.action().Send(ctx, client, c.Key, c.argument(), c.requestOptions()...)
		return object{"request_id": r.RequestID, "durable": r.Durable, "schedule": orNull(r.Schedule)}, err
	case "publish":
		r, err := client.Publish(ctx, c.Channel, c.Message, c.requestOptions()...)
		return object{"request_id": r.RequestID, "types": r.Types}, err
	case "stream":
		return nil, c.stream(ctx, client)
	case "subscribe":
		return nil, c.subscribe(ctx, client)
	}
	return c.administer(ctx, client.Conn())
}

func (c *command) stream(ctx context.Context, client *callboard.Client) error {
	action := callboard.NewStreamAction[any, any](c.Type, c.Action)
	for message, err := range action.Call(ctx, client, c.Key, c.argument(), c.callOptions()...) {
		if err != nil {
			return err
		}
		c.print("message", message)
		if c.Take--; c.Take == 0 {
			break
		}
	}
	return nil
}

func (c *command) subscribe(ctx context.Context, client *callboard.Client) error {
	for event, err := range client.Subscribe(ctx, c.Channels...) {
		if err != nil {
			return err
		}
		switch e := event.(type) {
		case callboard.Missed:
			c.print("missed", e.Count)
		case callboard.Message:
			c.print("message", object{
				"channel": e.Channel, "id": e.ID, "message": decoded(e.Payload), "metadata": e.Metadata,
				"source": orNull(e.Source), "published_at_ms": e.PublishedAt.UnixMilli(),
			})
		}
	}
	return nil
}

func decoded(payload *callboard.Payload) any { return must(callboard.Decode[any](payload)) }
