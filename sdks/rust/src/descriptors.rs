//! Collects the protobuf descriptors that a host registers with its types.

use std::collections::HashSet;

use callboard_proto::{
    FILE_DESCRIPTOR_SET, options::v1::ActionOptions, types::v1::ActorTypeDefinition,
};
use prost_reflect::{DescriptorPool, FileDescriptor, MessageDescriptor, MethodDescriptor};

#[derive(Default)]
pub(crate) struct Descriptors {
    /// Created for the first type that uses protobuf.
    pool: Option<DescriptorPool>,
    included: HashSet<String>,
    /// The encoded `FileDescriptorSet` of the files in use, imports first.
    pub(crate) set: Vec<u8>,
}

impl Descriptors {
    /// Adds the files of a type, applies their option `internal`, and returns the descriptor of the type's state.
    pub(crate) fn add(
        &mut self,
        files: &[&[u8]],
        definition: &mut ActorTypeDefinition,
    ) -> Result<Option<MessageDescriptor>, String> {
        let actions = definition.actions.iter();
        let names = actions.flat_map(|action| [&action.input_type, &action.output_type]);
        let queries = definition.queries.iter();
        let names = names.chain(queries.flat_map(|query| [&query.input_type, &query.output_type]));
        let names = names.chain(definition.workflow.iter().flat_map(|workflow| {
            let signals = workflow.signals.iter().map(|signal| &signal.input_type);
            signals.chain([&workflow.input_type, &workflow.output_type])
        }));
        let names: Vec<_> =
            names.chain([&definition.state_type]).filter(|n| !n.is_empty()).collect();
        if names.is_empty() && definition.service.is_empty() {
            return Ok(None);
        }
        let pool = self.load(files).map_err(|error| format!("a descriptor is invalid: {error}"))?;
        for name in names {
            let missing = || format!("the message {name} is not in the type's descriptors");
            self.include(&pool.get_message_by_name(name).ok_or_else(missing)?.parent_file());
        }
        if let Some(service) = pool.get_service_by_name(&definition.service) {
            self.include(&service.parent_file());
            for action in &mut definition.actions {
                let method = service.methods().find(|method| method.name() == action.name);
                action.internal |=
                    method.as_ref().and_then(options).is_some_and(|set| set.internal);
            }
        }
        Ok(pool.get_message_by_name(&definition.state_type))
    }

    fn load(&mut self, files: &[&[u8]]) -> Result<DescriptorPool, prost_reflect::DescriptorError> {
        let pool = self.pool.get_or_insert_with(DescriptorPool::global);
        if !files.is_empty() {
            pool.decode_file_descriptor_set(FILE_DESCRIPTOR_SET)?;
        }
        files.iter().try_for_each(|file| pool.decode_file_descriptor_proto(*file))?;
        Ok(pool.clone())
    }

    fn include(&mut self, file: &FileDescriptor) {
        if self.included.insert(file.name().to_owned()) {
            file.dependencies().for_each(|import| self.include(&import));
            // The structs of prost-types would drop custom options, so the set's only field is written directly.
            prost::encoding::bytes::encode(1, &file.encode_to_vec(), &mut self.set);
        }
    }
}

fn options(method: &MethodDescriptor) -> Option<ActionOptions> {
    let extension = method.parent_pool().get_extension_by_name("callboard.options.v1.action")?;
    method.options().get_extension(&extension).as_message()?.transcode_to().ok()
}
