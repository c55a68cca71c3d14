package exactjson

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// Python writes days and one leading sign. Java writes a sign for each unit.
var isoDuration = regexp.MustCompile(`^(-?)P(?:(-?\d{1,6})D)?(?:T(-?\d+H)?(-?\d+M)?(-?\d+(?:\.\d{1,9})?S)?)?$`)

var errDuration = errors.New(`expected an ISO 8601 duration of at most 292 years, such as "PT1H30M"`)

func writeDuration(enc *jsontext.Encoder, d time.Duration) error {
	text := "PT"
	if d < 0 {
		text = "-PT"
	}
	if hours := (d / time.Hour).Abs(); hours != 0 {
		text += fmt.Sprintf("%dH", hours)
	}
	if minutes := (d % time.Hour / time.Minute).Abs(); minutes != 0 {
		text += fmt.Sprintf("%dM", minutes)
	}
	if rest := (d % time.Minute).Abs(); rest != 0 || d == 0 {
		seconds := fmt.Sprintf("%d.%09d", rest/time.Second, rest%time.Second)
		text += strings.TrimSuffix(strings.TrimRight(seconds, "0"), ".") + "S"
	}
	return enc.WriteToken(jsontext.String(text))
}

func readDuration(dec *jsontext.Decoder, d *time.Duration) error {
	token, err := dec.ReadToken()
	if err != nil || token.Kind() == 'n' {
		return err
	}
	match := isoDuration.FindStringSubmatch(token.String())
	if match == nil || strings.Join(match[2:], "") == "" {
		return errDuration
	}
	days, _ := strconv.Atoi(match[2]) // empty means 0
	match[2] = strconv.Itoa(24*days) + "H"
	*d = 0
	for _, text := range match[2:] {
		if text == "" {
			continue
		}
		part, err := time.ParseDuration(match[1] + strings.ToLower(text))
		if overflows := (*d+part < *d) != (part < 0); err != nil || overflows {
			return errDuration
		}
		*d += part
	}
	return nil
}
