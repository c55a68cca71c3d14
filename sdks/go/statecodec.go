package callboard

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/internal/protofit"
)

// StoredState is the input of a migration.
type StoredState struct {
	Version uint32
	Payload *Payload
}

// Decode decodes the state into target, which is a pointer. The message of a protobuf state may have any name, but
// Decode fails if its definition would misread the stored bytes.
func (s StoredState) Decode(target any) error {
	message, ok := target.(proto.Message)
	if !ok || mediaType(s.Payload) != mediaProtobuf {
		return decodeInto("state", s.Payload, target)
	}
	if err := proto.Unmarshal(s.Payload.Data, message); err != nil {
		return err
	}
	return protofit.Check("state", message.ProtoReflect().Descriptor(), s.Payload.Data, false)
}

// stateCodec reads and writes the states of one type.
type stateCodec[S any] struct {
	initial            func() *S
	migrate            func(StoredState) (any, error)
	version            uint32
	fillMissing        bool
	message            protoreflect.MessageDescriptor // nil for JSON
	media, contentType string
}

func newStateCodec[S any](t *Type[S]) *stateCodec[S] {
	c := &stateCodec[S]{initial: t.Initial, migrate: t.Migrate, version: t.StateVersion, message: descriptorOf[*S](), media: mediaJSON}
	c.fillMissing = t.FillMissing && c.message == nil
	if c.initial == nil {
		c.initial = func() *S { return new(S) }
	}
	if c.message != nil {
		c.media = mediaProtobuf
	}
	if c.contentType = c.media; c.version != 0 {
		c.contentType += fmt.Sprintf("; version=%d", c.version)
	}
	return c
}

func (c *stateCodec[S]) encode(state *S) (*Payload, error) {
	if state == nil {
		return nil, errors.New("the state is nil; to delete the actor, call ctx.Delete")
	}
	payload, err := encode("state", state)
	if err != nil {
		return nil, err
	}
	payload.ContentType = c.contentType
	return payload, nil
}

func (c *stateCodec[S]) decode(payload *Payload) (*S, error) {
	if media := mediaType(payload); media != c.media {
		return nil, fmt.Errorf("it has the content type %q instead of %q; increase StateVersion and convert it in Migrate", media, c.media)
	}
	state := new(S)
	return state, decodeInto("state", payload, state)
}

// readBack decodes an encoded state, and checks that nothing was lost.
func (c *stateCodec[S]) readBack(state *S, payload *Payload) (*S, error) {
	decoded, err := c.decode(payload)
	if err != nil {
		return nil, fmt.Errorf("%w; the state would be unreadable if it were stored", err)
	}
	if c.message != nil {
		return decoded, nil
	}
	return decoded, exactjson.Compare("state", state, decoded)
}

// allocateMaps makes the maps of a decoded state writable, and reports whether any was nil.
func (c *stateCodec[S]) allocateMaps(state *S) bool {
	return c.message == nil && exactjson.AllocateMaps(state)
}

// fill implements Type.FillMissing. It returns nil if the state lacks nothing.
func (c *stateCodec[S]) fill(stored *Payload) (_ *Payload, err error) {
	if !c.fillMissing || mediaType(stored) != mediaJSON {
		return nil, nil
	}
	data := exactjson.FillMissing(reflect.TypeFor[S](), stored.Data, func() []byte {
		var initial *Payload
		initial, err = c.encode(c.initial())
		return initial.GetData()
	})
	if err != nil {
		return nil, fmt.Errorf("the initial state cannot be stored: %w", err)
	}
	if data == nil {
		return nil, nil
	}
	// The added fields must not repair a truncated state.
	if !jsontext.Value(stored.Data).IsValid() {
		return nil, errors.New("it is not valid JSON")
	}
	return &Payload{ContentType: stored.ContentType, Data: data}, nil
}

// upgrade converts a stored state to the current version.
func (c *stateCodec[S]) upgrade(stored *Payload) (*Payload, error) {
	version, err := stateVersion(stored.ContentType)
	switch {
	case err != nil || version == c.version:
		return stored, err
	case version > c.version:
		return nil, fmt.Errorf("it has version %d, but this host's StateVersion is %d; run a newer host", version, c.version)
	case c.migrate == nil:
		// Once the state is stored with the new version, a migration that is added later would never see it.
		return stored, c.checkFit(stored, false)
	}
	migrated, err := c.migrate(StoredState{version, stored})
	if err != nil {
		return nil, fmt.Errorf("the migration from version %d failed: %w", version, err)
	}
	payload, err := encode("state", migrated)
	if err == nil && (payload == nil || migrated == any((*S)(nil)) || string(payload.Data) == "null") {
		err = fmt.Errorf("the migration from version %d returned no state", version)
	}
	return payload, err
}

// checkFit rejects a state with data that this code would misread or ignore. See protofit.Check for strict.
func (c *stateCodec[S]) checkFit(payload *Payload, strict bool) error {
	_, err := c.decode(payload)
	switch {
	case err != nil:
		return err
	case c.message != nil:
		err = protofit.Check("state", c.message, payload.Data, strict)
	default:
		err = exactjson.UnmarshalStrict("state", payload.Data, new(S))
	}
	if err != nil {
		return fmt.Errorf("%w; convert or remove the field in Migrate, with a new StateVersion", err)
	}
	return nil
}

func stateVersion(contentType string) (uint32, error) {
	for parameter := range strings.SplitSeq(contentType, ";") {
		if text, ok := strings.CutPrefix(strings.TrimSpace(parameter), "version="); ok {
			version, err := strconv.ParseUint(text, 10, 32)
			if err != nil {
				return 0, fmt.Errorf("its content type %q has an invalid version", contentType)
			}
			return uint32(version), nil
		}
	}
	return 0, nil
}
