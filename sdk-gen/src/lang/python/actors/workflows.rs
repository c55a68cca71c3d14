//! Prints the signals and the definition of a workflow.

use super::{Actors, doc, empty, literal, modules};
use crate::{
    model::{Service, Workflow},
    names::screaming,
    printer::Printer,
};

/// Returns the names that are declared for a workflow.
pub(super) fn names(Service { name, .. }: &Service) -> [String; 2] {
    [format!("{name}Signals"), format!("{name}Def")]
}

impl Actors<'_> {
    pub(super) fn workflow(&mut self, p: &mut Printer, workflow: &Workflow<'_>) {
        let Workflow { service, settings, run, retention_ms, signals, .. } = workflow;
        let [class, name] = names(service);
        p.blanks(2).line(format!("class {class}:")).indent(|p| {
            doc(p, &empty(), false, &format!("The signals of {}.", service.name));
            for signal in signals {
                let arguments =
                    format!("{}, {}", literal(&signal.name), self.message(&signal.input));
                p.blank().line(format!(
                    "{} = {}({arguments})",
                    screaming(&signal.name),
                    self.sdk("Signal")
                ));
                doc(p, &signal.comments, signal.deprecated, "");
            }
        });
        let input = self.message(&run.input);
        let result = self.message(&run.output);
        let def = self.sdk("WorkflowDef");
        let codec = self.sdk("ProtoCodec");
        let module = modules::import(self.file, self.file, "pb2").qualified();
        p.blanks(2).block(format!("{name}: {def}[{input}, {result}] = {def}("), ")", |p| {
            p.line(format!("name={},", literal(&settings.type_name)));
            p.line(format!("input={codec}({input}),\nresult={codec}({result}),"));
            p.block("signals=(", "),", |p| {
                p.lines(signals.iter().map(|it| format!("{class}.{},", screaming(&it.name))));
            });
            if *retention_ms != 0 {
                let timedelta = self.imports.value("datetime", "timedelta", "_");
                p.line(format!("retention={timedelta}(milliseconds={retention_ms}),"));
            }
            p.line(format!("service={},", literal(&service.full_name)));
            p.line(format!("file={},", self.imports.value(&module, "DESCRIPTOR", "_")));
            p.block("comments={", "},", |p| {
                for (name, text) in self.model.actor_comments(service, settings) {
                    p.line(format!("{}: {},", literal(&name), literal(&text)));
                }
            });
        });
        doc(p, &service.comments, service.deprecated, "");
    }
}
