package exactjson

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"regexp"
	"slices"
)

// firstKey returns the most reliable key of a list element that has no id. A key is "" if it does not apply.
func firstKey(o object) string { return cmp.Or(label(o), firstField(o), textFields(o)) }

// identifier is what two versions of one element always have in common.
func identifier(o object) string { return o.firstSet("id", "uuid", "key", "sku") }

func label(o object) string {
	if o.id() != "" {
		return ""
	}
	return cmp.Or(identifier(o), o.firstSet("name", "title"))
}

var (
	serialName   = regexp.MustCompile(`(^|_)(id|no|number|seq)$|(Id|ID|No|Number|Seq)$`)
	categoryName = regexp.MustCompile(`(?i)(status|state|kind|type|category|level|role)$`)
)

// isDistinctive reports whether a field has a text that may tell its element from others.
func isDistinctive(name string, value jsontext.Value) bool {
	return value.Kind() == '"' && !isEmpty(value) && !categoryName.MatchString(name)
}

func isEmpty(value jsontext.Value) bool {
	return slices.Contains([]string{"", "null", "false", "0", `""`, "[]", "{}"}, string(value))
}

func textFields(o object) (key string) {
	for _, name := range o.names {
		if isDistinctive(name, o.values[name]) {
			key += name + ":" + string(o.values[name])
		}
	}
	if key == "" || o.id() != "" {
		return ""
	}
	return identifier(o) + key
}

// firstField does not apply to a quantity, a rank or a flag, because such a value passes from one element to another.
// Nor does it apply to an element with a label, whose first field may be a category.
func firstField(o object) string {
	if len(o.names) == 0 || o.id() != "" || label(o) != "" {
		return ""
	}
	name, value := o.names[0], o.values[o.names[0]]
	if isDistinctive(name, value) || !isEmpty(value) && serialName.MatchString(name) {
		return name + ":" + string(value)
	}
	return ""
}

// isSmallEdit reports whether two elements differ only in one quantity, flag or category, and have a value in common.
// Any other difference may be all that tells two elements apart.
func isSmallEdit(before, after jsontext.Value) bool {
	if before.Kind() == '[' && after.Kind() == '[' {
		return true // the elements of the inner list are matched separately
	}
	was, now := parseObject(before), parseObject(after)
	differing, kept := 0, 0
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(was.names, now.names)))) {
		switch value := was.values[name]; {
		case bytes.Equal(value, now.values[name]):
			if !isEmpty(value) {
				kept++
			}
		case isDistinctive(name, value) || serialName.MatchString(name):
			return false
		default:
			differing++
		}
	}
	return differing == 1 && kept > 0 && identifier(was) == identifier(now)
}
