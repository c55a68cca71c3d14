//! Checks that a MariaDB or MySQL server meets the store's requirements, and configures sessions.

use callboard_types::shard::key_hash;
use sqlx::{ConnectOptions, MySqlConnection, mysql::MySqlConnectOptions};

use super::{
    classify,
    session::{MySqlSession, script},
};
use crate::shared::dialect::{ConnectError, Failure, OR_STORAGE_SYNCS, ServerSettings, Target};

/// The first MariaDB release with `SKIP LOCKED`.
const MARIADB_MIN: [u32; 3] = [10, 6, 0];
/// The first MySQL release with `VALUES ROW`.
const MYSQL_MIN: [u32; 3] = [8, 0, 19];
/// The minimum `max_allowed_packet`: the lower of MariaDB's and MySQL's defaults. It is enough for the largest state
/// and its outcomes, encoded in hexadecimal.
const PACKET_BYTES_MIN: usize = 16 * 1024 * 1024;

const SETTINGS_QUERY: &str = "SHOW VARIABLES WHERE Variable_name IN ('version', 'hostname', 'port', 'server_id', 'read_only', \
    'innodb_read_only', 'innodb_flush_log_at_trx_commit', 'log_bin', 'sync_binlog', 'binlog_format', 'max_allowed_packet', \
    'wsrep_on', 'group_replication_single_primary_mode', 'tx_isolation', 'transaction_isolation', 'autocommit', 'sql_mode', \
    'innodb_lock_wait_timeout', 'lock_wait_timeout', 'net_read_timeout', 'net_write_timeout', 'wsrep_sync_wait', \
    'information_schema_stats_expiry', 'tidb_txn_mode')";

async fn read_settings(connection: &mut MySqlConnection) -> Result<ServerSettings, Failure> {
    let rows = script(connection, SETTINGS_QUERY.into()).await?;
    let pairs =
        rows.iter().filter_map(|row| Some((row.text(0).ok()?.into(), row.text(1).ok()?.into())));
    Ok(ServerSettings(pairs.collect()))
}

/// Connects, verifies the server, and sets the session up.
pub(super) async fn open(target: &Target) -> Result<MySqlSession, ConnectError> {
    let connecting = async {
        // Statements contain user data, so they must not be logged.
        target.url.parse::<MySqlConnectOptions>()?.disable_statement_logging().connect().await
    };
    let mut connection = connecting.await.map_err(|error| classify::connect_error(&error))?;
    let facts = read_settings(&mut connection).await?;
    let is_mariadb = facts.get("version").contains("MariaDB");
    let is_galera = facts.get("wsrep_on") == "ON";
    let packet_bytes = facts.get("max_allowed_packet").parse().unwrap_or(0);
    check(&facts, is_mariadb, packet_bytes)?;
    if !target.modes.storage_syncs {
        facts.check_durable("innodb_flush_log_at_trx_commit", &["1", "3"], OR_STORAGE_SYNCS)?;
        if facts.get("log_bin") == "ON" {
            facts.check_durable("sync_binlog", &["1"], OR_STORAGE_SYNCS)?;
        }
    }
    // These servers take timeouts in whole seconds.
    let seconds = target.statement_timeout.as_secs().max(1).to_string();
    let limits =
        ["innodb_lock_wait_timeout", "lock_wait_timeout", "net_read_timeout", "net_write_timeout"];
    let mut settings = Vec::from(limits.map(|name| (name, seconds.as_str())));
    // Without strict mode, the server truncates oversized values instead of rejecting them.
    settings.extend([("sql_mode", "STRICT_ALL_TABLES"), ("autocommit", "ON")]);
    if is_galera {
        // Reads and transactions wait until this member has applied what the cluster has committed.
        settings.push(("wsrep_sync_wait", "1"));
    }
    if !facts.get("information_schema_stats_expiry").is_empty() {
        // MySQL otherwise caches the sizes of tables for a day.
        settings.push(("information_schema_stats_expiry", "0"));
    }
    let mut set =
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; SET sql_safe_updates = 0"
            .to_owned();
    set.extend(settings.iter().map(|(name, value)| format!(", {name} = {value}")));
    script(&mut connection, set).await?;
    let facts = read_settings(&mut connection).await?;
    let isolation =
        if facts.get("tx_isolation").is_empty() { "transaction_isolation" } else { "tx_isolation" };
    facts.check_applied(isolation, "READ-COMMITTED")?;
    settings.iter().try_for_each(|(name, value)| facts.check_applied(name, value))?;
    let server = ["hostname", "port", "server_id"].map(|name| facts.get(name)).join(" ");
    Ok(MySqlSession {
        connection,
        primary: if is_galera { 0 } else { key_hash(&server) },
        // A client that stalls during a transaction is disconnected, which releases its locks on fence rows.
        begin: format!("SET wait_timeout = {seconds}; BEGIN"),
        is_mariadb,
        is_galera,
        packet_bytes,
    })
}

/// Rejects a server that does not meet the store's requirements.
fn check(
    facts: &ServerSettings,
    is_mariadb: bool,
    packet_bytes: usize,
) -> Result<(), ConnectError> {
    let version = facts.get("version");
    let numbers = version.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    // TiDB can be configured to report any version, but it always has variables of its own.
    let reason = if version.contains("TiDB") || !facts.get("tidb_txn_mode").is_empty() {
        format!(
            "TiDB is not supported ({version}): it does not take the row locks that keep two nodes from writing the \
             same actor. Use PostgreSQL, MariaDB or MySQL"
        )
    } else if numbers.lt(if is_mariadb { MARIADB_MIN } else { MYSQL_MIN }) {
        format!("the server is too old ({version}). Use MariaDB 10.6, MySQL 8.0.19, or newer")
    } else if facts.get("read_only") != "OFF" || facts.get("innodb_read_only") == "ON" {
        return Err(ConnectError::Standby(
            "the server is a replica or read-only, and does not accept writes".into(),
        ));
    } else if packet_bytes < PACKET_BYTES_MIN {
        format!(
            "the server's max_allowed_packet={packet_bytes} is too small for the largest allowed actor state. Set \
             max_allowed_packet to 16M or more"
        )
    } else if facts.get("log_bin") == "ON" && facts.get("binlog_format") == "STATEMENT" {
        "binlog_format=STATEMENT does not allow writes at the READ COMMITTED isolation level, which the node uses. \
         Set binlog_format to ROW".to_owned()
    } else if facts.get("group_replication_single_primary_mode") == "OFF" {
        "Group Replication with several primaries can return stale rows. Use single-primary mode"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(ConnectError::Refused(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tidb_is_refused_by_name_whichever_version_it_reports() {
        for (version, mode) in [("8.0.11-TiDB-v8.5.1", ""), ("8.4.0", "pessimistic")] {
            let facts = [("version", version), ("tidb_txn_mode", mode), ("read_only", "OFF")];
            let facts =
                ServerSettings(facts.map(|(name, value)| (name.into(), value.into())).into());
            let Err(ConnectError::Refused(why)) = check(&facts, false, PACKET_BYTES_MIN) else {
                panic!("{version} was not refused");
            };
            assert!(why.starts_with("TiDB is not supported"), "{why}");
        }
    }
}
