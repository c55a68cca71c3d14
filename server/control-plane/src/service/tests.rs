//! Tests that a single node is ready at once, that state survives restarts, and that the same code works in a cluster.
//! The tests use real files and sockets in one process. Each node of a cluster has its own runtime, so that it can be
//! killed.

mod access;
mod clock_set_back;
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
mod snapshots;
mod stopwatch;
mod transfer;
