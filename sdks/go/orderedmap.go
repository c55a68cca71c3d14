package callboard

import (
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"iter"
	"maps"
	"slices"

	"callboard.invalid/callboard/internal/exactjson"
)

type entries[K comparable, V any] = exactjson.Entries[K, V]

// OrderedMap is a map that keeps its keys in the order in which they were added. It is encoded as a JSON object with
// that order. The zero value is an empty map. Use Clone to get a copy that you can change separately.
type OrderedMap[K comparable, V any] struct{ entries[K, V] }

// Len returns the number of entries.
func (m OrderedMap[K, V]) Len() int { return len(m.entries.Keys) }

// Get returns the value of a key, and whether the map has the key.
func (m OrderedMap[K, V]) Get(key K) (V, bool) {
	value, found := m.entries.Values[key]
	return value, found
}

// Set sets the value of a key. A new key becomes the last one.
func (m *OrderedMap[K, V]) Set(key K, value V) {
	if _, found := m.Get(key); !found {
		m.entries.Keys = append(m.entries.Keys, key)
	}
	put(&m.entries.Values, key, value)
}

// Delete removes a key, if the map has it. It takes time in proportion to the size of the map.
func (m *OrderedMap[K, V]) Delete(key K) {
	if i := slices.Index(m.entries.Keys, key); i >= 0 {
		// A new slice keeps a running iteration valid.
		m.entries.Keys = slices.Concat(m.entries.Keys[:i], m.entries.Keys[i+1:])
		delete(m.entries.Values, key)
	}
}

// SortFunc orders the entries by a comparison of their keys. Equal entries keep their order.
func (m *OrderedMap[K, V]) SortFunc(compare func(a, b K) int) {
	m.entries.Keys = slices.SortedStableFunc(m.Keys(), compare)
}

// Clone returns a shallow copy.
func (m OrderedMap[K, V]) Clone() OrderedMap[K, V] {
	return OrderedMap[K, V]{entries[K, V]{Keys: slices.Clone(m.entries.Keys), Values: maps.Clone(m.entries.Values)}}
}

// All returns an iterator over the entries, in order. The loop may delete entries.
func (m OrderedMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, key := range m.entries.Keys {
			if value, found := m.Get(key); found && !yield(key, value) {
				return
			}
		}
	}
}

// Keys returns an iterator over the keys, in order.
func (m OrderedMap[K, V]) Keys() iter.Seq[K] {
	return func(yield func(K) bool) { m.All()(func(key K, _ V) bool { return yield(key) }) }
}

// Values returns an iterator over the values, in order.
func (m OrderedMap[K, V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) { m.All()(func(_ K, value V) bool { return yield(value) }) }
}

// MarshalJSON lets encoding/json write the map.
func (m OrderedMap[K, V]) MarshalJSON() ([]byte, error) { return exactjson.Marshal("map", m) }

// UnmarshalJSON lets encoding/json read the map.
func (m *OrderedMap[K, V]) UnmarshalJSON(data []byte) error {
	return exactjson.Unmarshal("map", data, m)
}

// isStandardJSON reports whether the options are those of encoding/json. That package prefers MarshalJSONTo and
// UnmarshalJSONFrom, where its options would replace the SDK's encoding of the values.
func isStandardJSON(options json.Options) bool {
	isSet, _ := json.GetOption(options, stdjson.FormatDurationAsNano)
	return isSet
}

// MarshalJSONTo writes the entries in order.
func (m OrderedMap[K, V]) MarshalJSONTo(enc *jsontext.Encoder) error {
	if isStandardJSON(enc.Options()) {
		data, err := m.MarshalJSON()
		if err != nil {
			return err
		}
		return enc.WriteValue(data)
	}
	if len(m.entries.Keys) != len(m.entries.Values) {
		return errors.New("a copy of the OrderedMap was changed; use Clone to copy it")
	}
	if err := enc.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	for key, value := range m.All() {
		if err := json.MarshalEncode(enc, &key); err != nil {
			return err
		}
		if err := json.MarshalEncode(enc, &value); err != nil {
			return err
		}
	}
	return enc.WriteToken(jsontext.EndObject)
}

// UnmarshalJSONFrom replaces the entries with those of a JSON object.
func (m *OrderedMap[K, V]) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	if isStandardJSON(dec.Options()) {
		data, err := dec.ReadValue()
		if err != nil {
			return err
		}
		return m.UnmarshalJSON(data)
	}
	*m = OrderedMap[K, V]{}
	if token, err := dec.ReadToken(); err != nil || token.Kind() == 'n' {
		return err
	} else if token.Kind() != '{' {
		return errors.New("expected a JSON object")
	}
	m.entries.Values = map[K]V{} // omitzero then tells an empty map from a missing one
	for dec.PeekKind() != '}' {
		var key K
		var value V
		if err := json.UnmarshalDecode(dec, &key); err != nil {
			return err
		}
		if err := json.UnmarshalDecode(dec, &value); err != nil {
			return err
		}
		m.Set(key, value)
	}
	_, err := dec.ReadToken()
	return err
}
