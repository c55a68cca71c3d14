//! The application's own error value, which the journal stores with the error of a step or a child run.

use std::any::type_name;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::Error;

#[derive(Serialize, Deserialize)]
struct Class<T> {
    rust: String,
    data: T,
}

impl Error {
    /// Attaches a value, such as your own error type, for the workflow that receives this error from a step or a child.
    ///
    /// Callers do not receive it. A value that is not JSON of at most 16 KiB is left out, with a warning in the log.
    #[must_use]
    pub fn with_data<T: Serialize>(self, data: &T) -> Self {
        let class = serde_json::to_string(&Class { rust: short_name::<T>().to_owned(), data });
        let class =
            class.inspect_err(|error| tracing::warn!(%error, "an error's data cannot be encoded"));
        self.with_class(class.unwrap_or_default())
    }

    /// Returns the value of [`with_data`](Self::with_data) if it has the type `T`, also in a replay.
    pub fn data<T: DeserializeOwned>(&self) -> Option<T> {
        let class: Class<T> = serde_json::from_str(self.class.as_ref()?).ok()?;
        (class.rust == short_name::<T>()).then_some(class.data)
    }

    pub(super) fn with_class(self, class: String) -> Self {
        Self { class: (!class.is_empty()).then(|| class.into()), ..self }
    }

    pub(super) fn class(&self) -> String {
        self.class.as_deref().unwrap_or_default().to_owned()
    }
}

/// Omits the module, so that moving a type does not change what a replay matches.
fn short_name<T>() -> &'static str {
    type_name::<T>().split('<').next().and_then(|path| path.rsplit("::").next()).unwrap_or_default()
}
