// Package callboard runs and calls durable virtual actors.
//
// An [Action] names a method of an actor type, with the types of its argument and reply. A [Type] binds actions to
// functions, a [Host] runs types, and a [Client] calls them. Protobuf messages are encoded as protobuf, and all other
// values as JSON.
package callboard

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"uuid"

	"callboard.invalid/callboard/pb/typev1"
)

// Version is the version of this SDK.
const Version = "0.3.0"

// ActorID identifies an actor.
type ActorID struct {
	System string `json:"system"`
	Type   string `json:"type"`
	Key    string `json:"key"`
}

// String returns the id in the form Type/key.
func (id ActorID) String() string { return id.Type + "/" + id.Key }

func actorID(id *typev1.ActorId) ActorID { return ActorID{id.GetSystem(), id.GetType(), id.GetKey()} }

func newID() string { return uuid.NewV7().String() }

// millis rounds up, so that nothing runs early and a short duration does not become 0, which means "default".
func millis(d time.Duration) uint64 { return (uint64(max(d, 0)) + 999_999) / 1_000_000 }

func millis32(d time.Duration) uint32 { return uint32(min(millis(d), math.MaxUint32)) }

func fromMillis[N uint32 | uint64](n N) time.Duration { return time.Duration(n) * time.Millisecond }

// clip makes diagnostic text valid UTF-8, as protobuf requires, and limits its length.
func clip(text string, bytesMax int) string {
	if len(text) > bytesMax {
		text = text[:bytesMax] + "…"
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}

// oneLine escapes control characters.
func oneLine(text string) string {
	if strings.ContainsFunc(text, unicode.IsControl) {
		return strconv.Quote(text)
	}
	return text
}
