//! Collects the proto comments that a host sends to the node when it registers an actor type. The generated code lists
//! them separately, because protobuf runtimes omit comments from descriptors.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{ActorSettings, Comments, File, Model, Service, Shape, ValueType};

/// The maximum number of comments per actor type. The generated Java code lists all of them in one method, and Java
/// limits a method to 64 KiB of bytecode.
const COMMENTS_MAX: usize = 2048;
/// The maximum length of a comment in bytes. A Java string constant is limited to 64 KiB in Java's modified UTF-8.
const COMMENT_BYTES_MAX: usize = 16 * 1024;
/// The maximum total size in bytes of one actor type's names and comments, which every node stores.
const COMMENTS_BYTES_MAX: usize = 128 * 1024;

impl Model {
    /// Returns the comments of an actor service, its methods, and all types reachable from the methods and the state,
    /// keyed by full name. If a limit is exceeded, the comments of the most indirectly referenced types are omitted.
    pub fn actor_comments(
        &self,
        service: &Service,
        settings: &ActorSettings,
    ) -> BTreeMap<String, String> {
        let mut collector = CommentCollector::default();
        collector.add(service.full_name.clone(), &service.comments);
        let mut waiting = VecDeque::new();
        for method in service.all_methods() {
            collector.add(format!("{}.{}", service.full_name, method.name), &method.comments);
            waiting.extend([&method.input, &method.output]);
        }
        waiting.extend(&settings.state_type);
        let mut seen = BTreeSet::new();
        while let Some(name) = waiting.pop_front() {
            // Skip built-in files. Their comments differ between compilers, but the output must be the same for all.
            if !seen.insert(name) || self.file_of(name).is_none_or(File::is_provided) {
                continue;
            }
            if let Some(message) = self.message(name) {
                collector.add(name.clone(), &message.comments);
                for field in &message.fields {
                    collector.add(format!("{name}.{}", field.name), &field.comments);
                    let (Shape::Singular(value) | Shape::Repeated(value) | Shape::Map(_, value)) =
                        &field.shape;
                    if let ValueType::Message(inner) | ValueType::Enum(inner) = value {
                        waiting.push_back(inner);
                    }
                }
            } else if let Some(item) = self.enumeration(name) {
                collector.add(name.clone(), &item.comments);
                for value in &item.values {
                    collector.add(format!("{name}.{}", value.name), &value.comments);
                }
            }
        }
        collector.comments
    }
}

#[derive(Default)]
struct CommentCollector {
    comments: BTreeMap<String, String>,
    bytes: usize,
}

impl CommentCollector {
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
