//! Prints the reference, the queries and the trait of each actor service.
//!
//! All paths are absolute, because a message may be named `String`, `Send` or `Default`.

mod workflow;

use super::naming::{message_path, pascal, screaming, service_names, snake};
use crate::{
    model::{ActorKind, ActorSettings, Comments, Durability, File, Method, Model, Service},
    printer::Printer,
};

const ALLOW: &str = "#[allow(dead_code, missing_docs, unreachable_pub, clippy::all, rustdoc::all, reason = \"generated\")]";
const THREAD_SAFE: &str = "::core::marker::Send + ::core::marker::Sync + 'static";

pub(super) fn print(printer: &mut Printer, model: &Model, file: &File) {
    for (service, settings) in file.actors() {
        let [actor, reference] = service_names(&service.name);
        let generator = Generator { model, file, service, settings, actor, reference };
        generator.reference(printer.blank());
        if !service.queries.is_empty() {
            generator.queries(printer.blank());
        }
        generator.actor(printer.blank());
    }
    file.workflows().for_each(|it| workflow::print(printer.blank(), model, file, &it));
}

struct Generator<'a> {
    model: &'a Model,
    file: &'a File,
    service: &'a Service,
    settings: &'a ActorSettings,
    actor: String,
    reference: String,
}

impl Generator<'_> {
    fn reference(&self, printer: &mut Printer) {
        let name = &self.reference;
        printer.line(format!(
            "/// Describes calls to `{}`, for a client or a context to make.",
            self.service.name
        ));
        printer.lines([ALLOW, "#[derive(Clone, Debug)]"]);
        printer.line(format!("pub struct {name}(::std::string::String);")).blank().line(ALLOW);
        printer.block(format!("impl {name} {{"), "}", |printer| {
            printer.line(match self.settings.kind {
                ActorKind::Unnamed => "pub fn new(key: &str) -> Self {\n    Self(key.into())\n}",
                _ => "pub fn new() -> Self {\n    Self(\"\".into())\n}",
            });
            for method in &self.service.methods {
                self.call(printer.blank(), method);
            }
        });
    }

    fn call(&self, printer: &mut Printer, method: &Method) {
        let constant = screaming(&method.name);
        let name = snake(&method.name);
        let input = self.path(&method.input);
        let output = self.path(&method.output);
        let action = format!("::callboard::Action<{input}, {output}> = ::callboard::Action::new(");
        printer.block(format!("pub const {constant}: {action}"), ");", |printer| {
            self.arguments(printer, method);
        });
        doc(printer.blank(), &method.comments);
        printer.lines((method.deprecated || self.service.deprecated).then_some("#[deprecated]"));
        printer.line(format!(
            "pub fn {name}(&self, request: &{input}) -> ::callboard::Call<{output}> {{\n    \
             Self::{constant}.to(&self.0, request)\n}}"
        ));
    }

    fn queries(&self, printer: &mut Printer) {
        let service = &self.service.name;
        let name = pascal(&format!("{service}_queries"));
        printer.line(format!("/// Describes queries of `{service}`. `Client::query` runs one, and `Client::watch` runs it live."));
        printer.lines([ALLOW, "#[derive(Clone, Copy, Debug)]"]);
        printer.line(format!("pub struct {name};")).blank().line(ALLOW);
        printer.block(format!("impl {name} {{"), "}", |printer| {
            for (index, method) in self.service.queries.iter().enumerate() {
                self.query(printer.blanks(index.min(1)), method);
            }
        });
    }

    fn query(&self, printer: &mut Printer, method: &Method) {
        let input = self.path(&method.input);
        let output = self.path(&method.output);
        let name = snake(&method.name);
        doc(printer, &method.comments);
        printer.lines((method.deprecated || self.service.deprecated).then_some("#[deprecated]"));
        let open = format!("pub fn {name}(request: &{input}) -> ::callboard::Query<{output}> {{");
        printer.block(open, "}", |printer| {
            printer
                .block("::callboard::Action::new(", ")", |printer| self.arguments(printer, method));
            printer.line(".query(request)");
        });
    }

    /// Prints the arguments of `Action::new`.
    fn arguments(&self, printer: &mut Printer, method: &Method) {
        printer.line(format!("{:?},\n{:?},", self.settings.type_name, method.name));
        printer.line(format!("{},\n{},", codec(&method.input), codec(&method.output)));
    }

    fn actor(&self, printer: &mut Printer) {
        doc(printer, &self.service.comments);
        let open = format!("pub trait {}: ::core::marker::Sized + {THREAD_SAFE} {{", self.actor);
        printer.line(ALLOW).block(open, "}", |printer| {
            if self.settings.state_type.is_none() && self.settings.kind != ActorKind::Pooled {
                printer.line("/// The state, which is stored as JSON.");
                printer.line("type State: ::callboard::JsonState;").blank();
            }
            for method in &self.service.methods {
                self.signature(printer, method);
            }
            printer.line(
                "/// Returns the type's definition, to configure further and to add to a host.",
            );
            let open =
                format!("fn into_actor_type(self) -> ::callboard::ActorType<{}> {{", self.state());
            printer.block(open, "}", |printer| self.definition(printer));
        });
    }

    fn signature(&self, printer: &mut Printer, method: &Method) {
        let output = self.path(&method.output);
        let reply = if method.server_streaming { "()" } else { &output };
        let result = format!("::callboard::ActionResult<{reply}>");
        let close =
            format!(") -> impl ::core::future::Future<Output = {result}> + ::core::marker::Send;");
        doc(printer, &method.comments);
        printer.block(format!("fn {}(", snake(&method.name)), &close, |printer| {
            printer.line(format!("&self,\nctx: {},", self.context(method)));
            printer.line(format!("request: {},", self.path(&method.input)));
            if method.server_streaming {
                printer.line(format!("sender: ::callboard::Sender<{output}>,"));
            }
        });
        printer.blank();
    }

    fn definition(&self, printer: &mut Printer) {
        let ActorSettings { type_name, kind, pool_min, pool_max, durability, .. } = self.settings;
        let constructor = match (kind, &self.settings.state_type) {
            (ActorKind::Pooled, _) => format!("pool({type_name:?}, {pool_min}..={pool_max})"),
            (_, Some(state)) => format!("new({type_name:?}, {})", codec(state)),
            (_, None) => format!("json({type_name:?})"),
        };
        let stem = self.file.stem().rsplit('/').next().unwrap_or_default();
        printer.block(format!("::callboard::ActorType::{constructor}"), "", |printer| {
            printer.line(format!(".descriptors(include!({:?}))", format!("{stem}.descriptors.rs")));
            printer.line(".extension(::std::sync::Arc::new(self))");
            printer.lines((*kind == ActorKind::Named).then_some(".named()"));
            if *kind != ActorKind::Pooled && *durability != Durability::Durable {
                printer.line(format!(".durability(::callboard::Durability::{durability:?})"));
            }
            self.service.methods.iter().for_each(|method| self.route(printer, method));
            printer.block(".configure(|definition| {", "})", |printer| self.settings(printer));
        });
    }

    fn route(&self, printer: &mut Printer, method: &Method) {
        let (add, sender) = match (method.is_read_only(), method.server_streaming) {
            (false, false) => ("action", ""),
            (true, false) => ("read_only", ""),
            (false, true) => ("stream", ", sender"),
            (true, true) => ("read_only_stream", ", sender"),
        };
        let action = format!("{}::{}", self.reference, screaming(&method.name));
        let open =
            format!(".{add}({action}, async |ctx: {}, request{sender}| {{", self.context(method));
        printer.block(open, "})", |printer| {
            let function = format!("{}::{}", self.actor, snake(&method.name));
            printer.line("let actor = ctx.extension::<::std::sync::Arc<Self>>()?;");
            printer.line(format!("{function}(&*actor, ctx, request{sender}).await"));
        });
        if method.speculation_off {
            printer.line(format!(
                ".configure_action({action}, |action| action.speculation_off = true)"
            ));
        }
    }

    fn settings(&self, printer: &mut Printer) {
        let settings = self.settings;
        printer.line(format!("definition.service = {:?}.into();", self.service.full_name));
        let numbers = [
            ("idle_timeout_ms", settings.idle_timeout_ms),
            ("snapshot_interval_ms", settings.snapshot_interval_ms),
            ("turn_timeout_ms", settings.turn_timeout_ms),
            ("mailbox_limit", settings.mailbox_limit.into()),
            ("shards", settings.shards.into()),
        ];
        for (name, value) in numbers.into_iter().filter(|(_, value)| *value != 0) {
            printer.line(format!("definition.{name} = {value};"));
        }
        printer.lines(settings.speculation_off.then_some("definition.speculation_off = true;"));
        for (name, text) in self.model.actor_comments(self.service, settings) {
            printer.line(format!("definition.comments.insert({name:?}.into(), {text:?}.into());"));
        }
    }

    fn state(&self) -> String {
        match (self.settings.kind, &self.settings.state_type) {
            (ActorKind::Pooled, _) => "()".to_owned(),
            (_, Some(state)) => self.path(state),
            (_, None) => "Self::State".to_owned(),
        }
    }

    fn context(&self, method: &Method) -> String {
        let access = if method.is_read_only() { "&" } else { "&mut " };
        format!("{access}::callboard::Context<{}>", self.state())
    }

    fn path(&self, message: &str) -> String {
        message_path(self.model, &self.file.package, message)
    }
}

fn codec(message: &str) -> String {
    format!("::callboard::Codec::protobuf({message:?})")
}

/// Prints a doc comment. Rustdoc would run indented or fenced text as a test, so such a comment becomes a text block.
fn doc(printer: &mut Printer, comments: &Comments) {
    let lines = comments.lines();
    let is_code =
        |line: &String| ["    ", "\t", "```", "~~~"].iter().any(|mark| line.contains(mark));
    let has_code = lines.iter().any(is_code);
    printer.lines(has_code.then_some("/// ``````text"));
    printer.lines(lines.iter().map(|line| format!("/// {line}").trim_end().replace('\r', " ")));
    printer.lines(has_code.then_some("/// ``````"));
}
