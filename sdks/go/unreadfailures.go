package callboard

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"callboard.invalid/callboard/internal/branches"
	"callboard.invalid/callboard/internal/errorchain"
)

// unreadFailures has each *Error that has ended a branch, until the function reads it. Unlike a bug, it is reported only
// at a return or a restart. The scheduler's lock guards it.
type unreadFailures struct {
	unread   []branchFailure
	shielded []*Error // the errors of shielded operations
}

type branchFailure struct {
	branch    *branches.Branch
	err       *Error
	isCleanup bool // it is the error of a shielded operation
}

// recordFailure adds the error of a branch, unless it is a stop. The error's methods must not run with the lock.
func (x *execution) recordFailure(branch *branches.Branch, err error) {
	if err == nil || x.turn.Err() != nil {
		return
	}
	var shielded []*Error
	x.locked(func() { shielded = x.failures.shielded })
	failure := branchFailure{branch: branch}
	failure.err, _ = errors.AsType[*Error](x.operationErrorOf(err))
	// A branch may join the error of its clean-up to that of its stop.
	if i := slices.IndexFunc(shielded, func(e *Error) bool { return errorchain.Contains(err, e) }); i >= 0 {
		failure.err, failure.isCleanup = shielded[i], true
	}
	if failure.err == nil || isStop(failure.err) || isStop(failure.err.cause) {
		return
	}
	x.locked(func() {
		if failure.isCleanup || !branch.IsCancelled() {
			x.failures.unread = append(x.failures.unread, failure)
		}
	})
}

// reportUnread warns of the errors of branches, if the function has ended. It needs the scheduler's lock.
func (x *execution) reportUnread() {
	if x.end == nil {
		return
	}
	x.unread.report(x)
	if x.end.GetFinish().GetOutcome() == nil {
		x.failures.report(&x.requests)
	}
}

func isStop(err error) bool {
	e, _ := err.(*Error)
	return e != nil && (e.Reason == "OPERATION_STOPPED" || e.Reason == "RUN_CANCELLED")
}

// markRead also covers the other branches that have passed on the same operation's error.
func (u *unreadFailures) markRead(branch *branches.Branch, err error) {
	u.unread = slices.DeleteFunc(u.unread, func(f branchFailure) bool {
		return f.branch == branch || f.err.classified && err == error(f.err)
	})
}

// report warns without the errors' messages, because callers can read warnings.
func (u *unreadFailures) report(requests *requestTable) {
	for _, f := range u.unread {
		// Race returns the error of its winner, and is meant to discard the outcomes of its losers.
		if f.branch.Collected || f.branch.RaceScope != "" && !(f.branch.LostRace && f.isCleanup) {
			continue
		}
		subject := "a branch"
		if name := f.err.Metadata["operation"]; name != "" {
			subject = fmt.Sprintf("the operation %q", name)
		}
		requests.Notice(branches.UnreadException, fmt.Sprintf("%s has failed with %s, which the function has not read; "+
			"wait for the branch or handle the error inside it", subject, cmp.Or(f.err.Reason, "an error")), false)
	}
}
