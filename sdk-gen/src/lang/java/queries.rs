//! Generates `XQueries`, the class that callers use to query all actors of a type.

use super::{ServiceGenerator, client, names, scope::Scope, source};
use crate::{
    lang::OutputFile,
    model::Method,
    printer::{CommentStyle, Printer},
};

/// Returns the file for a service, or `None` if the service has no queries.
pub(super) fn file(unit: &ServiceGenerator<'_>) -> Option<OutputFile> {
    if unit.service.queries.is_empty() {
        return None;
    }
    let mut scope = Scope::new(unit.model, unit.file);
    let class = scope.declare(&unit.class("Queries"));
    let mut printer = Printer::new("  ");
    unit.document_class(
        &mut printer,
        "Queries all actors of the type, through a client or a turn's context.",
    );
    unit.suppress(&mut scope, &mut printer);
    printer.block(format!("public final class {class} {{"), "}", |printer| {
        let id = scope.sdk("ActorId");
        let def = unit.class("Def");
        printer.comment(CommentStyle::JavaDoc, &["A query has no actor key."]);
        printer.line(format!("private static final {id} TARGET = {id}.of({def}.TYPE);")).blank();
        client::print_factory(&class, &scope.sdk("Caller"), printer);
        for query in &unit.service.queries {
            calls(unit, query, &mut scope, printer);
        }
    });
    Some(source(unit.file, &class, &scope, &printer))
}

/// Prints the methods for a query: blocking and async, or live. Each has an overload with call options.
fn calls(
    unit: &ServiceGenerator<'_>,
    query: &Method,
    scope: &mut Scope<'_>,
    printer: &mut Printer,
) {
    let input = scope.message(&query.input);
    let output = scope.message(&query.output);
    let options = scope.sdk("CallOptions");
    let name = names::method(&query.name);
    let target = format!("TARGET, {}.{}", unit.class("Def"), names::constant(&query.name));
    let variants = if query.server_streaming {
        vec![(
            format!("{}<{output}> {name}", scope.sdk("ActionStream")),
            format!("streamQuery({target}, () -> request"),
            "Streams the result, and again after each change. The stream reconnects until it is closed.",
        )]
    } else {
        let future = scope.class("java.util.concurrent", "CompletableFuture");
        vec![
            (
                format!("{output} {name}"),
                format!("callQuery({target}, request"),
                "Runs the query and waits for one page.",
            ),
            (
                format!("{future}<{output}> {name}Async"),
                format!("callQueryAsync({target}, request"),
                "Runs the query and returns a future for one page.",
            ),
        ]
    };
    let overloads = [
        (String::new(), format!("{options}.DEFAULT")),
        (format!(", {options} options"), "options".to_owned()),
    ];
    for (declaration, call, what) in variants {
        for (parameter, argument) in &overloads {
            printer.blank();
            unit.document(query, printer, &[what]);
            if query.deprecated {
                printer.line(format!("@{}", scope.lang("Deprecated")));
            }
            let open = format!("public {declaration}({input} request{parameter}) {{");
            printer.block(open, "}", |printer| {
                printer.line(format!("return caller.{call}, {argument});"));
            });
        }
    }
}
