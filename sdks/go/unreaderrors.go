package callboard

import (
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"slices"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/errorchain"
)

// unreadErrors has the bugs of branches that the function has not read. The scheduler's lock guards it.
type unreadErrors []unreadError

type unreadError struct {
	branch *branches.Branch
	place  string
	err    error
}

// isBug reports whether an error comes from the code of a branch, and not from an operation or a cancellation.
func (x *execution) isBug(err error) (found bool) {
	defer func() { found = recover() != nil || found }() // Unwrap of a nil pointer
	if err == nil || x.turn.Err() != nil || errorchain.Contains(err, context.Canceled) {
		return false
	}
	_, isDeclared := errors.AsType[*Error](x.operationErrorOf(err))
	return !isDeclared
}

func (u *unreadErrors) add(branch *branches.Branch, function any, err error) {
	entry := reflect.ValueOf(function).Pointer()
	frame, _ := runtime.CallersFrames([]uintptr{entry + 1}).Next() // it expects a return address
	*u = append(*u, unreadError{branch, fmt.Sprintf("%s:%d", path.Base(frame.File), frame.Line), err})
}

func (u *unreadErrors) markRead(branch *branches.Branch) {
	*u = slices.DeleteFunc(*u, func(e unreadError) bool { return e.branch == branch })
}

// report warns without the errors' messages, because callers can read warnings.
func (u *unreadErrors) report(x *execution) {
	*u = slices.DeleteFunc(*u, func(e unreadError) bool {
		if e.branch.RaceScope != "" && !e.branch.LostRace { // Race returns the error of its winner
			return false
		}
		kind := fmt.Sprintf("an error of type %T", e.err)
		if _, panicked := e.err.(panicError); panicked {
			kind = "a panic"
		}
		x.requests.Notice(branches.UnreadException, fmt.Sprintf("the branch at %s has ended with %s, which the function has not read; "+
			"see the host's log, and wait for the branch or handle the error inside it", e.place, kind), false)
		go x.logUnexpected("a branch failed", e.err, "branch", e.place) // the error's methods must not run with the lock
		return true
	})
}
