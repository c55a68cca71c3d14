//! The types `Tokens` and `Writer` of tests/workflows/README.md.

use std::{fs::File, time::Duration};

use callboard::{
    ActionResult, ActorType, Client, Context, Tool,
    streams::{StreamContent, StreamType, StreamWriter},
};
use futures::TryStreamExt as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) const TOKENS: StreamType = StreamType::new("Tokens").retention(Duration::from_mins(10));

#[derive(Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) key: String,
    values: Vec<Value>,
    #[serde(default)]
    endless: bool,
    #[serde(default)]
    throws: bool,
}

impl Write {
    pub(crate) async fn run(&self, out: StreamWriter) -> ActionResult<Value> {
        for value in &self.values {
            out.write(value).await?;
        }
        while self.endless && !out.is_stopped() {
            out.write(&".").await?;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        if self.throws
            && File::create_new(crate::script::path(&format!("{}.thrown", self.key))).is_ok()
        {
            out.close().await?;
            return Err("boom".into());
        }
        Ok(json!({"stopped": out.is_stopped()}))
    }
}

async fn write(ctx: &mut Context<()>, write: Write) -> ActionResult<Value> {
    write.run(ctx.write_stream(TOKENS, &write.key).await?).await
}

async fn follow(_: &mut Context<()>, key: String) -> ActionResult<Value> {
    let mut pages = Client::from_env()?.follow_stream(TOKENS, &key, 0).await?;
    let mut content = StreamContent::default();
    while let Some(page) = pages.try_next().await? {
        content.apply(page);
    }
    Ok(json!({"values": content.values::<Value>()?, "status": content.status()}))
}

async fn echo(_: &mut Context<()>, argument: Value) -> ActionResult<Value> {
    Ok(argument)
}

pub(crate) fn actor() -> ActorType<()> {
    ActorType::json("Writer")
        .action("write", write)
        .action("follow", follow)
        .action("echo", echo)
        .tool("echo", Tool::new("Returns its argument.").name("echo").key("echo-{key}"))
        .query("all", "SELECT _key")
        .tool("all", Tool::new("Lists the writers."))
        .keep_calls(Duration::from_hours(1), true)
}
