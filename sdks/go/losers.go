package callboard

import (
	"fmt"

	"callboard.invalid/callboard/internal/branches"
)

// loserTable finds the waits for signals that have lost [First] or a select. It cannot pause them, because the code
// after such a wait may act on the signal. The scheduler's lock guards it.
type loserTable struct {
	received map[*branches.Branch]*operation // the last signal of each branch whose result is unread
	// These fields are indexes of requests. The waits up to outlasting were pending when another operation ended, while
	// a branch was blocked outside the SDK. For those up to suspect, the function has then continued without them.
	outlasting, suspect uint32
}

// mayPrecede reports whether one of the pending operations may be a loser that waits for the same signal as next.
func (l *loserTable) mayPrecede(next *operation, pending map[uint32]*operation) bool {
	if next.owner.Loser() != nil {
		return false
	}
	for index, o := range pending {
		if o.signal() == next.signal() && !o.isCancelled() && (index <= l.suspect || o.owner.Loser() != nil) {
			return true
		}
	}
	return false
}

// markRead records that the parent of a branch has got its result, which may be a signal.
func (l *loserTable) markRead(branch *branches.Branch) {
	if o := take(l.received, branch); o != nil {
		l.received[branch.Parent] = o
	}
}

// describeUnread returns a warning if a loser has ended with this signal, or with any signal if the name is empty.
func (l *loserTable) describeUnread(signal string) string {
	for branch, o := range l.received {
		if loser := branch.Loser(); loser != nil && loser.Ended.Order() != 0 && (signal == "" || signal == o.signal()) {
			return fmt.Sprintf("%q has received a signal in a branch that lost callboard.First, and the function has not read that "+
				"branch's result; cancel the losers, wait for them again, or use callboard.Race", o.request.Name)
		}
	}
	return ""
}
