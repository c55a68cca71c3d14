package backoff

import (
	"testing"
	"time"
)

func TestACooldownDoublesToAMinuteUntilItIsReset(t *testing.T) {
	var cooldown Cooldown
	now := time.Now()
	for range 2 {
		for _, seconds := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
			cooldown.Start(now)
			if bound := seconds * time.Second; cooldown.Over(now.Add(bound/2)) || !cooldown.Over(now.Add(bound)) {
				t.Errorf("got %v, want about %v", cooldown.until.Sub(now), bound)
			}
		}
		cooldown.Reset()
	}
}
