//! Generates `_pb2.py`, which registers the file's descriptor and creates its classes.

use super::{begin, escaped, is_keyword, literal, modules};
use crate::{
    model::{Enum, File, Message, Model, Syntax},
    printer::Printer,
};

/// The maximum number of descriptor characters per output line.
const CHUNK: usize = 88;

/// Python code that gives an enum the API of protoc's enum wrappers, such as `Name()` and `Value()`. It skips any name
/// that the enum already uses for a value.
const ENUM_API: &str = "\
def _with_api(enumeration, descriptor):
    api = _enum_type_wrapper.EnumTypeWrapper(descriptor)
    for name in (\"DESCRIPTOR\", \"Name\", \"Value\", \"keys\", \"values\", \"items\"):
        if name not in enumeration.__members__:
            setattr(enumeration, name, getattr(api, name))
    return enumeration";

/// Python code that checks whether the protobuf runtime supports editions. Without this check, an older runtime would
/// reject the descriptor with an unhelpful error.
const NEEDS_EDITIONS: &str = "\
from google.protobuf import __version__ as _version

if [int(_part) for _part in _version.split(\".\")[:2]] < [5, 27]:
    raise ImportError(f\"{__name__} uses edition 2023, which needs protobuf 5.27 or later, not {_version}\")";

pub(super) fn print(file: &File, model: &Model) -> String {
    let mut p = begin(file, &format!("Messages and enums of {}.", file.path));
    let enums = file.all_enums();
    p.line("# ruff: noqa").blank();
    if modules::official(file).is_some() {
        p.line("import contextlib as _contextlib");
    }
    if !enums.is_empty() {
        p.line("import enum as _enum");
    }
    if modules::official(file).is_some() {
        p.line("import importlib as _importlib");
    }
    p.blank();
    imports(&mut p, file, model);
    if file.syntax == Syntax::Edition2023 {
        p.lines(NEEDS_EDITIONS.lines());
    }
    register(&mut p, file);
    if !enums.is_empty() {
        p.blanks(2).lines(ENUM_API.lines()).blanks(2);
    }
    if modules::official(file).is_none() {
        definitions(file).iter().for_each(|definition| {
            p.append(definition);
        });
    } else {
        p.line("# The official module may be older and lack some of these declarations.");
        for definition in definitions(file) {
            p.line("with _contextlib.suppress(KeyError, AttributeError, NameError):").indent(|p| {
                p.append(&definition);
            });
        }
    }
    p.finish()
}

/// Returns the code for each of the file's declarations.
fn definitions(file: &File) -> Vec<Printer> {
    let mut printers = Vec::new();
    let mut add = |print: &dyn Fn(&mut Printer)| {
        let mut p = Printer::new("    ");
        print(&mut p);
        printers.push(p);
    };
    for message in &file.messages {
        add(&|p| top_message(p, message));
    }
    for item in &file.enums {
        let name = escaped(&item.name);
        add(&|p| {
            enumeration(p, item, &name, &name, "DESCRIPTOR");
            p.line(format!("globals().update({name}.__members__)"));
        });
    }
    for extension in &file.extensions {
        let name = escaped(&extension.name);
        let constant = number_constant(&extension.name);
        let key = literal(&extension.name);
        add(&|p| {
            p.line(format!("{name} = DESCRIPTOR.extensions_by_name[{key}]"));
            p.line(format!("{constant} = {}", extension.number));
        });
    }
    for message in file.all_messages() {
        let outer = class_path_of(message);
        for item in &message.enums {
            let path = class_path(&item.outer, &item.name);
            let target = format!("{outer}.{}", escaped(&item.name));
            add(&|p| enumeration(p, item, &target, &path, &format!("{outer}.DESCRIPTOR")));
        }
        for inner in message.messages.iter().filter(|inner| is_keyword(&inner.name)) {
            let name = literal(&inner.name);
            add(&|p| {
                p.line(format!("{outer}.{}_ = getattr({outer}, {name})", inner.name));
            });
        }
    }
    printers
}

fn imports(p: &mut Printer, file: &File, model: &Model) {
    p.line("from google.protobuf import descriptor_pool as _descriptor_pool");
    p.line("from google.protobuf import message_factory as _message_factory");
    if !file.all_enums().is_empty() {
        p.line("from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper");
    }
    // Importing a dependency registers its descriptor, which must happen before this file's descriptor is added.
    let mut dependencies = file.descriptor_dependencies.clone();
    dependencies.sort();
    for dependency in &dependencies {
        if let Some(imported) = model.file(dependency) {
            p.line(modules::import(file, imported, "pb2").statement());
        }
    }
    p.lines(modules::reexports(file, model));
}

/// Prints the code that adds the descriptor to the default pool.
fn register(p: &mut Printer, file: &File) {
    let name = literal(&file.path);
    p.blank().line("_pool = _descriptor_pool.Default()");
    if let Some(official) = modules::official(file) {
        p.line("try:").indent(|p| {
            p.line(
                "# Import the official module first, if any: it fails to load after another copy.",
            );
            p.line(format!("_importlib.import_module({})", literal(&official)));
        });
        p.line("except Exception:  # Not installed, or built for another protobuf version.")
            .indent(|p| {
                p.line("pass");
            });
    }
    p.line("try:").indent(|p| {
        p.block("_pool.AddSerializedFile(", ")", |p| {
            p.lines(bytes_literals(&file.descriptor));
        });
    });
    p.line("except TypeError as _refused:").indent(|p| {
        p.line("# Another module may have registered a different version of this file. Use it if it has the same types.");
        p.line("try:").indent(|p| {
            p.line(format!("_known = _pool.FindFileByName({name})"));
        });
        p.line("except KeyError:").indent(|p| {
            p.line("raise _refused from None");
        });
        if modules::official(file).is_none() {
            let messages = file.messages.iter().map(|message| literal(&message.name));
            let enums = file.enums.iter().map(|item| literal(&item.name));
            let types: Vec<String> = messages.chain(enums).collect();
            p.line("_types = {*_known.message_types_by_name, *_known.enum_types_by_name}");
            p.line(format!(
                "if _known.package != {} or not _types.issuperset([{}]):",
                literal(&file.package),
                types.join(", ")
            ));
            p.line("    raise");
        }
    });
    p.line(format!("DESCRIPTOR = _pool.FindFileByName({name})"));
    p.blank();
}

/// Returns the name of a field number constant, such as `HTTP_FIELD_NUMBER` for a field or extension `http`.
pub(super) fn number_constant(field: &str) -> String {
    format!("{}_FIELD_NUMBER", field.to_uppercase())
}

fn top_message(p: &mut Printer, message: &Message) {
    let name = escaped(&message.name);
    p.line(format!(
        "{name} = _message_factory.GetMessageClass(DESCRIPTOR.message_types_by_name[{}])",
        literal(&message.name)
    ));
    p.line(format!("{name}.__module__ = __name__"));
}

fn enumeration(p: &mut Printer, item: &Enum, target: &str, qualified: &str, owner: &str) {
    p.block(format!("{target} = _with_api("), ")", |p| {
        p.block("_enum.IntEnum(", "),", |p| {
            p.line(format!("{},", literal(&escaped(&item.name))));
            p.block("[", "],", |p| {
                for value in &item.values {
                    p.line(format!("({}, {}),", literal(&value_name(&value.name)), value.number));
                }
            });
            p.line(format!("module=__name__, qualname={},", literal(qualified)));
        });
        p.line(format!("{owner}.enum_types_by_name[{}],", literal(&item.name)));
    });
}

/// Returns the Python name of an enum value. `mro` and names that begin with an underscore are escaped, because
/// Python's enums reserve them.
pub(super) fn value_name(name: &str) -> String {
    if name.starts_with('_') {
        format!("V{name}")
    } else if name == "mro" {
        "mro_".to_owned()
    } else {
        escaped(name)
    }
}

fn class_path(outer: &[String], name: &str) -> String {
    outer.iter().map(String::as_str).chain([name]).map(escaped).collect::<Vec<_>>().join(".")
}

fn class_path_of(message: &Message) -> String {
    class_path(&message.outer, &message.name)
}

/// Formats bytes as Python literals of about one line each.
fn bytes_literals(data: &[u8]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for byte in data {
        let escaped = match byte {
            b'"' => "\\\"".to_owned(),
            b'\\' => "\\\\".to_owned(),
            0x20..=0x7e => char::from(*byte).to_string(),
            other => format!("\\x{other:02x}"),
        };
        if line.len() + escaped.len() > CHUNK {
            lines.push(format!("b\"{line}\""));
            line.clear();
        }
        line.push_str(&escaped);
    }
    lines.push(format!("b\"{line}\""));
    lines
}
