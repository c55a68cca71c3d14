// Package exactjson encodes values as sdks/JSON.md specifies. It keeps a value exactly, or rejects it with its path.
package exactjson

import (
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"strings"
)

var scalarMarshalers = json.JoinMarshalers(json.MarshalToFunc(writeNumber), json.MarshalToFunc(writeDuration))

var scalarUnmarshalers = json.JoinUnmarshalers(
	json.UnmarshalFromFunc(readAny), json.UnmarshalFromFunc(readNumber), json.UnmarshalFromFunc(readDuration),
)

var unmarshalers = json.JoinUnmarshalers(
	scalarUnmarshalers, json.UnmarshalFromFunc(readOwnOutput), json.UnmarshalFromFunc(readWithOwnMethod),
)

var options = json.JoinOptions(
	// Equal states must have equal bytes, so that an unchanged state is not written.
	json.Deterministic(true),
	// The newer meaning of omitempty would drop a pointer to an empty value.
	stdjson.OmitEmptyWithLegacySemantics(true),
	// As in encoding/json, "amount" fills an untagged field Amount, instead of leaving it at zero.
	json.MatchCaseInsensitiveNames(true), stdjson.MatchCaseSensitiveDelimiter(true),
	// These two accept every struct and tag that encoding/json accepts. See explain.go for the errors.
	stdjson.StringifyWithLegacySemantics(true), stdjson.ReportErrorsWithLegacySemantics(true),
	json.WithMarshalers(scalarMarshalers),
	json.WithUnmarshalers(unmarshalers),
)

// Marshal encodes a value. Paths in errors start with root.
func Marshal(root string, value any) ([]byte, error) {
	return marshal(root, value, options, completeness{})
}

// MarshalParameters is like Marshal, but allows values such as a time.Time in an interface. The node reads the
// parameters of a query with the types of the indexed fields.
func MarshalParameters(root string, value any) ([]byte, error) {
	return marshal(root, value, options, completeness{typedByReader: true})
}

func marshal(root string, value any, opts json.Options, c completeness) ([]byte, error) {
	data, err := json.Marshal(value, opts)
	if err != nil {
		return nil, explainMarshal(root, value, err)
	}
	// The encoder has rejected cycles, so the check terminates.
	if err := c.check(reflect.ValueOf(value)); err != nil {
		return nil, err.under("%s", root)
	}
	return data, nil
}

// Unmarshal decodes data into target, and ignores fields that target does not declare.
func Unmarshal(root string, data []byte, target any) error {
	return unmarshal(root, data, target, options)
}

// UnmarshalStrict is like Unmarshal, but rejects fields that target does not declare.
func UnmarshalStrict(root string, data []byte, target any) error {
	return unmarshal(root, data, target, json.JoinOptions(options, json.RejectUnknownMembers(true)))
}

func unmarshal(root string, data []byte, target any, opts json.Options) error {
	if err := json.Unmarshal(data, target, opts); err != nil {
		return explainUnmarshal(root, data, target, opts, err)
	}
	return nil
}

func isNumber(text string) bool {
	value := jsontext.Value(text)
	return value.Kind() == '0' && value.IsValid() && strings.TrimSpace(text) == text
}

var errNumber = errors.New("the value is not a number")

func writeNumber(enc *jsontext.Encoder, number stdjson.Number) error {
	if number == "" {
		return enc.WriteToken(jsontext.Null)
	}
	if !isNumber(string(number)) {
		return errNumber
	}
	kind, written := enc.StackIndex(enc.StackDepth())
	isKey := kind == '{' && written%2 == 0
	if quoted, _ := json.GetOption(enc.Options(), json.StringifyNumbers); quoted || isKey {
		return enc.WriteToken(jsontext.String(string(number)))
	}
	return enc.WriteValue(jsontext.Value(number))
}

// readNumber also accepts a string, because other SDKs write decimals as strings.
func readNumber(dec *jsontext.Decoder, number *stdjson.Number) error {
	token, err := dec.ReadToken()
	if err != nil || token.Kind() == 'n' {
		return err
	}
	if *number = stdjson.Number(token.String()); !isNumber(string(*number)) {
		return errNumber
	}
	return nil
}

// readAny reads untyped numbers as json.Number, because float64 would round them.
func readAny(dec *jsontext.Decoder, target *any) error {
	if dec.PeekKind() != '0' {
		return errors.ErrUnsupported
	}
	value, err := dec.ReadValue()
	*target = stdjson.Number(value)
	return err
}
