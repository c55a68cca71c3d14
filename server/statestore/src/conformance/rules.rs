//! Lists the rules, both for the tests and for `callboard store check`.

/// Calls a macro with the given tokens, followed by the names of the rules that take a `Fixture`.
#[macro_export]
macro_rules! with_store_rules {
    ($($callback:ident)::+!($($tokens:tt)*)) => {
        $($callback)::+! { $($tokens)*
            a_claim_raises_the_epoch_and_never_lowers_it
            a_commit_without_a_claim_is_refused
            a_lost_fence_excludes_only_its_items
            the_low_water_time_only_rises
            only_the_owner_raises_the_low_water_time
            a_revision_mismatch_excludes_only_that_actor
            an_excluded_actor_leaves_no_trace
            a_missing_row_is_a_mismatch_for_a_later_revision
            many_mismatches_in_a_large_batch_are_all_found
            look_alike_keys_never_share_a_row
            empty_values_are_not_missing_values
            big_states_come_back_whole
            several_hundred_loads_answer_in_order
            a_load_may_repeat_an_actor
            a_commit_is_seen_through_another_handle
            large_batches_commit_whole
            commits_at_the_same_time_all_take_effect
            accepted_calls_come_back_in_sequence
            an_answered_call_leaves_the_inbox_with_its_outcome
            a_sequence_used_twice_loses_no_call
            spilled_outcomes_are_found_by_creation_time
            spilled_outcomes_survive_long_after_the_ring_wrapped
            one_low_shard_keeps_every_outcome
            expiry_drops_only_what_lies_below_the_low_water_time
            a_listing_is_in_byte_order_and_pages
            a_prefix_is_taken_literally
            a_listing_stays_within_its_type
            outbox_rows_are_written_if_and_only_if_the_state_is
            outbox_rows_come_in_the_order_in_which_they_are_due
            a_page_ends_with_its_bytes_too
            the_ends_of_an_outbox_are_known
            the_outbox_of_one_actor_is_read
            an_ended_delivery_goes_under_its_fence
            a_batch_mixes_turns_and_ended_deliveries
            an_outbox_sequence_used_twice_loses_no_row
            dead_letters_stay_until_they_are_dropped
            broadcasts_are_walked_in_sequence_and_go_when_done
            a_broadcast_is_recorded_once
            broadcast_steps_need_the_fence
            ids_of_done_broadcasts_are_dropped_when_nobody_repeats_them
            keys_are_those_of_the_living_actors_of_a_shard
            a_deleted_actor_keeps_its_revision_and_is_not_listed
            past_states_are_found_by_revision_and_time
            past_states_are_forgotten_with_a_commit
            an_excluded_actor_keeps_its_past
            index_entries_are_written_with_their_actor
            index_scans_return_live_actors_only
            index_scans_accept_any_bytes_as_bounds
            index_pages_end_at_their_byte_limit
            index_snapshots_are_isolated
            index_entries_are_written_and_dropped_in_bulk
            index_backfills_apply_to_unchanged_actors
            actor_logs_are_read_from_either_end
            actor_log_pages_end_at_their_byte_limit
            actor_log_entries_are_never_overwritten
            actor_logs_are_trimmed
            actor_logs_expire_by_age
            a_commit_also_writes_the_call_history
        }
    };
}

/// Calls a macro with the given tokens, followed by the names of the rules that take a `SharedFixture`.
#[macro_export]
macro_rules! with_shared_store_rules {
    ($($callback:ident)::+!($($tokens:tt)*)) => {
        $($callback)::+! { $($tokens)*
            what_one_node_commits_the_next_owner_loads
            a_higher_epoch_is_reported_with_its_value
            an_epoch_belongs_to_one_node
            nothing_of_an_old_epoch_is_committed_once_a_new_one_is_claimed
            of_nodes_that_claim_at_once_the_highest_epoch_stays
            nodes_commit_side_by_side
            outcomes_that_one_node_spilled_another_finds_and_expires
            index_backfills_are_atomic_against_other_nodes
        }
    };
}
