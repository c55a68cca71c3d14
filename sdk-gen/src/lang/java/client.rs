//! Generates `XClient` and `XRef`, the classes that callers use to call an actor.

use std::collections::BTreeSet;

use super::{ServiceGenerator, names, scope::Scope};
use crate::{
    model::{ActorKind, Method},
    printer::{CommentStyle, Printer},
};

pub(super) fn print_client(
    unit: &ServiceGenerator<'_>,
    scope: &mut Scope<'_>,
    printer: &mut Printer,
) {
    let class = unit.class("Client");
    let caller = scope.sdk("Caller");
    unit.document_class(
        printer,
        "Creates actor references for a caller: a client, a turn's context, or a test kit.",
    );
    unit.suppress(scope, printer);
    printer.block(format!("public final class {class} {{"), "}", |printer| {
        print_factory(&class, &caller, printer);
        references(unit, scope, printer);
    });
}

/// Prints the field that holds the caller, the constructor, and the method `of`.
pub(super) fn print_factory(class: &str, caller: &str, printer: &mut Printer) {
    printer.line(format!("private final {caller} caller;")).blank();
    printer.block(format!("private {class}({caller} caller) {{"), "}", |printer| {
        printer.line("this.caller = caller;");
    });
    printer.blank();
    printer.comment(
        CommentStyle::JavaDoc,
        &["Returns a client that makes its calls through the given caller."],
    );
    let open = format!("public static {class} of({caller} caller) {{");
    printer.block(open, "}", |printer| {
        printer.line(format!("return new {class}(caller);"));
    });
}

fn references(unit: &ServiceGenerator<'_>, scope: &mut Scope<'_>, printer: &mut Printer) {
    let reference = unit.class("Ref");
    let def = unit.class("Def");
    let string = scope.lang("String");
    let id = scope.sdk("ActorId");
    printer.blank();
    if unit.settings.kind == ActorKind::Named {
        printer.comment(
            CommentStyle::JavaDoc,
            &["Returns a reference to the only actor of this type."],
        );
        printer.block(format!("public {reference} ref() {{"), "}", |printer| {
            printer
                .line(format!("return new {reference}(caller, {id}.of({def}.TYPE, {def}.TYPE));"));
        });
        return;
    }
    if unit.settings.kind == ActorKind::Pooled {
        printer.comment(
            CommentStyle::JavaDoc,
            &["Returns a reference that calls any instance in the pool."],
        );
        printer.block(format!("public {reference} ref() {{"), "}", |printer| {
            printer.line(format!("return new {reference}(caller, {id}.of({def}.TYPE));"));
        });
        return;
    }
    printer.comment(CommentStyle::JavaDoc, &["Returns a reference to the actor with this key."]);
    let open = format!("public {reference} ref({string} key) {{");
    printer.block(open, "}", |printer| {
        printer.line(format!("return new {reference}(caller, {id}.of({def}.TYPE, key));"));
    });
    printer.blank();
    printer.comment(
        CommentStyle::JavaDoc,
        &["Returns a reference to the actor with this key in another system."],
    );
    let open = format!("public {reference} ref({string} system, {string} key) {{");
    printer.block(open, "}", |printer| {
        printer.line(format!("return new {reference}(caller, new {id}(system, {def}.TYPE, key));"));
    });
    let mut seen = BTreeSet::new();
    for method in &unit.service.methods {
        let field = unit.model.message(&method.input).and_then(|input| input.actor_id_field());
        let Some(field) = field.filter(|_| seen.insert(&method.input)) else {
            continue;
        };
        printer.blank();
        printer.comment(
            CommentStyle::JavaDoc,
            &["Returns a reference to the actor whose key is in the request."],
        );
        let input = scope.message(&method.input);
        let open = format!("public {reference} ref({input} request) {{");
        printer.block(open, "}", |printer| {
            printer.line(format!("return ref(request.{}());", names::getter(&field.name)));
        });
    }
}

pub(super) fn print_ref(unit: &ServiceGenerator<'_>, scope: &mut Scope<'_>, printer: &mut Printer) {
    let class = unit.class("Ref");
    let caller = scope.sdk("Caller");
    let id = scope.sdk("ActorId");
    let base = scope.sdk("ActorRef");
    unit.document_class(printer, "A reference for calling one actor.");
    unit.suppress(scope, printer);
    printer.block(format!("public final class {class} extends {base} {{"), "}", |printer| {
        printer.comment(CommentStyle::JavaDoc, &["Creates a reference to the actor with this id."]);
        printer.block(format!("public {class}({caller} caller, {id} id) {{"), "}", |printer| {
            printer.line("super(caller, id);");
        });
        for method in &unit.service.methods {
            calls(unit, method, scope, printer);
        }
    });
}

/// Prints the methods for an action: blocking and async, or streaming. Each has an overload with call options.
fn calls(
    unit: &ServiceGenerator<'_>,
    method: &Method,
    scope: &mut Scope<'_>,
    printer: &mut Printer,
) {
    let input = scope.message(&method.input);
    let output = scope.message(&method.output);
    let options = scope.sdk("CallOptions");
    let name = names::method(&method.name);
    let constant = names::constant(&method.name);
    let def = unit.class("Def");
    let deprecated = scope.lang("Deprecated");
    let variants = if method.server_streaming {
        let stream = format!("{}<{output}>", scope.sdk("ActionStream"));
        vec![(
            name,
            stream,
            "stream",
            "Returns the stream of messages. Closing it early cancels the action.",
        )]
    } else {
        let future = scope.class("java.util.concurrent", "CompletableFuture");
        vec![
            (name.clone(), output.clone(), "call", "Calls the action and waits for the reply."),
            (
                format!("{name}Async"),
                format!("{future}<{output}>"),
                "callAsync",
                "Calls the action and returns a future for the reply.",
            ),
        ]
    };
    for (name, result, call, what) in variants {
        for with_options in [false, true] {
            let (parameter, argument) = if with_options {
                (format!(", {options} options"), ", options")
            } else {
                (String::new(), "")
            };
            printer.blank();
            unit.document(method, printer, &[what]);
            if method.deprecated {
                printer.line(format!("@{deprecated}"));
            }
            let open = format!("public {result} {name}({input} request{parameter}) {{");
            printer.block(open, "}", |printer| {
                printer.line(format!(
                    "return caller().{call}(id(), {def}.{constant}, request{argument});"
                ));
            });
        }
    }
}
