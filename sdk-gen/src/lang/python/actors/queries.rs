//! Generates the class `<Service>Queries`, whose methods run a service's queries.

use super::{Actors, Language, Python, constant, doc, empty, literal};
use crate::{
    model::{ActorSettings, Service},
    printer::Printer,
};

impl Actors<'_> {
    /// Prints nothing for a service without queries.
    pub(super) fn queries(&mut self, p: &mut Printer, service: &Service, settings: &ActorSettings) {
        if service.queries.is_empty() {
            return;
        }
        let name = &service.name;
        let proto_query = self.sdk("proto_query");
        let base = self.sdk("ActorRef");
        let caller = self.sdk_type("Caller");
        p.blanks(2);
        for method in &service.queries {
            let arguments = [
                literal(&method.name),
                literal(&Python.action_name(&method.name)),
                self.message(&method.input),
                self.message(&method.output),
            ];
            let query = constant(name, &method.name);
            p.line(format!("{query} = {proto_query}({})", arguments.join(", ")));
        }
        p.blanks(2).line(format!("class {name}Queries({base}):")).indent(|p| {
            let summary =
                format!("Queries all {name} actors. A streaming query is live, and reconnects.");
            doc(p, &empty(), false, &summary);
            p.blank().line("__slots__ = ()").blank();
            p.line(format!("def __init__(self, caller: {caller}) -> None:")).indent(|p| {
                p.line(format!("super().__init__(caller, {}, \"\")", literal(&settings.type_name)));
            });
            for method in &service.queries {
                self.call(p, service, method, None);
            }
        });
    }
}
