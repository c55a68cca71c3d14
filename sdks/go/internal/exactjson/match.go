package exactjson

import (
	"bytes"
	"slices"
)

// unmatched is the origin of a new element.
const unmatched = -1

// matching pairs the elements of a changed list with those of the original list. Go values have no identity, so an
// element is recognised by its id, its whole content, its first field or its text fields.
type matching struct {
	base, changed [][]byte
	origin        []int  // for each index of changed, an index of base
	used          []bool // for each index of base, whether it is an origin
	isWindow      bool   // elements have only left at one end and arrived at the other
}

func match(stored, base, changed [][]byte) *matching {
	m := &matching{base: base, changed: changed, origin: slices.Repeat([]int{unmatched}, len(changed)), used: make([]bool, len(base))}
	m.pairUnique(content)
	m.pairNeighbours()
	m.pairTwins(stored)
	m.pairUnique(func(element []byte) string { return parseObject(element).id() })
	// A new element of a capped list may resemble the one that it has displaced.
	if m.isWindow = m.slides(); !m.isWindow {
		m.pairUnique(firstField)
		m.pairUnique(textFields)
	}
	return m
}

func content(element []byte) string { return string(element) }

func firstField(element []byte) string {
	if o := parseObject(element); len(o.names) > 0 && o.id() == "" {
		return o.names[0] + ":" + string(o.values[o.names[0]])
	}
	return ""
}

// textFields identifies an element whose first field is a quantity.
func textFields(element []byte) (key string) {
	o := parseObject(element)
	for _, name := range o.names {
		if value := o.values[name]; value.Kind() == '"' && len(value) > len(`""`) && o.id() == "" {
			key += name + ":" + string(value)
		}
	}
	return key
}

func (m *matching) link(from, to int) { m.origin[to], m.used[from] = from, true }

// groups returns the indexes of the unmatched elements by their key.
func (m *matching) groups(key func([]byte) string) (before, after map[string][]int) {
	before, after = map[string][]int{}, map[string][]int{}
	for i, element := range m.base {
		if !m.used[i] {
			k := key(element)
			before[k] = append(before[k], i)
		}
	}
	for i, element := range m.changed {
		if m.origin[i] == unmatched {
			k := key(element)
			after[k] = append(after[k], i)
		}
	}
	delete(before, "")
	return before, after
}

// pairUnique matches the elements whose key occurs once on each side, or whose first occurrence has kept its position.
func (m *matching) pairUnique(key func([]byte) string) {
	before, after := m.groups(key)
	for k, sources := range before {
		if targets := after[k]; len(sources) == 1 && (len(targets) == 1 || len(targets) > 1 && targets[0] == sources[0]) {
			m.link(sources[0], targets[0])
		}
	}
}

// pairNeighbours tells equal elements apart by the matched element next to them.
func (m *matching) pairNeighbours() {
	extend := func(to, step int) {
		from := m.origin[to-step] + step
		if m.origin[to] == unmatched && m.origin[to-step] != unmatched && from >= 0 && from < len(m.base) &&
			!m.used[from] && bytes.Equal(m.base[from], m.changed[to]) {
			m.link(from, to)
		}
	}
	for to := 1; to < len(m.changed); to++ {
		extend(to, 1)
	}
	for to := len(m.changed) - 2; to >= 0; to-- {
		extend(to, -1)
	}
}

// pairTwins matches the remaining equal elements in order. If some of them are gone, it cannot tell which, so it
// matches them only if their stored forms are equal too.
func (m *matching) pairTwins(stored [][]byte) {
	before, after := m.groups(content)
	for k, sources := range before {
		differ := slices.ContainsFunc(sources, func(i int) bool { return !bytes.Equal(stored[i], stored[sources[0]]) })
		if targets := after[k]; len(targets) >= len(sources) || !differ {
			for n := range min(len(sources), len(targets)) {
				m.link(sources[n], targets[n])
			}
		}
	}
}

// slides reports whether the matched elements are the end of one list and the start of the other.
func (m *matching) slides() bool {
	first := slices.IndexFunc(m.origin, func(from int) bool { return from != unmatched })
	if first < 0 {
		return false
	}
	shift := m.origin[first] - first
	for to, from := range m.origin {
		expected := to + shift
		if expected < 0 || expected >= len(m.base) {
			expected = unmatched
		}
		if from != expected {
			return false
		}
	}
	return shift != 0
}

// uncertain returns the indexes of the old elements that were either removed or changed beyond recognition.
func (m *matching) uncertain() (indexes []int) {
	if m.isWindow || !slices.Contains(m.origin, unmatched) {
		return nil
	}
	for i, element := range m.base {
		if !m.used[i] && parseObject(element).id() == "" {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
