//! The features that hold for a declaration: its own, else those of what it stands in, else the edition's.

use prost_reflect::DynamicMessage;

/// `features.field_presence`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// Not set and set to the default differ.
    Explicit,
    /// The default is not written.
    Implicit,
    /// `LEGACY_REQUIRED`.
    Required,
}

/// The resolved features that decide about types and encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Features {
    /// Of singular fields outside of oneofs.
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
    /// Where nobody says anything.
    pub const EDITION_2023: Features = Features {
        presence: Presence::Explicit,
        closed: false,
        packed: true,
        delimited: false,
        legacy_json: false,
    };

    /// Those of a declaration that inherits these and has `options`.
    #[must_use]
    pub fn with(self, options: &DynamicMessage) -> Features {
        let own = options.get_field_by_name("features");
        let said = |name: &str| {
            let value = own.as_ref()?.as_message()?.get_field_by_name(name)?;
            value.as_enum_number().filter(|number| *number != 0)
        };
        // The numbers are those of the enums in google.protobuf.FeatureSet.
        let is = |name, number, inherited| said(name).map_or(inherited, |said| said == number);
        Features {
            presence: match said("field_presence") {
                Some(1) => Presence::Explicit,
                Some(2) => Presence::Implicit,
                Some(3) => Presence::Required,
                _ => self.presence,
            },
            closed: is("enum_type", 2, self.closed),
            packed: is("repeated_field_encoding", 1, self.packed),
            delimited: is("message_encoding", 2, self.delimited),
            legacy_json: is("json_format", 2, self.legacy_json),
        }
    }
}
