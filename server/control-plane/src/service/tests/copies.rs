//! Tests that a stale copy of a node's data directory can never replace the node.

use std::{fs, path::PathBuf};

use callboard_types::NodeState;

use super::fixture::{Node, TIMEOUT, cluster, long_timeouts};
use crate::{Error, FirstStart, Options, Seeds, peers::AddressClaim};

fn join_through(seeds: &[&Node]) -> impl Fn(&mut Options) + use<> {
    let seeds = Seeds::fixed(seeds.iter().map(|node| node.options.peer_address.clone()));
    move |options| options.first_start = FirstStart::Join { seeds: seeds.clone() }
}

fn refusal(started: Result<Node, Error>) -> String {
    let text = started.map(|node| node.id()).expect_err("refused").to_string();
    assert!(text.contains("an old copy") && text.contains("its own data directory"), "{text}");
    text
}

fn assert_all_commit(nodes: &[Node], name: &str) {
    for node in nodes {
        node.until_lease(true);
        node.run(node.handle.create_system(name)).expect("committed");
        node.view(name, |view| view.has_system(name));
    }
}

fn record_of(node: &Node) -> PathBuf {
    node.options.data_dir.join("control/lives.json")
}

#[test]
fn a_stale_copy_of_a_data_directory_is_rejected_without_disruption() {
    let mut nodes = cluster(3, |_| {});
    nodes[2].stop();
    let copied = nodes[2].copied();
    nodes[2].restart();
    nodes[2].until_lease(true);
    nodes[2].run(nodes[2].handle.create_system("later")).expect("committed");
    nodes[2].view("it", |view| view.has_system("later"));

    refusal(Node::on_copy(copied, join_through(&[&nodes[0]])));
    for node in &nodes {
        node.run(node.handle.create_system("undisturbed")).expect("committed");
        node.until_lease(true);
    }
}

#[test]
fn nodes_that_do_not_lead_refuse_an_old_copy_and_do_not_take_it_for_the_node() {
    // Long timeouts prevent elections, because the test chooses the leader.
    let mut nodes = cluster(3, long_timeouts);
    let id = nodes[2].id();
    nodes[2].stop();
    let copied = nodes[2].copied();
    // Give the real node a new address and make it the leader, so that the copy can reach only followers. Followers
    // must detect the copy without knowing how much of the log the node acknowledged, which only the leader tracks.
    nodes[2].relocate();
    let seeds = join_through(&[&nodes[0]]);
    seeds(&mut nodes[2].options);
    nodes[2].restart();
    nodes[2].until_lease(true);
    nodes[2].run(nodes[2].handle.transfer_leader(id)).expect("it leads");
    for node in &nodes[..2] {
        node.view("it leads", |view| {
            let there = view.node_of(id).map(|node| node.peer_address.clone());
            view.leader == Some(id) && there.as_ref() == Some(&nodes[2].options.peer_address)
        });
    }

    refusal(Node::on_copy(copied, seeds));
    // Make each follower the leader in turn. A follower that mistook the copy for the real node would now replicate to
    // the copy, and the real node would receive nothing.
    for node in &nodes[..2] {
        node.run(node.handle.transfer_leader(node.id())).expect("it leads");
        assert_all_commit(&nodes, &format!("led-by-{}", node.id()));
    }
}

#[test]
fn a_copy_that_was_caught_up_with_the_cluster_ends_and_never_becomes_the_node() {
    // Long timeouts prevent elections. The test gives the copy's address only to the leader, which must not change.
    let mut nodes = cluster(3, long_timeouts);
    nodes[2].stop();
    let copied = nodes[2].copied();
    for node in &mut nodes[..2] {
        node.stop();
    }
    for node in &mut nodes {
        node.relocate();
    }
    let all = join_through(&nodes.iter().collect::<Vec<_>>());
    for node in &mut nodes {
        all(&mut node.options);
        node.restart();
    }
    assert_all_commit(&nodes, "elsewhere");
    let incarnation_of = |node: &Node| {
        let state = node.handle.proposer.replicated.read();
        state.machine.member(nodes[2].id()).expect("a member").incarnation()
    };
    // The last node's restart may have been committed after "elsewhere". Commit another command, so that every node has
    // applied that restart.
    assert_all_commit(&nodes, "later");
    let incarnation = incarnation_of(&nodes[2]);

    // The copy reaches no peer, so it cannot detect that it is stale. A leader is then made to mistake it for the node.
    let copy = Node::on_copy(copied, |_| {}).expect("it waits for others");
    let leader = nodes[..2].iter().find(|node| node.handle.is_leader());
    let leader = leader.unwrap_or_else(|| {
        nodes[0].run(nodes[0].handle.transfer_leader(nodes[0].id())).expect("it leads");
        &nodes[0]
    });
    let claim = AddressClaim {
        address: copy.options.peer_address.clone(),
        incarnations: vec![],
        since: incarnation,
    };
    leader.handle.proposer.peers.record_claim(copy.id().0, claim);

    let fatal = copy.run(async { tokio::time::timeout(TIMEOUT, copy.handle.fatal()).await });
    let text = fatal.expect("reported").to_string();
    assert!(text.contains("an old copy"), "{text}");
    // The copy may have failed on a peer's greeting, before it applied the log. Wait until it has the whole log.
    leader.run(leader.handle.create_system("last")).expect("committed");
    copy.view("the whole log", |view| view.has_system("last"));
    assert_eq!(
        [incarnation_of(&copy), incarnation_of(leader)],
        [incarnation; 2],
        "the copy did not replace the node"
    );
}

#[test]
fn processes_that_exit_before_their_start_is_committed_do_not_affect_the_node() {
    let mut nodes = cluster(3, |_| {});
    nodes.iter_mut().for_each(Node::kill);
    for _ in 0..3 {
        nodes[2].restart();
        nodes[2].kill();
    }
    nodes.iter_mut().for_each(Node::restart);
    assert_all_commit(&nodes, "again");
    // Record an incarnation that was never committed. The node's next process must accept it as one of its own.
    nodes[2].stop();
    let record = fs::read_to_string(record_of(&nodes[2])).expect("there");
    fs::write(record_of(&nodes[2]), record.replace("]}", ",7]}")).expect("written");
    nodes[2].restart();
    assert_all_commit(&nodes, "and-again");
}

#[test]
fn a_directory_of_an_older_version_gets_its_record_with_the_next_incarnation() {
    let mut nodes = cluster(3, |_| {});
    nodes.iter_mut().for_each(Node::stop);
    for node in &nodes {
        fs::remove_file(record_of(node)).expect("there");
    }
    nodes.iter_mut().for_each(Node::restart);
    assert_all_commit(&nodes, "newer");
    for node in &nodes {
        assert!(record_of(node).exists(), "its incarnation is committed");
    }
    nodes[2].stop();
    let copied = nodes[2].copied();
    nodes[2].restart();
    nodes[2].until_lease(true);
    let text = refusal(Node::on_copy(copied, join_through(&[&nodes[0]])));
    assert!(text.contains("another process was started as node 3"), "{text}");
    nodes[0].view("it is up", |view| {
        view.node_of(nodes[2].id()).is_some_and(|node| node.state == NodeState::Up)
    });
}
