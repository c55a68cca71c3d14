//! Resolves the edition features of a declaration. Its own features override those of the enclosing declaration, which
//! override the edition's defaults.

use prost_reflect::DynamicMessage;

/// `features.field_presence`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// An unset field is distinct from a field set to its default.
    Explicit,
    /// A field that has its default value is not encoded.
    Implicit,
    /// `LEGACY_REQUIRED`.
    Required,
}

/// The resolved features that affect types and encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features {
    /// The presence of singular fields that are not in a oneof.
    pub presence: Presence,
    /// `enum_type = CLOSED`.
    pub closed: bool,
    /// `repeated_field_encoding = PACKED`.
    pub packed: bool,
    /// `message_encoding = DELIMITED`.
    pub delimited: bool,
    /// `json_format = LEGACY_BEST_EFFORT`: JSON names may collide.
    pub legacy_json: bool,
}

impl Features {
    /// The defaults of edition 2023.
    pub const EDITION_2023: Features = Features {
        presence: Presence::Explicit,
        closed: false,
        packed: true,
        delimited: false,
        legacy_json: false,
    };

    /// Returns the features of a declaration that inherits `self` and has `options`.
    #[must_use]
    pub fn with(self, options: &DynamicMessage) -> Features {
        let overrides = options.get_field_by_name("features");
        let specified = |name: &str| {
            let value = overrides.as_ref()?.as_message()?.get_field_by_name(name)?;
            value.as_enum_number().filter(|number| *number != 0)
        };
        // The numbers are the enum values in google.protobuf.FeatureSet.
        let has_value = |name, number, inherited| {
            specified(name).map_or(inherited, |specified| specified == number)
        };
        Features {
            presence: match specified("field_presence") {
                Some(1) => Presence::Explicit,
                Some(2) => Presence::Implicit,
                Some(3) => Presence::Required,
                _ => self.presence,
            },
            closed: has_value("enum_type", 2, self.closed),
            packed: has_value("repeated_field_encoding", 1, self.packed),
            delimited: has_value("message_encoding", 2, self.delimited),
            legacy_json: has_value("json_format", 2, self.legacy_json),
        }
    }
}
