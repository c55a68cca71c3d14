package exactjson

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

type (
	policy struct {
		Attempts int
		Pause    *time.Duration `json:"pause"`
		ByError  map[string][]time.Duration
	}
	withDefaults policy
	withComputed policy
)

func (p *withDefaults) UnmarshalJSON(data []byte) error {
	*p = withDefaults{Attempts: 3}
	return json.Unmarshal(data, (*policy)(p))
}

func (p withComputed) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		policy
		Retries bool
	}{policy(p), p.Attempts > 1})
}

func TestADurationInATypeWithOnlyOneMarshallingMethod(t *testing.T) {
	p := policy{2, new(time.Minute), map[string][]time.Duration{"busy": {1, -time.Hour}}}
	for _, value := range []any{withDefaults(p), withComputed(p), []withDefaults{{}}, map[string]*withComputed{"a": new(withComputed(p))}} {
		if err := roundTrip(value); err != nil {
			t.Errorf("%T: %v", value, err)
		}
	}
	for _, target := range []any{new([]withDefaults), new([]withComputed)} {
		if err := Unmarshal("argument", []byte(`[{"pause": "PT1S"}]`), target); err != nil {
			t.Errorf("%T: %v", target, err)
		}
		err := Unmarshal("argument", []byte(`[{"pause": "P1M"}]`), target)
		if err == nil || !strings.HasPrefix(err.Error(), "argument[0]") || !strings.Contains(err.Error(), "pause") {
			t.Errorf("%T: got %v", target, err)
		}
	}
}
