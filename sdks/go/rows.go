package callboard

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"

	"callboard.invalid/callboard/internal/exactjson"
)

// Page is one page of a query's result.
type Page[R any] struct {
	Rows       []R      `json:"rows"`
	NextCursor string   `json:"nextCursor,omitzero"` // for the option [Cursor]; "" on the last page
	Partial    bool     `json:"partial"`             // the scan budget ended the page early, or a projection may differ from its sources
	Columns    []string `json:"columns,omitzero"`    // only for an ad-hoc query
	Index      string   `json:"index,omitzero"`      // the index that an ad-hoc query used, if any
}

// Row is a row of SELECT *. As in [Type], S may be the struct of a protobuf message.
type Row[S any] struct {
	Key          string            `json:"key"`
	State        *S                `json:"state"` // as stored, before any migration; nil if the actor has none
	Tags         map[string]string `json:"tags"`
	StateVersion uint32            `json:"stateVersion,omitzero"`
}

// Change is the argument of a projection's action. S is the state type of the source.
type Change[S any] struct {
	Source   ActorID `json:"source"` // without a system
	Revision uint64  `json:"revision"`
	Action   string  `json:"action"` // "$project" for an actor that existed before the source was added
	Before   *S      `json:"before"` // nil if the source is new to the receiving actor
	After    *S      `json:"after"`  // nil if the source was deleted, or now belongs to another receiver
}

// rowJSON and changeJSON do not inherit the methods below.
type (
	rowJSON[S any]    Row[S]
	changeJSON[S any] Change[S]
)

// MarshalJSON writes a protobuf state as ProtoJSON.
func (r Row[S]) MarshalJSON() ([]byte, error) { return marshalStates[S]("row", rowJSON[S](r)) }

// UnmarshalJSON reads a protobuf state from ProtoJSON.
func (r *Row[S]) UnmarshalJSON(data []byte) error {
	return unmarshalStates[S]("row", data, (*rowJSON[S])(r))
}

// MarshalJSON writes protobuf states as ProtoJSON.
func (c Change[S]) MarshalJSON() ([]byte, error) { return marshalStates[S]("change", changeJSON[S](c)) }

// UnmarshalJSON reads protobuf states from ProtoJSON.
func (c *Change[S]) UnmarshalJSON(data []byte) error {
	return unmarshalStates[S]("change", data, (*changeJSON[S])(c))
}

// messagesAsJSON ignores unknown fields, because the type's hosts may have a newer version of the message.
var messagesAsJSON = json.JoinOptions(
	json.Deterministic(true),
	json.WithMarshalers(json.MarshalFunc(protojson.Marshal)),
	json.WithUnmarshalers(json.UnmarshalFunc(protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal)),
)

// marshalStates encodes a value that contains states of type S.
func marshalStates[S any](root string, value any) ([]byte, error) {
	if descriptorOf[*S]() != nil {
		return json.Marshal(value, messagesAsJSON)
	}
	return exactjson.Marshal(root, value)
}

func unmarshalStates[S any](root string, data []byte, target any) error {
	if descriptorOf[*S]() != nil {
		return json.Unmarshal(data, target, messagesAsJSON)
	}
	return exactjson.Unmarshal(root, data, target)
}

// pageDecoder decodes the replies of one query. It keeps the rows encoded, so that a caller may modify its pages.
type pageDecoder[R any] struct{ current Page[jsontext.Value] }

// next applies a message, which is a whole page or the changes of a live query, and returns the resulting page.
func (d *pageDecoder[R]) next(payload *Payload, err error) (Page[R], error) {
	message, err := decodeReply[pageMessage](payload, err)
	if err != nil {
		return Page[R]{}, err
	}
	if message.Changes == nil {
		d.current = message.Page
	}
	for _, s := range message.Changes {
		if s.Index < 0 || s.Remove < 0 || s.Remove > len(d.current.Rows)-s.Index {
			return Page[R]{}, resultUnreadable(fmt.Errorf("a change does not fit the page of %d rows", len(d.current.Rows)))
		}
		d.current.Rows = slices.Replace(d.current.Rows, s.Index, s.Index+s.Remove, s.Insert...)
	}
	rows := make([]R, len(d.current.Rows))
	for i, row := range d.current.Rows {
		if rows[i], err = decode[R]("row", &Payload{ContentType: mediaJSON, Data: row}); err != nil {
			return Page[R]{}, resultUnreadable(err)
		}
	}
	return Page[R]{rows, message.NextCursor, message.Partial, slices.Clone(d.current.Columns), d.current.Index}, nil
}

type pageMessage struct {
	Page[jsontext.Value]
	Changes []struct {
		Index, Remove int
		Insert        []jsontext.Value
	}
}
