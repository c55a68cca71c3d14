//! The values of parameters, including those that the node binds.

use std::collections::BTreeMap;

use callboard_types::{
    CallError, ErrorKind,
    access::{ANONYMOUS, Claim, Principal},
};

use crate::{error::Result, json, value::Value};

pub(crate) const NOW: &str = "now";
const PRINCIPAL: &str = "principal";
const SUBJECT: &str = "subject";
const CLAIM: &str = "claim.";

pub(crate) type Parameters = BTreeMap<String, Parameter>;

#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    /// The value or the list's elements, without nulls.
    pub values: Vec<Value>,
    pub is_list: bool,
    /// The result of `IS NULL`. A protobuf field without presence is null when it has its default value.
    pub is_null: bool,
    /// True for text that may stand for a number or a boolean, as in a URL.
    pub is_untyped: bool,
}

pub(crate) fn is_from_caller(name: &str) -> bool {
    matches!(name, PRINCIPAL | SUBJECT) || name.starts_with(CLAIM)
}

pub(crate) fn is_bound_by_node(name: &str) -> bool {
    name == NOW || is_from_caller(name)
}

impl Parameter {
    pub(crate) fn single(value: Value) -> Self {
        Self { is_list: false, is_null: value == Value::Null, ..Self::list([value]) }
    }

    pub(crate) fn list(values: impl IntoIterator<Item = Value>) -> Self {
        let values = values.into_iter().filter(|it| *it != Value::Null).collect();
        Self { values, is_list: true, is_null: false, is_untyped: false }
    }

    pub(crate) fn time(millis: i64) -> Self {
        Self::single(Value::Time(i128::from(millis) * 1_000_000))
    }

    pub(crate) fn from_json(text: &str, is_untyped: bool) -> Self {
        let parameter = match text.starts_with('[').then(|| json::elements(text)).flatten() {
            Some(elements) => Self::list(elements.map(Value::from_json)),
            None => Self::single(Value::from_json(text)),
        };
        Self { is_untyped, ..parameter }
    }

    /// Returns the caller's value for a parameter. A missing value is an error, because null could widen the result.
    pub(crate) fn from_caller(name: &str, caller: Option<&Principal>) -> Result<Self> {
        let Some(caller) = caller.filter(|it| it.name != ANONYMOUS) else {
            let message = format!(
                "the query uses :{name}, but the call has no authenticated caller; enable authentication and send \
                 credentials"
            );
            return Err(CallError::new(ErrorKind::Unauthenticated, message));
        };
        let text =
            |text: &str| (!text.is_empty()).then(|| Self::single(Value::Text(text.to_owned())));
        let texts = |texts: &[String]| {
            Self::list(texts.iter().filter(|it| !it.is_empty()).cloned().map(Value::Text))
        };
        let parameter = match name.strip_prefix(CLAIM).map(|claim| caller.claims.get(claim)) {
            None if name == PRINCIPAL => text(&caller.name),
            // The subject is the principal's name without the prefix that names its kind.
            None => caller.name.split_once(':').and_then(|it| text(it.1)),
            Some(Some(Claim::Text(value))) => text(value),
            Some(Some(Claim::Texts(values))) => Some(texts(values)),
            Some(Some(Claim::Integers(values))) => {
                Some(Self { is_untyped: true, is_list: values.len() != 1, ..texts(values) })
            }
            Some(_) => None,
        };
        parameter.ok_or_else(|| {
            let message = format!(
                "the query uses :{name}, but the caller {:?} has no such value; call it with the token of a user who has one",
                caller.name
            );
            CallError::new(ErrorKind::PermissionDenied, message)
        })
    }
}
