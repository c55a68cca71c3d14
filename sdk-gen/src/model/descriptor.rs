//! Converts file descriptors to a canonical form.
//!
//! protoc, buf and protox encode the same file differently: with or without default JSON names, and with custom options
//! in one record or several. Generated code embeds descriptors, so without a canonical form the generated code would
//! depend on the compiler.

use callboard_proto::options::v1::{ActorOptions, QueryOptions};
use callboard_schema::{
    editions,
    options::{Declarations, QUERY_NUMBER},
};
use prost::{DecodeError, Message as _};
use prost_reflect::{
    DescriptorPool, DynamicMessage, ExtensionDescriptor, FileDescriptor, MessageDescriptor,
    ReflectMessage, Value,
};
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::{ActorKind, ActorSettings, File, ServiceKind, Syntax};
use crate::{
    error::Error,
    frontend::{embedded, pool::original_name},
};

/// Re-encodes files in canonical form, with access to all extensions in the pool.
pub(super) struct Canonicalizer {
    file: MessageDescriptor,
    actor: ExtensionDescriptor,
    actor_id: ExtensionDescriptor,
    options_file: String,
    /// The file that declares Spawn's options, if any file imports it.
    spawn_file: Option<String>,
}

impl Canonicalizer {
    pub(super) fn new(source: &DescriptorPool) -> Result<Self, Error> {
        let mut files: Vec<FileDescriptorProto> =
            source.file_descriptor_protos().cloned().collect();
        for file in embedded::option_files()? {
            if source.get_file_by_name(file.name()).is_none() {
                files.push(file);
            }
        }
        for file in &mut files {
            file.source_code_info = None;
            file.message_type.iter_mut().for_each(clear_map_entry_flags);
        }
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files)
            .map_err(|error| Error::Descriptors(format!("{error:?}")))?;
        let missing = |name: &str| Error::Descriptors(format!("{name} is not declared"));
        let extension = |name: &str| pool.get_extension_by_name(name).ok_or_else(|| missing(name));
        let file_name = "google.protobuf.FileDescriptorProto";
        let actor = extension("callboard.options.v1.actor")?;
        Ok(Canonicalizer {
            file: pool.get_message_by_name(file_name).ok_or_else(|| missing(file_name))?,
            actor_id: extension("callboard.options.v1.actor_id")?,
            options_file: actor.parent_file().name().to_owned(),
            actor,
            spawn_file: pool
                .get_extension_by_name("spawn.actors.actor")
                .map(|extension| extension.parent_file().name().to_owned()),
        })
    }

    /// Returns the canonical encoding of a file and the imports that the encoding lists. `built` is the file's model.
    pub(super) fn encode(
        &self,
        file: &FileDescriptor,
        built: &File,
    ) -> Result<(Vec<u8>, Vec<String>), Error> {
        let mut message =
            DynamicMessage::decode(self.file.clone(), file.encode_to_vec().as_slice())
                .map_err(|error| Error::Descriptors(format!("{}: {error}", file.name())))?;
        message.clear_field_by_name("source_code_info");
        if let Some(Value::List(imports)) = message.get_field_by_name_mut("dependency") {
            imports.truncate(built.dependencies.len());
        }
        if message.get_field_by_name("syntax").is_some_and(|s| s.as_str() == Some("proto2")) {
            message.clear_field_by_name("syntax");
        }
        if built.syntax == Syntax::Edition2023 {
            message.set_field_by_name("syntax", Value::String(editions::SYNTAX.to_owned()));
            message.try_set_field_by_name("edition", Value::EnumNumber(editions::EDITION_2023)).map_err(|_| {
                Error::Descriptors("your copy of google/protobuf/descriptor.proto is too old for editions; remove \
                    that copy".to_owned())
            })?;
        }
        if self.spawn_file.as_deref() != Some(file.name()) {
            self.translate_services(&mut message, built)
                .map_err(|error| Error::Descriptors(format!("{}: {error}", file.name())))?;
            self.replace_import(&mut message);
        }
        self.normalize(&mut message);
        let dependencies = strings(&message, "dependency");
        Ok((message.encode_to_vec(), dependencies))
    }

    /// Removes default JSON names, extension range options and empty option messages, and translates Spawn's
    /// `actor_id`. Empty method options are kept, as protoc keeps them.
    ///
    /// The result must equal the descriptor in the code that protoc generates for the same file. Otherwise, a process
    /// that loads the output of both generators rejects the descriptor that it loads second.
    fn normalize(&self, message: &mut DynamicMessage) {
        match message.descriptor().full_name() {
            "google.protobuf.FieldDescriptorProto" => normalize_names(message),
            // Remove the options of extension ranges. Only authors of extensions need them, and some compilers drop
            // them.
            "google.protobuf.DescriptorProto.ExtensionRange" => {
                message.clear_field_by_name("options");
            }
            "google.protobuf.FieldOptions" => {
                let marked = take_extension(message, "spawn.actors.actor_id");
                take_extension(message, "spawn.actors.searchable");
                if marked.and_then(|value| value.as_bool()) == Some(true) {
                    message.set_extension(&self.actor_id, Value::Bool(true));
                }
            }
            _ => {}
        }
        for (field, value) in message.fields_mut() {
            // Option values are user data, so do not normalise their contents.
            if field.name() != "options" {
                match value {
                    Value::Message(inner) => self.normalize(inner),
                    Value::List(list) => list.iter_mut().for_each(|item| {
                        if let Value::Message(inner) = item {
                            self.normalize(inner);
                        }
                    }),
                    _ => {}
                }
            } else if let Value::Message(options) = value {
                renumber_utf8_validation(options);
                if options.descriptor().full_name() == "google.protobuf.FieldOptions" {
                    self.normalize(options);
                }
            }
        }
        let is_empty =
            |value: &Value| value.as_message().is_some_and(|options| options.encoded_len() == 0);
        let is_method = message.descriptor().full_name() == "google.protobuf.MethodDescriptorProto";
        if !is_method && message.get_field_by_name("options").is_some_and(|value| is_empty(&value))
        {
            message.clear_field_by_name("options");
        }
    }

    /// Replaces `(spawn.actors.actor)` and `(spawn.actors.view)` with Callboard's equivalent options.
    fn translate_services(
        &self,
        message: &mut DynamicMessage,
        built: &File,
    ) -> Result<(), DecodeError> {
        let Some(Value::List(services)) = message.get_field_by_name_mut("service") else {
            return Ok(());
        };
        for (service, model) in services.iter_mut().zip(&built.services) {
            let Value::Message(service) = service else {
                continue;
            };
            let Some(Value::Message(options)) = service.get_field_by_name_mut("options") else {
                continue;
            };
            if take_extension(options, "spawn.actors.actor").is_none() {
                continue;
            }
            if let (ServiceKind::Actor(settings), prost_reflect::Kind::Message(kind)) =
                (&model.kind, self.actor.kind())
            {
                let mut value = actor_options(kind, settings, &model.name);
                let Declarations { indexes, sources, .. } = model.declarations.clone();
                value.transcode_from(&ActorOptions { indexes, sources, ..Default::default() })?;
                options.set_extension(&self.actor, Value::Message(value));
                translate_views(service, &model.declarations)?;
            }
        }
        Ok(())
    }

    fn replace_import(&self, message: &mut DynamicMessage) {
        let Some(spawn) = &self.spawn_file else {
            return;
        };
        let imports = strings(message, "dependency");
        let Some(index) = imports.iter().position(|import| import == spawn) else {
            return;
        };
        // If the file already imports Callboard's options, remove the Spawn import and adjust the indexes of public
        // imports. Otherwise replace the Spawn import in place.
        let mut imports = imports;
        if imports.contains(&self.options_file) {
            imports.remove(index);
            shift_public_imports(message, index);
        } else {
            imports[index].clone_from(&self.options_file);
        }
        let values = imports.into_iter().map(Value::String).collect();
        message.set_field_by_name("dependency", Value::List(values));
    }
}

fn translate_views(
    service: &mut DynamicMessage,
    declared: &Declarations,
) -> Result<(), DecodeError> {
    let Some(Value::List(methods)) = service.get_field_by_name_mut("method") else { return Ok(()) };
    for method in methods.iter_mut().filter_map(Value::as_message_mut) {
        let name = method.get_field_by_name("name").and_then(|it| it.as_str().map(str::to_owned));
        if let Some(query) = declared.queries.iter().find(|it| Some(&it.name) == name.as_ref())
            && let Some(Value::Message(options)) = method.get_field_by_name_mut("options")
            && take_extension(options, "spawn.actors.view").is_some()
        {
            let sql = query.sql.clone();
            let rows_field = query.rows_field.clone();
            let option = QueryOptions { sql, rows_field, page_size: query.page_size, tool: None };
            // Set the option by number, because the user's copy of options.proto may be too old to declare it.
            let mut bytes = Vec::new();
            prost::encoding::message::encode(QUERY_NUMBER, &option, &mut bytes);
            options.merge(bytes.as_slice())?;
        }
    }
    Ok(())
}

/// Renumbers `utf8_validation = NONE` from 1 to 3. The built-in descriptor.proto predates the release of editions and
/// uses 1, which is reserved in the released version.
fn renumber_utf8_validation(options: &mut DynamicMessage) {
    if options.has_field_by_name("features")
        && let Some(Value::Message(features)) = options.get_field_by_name_mut("features")
        && features.get_field_by_name("utf8_validation").as_deref() == Some(&Value::EnumNumber(1))
    {
        features.set_field_by_name("utf8_validation", Value::EnumNumber(3));
    }
}

/// Treats maps as repeated entries, as they are on the wire, so that re-encoding preserves their order.
fn clear_map_entry_flags(message: &mut DescriptorProto) {
    if let Some(options) = &mut message.options {
        options.map_entry = None;
    }
    message.nested_type.iter_mut().for_each(clear_map_entry_flags);
}

/// Restores a field's original name, and removes its JSON name if that is the default.
fn normalize_names(field: &mut DynamicMessage) {
    let text = |name: &str| {
        field
            .get_field_by_name(name)
            .and_then(|v| v.as_str().map(str::to_owned))
            .unwrap_or_default()
    };
    let name = original_name(&text("name")).to_owned();
    let json_name = original_name(&text("json_name")).to_owned();
    let is_extension = field.has_field_by_name("extendee");
    if is_extension || json_name == default_json_name(&name) {
        field.clear_field_by_name("json_name");
    } else {
        field.set_field_by_name("json_name", Value::String(json_name));
    }
    field.set_field_by_name("name", Value::String(name));
}

/// Returns protobuf's default JSON name for a field: each underscore is removed and the next letter is capitalised.
fn default_json_name(name: &str) -> String {
    let mut json_name = String::with_capacity(name.len());
    let mut capital = false;
    for character in name.chars() {
        if character == '_' {
            capital = true;
        } else if std::mem::take(&mut capital) {
            json_name.push(character.to_ascii_uppercase());
        } else {
            json_name.push(character);
        }
    }
    json_name
}

fn take_extension(options: &mut DynamicMessage, full_name: &str) -> Option<Value> {
    let extension = options.extensions().map(|(e, _)| e).find(|e| e.full_name() == full_name)?;
    options.take_extension(&extension)
}

fn strings(message: &DynamicMessage, field: &str) -> Vec<String> {
    let value = message.get_field_by_name(field);
    let list = value.as_ref().and_then(|value| value.as_list()).unwrap_or_default();
    list.iter().filter_map(|item| item.as_str().map(str::to_owned)).collect()
}

fn shift_public_imports(message: &mut DynamicMessage, removed: usize) {
    let Some(Value::List(list)) = message.get_field_by_name_mut("public_dependency") else {
        return;
    };
    for item in list {
        if let Value::I32(index) = item
            && usize::try_from(*index).is_ok_and(|index| index > removed)
        {
            *index -= 1;
        }
    }
}

fn actor_options(
    kind: MessageDescriptor,
    settings: &ActorSettings,
    service: &str,
) -> DynamicMessage {
    let mut options = DynamicMessage::new(kind);
    let mut set = |name: &str, value: Value| options.set_field_by_name(name, value);
    if settings.type_name != service {
        set("name", Value::String(settings.type_name.clone()));
    }
    set("kind", Value::EnumNumber(settings.kind.number()));
    if settings.kind != ActorKind::Pooled {
        set("durability", Value::EnumNumber(settings.durability.number()));
    }
    if let Some(state_type) = &settings.state_type {
        set("state_type", Value::String(state_type.clone()));
    }
    for (name, value) in [
        ("idle_timeout_ms", settings.idle_timeout_ms),
        ("snapshot_interval_ms", settings.snapshot_interval_ms),
        ("turn_timeout_ms", settings.turn_timeout_ms),
    ] {
        if value != 0 {
            set(name, Value::U64(value));
        }
    }
    options
}
