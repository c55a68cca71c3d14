//! A serializer that only finds values that JSON would lose: NaN and infinity, which `serde_json` turns into null, and
//! fields that share their name with a flattened field or an enum's tag.

use std::{
    collections::{HashMap, hash_map::Entry},
    fmt::{self, Display},
    io::Cursor,
    mem,
};

use serde::ser::{self, Error as _, Serialize};

/// Longer values of two fields with one name count as different.
const COMPARED_BYTES_MAX: usize = 256;

/// A value that JSON cannot represent.
#[derive(Debug)]
pub(super) struct Unwritable {
    path: String,
    problem: String,
}

type Result<T = ()> = std::result::Result<T, Unwritable>;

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

#[derive(Default)]
struct Check {
    elements: usize,
    /// The name of a struct's first field, which is where serde writes an enum's tag.
    first_name: Option<&'static str>,
    /// The entries so far, for a map of unknown length. Serde writes a struct with flattened fields as such a map.
    entries: Option<HashMap<String, Option<Vec<u8>>>>,
    /// The key whose value comes next, if `entries` is set.
    key: String,
}

impl Check {
    fn set_key<K: Serialize + ?Sized>(&mut self, key: &K) {
        if self.entries.is_some() {
            self.key = serde_json::to_string(key).unwrap_or_default();
        }
    }

    /// Fails if the key has already had another value. A repeated id with the same value loses nothing.
    fn add_entry<V: Serialize + ?Sized>(&mut self, value: &V) -> Result {
        let Some(entries) = &mut self.entries else { return Ok(()) };
        let mut buffer = Cursor::new([0; COMPARED_BYTES_MAX]);
        let written = serde_json::to_writer(&mut buffer, value).ok();
        let text = written.map(|()| buffer.get_ref()[..buffer.position() as usize].to_vec());
        match entries.entry(mem::take(&mut self.key)) {
            Entry::Vacant(entry) => _ = entry.insert(text),
            Entry::Occupied(entry) if text.is_some() && *entry.get() == text => {}
            Entry::Occupied(entry) => return Err(repeated(entry.key().trim_matches('"'))),
        }
        Ok(())
    }
}

fn repeated(name: &str) -> Unwritable {
    let problem = "two fields have this name, so a reader would lose one; rename one of them";
    Unwritable { path: format!(".{name}"), problem: problem.to_owned() }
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
    type Ok = ();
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
            true => Ok(()),
            false => Err(Unwritable::custom(format!("it is {value}; use None or a string"))),
        }
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self> {
        Ok(Self { entries: length.is_none().then(HashMap::new), ..Self::default() })
    }

    accept! { () = ();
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
            type Ok = ();
            type Error = Unwritable;
            accept! { () = (); end() }

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result {
                self.elements += 1;
                $(if *self.first_name.get_or_insert($name) == $name && self.elements > 1 {
                    return Err(repeated($name));
                })?
                check(value, || match None::<&str>$(.or(Some($name)))? {
                    Some(name) => format!(".{name}"),
                    None => format!("[{}]", self.elements - 1),
                })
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
    type Ok = ();
    type Error = Unwritable;
    accept! { () = (); end() }

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Result {
        self.set_key(key);
        Ok(())
    }

    fn serialize_value<V: Serialize + ?Sized>(&mut self, value: &V) -> Result {
        check(value, String::new)?;
        self.add_entry(value)
    }

    fn serialize_entry<K, V>(&mut self, key: &K, value: &V) -> Result
    where
        K: Serialize + ?Sized,
        V: Serialize + ?Sized,
    {
        check(value, || format!("[{}]", serde_json::to_string(key).unwrap_or_default()))?;
        self.set_key(key);
        self.add_entry(value)
    }
}
