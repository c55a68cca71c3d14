package callboard_test

import (
	"fmt"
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
