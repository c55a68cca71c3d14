//! Computes the digest of a step's arguments. It is the same in every process, and journals depend on its format.

use std::any::type_name;

use serde::{Serialize, Serializer, ser};
use serde_json::Error;
use xxhash_rust::xxh3::xxh3_128;

type Result<T = u128> = std::result::Result<T, Error>;

/// Returns a hash that ignores the order of fields, of a map's entries and of a `HashSet`'s items.
pub(super) fn digest<T: Serialize + ?Sized>(value: &T) -> Result {
    value.serialize(Digest)
}

struct Digest;

/// The digests of a compound value's parts.
struct Parts {
    variant: &'static str,
    is_ordered: bool,
    digests: Vec<u128>,
}

impl Parts {
    fn new(variant: &'static str, is_ordered: bool) -> Self {
        Self { variant, is_ordered, digests: Vec::new() }
    }

    fn push<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.digests.push(digest(value)?);
        Ok(())
    }

    fn finish(mut self) -> Result {
        if !self.is_ordered {
            self.digests.sort_unstable();
        }
        scalar(&(self.variant, self.digests))
    }
}

fn scalar(value: &impl Serialize) -> Result {
    Ok(xxh3_128(&serde_json::to_vec(value)?))
}

macro_rules! scalars {
    ($($method:ident($type:ty))+) => {$(
        fn $method(self, value: $type) -> Result {
            scalar(&value)
        }
    )+};
}

impl Serializer for Digest {
    type Ok = u128;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    scalars! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char)
        serialize_str(&str) serialize_bytes(&[u8])
    }

    fn serialize_none(self) -> Result {
        scalar(&())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        digest(value)
    }

    fn serialize_unit(self) -> Result {
        scalar(&())
    }

    fn serialize_unit_struct(self, _: &str) -> Result {
        scalar(&())
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result {
        scalar(&variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result {
        digest(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result {
        scalar(&(variant, digest(value)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts> {
        Ok(Parts::new("", true))
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts> {
        Ok(Parts::new("", true))
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Parts> {
        Ok(Parts::new("", true))
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts> {
        Ok(Parts::new(variant, true))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts> {
        Ok(Parts::new("", false))
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Parts> {
        Ok(Parts::new("", false))
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts> {
        Ok(Parts::new(variant, false))
    }

    /// Serde describes a set as a sequence, so only the name of its type reveals it.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result {
        let is_set = type_name::<I>().split('<').next().is_some_and(|it| it.ends_with("HashSet"));
        let mut parts = Parts::new("", !is_set);
        items.into_iter().try_for_each(|item| parts.push(&item))?;
        parts.finish()
    }
}

macro_rules! compounds {
    ($($name:ident::$method:ident($($field:ident)?))+) => {$(
        impl ser::$name for Parts {
            type Ok = u128;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($field: &'static str,)? value: &T) -> Result<()> {
                let part = digest(value)?;
                $(let part = scalar(&(digest($field)?, part))?;)?
                self.digests.push(part);
                Ok(())
            }

            fn end(self) -> Result {
                self.finish()
            }
        }
    )+};
}

compounds! {
    SerializeSeq::serialize_element() SerializeTuple::serialize_element()
    SerializeTupleStruct::serialize_field() SerializeTupleVariant::serialize_field()
    SerializeStruct::serialize_field(name) SerializeStructVariant::serialize_field(name)
}

impl ser::SerializeMap for Parts {
    type Ok = u128;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.push(key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        let entry = scalar(&(self.digests.pop(), digest(value)?))?;
        self.digests.push(entry);
        Ok(())
    }

    fn end(self) -> Result {
        self.finish()
    }
}
