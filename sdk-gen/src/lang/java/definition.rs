//! Generates `XDef`, the constants used to register and call an actor type.

use super::{ServiceGenerator, names, scope::Scope};
use crate::{
    model::{ActorKind, Durability},
    printer::{CommentStyle, Printer},
};

pub(super) fn print(unit: &ServiceGenerator<'_>, scope: &mut Scope<'_>, printer: &mut Printer) {
    let class = unit.class("Def");
    unit.document_class(
        printer,
        "The actor type's names, actions and settings, shared by hosts and callers.",
    );
    unit.suppress(scope, printer);
    printer.block(format!("public final class {class} {{"), "}", |printer| {
        let string = scope.lang("String");
        printer.comment(CommentStyle::JavaDoc, &["The actor type's name."]);
        printer.line(format!(
            "public static final {string} TYPE = {};",
            literal(&unit.settings.type_name)
        ));
        printer.blank();
        printer.comment(CommentStyle::JavaDoc, &["The proto service's full name."]);
        printer.line(format!(
            "public static final {string} SERVICE = {};",
            literal(&unit.service.full_name)
        ));
        for method in unit.service.all_methods() {
            actions(unit, method, scope, printer);
        }
        printer.blank();
        definition(unit, scope, printer);
        printer.blank();
        printer.line(format!("private {class}() {{}}"));
    });
}

fn actions(
    unit: &ServiceGenerator<'_>,
    method: &crate::model::Method,
    scope: &mut Scope<'_>,
    printer: &mut Printer,
) {
    let action = scope.sdk("Action");
    let input = scope.message(&method.input);
    let output = scope.message(&method.output);
    printer.blank();
    unit.document(method, printer, &[]);
    printer.line(format!(
        "public static final {action}<{input}, {output}> {} =",
        names::constant(&method.name)
    ));
    printer.indent(|printer| {
        printer.indent(|printer| {
            printer.line(format!("{action}.protobuf("));
            printer.line(format!(
                "    {}, {input}.getDefaultInstance(), {output}.getDefaultInstance());",
                literal(&method.name)
            ));
        });
    });
}

fn definition(unit: &ServiceGenerator<'_>, scope: &mut Scope<'_>, printer: &mut Printer) {
    let actor = unit.class("Actor");
    let definition = scope.sdk("ActorDefinition");
    let codecs = scope.sdk("Codecs");
    let state = unit.state(scope);
    let steps = steps(unit, scope);
    if unit.settings.state_type.is_none() {
        let type_class = scope.lang("Class");
        printer.comment(
            CommentStyle::JavaDoc,
            &["Returns the actor type's definition for the given state class."],
        );
        let open = format!(
            "public static <{state}> {definition}<{actor}<{state}>, {state}> definition({type_class}<{state}> stateClass) {{"
        );
        printer.block(open, "}", |printer| {
            printer.line(format!(
                "return {definition}.<{actor}<{state}>, {state}>builder(TYPE, {codecs}.json(stateClass))"
            ));
            printer.lines(steps.iter().map(|step| format!("    {step}")));
        });
        return;
    }
    printer.comment(CommentStyle::JavaDoc, &["The actor type's definition."]);
    printer.line(format!("public static final {definition}<{actor}, {state}> DEFINITION ="));
    printer.line(format!("    {definition}.<{actor}, {state}>builder("));
    printer.line(format!("            TYPE, {codecs}.protobuf({state}.getDefaultInstance()))"));
    printer.lines(steps.iter().map(|step| format!("        {step}")));
}

/// Returns the builder calls for the definition. Settings that have the server's default value are omitted.
fn steps(unit: &ServiceGenerator<'_>, scope: &mut Scope<'_>) -> Vec<String> {
    let actor = unit.class("Actor");
    let file = scope.class(&unit.file.java.package, &names::outer_class(unit.file));
    let settings = unit.settings;
    let mut steps = vec![
        format!(".service(SERVICE, {file}.getDescriptor())"),
        format!(".initial({actor}::initial)"),
    ];
    if settings.kind == ActorKind::Named {
        steps.push(format!(".kind({}.NAMED)", scope.sdk("Kind")));
    }
    if settings.kind == ActorKind::Pooled {
        steps.push(format!(".pooled({}, {})", settings.pool_min, settings.pool_max));
    }
    let durability = match settings.durability {
        _ if settings.kind == ActorKind::Pooled => None,
        Durability::Durable => None,
        Durability::Snapshot => Some("SNAPSHOT"),
        Durability::Volatile => Some("VOLATILE"),
    };
    if let Some(name) = durability {
        steps.push(format!(".durability({}.{name})", scope.sdk("Durability")));
    }
    for (name, milliseconds) in [
        ("idleTimeout", settings.idle_timeout_ms),
        ("snapshotInterval", settings.snapshot_interval_ms),
        ("turnTimeout", settings.turn_timeout_ms),
    ] {
        if milliseconds != 0 {
            let duration = scope.class("java.time", "Duration");
            steps.push(format!(".{name}({duration}.ofMillis({milliseconds}L))"));
        }
    }
    for (name, number) in [("mailboxLimit", settings.mailbox_limit), ("shards", settings.shards)] {
        if number != 0 {
            steps.push(format!(".{name}({number})"));
        }
    }
    if settings.speculation_off {
        steps.push(".speculationOff(true)".to_owned());
    }
    for method in &unit.service.methods {
        let (unary, streaming) = if method.is_read_only() {
            ("readOnly", "readOnlyStreaming")
        } else if method.speculation_off {
            ("committedAction", "committedStreaming")
        } else {
            ("action", "streaming")
        };
        let add = if method.server_streaming { streaming } else { unary };
        steps.push(format!(
            ".{add}({}, {actor}::{})",
            names::constant(&method.name),
            names::method(&method.name)
        ));
    }
    steps.extend(comments(unit, "comments"));
    steps.push(".build();".to_owned());
    steps
}

/// Returns one builder call that passes all of the type's proto comments. One call per comment could produce a chain of
/// thousands of calls, which would overflow the Java compiler's stack.
pub(super) fn comments(unit: &ServiceGenerator<'_>, method: &str) -> Vec<String> {
    let comments = unit.model.actor_comments(unit.service, unit.settings);
    if comments.is_empty() {
        return Vec::new();
    }
    let entries = comments.iter().enumerate().map(|(index, (name, text))| {
        let end = if index + 1 == comments.len() { ')' } else { ',' };
        format!("    {}, {}{end}", literal(name), literal(text))
    });
    std::iter::once(format!(".{method}(")).chain(entries).collect()
}

/// Returns a Java string literal. Proto names are ASCII, but actor type names and comments can be any text.
pub(super) fn literal(text: &str) -> String {
    let mut result = String::from("\"");
    for unit in text.encode_utf16() {
        match char::from_u32(u32::from(unit)) {
            Some(c @ ('"' | '\\')) => {
                result.push('\\');
                result.push(c);
            }
            // Do not write line breaks as Unicode escapes. Java expands those before parsing, which would put a real
            // line break inside the literal.
            Some('\n') => result.push_str("\\n"),
            Some('\r') => result.push_str("\\r"),
            Some(c @ ' '..='~') => result.push(c),
            _ => result.push_str(&format!("\\u{unit:04x}")),
        }
    }
    result + "\""
}

#[cfg(test)]
mod tests {
    use super::literal;

    #[test]
    fn string_literals_are_ascii() {
        assert_eq!(literal("a\"b\\c"), r#""a\"b\\c""#);
        assert_eq!(literal("é𝄞"), r#""\u00e9\ud834\udd1e""#);
    }
}
