//! Decides whether a commit leaves all indexed fields unchanged. This runs on every commit, so it compares encoded
//! values in one pass over each state.

use crate::{
    document::{Document, Format},
    field::{Location, Step},
    json,
    syntax::STATE,
    wire::{self, Hop, Leaf, Record, WirePath},
};

/// The number of an object's fields that one pass compares, using the stack.
const FIELDS_PER_PASS: usize = 16;

/// The parts of a document that any index reads.
#[derive(Debug, Default)]
pub(crate) struct IndexedParts {
    has_tags: bool,
    has_created: bool,
    has_updated: bool,
    has_enums: bool,
    names: Tree<String>,
    numbers: Tree<u32>,
    /// The distinct messages that the state's fields were resolved in, with `None` for JSON.
    messages: Vec<Option<String>>,
}

/// Paths, merged by their common prefixes.
#[derive(Debug, Default)]
struct Tree<K> {
    /// True if a path ends here, so that any difference counts.
    is_leaf: bool,
    children: Vec<(K, Tree<K>)>,
}

impl IndexedParts {
    /// Records that an index reads a field: by its names for JSON states, and by its field numbers for protobuf states.
    pub(crate) fn add(&mut self, location: &Location) {
        match location {
            Location::Key => {}
            Location::Tag(_) | Location::AllTags => self.has_tags = true,
            Location::Words(fields) => fields.iter().for_each(|it| self.add(it)),
            Location::State { steps, wire } => self.add_state_field(steps, wire.as_ref()),
            Location::Created | Location::Updated => {
                self.has_created |= *location == Location::Created;
                self.has_updated |= *location == Location::Updated;
                // A JSON state can have its own field of this name.
                self.names.child(location.path().first_name().to_owned()).is_leaf = true;
            }
        }
    }

    fn add_state_field(&mut self, steps: &[Step], wire: Option<&WirePath>) {
        let mut names = &mut self.names;
        names.is_leaf |= steps.first().is_some_and(|it| it.name == STATE);
        for step in steps {
            if step.json_name != step.name {
                names.child(step.json_name.clone()).is_leaf = true;
            }
            names = names.child(step.name.clone());
            names.is_leaf |= step.each;
        }
        names.is_leaf = true;
        let message = wire.map(|it| it.message.clone());
        if !self.messages.contains(&message) {
            self.messages.push(message);
        }
        let Some(wire) = wire else { return };
        self.has_enums |= wire.leaf == Leaf::Enum;
        let mut numbers = &mut self.numbers;
        for hop in &wire.hops {
            let (Hop::Field(number) | Hop::Each(number) | Hop::Entry { number, .. }) = hop;
            numbers = numbers.child(*number);
            numbers.is_leaf |= matches!(hop, Hop::Entry { .. });
        }
        numbers.is_leaf = true;
    }

    pub(crate) fn is_stable(&self, document: Document<'_>) -> bool {
        match Format::of(document.content_type) {
            Format::Json => !self.has_enums,
            Format::Protobuf => self
                .messages
                .iter()
                .all(|it| it.as_ref().is_some_and(|name| document.message_name(name) == name)),
            Format::Opaque => true,
        }
    }

    pub(crate) fn are_equal(&self, a: Document<'_>, b: Document<'_>) -> bool {
        if a.key != b.key || (self.has_tags && a.tags != b.tags) {
            return false;
        }
        if (self.has_created && a.created != b.created)
            || (self.has_updated && a.updated != b.updated)
        {
            return false;
        }
        if self.names.children.is_empty() {
            return true;
        }
        if a.content_type != b.content_type || a.type_url != b.type_url {
            return false;
        }
        match Format::of(a.content_type) {
            Format::Json => match (str::from_utf8(a.state), str::from_utf8(b.state)) {
                (Ok(a), Ok(b)) => self.names.same_json(a, b),
                _ => false,
            },
            Format::Protobuf => {
                a.state == b.state
                    || (self.is_stable(a)
                        && !self.numbers.is_leaf
                        && self.numbers.same_message(a.state, b.state))
            }
            Format::Opaque => true,
        }
    }
}

impl<K: Default + PartialEq> Tree<K> {
    fn child(&mut self, key: K) -> &mut Self {
        let position = self.children.iter().position(|it| it.0 == key).unwrap_or_else(|| {
            self.children.push((key, Self::default()));
            self.children.len() - 1
        });
        &mut self.children[position].1
    }
}

impl Tree<String> {
    fn same_json(&self, a: &str, b: &str) -> bool {
        let same_fields = |children: &[(String, Self)]| {
            let (Some(a), Some(b)) = (Self::pick(children, a), Self::pick(children, b)) else {
                return false;
            };
            children.iter().enumerate().all(|(at, (_, child))| child.same_json(a[at], b[at]))
        };
        a == b || (!self.is_leaf && self.children.chunks(FIELDS_PER_PASS).all(same_fields))
    }

    fn pick<'a>(
        children: &[(String, Self)],
        object: &'a str,
    ) -> Option<[&'a str; FIELDS_PER_PASS]> {
        let mut values = [""; FIELDS_PER_PASS];
        json::visit_fields(object, |name, value| {
            if let Some(position) = children.iter().position(|it| it.0 == name) {
                values[position] = value;
            }
        })?;
        Some(values)
    }
}

impl Tree<u32> {
    fn same_message(&self, a: &[u8], b: &[u8]) -> bool {
        let child = |number| self.children.iter().find(|it| it.0 == number).map(|it| &it.1);
        let matters =
            |record: &Option<Record<'_>>| record.is_none_or(|it| child(it.number).is_some());
        let is_same = |a: Record<'_>, b: Record<'_>| match child(a.number) {
            Some(child) if !child.is_leaf && a.can_be_message() && b.can_be_message() => {
                a.number == b.number && child.same_message(a.content, b.content)
            }
            Some(child) => child.is_leaf && a.whole == b.whole,
            None => false,
        };
        let mut a = wire::records(a).filter(matters);
        let mut b = wire::records(b).filter(matters);
        loop {
            match (a.next(), b.next()) {
                (None, None) => return true,
                (Some(Some(a)), Some(Some(b))) if is_same(a, b) => {}
                _ => return false,
            }
        }
    }
}
