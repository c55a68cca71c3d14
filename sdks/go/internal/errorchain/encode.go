package errorchain

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	chainBytesMax = 16 << 10
	fieldBytesMax = 12 << 10
	linksMax      = 128
)

var errorType = reflect.TypeFor[error]()

// encoder numbers the errors of a tree, breadth first.
type encoder struct {
	outer  error
	errors []error
}

// Encode describes the errors in err's tree. The first one of the type Outer is stored elsewhere. It omits the fields that
// JSON cannot hold, and the errors that exceed the size limit. It redacts credentials.
func Encode[Outer error](err error) string {
	e := encoder{errors: []error{err}}
	if outer, found := errors.AsType[Outer](err); found {
		e.outer = outer
	}
	var text []byte
	for i := 0; i < len(e.errors); i++ {
		l := e.describe(e.errors[i])
		data, _ := json.Marshal(l) // the fields are valid JSON
		if len(text)+len(data)+len("[]") > chainBytesMax {
			l.Fields, l.Zero, l.Status, l.Incomplete = nil, nil, nil, true
			data, _ = json.Marshal(l)
		}
		if len(text)+len(data)+len("[]") > chainBytesMax || l.IsOuter && len(e.errors) == 1 {
			break
		}
		text = append(append(text, ','), data...)
	}
	if text == nil {
		return ""
	}
	return "[" + string(text[1:]) + "]"
}

// refer returns the indexes of errors. An index of linksMax has no link.
func (e *encoder) refer(errs ...error) (indexes []int) {
	for _, err := range errs[:min(len(errs), linksMax+1)] {
		at := slices.IndexFunc(e.errors, func(known error) bool { return reflect.DeepEqual(known, err) })
		if at == absent && err != nil {
			if at = len(e.errors); at < linksMax {
				e.errors = append(e.errors, err)
			}
		}
		indexes = append(indexes, at)
	}
	return indexes
}

func (e *encoder) describe(err error) (l link) {
	if restored, ok := err.(interface{ self() stored }); ok {
		return e.renumber(restored.self())
	}
	defer func() { l.Incomplete = recover() != nil || l.Incomplete }() // a method of a nil pointer may panic
	l = link{Type: typeName(reflect.TypeOf(err)), Text: textOf(err), IsOuter: err == e.outer}
	l.Wraps = e.refer(unwrap(err)...)
	if !l.IsOuter && !l.isFrom("errors", "fmt") { // errors.As cannot ask for the types of these packages
		e.addFields(&l, err)
		addAnswers(&l, err)
	}
	return l
}

// renumber describes an error that the function has got from an operation.
func (e *encoder) renumber(s stored) link {
	refer := func(indexes []int) []int {
		errs := make([]error, len(indexes))
		for i, at := range indexes {
			if s.tree.has(at) {
				errs[i] = stored{s.tree, at}
			}
		}
		return e.refer(errs...)
	}
	l := s.link()
	l.Wraps, l.Causes = refer(l.Wraps), map[string][]int{}
	for name, indexes := range s.link().Causes {
		l.Causes[name] = refer(indexes)
	}
	return l
}

func (e *encoder) addFields(l *link, err error) {
	l.Fields, l.Causes = map[string]json.RawMessage{}, map[string][]int{}
	value := reflect.New(reflect.TypeOf(err)).Elem()
	value.Set(reflect.ValueOf(err))
	for name, field := range fieldsOf(value) {
		if field.IsZero() {
			l.Zero = append(l.Zero, name)
			continue
		}
		if cause, isError := field.Interface().(error); isError && name != "" && field.Kind() != reflect.Slice {
			l.Causes[name] = e.refer(cause)
			continue
		}
		isList := field.Kind() == reflect.Slice && field.Type().Elem().Implements(errorType)
		data, err := encodeField(field)
		if err == nil {
			data, err = redactField(name, data)
		}
		switch {
		case isList && (err != nil || field.Type().Elem().Kind() == reflect.Interface):
			causes := make([]error, field.Len())
			for i := range causes {
				causes[i], _ = field.Index(i).Interface().(error)
			}
			l.Causes[name], l.Incomplete = e.refer(causes...), l.Incomplete || len(causes) > linksMax
		case err == nil && len(data) <= fieldBytesMax:
			l.Fields[name] = data
			if !isStoredExactly(field) {
				l.Changed = append(l.Changed, name)
			}
		default:
			l.Changed, l.Incomplete = append(l.Changed, name), true
		}
	}
}

func addAnswers(l *link, err error) {
	for method := range reflect.TypeOf(err).Methods() {
		l.Methods = append(l.Methods, method.Name)
	}
	for _, sentinel := range sentinels {
		if own, ok := err.(matcher); ok && own.Is(sentinel) {
			l.Matches = append(l.Matches, sentinel.Error())
		}
	}
	if own, ok := err.(interface{ Timeout() bool }); ok {
		l.Timeout = own.Timeout()
	}
	if own, ok := err.(interface{ Temporary() bool }); ok {
		l.Temporary = own.Temporary()
	}
	if own, ok := err.(interface{ GRPCStatus() *status.Status }); ok && own.GRPCStatus() != nil {
		copied := own.GRPCStatus().Proto()
		copied.Message = redactText(copied.Message)
		l.Status, _ = proto.Marshal(copied) // an invalid status is omitted
	}
}
