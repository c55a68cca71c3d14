package exactjson

import (
	"encoding/json"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
)

func roundTrip(value any) error {
	data, err := Marshal("state", value)
	decoded := reflect.New(reflect.TypeOf(value))
	if err == nil {
		err = Unmarshal("state", data, decoded.Interface())
	}
	if err != nil {
		return err
	}
	return Compare("state", value, decoded.Elem().Interface())
}

type box[T any] struct {
	V T `json:"v,omitempty"`
}

func TestLossesAreRejectedWithTheirPath(t *testing.T) {
	type hidden struct{ Shown, balance int }
	type stamped struct {
		time.Time
		Note string
	}
	type shadowed struct {
		box[int]
		W int `json:"v"`
	}
	cycle := map[string]any{}
	cycle["self"] = cycle
	for _, c := range []struct {
		value any
		want  string
	}{
		{[]hidden{{}, {balance: 1}}, "state[1].balance: an unexported field"},
		{box[string]{"a\xffb"}, "state.v: invalid UTF-8"},
		{map[string]int{"\xff": 1}, "invalid UTF-8"},
		{box[float64]{math.Inf(1)}, "state.v"},
		{box[any]{1.5}, "state.v: a value of type float64 would be read back as json.Number"},
		{box[any]{[]byte{1}}, "state.v"},
		{box[any]{hidden{}}, "state.v"},
		{box[**int]{new((*int)(nil))}, "state.v"},
		{box[chan int]{make(chan int)}, "state.v"},
		{box[json.Number]{"1,5"}, "state.v"},
		{box[time.Time]{time.Now().In(time.FixedZone("", 3208))}, "state.v"},
		{stamped{time.Now(), "dropped by the promoted MarshalJSON"}, "state.Note"},
		{shadowed{box[int]{1}, 2}, ".v"},
		{cycle, "state.self"},
	} {
		if err := roundTrip(c.value); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%T: got %.200v, want %q", c.value, err, c.want)
		}
	}
}

func TestOrdinaryValuesAreKept(t *testing.T) {
	type cached struct {
		box[int]
		cache int `json:"-"`
	}
	for _, value := range []any{
		box[*string]{new("")}, box[*[]int]{&[]int{}}, box[[]int]{}, box[uint64]{math.MaxUint64}, box[float32]{0.1},
		box[time.Time]{time.Now()}, box[*big.Int]{new(big.Int).Lsh(big.NewInt(1), 200)}, cached{box[int]{1}, 2},
		map[netip.Addr]struct{}{netip.IPv6Loopback(): {}}, box[json.RawMessage]{[]byte(`{ "a": 1 }`)}, []json.Number{""},
		box[any]{map[string]any{"a/b": []any{json.Number("1e400"), "😀", nil}}}, map[time.Duration]int{time.Hour: 1},
		[]time.Duration{0, 1, 10 * time.Second, -90 * time.Minute, math.MaxInt64, math.MinInt64},
	} {
		if err := roundTrip(value); err != nil {
			t.Errorf("%T: %v", value, err)
		}
	}
}

func TestNamesMatchAsInTheStandardLibrary(t *testing.T) {
	var got struct{ Amount int }
	if err := Unmarshal("argument", []byte(`{"amount": 2}`), &got); err != nil || got.Amount != 2 {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestDurationsOfOtherLanguages(t *testing.T) {
	const rejected = 0
	for text, want := range map[string]time.Duration{
		`"P1DT2H"`: 26 * time.Hour, `"PT-1H-30M"`: -90 * time.Minute, `"-PT0.5S"`: -time.Second / 2,
		`"P2W"`: 336 * time.Hour, `"-P1W1DT1S"`: -192*time.Hour - time.Second, `"P-1DT1H"`: -23 * time.Hour,
		`"P1M"`: rejected, `"PT"`: rejected, `5`: rejected, `"P100000DT2000000H"`: rejected, `"PT0.0000000001S"`: rejected,
	} {
		var got time.Duration
		if err := Unmarshal("d", []byte(text), &got); (err != nil) != (want == rejected) || err == nil && got != want {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}
