//! The application's own error value, which the journal stores with the error of a step or a child run.

use std::{any::type_name, cell::RefCell, collections::BTreeMap};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use super::{build_hash, changes::find_lost};
use crate::{Codec, Error, codec::Encoder};

thread_local! {
    /// Set while a workflow function is polled. For each type of another build's data that the function has probably meant
    /// to read, it has whether that has succeeded.
    static READS: RefCell<Option<BTreeMap<String, bool>>> = const { RefCell::new(None) };
}

#[derive(Serialize, Deserialize)]
struct Class<T> {
    rust: String,
    #[serde(default)]
    build: Option<String>,
    data: T,
}

impl Error {
    /// Attaches a value, such as your own error type, for the workflow that receives this error from a step or a child.
    ///
    /// Callers do not receive it. A value that is not JSON of at most 16 KiB is left out, with a warning in the log.
    #[must_use]
    pub fn with_data<T: Serialize>(self, data: &T) -> Self {
        let rust = short_name::<T>().to_owned();
        let class = serde_json::to_string(&Class { rust, build: build_hash::hash(), data });
        let class =
            class.inspect_err(|error| tracing::warn!(%error, "an error's data cannot be encoded"));
        self.with_class(class.unwrap_or_default())
    }

    /// Returns the value of [`with_data`](Self::with_data) if it has the type `T`, also in a replay.
    pub fn data<T: Serialize + DeserializeOwned>(&self) -> Option<T> {
        let text = self.class.as_ref()?;
        let stored: Class<&RawValue> = serde_json::from_str(text).ok()?;
        let data = serde_json::from_str::<Class<T>>(text).ok().map(|it| it.data);
        let has_name = stored.rust == short_name::<T>();
        if (has_name || data.is_some()) && stored.build != build_hash::hash() {
            let payload = Encoder::<T>::JSON.payload(stored.data.get().into());
            let is_whole = |value| find_lost(Codec::json(), &payload, value).is_none();
            let is_read = has_name && data.as_ref().is_some_and(is_whole);
            READS.with_borrow_mut(|reads| {
                if let Some(reads) = reads {
                    *reads.entry(stored.rust).or_default() |= is_read;
                }
            });
        }
        data.filter(|_| has_name)
    }

    pub(super) fn with_class(self, class: String) -> Self {
        Self { class: (!class.is_empty()).then(|| class.into()), ..self }
    }

    pub(super) fn class(&self) -> String {
        self.class.as_deref().unwrap_or_default().to_owned()
    }
}

/// Runs `poll`. Also returns the name of a type of data that it has missed, probably because a deploy has changed the type.
pub(super) fn find_missed<T>(poll: impl FnOnce() -> T) -> (T, Option<String>) {
    READS.set(Some(BTreeMap::new()));
    let result = poll();
    let mut reads = READS.take().into_iter().flatten();
    (result, reads.find_map(|(name, is_read)| (!is_read).then_some(name)))
}

/// Omits the module, so that moving a type does not change what a replay matches.
fn short_name<T>() -> &'static str {
    type_name::<T>().split('<').next().and_then(|path| path.rsplit("::").next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;

    #[derive(Serialize, Deserialize)]
    struct Declined {
        amount: u32,
    }

    #[derive(Serialize, Deserialize)]
    struct Frozen {}

    #[test]
    fn only_the_data_of_another_build_can_be_missed() {
        let error = || Error::new(Code::Aborted, "NO", "no");
        let stored = |class: &str| error().with_class(class.to_owned());
        let missed = |error: Error| {
            find_missed(|| (error.data::<Frozen>().is_some(), error.data::<Declined>().is_some())).1
        };
        assert_eq!(missed(stored(r#"{"rust":"Declined","data":{"amount":1}}"#)), None);
        assert_eq!(missed(stored(r#"{"rust":"Declined","data":{"sum":1}}"#)).unwrap(), "Declined");
        let dropped = stored(r#"{"rust":"Declined","data":{"amount":1,"code":"x"}}"#);
        assert_eq!(missed(dropped).unwrap(), "Declined");
        assert_eq!(missed(stored(r#"{"rust":"Refused","data":{"amount":1}}"#)).unwrap(), "Refused");
        assert_eq!(
            find_missed(|| error().with_data(&Declined { amount: 1 }).data::<Frozen>()).1,
            None
        );
    }
}
