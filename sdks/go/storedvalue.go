package callboard

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/exactjson"
	"callboard.invalid/callboard/internal/protofit"
)

const (
	// smallValueBytesMax limits a checkpoint and a custom status.
	smallValueBytesMax = 16 << 10
	// unhashedBytesMax is the size above which a step's argument is sent as a hash.
	unhashedBytesMax = 4 << 10
	jsonNull         = "null"
	// zonesParameter puts the locations of times into the content type, where release 0.2.0 ignores them.
	zonesParameter = "; zones="
	// contentTypeBytesMax is the node's limit. It holds the locations of about 600 times.
	contentTypeBytesMax = 4 << 10
)

// encodeStored encodes a step's result, a checkpoint or a custom status. Unlike encode, it keeps nil messages, and
// writes the messages inside other values as ProtoJSON. Its error is never an *Error, which would fail the run.
func encodeStored(root string, value any, marshal func(string, any) ([]byte, error), bytesMax uint32) (payload *Payload, err error) {
	switch typed := value.(type) {
	case nil, None, *Payload:
		payload, err = encode(root, value)
	case proto.Message:
		payload = &Payload{ContentType: mediaJSON, Data: []byte(jsonNull)}
		if typed.ProtoReflect().IsValid() {
			payload, err = encode(root, value)
		}
	default:
		payload = &Payload{ContentType: mediaJSON}
		payload.Data, err = marshal(root, value)
	}
	if e := checkSize(root, len(payload.GetData()), bytesMax); e != nil {
		return nil, errors.New(e.Message)
	}
	return cmp.Or(payload, new(Payload)), err
}

func decodeStored[T any](root string, payload *Payload) (value T, err error) {
	media := mediaType(payload)
	switch any(value).(type) {
	case None, *Payload:
	case proto.Message:
		if media == "" || media == mediaJSON && string(payload.Data) == jsonNull {
			return value, nil
		}
	default:
		if media == mediaJSON {
			_, zones, _ := strings.Cut(payload.ContentType, zonesParameter)
			data, err := exactjson.InsertZones(payload.Data, strings.Trim(zones, `"`))
			if err == nil {
				err = exactjson.UnmarshalWithMessages(root, data, &value)
			}
			if err == nil && string(payload.Data) == jsonNull && needsValue(reflect.TypeFor[T]()) {
				// The parser reads null as the zero value of any type.
				if zero, _ := exactjson.MarshalWithMessages(root, value); string(zero) != jsonNull && !isCollection(reflect.TypeFor[T]()) {
					err = fmt.Errorf("the %s is null, which %T cannot hold", root, value)
				}
			}
			return value, err
		}
	}
	if value, err = decode[T](root, payload); err == nil && media == mediaProtobuf && descriptorOf[T]() != nil {
		// The parser silently skips a field whose type a deploy has changed.
		err = protofit.Check(root, descriptorOf[T](), payload.Data, false)
	}
	return value, err
}

// valueKind describes the value of an operation in a notice.
type valueKind string

const (
	stepResult  valueKind = "the stored result of the step"
	callReply   valueKind = "the reply of the call"
	childResult valueKind = "the result of the child"
	signalValue valueKind = "the signal"
)

// restore decodes the value of an operation, and reports a type that no longer fits it. Callers can read notices, so
// they omit the error, which may quote the value.
func restore[T any](x *execution, kind valueKind, name string, payload *Payload) (value T, err error) {
	switch kind {
	case stepResult:
		value, err = decodeStored[T]("result", payload)
	case signalValue:
		value, err = decode[T]("signal."+name, payload)
	default:
		value, err = decode[T]("result", payload)
	}
	subject := fmt.Sprintf("the stored result of the operation %q", name)
	switch {
	case err != nil && kind == stepResult: // a handler would take err for a failure of the step, which has succeeded
		x.logUnexpected("the stored result of the step does not fit its type", err, "step", name)
		message := fmt.Sprintf("%s %q does not fit its type (see the host's log); deploy code that can read it", kind, name)
		x.locked(func() { x.requests.Notice(branches.ValueNotRestored, message, true) })
	case err != nil: // another program has written the value, so a handler may expect err
		x.warn(branches.ValueNotRestored, fmt.Sprintf("%s %q does not fit its type; if a deploy has changed that type, the run "+
			"may have taken another path", kind, name))
	case kind == stepResult && mediaType(payload) == "" && needsValue(reflect.TypeFor[T]()):
		x.warn(branches.ValueNotRestored, fmt.Sprintf("the step %q was stored without a result, so the function has received a zero "+
			"value; if a deploy has added the result, guard its use with Patched", name))
	case kind == signalValue:
		x.reportFields(branches.FieldIgnored, fmt.Sprintf("%s %q", kind, name), renamedFields[T](payload, exactjson.LacksNothing))
	case kind == stepResult:
		// After a rollback, old code would lose a new field when it passes the result on.
		x.reportFields(branches.FieldNotRestored, subject, renamedFields[T](payload, exactjson.LacksNothing))
	default: // a reply often has further fields, and omits empty ones
		x.reportFields(branches.FieldNotRestored, subject, renamedFields[T](payload, exactjson.LacksRequired))
		x.reportFields(branches.FieldIgnored, "the result of a call or a child", renamedFields[T](payload, exactjson.LacksNothing))
	}
	return value, err
}

func isCollection(t reflect.Type) bool { return t.Kind() == reflect.Slice || t.Kind() == reflect.Map }

// needsValue reports whether a step with this result type always stores a value.
func needsValue(t reflect.Type) bool {
	return t.Size() > 0 && t.Kind() != reflect.Interface && t.Kind() != reflect.Pointer
}

// renamedFieldsMax is the number of notices at which the node stops comparing them. With a lower limit, a deploy that
// reads one more field would report an unread field for the first time.
const renamedFieldsMax = 256

// renamedFields returns the fields that a deploy may have renamed or removed.
func renamedFields[T any](payload *Payload, evidence exactjson.Evidence) []string {
	_, isMessage := any(*new(T)).(proto.Message) // its JSON names are not those of its struct
	if isMessage || mediaType(payload) != mediaJSON {
		return nil
	}
	fields := slices.Compact(slices.Sorted(slices.Values(exactjson.RenamedFields(reflect.TypeFor[T](), payload.Data, evidence))))
	return fields[:min(len(fields), renamedFieldsMax)]
}

// reportFields sends a notice for each field. Other programs often add fields, so their values have the reason FieldIgnored,
// for which the node warns only if the first execution did not send the same message.
func (x *execution) reportFields(reason, subject string, fields []string) {
	for _, field := range fields {
		x.warn(reason, fmt.Sprintf("%s has the field %q, which its type no longer reads; if you have "+
			"renamed or removed the field, read the old name too", subject, field))
	}
}

// describeStoredLoss describes what a payload of encodeStored lacks, or returns an empty text.
func describeStoredLoss(payload *Payload, value reflect.Value) string {
	if !value.IsValid() || mediaType(payload) != mediaJSON {
		return ""
	}
	return describeLoss(value, payload.Data)
}

func describeLoss(value reflect.Value, data []byte) string {
	return cmp.Or(exactjson.DescribeLoss(value), exactjson.DescribeExclusion(value), exactjson.DescribeChange(value, data))
}

// reportLoss warns if the receiver of an input or a result will get another value. Any caller can start a run and read
// its result, so these are plain JSON.
func (x *execution) reportLoss(reason, subject string, payload *Payload, value reflect.Value) {
	if !value.IsValid() || payload.GetContentType() != mediaJSON || value.Type() == reflect.TypeFor[*Payload]() {
		return
	}
	if loss := describeLoss(value, payload.Data); loss != "" {
		x.warn(reason, subject+" "+loss)
	} else if zone := exactjson.LostZone(payload.Data, value.Interface()); zone != "" {
		x.warn(reason, fmt.Sprintf("%s loses the location %s of a time, except for its offset; send the time in UTC, and "+
			"the location's name in another field", subject, zone))
	}
}

// encodeArgument returns the same payload for equal arguments in every process.
func encodeArgument(argument any) (*Payload, error) {
	data, err := exactjson.MarshalForComparison("argument", argument, describeErrorArgument)
	if len(data) > unhashedBytesMax {
		data = fmt.Appendf(nil, `"%x"`, sha256.Sum256(data))
	}
	return &Payload{ContentType: mediaJSON, Data: data}, err
}

// describeErrorArgument omits a message that the journal does not hold, because it can differ in a replay.
func describeErrorArgument(err error) string {
	// The host and the node describe a stopped operation in different words.
	if e, _ := errors.AsType[*Error](err); e != nil && e.Reason != "OPERATION_STOPPED" {
		return e.Error()
	}
	return fmt.Sprintf("%T", err)
}

// keepZones adds the locations of times to a payload of encodeStored that only the workflow's own code reads.
func keepZones(payload *Payload, value any, reader reflect.Type, bytesMax uint32) {
	if _, isRaw := value.(*Payload); isRaw || payload.ContentType != mediaJSON {
		return
	}
	zones := exactjson.Zones(payload.Data, value, reader)
	if zones == "" {
		return
	}
	if contentType := mediaJSON + zonesParameter + `"` + zones + `"`; len(contentType) <= contentTypeBytesMax {
		payload.ContentType = contentType
	} else if data, err := exactjson.InsertZones(payload.Data, zones); err == nil && checkSize("value", len(data), bytesMax) == nil {
		payload.Data = data // release 0.2.0 rejects this form, and blocks the run
	}
}
