//! The comments that a host registers with an actor type: protobuf's runtimes leave them out of descriptors.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{ActorSettings, Comments, File, Model, Service, Shape, ValueType};

/// Most comments of one type: a Java method, which lists them, has at most 64 KiB of code.
const COMMENTS_MAX: usize = 2048;
/// Longest comment, in bytes: a Java constant has at most 64 KiB, in an encoding of its own.
const COMMENT_BYTES_MAX: usize = 16 * 1024;
/// Most bytes of names and comments of one type, which every node keeps.
const COMMENTS_BYTES_MAX: usize = 128 * 1024;

impl Model {
    /// The comments of an actor service, of its methods, and of all that they and its state reach, by full name. Beyond the
    /// limits, those farthest from the service are left out.
    pub fn actor_comments(
        &self,
        service: &Service,
        settings: &ActorSettings,
    ) -> BTreeMap<String, String> {
        let mut found = Found::default();
        found.add(service.full_name.clone(), &service.comments);
        let mut waiting = VecDeque::new();
        for method in &service.methods {
            found.add(format!("{}.{}", service.full_name, method.name), &method.comments);
            waiting.extend([&method.input, &method.output]);
        }
        waiting.extend(&settings.state_type);
        let mut seen = BTreeSet::new();
        while let Some(name) = waiting.pop_front() {
            // Built-in files have other comments with each compiler, and the output must not depend on that.
            if !seen.insert(name) || self.file_of(name).is_none_or(File::is_provided) {
                continue;
            }
            if let Some(message) = self.message(name) {
                found.add(name.clone(), &message.comments);
                for field in &message.fields {
                    found.add(format!("{name}.{}", field.name), &field.comments);
                    let (Shape::Singular(value) | Shape::Repeated(value) | Shape::Map(_, value)) =
                        &field.shape;
                    if let ValueType::Message(inner) | ValueType::Enum(inner) = value {
                        waiting.push_back(inner);
                    }
                }
            } else if let Some(item) = self.enumeration(name) {
                found.add(name.clone(), &item.comments);
                for value in &item.values {
                    found.add(format!("{name}.{}", value.name), &value.comments);
                }
            }
        }
        found.comments
    }
}

#[derive(Default)]
struct Found {
    comments: BTreeMap<String, String>,
    bytes: usize,
}

impl Found {
    fn add(&mut self, name: String, comments: &Comments) {
        let mut text = comments.lines().join("\n");
        text.truncate(text.floor_char_boundary(COMMENT_BYTES_MAX));
        let bytes = self.bytes + name.len() + text.len();
        if !text.is_empty() && bytes <= COMMENTS_BYTES_MAX && self.comments.len() < COMMENTS_MAX {
            self.bytes = bytes;
            self.comments.insert(name, text);
        }
    }
}
