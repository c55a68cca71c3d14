package callboard

import (
	"errors"
	"strings"
	"testing"

	"callboard.invalid/callboard/pb/hostv1"
)

func TestAnOlderNodeGetsNoQueriesOrLogEntries(t *testing.T) {
	for _, declaring := range []*Type[int]{
		{Name: "Indexed", Indexes: map[string]string{"a": "a"}},
		{Name: "Queried", Queries: map[string]string{"all": "SELECT *"}},
		{Name: "Projected", Sources: []Source{{}}},
		{Name: "Logged", Log: &LogSettings{}},
	} {
		host, err := NewHost(Config{IgnoreEnv: true}, declaring)
		if err == nil {
			err = (&session{host: host}).register(t.Context(), &hostv1.Welcome{ProtocolMajor: 1, ProtocolMinor: 1})
		}
		if !errors.Is(err, errRejected) || !strings.Contains(err.Error(), declaring.Name) {
			t.Errorf("%s: got %v", declaring.Name, err)
		}
	}
	appending := &turn{executor: &executor{nodeMinor: 1}, run: new(run)}
	appending.AppendLog("entry")
	if _, err := appending.seal(nil, false); Reason(err) != "PROTOCOL_VERSION" {
		t.Errorf("got %v", err)
	}
}

func TestAnOlderNodeGetsNoStreamsOrCallHistory(t *testing.T) {
	workflow := NewWorkflow[None, None]("Declaring").Define(nil)
	workflow.CallHistory = new(CallHistory)
	for _, declaring := range []AnyType{StreamType[string]{Name: "Declaring"}, &Type[int]{Name: "Declaring", CallHistory: new(CallHistory)}, workflow} {
		host, err := NewHost(Config{IgnoreEnv: true}, declaring)
		if err == nil {
			err = (&session{host: host}).register(t.Context(), &hostv1.Welcome{ProtocolMajor: 1, ProtocolMinor: 3})
		}
		if !errors.Is(err, errRejected) || !strings.Contains(err.Error(), "[Declaring]") {
			t.Errorf("%T: got %v", declaring, err)
		}
	}
}
