package callboard

import (
	"errors"
	"testing"
	"time"
)

func TestARefusalDoesNotHideAnAttemptThatMayHaveRun(t *testing.T) {
	for _, first := range []Retry{RetrySafe, RetrySameID} {
		r := retrier{ctx: t.Context(), started: time.Now(), deadline: time.Now().Add(time.Minute)}
		for _, retry := range []Retry{first, RetrySafe} {
			if _, err := r.next(&Error{Retry: retry}); err != nil {
				t.Fatal(err)
			}
		}
		_, err := r.next(&Error{Reason: "MAILBOX_FULL", Retry: RetrySafe, RetryAfter: time.Hour})
		if final, ok := errors.AsType[*Error](err); !ok || final.Reason != "MAILBOX_FULL" || final.Retry != first {
			t.Errorf("got %#v, want Retry %v", err, first)
		}
	}
}
