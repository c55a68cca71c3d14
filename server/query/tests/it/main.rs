//! Tests of the query engine through its public interface, with an ordered map as the store.
#![cfg(test)]

mod changes;
mod clock;
mod entries;
mod fuzz;
mod lookups;
mod model;
mod paging;
mod planning;
mod protobuf;
mod reports;
mod search;
mod store;
mod syntax;
mod values;
