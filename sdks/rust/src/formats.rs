//! The JSON forms of timestamps, durations, bytes and decimals that all SDKs share.
//!
//! Serde has other forms for these values, or none. Name a module of this one on the field:
//!
//! ```
//! use std::time::{Duration, SystemTime};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Visit {
//!     #[serde(with = "callboard::formats::timestamp")]
//!     began: SystemTime,
//!     #[serde(default, with = "callboard::formats::duration")]
//!     took: Option<Duration>,
//! }
//! ```
//!
//! Each module also works for an `Option` or a `Vec` of its types. Where no attribute fits, such as in the values of a
//! map or as a whole argument, use the wrapper of the same format. The modules also read serde's own forms, so you can
//! add one to a field that is already stored.

mod base64_text;
mod decimal_text;
mod iso_duration;
mod rfc3339;
mod spelling;

use std::{marker::PhantomData, str::FromStr, time::SystemTime};

use serde::{Deserialize, Deserializer, Serialize, Serializer, ser::Error as _};

pub(crate) use self::spelling::Meaning;

/// A type that can be written in the format `F`, which is one of this module's wrappers.
pub trait Format<F>: Sized {
    /// Returns the text of the value, or why it has none.
    fn write(&self) -> Result<String, String>;

    /// Reads a value from any form that an SDK writes.
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error>;
}

/// A type that has the [`Format`] `F`, or an `Option` or `Vec` of one. The compiler infers `Shape`.
pub trait Field<F, Shape>: Sized {
    #[doc(hidden)]
    fn write_field<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error>;
    #[doc(hidden)]
    fn read_field<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error>;
}

/// Gives a value, or a reference to it, the serde traits of the format `F`.
struct Formatted<F, T>(T, PhantomData<F>);

impl<F, T: Format<F>> Serialize for Formatted<F, &T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.0.write().map_err(S::Error::custom)?)
    }
}

impl<'de, F, T: Format<F>> Deserialize<'de> for Formatted<F, T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(T::read(from)?, PhantomData))
    }
}

impl<F, T: Format<F>> Field<F, ()> for T {
    fn write_field<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Formatted::<F, _>(self, PhantomData).serialize(to)
    }

    fn read_field<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::read(from)
    }
}

impl<F, T: Format<F>> Field<F, Option<()>> for Option<T> {
    fn write_field<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.as_ref().map(|value| Formatted::<F, _>(value, PhantomData)).serialize(to)
    }

    fn read_field<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Option::<Formatted<F, T>>::deserialize(from)?.map(|value| value.0))
    }
}

impl<F, T: Format<F>> Field<F, Vec<()>> for Vec<T> {
    fn write_field<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(|value| Formatted::<F, _>(value, PhantomData)))
    }

    fn read_field<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Vec::<Formatted<F, T>>::deserialize(from)?.into_iter().map(|value| value.0).collect())
    }
}

/// Defines a format's module for `#[serde(with)]`, and its wrapper.
macro_rules! formats {
    ($($(#[$doc:meta])+ $module:ident, $wrapper:ident<$usual:ty> $(: $derived:ident)?;)+) => {$(
        $(#[$doc])+
        pub mod $module {
            use serde::{Deserializer, Serializer};

            use super::{Field, $wrapper};

            /// Writes a field.
            pub fn serialize<T, Shape, S>(value: &T, to: S) -> Result<S::Ok, S::Error>
            where
                T: Field<$wrapper, Shape>,
                S: Serializer,
            {
                value.write_field(to)
            }

            /// Reads a field.
            pub fn deserialize<'de, T, Shape, D>(from: D) -> Result<T, D::Error>
            where
                T: Field<$wrapper, Shape>,
                D: Deserializer<'de>,
            {
                T::read_field(from)
            }
        }

        #[doc = concat!("A value that is encoded as [`", stringify!($module), "`] describes.")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash $(, $derived)?)]
        pub struct $wrapper<T = $usual>(pub T);

        impl<T: Format<$wrapper>> Serialize for $wrapper<T> {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                Formatted::<$wrapper, _>(&self.0, PhantomData).serialize(to)
            }
        }

        impl<'de, T: Format<$wrapper>> Deserialize<'de> for $wrapper<T> {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                T::read(from).map(Self)
            }
        }
    )+};
}

formats! {
    /// `SystemTime` or `chrono::DateTime<Utc>` as an RFC 3339 string, such as `"2026-12-18T09:30:00.123Z"`.
    timestamp, Timestamp<SystemTime>: Default;
    /// `Duration` as an ISO 8601 string, such as `"PT1H30M"`. Use `chrono::TimeDelta` if it may be negative.
    duration, IsoDuration<std::time::Duration>: Default;
    /// `Vec<u8>`, `Bytes` or an array of bytes as a base64 string.
    bytes, Base64<Vec<u8>>: Default;
    /// A decimal type with `FromStr` and `Display`, such as `BigDecimal`, as a string. It also reads a number with all
    /// its digits, and rejects a value that the type would round.
    decimal, Decimal<String>;
}

/// Zero. The default of a `String` is empty, which is not a decimal.
impl<T: FromStr + Default> Default for Decimal<T> {
    fn default() -> Self {
        Self("0".parse().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests;
