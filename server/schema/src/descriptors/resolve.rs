//! Fills in the details that some compilers and runtimes leave implicit: JSON names and fully qualified type names.
//!
//! Encoding the descriptor pool would also produce these details, but not deterministically: the pool writes maps
//! inside options in a random order.

use prost_reflect::DescriptorPool;
use prost_types::{DescriptorProto, FieldDescriptorProto};

use super::raw::{Field, Message, Set};

/// Returns `set` with the names that `pool` resolved. `pool` must have been built from `set`.
pub(super) fn resolved(mut set: Set, pool: &DescriptorPool) -> Set {
    for (file, known) in set.file.iter_mut().zip(pool.file_descriptor_protos()) {
        messages(&mut file.message_type, &known.message_type);
        fields(&mut file.extension, &known.extension);
        let methods = file.service.iter_mut().flat_map(|service| &mut service.method);
        for (method, known) in methods.zip(known.service.iter().flat_map(|it| &it.method)) {
            method.input_type.clone_from(&known.input_type);
            method.output_type.clone_from(&known.output_type);
        }
    }
    set
}

fn messages(list: &mut [Message], known: &[DescriptorProto]) {
    for (message, known) in list.iter_mut().zip(known) {
        fields(&mut message.field, &known.field);
        fields(&mut message.extension, &known.extension);
        messages(&mut message.nested_type, &known.nested_type);
    }
}

fn fields(list: &mut [Field], known: &[FieldDescriptorProto]) {
    for (field, known) in list.iter_mut().zip(known) {
        (field.kind, field.label) = (known.r#type, Some(known.label().into()));
        field.type_name.clone_from(&known.type_name);
        field.extendee.clone_from(&known.extendee);
        field.json_name.clone_from(&known.json_name);
    }
}
