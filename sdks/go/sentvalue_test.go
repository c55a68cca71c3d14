package callboard_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"testing"
	"time"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

type parcel struct {
	Path  string
	Extra any
	Due   time.Time
	Code  string `json:"-"`
}

func TestOnlyAValueThatAChildOrARestartChangesWarns(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	ok(t, err)
	tokyo, err := time.LoadLocation("Asia/Tokyo")
	ok(t, err)
	foreign := berlin
	if _, offset := time.Date(2027, 1, 1, 0, 0, 0, 0, time.Local).Zone(); offset == 3600 {
		foreign = tokyo
	}
	values := map[string]parcel{
		"has a value in an interface":            {Extra: 0.9},
		"loses the location " + foreign.String(): {Due: time.Now().In(foreign)},
		"loses the field Code":                   {Code: "1234"},
		"":                                       {Extra: "text", Due: time.Now()},
	}
	subjects := map[string]string{
		"input":   "the input of the child Ship ",
		"result":  "the result of the child Ship ",
		"restart": "the input of the restart ",
		"return":  "",
	}
	ship := callboard.NewWorkflow[parcel, parcel]("Ship")
	for loss, value := range values {
		node := callboardtest.Start(t, ship.Define(func(wf *workflow, in parcel) (parcel, error) {
			switch in.Path {
			case "input":
				return ship.Child("", value).Call(wf, "child")
			case "result":
				return ship.Child("", parcel{Path: "return"}).Call(wf, "child")
			case "restart":
				return parcel{}, wf.Restart(value)
			case "return":
				return value, nil
			}
			return parcel{}, nil
		}))
		for path, subject := range subjects {
			_, err := ship.Start.Call(t.Context(), node.Client, path, parcel{Path: path})
			ok(t, err)
			_, err = ship.Result(t.Context(), node.Client, path)
			ok(t, err)
			status, err := ship.Status.Call(t.Context(), node.Client, path, none{})
			ok(t, err)
			if loss == "" || subject == "" {
				equal(t, len(status.Warnings), 0)
			} else {
				failsWith(t, fmt.Errorf("%v", status.Warnings), "FIELD_NOT_STORED "+subject+loss)
			}
		}
	}
}

func TestAStepResultThatLosesAnExcludedFieldWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		found, err := callboard.Step(wf, "find", func(*stepContext) ([]parcel, error) { return []parcel{{}, {Code: "1234"}}, nil })
		return fmt.Sprint(len(found)), err
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_STORED the result of the step "find" loses the field Code`)
}

func TestARejectedCheckpointWarns(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		return callboard.Step(wf, "copy", func(ctx *stepContext) (string, error) {
			_ = ctx.Heartbeat(struct{ page int }{3})
			return "", nil
		})
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_STORED the checkpoint of the step "copy" was not stored`)
}

// wholeEuros drops the cents in JSON.
type wholeEuros struct{ cents int }

func (e wholeEuros) MarshalJSON() ([]byte, error) { return json.Marshal(e.cents / 100) }

func (e *wholeEuros) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, &e.cents)
	e.cents *= 100
	return err
}

func TestOnlyAResultThatItsOwnMethodsChangeWarns(t *testing.T) {
	type invoice struct {
		Lines  map[string][]*wholeEuros
		Due    time.Time
		Share  *big.Rat
		Rate   *big.Float
		Sender net.IP
		Peer   netip.Addr
		Raw    json.RawMessage
	}
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		for _, cents := range []int{200, 199} {
			_, _ = callboard.Step(wf, fmt.Sprint(cents), func(*stepContext) (invoice, error) {
				return invoice{
					map[string][]*wholeEuros{"tea": {nil, {cents}}}, time.Now(), big.NewRat(1, 3), big.NewFloat(0.5).SetPrec(64),
					net.IPv4(10, 0, 0, 1).To4(), netip.MustParseAddr("::1"), json.RawMessage(`{"a": 1}`),
				}, nil
			})
		}
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `FIELD_NOT_STORED the result of the step "199" has a callboard_test.wholeEuros`)
}

func TestAStepWithoutAResultWarnsIfItChangesItsArgument(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		for _, path := range []string{"old", "new"} {
			_, _ = callboard.StepWithArgument(wf, path, &parcel{Path: "old"}, callboard.StepOptions[none]{}, func(_ *stepContext, it *parcel) (none, error) {
				it.Path = path
				return none{}, nil
			})
		}
		return "", nil
	})
	runResult(t, node)
	failsWith(t, warnings(t, node), `ARGUMENTS_CHANGED the step "new" has changed its copy`)
}
