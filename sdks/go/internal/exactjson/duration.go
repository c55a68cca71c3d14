package exactjson

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Python writes days and one leading sign. Java writes a sign for each unit. Years and months have no fixed length.
var isoDuration = regexp.MustCompile(
	`^(-?)P(?:0Y)?(?:0M)?(?:(-?\d{1,6})W)?(?:(-?\d{1,6})D)?(?:T(-?\d+H)?(-?\d+M)?(-?\d+(?:\.\d{1,9}0*)?S)?)?$`)

var errDuration = errors.New(`expected an ISO 8601 duration of at most 292 years and without months, such as "PT1H30M"`)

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
	// The groups are sign, weeks, days, hours, minutes and seconds. ParseDuration has no unit above hours.
	weeks, _ := strconv.ParseInt(match[2], 10, 64) // empty means 0
	days, _ := strconv.ParseInt(match[3], 10, 64)
	match[3] = fmt.Sprintf("%dH", 24*(7*weeks+days))
	*d = 0
	for _, text := range match[3:] {
		if text == "" {
			continue
		}
		part, err := time.ParseDuration(strings.TrimPrefix(match[1]+strings.ToLower(text), "--"))
		if overflows := (*d+part < *d) != (part < 0); err != nil || overflows {
			return errDuration
		}
		*d += part
	}
	return nil
}
