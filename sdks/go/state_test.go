package callboard_test

import (
	"errors"
	"log"
	"os"
	"strconv"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

var change = callboard.NewAction[none, none]("Item", "change")

func itemType[S any](version uint32, f func(*S)) *callboard.Type[S] {
	return &callboard.Type[S]{Name: "Item", StateVersion: version, Actions: []callboard.Handler[S]{
		callboard.Handle(change, func(ctx *callboard.Context[S], _ none) (none, error) {
			f(ctx.State)
			return none{}, nil
		}),
	}}
}

// TestMain lets `callboard types check` start this program as a host.
func TestMain(m *testing.M) {
	if os.Args[len(os.Args)-1] != "older-host" {
		m.Run()
	} else if err := callboard.Serve(callboard.Config{}, itemType[struct{ Open, Done []any }](0, nil)); err != nil {
		log.Fatal(err)
	}
}

func TestAnOlderHostKeepsNewerFields(t *testing.T) {
	type newLine struct{ Name, Colour string }
	type oldLine struct {
		Name    string
		Unknown callboard.UnknownFields `json:",embed"`
	}
	type newState struct {
		Open, Done []newLine
		Owner      string
	}
	type oldState struct{ Open, Done []oldLine }
	newer := itemType(0, func(s *newState) { *s = newState{Open: []newLine{{"a", "red"}}, Owner: "me"} })
	node := callboardtest.Start(t, newer)
	call(t, node.Client, change, none{})

	older := itemType(0, func(s *oldState) { s.Open, s.Done = []oldLine{{Name: "b"}}, s.Open })
	node.Deploy(older)
	call(t, node.Client, change, none{})
	equal(t, *callboardtest.State(node, newer, "k"), newState{[]newLine{{"b", ""}}, []newLine{{"a", "red"}}, "me"})
	output, _ := cli(t, "types", "check", "Item", "--server", node.Config.Server, "--", os.Args[0], "older-host").CombinedOutput()
	failsWith(t, errors.New(string(output)), "state.Owner")

	older.StateVersion = 1
	node.Deploy(older)
	failsWith(t, callError(t, node.Client, change, none{}), "state.Owner: this code does not declare")
}

func TestAProtobufStateIsMigratedFromAnotherMessage(t *testing.T) {
	node := callboardtest.Start(t, itemType(0, func(s *wrapperspb.StringValue) { s.Value = "41" }))
	call(t, node.Client, change, none{})
	next := itemType(1, func(s *wrapperspb.Int64Value) { s.Value++ })
	for cause, broken := range map[string]func(callboard.StoredState) (any, error){
		"StringValue":       nil,
		"panic: boom":       func(callboard.StoredState) (any, error) { panic("boom") },
		"returned no state": func(callboard.StoredState) (any, error) { return (*wrapperspb.Int64Value)(nil), nil },
	} {
		next.Migrate = broken
		node.Deploy(next)
		err := callError(t, node.Client, change, none{})
		failsWith(t, err, cause)
		equal(t, callboard.Reason(err), "STATE_UNREADABLE")
	}
	next.Migrate = func(old callboard.StoredState) (any, error) {
		var text wrapperspb.StringValue
		if err := old.Decode(&text); err != nil {
			return nil, err
		}
		number, err := strconv.ParseInt(text.Value, 10, 64)
		return wrapperspb.Int64(number), err
	}
	node.Deploy(next)
	call(t, node.Client, change, none{})
	equal(t, callboardtest.State(node, next, "k").Value, 42)
}

func TestAMigrationCannotMisreadProtobuf(t *testing.T) {
	list := &structpb.ListValue{Values: []*structpb.Value{{}, {}}}
	for cause, pair := range map[string][2]proto.Message{
		"state.value is stored with another type": {wrapperspb.String("1"), new(wrapperspb.Int64Value)},
		"cannot hold":           {wrapperspb.Int64(1 << 40), new(wrapperspb.Int32Value)},
		"several stored values": {list, new(wrapperspb.BytesValue)},
		"reserved 2":            {durationpb.New(5), new(wrapperspb.Int64Value)},
	} {
		payload, err := callboard.Encode(pair[0])
		ok(t, err)
		failsWith(t, callboard.StoredState{Payload: payload}.Decode(pair[1]), cause)
	}
}
