//! Measures the cost of MariaDB, of TLS to the database, and of three nodes, relative to one node on PostgreSQL without
//! TLS.

use futures::future::try_join_all;

use callboard_test_support::{
    mysql::{Flavor, Mysql},
    postgres::Postgres,
};

use super::{
    cluster::{adds, cluster_load},
    secure::ratio,
};
use crate::{
    driver::{
        Bench,
        cluster::Cluster,
        table::{Row, thousands},
    },
    error::Error,
};

/// The total number of callers across all nodes.
const CALLERS: usize = 768;

/// The configurations to compare.
#[derive(Clone, Copy)]
enum Setup {
    Plain,
    Tls,
    MariaDb,
    Three,
}

/// The run order: forwards, then backwards, so that drift in the machine's speed favours no setup.
const ORDER: [Setup; 8] = {
    use Setup::{MariaDb, Plain, Three, Tls};
    [MariaDb, Tls, Plain, Three, Three, Plain, Tls, MariaDb]
};

/// The sum of the runs of one setup.
#[derive(Clone, Copy, Default)]
struct Sum {
    runs: f64,
    per_second: f64,
    node_us: f64,
}

/// Measures durable adds in each setup. Every run uses new nodes and an empty database.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let postgres = Postgres::start_tls();
    let mariadb = Mysql::start(Flavor::MariaDb);
    let mut sums = [Sum::default(); 4];
    for (run, setup) in ORDER.into_iter().enumerate() {
        let (database, sslmode, nodes) = match setup {
            Setup::Plain => (postgres.database(), "disable", 1),
            Setup::Tls => (postgres.database(), "require", 1),
            Setup::MariaDb => (mariadb.database(), "disable", 1),
            Setup::Three => (postgres.database(), "disable", 3),
        };
        let url = format!("{database}?sslmode={sslmode}");
        let cluster = Cluster::start_on(bench, url, &format!("databases-{run}"), nodes).await?;
        sums[setup as usize].run(bench, &cluster).await?;
        cluster.stop().await?;
    }
    let [plain, tls, mariadb, three] = sums;
    Ok(vec![
        plain.row(&format!("durable Add, one node on PostgreSQL, {CALLERS}")),
        tls.row("  with TLS to the database"),
        mariadb.row("  on MariaDB"),
        three.row("  three nodes on PostgreSQL"),
        Row::figure("  TLS over plaintext", ratio(tls.per_second / plain.per_second)),
        Row::figure("  MariaDB over PostgreSQL", ratio(mariadb.per_second / plain.per_second)),
        Row::figure(
            "  three nodes over one, calls per CPU time",
            ratio(plain.node_us / three.node_us),
        ),
    ])
}

impl Sum {
    /// Runs the load once and adds its result. Each node has a host and an equal share of the callers.
    async fn run(&mut self, bench: &Bench, cluster: &Cluster) -> Result<(), Error> {
        let nodes: Vec<usize> = (0..cluster.addresses().len()).collect();
        let _hosts = cluster.hosts(bench, &nodes).await?;
        cluster.until_balanced().await?;
        let line = adds(bench, CALLERS / nodes.len());
        let parts = nodes.iter().map(|at| cluster_load(bench, cluster, *at, &line));
        let parts = try_join_all(parts).await?;
        // Each result has the CPU time of all nodes divided by the calls of only one load generator. Its reciprocal is
        // that generator's calls per microsecond of CPU time, and those rates can be added.
        let calls_per_us: f64 = parts.iter().filter_map(|part| part.node_us).map(f64::recip).sum();
        self.node_us += calls_per_us.recip();
        self.per_second += parts.iter().map(|part| part.report.per_second).sum::<f64>();
        self.runs += 1.0;
        Ok(())
    }

    fn row(&self, name: &str) -> Row {
        Row::figure(name, format!("{}/s", thousands(self.per_second / self.runs)))
            .with_node_us(Some(self.node_us / self.runs))
    }
}
