//! Tests of the state machines that are too slow or too precise for a real node. `tests/workflows` and the simulator have
//! the others.

mod attempts;
mod conditional_notices;
mod custom_status;
mod fixture;
mod formats;
mod lag;
mod late_reports;
mod left_branches;
mod limiter;
mod limits;
mod patches;
mod replay;
mod requests_in_transit;
mod signals;
mod timers;
mod unstored_starts;
