//! The server's named limits. The relations between them are checked at compile time.

/// Longest system or type name, in bytes.
pub const NAME_BYTES_MAX: usize = 128;
/// Longest actor key, in bytes. Every supported database can index a primary key of this length.
pub const KEY_BYTES_MAX: usize = 512;
/// Longest request id, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// Longest action name, in bytes.
pub const ACTION_BYTES_MAX: usize = 128;
/// Largest argument or reply, in bytes.
pub const PAYLOAD_BYTES_MAX: usize = 1024 * 1024;
/// Largest state of one actor, in bytes.
pub const STATE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// State size above which the node logs a warning and increments a metric, in bytes.
pub const STATE_BYTES_WARNING: usize = STATE_BYTES_MAX / 4 * 3;
/// Largest total size of the keys and values in a call's metadata, in bytes.
pub const METADATA_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of entries in a call's metadata.
pub const METADATA_ENTRIES_MAX: usize = 64;
/// Largest total size of the keys and values in an actor's tags, in bytes.
pub const TAGS_BYTES_MAX: usize = 4 * 1024;
/// Largest gRPC message on any listener, in bytes. It fits the largest state, the largest payload and their framing.
pub const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum number of actions of a type.
pub const ACTIONS_MAX: usize = 256;
/// Largest total size of the JSON schemas of one type, in bytes.
pub const JSON_SCHEMAS_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of types in one registration.
pub const REGISTER_TYPES_MAX: usize = 256;
/// Largest descriptor set of a type, in bytes.
pub const DESCRIPTOR_SET_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum number of files, imports, messages, fields and other declarations in a descriptor set. A parsed declaration
/// takes far more memory than its encoding.
pub const PROTO_DECLARATIONS_MAX: usize = 100_000;
/// Longest full name or file name in a descriptor set, in bytes. Long names are expensive, because each parsed
/// declaration stores the name of its enclosing scope.
pub const PROTO_NAME_BYTES_MAX: usize = 512;
/// Maximum nesting depth of proto declarations. It is higher than the limit of protoc.
pub const PROTO_NESTING_MAX: usize = 40;
/// Longest chain of proto imports. Imports are resolved recursively.
pub const PROTO_IMPORT_DEPTH_MAX: usize = 100;
/// Maximum number of steps to resolve the imports of a descriptor set. Chains of `import public` can multiply the
/// number of steps.
pub const PROTO_STEPS_MAX: usize = 10_000_000;
/// Maximum number of reserved and extension ranges in a message or enum. Each range is compared with each field.
pub const PROTO_RANGES_MAX: usize = 1_000;
/// Maximum number of schemas remembered per type. A host with a remembered schema is admitted without a compatibility
/// check.
pub const SCHEMAS_MAX: usize = 64;
/// Maximum number of removed fields, enum values and actions that are remembered per type.
pub const SCHEMA_REMOVED_MAX: usize = 1_024;
/// Maximum number of registrations whose descriptors a node processes concurrently. Each uses one thread.
pub const REGISTERING_MAX: usize = 2;
/// Maximum number of versions with a weight in a rollout. Changing it requires a new Raft command version.
pub const ROLLOUT_VERSIONS_MAX: usize = 16;
/// Maximum number of pins in a rollout. The pins are searched one by one whenever turns are sent to a host. Changing
/// this limit requires a new Raft command version.
pub const ROLLOUT_PINS_MAX: usize = 256;
/// How long a call waits for a busy host version, in milliseconds. It applies when the rollout weights assign the call
/// to a version whose hosts are all busy. After the wait, any host may run the call.
pub const ROLLOUT_WAIT_MS: u64 = 1_000;
/// Maximum number of API keys in a cluster. Every node keeps all keys in memory.
pub const API_KEYS_MAX: usize = 10_000;
/// Maximum number of access rules in a cluster.
pub const ACCESS_RULES_MAX: usize = 10_000;
/// Maximum number of access rules that can be created together with an API key.
pub const API_KEY_RULES_MAX: usize = 64;
/// Highest value of a quota limit. JSON represents every integer up to this value exactly.
pub const QUOTA_MAX: u64 = 1 << 53;
/// Retry delay suggested for a call that its system's quota rejects, in milliseconds.
pub const QUOTA_RETRY_MS: u32 = 100;
/// Retry delay suggested when a storage quota rejects a new actor, in milliseconds. Storage usage is measured at about
/// this interval.
pub const QUOTA_STORED_RETRY_MS: u32 = 2_000;
/// Longest lifetime of an API key that expires, in milliseconds: 100 years.
pub const API_KEY_LASTS_MS_MAX: u64 = 100 * 365 * 86_400_000;
/// Longest principal name in a rule or a certificate, in bytes.
pub const PRINCIPAL_BYTES_MAX: usize = 256;
/// Maximum number of groups of a caller. A token with more groups is rejected.
pub const GROUPS_MAX: usize = 2_048;
/// Longest JSON web token, in bytes. An Entra ID token with 200 groups is about 12 KiB.
pub const TOKEN_BYTES_MAX: usize = 48 * 1024;
/// How long a stream stays open on a node whose access rules may be out of date, in milliseconds.
pub const STALE_RULES_GRACE_MS: u64 = 1_000;
/// Maximum number of actors in one `Spawn` request.
pub const SPAWN_ACTORS_MAX: usize = 1_000;

/// Default number of calls that may wait for one actor. A type can override it.
pub const MAILBOX_DEFAULT: u32 = 1_000;
/// Largest mailbox limit that a type may set.
pub const MAILBOX_MAX: u32 = 100_000;
/// Maximum number of actors in memory per worker. The limit exists because a turn id has 24 bits to identify the actor.
pub const ACTIVATIONS_MAX: usize = 1 << 24;

/// Smallest argument, reply, state or message that counts against `limits.memory` with its actual size, in bytes.
/// Smaller values are covered by a fixed estimate.
pub const MEMORY_WEIGHED_BYTES_MIN: usize = 4_096;
/// Estimated memory per call, in bytes, excluding values that are counted by size.
pub const MEMORY_PER_CALL_BYTES: usize = 2_048;
/// Estimated memory per active actor, in bytes, excluding values that are counted by size.
pub const MEMORY_PER_ACTOR_BYTES: usize = 2_048;
/// Estimated memory for tracking one asynchronous call that waits in the store, in bytes. It covers the call's
/// position, actor and request id.
pub const MEMORY_PER_STORED_CALL_BYTES: usize = 160;
/// Percentage of `limits.memory` for tracking asynchronous calls that wait in the store. Above it, new asynchronous
/// calls are rejected with MAILBOX_FULL. Calls that were already accepted still run, even if the node is above this
/// percentage because it took over shards or its limit was lowered.
pub const MEMORY_BACKLOG_PERCENT: u64 = 20;
/// Percentage of `limits.memory` above which idle actors are deactivated before their idle timeout.
pub const MEMORY_IDLE_EVICT_PERCENT: u64 = 50;
/// Percentage of `limits.memory` above which accepted asynchronous calls wait in the store until memory is available.
pub const MEMORY_STORES_PERCENT: u64 = 60;
/// Percentage of `limits.memory` up to which waiting calls are still loaded from the store. Between
/// `MEMORY_STORES_PERCENT` and this percentage, they are loaded one at a time, which keeps the backlog moving.
pub const MEMORY_TRICKLES_PERCENT: u64 = 70;
/// Percentage of `limits.memory` above which new external requests are rejected with MAILBOX_FULL. At 100%, calls from
/// actors are rejected too.
pub const MEMORY_REFUSES_PERCENT: u64 = 80;
/// Retry delay suggested for a call that is rejected for lack of memory, in milliseconds.
pub const MEMORY_RETRY_MS: u32 = 1_000;

/// Maximum number of calls in flight on one `InvokeStream`. Further calls are rejected with MAILBOX_FULL.
pub const STREAM_IN_FLIGHT_MAX: usize = 16 * 1024;
/// Maximum number of shards, over all types, whose owners a node reports on one `InvokeStream`. Calls to further types are
/// forwarded.
pub const STREAM_ROUTED_SHARDS_MAX: usize = 128 * 1024;
/// Maximum number of calls in flight in one shard worker. Further calls are rejected with MAILBOX_FULL. At 200 bytes
/// each, 262,144 calls take about 50 MiB.
pub const WORKER_IN_FLIGHT_MAX: usize = 262_144;
/// Number of synchronous calls that a shard worker accepts beyond [`WORKER_IN_FLIGHT_MAX`], so that a backlog of one-way
/// calls does not cause their rejection.
pub const WORKER_INTERACTIVE_RESERVE: usize = 16_384;
/// Maximum number of calls, in flight or waiting, in a node's forwarding queue. Further calls are rejected with
/// MAILBOX_FULL.
pub const FORWARDS_HELD_MAX: usize = 131_072;
/// Maximum number of calls that a node queues for one peer, so that a hung peer cannot fill the whole forwarding queue.
pub const FORWARDS_PER_PEER_MAX: usize = 65_536;
/// Maximum number of calls in flight from one node to another. Further calls wait on the sending node.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 16 * 1024;
/// Maximum number of forwarding streams that one node may have open to another. A node uses one stream, but broken
/// streams take a while to be detected.
pub const FORWARD_STREAMS_MAX: usize = 8;
/// Number of batches that a worker's inbox holds before senders have to wait.
pub const WORKER_INBOX_BATCHES: usize = 4_096;
/// Number of stream messages buffered for a slow host. The number of turns that the host accepts at a time also bounds
/// this buffer.
pub const SESSION_SEND_BUFFER_BATCHES: usize = 4_096;

/// The streaming window: how many bytes of messages a streaming action may send that its caller has not read yet. The
/// last message may exceed the window.
pub const TURN_WINDOW_BYTES: u32 = 256 * 1024;
/// Bytes of the streaming window that each message uses in addition to its data. This value is part of the host
/// protocol.
pub const TURN_MESSAGE_OVERHEAD_BYTES: u32 = 64;
/// Longest combined content type and message name of a streamed message, in bytes. They do not count against the
/// streaming window.
pub const TURN_MESSAGE_TYPE_BYTES_MAX: usize = 1_024;
/// How long streaming actions may continue on a node that is shutting down, in milliseconds.
pub const STREAMING_DRAIN_MS: u64 = 2_000;

/// Maximum number of consecutive turns of one actor that are sent to a host together. When a host dies, at most this
/// many turns per actor are repeated.
pub const RUN_TURNS_MAX: usize = 64;
/// Maximum number of turns of one actor that may be waiting for their commit. At this number, the actor starts no
/// further turn until a commit completes.
pub const SPECULATION_DEPTH_MAX: usize = 512;
/// Maximum number of turns that a host may take at a time.
pub const CREDITS_MAX: u32 = 65_536;
/// Maximum number of attempts of a turn that crashes its host or times out. After that, the call fails.
pub const TURN_ATTEMPTS_MAX: u32 = 3;
/// Pause before the last attempt of a turn, in milliseconds. A network fault can disconnect all hosts at once and use
/// up the first two attempts. If the fault ends within this pause, the call does not fail.
pub const TURN_LAST_ATTEMPT_PAUSE_MS: u64 = 3_000;
/// Maximum number of calls that one turn may make to other actors.
pub const TURN_CALLS_MAX: u32 = 1_024;
/// Maximum number of actors in one call chain.
pub const CHAIN_MAX: usize = 16;

/// Maximum number of outcomes (stored call results) that are kept in the actor's own database row.
pub const INLINE_OUTCOMES_MAX: usize = 8;
/// Largest total size of the outcomes stored inline in an actor's row, in bytes.
pub const INLINE_OUTCOME_BYTES_MAX: usize = 2 * 1024;
/// Maximum number of request ids that an activation caches. Older ids are looked up in the store.
pub const KNOWN_IDS_MAX: usize = 1_024;
/// Maximum number of caller-chosen request ids that an actor tracks in memory. Tracking lets the actor recognize a new
/// id without a store lookup. If the actor receives more ids during the time that outcomes are kept, each new id costs
/// a lookup.
pub const CHOSEN_IDS_MAX: usize = 131_072;
/// How long outcomes (stored call results) are kept for retries, in milliseconds, counted from the call's `created_at`.
pub const OUTCOME_WINDOW_MS: i64 = 10 * 60 * 1_000;
/// Longest outcome retention that a type may set, in milliseconds.
pub const OUTCOME_WINDOW_MAX_MS: i64 = 7 * 24 * 3_600 * 1_000;
/// How far in the future a call's `created_at` may be, in milliseconds.
pub const CREATED_AHEAD_MS: i64 = 60 * 1_000;

/// Timeout of a call that specifies no deadline, in milliseconds.
pub const CALL_TIMEOUT_DEFAULT_MS: u64 = 30_000;
/// Longest timeout of a call, in milliseconds. Longer timeouts are reduced to this value.
pub const CALL_TIMEOUT_MAX_MS: u64 = 24 * 3_600 * 1_000;
/// Default time limit of one turn, in milliseconds. A type can override it.
pub const TURN_TIMEOUT_DEFAULT_MS: u64 = 30_000;
/// Default time that an actor stays active without a call, in milliseconds. A type can override it.
pub const IDLE_TIMEOUT_DEFAULT_MS: u64 = 60_000;
/// Default interval at which a snapshot actor is saved, in milliseconds. A type can override it.
pub const SNAPSHOT_INTERVAL_DEFAULT_MS: u64 = 10_000;

/// Maximum number of interval timers of a type.
pub const TIMERS_MAX: usize = 16;
/// Maximum number of named timers that one actor may have set at a time.
pub const NAMED_TIMERS_MAX: usize = 1_024;
/// Shortest interval of a timer, in milliseconds.
pub const TIMER_INTERVAL_MIN_MS: u64 = 10;
/// Maximum number of channels that a type may subscribe to.
pub const SUBSCRIPTIONS_MAX: usize = 64;
/// Maximum number of instances of a pool.
pub const POOL_MAX: u32 = 4_096;
/// Number of instances of a pool that specifies no maximum.
pub const POOL_DEFAULT: u32 = 16;
/// Maximum number of past revisions kept per actor.
pub const HISTORY_REVISIONS_MAX: u32 = 100_000;

/// Maximum number of side effects, including channel messages, that one turn may trigger.
pub const TURN_OUTPUTS_MAX: usize = 1_024;
/// Maximum number of actors that a call may pass through by pipes and forwards.
pub const HOPS_MAX: usize = 32;
/// Maximum number of pairs of sender and target for which one worker delivers side effects concurrently. Further side
/// effects wait in the outbox.
pub const DELIVERIES_IN_FLIGHT_MAX: usize = 4_096;
/// Maximum number of tells that one actor sends ahead to another, while an earlier tell is still being delivered.
pub const DELIVERY_WINDOW_MAX: usize = 256;
/// How long the delivery of a side effect is retried before it becomes a dead letter, in milliseconds. This is shorter
/// than [`DELIVERED_WINDOW_MS`].
pub const DELIVERY_AGE_MAX_MS: i64 = 3 * 24 * 3_600 * 1_000;
/// Longest time that an actor keeps the outcome of a side effect that was delivered to it, in milliseconds. It applies
/// only if the sender never confirms that it has removed the side effect from its outbox.
pub const DELIVERED_WINDOW_MS: i64 = 7 * 24 * 3_600 * 1_000;
/// Maximum number of stored dead letters per shard. At the limit, failed side effects stay in the outbox and are retried
/// until dead letters are deleted. A shard can exceed the limit until its new owner has counted them.
pub const DEAD_LETTERS_MAX: usize = 10_000;

/// Maximum number of shards that one channel message goes to, summed over all subscribed types. A message that would go
/// to more shards is rejected with QUOTA_EXCEEDED.
pub const BROADCAST_SHARDS_MAX: usize = 16_384;
/// Maximum number of channel messages that one node is distributing or has queued. Further messages are rejected with
/// MAILBOX_FULL.
pub const BROADCASTS_PENDING_MAX: usize = 1_024;
/// Maximum number of channel messages that one shard has stored but not yet delivered to all its actors. Further
/// messages are rejected with MAILBOX_FULL, so that a type without hosts cannot fill the store.
pub const BROADCASTS_PER_SHARD_MAX: usize = 1_000;
/// Maximum number of concurrent deliveries of one channel message within one shard.
pub const BROADCAST_DELIVERIES_MAX: usize = 256;
/// Maximum number of messages per channel that a node buffers for external subscribers.
pub const CHANNEL_RING_MESSAGES_MAX: usize = 4_096;
/// Largest total size of the buffered messages of one channel, in bytes.
pub const CHANNEL_RING_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long a node buffers a channel message, in milliseconds.
pub const CHANNEL_RING_AGE_MS: i64 = 5 * 60 * 1_000;
/// Largest total size of the buffered messages of all channels on a node, in bytes. The oldest messages are evicted
/// first.
pub const CHANNEL_RINGS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of channels for which a node keeps a buffer.
pub const CHANNEL_RINGS_MAX: usize = 10_000;
/// Maximum number of channel subscription streams per node. Further subscriptions are rejected with MAILBOX_FULL.
pub const SUBSCRIBERS_MAX: usize = 10_000;
/// Maximum number of channels in one subscription stream.
pub const SUBSCRIBE_CHANNELS_MAX: usize = 64;

/// Default number of shards of a keyed (UNNAMED) type. The type's first registration can override it.
pub const SHARDS_DEFAULT: u32 = 64;
/// Maximum number of shards of a type.
pub const SHARDS_MAX: u32 = 4_096;

/// Maximum number of turns, or rows, in one transaction.
pub const COMMIT_ACTORS_MAX: usize = 512;
/// Size limit for the states in one database transaction, in bytes. Once the limit is reached, further commits go into
/// another transaction.
pub const COMMIT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Number of commits that may wait for the commit writer before workers stop dispatching turns.
pub const COMMIT_QUEUE_MAX: usize = 8_192;
/// Size limit for one page of pending rows read from the store, in bytes. A page that reaches it ends early, with fewer
/// rows than requested.
pub const PAGE_BYTES: usize = 1024 * 1024;
/// Maximum number of actors loaded in one store read.
pub const LOAD_ACTORS_MAX: usize = 256;
/// Maximum number of actors that one request imports or purges.
pub const BULK_ACTORS_MAX: usize = 2_048;
/// Longest combined content type and message name of an imported state, in bytes.
pub const IMPORT_TYPE_BYTES_MAX: usize = 4_096;
/// Maximum number of full backups that a node sends concurrently. Each uses a thread and a store connection.
pub const BACKUPS_MAX: usize = 2;
/// How long a full backup waits for a client that has stopped reading, in milliseconds. The wait is limited because the
/// store cannot reuse space while the backup's snapshot is open.
pub const BACKUP_STALL_MS: u64 = 60_000;

/// Maximum number of indexes that a type declares.
pub const INDEXES_MAX: usize = 16;
/// Maximum number of fields in one index.
pub const INDEX_FIELDS_MAX: usize = 8;
/// Longest stored index value, in bytes. Longer values are cut, and queries compare the rest from the state.
pub const INDEX_VALUE_BYTES_MAX: usize = 1_024;
/// Maximum number of list elements for which one actor has separate index entries. An actor with a longer list is read
/// by every query that uses the index.
pub const INDEX_LIST_ELEMENTS_MAX: usize = 1_024;
/// Maximum number of distinct words for which one actor has separate entries in a text index. An actor with more words is
/// read by every search that uses the index.
pub const INDEX_WORDS_MAX: usize = 8_192;
/// Default time for which an index, a query or a log retention is kept after its last host has been replaced by hosts
/// without it, in milliseconds. A rollback without a rollout takes effect after the same time.
pub const UNDECLARED_KEPT_MS: u64 = 60_000;
/// Number of a type's host versions whose order is remembered. A host of a forgotten version counts as a new deploy.
pub const RELEASES_MAX: usize = 256;
/// Largest change that a source sends to a projection, in bytes. A change contains two states.
pub const CHANGE_BYTES_MAX: usize = 7 * 1024 * 1024;
/// Maximum number of distinct keys in a list that selects the actors of a projection.
pub const CHANGE_KEYS_MAX: usize = 1_024;
/// Largest total size of the changes that one turn sends to one projection, in bytes.
pub const CHANGES_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Largest message that carries forwarded calls between nodes, in bytes.
pub const FORWARD_MESSAGE_BYTES_MAX: usize = CHANGE_BYTES_MAX + 1024 * 1024;
/// Maximum number of queries that a type declares.
pub const QUERIES_MAX: usize = 128;
/// Longest query, in bytes.
pub const QUERY_BYTES_MAX: usize = 64 * 1_024;
/// Deepest nesting of conditions in a query, and the maximum number of names in a field's path.
pub const QUERY_DEPTH_MAX: usize = 32;
/// Maximum number of conditions and columns in a query.
pub const QUERY_TERMS_MAX: usize = 256;
/// Maximum number of values in one `IN` list.
pub const QUERY_LIST_VALUES_MAX: usize = 1_000;
/// Maximum number of `JOIN` clauses in a query.
pub const QUERY_LOOKUPS_MAX: usize = 8;
/// Maximum number of alternatives of an `OR` for which a query merges indexes.
pub const QUERY_ALTERNATIVES_MAX: usize = 32;
/// Longest search text, in bytes.
pub const SEARCH_BYTES_MAX: usize = 16 * 1_024;
/// Maximum number of words in a search text.
pub const SEARCH_WORDS_MAX: usize = 256;
/// Maximum `listSize` of a query.
pub const QUERY_LIST_ROWS_MAX: usize = 20_000;
/// Default number of rows in a page of a query, and of entries in a page of a log.
pub const QUERY_PAGE_ROWS_DEFAULT: usize = 100;
/// Maximum number of rows in a page of a query, and of entries in a page of a log.
pub const QUERY_PAGE_ROWS_MAX: usize = 1_000;
/// Maximum number of groups that one query computes.
pub const QUERY_GROUPS_MAX: usize = 100_000;
/// Most memory that one query uses for groups and for sorting, in bytes.
pub const QUERY_MEMORY_BYTES_MAX: usize = 32 * 1_024 * 1_024;
/// Default scan budget of a query: the number of actors that it may read. Each 4 KiB of state count as one more actor.
/// If a query reads only an index, 100 entries count as one actor.
pub const QUERY_SCAN_ROWS_DEFAULT: u64 = 100_000;
/// Largest scan budget that an ad-hoc query may request.
pub const QUERY_SCAN_ROWS_MAX: u64 = 20_000_000;
/// Longest time that one query may run, in milliseconds. The store cannot reuse space meanwhile.
pub const QUERY_TIME_MAX_MS: u64 = 300_000;
/// Maximum number of queries that one node runs concurrently. Each uses a store connection.
pub const QUERIES_RUNNING_MAX: usize = 4;
/// Maximum number of queries and log reads that run or wait on one node.
pub const QUERIES_WAITING_MAX: usize = 4_096;
/// Maximum number of live queries and followed logs on one node.
pub const LIVE_SUBSCRIBERS_MAX: usize = 250_000;
/// Maximum number of concurrent calls and subscriptions on one WebSocket.
pub const SOCKET_REQUESTS_MAX: usize = 1_024;
/// Maximum number of sources of one projection.
pub const SOURCES_MAX: usize = 32;
/// Maximum number of log entries that one turn appends.
pub const LOG_TURN_ENTRIES_MAX: usize = 1_024;
/// Largest total size of the log entries that one turn appends, in bytes.
pub const LOG_TURN_BYTES_MAX: usize = 1_024 * 1_024;
/// Largest log entry, in bytes.
pub const LOG_ENTRY_BYTES_MAX: usize = 256 * 1_024;

/// Default number of attempts for a one-way call, whose caller does not wait for the reply. An action can override it.
pub const RETRY_ATTEMPTS_DEFAULT: u32 = 10;
/// Maximum number of attempts that an action may set.
pub const RETRY_ATTEMPTS_MAX: u32 = 1_000;
/// Default pause after the first attempt, in milliseconds. An action can override it.
pub const RETRY_PAUSE_DEFAULT_MS: u64 = 1_000;
/// Default upper bound of the pause between attempts, in milliseconds. An action can override it.
pub const RETRY_PAUSE_LONGEST_DEFAULT_MS: u64 = 60_000;
/// Longest pause between attempts that an action may set, in milliseconds.
pub const RETRY_PAUSE_MAX_MS: u64 = 24 * 3_600 * 1_000;
/// Maximum number of error reasons that an action may list as retryable.
pub const RETRY_REASONS_MAX: usize = 32;

/// How long an actor with pending calls may go without completing a call before it is reported as stuck, in
/// milliseconds.
pub const STUCK_AFTER_MS: u64 = 5_000;
/// Maximum number of waiting calls listed in an actor's description.
pub const WAITING_SHOWN_MAX: usize = 20;
/// Maximum number of timers and delayed calls listed in an actor's description.
pub const PENDING_SHOWN_MAX: usize = 100;
/// Maximum number of an actor's outbox rows that are read to find its timers and delayed calls.
pub const PENDING_READ_MAX: usize = 4_096;
/// Maximum number of (type, action) pairs for which a worker keeps separate statistics. Each pair adds about fifty
/// metric series.
pub const ACTIONS_COUNTED_MAX: usize = 500;
/// Maximum number of failure reasons that are counted separately per action. An action's code can produce any number of
/// reasons.
pub const REASONS_COUNTED_MAX: usize = 16;
/// Maximum number of recent failed turns that a worker keeps.
pub const FAILURES_KEPT_MAX: usize = 256;
/// Maximum number of kept failures with the same type, action and reason, so that a frequent failure does not evict the
/// others.
pub const FAILURES_ALIKE_MAX: usize = 5;
/// Maximum number of failures in one response.
pub const FAILURES_LISTED_MAX: u32 = 200;
/// Longest error message shown to operators, in bytes.
pub const ERROR_SHOWN_BYTES_MAX: usize = 2 * 1_024;
/// Longest stack trace shown to operators, in bytes.
pub const STACK_TRACE_BYTES_MAX: usize = 8 * 1_024;
/// Maximum number of stored actors that are scanned per page when actors are listed by state size.
pub const STATES_COMPARED_MAX: usize = 20_000;
/// Maximum number of live traces on one node, including traces requested through other nodes.
pub const TRACES_MAX: usize = 16;
/// Default number of turns after which a live trace ends.
pub const TRACE_TURNS_DEFAULT: u32 = 100;
/// Maximum number of turns in a live trace.
pub const TRACE_TURNS_MAX: u32 = 100_000;
/// Default rate of a live trace, in turns per second per node.
pub const TRACE_RATE_DEFAULT: u32 = 10;
/// Maximum rate of a live trace, in turns per second per node.
pub const TRACE_RATE_MAX: u32 = 1_000;
/// Default duration of a live trace, in milliseconds.
pub const TRACE_DEFAULT_MS: u64 = 60_000;
/// Maximum duration of a live trace, in milliseconds.
pub const TRACE_MAX_MS: u64 = 3_600_000;
/// Default size limit for a value shown in a live trace, in bytes.
pub const TRACE_VALUE_BYTES_DEFAULT: u32 = 4 * 1_024;
/// Largest value that a live trace can show, in bytes. A turn has four values: its argument, its reply, and the state
/// before and after. All four, and their JSON forms, must fit in one message.
pub const TRACE_VALUE_BYTES_MAX: u32 = 256 * 1_024;
/// Largest total size of the turns in one buffer of a live trace, in bytes. Each reader has such a buffer, and each
/// worker has one for turns that wait for their commit.
pub const TRACE_WAITING_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// Maximum number of sampled turns queued for the OTLP collector. Further turns are dropped and counted.
pub const SPANS_WAITING_MAX: usize = 4_096;

/// How far the test clock of an ephemeral node can be advanced in total, in milliseconds.
pub const TEST_CLOCK_OFFSET_MAX_MS: u64 = 50 * 365 * 24 * 3_600 * 1_000;
/// Maximum number of due times at which one advance of the test clock stops.
pub const TEST_CLOCK_STEPS_MAX: u32 = 10_000;
/// How long the test clock waits for the work of one due time, in real milliseconds.
pub const TEST_CLOCK_SETTLE_MAX_MS: u64 = 15_000;
/// How long one advance of the test clock may take, in real milliseconds.
pub const TEST_CLOCK_ADVANCE_MAX_MS: u64 = 240_000;
/// Largest body of a request to advance the test clock, in bytes.
pub const TEST_CLOCK_BODY_BYTES_MAX: usize = 1_024;

/// The maximum number of operations in a run's journal. A run that needs more is blocked until its code restarts it.
pub const RUN_OPERATIONS_MAX: u32 = 100_000;
/// The maximum size of a run's journal, in bytes.
pub const JOURNAL_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// The maximum length of an operation's name with its scopes, and of a limit's key, in bytes.
pub const OPERATION_NAME_BYTES_MAX: usize = 256;
/// The maximum number of a run's operations that are in progress. Further operations wait.
pub const RUN_PENDING_MAX: usize = 1_024;
/// The maximum number of unread signals of a run.
pub const RUN_SIGNALS_MAX: u32 = 10_000;
/// The maximum total size of a run's unread signals, in bytes.
pub const RUN_SIGNAL_BYTES_MAX: u64 = 8 * 1_024 * 1_024;
/// The maximum number of runs that wait for one child, and of the permits that one run holds.
pub const RUN_LINKS_MAX: usize = 256;
/// The maximum size of the journal that a fork copies, in bytes.
pub const FORK_BYTES_MAX: u64 = 8 * 1_024 * 1_024;
/// The default time limit of a step's attempt, in milliseconds.
pub const STEP_TIMEOUT_DEFAULT_MS: u64 = 5 * 60 * 1_000;
/// How long a step's attempt may go without an update from its host before it counts as lost, in milliseconds.
pub const STEP_SILENCE_MAX_MS: u64 = 15_000;
/// How long a stopped attempt that is still running delays the next attempt and keeps its permit, in milliseconds. A
/// step with a longer timeout gets that time instead.
pub const STEP_OVERRUN_WAIT_MIN_MS: u64 = 60_000;
/// How long compensations wait for a stopped attempt that is still running, in milliseconds.
pub const UNDO_WAIT_MAX_MS: u64 = 30_000;
/// How long an undo waits for a permit of a concurrency, and a returned permit for a stopped child, in milliseconds.
pub const CLEAN_UP_PERMIT_WAIT_MAX_MS: u64 = 300_000;
/// The total time for which the sleeps of clean-ups delay the end of a run, in milliseconds.
pub const CLEAN_UP_SLEEP_MAX_MS: u64 = 60_000;
/// The maximum size of a step's checkpoint, in bytes.
pub const CHECKPOINT_BYTES_MAX: usize = 16 * 1_024;
/// The maximum total size of the checkpoints of a run's unfinished steps, in bytes.
pub const RUN_CHECKPOINT_BYTES_MAX: u64 = 512 * 1_024;
/// The maximum size of a run's custom status, in bytes.
pub const CUSTOM_STATUS_BYTES_MAX: usize = 16 * 1_024;
/// The maximum number of unanswered updates of steps in one host session.
pub const SESSION_STEP_UPDATES_MAX: usize = 65_536;
/// How long a finished run is kept by default, in milliseconds.
pub const RUN_RETENTION_DEFAULT_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// How long a run waits for the outcome of a call to an actor, in milliseconds.
pub const RUN_CALL_WAIT_MAX_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// The maximum concurrency of a workflow's limit.
pub const LIMIT_CONCURRENCY_MAX: u32 = 2_048;
/// The maximum number of requests that wait for one limit. Further requests wait at their runs.
pub const LIMIT_QUEUE_MAX: u64 = 10_000_000;

/// The maximum size of a resumable stream, including replaced values, in bytes.
pub const STREAM_BYTES_MAX: u64 = 16 * 1_024 * 1_024;
/// The maximum number of turns and steps that write to one resumable stream.
pub const STREAM_PARTS_MAX: usize = 4_096;
/// The maximum size of one value of a resumable stream, in bytes.
pub const STREAM_VALUE_BYTES_MAX: usize = 128 * 1_024;
/// How long a resumable stream is kept after its end by default, in milliseconds.
pub const STREAM_RETENTION_DEFAULT_MS: u64 = 24 * 3_600 * 1_000;
/// The shortest retention of a resumable stream, in milliseconds.
pub const STREAM_RETENTION_MIN_MS: u64 = 60_000;
/// How long an open resumable stream is kept without a write, in milliseconds, unless its retention is longer.
pub const STREAM_IDLE_MAX_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// How long the records of a call history are kept by default, in milliseconds.
pub const CALL_HISTORY_AGE_DEFAULT_MS: u64 = 30 * 24 * 3_600 * 1_000;
/// The largest argument or reply that a call history stores, in bytes.
pub const CALL_HISTORY_PAYLOAD_BYTES_MAX: usize = 64 * 1_024;

/// The maximum length of an MCP tool's name, in bytes.
pub const TOOL_NAME_BYTES_MAX: usize = 64;
/// The maximum length of an MCP tool's description, in bytes.
pub const TOOL_DESCRIPTION_BYTES_MAX: usize = 16 * 1_024;

const _: () = assert!(STATE_BYTES_MAX + PAYLOAD_BYTES_MAX < MESSAGE_BYTES_MAX);
const _: () = assert!(3 * STATE_BYTES_MAX < CHANGE_BYTES_MAX);
const _: () = assert!(RUN_TURNS_MAX < SPECULATION_DEPTH_MAX);
const _: () = assert!(INLINE_OUTCOMES_MAX < KNOWN_IDS_MAX);
const _: () = assert!(CREATED_AHEAD_MS < OUTCOME_WINDOW_MS);
const _: () = assert!(DELIVERY_AGE_MAX_MS < DELIVERED_WINDOW_MS);
const _: () = assert!(PAYLOAD_BYTES_MAX < CHANNEL_RING_BYTES_MAX);
const _: () = assert!(CHANNEL_RING_BYTES_MAX < CHANNEL_RINGS_BYTES_MAX);
const _: () = assert!(BROADCAST_DELIVERIES_MAX < DELIVERIES_IN_FLIGHT_MAX);
const _: () = assert!(MEMORY_BACKLOG_PERCENT < MEMORY_IDLE_EVICT_PERCENT);
const _: () = assert!(MEMORY_IDLE_EVICT_PERCENT < MEMORY_STORES_PERCENT);
const _: () = assert!(MEMORY_STORES_PERCENT < MEMORY_TRICKLES_PERCENT);
const _: () = assert!(MEMORY_TRICKLES_PERCENT < MEMORY_REFUSES_PERCENT);
const _: () = assert!(MAILBOX_DEFAULT <= MAILBOX_MAX);
const _: () = assert!(FORWARDS_IN_FLIGHT_MAX < FORWARDS_PER_PEER_MAX);
const _: () = assert!(FORWARDS_PER_PEER_MAX < FORWARDS_HELD_MAX);
