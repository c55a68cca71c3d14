package errorchain

import (
	"encoding/json"
	"iter"
	"net"
	"net/http"
	"net/url"
	"reflect"

	"callboard.invalid/callboard/internal/exactjson"
)

// fieldsOf returns the settable fields of an addressable error, including the unexported ones, which most errors have.
// An error that is not a struct is its own only field, without a name.
func fieldsOf(err reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		if v := reflect.Indirect(err); v.Kind() == reflect.Struct {
			for declared, field := range v.Fields() {
				if declared.Tag.Get("json") != "-" && !yield(declared.Name, reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()) {
					return
				}
			}
		} else if v.IsValid() {
			yield("", v)
		}
	}
}

// storedType replaces the reflect.Type in an error of encoding/json. It has only the names and the kind.
type storedType struct {
	reflect.Type `json:"-"`
	Long, Short  string
	OfKind       reflect.Kind
}

func (t storedType) String() string     { return t.Long }
func (t storedType) Name() string       { return t.Short }
func (t storedType) Kind() reflect.Kind { return t.OfKind }

// storedAddress replaces the net.Addr in a net.OpError.
type storedAddress struct{ Net, Text string }

func (a storedAddress) Network() string { return a.Net }
func (a storedAddress) String() string  { return a.Text }

// storedRequest and storedResponse have the fields that handlers read. They decode as the types of net/http.
type storedRequest struct {
	Method string
	URL    *url.URL
	Header http.Header
}

type storedResponse struct {
	Status     string
	StatusCode int
	Header     http.Header
	Request    *storedRequest
}

func storeRequest(request *http.Request) *storedRequest {
	if request == nil {
		return nil
	}
	kept := &storedRequest{Method: request.Method, Header: request.Header}
	if request.URL != nil {
		kept.URL = new(*request.URL)
		kept.URL.User = nil
	}
	return kept
}

// isStoredExactly must follow a successful encodeField.
func isStoredExactly(field reflect.Value) bool {
	switch field.Addr().Interface().(type) {
	case *reflect.Type, *net.Addr:
		return true
	case **http.Request, **http.Response:
		return false
	}
	return exactjson.DescribeLoss(field) == ""
}

func encodeField(field reflect.Value) ([]byte, error) {
	switch at := field.Addr().Interface().(type) {
	case *reflect.Type:
		return json.Marshal(storedType{Long: (*at).String(), Short: (*at).Name(), OfKind: (*at).Kind()})
	case *net.Addr:
		return json.Marshal(storedAddress{(*at).Network(), (*at).String()})
	case **http.Request:
		return json.Marshal(storeRequest(*at))
	case **http.Response:
		return json.Marshal(storedResponse{(*at).Status, (*at).StatusCode, (*at).Header, storeRequest((*at).Request)})
	}
	return exactjson.MarshalWithMessages("field", field.Interface())
}

func decodeField(data []byte, field reflect.Value) error {
	switch at := field.Addr().Interface().(type) {
	case *reflect.Type:
		*at = &storedType{Type: reflect.TypeFor[any]()}
		return json.Unmarshal(data, *at)
	case *net.Addr:
		*at = new(storedAddress)
		return json.Unmarshal(data, *at)
	case **http.Request, **http.Response:
		return json.Unmarshal(data, at)
	default:
		return exactjson.UnmarshalWithMessages("field", data, at)
	}
}
