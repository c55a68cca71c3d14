package exactjson

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"sync"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

var (
	timeOfDay = regexp.MustCompile(`T\d\d:\d\d:`)
	// nextZonedTime matches the unread input of a decoder.
	nextZonedTime = regexp.MustCompile(`^[\s:,]*"(\d{4}-[^"\[]+)\[([^"\]]+)\]"`)
	locations     sync.Map // by name, because time.LoadLocation reads a file
)

var zoneOptions = json.JoinOptions(messageOptions,
	json.WithMarshalers(json.JoinMarshalers(json.MarshalToFunc(writeZoned), json.MarshalToFunc(writeMessage), scalarMarshalers)),
)

// AddZones adds the names of locations to the output of MarshalWithMessages, as in
// "2027-03-01T09:00:00+01:00[Europe/Berlin]". It returns plain if the reader's type does not understand them, for example
// because it has its own UnmarshalJSON.
func AddZones(plain []byte, value any, reader reflect.Type) []byte {
	if !timeOfDay.Match(plain) {
		return plain
	}
	zoned, err := json.Marshal(value, zoneOptions)
	decoded := reflect.New(reader).Interface()
	if err != nil || bytes.Equal(zoned, plain) || json.Unmarshal(zoned, decoded, messageOptions) != nil {
		return plain
	}
	if again, err := json.Marshal(decoded, messageOptions); err != nil || !bytes.Equal(again, plain) {
		return plain
	}
	return zoned
}

func loadLocation(name string) (*time.Location, error) {
	if known, ok := locations.Load(name); ok {
		return known.(*time.Location), nil
	}
	location, err := time.LoadLocation(name)
	if err == nil {
		locations.Store(name, location)
	}
	return location, err
}

func writeZoned(enc *jsontext.Encoder, at time.Time) error {
	name := at.Location().String()
	if name == "" || name == "UTC" || at.Location() == time.Local { // each host has its own local zone
		return errors.ErrUnsupported
	}
	start, end := at.ZoneBounds()
	if _, err := loadLocation(name); err != nil || start.IsZero() && end.IsZero() { // a fixed zone may have any name
		return errors.ErrUnsupported
	}
	return enc.WriteToken(jsontext.String(at.Format(time.RFC3339Nano) + "[" + name + "]"))
}

func readZoned(dec *jsontext.Decoder, at *time.Time) error {
	parts := nextZonedTime.FindSubmatch(dec.UnreadBuffer())
	if parts == nil {
		return errors.ErrUnsupported
	}
	location, err := loadLocation(string(parts[2]))
	if err != nil {
		return fmt.Errorf("%w; import time/tzdata", err)
	}
	if err := at.UnmarshalText(parts[1]); err != nil {
		return err
	}
	*at = at.In(location)
	return dec.SkipValue()
}
