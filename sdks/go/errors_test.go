package callboard_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

func TestWrappedErrorsKeepTheirReasonAndContext(t *testing.T) {
	soldOut := callboard.Errorf(codes.FailedPrecondition, "SOLD_OUT", "none is left")
	withCause := callboard.Errorf(codes.Aborted, "NO_CARD", "the bank said: %w", io.EOF)
	equal(t, errors.Unwrap(withCause), io.EOF)
	failures := map[string]error{
		"SOLD_OUT: lot 7: none is left":       fmt.Errorf("lot 7: %w", soldOut),
		"SOLD_OUT: EOF\nnone is left":         errors.Join(io.EOF, soldOut),
		"NO_CARD: pay: the bank said: EOF":    fmt.Errorf("pay: %w", withCause),
		"CLOSED: EOF, SOLD_OUT: none is left": callboard.Errorf(codes.Aborted, "CLOSED", "%w, %w", io.EOF, soldOut),
	}
	node := callboardtest.Start(t, journalType(func(_ *journalContext, name string) (string, error) { return "", failures[name] }))
	for want, returned := range failures {
		err := fmt.Errorf("the caller's context: %w", callError(t, node.Client, probe, want))
		got, _ := errors.AsType[*callboard.Error](err)
		declared, _ := errors.AsType[*callboard.Error](returned)
		equal(t, []any{got.Error(), got.Code, got.Crashed, errors.Is(err, declared)}, []any{want, declared.Code, false, true})
	}
}

func TestAClientsErrorWrapsItsLocalCause(t *testing.T) {
	cause := errors.New("the user left")
	node := callboardtest.Start(t, journalType(func(ctx *journalContext, _ string) (string, error) {
		<-ctx.Done()
		return "", ctx.Err()
	}))
	cancelled, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	expiring, stop := context.WithTimeoutCause(t.Context(), 200*time.Millisecond, cause)
	defer stop()
	for ctx, want := range map[context.Context]error{cancelled: context.Canceled, expiring: context.DeadlineExceeded} {
		_, err := probe.Call(ctx, node.Client, "k", "")
		failure, _ := errors.AsType[*callboard.Error](err)
		equal(t, []bool{errors.Is(err, want), errors.Is(err, cause), failure.FromActor}, []bool{true, true, false})
	}
	config := node.Config
	config.TokenFunc = func(context.Context) (string, error) { return "", cause }
	equal(t, errors.Is(callError(t, newClient(t, config), record, 1), cause), true)
}
