//! Decides whether an ActorSystem accepts the cluster that its nodes report, and explains nodes that find no cluster.
//!
//! A cluster that is not accepted gets no API keys, so no host and no client can use it. Its nodes are then stopped.

use crate::{names::REPLACE_ANNOTATION, problem::Problem, resources::system::FoundCluster};

/// The words of a node's health report that precede the id which its database has.
const DATABASE_OWNER: &str = "the database belongs to cluster ";
/// The words with which a node on SQLite refuses a backup, because a database has newer data.
const DATA_IN_DATABASE: [&str; 2] = [
    "comes from a shared database",
    "not restored, because the store cannot be used: its data was moved to",
];
/// The words with which a node refuses the target of an unfinished move.
const PARTIAL_COPY: &str = "`callboard store move` that did not finish";
/// The default of `cluster.voters_max`.
const VOTERS_MAX: usize = 5;
const MANUAL: &str = "docs/kubernetes/nodes.md";

/// The cluster id in the status of another ActorSystem.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) cluster_id: String,
    /// `NAMESPACE/NAME`
    pub(super) system: String,
    /// True if that ActorSystem was created before this one.
    pub(super) is_older: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Identity {
    /// The name of the ActorSystem, for messages.
    pub(super) name: String,
    /// The id in the status.
    pub(super) known: Option<String>,
    /// The id of a cluster that the user has given up.
    pub(super) replaceable: Option<String>,
    pub(super) has_database: bool,
    /// True if a move may have reached the database, which then has newer data than the backup of the SQLite store.
    pub(super) may_have_switched: bool,
    pub(super) claims: Vec<Claim>,
}

impl Identity {
    /// Returns why this cluster must not replace the known one.
    pub(super) fn refusal(&self, found: &FoundCluster) -> Option<Problem> {
        if self.known.as_ref() == Some(&found.id) {
            return None;
        }
        if let Some(claim) = self.claim(&found.id) {
            return Some(id_in_use(claim, "The nodes were stopped"));
        }
        // With a database, a node cannot create a second cluster. Only a restore or a recovery changes the id there.
        let known =
            self.known.as_ref().filter(|_| !self.has_database && self.replaceable != self.known)?;
        let name = &self.name;
        if self.may_have_switched {
            let message = format!(
                "the volume data-{name}-0 was lost during the switch to the database, so the node was stopped. The \
                 database may have newer data than any backup; see \"Failures\" in docs/kubernetes/moving.md"
            );
            return Some(Problem::new("VolumeLost", message));
        }
        let message = format!(
            "the volume data-{name}-0 no longer holds cluster {known}, so the node was stopped. Restore a backup as in \
             \"Recover from lost volumes\" in {MANUAL}, or start empty with `kubectl annotate --overwrite \
             actorsystem/{name} {REPLACE_ANNOTATION}={known}`"
        );
        found.is_empty.then(|| Problem::new("VolumeLost", message))
    }

    /// Reports an id that two ActorSystems already have. Either may be serving, so neither is stopped.
    pub(super) fn conflict(&self) -> Option<Problem> {
        let is_earlier = |it: &&Claim| it.is_older && self.known.as_ref() == Some(&it.cluster_id);
        self.claims.iter().find(is_earlier).map(|it| id_in_use(it, "The nodes keep running"))
    }

    /// Explains unready nodes. `reports` has each Pod's name and its health report, and is not empty.
    ///
    /// `members` is the size of the cluster, if no leader answers.
    pub(super) fn explain(&self, reports: &[(String, String)], members: Option<u16>) -> Problem {
        let database_owners =
            reports.iter().filter_map(|(pod, text)| Some((pod, database_owner(text)?)));
        // After a recovery, the other nodes report the new id before the first node has started and shown it.
        let is_stuck = database_owners.clone().count() == reports.len()
            && self.known.is_some() == members.is_some();
        let mut confirmed_owners =
            database_owners.clone().filter(|(_, id)| is_stuck || self.claim(id).is_some());
        if let Some(problem) = confirmed_owners
            .find_map(|(pod, id)| self.wrong_database(id).map(|it| it.about(&format!("Pod {pod}"))))
        {
            return problem;
        }
        // Only a node that is not a member reports that its own cluster has the database.
        let lost = database_owners.filter(|(_, id)| self.known.as_deref() == Some(id));
        let lost: Vec<&str> = lost.map(|(pod, _)| pod.as_str()).collect();
        if members.is_some_and(|members| has_lost_majority(members.into(), lost.len())) {
            let message = format!(
                "the volumes of {} are empty, and the other nodes are no majority. The actors are still in the \
                 database; follow \"Recover from lost volumes\" in {MANUAL}",
                lost.join(", ")
            );
            return Problem::new("VolumeLost", message);
        }
        let (pod, report) = &reports[0];
        let cause = match database_owner(report) {
            Some(_) => "its volume is empty, and it waits to join the other nodes",
            None => report,
        };
        let advice = match cause.contains("waiting for the cluster") {
            true => "; check that all members run and can reach each other",
            false => "",
        };
        Problem::new("NodeNotReady", format!("Pod {pod} is not ready: {cause}{advice}"))
    }

    /// Names the cause if a node has exited because its store is the wrong one.
    pub(super) fn explain_crash(&self, problem: Problem) -> Problem {
        if problem.message.contains(PARTIAL_COPY) {
            let message = "the database holds the copy of an unfinished move. To restore backup.url, give this ActorSystem an \
                           empty database, or remove statestore";
            return Problem::new("WrongDatabase", message);
        }
        if !self.has_database && DATA_IN_DATABASE.iter().any(|it| problem.message.contains(it)) {
            let message = format!(
                "the volume is empty, and backup.url belongs to a system whose data is in a database. Delete the \
                 ActorSystem and the claim data-{}-0, and apply it again with statestore; see \"Lost volumes\" in \
                 docs/kubernetes/backups.md",
                self.name
            );
            return Problem::new("VolumeLost", message);
        }
        database_owner(&problem.message).and_then(|id| self.wrong_database(id)).unwrap_or(problem)
    }

    fn wrong_database(&self, id: &str) -> Option<Problem> {
        let advice = match &self.known {
            None => "give this ActorSystem an empty database".to_owned(),
            Some(known) if known == id => return None,
            Some(known) => format!("this ActorSystem needs the database of cluster {known}"),
        };
        let user = self.claim(id).map(|it| format!(", which ActorSystem {} runs", it.system));
        let user = user.unwrap_or_default();
        Some(Problem::new("WrongDatabase", format!("{DATABASE_OWNER}{id}{user}; {advice}")))
    }

    fn claim(&self, id: &str) -> Option<&Claim> {
        self.claims.iter().find(|claim| claim.cluster_id == id)
    }
}

fn id_in_use(Claim { cluster_id, system, .. }: &Claim, effect: &str) -> Problem {
    let message = format!(
        "the nodes belong to cluster {cluster_id}, which ActorSystem {system} runs. {effect}. Each ActorSystem needs \
         its own database and volumes; to copy a cluster, restore a full backup into an empty store"
    );
    Problem::new("ClusterIdInUse", message)
}

fn database_owner(report: &str) -> Option<&str> {
    let (_, rest) = report.split_once(DATABASE_OWNER)?;
    rest.split(|it: char| !it.is_ascii_alphanumeric() && it != '-').next()
}

/// Returns true if the members that kept their volumes are no majority, whichever of them vote.
fn has_lost_majority(members: usize, lost: usize) -> bool {
    lost > 0 && members.saturating_sub(lost) < members.min(VOTERS_MAX).div_ceil(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn system(known: Option<&str>, has_database: bool) -> Identity {
        let shop = Claim { cluster_id: "s-1".into(), system: "prod/shop".into(), is_older: true };
        Identity {
            name: "own".into(),
            known: known.map(Into::into),
            replaceable: None,
            has_database,
            may_have_switched: false,
            claims: vec![shop],
        }
    }

    fn refusal(identity: &Identity, id: &str, is_empty: bool) -> Option<&'static str> {
        identity.refusal(&FoundCluster { id: id.into(), is_empty }).map(|it| it.reason)
    }

    fn explain(identity: &Identity, reports: &[&str], members: Option<u16>) -> Problem {
        let reports = reports.iter().enumerate();
        let reports: Vec<_> = reports.map(|(n, it)| (format!("own-{n}"), (*it).into())).collect();
        identity.explain(&reports, members)
    }

    #[test]
    fn an_empty_volume_replaces_a_cluster_only_if_the_user_names_that_cluster() {
        let mut lite = system(Some("a"), false);
        assert_eq!(refusal(&system(None, false), "a", true), None);
        assert_eq!(refusal(&lite, "a", true), None);
        assert_eq!(refusal(&lite, "b", true), Some("VolumeLost"));
        lite.replaceable = Some("an earlier cluster".into());
        assert_eq!(refusal(&lite, "b", true), Some("VolumeLost"));
        lite.replaceable = Some("a".into());
        assert_eq!(refusal(&lite, "b", true), None);
    }

    #[test]
    fn a_restored_or_recovered_cluster_is_accepted() {
        assert_eq!(refusal(&system(Some("a"), false), "b", false), None);
        assert_eq!(refusal(&system(Some("a"), true), "b", true), None);
    }

    #[test]
    fn a_backup_from_before_a_switch_is_accepted_only_on_request() {
        let mut moving = Identity { may_have_switched: true, ..system(Some("a"), false) };
        assert_eq!(refusal(&moving, "b", false), Some("VolumeLost"));
        moving.replaceable = Some("a".into());
        assert_eq!(refusal(&moving, "b", false), None);
    }

    #[test]
    fn the_id_of_another_actor_system_is_never_accepted() {
        for known in [None, Some("a")] {
            let mut twin = Identity { replaceable: known.map(Into::into), ..system(known, true) };
            twin.claims[0].is_older = false;
            assert_eq!(refusal(&twin, "s-1", false), Some("ClusterIdInUse"));
        }
    }

    #[test]
    fn of_two_actor_systems_with_one_id_only_the_older_is_ready() {
        let mut twin = system(Some("s-1"), true);
        assert!(twin.conflict().unwrap().message.contains("prod/shop"));
        twin.claims[0].is_older = false;
        assert_eq!(twin.conflict(), None);
        assert_eq!(system(Some("a"), true).conflict(), None);
    }

    #[test]
    fn the_database_of_another_cluster_is_named_without_advice_to_recover() {
        let report = "starting: the database belongs to cluster s-1. Use `cluster recover`";
        for known in [None, Some("a")] {
            let Problem { reason, message, .. } = explain(&system(known, true), &[report], Some(1));
            assert_eq!(reason, "WrongDatabase");
            assert!(message.contains("cluster s-1, which ActorSystem prod/shop runs"), "{message}");
            assert_eq!(message.contains("empty database"), known.is_none());
            assert!(!message.to_lowercase().contains("recover"), "{message}");
        }
    }

    #[test]
    fn a_new_id_in_the_database_is_wrong_only_if_no_node_can_start_that_cluster() {
        let own = system(Some("a"), true);
        let joining = "the database belongs to cluster b, and no node has admitted this node";
        assert_eq!(explain(&own, &["starting", joining, joining], Some(3)).reason, "NodeNotReady");
        assert_eq!(explain(&own, &[joining, joining], None).reason, "NodeNotReady");
        assert_eq!(explain(&own, &[joining; 3], Some(3)).reason, "WrongDatabase");
        assert_eq!(explain(&system(None, true), &[joining], None).reason, "WrongDatabase");
        for (id, reason) in [("b", "WrongDatabase"), ("a", "Crashing")] {
            let log =
                format!("its log ends with: {DATABASE_OWNER}{id}, not to this node's cluster");
            assert_eq!(own.explain_crash(Problem::new("Crashing", log)).reason, reason);
        }
    }

    #[test]
    fn a_recovery_is_advised_only_if_the_remaining_volumes_are_no_majority() {
        let empty = "the database belongs to cluster a; use `cluster recover`";
        let waiting = "waiting for the cluster";
        for (reports, members, is_advised) in [
            (&[empty, empty, waiting][..], Some(3), true),
            (&[empty], Some(1), true),
            (&[empty, waiting, waiting], Some(3), false),
            (&[waiting, waiting, waiting], Some(3), false),
            (&[empty, empty], Some(4), false),
            (&[empty, empty, empty, empty], Some(7), false),
            (&[empty, empty], None, false),
        ] {
            let message = explain(&system(Some("a"), true), reports, members).message;
            assert_eq!(message.to_lowercase().contains("recover"), is_advised, "{message}");
        }
    }
}
