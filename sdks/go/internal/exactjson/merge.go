package exactjson

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// Merge returns changed, with the fields of stored that the program does not declare. base is stored after decoding
// and encoding, so those fields are the ones that base lacks. All three must be valid JSON.
func Merge(root string, stored, base, changed []byte) ([]byte, error) {
	merged, err := merge(stored, base, changed)
	if err != nil {
		return nil, err.under("%s", root)
	}
	return merged, nil
}

func merge(stored, base, changed jsontext.Value) (jsontext.Value, *pathError) {
	switch kind := changed.Kind(); {
	case bytes.Equal(stored, base) || stored.Kind() != kind || base.Kind() != kind:
		return changed, nil
	case bytes.Equal(base, changed) && kind != '{' && kind != '[':
		return stored, nil
	case kind == '{':
		before, after := parseObject(base), parseObject(changed)
		if id := before.id(); id != "" && id != after.id() { // another entity has taken the object's place
			return changed, nil
		}
		return mergeObjects(parseObject(stored), before, after)
	case kind == '[':
		return mergeLists(children(stored), children(base), children(changed))
	}
	return changed, nil
}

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

type object struct {
	names  []string
	values map[string]jsontext.Value
}

func parseObject(value jsontext.Value) object {
	o := object{values: map[string]jsontext.Value{}}
	for pair := range slices.Chunk(children(value), 2) {
		name, _ := jsontext.AppendUnquote(nil, pair[0]) // the decoder has validated it
		o.names = append(o.names, string(name))
		o.values[string(name)] = pair[1]
	}
	return o
}

// id returns the value of the field "id", or "" if it is missing or unset.
func (o object) id() string {
	for _, name := range o.names {
		if strings.EqualFold(name, "id") && !slices.Contains([]string{"null", "0", `""`}, string(o.values[name])) {
			return string(o.values[name])
		}
	}
	return ""
}

// respell renames the fields that the decoder matched to a field of base in another letter case. It returns their
// original names.
func (o object) respell(base object) map[string]string {
	missing, original := map[string]string{}, map[string]string{}
	for _, name := range base.names {
		if o.values[name] == nil {
			missing[strings.ToLower(name)] = name
		}
	}
	for i, name := range o.names {
		if declared, found := missing[strings.ToLower(name)]; found && base.values[name] == nil {
			o.names[i], o.values[declared], original[declared] = declared, o.values[name], name
		}
	}
	return original
}

func enclose(open byte, parts [][]byte, end byte) jsontext.Value {
	return slices.Concat([]byte{open}, bytes.Join(parts, []byte{','}), []byte{end})
}

func mergeObjects(stored, base, changed object) (jsontext.Value, *pathError) {
	var fields [][]byte
	// The stored spelling is kept, because a host in another language may depend on it.
	original := stored.respell(base)
	add := func(name string, value []byte) {
		quoted, _ := jsontext.AppendQuote(nil, name) // the decoder has validated it
		fields = append(fields, append(append(quoted, ':'), value...))
	}
	for _, name := range changed.names {
		value, err := merge(stored.values[name], base.values[name], changed.values[name])
		if err != nil {
			return nil, err.under(".%s", name)
		}
		add(cmp.Or(original[name], name), value)
	}
	for _, name := range stored.names {
		if base.values[name] == nil && changed.values[name] == nil {
			add(name, stored.values[name])
		}
	}
	return enclose('{', fields, '}'), nil
}

// hasUnknown reports whether stored has a non-null field that base lacks, at any depth.
func hasUnknown(stored, base jsontext.Value) bool {
	switch {
	case base == nil:
		return stored.Kind() != 'n'
	case bytes.Equal(stored, base) || stored.Kind() != base.Kind():
	case stored.Kind() == '{':
		all, known := parseObject(stored), parseObject(base)
		all.respell(known)
		return slices.ContainsFunc(all.names, func(name string) bool { return hasUnknown(all.values[name], known.values[name]) })
	case stored.Kind() == '[':
		all, known := children(stored), children(base)
		for i := range min(len(all), len(known)) {
			if hasUnknown(all[i], known[i]) {
				return true
			}
		}
	}
	return false
}

// mergeLists finds the origin of each element. Go values have no identity, so an element is recognised by its whole
// content, its id or its first field. If unknown fields could end up on the wrong element, the change is rejected.
func mergeLists(stored, base, changed [][]byte) (jsontext.Value, *pathError) {
	if len(stored) != len(base) { // a set type has removed duplicates
		return enclose('[', changed, ']'), nil
	}
	m := matching{base: base, changed: changed, origin: map[int]int{}, used: map[int]bool{}}
	m.pair(func(element []byte) string { return string(element) }, len(base))
	m.pair(identity, 1)
	for i := range stored {
		// An old element without a match was removed, unless a new element has no match either.
		if !m.used[i] && len(m.origin) < len(changed) && hasUnknown(stored[i], base[i]) {
			return nil, problemf("the element has fields that this code does not declare, and it cannot be identified "+
				"in the changed list; add a field of type callboard.UnknownFields to its struct").under("[%d]", i)
		}
	}
	for to, from := range m.origin {
		// Only containers are merged, because a set type may have reordered the stored scalars.
		if kind := jsontext.Value(changed[to]).Kind(); kind == '{' || kind == '[' {
			var err *pathError
			if changed[to], err = merge(stored[from], base[from], changed[to]); err != nil {
				return nil, err.under("[%d]", to)
			}
		}
	}
	return enclose('[', changed, ']'), nil
}

func identity(element []byte) string {
	if parts := children(element); element[0] == '{' && len(parts) > 0 {
		return cmp.Or(parseObject(element).id(), string(parts[0])+string(parts[1]))
	}
	return ""
}

// matching pairs the elements of a changed list with those of the original list.
type matching struct {
	base, changed [][]byte
	origin        map[int]int  // from an index of changed to an index of base
	used          map[int]bool // the values of origin
}

// pair matches, in order, the unmatched elements that have the same key. It skips a key that more than repeatsMax
// elements had, or that fewer elements have now, because it cannot tell which of them remain.
func (m *matching) pair(key func([]byte) string, repeatsMax int) {
	before, after := map[string][]int{}, map[string][]int{}
	for i, element := range m.base {
		if !m.used[i] {
			k := key(element)
			before[k] = append(before[k], i)
		}
	}
	for i, element := range m.changed {
		if _, matched := m.origin[i]; !matched {
			k := key(element)
			after[k] = append(after[k], i)
		}
	}
	for k, sources := range before {
		targets := after[k]
		if k == "" || len(sources) > repeatsMax || len(targets) < len(sources) {
			continue
		}
		// With additional copies, only elements that kept their positions are certain.
		if len(targets) == len(sources) || slices.Equal(targets[:len(sources)], sources) {
			for n, from := range sources {
				m.origin[targets[n]], m.used[from] = from, true
			}
		}
	}
}
