//! Builds the command that grants a missing role, for use in permission errors.

use super::{Part, Role, Target};

/// Returns the command that grants the role for the target's actors, or for its whole system. Names come from callers,
/// so this returns `None` if a shell could misinterpret a name or a terminal could display it misleadingly.
pub(super) fn command(who: &str, role: Role, target: &Target<'_>) -> Option<String> {
    let principal = quoted(&pattern(Part::One(who))?)?;
    let command = format!("callboard access allow {principal} {}", role.name());
    if *target == Target::CLUSTER {
        return Some(format!("{command} --everywhere"));
    }
    let actor_type = pattern(target.actor_type)?;
    let key = pattern(target.key)?;
    let actors = if key == "*" { actor_type } else { format!("{actor_type}/{key}") };
    let actors = quoted(&actors)?;
    let system = quoted(&pattern(target.system)?)?;
    Some(format!("{command} {actors} --system {system}"))
}

/// Returns a pattern that matches exactly this part, or `None` if the name contains pattern syntax.
fn pattern(part: Part<'_>) -> Option<String> {
    match part {
        Part::One(text) => (!text.contains(['*', '{'])).then(|| text.to_owned()),
        Part::All(start) => (!start.contains(['*', '{'])).then(|| format!("{start}*")),
    }
}

/// Quotes the text as one shell word. Returns `None` if that is not safe.
fn quoted(text: &str) -> Option<String> {
    // Reject single quotes and characters that are invisible unless escaped.
    let is_plain = |letter: char| letter.escape_debug().len() == 1 || "\"\\".contains(letter);
    text.chars().all(is_plain).then(|| format!("'{text}'"))
}
