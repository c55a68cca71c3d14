//! Measures the cost of activating a stored actor, and the memory use of an idle actor.

use crate::{
    driver::{
        Bench, Fixture,
        rounds::{Series, Target, interleave},
        table::{Row, thousands},
    },
    error::Error,
    payload::PAYLOAD_BYTES,
};

const IDLE_BYTES_MAX: f64 = 1_024.0;

/// The time limit for one pass over all actors, in seconds.
const ONCE_SECONDS_MAX: u64 = 600;

/// Stores actors, activates them on a new node at full speed and at a fixed rate. Then measures idle volatile actors.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let data = bench.folder("resting");
    let actors = bench.scale.actors;
    let once =
        format!("--mode stream --key-order once --keys {actors} --seconds {ONCE_SECONDS_MAX}");
    let mut rows = Vec::new();

    let fixture = bench.fixture(&data).await?;
    let stored = fixture
        .load(bench, &format!("{once} --concurrency 256 --type BenchDurable --action Add"))
        .await?;
    fixture.stop().await?;
    rows.push(
        Row::load(format!("first Add of {} actors", thousands(actors as f64)), &stored.report)
            .with_node_us(stored.node_us),
    );

    let fixture = bench.fixture(&data).await?;
    let woken = fixture
        .load(bench, &format!("{once} --concurrency 256 --type BenchDurable --action Peek"))
        .await?;
    fixture.stop().await?;
    rows.push(
        Row::load("cold activations of stored actors, 256", &woken.report)
            .with_node_us(woken.node_us),
    );

    let paced_keys = 500 * bench.scale.paced;
    let fixture = bench.fixture(&data).await?;
    let paced = fixture
        .load(
            bench,
            &format!(
                "--mode stream --key-order once --keys {paced_keys} --seconds {ONCE_SECONDS_MAX} \
                 --concurrency 256 --rate 500 --type BenchDurable --action Peek"
            ),
        )
        .await?;
    fixture.stop().await?;
    rows.push(Row::load("cold activations at 500/s", &paced.report).with_node_us(paced.node_us));

    let fixture = bench.fixture(&bench.folder("resting-volatile")).await?;
    let before = resident_after_probe(bench, &fixture, "BenchVolatile").await?;
    fixture
        .load(bench, &format!("{once} --concurrency 256 --type BenchVolatile --action Add"))
        .await?;
    let after = fixture.node.resident_bytes()?;
    rows.push(idle("volatile", actors, before, after));

    // Update the actors and measure again. Memory use would grow if each state kept a reference to the whole message
    // buffer that it arrived in.
    let churn = format!(
        "--mode stream --concurrency 256 --keys {actors} --type BenchVolatile --action Add --warmup 0 \
         --seconds {}",
        bench.scale.seconds
    );
    let churned = fixture.load(bench, &churn).await?;
    let after = fixture.node.resident_bytes()?;
    fixture.stop().await?;
    let each = churned.report.calls as f64 / actors as f64;
    rows.push(idle(&format!("volatile, {each:.1} Adds later,"), actors, before, after));
    Ok(rows)
}

/// Measures the memory use of durable actors that a new node has activated from its store.
pub(crate) async fn measure_durable(bench: &Bench) -> Result<Vec<Row>, Error> {
    let actors = bench.scale.actors;
    let once = format!(
        "--mode stream --type BenchDurable --key-order once --keys {actors} --seconds {ONCE_SECONDS_MAX}"
    );
    let start = async |at: usize| {
        bench.fixture_of(&bench.variants[at].binary, &bench.folder(&format!("idle-{at}"))).await
    };
    for at in 0..bench.variants.len() {
        let fixture = start(at).await?;
        fixture.load(bench, &format!("{once} --action Add --concurrency 2048")).await?;
        fixture.stop().await?;
    }
    let samples = interleave(bench.rounds, bench.variants.len(), async |at: usize| {
        let fixture = start(at).await?;
        let before = resident_after_probe(bench, &fixture, "BenchDurable").await?;
        fixture.load(bench, &format!("{once} --action Peek")).await?;
        let after = fixture.node.resident_bytes()?;
        fixture.stop().await?;
        Ok(bytes_each(actors, before, after))
    })
    .await?;
    let mut target = Some(Target::AtMost(IDLE_BYTES_MAX));
    let rows = bench.variants.iter().zip(samples).map(|(variant, samples)| {
        let name = format!("idle-durable, {}, each of {}", variant.name, thousands(actors as f64));
        Series::of(samples, |bytes| bytes).row(name, "bytes", target.take())
    });
    Ok(rows.collect())
}

/// Returns the node's memory use after a few calls, so that fixed overhead is not attributed to the actors.
async fn resident_after_probe(
    bench: &Bench,
    fixture: &Fixture,
    actor_type: &str,
) -> Result<u64, Error> {
    let line = format!(
        "--mode stream --keys 64 --key-start 900000000 --concurrency 256 --type {actor_type} \
         --action Peek --warmup 0 --seconds 1"
    );
    fixture.load(bench, &line).await?;
    fixture.node.resident_bytes()
}

fn bytes_each(actors: u64, before: u64, after: u64) -> f64 {
    after.saturating_sub(before) as f64 / actors as f64 - PAYLOAD_BYTES as f64
}

fn idle(kind: &str, actors: u64, before: u64, after: u64) -> Row {
    let each = bytes_each(actors, before, after);
    Row::figure(
        format!("{} idle {kind} actors", thousands(actors as f64)),
        format!("{each:.0} bytes each over state, RSS {} MiB", after >> 20),
    )
    .with_target("≤ 1,024 bytes each", each <= IDLE_BYTES_MAX)
}
