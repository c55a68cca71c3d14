//! Parses index declarations into layouts, the stored form from which entries are computed.

use callboard_types::{
    limits::{INDEX_FIELDS_MAX, INDEXES_MAX},
    queries::Index,
};
use serde::{Deserialize, Serialize};

use crate::{
    error::{Result, invalid_query, within},
    field::{Cast, Field, Location, StateSchema},
    syntax::{Parser, Path},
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

const CASTS: [(&str, Cast); 5] = [
    ("number", Cast::Number),
    ("decimal", Cast::Number),
    ("timestamp", Cast::Timestamp),
    ("string", Cast::String),
    ("nocase", Cast::Nocase),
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
    next_index_layouts(indexes, schema, encrypted, &[])
}

/// Like [`index_layouts`], for a type that has the `stored` indexes. Names that start with `_` keep the meaning that they
/// have there.
///
/// # Errors
/// As [`index_layouts`].
pub fn next_index_layouts(
    indexes: &[(String, String)],
    schema: &StateSchema,
    encrypted: bool,
    stored: &[Index],
) -> Result<Vec<Vec<u8>>> {
    if indexes.len() > INDEXES_MAX {
        return Err(invalid_query(format!(
            "a type may declare at most {INDEXES_MAX} indexes, not {}",
            indexes.len()
        )));
    }
    let own_names = own_names(stored);
    let mut declarations = Declarations { schema, encrypted, own_names, casts: Vec::new() };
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
        postcard::to_vec(&Layout::V1(fields)).map_err(|error| invalid_query(error.to_string()))
    };
    parsed.into_iter().map(encode).collect()
}

/// Returns true if nodes of release 0.1.0 cannot read the layout.
#[must_use]
pub fn is_new_layout(layout: &[u8]) -> bool {
    fields_of(layout).iter().any(|it| {
        it.cast == Some(Cast::Nocase)
            || matches!(it.location, Location::Created | Location::Updated | Location::Words(_))
    })
}

fn fields_of(layout: &[u8]) -> Vec<LayoutField> {
    postcard::from_bytes(layout).map_or_else(|_| Vec::new(), |Layout::V1(fields)| fields)
}

/// Returns the names that start with `_`, and that the indexes have only as fields of the state.
pub(crate) fn own_names(indexes: &[Index]) -> Vec<String> {
    let fields: Vec<_> = indexes.iter().flat_map(|it| fields_of(&it.layout)).collect();
    let paths = fields.iter().flat_map(|it| it.location.sources()).map(Location::path);
    let (own, times): (Vec<_>, Vec<_>) =
        paths.filter(Path::has_underscore).partition(|it| it.is_quoted);
    let names = own.iter().map(Path::first_name);
    names
        .filter(|name| times.iter().all(|it| it.first_name() != *name))
        .map(str::to_owned)
        .collect()
}

struct Declarations<'a> {
    schema: &'a StateSchema,
    encrypted: bool,
    own_names: Vec<String>,
    /// The types declared so far, with the name of the declaring index.
    casts: Vec<(Field, Cast, &'a str)>,
}

impl<'a> Declarations<'a> {
    fn index(&mut self, name: &'a str, text: &str) -> Result<Vec<LayoutField>> {
        let mut parser = Parser::new(text)?;
        let mut fields: Vec<LayoutField> = Vec::new();
        parser.separated(",", |parser| {
            let mut path = parser.path()?;
            path.is_quoted |= self.own_names.iter().any(|it| it == path.first_name());
            let added = self.schema.resolve(&path).and_then(|field| {
                self.schema.check_name(&path, &field)?;
                let parsed = self.modifiers(parser, name, &field)?;
                add(&mut fields, parsed, &field)
            });
            added.map_err(|why| parser.error_at(path.at, why))
        })?;
        parser.require_end(
            "a comma, number, decimal, timestamp, string, nocase, words, asc, desc or plaintext",
        )?;
        Ok(fields)
    }

    fn modifiers(
        &mut self,
        parser: &mut Parser<'_>,
        index: &'a str,
        field: &Field,
    ) -> Result<LayoutField, String> {
        field.require_comparable()?;
        let mut direction = None;
        let mut has_cast = false;
        let mut is_words = false;
        let mut is_plaintext = false;
        loop {
            if let Some((_, cast)) = CASTS.iter().find(|it| parser.accept(it.0)) {
                self.add_cast(field, *cast, index)?;
                has_cast = true;
            } else if let Some(word) = ["asc", "desc"].into_iter().find(|it| parser.accept(it)) {
                if direction.replace(word).is_some() {
                    return Err(format!("{} has two directions", field.path()));
                }
            } else if parser.accept("words") {
                field.require_text()?;
                is_words = true;
            } else if parser.accept("plaintext") {
                is_plaintext = true;
            } else {
                break;
            }
        }
        if is_words && (has_cast || direction.is_some()) {
            return Err("`words` can be combined only with `plaintext`".to_owned());
        }
        // The store does not encrypt keys.
        is_plaintext |= *field == Field::KEY && !is_words;
        let protection = match (self.encrypted, is_plaintext) {
            (false, _) => Protection::Unencrypted,
            (true, true) => Protection::Plaintext,
            (true, false) => Protection::Hashed,
        };
        let location = field.location.clone();
        let location = if is_words { Location::Words(vec![location]) } else { location };
        Ok(LayoutField { location, cast: None, descending: direction == Some("desc"), protection })
    }

    fn add_cast(&mut self, field: &Field, cast: Cast, index: &'a str) -> Result<(), String> {
        let path = field.path();
        let noun = cast.noun();
        let converts = matches!(
            (&field.stored_type, cast),
            (Type::Any | Type::Text, _) | (Type::Number, Cast::Timestamp)
        );
        if cast.target() != field.stored_type && (!converts || *field == Field::KEY) {
            return Err(format!(
                "{path} is {}, and cannot be indexed as a {noun}",
                field.stored_type.describe()
            ));
        }
        match self.casts.iter().find(|it| it.0 == *field) {
            Some((_, other, name)) if *other != cast => {
                let other = other.noun();
                return Err(format!(
                    "{path} is a {noun} here, but a {other} in index {name:?}; a field has one type"
                ));
            }
            Some(_) => {}
            None => self.casts.push((field.clone(), cast, index)),
        }
        Ok(())
    }
}

/// Appends a field to an index. The words of adjacent fields form one list.
fn add(fields: &mut Vec<LayoutField>, added: LayoutField, field: &Field) -> Result<(), String> {
    let as_field = |it: &LayoutField| Field::at(it.location.clone(), Type::Any);
    let is_words = as_field(&added).is_words();
    let Some(LayoutField { location: Location::Words(sources), protection, .. }) =
        fields.last_mut().filter(|_| is_words)
    else {
        let earlier: Vec<_> = fields.iter().map(as_field).collect();
        if is_words && earlier.iter().any(Field::is_list) {
            let problem =
                "the `words` fields of an index must be adjacent, and it can have no other list";
            return Err(problem.to_owned());
        }
        check_addition(&earlier, &as_field(&added))?;
        fields.push(added);
        return Ok(());
    };
    if sources.len() == INDEX_FIELDS_MAX {
        return Err(format!("an index may have the words of at most {INDEX_FIELDS_MAX} fields"));
    } else if sources.contains(&field.location) {
        return Err(format!("{} is listed twice", field.path()));
    } else if *protection != added.protection {
        return Err("either all `words` fields of an index are `plaintext`, or none".to_owned());
    }
    sources.push(field.location.clone());
    Ok(())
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
