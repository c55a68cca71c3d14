package exactjson

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"slices"
	"strings"
)

// Merge returns changed, with the parts of stored that the program cannot see: the fields that it does not declare, and
// the spelling of the values that it has not changed. base is stored after decoding and encoding. All three must be
// valid JSON.
//
// uncertain is the path of a list element whose unknown fields were dropped although it may only have been edited, or "".
func Merge(root string, stored, base, changed []byte) (merged []byte, uncertain string) {
	merged, doubt := merge(stored, base, changed)
	if doubt != nil {
		uncertain = root + doubt.path
	}
	return merged, uncertain
}

func merge(stored, base, changed jsontext.Value) (jsontext.Value, *pathError) {
	kind := changed.Kind()
	sameKind := stored.Kind() == kind && base.Kind() == kind
	switch {
	case stored == nil || bytes.Equal(stored, base):
	case kind == '{' && sameKind:
		before, after := parseObject(base), parseObject(changed)
		if id := before.id(); id == "" || id == after.id() { // otherwise another entity has taken the object's place
			return mergeObjects(parseObject(stored), before, after)
		}
	case bytes.Equal(base, changed):
		return stored, nil
	case kind == '[' && sameKind:
		return mergeLists(children(stored), children(base), children(changed))
	}
	return changed, nil
}

// mergeObjects is Merge for one object. doubt is the path of a list element whose unknown fields were dropped, if any.
func mergeObjects(stored, base, changed object) (_ jsontext.Value, doubt *pathError) {
	// The stored spelling is kept, because a host in another language may depend on it.
	original := stored.respell(base)
	merged := object{values: map[string]jsontext.Value{}}
	if slices.Equal(base.names, changed.names) {
		// A Go map is written sorted, but another language may have stored it in an order that matters.
		for _, name := range stored.names {
			merged.set(cmp.Or(original[name], name), stored.values[name])
		}
	}
	added := map[string]bool{}
	for _, name := range changed.names {
		value, inner := merge(stored.values[name], base.values[name], changed.values[name])
		if inner != nil {
			doubt = inner.under(".%s", name)
		}
		if base.values[name] == nil && stored.values[name] == nil {
			added[strings.ToLower(name)] = true
		}
		// A missing map is read as empty, which is not a change.
		if stored.values[name] != nil || string(value) != "{}" || string(base.values[name]) != "{}" {
			merged.set(cmp.Or(original[name], name), value)
		}
	}
	for _, name := range stored.names {
		// base also lacks an empty field with omitempty, which the turn may have set under another spelling.
		if base.values[name] == nil && changed.values[name] == nil && !added[strings.ToLower(name)] {
			merged.set(name, stored.values[name])
		}
	}
	return merged.encode(), doubt
}

// hasUnknown reports whether stored has a field that base lacks, at any depth. It ignores the empty values that base
// lacks because of omitempty.
func hasUnknown(stored, base jsontext.Value) bool {
	switch {
	case base == nil:
		return !isEmpty(stored)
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

// mergeLists gives each element the unknown fields of its origin. An element without a certain origin gets none, so
// that it never has the data of another element.
func mergeLists(stored, base, changed [][]byte) (_ jsontext.Value, doubt *pathError) {
	if len(stored) != len(base) { // a set type has removed duplicates
		return enclose('[', changed, ']'), nil
	}
	m := match(stored, base, changed)
	for _, i := range m.uncertain() {
		if hasUnknown(stored[i], base[i]) {
			doubt = new(pathError).under("[%d]", i)
			break
		}
	}
	for to, from := range m.origin {
		// Only containers are merged, because a set type may have reordered the stored scalars.
		if kind := jsontext.Value(changed[to]).Kind(); from != unmatched && (kind == '{' || kind == '[') {
			var inner *pathError
			if changed[to], inner = merge(stored[from], base[from], changed[to]); inner != nil {
				doubt = inner.under("[%d]", to)
			}
		}
	}
	return enclose('[', changed, ']'), doubt
}
