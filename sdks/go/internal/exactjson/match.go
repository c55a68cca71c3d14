package exactjson

import (
	"bytes"
	"slices"
)

// unmatched is the origin of a new element.
const unmatched = -1

// matching pairs the elements of a changed list with those of the original list. Go values have no identity, so an
// element is recognised by its whole content, by one of the keys in elementkeys.go, or by its position.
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
		m.pairByKey(label)
		certain := slices.Clone(m.used)
		m.pairByKey(firstField)
		m.pairByKey(textFields)
		m.unlinkContradicted(certain)
		m.pairEditedInPlace()
	}
	return m
}

func content(element []byte) string { return string(element) }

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

// pairByKey ignores a key that several of the old elements share, such as a status, because it identifies none of them.
func (m *matching) pairByKey(key func(object) string) {
	if !slices.Contains(m.origin, unmatched) || !slices.Contains(m.used, false) {
		return
	}
	count := map[string]int{}
	for _, element := range m.base {
		count[key(parseObject(element))]++
	}
	m.pairUnique(func(element []byte) string {
		if k := key(parseObject(element)); count[k] == 1 {
			return k
		}
		return ""
	})
}

// unlinkContradicted undoes the match of a moved element that also has a value of the old element at its new position.
// Either the element or only its key has moved, as when a status passes from one job to the next.
func (m *matching) unlinkContradicted(certain []bool) {
	for to, from := range m.origin {
		if from == unmatched || from == to || certain[from] || to >= len(m.base) || certain[to] {
			continue
		}
		now, origin, rival := parseObject(m.changed[to]), parseObject(m.base[from]), parseObject(m.base[to])
		if slices.ContainsFunc(now.names, func(name string) bool {
			value := now.values[name]
			return !isEmpty(value) && bytes.Equal(value, rival.values[name]) && !bytes.Equal(value, origin.values[name])
		}) {
			m.origin[to], m.used[from] = unmatched, false
		}
	}
}

// pairEditedInPlace matches the only unmatched old element with its successor, if no element has moved.
func (m *matching) pairEditedInPlace() {
	at := slices.Index(m.used, false)
	if at < 0 || at >= len(m.changed) || slices.Contains(m.used[at+1:], false) {
		return
	}
	for to, from := range m.origin {
		if from != unmatched && from != to {
			return
		}
	}
	if isSmallEdit(m.base[at], m.changed[at]) {
		m.link(at, at)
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
	if !slices.Contains(m.origin, unmatched) {
		return nil
	}
	if m.isWindow { // an element may also have been edited and moved to the other end
		before, after := m.groups(func(element []byte) string { return firstKey(parseObject(element)) })
		for key, sources := range before {
			if len(after[key]) > 0 {
				indexes = append(indexes, sources...)
			}
		}
		slices.Sort(indexes)
		return indexes
	}
	for i, element := range m.base {
		if !m.used[i] && parseObject(element).id() == "" {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
