//! Prints the reference, the signals and the constructor of a workflow.

use super::{
    actors::{Imports, quote},
    exported,
};
use crate::{
    error::Error,
    model::{Method, Model, Service, Workflow},
    printer::Printer,
};

/// Returns the package-level names that are generated for a workflow.
pub(super) fn declared_names(
    Workflow { service, signals, status, .. }: &Workflow<'_>,
) -> Vec<String> {
    let name = exported(&service.name);
    let signals = signals.iter().map(|signal| variable(service, signal));
    let status = status.map(|_| format!("{name}CustomStatus"));
    signals.chain(status).chain([format!("{name}Workflow"), format!("New{name}Type")]).collect()
}

fn variable(service: &Service, signal: &Method) -> String {
    format!("{}{}Signal", exported(&service.name), exported(&signal.name))
}

pub(super) fn print(
    model: &Model,
    workflow: &Workflow<'_>,
    imports: &mut Imports<'_>,
    out: &mut Printer,
) -> Result<(), Error> {
    let Workflow { service, settings, run, retention_ms, signals, status } = workflow;
    let name = exported(&service.name);
    let type_name = quote(&settings.type_name);
    let input = imports.message(&run.input)?;
    let result = imports.message(&run.output)?;
    let types = format!("[*{input}, *{result}]");
    out.blank().line(format!("// {name}Workflow starts runs and waits for their results."));
    out.line(format!("var {name}Workflow = callboard.NewWorkflow{types}({type_name})"));
    let mut arguments = vec!["run".to_owned()];
    for signal in signals {
        let variable = variable(service, signal);
        let value = imports.message(&signal.input)?;
        out.blank().line(format!("// {variable} sends or waits for the signal {}.", signal.name));
        out.line(format!(
            "var {variable} = callboard.NewSignal[*{value}]({type_name}, {})",
            quote(&signal.name)
        ));
        arguments.push(variable);
    }
    if let Some(status) = status {
        let value = imports.message(&status.output)?;
        out.blank()
            .line(format!("// {name}CustomStatus sets, reads and watches the custom status."));
        out.line(format!(
            "var {name}CustomStatus = callboard.NewCustomStatus[*{value}]({type_name})"
        ));
    }
    let function = format!("func(*callboard.Workflow, *{input}) (*{result}, error)");
    let open = format!("func New{name}Type(run {function}) *callboard.WorkflowType{types} {{");
    out.blank().line(format!("// New{name}Type returns the workflow to pass to a host."));
    out.block(open, "}", |out| {
        out.line(format!("t := {name}Workflow.Define({})", arguments.join(", ")));
        out.line(format!("t.Service = {}", quote(&service.full_name)));
        if *retention_ms != 0 {
            imports.add("time");
            out.line(format!("t.Retention = {retention_ms} * time.Millisecond"));
        }
        out.line("t.Comments = map[string]string{}");
        for (name, comment) in model.actor_comments(service, settings) {
            out.line(format!("t.Comments[{}] = {}", quote(&name), quote(&comment)));
        }
        out.line("return t");
    });
    Ok(())
}
