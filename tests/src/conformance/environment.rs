//! Scenarios for the variables with which an orchestrator configures a host.

use std::time::Duration;

use callboard_proto::host::v1::{Drained, node_frame};
use tokio::time::Instant;

use super::{
    Scenario,
    check::{Check, ensure, same},
    fixture::{Fixture, START_TIMEOUT},
    lifecycle::{start_waiting, wait_for_drain},
    program::Role,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["environment", Host, Core:
    "variables set the labels, the credits and the drain timeout" => applied,
    "blank variables are ignored" => blank,
    "an invalid variable is an error that names it" => invalid,
];

async fn applied(fixture: Fixture) -> Check {
    let fixture = fixture.with_env(&[
        "CALLBOARD_HOST_NAME=shop-0\r",
        "CALLBOARD_HOST_TYPES='!Conformance,!B'",
        "CALLBOARD_HOST_CONCURRENCY=\"1\"",
        "CALLBOARD_HOST_DRAIN_SECONDS= 1 ",
    ]);
    let mut host = fixture.host().await?;
    let (hello, register) = host.session.handshake().await?;
    let labels = ["name", "callboard.types"].map(|name| hello.labels.get(name).map(String::as_str));
    same("the labels", labels, [Some("shop-0"), Some("!Conformance,!B")])?;
    same("the credits", hello.credits, 1)?;
    ensure(
        register.types.iter().any(|it| it.name == "Conformance"),
        "an excluded type must still be registered",
    )?;

    start_waiting(&mut host.session, "k", 1).await?;
    let signalled = Instant::now();
    host.program.signal("TERM").await?;
    wait_for_drain(&mut host.session).await?;
    host.session.send([node_frame::Frame::Drained(Drained {})]).await;
    host.session.wait_for_end().await?;
    let took = signalled.elapsed();
    // The default is at least 25 seconds.
    let expected = Duration::from_millis(900)..Duration::from_secs(20);
    ensure(expected.contains(&took), format!("a drain of 1 s took {took:?}"))
}

async fn blank(fixture: Fixture) -> Check {
    let fixture = fixture.with_env(&[
        "CALLBOARD_HOST_NAME=",
        "CALLBOARD_HOST_TYPES= ",
        "CALLBOARD_HOST_CONCURRENCY=''",
        "CALLBOARD_HOST_DRAIN_SECONDS=\r",
    ]);
    let hello = fixture.host().await?.session.hello().await?;
    same("the labels", ["name", "callboard.types"].map(|name| hello.labels.get(name)), [None, None])
}

async fn invalid(fixture: Fixture) -> Check {
    let server = fixture.server().await?;
    for (name, value) in
        [("CALLBOARD_HOST_CONCURRENCY", "0"), ("CALLBOARD_HOST_DRAIN_SECONDS", "1h")]
    {
        let mut program =
            fixture.with_env(&[&format!("{name}={value}")]).program(Role::Host, &server)?;
        let status = program.wait_for_exit(START_TIMEOUT).await?;
        ensure(!status.success(), format!("{name}={value} was accepted"))?;
        fixture.log().wait_for_all(&[name, value]).await?;
    }
    Ok(())
}
