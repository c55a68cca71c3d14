package callboard

import (
	"strings"
	"testing"
)

func TestTheRoutingSetting(t *testing.T) {
	expect := func(config Config, want bool, values ...string) {
		for _, value := range values {
			t.Setenv("CALLBOARD_ROUTING", value)
			if got, err := config.routing(); got != want || err != nil {
				t.Errorf("%q: got %v, %v", value, got, err)
			}
		}
	}
	expect(Config{}, true, "", " ", "on", "TRUE", "1", "yes")
	expect(Config{}, false, " Off\r", "false", "0", "NO")
	expect(Config{DisableRouting: true}, false, "on")
	expect(Config{IgnoreEnv: true}, true, "off")
	t.Setenv("CALLBOARD_ROUTING", "maybe")
	if _, err := NewClient(Config{}); err == nil || !strings.Contains(err.Error(), "CALLBOARD_ROUTING") {
		t.Errorf("got %v", err)
	}
}
