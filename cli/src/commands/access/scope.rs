//! Parses the scope of a rule: `TYPE`, `TYPE/KEY` or `#CHANNEL`.

use std::str::FromStr;

use callboard_types::access::CHANNEL;

use crate::actor_ref::ActorRef;

/// A rule's scope, exactly as the user typed it.
#[derive(Clone, Debug)]
pub(crate) struct Scope(String);

impl Scope {
    /// Splits the scope into the actor type and the actor key.
    ///
    /// Normally, a slash inside a channel name or a placeholder does not start the key. With `literal`, the first slash
    /// always does. Earlier releases split that way, and users must still be able to remove the rules that were created
    /// with those releases.
    pub(super) fn parts(&self, literal: bool) -> (&str, &str) {
        let text = self.0.as_str();
        let starts_key = |before: &str| {
            literal || !text.starts_with(CHANNEL) && before.rfind("{claim:") <= before.rfind('}')
        };
        let slash = text.match_indices('/').map(|(at, _)| at).find(|at| starts_key(&text[..*at]));
        slash.map_or((text, ""), |at| (&text[..at], &text[at + 1..]))
    }

    /// Returns a warning if the scope appears to contain a mistyped placeholder.
    pub(super) fn placeholder_warning(&self) -> Option<String> {
        self.0.match_indices('{').find_map(|(at, _)| {
            let before = &self.0[..at];
            let (name, _) = self.0[at + 1..].split_once('}')?;
            let word = name.rsplit(':').next().unwrap_or(name).trim();
            if name.starts_with('{') || before.ends_with('$') {
                Some("a placeholder has one pair of braces and no $, as in {subject}; extra braces or a $ are matched \
                      as literal text".into())
            } else if let Some(claim) = name.strip_prefix("claim:") {
                let text = format!("the claim name {claim:?} contains spaces; write {{claim:{}}}", claim.trim());
                (claim != claim.trim()).then_some(text)
            } else {
                (name != "subject").then(|| {
                    format!(
                        "{{{name}}} is text, not a placeholder; write {{subject}} for the caller's name, or {{claim:{word}}} \
                         for a claim"
                    )
                })
            }
        })
    }
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse::<ActorRef>().map(|_| Self(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slash_in_a_channel_or_a_claim_does_not_start_the_key() {
        let cases = [
            ("Cart/a/b", ("Cart", "a/b")),
            ("Cart", ("Cart", "")),
            ("#users/{subject}", ("#users/{subject}", "")),
            ("Cart/{claim:https://x/id}", ("Cart", "{claim:https://x/id}")),
            ("{claim:https://x/type}/1", ("{claim:https://x/type}", "1")),
        ];
        for (text, parts) in cases {
            let scope: Scope = text.parse().expect(text);
            assert_eq!((scope.parts(false), scope.placeholder_warning()), (parts, None));
        }
        assert_eq!(Scope("#a/b".into()).parts(true), ("#a", "b"));
    }

    #[test]
    fn a_mistyped_placeholder_gets_a_warning_with_the_right_form() {
        let cases = [
            ("Cart/{sub}", "{claim:sub}"),
            ("Cart/{claims:org}", "{claim:org}"),
            ("Cart/{claim: org}", "write {claim:org}"),
            ("Cart/${subject}", "no $"),
            ("Cart/{{subject}}", "one pair of braces"),
        ];
        for (text, advice) in cases {
            let warning = Scope(text.into()).placeholder_warning().expect(text);
            assert!(warning.contains(advice), "{text}: {warning}");
        }
    }
}
