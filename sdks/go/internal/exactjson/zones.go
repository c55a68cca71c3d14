package exactjson

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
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

// Zones lists the locations of the times in plain, which is the output of MarshalOwn. Each has the offsets at
// which its times end, as in "Europe%2FBerlin=27.55". The list is empty if the reader's type would not understand the
// output of InsertZones, for example because it has its own UnmarshalJSON.
func Zones(plain []byte, value any, reader reflect.Type) string {
	return listZones(plain, value, reader, keepNilSlices)
}

func listZones(plain []byte, value any, reader reflect.Type, form json.Options) string {
	if !timeOfDay.Match(plain) {
		return ""
	}
	zoned, err := json.Marshal(value, zoneOptions, form)
	decoded := reflect.New(reader).Interface()
	if err != nil || bytes.Equal(zoned, plain) || json.Unmarshal(zoned, decoded, messageOptions) != nil {
		return ""
	}
	if again, err := json.Marshal(decoded, messageOptions, form); err != nil || !bytes.Equal(again, plain) {
		return ""
	}
	return listInsertions(plain, zoned)
}

// LostZone returns a location that the times in plain lack, or an empty text. The parser restores the local zone itself.
func LostZone(plain []byte, value any) string {
	zones, _ := url.ParseQuery(listZones(plain, value, reflect.TypeOf(value), json.JoinOptions()))
	for _, name := range slices.Sorted(maps.Keys(zones)) {
		if local := time.Local.String(); name != local && (local != "Local" || name != systemZone()) {
			return name
		}
	}
	return ""
}

func listInsertions(plain, zoned []byte) string {
	zones := url.Values{}
	for at, expected := range plain {
		if expected == '"' && bytes.HasPrefix(zoned, []byte("[")) {
			var name []byte
			name, zoned, _ = bytes.Cut(zoned[1:], []byte("]"))
			zones.Add(string(name), strconv.Itoa(at))
		}
		if len(zoned) == 0 || zoned[0] != expected {
			return ""
		}
		zoned = zoned[1:]
	}
	for name, offsets := range zones {
		zones.Set(name, strings.Join(offsets, "."))
	}
	return zones.Encode()
}

// InsertZones applies the output of Zones for UnmarshalWithMessages, as in "2027-03-01T09:00:00+01:00[Europe/Berlin]".
func InsertZones(plain []byte, list string) (zoned []byte, err error) {
	zones, err := url.ParseQuery(list)
	if err != nil || len(zones) == 0 {
		return plain, err
	}
	names := map[int]string{}
	for name := range zones {
		for offset := range strings.SplitSeq(zones.Get(name), ".") {
			at, err := strconv.Atoi(offset)
			if err != nil || at < 0 || at >= len(plain) || plain[at] != '"' {
				return nil, fmt.Errorf("the location %s has the offset %q, at which no time ends", name, offset)
			}
			names[at] = name
		}
	}
	copied := 0
	for _, at := range slices.Sorted(maps.Keys(names)) {
		zoned, copied = fmt.Appendf(zoned, "%s[%s]", plain[copied:at], names[at]), at
	}
	return append(zoned, plain[copied:]...), nil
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

// systemZone returns the name of the zone that applies without the variable TZ, or an empty text.
var systemZone = sync.OnceValue(func() string {
	target, _ := os.Readlink("/etc/localtime")
	_, name, _ := strings.Cut(target, "zoneinfo/")
	return name
})

func writeZoned(enc *jsontext.Encoder, at time.Time) error {
	name := at.Location().String()
	if name == "Local" { // another host may have another local zone
		name = systemZone()
	}
	if name == "" || name == "UTC" {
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
