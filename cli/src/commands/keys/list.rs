//! `callboard keys list`.

use callboard_proto::control::v1::{self as control, ListApiKeysRequest};
use serde::Serialize;

use crate::{
    args::Global,
    failure::Failure,
    output::{self, Printable},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ApiKey {
    name: String,
    created_at_ms: i64,
    expires_at_ms: i64,
}

impl From<control::ApiKey> for ApiKey {
    fn from(key: control::ApiKey) -> Self {
        let control::ApiKey { name, created_at_ms, expires_at_ms } = key;
        Self { name, created_at_ms, expires_at_ms }
    }
}

impl Printable for ApiKey {
    const KIND: &'static str = "ApiKey";
    const COLUMNS: &'static [&'static str] = &["NAME", "CREATED", "EXPIRES"];

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), output::time(self.created_at_ms), output::time(self.expires_at_ms)]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

/// Lists the keys.
pub(super) async fn run(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let answer = connection.call(connection.access().list_api_keys(ListApiKeysRequest {})).await?;
    let keys: Vec<ApiKey> = answer.keys.into_iter().map(ApiKey::from).collect();
    if keys.is_empty() {
        global.reporter().note("no API keys found; create one with `callboard keys create`");
    }
    Ok(global.printer().list(&keys, false)?)
}
