package callboard

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"

	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/exactjson"
)

// stateCell holds an actor's state during a run. Each turn gets its own decoded copy, so a failed or read-only turn
// cannot affect the next one.
type stateCell[S any] struct {
	codec    *stateCodec[S]
	received *Payload // from the node
	unsaved  bool     // the state has values from Type.Initial that the node does not have yet
	current  snapshot[S]
	staged   snapshot[S] // the result of the running turn
}

// snapshot is a state in the current version.
type snapshot[S any] struct {
	payload *Payload // with unknown fields
	base    []byte   // this code's own encoding of the state, or nil if it was not needed yet
	spare   *S       // a decoded copy that no turn has seen
}

// open returns the state for a turn.
func (c *stateCell[S]) open(readOnly bool) (state *S, err error) {
	c.staged = snapshot[S]{}
	if isNone[S]() {
		return new(S), nil
	}
	if c.current.payload == nil && c.received.GetContentType() == "" {
		if err := c.initialize(); err != nil {
			return nil, err
		}
	}
	if state, err = c.load(readOnly); err != nil {
		return nil, stateUnreadable(err)
	}
	return state, nil
}

// initialize encodes the initial state. A turn gets a decoded copy, as it does of a stored state.
func (c *stateCell[S]) initialize() error {
	initial := c.codec.initial()
	payload, err := c.codec.encode(initial)
	if err == nil {
		initial, err = c.codec.readBack(initial, payload)
	}
	if err != nil {
		return fmt.Errorf("the initial state cannot be stored: %w", err)
	}
	c.current, c.unsaved = snapshot[S]{payload, payload.Data, initial}, true
	return nil
}

// load returns a decoded copy of the current state. The first call migrates the received state and fills missing fields.
func (c *stateCell[S]) load(readOnly bool) (state *S, err error) {
	defer func() {
		if value := recover(); value != nil { // in Migrate or an UnmarshalJSON method
			err = newPanicError(value)
		}
	}()
	if c.current.payload == nil {
		payload, err := c.codec.upgrade(c.received)
		if err != nil {
			return nil, err
		}
		filled, err := c.codec.fill(payload)
		if err != nil {
			return nil, err
		}
		c.current.payload, c.unsaved = cmp.Or(filled, payload), filled != nil
	}
	if state, c.current.spare = c.current.spare, nil; state == nil {
		if state, err = c.codec.decode(c.current.payload); err != nil {
			return nil, err
		}
	}
	if c.codec.allocateMaps(state) {
		c.current.base = nil // with omitzero, an empty map has another encoding than nil
	}
	if c.current.base == nil && !readOnly {
		base, err := c.codec.encode(state)
		if err != nil {
			return nil, err
		}
		c.current.base = base.Data
	}
	return state, nil
}

// check implements the action $check.
func (c *stateCell[S]) check() error {
	if _, err := c.open(true); err != nil || isNone[S]() {
		return err
	}
	if err := c.codec.checkFit(c.current.payload, true); err != nil {
		return stateUnreadable(err)
	}
	return nil
}

// stage encodes the state after a turn. It returns nil if nothing needs to be stored.
func (c *stateCell[S]) stage(state *S, logger func() *slog.Logger) (*Payload, error) {
	if isNone[S]() {
		return nil, nil
	}
	payload, err := c.codec.encode(state)
	if err != nil {
		return nil, err
	}
	next := snapshot[S]{payload: payload, base: payload.Data}
	unchanged := bytes.Equal(next.base, c.current.base) && !c.unsaved
	if unchanged {
		next.payload, payload = c.current.payload, nil
	} else if c.codec.message == nil { // protobuf messages carry their own unknown fields
		var uncertain string
		if payload.Data, uncertain = exactjson.Merge("state", c.current.payload.Data, c.current.base, next.base); uncertain != "" {
			logger().Warn("a list element was replaced or changed beyond recognition, so its fields that this code does not "+
				"declare are dropped; to keep them, give its struct an id or a field of type callboard.UnknownFields", "path", uncertain)
		}
	}
	// An unchanged encoding is checked too, because the turn may have changed something that the encoding omits.
	if next.spare, err = c.codec.readBack(state, next.payload); err != nil {
		return nil, err
	}
	c.staged = next
	return payload, nil
}

// commit makes the staged state the state of the next turn.
func (c *stateCell[S]) commit() {
	if c.staged.payload != nil {
		c.current, c.unsaved = c.staged, false
	}
}

// changedPath returns the path of a change that a read-only turn made to its copy, or "".
func (c *stateCell[S]) changedPath(state *S) string {
	if isNone[S]() {
		return ""
	}
	original, err := c.codec.decode(c.current.payload)
	if err != nil {
		return ""
	}
	if c.codec.message == nil {
		return exactjson.Difference("state", state, original)
	}
	if proto.Equal(any(state).(proto.Message), any(original).(proto.Message)) {
		return ""
	}
	return "state"
}
