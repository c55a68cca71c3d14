//! Values that must be rejected wherever they are sent.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use callboard::{Call, Codec, Message, Page, Query, Result, Sender};
use serde::{Deserialize, Serialize};

use super::*;

#[derive(Serialize)]
struct Party {
    id: u32,
}

#[derive(Serialize)]
struct Receipt {
    id: u32,
    #[serde(flatten)]
    payer: Party,
}

const LOSSY: Receipt = Receipt { id: 1, payer: Party { id: 2 } };

#[derive(Serialize)]
#[serde(tag = "id")]
enum Tagged {
    Party(Party),
}

fn call<R: serde::de::DeserializeOwned>(action: &str, argument: &impl Serialize) -> Call<R> {
    Call::json("Log", "k", action, argument)
}

async fn send_lossy(ctx: &mut Ctx, how: String) -> ActionResult<Option<Receipt>> {
    match how.as_str() {
        "tell" => ctx.tell(call::<()>("push", &LOSSY)),
        "broadcast" => ctx.broadcast(Message::json("c", &LOSSY)),
        "log" => ctx.append_log(&Tagged::Party(LOSSY.payer)),
        _ => return Ok(Some(LOSSY)),
    }
    Ok(None)
}

#[tokio::test]
async fn a_field_that_another_would_hide_is_rejected_everywhere() {
    let stream = async |_: &Ctx, (), out: Sender<Receipt>| Ok(out.send(LOSSY).await?);
    let node =
        start(host(log().action("lossy", send_lossy).read_only_stream("stream", stream))).await;
    let client = node.client();
    let mut errors = vec![
        client.call(call::<()>("push", &LOSSY)).await.err(),
        client.publish(Message::json("c", &LOSSY)).await.err(),
        client.query(Query::<Page<()>>::json("Log", "any", &LOSSY)).await.err(),
        client.stream(call::<()>("stream", &())).await.err(),
    ];
    for how in ["reply", "tell", "broadcast", "log"] {
        errors.push(client.call(call::<()>("lossy", &how)).await.err());
    }
    for error in errors {
        let error = error.unwrap();
        assert!(error.message().contains(".id cannot be written as JSON: two fields"), "{error}");
    }
    client.publish(Message::json("c", &Receipt { id: 2, ..LOSSY })).await.unwrap();
}

#[tokio::test]
async fn a_value_that_its_type_cannot_read_may_be_sent_but_not_stored() {
    #[derive(Serialize, Deserialize)]
    struct User {
        name: String,
        #[serde(skip_serializing)]
        password: String,
    }
    const SEND: Action<bool, User> = Action::json("Log", "send");
    let send = async |ctx: &mut Ctx, is_logged: bool| {
        let user = User { name: "ada".into(), password: "secret".into() };
        if is_logged && !user.password.is_empty() {
            ctx.append_log_with(Codec::json(), &user);
        }
        Ok(user)
    };
    let node = start(host(log().action(SEND, send))).await;
    let client = node.client();
    let reply = client.call(call::<BTreeMap<String, String>>("send", &false)).await.unwrap();
    assert_eq!(reply, [("name".into(), "ada".into())].into());
    let error = client.call(call::<()>("send", &true)).await.unwrap_err();
    assert!(error.message().contains("the entry cannot be read back"), "{error}");
}

#[tokio::test]
async fn a_time_that_means_never_is_not_due_now() -> Result<()> {
    fn never(is_delay: bool) -> Call<usize> {
        match is_delay {
            true => PUSH.to("k", &1).after(Duration::MAX),
            false => PUSH.to("k", &1).at(UNIX_EPOCH + Duration::from_secs(1 << 62)),
        }
    }
    let set = async |ctx: &mut Ctx, is_delay| {
        ctx.set_timer("end", never(is_delay));
        Ok(())
    };
    let node = start(host(log().action("set", set))).await;
    for is_delay in [true, false] {
        let error = node.client().call(call::<()>("set", &is_delay)).await.unwrap_err();
        assert!(error.message().contains("out of range"), "{error}");
        let _refused_or_scheduled = node.client().send(never(is_delay)).await;
    }
    node.advance(Duration::from_hours(1)).await?;
    assert!(entries(&node, "k").await.is_empty());
    Ok(())
}
