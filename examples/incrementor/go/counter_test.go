package main

import (
	"math"
	"testing"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
	pb "example.com/incrementor/gen/callboard/examples/incrementor/v1"
)

func TestACounterAddsUntilItIsStopped(t *testing.T) {
	ctx, counters := t.Context(), pb.NewIncrementorType(counter{})
	node := callboardtest.Start(t, counters)
	u1 := pb.NewIncrementorRef(node.Client, "u1")

	if _, err := pb.IncrementorCastAction.Send(ctx, node.Client, "u1", &pb.CastRequest{Amount: 2}); err != nil {
		t.Fatal(err)
	}
	if reply, err := u1.Add(ctx, &pb.AddRequest{Amount: 3}); reply.GetTotal() != 5 {
		t.Fatalf("got %v, %v; want a total of 5", reply, err)
	}
	if _, err := u1.Add(ctx, &pb.AddRequest{Amount: math.MaxInt64}); callboard.Reason(err) != "COUNTER_OVERFLOW" {
		t.Errorf("got %v, want COUNTER_OVERFLOW", err)
	}
	if _, err := u1.Stop(ctx, &pb.StopRequest{}); err != nil {
		t.Fatal(err)
	}
	if _, err := u1.Add(ctx, &pb.AddRequest{Amount: 1}); callboard.Reason(err) != "COUNTER_STOPPED" {
		t.Errorf("got %v, want COUNTER_STOPPED", err)
	}
	if state := callboardtest.State(node, counters, "u1"); state.Total != 5 || state.Lives != 1 {
		t.Errorf("the state is %v", state)
	}
}
