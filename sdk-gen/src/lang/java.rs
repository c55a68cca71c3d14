//! The Java back end. Generates clients, actor classes and definitions that use protoc's message classes.
//!
//! Each class has its own file, as Java requires. Because protoc generates the messages, the `messages` layer contains
//! only the gRPC method descriptors of services, which the SDK is built on.

mod actor;
mod client;
mod definition;
mod methods;
mod names;
mod queries;
mod scope;
mod workflow;

use super::{Language, Options, OutputFile, header};
use crate::{
    error::{Diagnostic, Error},
    model::{ActorSettings, File, Method, Model, Service, ServiceKind},
    printer::Printer,
};
use scope::Scope;

/// The suffixes that are appended to an actor service's name to form its class names.
const SUFFIXES: [&str; 4] = ["Client", "Ref", "Actor", "Def"];

/// The Java back end.
#[derive(Debug, Clone, Copy)]
pub struct Java;

impl Language for Java {
    fn name(&self) -> &'static str {
        "java"
    }

    fn action_name(&self, rpc: &str) -> String {
        names::method(rpc)
    }

    fn reserved_action_names(&self) -> &'static [(&'static str, &'static str)] {
        // No names are reserved. The methods of the base classes have no parameters, and an action always has one. An
        // action with the same name is therefore just an overload.
        &[]
    }

    fn field_name(&self, field: &str) -> String {
        crate::names::proto_camel(field)
    }

    fn field_constant(&self, field: &str) -> Option<String> {
        // protoc's message class declares this constant, and does not compile if two fields share it.
        Some(format!("{}_FIELD_NUMBER", field.to_uppercase()))
    }

    fn type_name(&self, outer: &[String], name: &str) -> String {
        outer.iter().map(String::as_str).chain([name]).collect::<Vec<_>>().join(".")
    }

    fn service_names(&self, service: &str) -> Vec<String> {
        SUFFIXES.map(|suffix| format!("{service}{suffix}")).to_vec()
    }

    fn generate(&self, model: &Model, options: &Options) -> Result<Vec<OutputFile>, Error> {
        let mut files = Vec::new();
        let mut diagnostics = Vec::new();
        for file in model.targets() {
            if options.layer.has_actors() {
                files.extend(file.workflows().map(|it| workflow::file(model, file, &it)));
            }
            for service in &file.services {
                if let ServiceKind::Actor(settings) = &service.kind
                    && settings.run_retention_ms.is_none()
                    && options.layer.has_actors()
                {
                    check_async_names(&service.methods, &mut diagnostics);
                    check_async_names(&service.queries, &mut diagnostics);
                    files.extend(ServiceGenerator { model, file, service, settings }.files());
                }
                if options.layer.has_messages() {
                    files.extend(methods::file(model, file, service));
                }
            }
        }
        Error::from_diagnostics(diagnostics)?;
        Ok(files)
    }
}

/// Reports rpcs that collide with the async method of another rpc. For example, the rpcs `Add` and `AddAsync` both
/// produce a method `addAsync`, which is an error if they have the same request type.
fn check_async_names(methods: &[Method], diagnostics: &mut Vec<Diagnostic>) {
    for method in methods {
        let clash = methods.iter().find(|other| {
            names::method(&other.name) == format!("{}Async", names::method(&method.name))
                && other.input == method.input
        });
        if let Some(other) = clash {
            diagnostics.push(Diagnostic::new(
                &other.position,
                format!(
                    "rpc {} and the async variant of rpc {} would both be called {}({}) in java",
                    other.name,
                    method.name,
                    names::method(&other.name),
                    other.input
                ),
                "rename one of them, or give them different request types",
            ));
        }
    }
}

/// An actor service with the context needed to generate its Java classes.
#[derive(Debug, Clone, Copy)]
struct ServiceGenerator<'a> {
    model: &'a Model,
    file: &'a File,
    service: &'a Service,
    settings: &'a ActorSettings,
}

impl ServiceGenerator<'_> {
    fn files(&self) -> Vec<OutputFile> {
        let mut files = vec![
            self.output("Actor", actor::print),
            self.output("Def", definition::print),
            self.output("Client", client::print_client),
            self.output("Ref", client::print_ref),
        ];
        files.extend(queries::file(self));
        files
    }

    fn output(
        &self,
        suffix: &str,
        body: fn(&ServiceGenerator<'_>, &mut Scope<'_>, &mut Printer),
    ) -> OutputFile {
        let mut scope = Scope::new(self.model, self.file);
        let mut printer = Printer::new("  ");
        body(self, &mut scope, &mut printer);
        source(self.file, &self.class(suffix), &scope, &printer)
    }

    fn class(&self, suffix: &str) -> String {
        format!("{}{suffix}", self.service.name)
    }

    /// Prints an annotation that suppresses deprecation warnings, if the service uses a deprecated message.
    fn suppress(&self, scope: &mut Scope<'_>, printer: &mut Printer) {
        let state = self.settings.state_type.iter();
        let deprecated = state
            .chain(self.service.all_methods().flat_map(|m| [&m.input, &m.output]))
            .any(|name| names::is_deprecated(self.model, name));
        if deprecated {
            let annotation = scope.lang("SuppressWarnings");
            printer.line(format!("@{annotation}(\"deprecation\")"));
        }
    }

    /// Returns the state's class name, or a type variable if the proto declares no state type.
    fn state(&self, scope: &mut Scope<'_>) -> String {
        match &self.settings.state_type {
            Some(name) => scope.message(name),
            None => scope.unused_name("S"),
        }
    }

    /// Prints the Javadoc for an action or query, followed by the lines in `more`.
    fn document(&self, method: &Method, printer: &mut Printer, more: &[&str]) {
        let mut lines = method.comments.lines();
        if lines.is_empty() {
            let is_query = self.service.queries.iter().any(|query| query.name == method.name);
            lines.push(format!("{} {}.", if is_query { "Query" } else { "Action" }, method.name));
        }
        if method.deprecated {
            lines.extend([String::new(), "Deprecated in the proto file.".to_owned()]);
        }
        if !more.is_empty() {
            lines.push(String::new());
            lines.extend(more.iter().map(|line| (*line).to_owned()));
        }
        printer.comment(crate::printer::CommentStyle::JavaDoc, &lines);
    }

    /// Prints the Javadoc for a class.
    fn document_class(&self, printer: &mut Printer, what: &str) {
        let mut lines = self.service.comments.lines();
        if !lines.is_empty() {
            lines.push(String::new());
        }
        lines.push(what.to_owned());
        printer.comment(crate::printer::CommentStyle::JavaDoc, &lines);
    }
}

/// Wraps a class in a source file with header, package and imports.
fn source(file: &File, class: &str, scope: &Scope<'_>, body: &Printer) -> OutputFile {
    let package = &file.java.package;
    let mut printer = Printer::new("  ");
    printer.lines(header(&file.path).map(|line| format!("// {line}")));
    printer.blank();
    if !package.is_empty() {
        printer.line(format!("package {package};")).blank();
    }
    printer.lines(scope.imports()).blank().append(body);
    let folder = package.replace('.', "/");
    let path =
        if folder.is_empty() { format!("{class}.java") } else { format!("{folder}/{class}.java") };
    OutputFile { path, content: printer.finish() }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::PathBuf};

    use super::*;
    use crate::frontend::sources;

    fn generate(body: &str) -> Result<Vec<OutputFile>, Error> {
        let folder = tempfile::tempdir().expect("a folder");
        let text = format!(
            "syntax = \"proto3\"; package t; import \"callboard/options/v1/options.proto\";\n{body}"
        );
        fs::write(folder.path().join("t.proto"), text).expect("writable");
        let model = sources::compile(&[PathBuf::from("t.proto")], &[folder.path().to_owned()])?;
        crate::generate(&model, &Java, &Options::default())
    }

    #[test]
    fn a_future_and_an_action_of_the_same_signature_are_refused_with_their_place() {
        let body = "message M {} message N {}
service A { option (callboard.options.v1.actor) = {};
  rpc Add(M) returns (M);
  rpc AddAsync(M) returns (M);
}";
        let error = generate(body).expect_err("must be refused").to_string();
        assert!(error.starts_with("t.proto:5:3: rpc AddAsync"), "{error}");
        assert!(generate(&body.replace("AddAsync(M)", "AddAsync(N)")).is_ok());
    }

    #[test]
    fn a_message_that_has_the_name_of_the_class_of_methods_keeps_it() {
        let body = "option java_multiple_files = true; message PaymentMethods {}
service Payment { option (callboard.options.v1.actor) = {};
  rpc Put(PaymentMethods) returns (PaymentMethods);
}";
        let files = generate(body).expect("no fault");
        assert!(files.iter().any(|file| file.path == "t/PaymentMethods_.java"));
    }

    #[test]
    fn a_message_that_has_the_name_of_the_type_variable_keeps_it() {
        let body = "option java_multiple_files = true; message S {}
service A { option (callboard.options.v1.actor) = {};
  rpc Put(S) returns (S);
}";
        let files = generate(body).expect("no fault");
        let actor = files.iter().find(|file| file.path == "t/AActor.java");
        let text = &actor.expect("an actor class").content;
        assert!(text.contains("class AActor<S_> implements Actor<S_>"), "{text}");
        assert!(text.contains("Context<S_> context, S request"), "{text}");
    }
}
