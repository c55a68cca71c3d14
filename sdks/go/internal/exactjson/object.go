package exactjson

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strings"
)

// children returns the elements of an array, or the alternating names and values of an object.
func children(container jsontext.Value) (parts [][]byte) {
	dec := jsontext.NewDecoder(bytes.NewBuffer(container))
	if _, err := dec.ReadToken(); err != nil {
		return nil
	}
	for dec.PeekKind() != ']' && dec.PeekKind() != '}' {
		part, err := dec.ReadValue()
		if err != nil {
			break
		}
		end := int(dec.InputOffset())
		parts = append(parts, container[end-len(part):end:end])
	}
	return parts
}

func enclose(open byte, parts [][]byte, end byte) jsontext.Value {
	return slices.Concat([]byte{open}, bytes.Join(parts, []byte{','}), []byte{end})
}

// object is a JSON object whose fields keep their order and their text.
type object struct {
	names  []string
	values map[string]jsontext.Value
}

// parseObject returns an empty object for any other JSON value.
func parseObject(value jsontext.Value) object {
	o := object{values: map[string]jsontext.Value{}}
	if value.Kind() != '{' {
		return o
	}
	for pair := range slices.Chunk(children(value), 2) {
		if name, err := jsontext.AppendUnquote(nil, pair[0]); err == nil && len(pair) == 2 {
			o.set(string(name), pair[1])
		}
	}
	return o
}

func (o *object) set(name string, value jsontext.Value) {
	if o.values[name] == nil {
		o.names = append(o.names, name)
	}
	o.values[name] = value
}

func (o object) encode() jsontext.Value {
	fields := make([][]byte, len(o.names))
	for i, name := range o.names {
		quoted, _ := jsontext.AppendQuote(nil, name) // the decoder has validated it
		fields[i] = append(append(quoted, ':'), o.values[name]...)
	}
	return enclose('{', fields, '}')
}

// id returns the value of the field "id", or "" if it is missing or unset.
func (o object) id() string { return o.firstSet("id") }

// firstSet returns the value of the first of the fields that is neither missing nor unset, or "".
func (o object) firstSet(wanted ...string) string {
	for _, field := range wanted {
		for _, name := range o.names {
			if strings.EqualFold(name, field) && !isEmpty(o.values[name]) {
				return string(o.values[name])
			}
		}
	}
	return ""
}

// respell renames the fields that the decoder matches to a field of known in another letter case. It returns their
// original names.
func (o object) respell(known object) map[string]string {
	missing, original := map[string]string{}, map[string]string{}
	for _, name := range known.names {
		if o.values[name] == nil {
			missing[strings.ToLower(name)] = name
		}
	}
	for i, name := range o.names {
		if declared, found := missing[strings.ToLower(name)]; found && known.values[name] == nil {
			o.names[i], o.values[declared], original[declared] = declared, o.values[name], name
		}
	}
	return original
}
