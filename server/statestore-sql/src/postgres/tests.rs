//! Tests the pool hook that keeps a cancelled `begin` from losing acknowledged writes.

use std::time::Duration;

use sea_orm::{ConnectionTrait, Database, TransactionTrait};

use callboard_test_support::postgres as server;

use super::*;

/// A `begin` that is cancelled at any point must not leave an open transaction on its connection. The next user's write
/// would be acknowledged and never committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_begin_takes_no_later_write_with_it() {
    const ROUNDS: u64 = 400;
    let url = server::Postgres::shared().database();
    let (modes, statement_timeout, lease) = Default::default();
    let mut options = Postgres.pool(&Target {
        url: url.clone(),
        modes,
        statement_timeout,
        lease,
        is_first: true,
    });
    options.max_connections(2);
    let pool = Database::connect(options).await.expect("connect");
    pool.execute_unprepared("CREATE TABLE acknowledged (n bigint)").await.expect("create");
    let mut written = 0;
    for round in 0..ROUNDS {
        let beginning = tokio::spawn({
            let pool = pool.clone();
            async move { pool.begin().await.map(drop) }
        });
        #[expect(
            clippy::disallowed_methods,
            reason = "aborts the task at a different point each round, which needs a finer resolution than timers have"
        )]
        std::thread::sleep(Duration::from_micros(round * 37 % 1_500));
        beginning.abort();
        let _aborted = beginning.await;
        let insert = format!("INSERT INTO acknowledged VALUES ({round})");
        let done = pool.execute_unprepared(&insert).await.expect("acknowledged");
        written += done.rows_affected();
    }
    assert_eq!(written, ROUNDS);
    pool.close().await.expect("close");
    assert_eq!(server::sql(&url, "SELECT count(*) FROM acknowledged"), written.to_string());
}
