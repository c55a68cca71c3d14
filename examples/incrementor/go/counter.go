package main

import (
	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	pb "example.com/incrementor/gen/callboard/examples/incrementor/v1"
)

// counter implements pb.IncrementorActor. Changes to ctx.State are committed when an action returns without an error.
type counter struct{}

func (counter) Init(ctx *pb.IncrementorContext, _ *pb.InitRequest) (*pb.InitResponse, error) {
	ctx.State.Lives++
	return &pb.InitResponse{}, nil
}

func (counter) Add(ctx *pb.IncrementorContext, in *pb.AddRequest) (*pb.AddResponse, error) {
	if err := add(ctx, in.Amount); err != nil {
		return nil, err
	}
	return &pb.AddResponse{Total: ctx.State.Total, Language: "go"}, nil
}

func (counter) Cast(ctx *pb.IncrementorContext, in *pb.CastRequest) (*pb.CastResponse, error) {
	return &pb.CastResponse{}, add(ctx, in.Amount)
}

func (counter) Total(ctx *pb.IncrementorContext, _ *pb.TotalRequest) (*pb.TotalResponse, error) {
	return &pb.TotalResponse{Total: ctx.State.Total, Additions: ctx.State.Additions}, nil
}

func (counter) Stop(ctx *pb.IncrementorContext, _ *pb.StopRequest) (*pb.StopResponse, error) {
	ctx.State.Stopped = true
	return &pb.StopResponse{Total: ctx.State.Total}, nil
}

func add(ctx *pb.IncrementorContext, amount int64) error {
	state := ctx.State
	if state.Stopped {
		return callboard.Errorf(codes.FailedPrecondition, "COUNTER_STOPPED",
			"counter %s was stopped at %d; it takes no more additions", ctx.Key(), state.Total)
	}
	if (state.Total+amount < state.Total) != (amount < 0) {
		return callboard.Errorf(codes.OutOfRange, "COUNTER_OVERFLOW", "%d + %d does not fit into a counter", state.Total, amount)
	}
	state.Total += amount
	state.Additions++
	return nil
}
