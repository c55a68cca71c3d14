/**
 * The Callboard SDK for Java, for writing, hosting and calling actors.
 *
 * <p>To define an actor, extend the abstract class that {@code callboard gen} generates from a proto service, or build
 * a {@link io.callboard.sdk.JsonActor} from lambdas and records. A {@link io.callboard.sdk.Host} runs actors for a
 * Callboard node, and a {@link io.callboard.sdk.Client} calls them. {@link io.callboard.sdk.testkit.TestKit} runs an
 * actor in a unit test, without a host or a node.
 */
package io.callboard.sdk;
