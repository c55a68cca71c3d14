//! Prints the queries of an actor service, and `XQueries`, their typed client.

use super::{
    actors::{Imports, quote},
    exported,
};
use crate::{
    error::Error,
    model::{ActorSettings, Method, Service},
    printer::Printer,
};

/// Returns the package-level names that are generated for a service's queries.
pub(super) fn declared_names(service: &Service) -> Vec<String> {
    let mut names: Vec<_> = service.queries.iter().map(|query| variable(service, query)).collect();
    if !names.is_empty() {
        names.extend([client(service), format!("New{}", client(service))]);
    }
    names
}

fn client(service: &Service) -> String {
    format!("{}Queries", exported(&service.name))
}

fn variable(service: &Service, query: &Method) -> String {
    format!("{}{}Query", exported(&service.name), exported(&query.name))
}

/// Prints nothing for a service without queries.
pub(super) fn print(
    service: &Service,
    settings: &ActorSettings,
    imports: &mut Imports<'_>,
    out: &mut Printer,
) -> Result<(), Error> {
    if service.queries.is_empty() {
        return Ok(());
    }
    let client = client(service);
    out.blank()
        .line(format!("// {client} is a typed client for queries over all actors of the type."));
    out.line(format!("type {client} struct {{\n\tclient *callboard.Client\n}}"));
    out.blank().line(format!("// New{client} returns a typed client. It makes no call."));
    out.line(format!("func New{client}(client *callboard.Client) {client} {{"));
    out.line(format!("\treturn {client}{{client: client}}\n}}"));
    for query in &service.queries {
        let input = imports.message(&query.input)?;
        let output = imports.message(&query.output)?;
        let name = exported(&query.name);
        let variable = variable(service, query);
        let summary =
            format!("{variable} identifies the query {}. Actions run it with Ask.", query.name);
        print_doc(query, &summary, out);
        out.line(format!(
            "var {variable} = callboard.NewProtoQuery[*{input}, *{output}]({}, {})",
            quote(&settings.type_name),
            quote(&query.name)
        ));
        let (call, result, summary) = if query.server_streaming {
            imports.add("iter");
            let summary = "yields the query's result, and again after each change. It reconnects.";
            ("Watch", format!("iter.Seq2[*{output}, error]"), summary)
        } else {
            ("Call", format!("(*{output}, error)"), "returns one page of the query's result.")
        };
        print_doc(query, &format!("{name} {summary}"), out);
        out.line(format!(
            "func (q {client}) {name}(ctx context.Context, in *{input}, opts ...callboard.Option) {result} {{"
        ));
        out.line(format!("\treturn {variable}.{call}(ctx, q.client, in, opts...)\n}}"));
    }
    Ok(())
}

fn print_doc(query: &Method, summary: &str, out: &mut Printer) {
    out.blank().line(format!("// {summary}"));
    if query.deprecated {
        out.line("//\n// Deprecated: the proto marks this query as deprecated.");
    }
}
