// Package protofit compares stored protobuf bytes with a message type. A parser skips or truncates values that do not
// fit their field without an error, so a state that was written with another schema would be read with wrong values.
package protofit

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Check returns an error if parsing data as message would change or drop a value. If strict is true, it also rejects
// every field that is neither declared nor reserved. The parser must have accepted data, which bounds the recursion.
func Check(path string, message protoreflect.MessageDescriptor, data []byte, strict bool) error {
	seen := map[protoreflect.Descriptor]bool{}
	unknown := map[protowire.Number]protowire.Type{}
	for len(data) > 0 {
		number, wire, size := protowire.ConsumeField(data)
		if size < 0 {
			return fmt.Errorf("%s is not stored as a message", path)
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		value := data[tagSize:size]
		data = data[size:]
		field := message.Fields().ByNumber(number)
		if field == nil {
			if !message.ReservedRanges().Has(number) && !message.ExtensionRanges().Has(number) {
				unknown[number] = wire
			}
			continue
		}
		name, oneof := path+"."+string(field.Name()), field.ContainingOneof()
		if seen[field] && field.Cardinality() != protoreflect.Repeated || oneof != nil && seen[oneof] {
			return fmt.Errorf("%s or its oneof has several stored values", name)
		}
		seen[field], seen[oneof] = true, true
		if err := checkValue(name, field, wire, value, strict); err != nil {
			return err
		}
	}
	for number, wire := range unknown {
		suspect := strict
		for i := range message.Fields().Len() {
			field := message.Fields().Get(i)
			suspect = suspect || !seen[field] && accepts(field, wire) // it may have been renumbered
		}
		if suspect {
			return fmt.Errorf("%s has a field %d that is not declared (if it was removed, add `reserved %[2]d;`)", path, number)
		}
	}
	return nil
}

func checkValue(path string, field protoreflect.FieldDescriptor, wire protowire.Type, value []byte, strict bool) error {
	if !accepts(field, wire) {
		return fmt.Errorf("%s is stored with another type", path)
	}
	if wire == protowire.BytesType {
		value, _ = protowire.ConsumeBytes(value)
	}
	if field.Message() != nil {
		return Check(path, field.Message(), value, strict)
	}
	for wireType(field.Kind()) == protowire.VarintType && len(value) > 0 {
		number, size := protowire.ConsumeVarint(value)
		if size < 0 || !inRange(field.Kind(), number) {
			return fmt.Errorf("%s has a stored value that its type cannot hold", path)
		}
		value = value[size:]
	}
	return nil
}

func accepts(field protoreflect.FieldDescriptor, wire protowire.Type) bool {
	return wire == wireType(field.Kind()) || wire == protowire.BytesType && field.IsList()
}

func wireType(kind protoreflect.Kind) protowire.Type {
	switch kind {
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return protowire.Fixed64Type
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return protowire.Fixed32Type
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	}
	return protowire.VarintType
}

func inRange(kind protoreflect.Kind, number uint64) bool {
	switch kind {
	case protoreflect.BoolKind:
		return number <= 1
	case protoreflect.Uint32Kind, protoreflect.Sint32Kind:
		return number <= math.MaxUint32
	case protoreflect.Int32Kind, protoreflect.EnumKind:
		return int64(number) == int64(int32(number))
	}
	return true
}
