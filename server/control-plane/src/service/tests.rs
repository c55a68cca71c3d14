//! Goal: one node is ready at once, keeps everything over restarts, and nothing assumes that it is alone. Method: real
//! files, real sockets, one process; a node of a cluster has a runtime of its own, so that it can be killed.

mod access;
mod cluster;
mod copies;
mod evolution;
mod fixture;
mod leases;
mod lossy;
mod membership;
mod one_node;
mod operate;
mod peer;
mod quotas;
mod requests;
mod schedules;
mod set_back;
mod snapshots;
mod stopwatch;
