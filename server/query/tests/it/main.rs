//! Tests of the query engine through its public interface, with an ordered map as the store.
#![cfg(test)]

mod changes;
mod entries;
mod fuzz;
mod model;
mod paging;
mod planning;
mod protobuf;
mod store;
mod syntax;
mod values;
