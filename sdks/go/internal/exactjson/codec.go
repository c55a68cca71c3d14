// Package exactjson encodes values as sdks/JSON.md specifies. It keeps a value exactly, or rejects it with its path.
package exactjson

import (
	stdjson "encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"
)

var options = json.JoinOptions(
	// Equal states must have equal bytes, so that an unchanged state is not written.
	json.Deterministic(true),
	// The newer meaning of omitempty would drop a pointer to an empty value.
	jsonv1.OmitEmptyWithLegacySemantics(true),
	// As in encoding/json, "amount" fills an untagged field Amount, instead of leaving it at zero.
	json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true),
	json.WithMarshalers(json.JoinMarshalers(json.MarshalToFunc(writeNumber), json.MarshalToFunc(writeDuration))),
	json.WithUnmarshalers(json.JoinUnmarshalers(
		json.UnmarshalFromFunc(readAny), json.UnmarshalFromFunc(readNumber), json.UnmarshalFromFunc(readDuration),
	)),
)

// pathError is a problem with one part of a value.
type pathError struct{ path, problem string }

func (e *pathError) Error() string { return e.path + ": " + e.problem }

func problemf(format string, args ...any) *pathError {
	return &pathError{problem: fmt.Sprintf(format, args...)}
}

// under prepends a step to the path. Paths are built only after a failure, while the recursion unwinds.
func (e *pathError) under(format string, step any) *pathError {
	e.path = fmt.Sprintf(format, step) + e.path
	return e
}

// Marshal encodes a value. Paths in errors start with root.
func Marshal(root string, value any) ([]byte, error) {
	data, err := json.Marshal(value, options)
	if err != nil {
		return nil, explain(root, err)
	}
	// The encoder has rejected cycles, so the check terminates.
	if err := checkComplete(reflect.ValueOf(value)); err != nil {
		return nil, err.under("%s", root)
	}
	return data, nil
}

// Unmarshal decodes data into target, and ignores fields that target does not declare.
func Unmarshal(root string, data []byte, target any) error {
	return explain(root, json.Unmarshal(data, target, options))
}

// UnmarshalStrict is like Unmarshal, but rejects fields that target does not declare.
func UnmarshalStrict(root string, data []byte, target any) error {
	return explain(root, json.Unmarshal(data, target, options, json.RejectUnknownMembers(true)))
}

func explain(root string, err error) error {
	if err == nil {
		return nil
	}
	var pointer jsontext.Pointer
	problem := err.Error()
	if semantic, ok := errors.AsType[*json.SemanticError](err); ok {
		pointer = semantic.JSONPointer
		problem = fmt.Sprintf("the value does not fit the Go type %v", semantic.GoType)
		if errors.Is(err, json.ErrUnknownName) {
			problem = "this code does not declare the field"
		} else if semantic.Err != nil {
			problem = fmt.Sprintf("%v (Go type %v)", semantic.Err, semantic.GoType)
		}
	} else if syntactic, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		pointer, problem = syntactic.JSONPointer, fmt.Sprint(syntactic.Err)
	}
	for step := range pointer.Tokens() {
		if _, err := strconv.Atoi(step); err == nil {
			root += "[" + step + "]"
		} else {
			root += "." + step
		}
	}
	return &pathError{root, problem}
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
