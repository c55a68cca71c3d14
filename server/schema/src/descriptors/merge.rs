//! Computes the union of two descriptor sets.
//!
//! Declarations are matched by full name, and fields and enum values by number. In a conflict, the first set wins.
//! Declarations kept from the second set are placed after those of the first.

use std::collections::{BTreeSet, HashMap, HashSet};

use prost_types::field_descriptor_proto::{Label, Type};

use super::{
    is_bundled,
    raw::{Enum, Field, File, Message, Service, Set},
    walk::{Element, Part, elements, full_name},
};

pub(super) fn merge(set: Set, other: &Set) -> Set {
    let mut files = Files::new(set.file);
    let mut names = Names::of(&files.list);
    for file in &other.file {
        if is_bundled(file) && files.by_name.contains_key(file.name()) {
            continue;
        }
        let leftover = names.merge_file(&mut files.list, file);
        if elements(&leftover).next().is_some() {
            // `leftover` has the declarations that only the second set has. Their file may have been renamed in the first
            // set, so add them to whichever file now has their sibling declarations. Otherwise a renamed file would
            // reappear under its old name, and would import the file that replaced it.
            let stayed = elements(file).find_map(|element| names.places.get(&element.name));
            files.add(leftover, stayed.map(|place| place.file));
        }
    }
    link(&mut files.list);
    Set { file: files.list }
}

struct Files {
    list: Vec<File>,
    by_name: HashMap<String, usize>,
}

impl Files {
    fn new(list: Vec<File>) -> Self {
        let by_name = list.iter().map(|file| file.name().to_owned()).zip(0..).collect();
        Self { list, by_name }
    }

    fn add(&mut self, mut kept: File, successor: Option<usize>) {
        while let Some(at) = self.by_name.get(kept.name()) {
            if self.takes(*at, &kept) {
                break;
            }
            kept.name = Some(format!("removed/{}", kept.name()));
        }
        let successor = successor.filter(|at| self.takes(*at, &kept));
        let Some(at) = self.by_name.get(kept.name()).copied().or(successor) else {
            self.by_name.insert(kept.name().to_owned(), self.list.len());
            return self.list.push(kept);
        };
        let file = &mut self.list[at];
        file.message_type.extend(kept.message_type);
        file.enum_type.extend(kept.enum_type);
        file.service.extend(kept.service);
        file.extension.extend(kept.extension);
    }

    fn takes(&self, at: usize, kept: &File) -> bool {
        self.list[at].package() == kept.package() && is_proto3(&self.list[at]) == is_proto3(kept)
    }
}

fn is_proto3(file: &File) -> bool {
    file.syntax() == "proto3"
}

/// An index of the declarations in the first set.
#[derive(Default)]
struct Names {
    /// The location of each full name. Enum values are siblings of their enum here, following protobuf's scoping rules.
    places: HashMap<String, Place>,
    /// The extensions, as (extended message, field number).
    extensions: HashSet<(String, i32)>,
}

#[derive(Clone, Copy)]
struct Place {
    file: usize,
    /// The position among the declarations of the same kind in the same scope.
    index: usize,
}

impl Names {
    fn of(files: &[File]) -> Self {
        let mut names = Self::default();
        for (file, declared) in files.iter().map(elements).enumerate() {
            for Element { mut name, path, part } in declared {
                match part {
                    Part::Value(value) => {
                        name = full_name(name.rsplitn(3, '.').nth(2).unwrap_or(""), value.name());
                    }
                    Part::Field(field, _) if field.extendee.is_some() => {
                        names.extensions.insert((field.extendee().to_owned(), field.number()));
                    }
                    _ => {}
                }
                let index = path.last().map_or(0, |index| *index as usize);
                names.places.insert(name, Place { file, index });
            }
        }
        names
    }

    fn find(&self, scope: &str, name: &str) -> Option<Place> {
        self.places.get(&full_name(scope, name)).copied()
    }

    fn is_free(&self, scope: &str, name: &str) -> bool {
        self.find(scope, name).is_none()
    }

    /// Merges the declarations that both sets have into `files`. Returns a file with the declarations that only `old`
    /// has.
    fn merge_file(&mut self, files: &mut [File], old: &File) -> File {
        let scope = old.package();
        let mut leftover = File {
            name: old.name.clone(),
            package: old.package.clone(),
            options: old.options.clone(),
            syntax: old.syntax.clone(),
            ..File::default()
        };
        for old in &old.message_type {
            match self.find(scope, old.name()) {
                Some(Place { file, index }) => {
                    let proto3 = is_proto3(&files[file]);
                    self.merge_message(scope, files[file].message_type.get_mut(index), old, proto3);
                }
                None => leftover.message_type.push(old.clone()),
            }
        }
        for old in &old.enum_type {
            match self.find(scope, old.name()) {
                Some(at) => self.merge_enum(scope, files[at.file].enum_type.get_mut(at.index), old),
                None => leftover.enum_type.extend(self.kept_enum(scope, old)),
            }
        }
        for old in &old.service {
            match self.find(scope, old.name()) {
                Some(at) => {
                    self.merge_service(scope, files[at.file].service.get_mut(at.index), old);
                }
                None => leftover.service.push(old.clone()),
            }
        }
        for old in &old.extension {
            if self.is_free(scope, old.name())
                && self.extensions.insert((old.extendee().to_owned(), old.number()))
            {
                leftover.extension.push(old.clone());
            }
        }
        leftover
    }

    /// Merges `old` into `new`.
    ///
    /// The first set may use the name of `old` for another kind of declaration, such as an enum. `new` is then `None`
    /// or has a different name, and nothing is merged. The merge functions below handle that case in the same way.
    fn merge_message(&self, scope: &str, new: Option<&mut Message>, old: &Message, proto3: bool) {
        let Some(new) = new.filter(|new| new.name == old.name && !new.is_map_entry()) else {
            return;
        };
        let scope = &full_name(scope, old.name());
        self.merge_fields(scope, new, old, proto3);
        let used: HashSet<&str> = new.field.iter().map(Field::type_name).collect();
        for old in &old.nested_type {
            if let Some(at) = self.find(scope, old.name()) {
                self.merge_message(scope, new.nested_type.get_mut(at.index), old, proto3);
            } else if !old.is_map_entry() || used.contains(&*format!(".{scope}.{}", old.name())) {
                new.nested_type.push(old.clone());
            }
        }
        for old in &old.enum_type {
            match self.find(scope, old.name()) {
                Some(at) => self.merge_enum(scope, new.enum_type.get_mut(at.index), old),
                None => new.enum_type.extend(self.kept_enum(scope, old)),
            }
        }
    }

    /// Adds the fields that only `old` has to `new`, except those whose name or number would clash there.
    fn merge_fields(&self, scope: &str, new: &mut Message, old: &Message, proto3: bool) {
        // A message cannot have two fields whose names differ only in case and underscores.
        let folded = |field: &Field| {
            [field.name(), field.json_name()].map(|name| name.replace('_', "").to_lowercase())
        };
        let numbers: HashSet<i32> = new.field.iter().map(Field::number).collect();
        let names: HashSet<String> = new.field.iter().flat_map(folded).collect();
        let mut oneofs: HashMap<String, i32> =
            new.oneof_decl.iter().map(|oneof| oneof.name().to_owned()).zip(0..).collect();
        let mut kept_names = HashSet::new();
        for field in old.field.iter().filter(|field| !numbers.contains(&field.number())) {
            if !self.is_free(scope, field.name())
                || folded(field).iter().any(|name| names.contains(name))
                || new.extension_range.iter().any(|range| range.has_field(field))
            {
                continue;
            }
            let mut copy = relaxed(field, proto3);
            let oneof = old.oneof_of(field).filter(|_| proto3 || !field.proto3_optional());
            copy.oneof_index = oneof.and_then(|oneof| {
                if !oneofs.contains_key(oneof.name()) && self.is_free(scope, oneof.name()) {
                    oneofs.insert(oneof.name().to_owned(), new.oneof_decl.len() as i32);
                    new.oneof_decl.push(oneof.clone());
                }
                oneofs.get(oneof.name()).copied()
            });
            copy.proto3_optional = copy.oneof_index.and(copy.proto3_optional);
            new.reserved_range.retain(|range| !range.has_field(field));
            kept_names.insert(field.name());
            new.field.push(copy);
        }
        new.reserved_name.retain(|name| !kept_names.contains(name.as_str()));
        sort_oneofs(new);
    }

    fn merge_enum(&self, scope: &str, new: Option<&mut Enum>, old: &Enum) {
        let Some(new) = new.filter(|new| new.name == old.name) else { return };
        let mut numbers: HashSet<i32> = new.value.iter().map(|value| value.number()).collect();
        let mut kept_names = HashSet::new();
        for value in &old.value {
            if self.is_free(scope, value.name()) && numbers.insert(value.number()) {
                new.reserved_range.retain(|range| !range.has_value(value));
                kept_names.insert(value.name());
                new.value.push(value.clone());
            }
        }
        new.reserved_name.retain(|name| !kept_names.contains(name.as_str()));
    }

    /// Returns an enum that only the second set has, if it can be added to the merged set. An enum that was renamed
    /// cannot be added, because its value names would collide with those of its replacement.
    fn kept_enum(&self, scope: &str, old: &Enum) -> Option<Enum> {
        old.value.iter().all(|value| self.is_free(scope, value.name())).then(|| old.clone())
    }

    fn merge_service(&self, scope: &str, new: Option<&mut Service>, old: &Service) {
        let Some(new) = new.filter(|new| new.name == old.name) else { return };
        let scope = &full_name(scope, old.name());
        new.method.extend(old.method.iter().filter(|old| self.is_free(scope, old.name())).cloned());
    }
}

/// Adapts a field that only the second set has. Callers that use the first set do not send the field, so the field must
/// be neither required nor the actor's key.
fn relaxed(field: &Field, proto3: bool) -> Field {
    let mut copy = field.clone();
    if copy.label() == Label::Required as i32 {
        copy.label = Some(Label::Optional as i32);
    }
    if proto3 {
        copy.default_value = None;
    }
    if copy.is_key() {
        copy.options = None;
    }
    copy
}

/// Reorders oneofs and fields as runtimes require: the synthetic oneofs of `optional` fields come last, and the fields
/// of a oneof are adjacent.
fn sort_oneofs(message: &mut Message) {
    let optional = message.field.iter().filter(|field| field.proto3_optional());
    let synthetic: HashSet<i32> = optional.filter_map(|field| field.oneof_index).collect();
    let mut oneofs: Vec<_> = (0..).zip(std::mem::take(&mut message.oneof_decl)).collect();
    oneofs.sort_by_key(|(index, _)| synthetic.contains(index));
    let new_indexes: HashMap<i32, i32> = oneofs.iter().map(|(index, _)| *index).zip(0..).collect();
    message.oneof_decl = oneofs.into_iter().map(|(_, oneof)| oneof).collect();
    // Each field of a oneof takes the position of the oneof's first field. The stable sort then makes them adjacent.
    let mut first_positions = HashMap::new();
    let mut fields: Vec<_> = std::mem::take(&mut message.field).into_iter().enumerate().collect();
    for (position, field) in &mut fields {
        if let Some(index) = field.oneof_index {
            field.oneof_index = new_indexes.get(&index).copied();
            *position = *first_positions.entry(index).or_insert(*position);
        }
    }
    fields.sort_by_key(|(position, _)| *position);
    message.field = fields.into_iter().map(|(_, field)| field).collect();
}

/// Adds the imports that each file needs after the merge.
fn link(files: &mut [File]) {
    let mut types = HashMap::new();
    for file in files.iter() {
        for Element { name, part, .. } in elements(file) {
            if matches!(part, Part::Message(_) | Part::Enum(_)) {
                let is_enum = matches!(part, Part::Enum(_));
                types.insert((format!(".{name}"), is_enum), file.name().to_owned());
            }
        }
    }
    for file in files {
        let mut links = Links { types: &types, imports: BTreeSet::new() };
        file.message_type.iter_mut().for_each(|message| links.message(message));
        file.extension.iter_mut().for_each(|field| links.field(field));
        for service in &mut file.service {
            service.method.retain(|method| {
                links.import(method.input_type(), false)
                    && links.import(method.output_type(), false)
            });
        }
        for known in file.dependency.iter().chain(&file.name) {
            links.imports.remove(known.as_str());
        }
        file.dependency.extend(links.imports.into_iter().map(str::to_owned));
    }
}

struct Links<'a> {
    /// The file that declares each type, keyed by (full name, whether it is an enum).
    types: &'a HashMap<(String, bool), String>,
    imports: BTreeSet<&'a str>,
}

impl Links<'_> {
    /// Records the import for a type. Returns false if the type does not exist. Relative names are left for the pool to
    /// resolve.
    fn import(&mut self, name: &str, is_enum: bool) -> bool {
        let file = self.types.get(&(name.to_owned(), is_enum));
        self.imports.extend(file.map(String::as_str));
        file.is_some() || !name.starts_with('.')
    }

    fn message(&mut self, message: &mut Message) {
        message.field.iter_mut().chain(&mut message.extension).for_each(|field| self.field(field));
        message.nested_type.iter_mut().for_each(|nested| self.message(nested));
    }

    /// Records the imports for a field. If its type could not be kept, the field becomes the wire-compatible `int32` or
    /// `bytes`.
    fn field(&mut self, field: &mut Field) {
        self.import(field.extendee(), false);
        let is_enum = field.kind() == Type::Enum as i32;
        if !self.import(field.type_name(), is_enum) {
            field.kind = Some(if is_enum { Type::Int32 } else { Type::Bytes } as i32);
            (field.type_name, field.default_value) = (None, None);
        }
    }
}
