//! Generates `XDef` for a workflow: its signals and its type.

use super::{
    ServiceGenerator,
    definition::{comments, literal},
    names,
    scope::Scope,
    source,
};
use crate::{
    lang::OutputFile,
    model::{File, Model, Workflow},
    printer::{CommentStyle, Printer},
};

pub(super) fn file(model: &Model, file: &File, workflow: &Workflow<'_>) -> OutputFile {
    let unit =
        ServiceGenerator { model, file, service: workflow.service, settings: workflow.settings };
    let class = unit.class("Def");
    let mut scope = Scope::new(model, file);
    let mut printer = Printer::new("  ");
    unit.document_class(&mut printer, "The workflow and its signals, shared by hosts and callers.");
    unit.suppress(&mut scope, &mut printer);
    printer.block(format!("public final class {class} {{"), "}", |printer| {
        for method in &workflow.signals {
            let signal = scope.sdk("Signal");
            let value = scope.message(&method.input);
            let constant = names::constant(&method.name);
            printer.doc(CommentStyle::JavaDoc, &method.comments, None);
            printer.line(format!("public static final {signal}<{value}> {constant} ="));
            printer.line(format!("    {signal}.of({}, {value}.class);", literal(&method.name)));
            printer.blank();
        }
        print_type(&unit, workflow, &mut scope, printer);
        printer.blank().line(format!("private {class}() {{}}"));
    });
    source(file, &class, &scope, &printer)
}

fn print_type(
    unit: &ServiceGenerator<'_>,
    workflow: &Workflow<'_>,
    scope: &mut Scope<'_>,
    printer: &mut Printer,
) {
    let Workflow { service, settings, run, retention_ms, signals, .. } = workflow;
    let class = scope.sdk("WorkflowType");
    let input = scope.message(&run.input);
    let result = scope.message(&run.output);
    let outer = scope.class(&unit.file.java.package, &names::outer_class(unit.file));
    let signals: Vec<_> = signals.iter().map(|signal| names::constant(&signal.name)).collect();
    let mut steps = vec![format!(".withSignals({})", signals.join(", "))];
    if *retention_ms != 0 {
        let duration = scope.class("java.time", "Duration");
        steps.push(format!(".withRetention({duration}.ofMillis({retention_ms}L))"));
    }
    steps.extend(comments(unit, "withComments"));
    steps.push(format!(
        ".withService({outer}.getDescriptor().findServiceByName({}));",
        literal(&service.name)
    ));
    let name = literal(&settings.type_name);
    printer.line("/** The workflow. A host adds the function with {@code define}. */");
    printer.line(format!("public static final {class}<{input}, {result}> TYPE ="));
    printer.line(format!("    {class}.of({name}, {input}.class, {result}.class)"));
    printer.lines(steps.iter().map(|step| format!("        {step}")));
}
