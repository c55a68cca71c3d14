//! The Go back end.

use super::{Language, Options, OutputFile};
use crate::{error::Error, model::Model, names};

/// The Go back end.
#[derive(Debug, Clone, Copy)]
pub struct Go;

impl Language for Go {
    fn name(&self) -> &'static str {
        "go"
    }

    fn action_name(&self, rpc: &str) -> String {
        names::pascal(rpc)
    }

    fn reserved_action_names(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    fn field_name(&self, field: &str) -> String {
        field.to_owned()
    }

    fn type_name(&self, outer: &[String], name: &str) -> String {
        outer.iter().map(String::as_str).chain([name]).collect::<Vec<_>>().join(".")
    }

    fn service_names(&self, _service: &str) -> Vec<String> {
        Vec::new()
    }

    fn generate(&self, _model: &Model, _options: &Options) -> Result<Vec<OutputFile>, Error> {
        Err(Error::Usage("code generation for go is not implemented".to_owned()))
    }
}
