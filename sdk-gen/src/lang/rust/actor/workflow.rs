//! Prints the constants of a workflow, and the function that binds it to its code.

use super::{ALLOW, codec, doc, message_path, pascal, screaming};
use crate::{
    model::{File, Method, Model, Workflow},
    printer::Printer,
};

const SDK: &str = "::callboard::workflow";

pub(super) fn print(printer: &mut Printer, model: &Model, file: &File, workflow: &Workflow<'_>) {
    let Workflow { service, settings, run, signals, .. } = workflow;
    let name = pascal(&format!("{}_def", service.name));
    let path = |message: &str| message_path(model, &file.package, message);
    let types = format!("{}, {}", path(&run.input), path(&run.output));
    doc(printer, &service.comments);
    printer.lines([ALLOW, "#[derive(Clone, Copy, Debug)]"]);
    printer.line(format!("pub struct {name};")).blank().line(ALLOW);
    printer.block(format!("impl {name} {{"), "}", |printer| {
        let open =
            format!("pub const WORKFLOW: {SDK}::WorkflowRef<{types}> = {SDK}::WorkflowRef::new(");
        printer.block(open, ");", |printer| {
            printer.line(format!("{:?},", settings.type_name));
            printer.line(format!("{},\n{},", codec(&run.input), codec(&run.output)));
        });
        for signal in signals {
            let value = path(&signal.input);
            doc(printer.blank(), &signal.comments);
            printer
                .line(format!("pub const {}: {SDK}::Signal<'static, {value}> =", constant(signal)));
            printer.line(format!(
                "    {SDK}::Signal::new({:?}, {});",
                signal.name,
                codec(&signal.input)
            ));
        }
        let function = format!("impl for<'a> ::callboard::ActionFn<{SDK}::Workflow<'a>, {types}>");
        let open =
            format!("pub fn define(\n    function: {function},\n) -> {SDK}::WorkflowType {{");
        printer.blank().line("/// Returns the workflow with its function, to add to a host.");
        printer.block(open, "}", |printer| definition(printer, model, file, workflow));
    });
}

fn definition(printer: &mut Printer, model: &Model, file: &File, workflow: &Workflow<'_>) {
    let Workflow { service, settings, retention_ms, signals, .. } = workflow;
    let stem = file.stem().rsplit('/').next().unwrap_or_default();
    printer.block(format!("{SDK}::WorkflowType::new(Self::WORKFLOW, function)"), "", |printer| {
        printer.line(format!(".descriptors(include!({:?}))", format!("{stem}.descriptors.rs")));
        printer.lines(signals.iter().map(|it| format!(".signal(Self::{})", constant(it))));
        if *retention_ms != 0 {
            printer
                .line(format!(".retention(::core::time::Duration::from_millis({retention_ms}))"));
        }
        printer.block(".configure(|definition| {", "})", |printer| {
            printer.line(format!("definition.service = {:?}.into();", service.full_name));
            for (name, text) in model.actor_comments(service, settings) {
                printer
                    .line(format!("definition.comments.insert({name:?}.into(), {text:?}.into());"));
            }
        });
    });
}

fn constant(signal: &Method) -> String {
    let name = screaming(&signal.name);
    if name == "WORKFLOW" { name + "_" } else { name }
}
