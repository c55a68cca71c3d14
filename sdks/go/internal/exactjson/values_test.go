package exactjson

import (
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

type (
	Cents int64
	Party struct{ ID, Name string }
	Payer struct{ ID string }

	// priced is a struct that only the rules of encoding/json accept.
	priced[T any] struct {
		Cents
		Rest T `json:"rest"`
	}
	// signed has a marshalling method of its own, which writes all of its fields.
	signed struct {
		time.Time
		By string
	}
	hiddenTime struct{ time.Time }
	failing    struct{}
)

var errFailing = errors.New("on purpose")

func (s signed) MarshalJSON() ([]byte, error) { return json.Marshal([]any{s.Time, s.By}) }

func (failing) MarshalJSON() ([]byte, error) { return nil, errFailing }

func TestStructsAreWrittenAndReadAsByEncodingJSON(t *testing.T) {
	type quoted struct {
		On     bool        `json:"on,string"`
		Text   string      `json:"text,string"`
		Count  *int64      `json:"count,string"`
		Amount json.Number `json:"amount,string"`
	}
	type guarded struct {
		sync.Mutex
		mu sync.RWMutex
		N  int
	}
	type omitted struct {
		At    time.Time `json:"at,omitzero"`
		List  []int     `json:"list,omitempty"`
		Twins struct{ Name, NAME string }
	}
	type joined struct {
		*Party
		Payer `json:"payer"`
	}
	locked := &guarded{N: 1}
	locked.Lock()
	locked.mu.RLock()
	for _, value := range []any{
		quoted{true, "a", new(int64(7)), "1.50"}, priced[string]{5, "EUR"}, locked, omitted{}, joined{}, joined{Party: &Party{"1", "a"}},
		priced[map[netip.Addr]*big.Int]{1, map[netip.Addr]*big.Int{netip.IPv6Loopback(): big.NewInt(7)}},
		priced[json.RawMessage]{1, []byte(`{"b":1,"a":2}`)}, map[json.Number]int{"1.5": 1}, struct{ unused int }{},
	} {
		want, _ := json.Marshal(value)
		if got, err := Marshal("reply", value); string(got) != string(want) {
			t.Errorf("%T: got %s, %v, want %s", value, got, err, want)
		} else if err := roundTrip(value); err != nil {
			t.Errorf("%T: %v", value, err)
		}
	}
	type repeated struct {
		Party
		ID string
	}
	for _, writeOnly := range []any{signed{time.Now(), "ada"}, repeated{Party{ID: "1"}, "1"}} {
		if _, err := Marshal("reply", writeOnly); err != nil {
			t.Error(err)
		}
	}
}

func TestALossIsFoundWithoutReadingTheValueBack(t *testing.T) {
	type receipt struct {
		time.Time
		Cents int64 `json:"cents"`
	}
	type nested struct{ receipt }
	type indirectly struct {
		hiddenTime
		Note string
	}
	type numbered struct {
		*big.Int
		Unit string
	}
	type both struct {
		Party
		*Payer
	}
	type renamed struct {
		Party
		Name string
	}
	now := time.Now()
	for want, value := range map[string]any{
		"reply[0].cents: the field would be lost":         []receipt{{now, 1}},
		"reply.cents: the field would be lost":            nested{receipt{now, 1}},
		"reply.Note: the field would be lost":             indirectly{hiddenTime{now}, "a"},
		"reply.a.Unit: the field would be lost":           map[string]numbered{"a": {big.NewInt(1), "kg"}},
		"reply.ID: the field would be lost":               both{Payer: &Payer{"1"}},
		"reply.Name: the field would be lost":             &renamed{Party: Party{Name: "a"}},
		"reply.v: the time's offset":                      box[time.Time]{now.In(time.FixedZone("", 3208))},
		"reply.v: JSON cannot hold a value of type error": box[error]{errFailing},
		"reply.rest[1]: ":                                 priced[[]float64]{1, []float64{0, math.NaN()}},
		"reply.rest: ":                                    priced[failing]{},
	} {
		if _, err := Marshal("reply", value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: got %v, want %q", value, err, want)
		}
	}
	if _, err := Marshal("reply", []failing{{}}); !errors.Is(err, errFailing) {
		t.Errorf("the cause is missing from %v", err)
	}
}

func TestAnUnreadableValueIsNamedInAnyStruct(t *testing.T) {
	type rest struct {
		At    time.Time
		Spans []time.Duration
		N     int
	}
	for text, want := range map[string]string{
		`{"at": "today"}`: "argument.rest.at: ", `{"spans": ["PT1S", "P1M"]}`: "argument.rest.spans[1]: ", `{"n": 2.5}`: "argument.rest.n: ",
	} {
		for _, target := range []any{new(priced[rest]), new(struct{ Rest rest })} {
			if err := Unmarshal("argument", []byte(`{"rest": `+text+`}`), target); err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("%T, %s: got %v", target, text, err)
			}
		}
	}
}

func TestMissingMapsAreAllocatedAtAnyDepth(t *testing.T) {
	type leaf struct {
		M map[int]int `json:"m,omitempty"`
	}
	type tree struct {
		leaf
		Pointer, Absent *leaf
		List            []leaf
		ByName          map[string]leaf
		Nested          map[string]map[int]int
	}
	var got tree
	if err := Unmarshal("state", []byte(`{"pointer": {}, "list": [{"m": null}], "byName": {"a": {}}, "nested": {"a": null}}`), &got); err != nil {
		t.Fatal(err)
	}
	empty := leaf{map[int]int{}}
	want := tree{empty, &empty, nil, []leaf{empty}, map[string]leaf{"a": empty}, map[string]map[int]int{"a": {}}}
	if !AllocateMaps(&got) || !reflect.DeepEqual(got, want) || AllocateMaps(&got) {
		t.Errorf("got %#v", got)
	}
}

func TestFillMissingAddsOnlyFieldsThatCannotHaveBeenCleared(t *testing.T) {
	type limits struct{ Low, High int }
	type state struct {
		*Payer
		Limits  limits
		Pointer *limits
		Prices  map[string]int
		Credit  int `json:",omitempty"`
	}
	initial := state{&Payer{"p"}, limits{1, 2}, &limits{3, 4}, map[string]int{"tea": 5}, 6}
	encoded, _ := Marshal("state", initial)
	for stored, want := range map[string]string{
		`{"x":1}`: `{"x":1,"Limits":{"Low":1,"High":2},"Pointer":{"Low":3,"High":4},"Prices":{"tea":5}}`,
		`{"limits":{"low":0},"Pointer":{"High":0},"Prices":{}}`:    `{"limits":{"low":0,"High":2},"Pointer":{"High":0,"Low":3},"Prices":{}}`,
		`{"Limits":{"Low":0,"High":0},"Pointer":null,"Prices":{}}`: "",
	} {
		if got := FillMissing(reflect.TypeFor[state](), []byte(stored), func() []byte { return encoded }); string(got) != want {
			t.Errorf("%s: got %s", stored, got)
		}
	}
	if got := Unfillable("T", reflect.ValueOf(&initial)); !reflect.DeepEqual(got, []string{"T.ID", "T.Credit"}) {
		t.Errorf("got %v", got)
	}
}

func TestTheErrorForALocalTimeAsAMapKeySaysWhatToDo(t *testing.T) {
	if err := roundTrip(map[time.Time]int{time.Now(): 1}); err == nil || !strings.Contains(err.Error(), "method UTC") {
		t.Errorf("got %v", err)
	}
}

func TestALocalTimeIsStoredWithItsZone(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	defer func(local *time.Location) { time.Local = local }(time.Local)
	time.Local = berlin
	at := time.Date(2027, 1, 4, 9, 0, 0, 0, time.Local)
	if zones := Zones([]byte(`"2027-01-04T09:00:00+01:00"`), at, reflect.TypeOf(at)); zones != "Europe%2FBerlin=26" {
		t.Errorf("the zones are %q", zones)
	}
}
