package callboard_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"callboard.invalid/callboard"
	"callboard.invalid/callboard/callboardtest"
)

var bid = callboard.NewSignal[string]("Onboard", "bid")

func nap(wf *workflow) (string, error) { return "", wf.Sleep("nap", day) }

// bidAfterNap starts a run, and sends the bids when its nap has ended.
func bidAfterNap(t *testing.T, f func(*workflow, string) (string, error), bids ...string) *callboardtest.Node {
	node := startRun(t, callboardtest.Options{}, f)
	node.Advance(day + time.Hour)
	for _, value := range bids {
		call(t, node.Client, bid.Action, value)
	}
	node.Advance(2 * day)
	return node
}

func TestALoserThatTakesASignalWarnsUnlessItIsRead(t *testing.T) {
	for _, isRead := range []bool{false, true} {
		node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
			loser := callboard.Go(wf.Scope("early"), bid.Wait)
			_, _ = callboard.First(loser, callboard.Go(wf, nap))
			if _ = wf.Sleep("between", day); isRead {
				return loser.Wait()
			}
			return bid.Wait(wf)
		}, "a")
		if isRead {
			equal(t, runResult(t, node)+warnings(t, node).Error(), "a[]")
		} else {
			failsWith(t, warnings(t, node), `OVERLAPPING_WAITS "early/bid" has received a signal`)
		}
	}
}

func TestALaterWaitPrecedesALoser(t *testing.T) {
	work := func(wf *workflow) (string, error) { return echo(wf, "work", "") }
	for name, race := range map[string]func(*workflow){
		"First": func(wf *workflow) { _, _ = callboard.First(callboard.Go(wf, bid.Wait), callboard.Go(wf, work)) },
		"channel": func(wf *workflow) {
			ended := make(chan error, 2)
			for _, f := range []func(*workflow) (string, error){bid.Wait, work} {
				callboard.Go(wf, func(wf *workflow) (string, error) {
					value, err := f(wf)
					ended <- err
					return value, err
				})
			}
			<-ended
		},
	} {
		t.Run(name, func(t *testing.T) {
			node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
				race(wf.Scope("early"))
				return bid.Wait(wf)
			}, "a")
			equal(t, call(t, node.Client, onboard.Status, none{}).Status, "completed")
			equal(t, runResult(t, node), "a")
		})
	}
}

func TestIntendedWaitsReceiveSignalsInOrder(t *testing.T) {
	node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
		bids, err := callboard.All(callboard.Go(wf.Scope("early"), bid.Wait), callboard.Go(wf, func(wf *workflow) (string, error) {
			_, _ = echo(wf, "step", 1)
			return bid.Wait(wf)
		}))
		return fmt.Sprint(bids), err
	}, "a", "b")
	equal(t, runResult(t, node), "[a b]")
}

func TestALoserWarnsOnlyIfItUsesTheOuterHandle(t *testing.T) {
	for expected, loser := range map[string]func(outer, own *workflow) (string, error){
		`OUTER_HANDLE the operation "bid"`: func(outer, _ *workflow) (string, error) { return bid.Wait(outer) },
		`OUTER_HANDLE the operation "late"`: func(outer, own *workflow) (string, error) {
			_, _ = bid.Wait(own)
			return echo(outer, "late", "")
		},
		"has ended with a panic": func(_, own *workflow) (string, error) {
			_, err := bid.Wait(own)
			panic(err)
		},
		"[]": func(outer, own *workflow) (string, error) {
			_, _ = bid.Wait(own)
			return echo(outer.Shielded(), "cleanup", "")
		},
	} {
		node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
			_, _, _ = callboard.Race(wf, "race", map[string]func(*workflow) (string, error){
				"nap": nap, "loser": func(own *workflow) (string, error) { return loser(wf, own) },
			})
			return nap(wf)
		})
		failsWith(t, warnings(t, node), expected)
	}
}

func TestOnlyAnUnreadErrorOfABranchWarns(t *testing.T) {
	for expected, next := range map[string]func(*workflow, *callboard.Branch[int]){
		"UNREAD_EXCEPTION the branch at races_test.go:": func(*workflow, *callboard.Branch[int]) {},
		"*errors.errorString":                           func(wf *workflow, _ *callboard.Branch[int]) { _, _ = bid.Wait(wf) },
		"[]":                                            func(_ *workflow, b *callboard.Branch[int]) { _, _ = b.Wait() },
	} {
		node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
			callboard.Go(wf, nap).Cancel()
			next(wf, callboard.Go(wf, func(*workflow) (int, error) { return 0, errors.New("secret") }))
			return "", nil
		})
		failsWith(t, warnings(t, node), expected)
		equal(t, strings.Contains(warnings(t, node).Error(), "secret"), false)
	}
}

func TestAnUnreadErrorOfAnOperationWarnsAtTheEnd(t *testing.T) {
	soldOut := callboard.Errorf(codes.Aborted, "SOLD_OUT", "secret")
	book := func(wf *workflow) (string, error) {
		return callboard.Step(wf, "book", func(*stepContext) (string, error) { return "", soldOut })
	}
	race := func(wf *workflow, loser func(*workflow) (string, error)) {
		_, _, _ = callboard.Race(wf, "race", map[string]func(*workflow) (string, error){"nap": nap, "loser": loser})
	}
	for expected, start := range map[string]func(*workflow){
		`UNREAD_EXCEPTION the operation "book" has failed with SOLD_OUT`: func(wf *workflow) {
			_, _ = callboard.First(callboard.Go(wf, book))
		},
		"a branch has failed with SOLD_OUT": func(wf *workflow) {
			callboard.Go(wf, func(*workflow) (string, error) { return "", soldOut })
		},
		`"race/loser/book" has failed`: func(wf *workflow) {
			race(wf, func(wf *workflow) (string, error) {
				_, stop := bid.Wait(wf)
				_, err := book(wf.Shielded())
				return "", errors.Join(stop, err)
			})
		},
		"[]": func(wf *workflow) {
			late := callboard.Go(wf, book)
			_, _ = callboard.All(callboard.Go(wf.Scope("a"), book), callboard.Go(wf.Scope("b"), book))
			race(wf, func(wf *workflow) (string, error) {
				_, _ = callboard.First(callboard.Go(wf, bid.Wait))
				return "", soldOut
			})
			_, _ = late.Wait()
		},
	} {
		node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
			start(wf)
			return nap(wf)
		})
		runResult(t, node)
		failsWith(t, warnings(t, node), expected)
		equal(t, strings.Contains(warnings(t, node).Error(), "secret"), false)
	}
}

func TestAfterFuncIsReported(t *testing.T) {
	for warning, f := range map[string]func(*workflow, string) (string, error){
		"FOREIGN_WAIT the context at races_test.go": func(wf *workflow, _ string) (string, error) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			return callboard.Step(wf.WithContext(ctx), "slow", func(step *stepContext) (string, error) {
				time.AfterFunc(time.Millisecond, cancel)
				<-step.Done()
				return "", step.Err()
			})
		},
		"FOREIGN_WAIT no branch can cancel the context at races_test.go": func(wf *workflow, _ string) (string, error) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			defer time.AfterFunc(day, cancel).Stop()
			return bid.Wait(wf.WithContext(ctx))
		},
		"[]": func(wf *workflow, _ string) (string, error) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			wf = wf.WithContext(ctx)
			_, err := callboard.All(callboard.Go(wf, bid.Wait), callboard.Go(wf, func(wf *workflow) (string, error) { return echo(wf, "step", "") }))
			return "", err
		},
		"a receive from a channel at races_test.go": func(wf *workflow, _ string) (string, error) {
			ended := make(chan error, 2)
			defer time.AfterFunc(day, func() { ended <- nil }).Stop()
			callboard.Go(wf, func(wf *workflow) (string, error) {
				value, err := bid.Wait(wf)
				ended <- err
				return value, err
			})
			return "", <-ended
		},
	} {
		node := startRun(t, callboardtest.Options{}, f)
		node.Settle()
		failsWith(t, warnings(t, node), warning)
	}
}

func TestATimerThatCompetesWithAStepWarnsEvenIfItLoses(t *testing.T) {
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		ended := make(chan none)
		branch := callboard.Go(wf, func(wf *workflow) (string, error) {
			defer close(ended)
			return echo(wf, "step", "step")
		})
		select {
		case <-ended:
		case <-time.After(day):
		}
		return branch.Wait()
	})
	equal(t, runResult(t, node), "step")
	failsWith(t, warnings(t, node), "select at races_test.go")
}

func TestALoserThatItsContextHasCancelledDoesNotWarn(t *testing.T) {
	node := bidAfterNap(t, func(wf *workflow, _ string) (string, error) {
		ctx, cancel := context.WithCancel(context.Background())
		last := ""
		listener := callboard.Go(wf.WithContext(ctx), func(wf *workflow) (_ string, err error) {
			if last, err = bid.Wait(wf.Scope("first")); err != nil {
				return "", err
			}
			return bid.Wait(wf)
		})
		_, _ = callboard.First(listener, callboard.Go(wf, func(wf *workflow) (string, error) { return "", wf.Sleep("close", 2*day) }))
		cancel()
		return last, wf.Sleep("after", time.Hour)
	}, "a")
	equal(t, runResult(t, node)+warnings(t, node).Error(), "a[]")
}

func TestTheErrorOfACancelledRunMatchesContextCanceled(t *testing.T) {
	matches := make(chan bool, 8)
	node := startRun(t, callboardtest.Options{}, func(wf *workflow, _ string) (string, error) {
		_, err := nap(wf)
		if !errors.Is(err, callboard.ErrSuspended) {
			matches <- errors.Is(err, context.Canceled)
		}
		return "", err
	})
	node.Advance(time.Hour)
	call(t, node.Client, onboard.Cancel, callboard.Cancellation{})
	equal(t, <-matches, true)
	_, err := onboard.Result(t.Context(), node.Client, "k")
	equal(t, callboard.Reason(err), "RUN_CANCELLED")
	equal(t, errors.Is(err, context.Canceled), false)
}
