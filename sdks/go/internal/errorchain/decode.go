package errorchain

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"syscall"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// standardMatchers are the packages whose methods Is match only sentinels, or errors with the same type and text.
var standardMatchers = []string{"syscall", "net", "net/http", "internal/poll", "google.golang.org/grpc/internal/status"}

type matcher interface{ Is(error) bool }

// Owner connects stored errors to their operation.
type Owner struct {
	Outer     error        // the operation's error
	Original  error        // the error that was stored, if this process still has it
	Unrelated error        // a target that no stored error matches
	Restored  func(error)  // receives each error that errors.As constructs
	Warn      func(string) // is called when the original error might have given another answer
	Unmatched func(string) // is called for a mismatch that matters only if the first execution did not have it
}

type tree struct {
	Owner
	links []link
}

func (t *tree) has(at int) bool { return at >= 0 && at < len(t.links) }

// stored replaces an error whose type is unknown.
type stored struct {
	tree *tree
	at   int
}

// storedNetError replaces an error that has a method of net.Error.
type storedNetError struct{ stored }

func (s storedNetError) Timeout() bool   { return s.link().Timeout }
func (s storedNetError) Temporary() bool { return s.link().Temporary }

// storedStatusError replaces an error that has a gRPC status.
type storedStatusError struct {
	stored
	status *status.Status
}

func (s storedStatusError) GRPCStatus() *status.Status { return s.status }

// Decode returns the cause for the owner's error, or nil if the text is not from Encode.
func Decode(text string, owner Owner) error {
	t := &tree{Owner: owner}
	if json.Unmarshal([]byte(text), &t.links) != nil || len(t.links) == 0 || t.links[0].Type == "" {
		return nil
	}
	for _, s := range (stored{t, 0}).chain(nil) {
		if !s.link().IsOuter {
			return s
		}
	}
	return nil
}

func (s stored) self() stored  { return s }
func (s stored) link() link    { return s.tree.links[s.at] }
func (s stored) Error() string { return s.link().Text }

// chain appends s and the errors that it wraps, in the order of errors.Is.
func (s stored) chain(found []stored) []stored {
	if s.tree.has(s.at) && !slices.Contains(found, s) {
		found = append(found, s)
		for _, at := range s.link().Wraps {
			found = stored{s.tree, at}.chain(found)
		}
	}
	return found
}

// Is can call an error's own method only if the target supplies its type.
func (s stored) Is(target error) bool {
	unknown := ""
	for _, inner := range s.chain(nil) {
		switch l := inner.link(); {
		case l.describes(target):
			if s.tree.Original != nil && !errors.Is(s.tree.Original, target) {
				s.tree.Warn("errors.Is has matched another error with the same type and text, which is all that the journal holds; " +
					"give each sentinel its own text")
			}
			return true
		case slices.Contains(sentinels, target):
			if slices.Contains(l.Matches, target.Error()) {
				return true
			}
		case !slices.Contains(l.Methods, "Is") || l.isFrom(standardMatchers...) || target == s.tree.Unrelated:
		case !l.Incomplete && l.Type == typeName(reflect.TypeOf(target)):
			own := reflect.New(reflect.TypeOf(target)).Elem()
			if _, ok := target.(matcher); ok && inner.construct(own, nil) && own.Interface().(matcher).Is(target) {
				return true
			}
		case l.Type != typeName(reflect.TypeOf(s.tree.Outer)):
			unknown = l.Type
		}
	}
	if unknown != "" {
		s.tree.Warn(fmt.Sprintf("errors.Is cannot call the method Is of the stored %s; extract that type with errors.As first", unknown))
	}
	s.checkRenamedType(reflect.TypeOf(target), func(l link) bool { return l.Text == textOf(target) })
	s.checkChangedSentinel(target)
	return false
}

// As constructs an error of the target's type.
func (s stored) As(target any) bool {
	result := reflect.ValueOf(target).Elem()
	for _, inner := range s.chain(nil) {
		if !inner.link().fits(result.Type()) {
			continue
		}
		if inner.assign(result, nil) {
			s.tree.Restored(result.Interface().(error))
			return true
		}
		if result.Kind() == reflect.Interface {
			s.tree.Warn(fmt.Sprintf("errors.As cannot construct the stored %s for the interface %v; ask for its concrete type", inner.link().Type, result.Type()))
		}
	}
	s.checkRenamedType(result.Type(), func(l link) bool { return l.resembles(result.Type()) })
	return false
}

func (l link) fits(t reflect.Type) bool {
	if t.Kind() != reflect.Interface {
		return l.Type == typeName(t)
	}
	for method := range t.Methods() {
		if !slices.Contains(l.Methods, method.Name) {
			return false
		}
	}
	return true
}

// replacement returns the closest error that needs no type from the caller.
func (s stored) replacement() error {
	l := s.link()
	var errno syscall.Errno
	var own statuspb.Status
	switch at := slices.IndexFunc(sentinels, l.describes); {
	case l.IsOuter:
		return s.tree.Outer
	case at >= 0:
		return sentinels[at]
	case json.Unmarshal(l.Fields[""], &errno) == nil && l.describes(errno):
		return errno
	case proto.Unmarshal(l.Status, &own) == nil && own.Code != 0:
		return storedStatusError{s, status.FromProto(&own)}
	case slices.Contains(l.Methods, "Timeout") || slices.Contains(l.Methods, "Temporary"):
		return storedNetError{s}
	}
	return s
}

// assign sets a variable to the error. The parents are the links under construction.
func (s stored) assign(variable reflect.Value, parents []int) bool {
	if !s.tree.has(s.at) || slices.Contains(parents, s.at) {
		return s.at == absent
	}
	if value := reflect.ValueOf(s.replacement()); value.Type().AssignableTo(variable.Type()) {
		variable.Set(value)
		return true
	}
	return variable.Kind() != reflect.Interface && s.link().fits(variable.Type()) && s.construct(variable, parents)
}

// construct fails if the method Error would panic because of a missing field.
func (s stored) construct(variable reflect.Value, parents []int) bool {
	l, value := s.link(), reflect.New(variable.Type()).Elem()
	if value.Kind() == reflect.Pointer {
		value.Set(reflect.New(value.Type().Elem()))
	}
	s.checkRenamedField(value)
	var changed []string
	for name, field := range fieldsOf(value) {
		if !s.setField(name, field, parents) {
			changed = append(changed, name)
		}
	}
	own, _ := value.Interface().(error)
	isUsable := hasText(own)
	if !isUsable || l.Incomplete || len(changed) > 0 {
		s.tree.Warn(fmt.Sprintf("the stored %s differs from the original in %s, because the journal holds only small JSON values and no "+
			"credentials; inspect the error inside the step, or give such fields concrete types or the tag `json:\"-\"`",
			l.Type, cmp.Or(strings.Join(changed, ", "), "its content")))
	}
	if isUsable {
		variable.Set(value)
	}
	return isUsable
}

// setField reports whether the field has its original value.
func (s stored) setField(name string, field reflect.Value, parents []int) bool {
	l := s.link()
	if causes := l.Causes[name]; len(causes) > 0 {
		return s.tree.setCauses(field, causes, append(parents, s.at)) && !slices.ContainsFunc(causes, s.tree.hasRedactedText)
	}
	if data := l.Fields[name]; data != nil {
		// Handlers extract a url.Error for its cause, and cannot tag its fields.
		if decodeField(data, field) != nil || isRedacted(data) && !l.isFrom("net/url") {
			return false
		}
	}
	return !slices.Contains(l.Changed, name)
}

func (t *tree) hasRedactedText(at int) bool {
	return t.has(at) && !t.links[at].IsOuter && strings.Contains(t.links[at].Text, redacted)
}

func (t *tree) setCauses(field reflect.Value, causes, parents []int) bool {
	if field.Kind() != reflect.Slice {
		return stored{t, causes[0]}.assign(field, parents)
	}
	for _, at := range causes {
		if element := reflect.New(field.Type().Elem()).Elem(); (stored{t, at}).assign(element, parents) {
			field.Set(reflect.Append(field, element))
		}
	}
	return field.Len() == len(causes)
}

func hasText(err error) (ok bool) {
	defer func() { ok = recover() == nil }()
	_ = err.Error()
	return true
}
