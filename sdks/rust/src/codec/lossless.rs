//! A serializer that only finds values that JSON would lose: NaN and infinity, which `serde_json` turns into null, and
//! fields that share their name with a flattened field or an enum's tag.

use std::{
    collections::{HashMap, HashSet},
    fmt::{self, Display},
};

use serde::{
    Deserializer,
    de::{MapAccess, Visitor},
    ser::{self, Error as _, Serialize},
};
use serde_json::value::RawValue;

use crate::tree::{DEPTH_MAX, Tree};

/// A value that JSON cannot represent.
#[derive(Debug)]
pub(super) struct Unwritable {
    path: String,
    problem: String,
}

/// The default result says whether an object in the value has two fields with one name.
type Result<T = bool> = std::result::Result<T, Unwritable>;

impl Display for Unwritable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} cannot be written as JSON: {}", self.path, self.problem)
    }
}

impl std::error::Error for Unwritable {}

impl ser::Error for Unwritable {
    fn custom<T: Display>(problem: T) -> Self {
        Self { path: String::new(), problem: problem.to_string() }
    }
}

/// Checks a value. The path in the error begins with `segment`.
pub(super) fn check<T: Serialize + ?Sized>(value: &T, segment: impl FnOnce() -> String) -> Result {
    let checked = value.serialize(Check::default());
    checked.map_err(|error| Unwritable { path: segment() + &error.path, ..error })
}

/// Fails if two fields of one object have the same name and different values. A repeated id or tag loses nothing.
pub(super) fn check_repeats(value: &RawValue, path: &str, depth: usize) -> Result<()> {
    if depth == DEPTH_MAX {
        return Ok(());
    }
    let items = serde_json::from_str::<Vec<&RawValue>>(value.get()).unwrap_or_default();
    for (index, item) in items.into_iter().enumerate() {
        check_repeats(item, &format!("{path}[{index}]"), depth + 1)?;
    }
    let parse = |value: &RawValue| Tree::parse(value.get().as_bytes()).ok();
    let mut seen = HashMap::new();
    for (name, inner) in value.deserialize_map(Entries).unwrap_or_default() {
        let path = format!("{path}.{name}");
        check_repeats(inner, &path, depth + 1)?;
        if seen.insert(name, inner).is_some_and(|other| parse(other) != parse(inner)) {
            let problem =
                "two fields have this name, so a reader would lose one; rename one of them";
            return Err(Unwritable { path, problem: problem.to_owned() });
        }
    }
    Ok(())
}

/// Reads all entries of an object, including those with a repeated name.
struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(
        self,
        mut entries: A,
    ) -> std::result::Result<Self::Value, A::Error> {
        std::iter::from_fn(|| entries.next_entry().transpose()).collect()
    }
}

#[derive(Default)]
struct Check {
    elements: usize,
    /// The name of a struct's first field, which is where serde writes an enum's tag.
    first_name: Option<&'static str>,
    /// The keys so far, for a map of unknown length. Serde writes a struct with flattened fields as such a map.
    keys: Option<HashSet<String>>,
    has_repeats: bool,
}

/// Defines methods that ignore their arguments.
macro_rules! accept {
    ($output:ty = $value:expr; $($method:ident($($argument:ty),*))+) => {$(
        fn $method(self, $(_: $argument),*) -> Result<$output> {
            Ok($value)
        }
    )+};
}

/// Defines methods that check their last argument without extending the path.
macro_rules! descend {
    ($receiver:ty; $($method:ident($($argument:ty),*))+) => {$(
        fn $method<T: Serialize + ?Sized>(self: $receiver, $(_: $argument,)* value: &T) -> Result {
            check(value, String::new)
        }
    )+};
}

impl ser::Serializer for Check {
    type Ok = bool;
    type Error = Unwritable;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f32(self, value: f32) -> Result {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result {
        match value.is_finite() {
            true => Ok(false),
            false => Err(Unwritable::custom(format!("it is {value}; use None or a string"))),
        }
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self> {
        Ok(Self { keys: length.is_none().then(HashSet::new), ..Self::default() })
    }

    accept! { bool = false;
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(&str) serialize_unit_variant(&str, u32, &str)
    }
    accept! { Self = Self::default();
        serialize_seq(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(&str, usize) serialize_tuple_variant(&str, u32, &str, usize)
        serialize_struct(&str, usize) serialize_struct_variant(&str, u32, &str, usize)
    }
    descend! { Self;
        serialize_some() serialize_newtype_struct(&str) serialize_newtype_variant(&str, u32, &str)
    }
}

/// Implements the traits for lists and structs. The path has a field's name if there is one, and otherwise the index.
macro_rules! containers {
    ($($container:ident::$method:ident($($name:ident)?))+) => {$(
        impl ser::$container for Check {
            type Ok = bool;
            type Error = Unwritable;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                self.elements += 1;
                $(self.has_repeats |= *self.first_name.get_or_insert($name) == $name && self.elements > 1;)?
                self.has_repeats |= check(value, || match None::<&str>$(.or(Some($name)))? {
                    Some(name) => format!(".{name}"),
                    None => format!("[{}]", self.elements - 1),
                })?;
                Ok(())
            }

            fn end(self) -> Result {
                Ok(self.has_repeats)
            }
        }
    )+};
}

containers! {
    SerializeSeq::serialize_element() SerializeTuple::serialize_element()
    SerializeTupleStruct::serialize_field() SerializeTupleVariant::serialize_field()
    SerializeStruct::serialize_field(name) SerializeStructVariant::serialize_field(name)
}

impl ser::SerializeMap for Check {
    type Ok = bool;
    type Error = Unwritable;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Result<()> {
        if let Some(keys) = &mut self.keys {
            self.has_repeats |= !keys.insert(serde_json::to_string(key).unwrap_or_default());
        }
        Ok(())
    }

    fn serialize_value<V: Serialize + ?Sized>(&mut self, value: &V) -> Result<()> {
        self.has_repeats |= check(value, String::new)?;
        Ok(())
    }

    fn serialize_entry<K, V>(&mut self, key: &K, value: &V) -> Result<()>
    where
        K: Serialize + ?Sized,
        V: Serialize + ?Sized,
    {
        self.has_repeats |=
            check(value, || format!("[{}]", serde_json::to_string(key).unwrap_or_default()))?;
        self.serialize_key(key)
    }

    fn end(self) -> Result {
        Ok(self.has_repeats)
    }
}
