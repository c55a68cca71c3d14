//! Prints the definition of a workflow, and the function that binds it to its code.

use super::{FileNames, SEPARATOR, Writer, quoted};
use crate::{
    model::{Service, Workflow},
    printer::{CommentStyle, Printer},
};

/// Returns the names that are declared for a workflow.
pub(super) fn names(Service { name, .. }: &Service) -> [String; 5] {
    [
        format!("{name}Spec"),
        format!("{name}Signals"),
        format!("{name}Def"),
        format!("{name}Workflow"),
        format!("define{name}"),
    ]
}

impl Writer<'_> {
    pub(super) fn workflow(&mut self, workflow: &Workflow<'_>) {
        let Workflow { service, run, .. } = workflow;
        let [spec, signals, def, handle, define] = names(service);
        self.spec(&spec, workflow);
        self.signals(&signals, workflow);
        let input = self.message_type(&run.input);
        let input_init = self.init_type(&run.input);
        let result = self.message_type(&run.output);
        let mut result_init = self.init_type(&run.output);
        if self.is_empty(&run.output) {
            result_init.push_str(" | void");
        }
        let mut types = format!("{input_init}, {result}, {signals}");
        let mut handle_types = format!("typeof {spec}.signals, {input_init}");
        if let Some(status) = workflow.status {
            types = format!("{types}, {}", self.message_type(&status.output));
            handle_types = format!("{handle_types}, {}", self.init_type(&status.output));
        }
        let types = format!("<{types}>");
        let declare = self.sdk("declareWorkflow");
        let [def_type, handle_type, hosted] =
            ["WorkflowDef", "Workflow", "HostedWorkflow"].map(|name| self.sdk_type(name));
        self.out
            .blank()
            .doc(
                CommentStyle::JsDoc,
                &service.comments,
                service.deprecated.then_some("@deprecated"),
            )
            .line(format!("export const {def}: {def_type}{types} = {declare}({spec});"))
            .blank()
            .line("/** The handle that the workflow's function receives. */")
            .line(format!("export type {handle} = {handle_type}<{handle_types}>;"))
            .blank()
            .line("/** Returns the workflow with its function, to pass to `serve`. */")
            .line(format!("export function {define}("))
            .line(format!("  run: (wf: {handle}, input: {input}) => Promise<{result_init}>,"))
            .line(format!("): {hosted}{types} {{\n  return {{ ...{def}, run }};\n}}"));
    }

    fn spec(&mut self, name: &str, workflow: &Workflow<'_>) {
        let Workflow { service, settings, run, retention_ms, signals, status } = workflow;
        let module = self.modules.messages(self.file, self.file);
        let symbol = &FileNames::of(self.file).services[&service.full_name];
        let mut out = Printer::new("  ");
        out.block(format!("const {name} = {{"), "};", |out| {
            out.line(format!("name: {},", quoted(&settings.type_name)));
            out.line(format!("service: {},", self.imports.value(&module, symbol, SEPARATOR)));
            out.line(format!("input: {},", self.schema(&run.input)));
            out.line(format!("result: {},", self.schema(&run.output)));
            out.lines(status.map(|it| format!("status: {},", self.schema(&it.output))));
            out.lines((*retention_ms != 0).then(|| format!("retention: {retention_ms},")));
            out.block("signals: {", "},", |out| {
                for signal in signals {
                    out.line(format!("{}: {},", signal.name, self.schema(&signal.input)));
                }
            });
            out.block("comments: {", "},", |out| {
                for (name, text) in self.model.actor_comments(service, settings) {
                    out.line(format!("{}: {},", quoted(&name), quoted(&text)));
                }
            });
        });
        self.out.blank().append(&out);
    }

    fn signals(&mut self, name: &str, workflow: &Workflow<'_>) {
        let mut out = Printer::new("  ");
        out.line("/** The value that callers send with each signal. */");
        out.block(format!("export interface {name} {{"), "}", |out| {
            for signal in &workflow.signals {
                out.doc(
                    CommentStyle::JsDoc,
                    &signal.comments,
                    signal.deprecated.then_some("@deprecated"),
                );
                out.line(format!("readonly {}: {};", signal.name, self.init_type(&signal.input)));
            }
        });
        self.out.blank().append(&out);
    }
}
