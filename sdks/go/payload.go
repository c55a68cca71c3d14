package callboard

import (
	"encoding/json/jsontext"
	"fmt"
	"reflect"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/pb/typev1"
)

const (
	mediaJSON     = "application/json"
	mediaProtobuf = "application/protobuf"
)

// None is the type of an absent argument, reply or state.
type None = struct{}

// Payload is an encoded value with its content type. An argument or reply of type *Payload is passed on unchanged.
type Payload = typev1.Payload

// UnknownFields holds the JSON fields that a struct does not declare, so that they move with the struct:
//
//	Unknown callboard.UnknownFields `json:",embed"`
type UnknownFields = jsontext.Value

// Encode encodes a value as the SDK encodes arguments. Use it for the requests of the admin APIs.
func Encode(value any) (*Payload, error) { return encode("value", value) }

// Decode decodes a payload as the SDK decodes replies. A payload without a value gives a zero value or an empty message.
func Decode[T any](payload *Payload) (T, error) { return decode[T]("value", payload) }

// encode returns nil for "no value".
func encode(root string, value any) (*Payload, error) {
	switch value := value.(type) {
	case nil, None:
		return nil, nil
	case *Payload:
		return proto.CloneOf(value), nil
	case proto.Message:
		data, err := proto.MarshalOptions{Deterministic: true}.Marshal(value)
		if err != nil {
			return nil, fmt.Errorf("%s (%s): %w", root, proto.MessageName(value), err)
		}
		return &Payload{ContentType: mediaProtobuf, TypeUrl: string(proto.MessageName(value)), Data: data}, nil
	}
	data, err := exactjson.Marshal(root, value)
	return &Payload{ContentType: mediaJSON, Data: data}, err
}

func decode[T any](root string, payload *Payload) (value T, err error) {
	switch zero := any(value).(type) {
	case None:
		return value, nil
	case *Payload:
		return any(payload).(T), nil
	case proto.Message:
		message := zero.ProtoReflect().Type().New().Interface()
		return message.(T), decodeInto(root, payload, message)
	}
	err = decodeInto(root, payload, &value)
	return value, err
}

func decodeInto(root string, payload *Payload, target any) error {
	message, isMessage := target.(proto.Message)
	switch media := mediaType(payload); {
	case media == "":
		return nil
	case media == mediaJSON && isMessage:
		return protojson.Unmarshal(payload.Data, message)
	case media == mediaJSON:
		return exactjson.Unmarshal(root, payload.Data, target)
	case media != mediaProtobuf || !isMessage:
		return fmt.Errorf("%s: the content type %q does not fit the Go type %v", root, media, reflect.TypeOf(target).Elem())
	}
	name := payload.TypeUrl[strings.LastIndexByte(payload.TypeUrl, '/')+1:]
	if name != "" && name != string(proto.MessageName(message)) {
		return fmt.Errorf("%s: the message has the type %q instead of %s", root, name, proto.MessageName(message))
	}
	return proto.Unmarshal(payload.Data, message)
}

func mediaType(payload *Payload) string {
	media, _, _ := strings.Cut(payload.GetContentType(), ";")
	return strings.ToLower(strings.TrimSpace(media))
}

// descriptorOf returns nil unless T is encoded as protobuf.
func descriptorOf[T any]() protoreflect.MessageDescriptor {
	switch zero := any(*new(T)).(type) {
	case *Payload:
	case proto.Message:
		return zero.ProtoReflect().Descriptor()
	}
	return nil
}
