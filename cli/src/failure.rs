//! The error type of commands: a message, whether a retry is safe, advice for the user, and an exit code.

mod codes;

use std::{collections::BTreeMap, io, time::Duration};

use serde::Serialize;
use tonic::{Code, Status};
use tonic_types::{ErrorDetail, StatusExt as _};

use self::codes::{advice_for, code_name, exit_of};
use crate::output::{self, API_VERSION, Document, Format, escape::visible_json};

/// The domain that identifies Callboard's own `google.rpc.ErrorInfo` details.
const ERROR_DOMAIN: &str = "callboard.io";

/// The exit codes of the process. The numbers are a stable interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// A failure that no other code covers.
    Other = 1,
    /// The command line is invalid.
    Usage = 2,
    /// No such system, type, actor, action or state.
    NotFound = 3,
    /// The server is unreachable or temporarily cannot serve the call.
    Unavailable = 4,
    /// The call's deadline expired.
    Deadline = 5,
    /// A conflict or a failed precondition.
    Conflict = 6,
    /// Authentication failed or permission was denied.
    Denied = 7,
    /// The actor's own code returned an error.
    Actor = 8,
    /// Interrupted by the user.
    Interrupted = 130,
}

/// Whether the command can be retried safely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Retry {
    /// A retry would fail the same way.
    Never,
    /// The call was not run.
    Safe,
    /// The call may have run; only the same request id makes a retry safe.
    SameId,
}

/// A failed command.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Failure {
    exit: Exit,
    code: String,
    reason: String,
    message: String,
    retry: Retry,
    retry_after: Option<Duration>,
    advice: Option<String>,
    metadata: BTreeMap<String, String>,
    /// True if the reader closed stdout, as in `callboard … | head`. The command then exits successfully.
    closed_pipe: bool,
    has_own_lines: bool,
    /// Lines that show the place of the error in the input. JSON output leaves them out.
    excerpt: Vec<String>,
}

// === impl Failure ===

impl Failure {
    /// Creates a failure that the client detected itself.
    pub(crate) fn new(exit: Exit, reason: &str, message: impl Into<String>) -> Self {
        let code = match exit {
            Exit::Usage => Code::InvalidArgument,
            Exit::NotFound => Code::NotFound,
            Exit::Unavailable => Code::Unavailable,
            Exit::Deadline => Code::DeadlineExceeded,
            Exit::Conflict => Code::FailedPrecondition,
            Exit::Denied => Code::PermissionDenied,
            Exit::Interrupted => Code::Cancelled,
            Exit::Other | Exit::Actor => Code::Unknown,
        };
        Self {
            exit,
            code: code_name(code).into(),
            reason: reason.into(),
            message: message.into(),
            retry: Retry::Never,
            retry_after: None,
            advice: None,
            metadata: BTreeMap::new(),
            closed_pipe: false,
            has_own_lines: false,
            excerpt: Vec::new(),
        }
    }

    /// Creates a usage error for invalid arguments that clap cannot detect.
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, "USAGE", message)
    }

    /// Sets whether the command can be retried.
    pub(crate) fn retry(mut self, retry: Retry) -> Self {
        self.retry = retry;
        self
    }

    /// Prints the lines of the message without a margin, so that editors find `FILE:LINE` at their start.
    pub(crate) fn with_own_lines(mut self) -> Self {
        self.has_own_lines = true;
        self
    }

    /// Prefixes the message with the position in the input at which the command failed.
    pub(crate) fn at(mut self, place: &str) -> Self {
        self.message = format!("{place}: {}", self.message);
        self
    }

    /// Sets the lines that show the place of the error.
    pub(crate) fn with_excerpt(mut self, excerpt: Vec<String>) -> Self {
        self.excerpt = excerpt;
        self
    }

    /// Sets the "what to do" advice.
    pub(crate) fn advice(mut self, advice: impl Into<String>) -> Self {
        self.advice = Some(advice.into());
        self
    }

    /// Appends to the "what to do" advice.
    pub(crate) fn advice_also(mut self, advice: &str) -> Self {
        self.advice = Some(match self.advice.take() {
            Some(first) => format!("{first}; {advice}"),
            None => advice.to_owned(),
        });
        self
    }

    /// Returns true if the call may have run, so that a retry must use the same request id.
    pub(crate) fn needs_same_id(&self) -> bool {
        self.retry == Retry::SameId
    }

    /// Returns true if a later attempt may succeed.
    pub(crate) fn is_retryable(&self) -> bool {
        self.retry != Retry::Never
    }

    /// Returns the exit code.
    pub(crate) fn exit(&self) -> Exit {
        self.exit
    }

    /// Returns the stable error reason, such as `NO_HOST`.
    pub(crate) fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns a value from the metadata of the server's error.
    pub(crate) fn metadata_value(&self, name: &str) -> Option<&str> {
        self.metadata.get(name).map(String::as_str)
    }

    /// Returns true if the node does not have the method, because it runs an older release.
    pub(crate) fn is_unimplemented(&self) -> bool {
        self.code == code_name(Code::Unimplemented)
    }

    /// Returns true if the reader closed stdout.
    pub(crate) fn is_closed_pipe(&self) -> bool {
        self.closed_pipe
    }

    /// Writes the failure to stderr, as one line of JSON if the output format is JSON and as text otherwise.
    pub(crate) fn report(&self, format: Format, color: bool) {
        match format {
            Format::Table | Format::Name => output::print_stderr_escaped(&self.text(color)),
            Format::Json | Format::Jsonl => {
                output::print_stderr_escaped(&visible_json(&self.json()));
            }
        }
    }

    fn text(&self, color: bool) -> String {
        let label = if color { "\u{1b}[1;31merror:\u{1b}[0m" } else { "error:" };
        // An error may contain any text that a caller sent. Start each continuation line with a margin, so that such
        // text cannot be mistaken for the CLI's own output.
        let line_break = if self.has_own_lines { "\n" } else { "\n  | " };
        let lines = self.message.lines().map(|line| output::visible(&line.replace('\t', "    ")));
        let mut text = format!("{label} {}", lines.collect::<Vec<_>>().join(line_break));
        if !self.reason.is_empty() && self.exit != Exit::Usage {
            // Client-side failures without a gRPC code have the code "UNKNOWN", which is not worth printing.
            let code = if self.code == "UNKNOWN" { "" } else { &self.code };
            text.push_str(&format!(
                " [{}]",
                output::visible(format!("{code} {}", self.reason).trim())
            ));
        }
        for line in &self.excerpt {
            text.push_str(&format!("\n  | {}", output::visible(line)));
        }
        match self.retry {
            Retry::Never => {}
            Retry::Safe if self.exit == Exit::Actor => {
                text.push_str("\n  retry: safe, the turn was not committed");
            }
            Retry::Safe => text.push_str("\n  retry: safe, the call was not run"),
            Retry::SameId => {
                text.push_str(
                    "\n  retry: safe only with the same request id, the call may have run",
                );
            }
        }
        if let Some(after) = self.retry_after {
            text.push_str(&format!(" (wait {})", humantime::format_duration(after)));
        }
        if let Some(advice) = &self.advice {
            text.push_str(&format!("\n  what to do: {}", output::visible(advice)));
        }
        text
    }

    fn json(&self) -> String {
        let report = Report {
            exit_code: self.exit as u8,
            code: &self.code,
            reason: &self.reason,
            message: &self.message,
            retry: self.retry,
            retry_after_ms: self.retry_after.map(|after| after.as_millis()),
            from_actor: self.exit == Exit::Actor,
            what_to_do: self.advice.as_deref(),
            metadata: &self.metadata,
        };
        let document = Document { api_version: API_VERSION, kind: "Error", value: &report };
        serde_json::to_string(&document).unwrap_or_else(|_| self.message.clone())
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report<'a> {
    exit_code: u8,
    code: &'a str,
    reason: &'a str,
    message: &'a str,
    retry: Retry,
    retry_after_ms: Option<u128>,
    from_actor: bool,
    what_to_do: Option<&'a str>,
    metadata: &'a BTreeMap<String, String>,
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        // A status has a source only if this client created it, which happens when the connection breaks during the
        // call.
        let broken = std::error::Error::source(&status).is_some();
        let code = if broken { Code::Unavailable } else { status.code() };
        let details = status.get_error_details_vec();
        // The actor's own code may also attach an ErrorInfo, so select Callboard's by its domain.
        let info = details.iter().find_map(|detail| match detail {
            ErrorDetail::ErrorInfo(info) if info.domain == ERROR_DOMAIN => Some(info),
            _ => None,
        });
        let retry_after = details.iter().find_map(|detail| match detail {
            ErrorDetail::RetryInfo(info) => info.retry_delay.filter(|delay| !delay.is_zero()),
            _ => None,
        });
        let fact = |name: &str| info.and_then(|info| info.metadata.get(name)).map(String::as_str);
        let from_actor = fact("from_actor") == Some("true");
        let retry = match fact("retry") {
            Some("RETRY_SAFE") => Retry::Safe,
            Some("RETRY_SAME_ID") => Retry::SameId,
            Some(_) => Retry::Never,
            // The error came from a proxy or the transport, not from Callboard, so the call may have run.
            None if code == Code::Unavailable => Retry::SameId,
            None => Retry::Never,
        };
        let reason = info.map(|info| info.reason.clone()).unwrap_or_default();
        let mut metadata: BTreeMap<_, _> =
            info.into_iter().flat_map(|info| info.metadata.clone()).collect();
        // These two values are reported in separate fields.
        metadata.remove("retry");
        metadata.remove("from_actor");
        Self {
            exit: exit_of(code, from_actor),
            code: code_name(code).into(),
            advice: advice_for(&reason).map(Into::into),
            reason,
            message: if broken {
                format!("the connection broke before the reply arrived: {}", status.message())
            } else if code == Code::Unimplemented && status.message().is_empty() {
                "the node does not support this request: it runs an older version of callboard"
                    .to_owned()
            } else {
                status.message().to_owned()
            },
            retry,
            retry_after,
            metadata,
            closed_pipe: false,
            has_own_lines: false,
            excerpt: Vec::new(),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let closed_pipe = error.kind() == io::ErrorKind::BrokenPipe;
        Self { closed_pipe, ..Self::new(Exit::Other, "IO", error.to_string()) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic_types::ErrorDetails;

    use super::*;

    fn refused(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Failure {
        let metadata: HashMap<String, String> =
            metadata.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let mut details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, metadata);
        details.set_retry_info(Some(Duration::from_millis(200)));
        Status::with_error_details(code, "no host of type Counter is connected", details).into()
    }

    #[test]
    fn every_kind_of_refusal_has_its_exit_code() {
        let expected = [
            (Code::NotFound, 3),
            (Code::Unavailable, 4),
            (Code::ResourceExhausted, 4),
            (Code::DeadlineExceeded, 5),
            (Code::FailedPrecondition, 6),
            (Code::Aborted, 6),
            (Code::Unauthenticated, 7),
            (Code::PermissionDenied, 7),
            (Code::Internal, 1),
        ];
        for (code, exit) in expected {
            assert_eq!(Failure::from(Status::new(code, "")).exit() as u8, exit, "{code:?}");
        }
    }

    #[test]
    fn an_error_of_the_actors_own_code_is_exit_code_8_whatever_its_grpc_code() {
        let failure = refused(Code::NotFound, "NO_SUCH_ACCOUNT", &[("from_actor", "true")]);
        assert_eq!(failure.exit(), Exit::Actor);
    }

    #[test]
    fn text_output_shows_the_error_its_retry_hint_and_advice() {
        let failure = refused(Code::Unavailable, "NO_HOST", &[("retry", "RETRY_SAFE")]);
        insta::assert_snapshot!(failure.text(false), @"
        error: no host of type Counter is connected [UNAVAILABLE NO_HOST]
          retry: safe, the call was not run (wait 200ms)
          what to do: start a host for the type; `callboard hosts list` shows the connected hosts
        ");
    }

    #[test]
    fn scripts_read_the_same_facts_as_one_json_line() {
        let failure = refused(
            Code::Unknown,
            "OUTCOME_UNKNOWN",
            &[("retry", "RETRY_SAME_ID"), ("limit", "8")],
        );
        insta::assert_snapshot!(failure.json(), @r#"
        {"apiVersion":"callboard.io/cli/v1","kind":"Error","exitCode":1,"code":"UNKNOWN","reason":"OUTCOME_UNKNOWN","message":"no host of type Counter is connected","retry":"same_id","retryAfterMs":200,"fromActor":false,"whatToDo":null,"metadata":{"limit":"8"}}
        "#);
    }

    #[test]
    fn details_of_another_domain_are_not_taken_for_ours() {
        let details = ErrorDetails::with_error_info("X", "example.com", HashMap::new());
        let failure = Failure::from(Status::with_error_details(Code::Internal, "m", details));
        assert_eq!(failure.reason, "");
    }
}
