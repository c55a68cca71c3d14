//! Rejects descriptor sets that would make prost-reflect overflow its stack, exhaust memory or panic. The library
//! assumes that a compiler produced its input.

use std::collections::HashMap;

use callboard_types::{CallError, ErrorKind, limits};
use prost::Message as _;
use prost_reflect::{Cardinality, DescriptorPool, Kind, MessageDescriptor};

use super::{
    raw::{AnyOptions, File, Set},
    unreadable,
    walk::{Element, Part, elements},
};

pub(super) fn at_most(what: &str, count: usize, most: usize) -> Result<(), CallError> {
    if count <= most {
        return Ok(());
    }
    let text = format!(
        "the descriptor set is too large: it has more than {most} {what}. Register only the files that the types need"
    );
    Err(CallError::new(ErrorKind::InvalidArgument, text).with("limit", most))
}

/// Checks the limits and structural rules that must hold before a descriptor pool is built.
pub(super) fn check_structure(set: &Set) -> Result<(), CallError> {
    let short = |name: &str| at_most("bytes in a name", name.len(), limits::PROTO_NAME_BYTES_MAX);
    let check_count = |count| at_most("declarations", count, limits::PROTO_DECLARATIONS_MAX);
    let mut count = 0;
    for file in &set.file {
        count += file.package().split('.').count() + file.dependency.len();
        check_count(count)?;
        short(file.name())?;
        short(file.package())?;
        check_options(file.name(), file.options())?;
        for Element { name, path, part } in elements(file) {
            count += 1;
            check_count(count)?;
            short(&name)?;
            at_most("levels of nesting", path.len() / 2, limits::PROTO_NESTING_MAX)?;
            check_options(&name, part.options().1)?;
            ranges(&name, part)?;
        }
    }
    Ok(())
}

/// Rejects uninterpreted (textual) options, which the library parses with unbounded recursion.
fn check_options(name: &str, options: &[u8]) -> Result<(), CallError> {
    if AnyOptions::decode(options).map_err(unreadable)?.uninterpreted_option.is_empty() {
        return Ok(());
    }
    Err(unreadable(format!("{name} has uninterpreted options; compile the file with its imports")))
}

/// Limits the number of reserved and extension ranges, and rejects a field or enum value whose number is in such a
/// range. The descriptor pool makes the same check, but would allocate a separate error for each number in each range.
fn ranges(name: &str, part: Part<'_>) -> Result<(), CallError> {
    let check_count = |count| at_most("ranges in one declaration", count, limits::PROTO_RANGES_MAX);
    let overlaps = match part {
        Part::Message(message) => {
            check_count(message.reserved_range.len() + message.extension_range.len())?;
            let mut ranges = message.reserved_range.iter().chain(&message.extension_range);
            ranges.any(|range| message.field.iter().any(|field| range.has_field(field)))
        }
        Part::Enum(enumeration) => {
            check_count(enumeration.reserved_range.len())?;
            let mut ranges = enumeration.reserved_range.iter();
            ranges.any(|range| enumeration.value.iter().any(|value| range.has_value(value)))
        }
        _ => false,
    };
    if overlaps {
        Err(unreadable(format!(
            "{name} uses a reserved number for a field or an enum \
        value"
        )))
    } else {
        Ok(())
    }
}

/// Sorts the files so that each comes after its imports. Rejects cycles, missing imports and excessive depth.
pub(super) fn sort_imports(set: &mut Set) -> Result<(), CallError> {
    let files = set.file.iter().map(|file| (file.name(), file)).collect();
    let mut imports = Imports { files, ..Imports::default() };
    if imports.files.len() < set.file.len() {
        return Err(unreadable("two files have the same name"));
    }
    let depths = set.file.iter().map(|file| Ok(imports.visit(file)?.depth));
    let depths: Vec<usize> = depths.collect::<Result<_, CallError>>()?;
    let mut files: Vec<_> = depths.into_iter().zip(std::mem::take(&mut set.file)).collect();
    files.sort_by(|(a, first), (b, second)| (a, &first.name).cmp(&(b, &second.name)));
    set.file = files.into_iter().map(|(_, file)| file).collect();
    Ok(())
}

#[derive(Default)]
struct Imports<'a> {
    files: HashMap<&'a str, &'a File>,
    /// The chain of imports that leads to the file being visited.
    open: Vec<&'a str>,
    done: HashMap<&'a str, Visited>,
    steps: usize,
}

#[derive(Clone, Copy)]
struct Visited {
    /// The length of the longest import chain that starts at this file.
    depth: usize,
    /// The number of steps that the descriptor pool needs to import this file. The pool follows every chain of public
    /// imports.
    steps: usize,
}

impl<'a> Imports<'a> {
    /// Checks the imports of `file` recursively: they must exist, form no cycle, and stay within the limits.
    fn visit(&mut self, file: &'a File) -> Result<Visited, CallError> {
        let name = file.name();
        if let Some(done) = self.done.get(name) {
            return Ok(*done);
        }
        if let Some(at) = self.open.iter().position(|open| *open == name) {
            let cycle = self.open[at..].join(" -> ");
            return Err(unreadable(format!("its imports form a cycle: {cycle} -> {name}")));
        }
        let check_depth =
            |depth| at_most("levels of imports", depth, limits::PROTO_IMPORT_DEPTH_MAX);
        let check_steps = |steps| at_most("paths of imports", steps, limits::PROTO_STEPS_MAX);
        check_depth(self.open.len())?;
        let steps = file.dependency.len().saturating_mul(file.public_dependency.len() + 1);
        check_steps(steps)?;
        let mut totals = Visited { depth: 0, steps };
        self.open.push(name);
        for (at, import) in (0..).zip(&file.dependency) {
            let missing =
                || unreadable(format!("{name} imports {import}, which is missing from the set"));
            let import =
                self.visit(self.files.get(import.as_str()).copied().ok_or_else(missing)?)?;
            totals.depth = totals.depth.max(import.depth + 1);
            if file.public_dependency.contains(&at) {
                totals.steps += import.steps;
            }
            self.steps += import.steps;
            check_steps(self.steps)?;
        }
        self.open.pop();
        check_depth(totals.depth)?;
        self.done.insert(name, totals);
        Ok(totals)
    }
}

/// Rejects malformed map entries. The pool accepts any message as a map entry, and panics when a malformed one is used.
pub(super) fn maps(pool: &DescriptorPool) -> Result<(), CallError> {
    match pool.all_messages().find(|it| it.is_map_entry() && !is_key_and_value(it)) {
        Some(entry) => Err(unreadable(format!("{} is not a valid map entry", entry.full_name()))),
        None => Ok(()),
    }
}

fn is_key_and_value(entry: &MessageDescriptor) -> bool {
    let single =
        |number| entry.get_field(number).filter(|it| it.cardinality() != Cardinality::Repeated);
    let (Some(key), Some(_)) = (single(1), single(2)) else { return false };
    !matches!(
        key.kind(),
        Kind::Message(_) | Kind::Enum(_) | Kind::Bytes | Kind::Float | Kind::Double
    )
}
