package exactjson

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/runtime/protoimpl"
)

var messageOptions = json.JoinOptions(options,
	json.WithMarshalers(json.JoinMarshalers(json.MarshalToFunc(writeMessage), scalarMarshalers)),
	json.WithUnmarshalers(json.JoinUnmarshalers(json.UnmarshalFromFunc(readMessage), json.UnmarshalFromFunc(readZoned), unmarshalers)),
)

// MarshalWithMessages is like Marshal, but writes the protobuf messages in the value as ProtoJSON.
func MarshalWithMessages(root string, value any) ([]byte, error) {
	return marshal(root, value, messageOptions, completeness{protoJSON: true})
}

// keepNilSlices leaves out maps, because a program of release 0.2.0 may write to a map that its step has left nil.
var keepNilSlices = json.FormatNilSliceAsNull(true)

// MarshalOwn is like MarshalWithMessages, for a value that only the same program reads. A nil slice stays nil.
func MarshalOwn(root string, value any) ([]byte, error) {
	return marshal(root, value, json.JoinOptions(messageOptions, keepNilSlices), completeness{protoJSON: true})
}

// MarshalForComparison is like MarshalWithMessages, for a value that is never decoded. If JSON cannot hold the value,
// it writes each error in the value as the text that describe returns.
func MarshalForComparison(root string, value any, describe func(error) string) ([]byte, error) {
	if data, err := marshal(root, value, messageOptions, completeness{protoJSON: true, neverRead: true}); err == nil {
		return data, nil
	}
	writeError := func(enc *jsontext.Encoder, err error) error { return enc.WriteToken(jsontext.String(describe(err))) }
	marshalers := json.JoinMarshalers(json.MarshalToFunc(writeError), json.MarshalToFunc(writeMessage), scalarMarshalers)
	withErrors := json.JoinOptions(messageOptions, json.WithMarshalers(marshalers))
	return marshal(root, value, withErrors, completeness{protoJSON: true, neverRead: true, errorsAsText: true})
}

// UnmarshalWithMessages decodes the output of MarshalWithMessages or Marshal.
func UnmarshalWithMessages(root string, data []byte, target any) error {
	return unmarshal(root, data, target, messageOptions)
}

// isMessage is false for a struct that only embeds a message.
func isMessage(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Type == reflect.TypeFor[protoimpl.MessageState]()
}

func usesProtoJSON(message proto.Message) bool {
	s := shapeOf(indirect(reflect.TypeOf(message)))
	return s.message && !s.custom
}

func writeMessage(enc *jsontext.Encoder, message proto.Message) error {
	if !usesProtoJSON(message) {
		return errors.ErrUnsupported
	}
	data, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(message)
	if err != nil {
		return err
	}
	return enc.WriteValue(data)
}

func readMessage(dec *jsontext.Decoder, message proto.Message) error {
	if !usesProtoJSON(message) {
		return errors.ErrUnsupported
	}
	data, err := dec.ReadValue()
	if err != nil {
		return err
	}
	// ProtoJSON would discard the fields of an Any that Marshal has written.
	if bytes.Contains(data, []byte(`"type_url"`)) && protojson.Unmarshal(data, message) != nil {
		if proto.Reset(message); json.Unmarshal(data, message, options, json.RejectUnknownMembers(true)) == nil {
			return nil
		}
	}
	if err = (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, message); err != nil {
		// Marshal writes a message as a plain struct, which differs for types such as Timestamp.
		if proto.Reset(message); json.Unmarshal(data, message, options) == nil {
			return nil
		}
	}
	return err
}
