//! Parses index declarations into layouts, the stored form from which entries are computed.

use callboard_types::limits::{INDEX_FIELDS_MAX, INDEXES_MAX};
use serde::{Deserialize, Serialize};

use crate::{
    error::{Result, invalid_query, within},
    field::{Cast, Field, Location, StateSchema},
    syntax::Parser,
    value::Type,
};

/// The stored definition of an index. Any change to the entries that a layout produces needs a new variant.
#[derive(Serialize, Deserialize)]
pub(super) enum Layout {
    V1(Vec<LayoutField>),
}

#[derive(Serialize, Deserialize)]
pub(super) struct LayoutField {
    pub location: Location,
    pub cast: Option<Cast>,
    pub descending: bool,
    pub protection: Protection,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Protection {
    /// The store was not encrypted when the index was declared.
    Unencrypted,
    Plaintext,
    Hashed,
}

const CASTS: [(&str, Cast); 4] = [
    ("number", Cast::Number),
    ("decimal", Cast::Number),
    ("timestamp", Cast::Timestamp),
    ("string", Cast::String),
];

/// Returns the layout of each index, given as its name and its fields. A type that one index declares for a field
/// applies in all of them.
///
/// # Errors
/// Returns `InvalidQuery` if a declaration is malformed, does not fit the schema, or contradicts another.
pub fn index_layouts(
    indexes: &[(String, String)],
    schema: &StateSchema,
    encrypted: bool,
) -> Result<Vec<Vec<u8>>> {
    if indexes.len() > INDEXES_MAX {
        return Err(invalid_query(format!(
            "a type may declare at most {INDEXES_MAX} indexes, not {}",
            indexes.len()
        )));
    }
    let mut declarations = Declarations { schema, encrypted, casts: Vec::new() };
    let parsed = indexes.iter().map(|(name, text)| {
        declarations.index(name, text).map_err(|error| within(format!("index {name:?}"), error))
    });
    let parsed = parsed.collect::<Result<Vec<_>>>()?;
    let encode = |mut fields: Vec<LayoutField>| {
        for field in &mut fields {
            let declared =
                declarations.casts.iter().find(|(known, ..)| known.location == field.location);
            field.cast = declared
                .filter(|(known, cast, _)| cast.target() != known.stored_type)
                .map(|(_, cast, _)| *cast);
        }
        postcard::to_stdvec(&Layout::V1(fields)).map_err(|error| invalid_query(error.to_string()))
    };
    parsed.into_iter().map(encode).collect()
}

struct Declarations<'a> {
    schema: &'a StateSchema,
    encrypted: bool,
    /// The types declared so far, with the name of the declaring index.
    casts: Vec<(Field, Cast, &'a str)>,
}

impl<'a> Declarations<'a> {
    fn index(&mut self, name: &'a str, text: &str) -> Result<Vec<LayoutField>> {
        let mut parser = Parser::new(text)?;
        let mut earlier = Vec::new();
        let fields = parser.separated(",", |parser| {
            let path = parser.path()?;
            let parsed = self.schema.resolve(&path).and_then(|field| {
                check_addition(&earlier, &field)?;
                earlier.push(field.clone());
                self.modifiers(parser, name, field)
            });
            parsed.map_err(|why| parser.error_at(path.at, why))
        })?;
        parser
            .require_end("a comma, number, decimal, timestamp, string, asc, desc or plaintext")?;
        Ok(fields)
    }

    fn modifiers(
        &mut self,
        parser: &mut Parser<'_>,
        index: &'a str,
        field: Field,
    ) -> Result<LayoutField, String> {
        let mut direction = None;
        // The store does not encrypt keys.
        let mut is_plaintext = field == Field::KEY;
        loop {
            if let Some((_, cast)) = CASTS.iter().find(|it| parser.accept(it.0)) {
                self.add_cast(&field, *cast, index)?;
            } else if let Some(word) = ["asc", "desc"].into_iter().find(|it| parser.accept(it)) {
                if direction.replace(word).is_some() {
                    return Err(format!("{} has two directions", field.path()));
                }
            } else if parser.accept("plaintext") {
                is_plaintext = true;
            } else {
                break;
            }
        }
        let protection = match (self.encrypted, is_plaintext) {
            (false, _) => Protection::Unencrypted,
            (true, true) => Protection::Plaintext,
            (true, false) => Protection::Hashed,
        };
        Ok(LayoutField {
            location: field.location,
            cast: None,
            descending: direction == Some("desc"),
            protection,
        })
    }

    fn add_cast(&mut self, field: &Field, cast: Cast, index: &'a str) -> Result<(), String> {
        let path = field.path();
        let keyword = cast.keyword();
        let converts = matches!(
            (&field.stored_type, cast),
            (Type::Any | Type::Text, _) | (Type::Number, Cast::Timestamp)
        );
        if cast.target() != field.stored_type && (!converts || *field == Field::KEY) {
            return Err(format!(
                "{path} is {}, and cannot be indexed as a {keyword}",
                field.stored_type.describe()
            ));
        }
        match self.casts.iter().find(|it| it.0 == *field) {
            Some((_, other, name)) if *other != cast => {
                let other = other.keyword();
                return Err(format!(
                    "{path} is a {keyword} here, but a {other} in index {name:?}; a field has one type"
                ));
            }
            Some(_) => {}
            None => self.casts.push((field.clone(), cast, index)),
        }
        Ok(())
    }
}

/// Checks that an index with the `earlier` fields can also have `field`.
pub(crate) fn check_addition(earlier: &[Field], field: &Field) -> Result<(), String> {
    if earlier.len() == INDEX_FIELDS_MAX {
        Err(format!("an index may have at most {INDEX_FIELDS_MAX} fields"))
    } else if earlier.iter().any(|it| it.location == field.location) {
        Err(format!("{} is listed twice", field.path()))
    } else if field.is_list() && earlier.iter().any(Field::is_list) {
        Err("an index may have only one list field".to_owned())
    } else {
        field.require_comparable()
    }
}
