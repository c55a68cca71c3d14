//! Generates `XActor`, the base class that an actor implementation extends.

use super::{ServiceGenerator, names, scope::Scope};
use crate::printer::{CommentStyle, Printer};

pub(super) fn print(unit: &ServiceGenerator<'_>, scope: &mut Scope<'_>, printer: &mut Printer) {
    let class = unit.class("Actor");
    let def = unit.class("Def");
    let state = unit.state(scope);
    let actor = scope.sdk("Actor");
    let generic = unit.settings.state_type.is_none();
    let parameters = if generic { format!("<{state}>") } else { String::new() };
    unit.document_class(
        printer,
        "Extend this class, and register your subclass's constructor with a host.",
    );
    unit.suppress(scope, printer);
    let open = format!("public abstract class {class}{parameters} implements {actor}<{state}> {{");
    printer.block(open, "}", |printer| {
        if generic {
            constructor(&class, &state, scope, printer);
        }
        initial(generic, &state, printer);
        for method in &unit.service.methods {
            printer.blank();
            unit.document(method, printer, &[]);
            let context = scope.sdk(if method.is_read_only() { "ReadContext" } else { "Context" });
            let shape = scope.sdk(if method.server_streaming { "Emitter" } else { "Reply" });
            let exception = scope.lang("Exception");
            let answer = format!("{shape}<{}>", scope.message(&method.output));
            let (result, more) = match method.server_streaming {
                true => ("void".to_owned(), format!(", {answer} emitter")),
                false => (answer, String::new()),
            };
            printer.line(format!("protected abstract {result} {}(", names::method(&method.name)));
            printer.line(format!(
                "    {context}<{state}> context, {input} request{more}) throws {exception};",
                input = scope.message(&method.input),
            ));
        }
        printer.blank();
        definition(generic, &class, &def, &state, scope, printer);
    });
}

fn constructor(class: &str, state: &str, scope: &mut Scope<'_>, printer: &mut Printer) {
    let type_class = scope.lang("Class");
    printer.line(format!("private final {type_class}<{state}> stateClass;")).blank();
    printer.comment(
        CommentStyle::JavaDoc,
        &["Stores the state as JSON, because the proto file declares no state type."],
    );
    let open = format!("protected {class}({type_class}<{state}> stateClass) {{");
    printer.block(open, "}", |printer| {
        printer.line("this.stateClass = stateClass;");
    });
    printer.blank();
}

fn initial(generic: bool, state: &str, printer: &mut Printer) {
    printer.comment(CommentStyle::JavaDoc, &["Returns the initial state of a new actor."]);
    if generic {
        printer.line(format!("protected abstract {state} initial();"));
        return;
    }
    printer.block(format!("protected {state} initial() {{"), "}", |printer| {
        printer.line(format!("return {state}.getDefaultInstance();"));
    });
}

fn definition(
    generic: bool,
    class: &str,
    def: &str,
    state: &str,
    scope: &mut Scope<'_>,
    printer: &mut Printer,
) {
    let definition = scope.sdk("ActorDefinition");
    let (over, owner, value) = if generic {
        (
            scope.lang("Override"),
            format!("{class}<{state}>"),
            format!("{def}.definition(stateClass)"),
        )
    } else {
        (scope.lang("Override"), class.to_owned(), format!("{def}.DEFINITION"))
    };
    printer.line(format!("@{over}"));
    let open = format!("public final {definition}<{owner}, {state}> definition() {{");
    printer.block(open, "}", |printer| {
        printer.line(format!("return {value};"));
    });
}
